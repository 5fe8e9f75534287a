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
The cluster must have no keys and no leases, and nobody else may write to it meanwhile.
An import that was interrupted goes on when it is run again.

Examples:
  Copy an etcd that nobody writes to:
    quorate import etcd --from 10.0.0.1:2379
  Copy one that is in use, and follow it; stop its writers, then press Ctrl-C:
    quorate import etcd --from 10.0.0.1:2379,10.0.0.2:2379 --follow";

/// Where keys come from.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ImportCommand {
    /// Copy the keys of a running etcd with their revisions, and its leases, users and roles
    #[command(after_help = EXAMPLES)]
    Etcd(EtcdArgs),
    /// Print the settings that stand for the configuration of a node of su225/raft
    #[command(after_help = "Example:\n    quorate import node node-1.json > quorate.toml")]
    Node(super::import_node::NodeArgs),
}

/// Which etcd.
#[derive(Debug, Args)]
pub(super) struct EtcdArgs {
    /// Its client addresses, by commas
    #[arg(long, value_name = "LIST")]
    from: String,
    /// Go on copying its changes until Ctrl-C, then finish
    #[arg(long)]
    follow: bool,
    /// Leave its users and roles out
    #[arg(long)]
    without_users: bool,
    /// Use TLS to the etcd, and trust the authorities in this file
    #[arg(long, value_name = "FILE")]
    from_cacert: Option<PathBuf>,
    /// Show it this certificate
    #[arg(long, value_name = "FILE")]
    from_cert: Option<PathBuf>,
    /// The private key of that
    #[arg(long, value_name = "FILE")]
    from_key: Option<PathBuf>,
    /// Log in there as this user; the password is asked for, or is in QUORATE_FROM_PASSWORD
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
            on_outage: |error| output::note(&format!("the etcd is asked again until it answers: {error}")),
        })
    }
}

impl From<ImportError> for Failure {
    fn from(error: ImportError) -> Self {
        match error {
            ImportError::Unreadable(error) => Self::from(error).with_next(
                "check that --from names the client addresses of an etcd, and the other flags that begin with --from",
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
                "the etcd is at revision {newest} by now: what came after {revision} is not copied"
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
            .with_next("the cluster has only a part of the keys: run this command again, and it goes on"),
    }
}
