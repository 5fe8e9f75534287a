//! `quorate init`: creates a cluster, with this machine as its first master.

use super::{
    MachineArgs,
    founding::{self, Founding},
    layout::{Layout, admin_directory},
    network,
};
use crate::{
    cli::{
        Shared,
        kv::done,
        snapshot_file::{self, Purpose},
        token,
    },
    connect::{client_options, client_with},
    failure::Failure,
    output,
};
use clap::Args;
use quorate_maintenance::credentials::CredentialsDirectory;
use quorate_proto::v2::NodeRole;
use serde_json::json;
use std::{path::PathBuf, time::Duration};

/// How long to wait for the master's service. A restored master first reads its state.
const START_WAIT: Duration = Duration::from_secs(300);

const EXAMPLES: &str = "\
This command creates a CA, enables TLS, access control and scheduled backups, stores an admin's credentials, and starts the \
master. It then prints the `quorate join` commands for the other machines. You can run it again if it is interrupted.

Examples:
  Create a cluster whose master runs under systemd:
    quorate init
  Try it without root privileges:
    quorate init --dir ./cluster --address 127.0.0.1
  Rebuild a cluster that has lost all of its masters:
    quorate init --from-backup backup.snapshot";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(in crate::cli) struct InitArgs {
    #[command(flatten)]
    machine: MachineArgs,
    /// Begin with the data, the users and the CA in this backup
    #[arg(long, value_name = "FILE")]
    from_backup: Option<PathBuf>,
    /// File from `age-keygen` with the private key of an encrypted backup
    #[arg(long, value_name = "FILE", requires = "from_backup")]
    identity: Option<PathBuf>,
}

/// Says how commands find an admin's credentials.
pub(super) fn credentials_hint(directory: &CredentialsDirectory, machine: &MachineArgs) -> String {
    let path = output::word(directory.path().as_os_str().as_encoded_bytes());
    match machine.dir {
        Some(_) => format!("to manage the cluster, run: export QUORATE_CREDENTIALS={path}"),
        None => {
            format!("commands that this user runs on this machine find the admin's credentials in {path}")
        }
    }
}

impl InitArgs {
    pub(in crate::cli) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        if shared.endpoints.is_some() {
            return Err(Failure::usage("--endpoints is for an existing cluster")
                .with_next("choose the new master's address with --address and --port"));
        }

        let layout = Layout::of(NodeRole::Master, self.machine.dir.as_deref())?;
        let admin = admin_directory(self.machine.dir.as_deref())?;
        let is_configured = layout.is_configured()?;

        if !is_configured {
            self.found(shared, &layout, &admin).await?;
        } else if self.from_backup.is_some() || admin.describe()?.is_none() {
            return Err(Failure::refused(format!(
                "this machine is already a master, with the settings in {}",
                layout.settings.display()
            ))
            .with_next("to replace its cluster, see \"Restore a backup\" in docs/operations/backups.md"));
        } else {
            output::note(&format!(
                "note: the cluster exists, so {} is unchanged, and options for names and addresses have no effect",
                layout.settings.display()
            ));
        }
        founding::clean_up(&admin)?;

        let (endpoints, options) = (layout.credentials.endpoints()?, client_options(shared.timeout));
        let member = layout.start(!is_configured, &endpoints, options, START_WAIT).await?;

        admin.renew(&endpoints, options).await?;
        let cluster = client_with(&endpoints, shared.timeout, Some(admin.connector()?).into())?;
        let masters = token::create(&cluster, NodeRole::Master, None).await?.to_string();
        let executors = token::create(&cluster, NodeRole::Executor, None).await?.to_string();

        let text = format!(
            "master {member} runs as {}\nits settings are in {}, and its backups in {}\n{}\n\n\
             To add a master, run this on its machine within 24 hours:\n  quorate join {masters}\n\n\
             To add an executor:\n  quorate join {executors}",
            layout.describe_process(),
            layout.settings.display(),
            layout.backups.display(),
            credentials_hint(&admin, &self.machine),
        );
        let value = json!({
            "member": member, "settings": layout.settings, "credentials": admin.path(),
            "tokens": { "master": masters, "executor": executors },
        });
        done(shared.output, &value, &text)
    }

    async fn found(
        &self,
        shared: &Shared,
        layout: &Layout,
        admin: &CredentialsDirectory,
    ) -> Result<(), Failure> {
        let host = match &self.machine.address {
            Some(host) => host.clone(),
            None => network::own_host(&[]).await?,
        };
        let read = |path| snapshot_file::read_with(path, Purpose::Restore, self.identity.as_deref());
        let backup = self.from_backup.as_deref().map(read).transpose()?.map(|it| it.saved);

        // A cluster whose backups were encrypted must not begin to write plain ones.
        let identities = self.identity.as_deref().map(snapshot_file::identities).transpose()?;
        let founding = Founding {
            recipients: identities.map(|it| it.public_keys).unwrap_or_default(),
            layout,
            admin,
            master: self.machine.master(&host),
            admin_name: self.machine.applicant(NodeRole::Admin).name,
            timeout: shared.timeout,
        };
        layout.finish(&founding.run(backup).await?)
    }
}
