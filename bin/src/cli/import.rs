//! `quorate import etcd`: copies the keys of a running etcd with their revisions, and its leases, users and roles. It only reads there.

use super::{Shared, kv::done};
use crate::{
    config::{
        credentials::{connector, password},
        values::parse_endpoints,
    },
    connect::client_options,
    failure::Failure,
    output, process,
};
use clap::{Args, Subcommand};
use quorate_net::{
    ClientError, ClientOptions,
    import::{Batch, Import, ImportError, Imported, SourceConnector},
    limits::IMPORT_PATIENCE,
};
use quorate_proto::{etcd::AuthenticateRequest, v1::RefusalCode};
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
The destination cluster must have no keys or leases, and no other client may write to it during the import. To resume an \
interrupted import, run the same command again.

Examples:
  Copy an etcd cluster that is not receiving writes:
    quorate import etcd --from 10.0.0.1:2379
  Copy a live etcd cluster and follow its changes. To finish, stop its writers and press Ctrl-C:
    quorate import etcd --from 10.0.0.1:2379,10.0.0.2:2379 --follow";

/// Where keys come from.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ImportCommand {
    /// Copy the keys, revisions, leases, users and roles of a running etcd cluster
    #[command(after_help = EXAMPLES)]
    Etcd(EtcdArgs),
    /// Read a node's configuration file from the su225/raft key-value store, and print the equivalent Quorate settings
    #[command(
        after_help = "Examples:\n  Convert the configuration of one node:\n    quorate import node node-1.json > quorate.toml"
    )]
    Node(super::import_node::NodeArgs),
}

/// Which etcd.
#[derive(Debug, Args)]
pub(super) struct EtcdArgs {
    /// Comma-separated client addresses of the source etcd cluster
    #[arg(long, value_name = "LIST")]
    from: String,
    /// Keep copying changes until you press Ctrl-C, and then finish the import
    #[arg(long)]
    follow: bool,
    /// Do not copy users and roles
    #[arg(long)]
    without_users: bool,
    /// Connect to the source over TLS, and verify it with the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Client certificate to present to the source
    #[arg(long, value_name = "FILE")]
    from_cert: Option<PathBuf>,
    /// Private key for --from-cert
    #[arg(long, value_name = "FILE")]
    from_key: Option<PathBuf>,
    /// Authenticate to the source as this user. The password is read from QUORATE_FROM_PASSWORD, or from a prompt
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
}

impl EtcdArgs {
    fn connector(self, shared: &Shared) -> Result<SourceConnector, Failure> {
        let from = parse_endpoints(&self.from).map_err(|why| Failure::usage(format!("--from: {why}")))?;
        let tls = connector([self.from_cacert, self.from_cert, self.from_key])?;

        let password =
            self.from_user.as_ref().map(|name| password(name, "QUORATE_FROM_PASSWORD")).transpose()?;
        let user =
            self.from_user.zip(password).map(|(name, password)| AuthenticateRequest { name, password });

        // One large value may take all of the time on a slow link.
        let options = ClientOptions { request_timeout: shared.timeout, ..client_options(shared.timeout) };
        Ok(SourceConnector {
            endpoints: from,
            options,
            credentials: tls.into(),
            user,
            patience: IMPORT_PATIENCE,
            on_outage: |error| output::note(&format!("retrying until the source etcd responds: {error}")),
        })
    }
}

impl From<ImportError> for Failure {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Unreadable(error) => Self::from(error).with_next(
                "check that --from lists the client addresses of an etcd cluster, and check the other --from-* flags",
            ),
            ImportError::Client(error) => error.into(),
            ImportError::HasLeases(_) | ImportError::NotResumable(_) | ImportError::CompactedTooOften | ImportError::Backup(_) | ImportError::CountsDiffer { .. } => Self::refused(error.to_string()),
        }
    }
}

impl ImportCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let args = match self {
            Self::Etcd(args) => args,
            Self::Node(args) => return args.run(),
        };

        let follow = args.follow;
        let copies_users = !args.without_users;
        let connector = args.connector(shared)?;
        let target = shared.cluster()?;
        let (mut import, keys) = Import::begin(connector, target.clone(), Batch::default()).await?;
        output::note(&format!("copying {keys} keys, as of revision {}", import.revision()));

        import.copy().await.map_err(unfinished)?;
        if copies_users {
            super::import_users::copy(&import, &target).await?;
        }
        if follow {
            let following = || output::note("following its changes: stop its writers, then press Ctrl-C");
            import.follow(process::interrupt(), following).await.map_err(unfinished)?;
        }

        output::note("comparing all keys");
        let Imported { keys, leases, revision } = import.finish().await.map_err(unfinished)?;

        let newest = import.source_revision().await?;
        if newest > revision {
            output::note(&format!(
                "the source etcd is now at revision {newest}: changes after revision {revision} were not copied"
            ));
        }

        let value =
            json!({ "keys": keys, "leases": leases, "revision": revision, "source_revision": newest });
        done(
            shared.output,
            &value,
            &format!("{keys} keys and {leases} leases imported, up to revision {revision}"),
        )
    }
}

/// The failure of an import that has begun. It advises another run only where that can help.
fn unfinished(error: ImportError) -> Failure {
    match error {
        ImportError::Client(ClientError::Refused { code: RefusalCode::Invalid, message }) => {
            Failure::refused(message)
        }
        error @ ImportError::NotResumable(_) => error.into(),
        error => Failure::from(error)
            .with_next("only some of the keys were imported: run this command again to resume"),
    }
}
