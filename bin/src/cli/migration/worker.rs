//! `quorate worker`: runs, lists and removes the workers of a data migration.

use super::{Change, PAGE, Shared, change, or_dash, pages};
use crate::{
    config::{
        keys::Flags,
        logs::{self, Logs},
        values::milliseconds,
        worker::{self, WorkerRole, WorkerSettings},
    },
    failure::Failure,
    known_masters, maintenance,
    output::{self, Format, Table},
    process,
};
use clap::{Args, Subcommand};
use quorate_proto::v1 as pb;
use quorate_worker::{OpenError, Worker};
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
A migration worker handles one source at a time. Extra workers are standbys.

Examples:
  quorate worker run --name worker-1 --shared-dir /mnt/shared --data-dir /var/lib/quorate-worker
  quorate worker run --config /etc/quorate/worker.toml
  quorate worker list
  quorate worker remove worker-1";

/// Manage migration workers.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum WorkerCommand {
    /// Run a migration worker in the foreground
    #[command(after_help = EXAMPLES)]
    Run(RunArgs),
    /// List migration workers and their sources
    #[command(after_help = EXAMPLES)]
    List,
    /// Remove an offline worker from the cluster, along with its relay (its local copy of a source's changes). If the worker was still making the initial copy of a file source, that copy restarts on another worker
    #[command(after_help = EXAMPLES, visible_alias = "offline")]
    Remove {
        /// The name of the worker
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// Read settings from this TOML file; flags override the file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Stop when stdin is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
    #[command(flatten)]
    settings: Flags<WorkerRole>,
}

impl WorkerCommand {
    /// Whether this runs a migration worker. That needs a second thread: it must stop in time, whatever its units are doing.
    pub(crate) const fn lasts(&self) -> bool {
        matches!(self, Self::Run(_))
    }

    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Run(args) => args.run(shared).await,
            Self::List => list(shared).await,
            Self::Remove { name } => change(shared, Change::RemoveWorker(name)).await,
        }
    }
}

impl RunArgs {
    async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let layer = worker::gather(self.config.as_deref(), self.settings.layer)?;
        let settings = WorkerSettings::resolve(&layer)?;
        let mut logs = Logs::resolve(&layer)?;
        logs.json |= shared.output == Format::Json && layer.get(logs::FORMAT.name).is_none();

        let shared = shared.over_settings(&layer)?;
        let cluster = shared.cluster()?;
        let (directory, tls) = (shared.credentials_directory()?, shared.credentials()?.tls);
        let worker = open(&settings)?;
        logs.start();

        let registration = pb::RegisterWorkerRequest {
            name: settings.name,
            address: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            incarnation: 0,
            ttl_ms: milliseconds(settings.lease),
            relay_ttl_ms: settings.relay_lease.map_or(0, milliseconds),
        };
        let stop = process::stop_signal(self.exit_with_parent)?;
        known_masters::recall(&cluster, &settings.data_dir);
        tokio::select! {
            ended = worker.run(&cluster, registration, stop) => Ok(ended?),
            never = known_masters::keep(&cluster, &settings.data_dir) => match never {},
            never = maintenance::keep_renewing(directory.as_ref(), &cluster, tls.as_ref()) => match never {},
        }
    }
}

fn open(settings: &WorkerSettings) -> Result<Worker, Failure> {
    Worker::open(&settings.shared_dir, &settings.data_dir, settings.relay_size).map_err(|error| {
        let (flag, path) = match error {
            OpenError::SharedDirectory(_) => ("--shared-dir", &settings.shared_dir),
            _ => ("--data-dir", &settings.data_dir),
        };
        Failure::usage(format!("{flag} {}: {error}", path.display()))
    })
}

async fn list(shared: &Shared) -> Result<(), Failure> {
    let request = |last: Option<&pb::WorkerStatus>| pb::ListWorkersRequest {
        after: last.and_then(|it| it.worker.as_ref()).map(|it| it.name.clone()).unwrap_or_default(),
        limit: PAGE,
    };

    let mut table = Table::new(["WORKER", "STAGE", "SOURCE", "RELAY", "ADDRESS"]);
    let mut all = Vec::new();
    for status in
        pages::all(&shared.cluster()?, request, |reply: pb::ListWorkersReply| (reply.workers, reply.more))
            .await?
    {
        let stage = status.stage().word();
        let it = status.worker.unwrap_or_default();
        all.push(json!({ "name": it.name, "stage": stage, "source": status.source, "relay": it.relay, "address": it.address }));
        table.row([it.name, stage.to_owned(), or_dash(&status.source), or_dash(&it.relay), it.address]);
    }

    if shared.output == Format::Json { output::json(&json!({ "workers": all })) } else { table.print() }
}
