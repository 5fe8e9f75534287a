//! `quorate worker`: runs, lists and removes the workers of a data migration.

use super::{Change, PAGE, Shared, change, or_dash, pages};
use crate::{
    config::{
        logs::Logs,
        values::{milliseconds, parse_period, parse_size},
    },
    failure::Failure,
    known_masters,
    output::{self, Format, Table},
    process,
};
use clap::{Args, Subcommand};
use quorate_proto::v1 as pb;
use quorate_worker::{OpenError, Worker};
use serde_json::json;
use std::{path::PathBuf, time::Duration};

const EXAMPLES: &str = "\
A migration worker handles one source at a time. Extra workers are standbys.

Examples:
  quorate worker run --name worker-1 --shared-dir /mnt/shared --data-dir /var/lib/quorate-worker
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
    /// A unique name for the worker; always use the same name with the same data directory
    #[arg(long)]
    name: String,
    /// The directory that all workers share; the paths of the files that migrations read, and of the directories that they write to, are relative to it
    #[arg(long, value_name = "DIRECTORY")]
    shared_dir: PathBuf,
    /// The local directory in which the worker keeps copies of a source's existing data (dumps) and recent changes (the relay log)
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: PathBuf,
    /// The lease duration; the worker stops all work if it cannot reach the masters for this long
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_period)]
    lease: Duration,
    /// Lease duration while this worker runs a relay, a local copy of a source's changes (see `quorate relay start`) [default: the value of --lease]
    #[arg(long, value_name = "DURATION", value_parser = parse_period)]
    relay_lease: Option<Duration>,
    /// The maximum size of the worker's local copy of a source's recent changes (the relay log); the oldest data is deleted first
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = parse_size)]
    relay_size: u64,
    /// Stop when stdin is closed
    #[arg(long, hide = true)]
    exit_with_parent: bool,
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
        let cluster = shared.cluster()?;
        let worker = self.open()?;
        Logs { json: shared.output == Format::Json, level: "info".to_owned() }.start();

        let registration = pb::RegisterWorkerRequest {
            name: self.name,
            address: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            incarnation: 0,
            ttl_ms: milliseconds(self.lease),
            relay_ttl_ms: self.relay_lease.map_or(0, milliseconds),
        };
        let stop = process::stop_signal(self.exit_with_parent)?;
        known_masters::recall(&cluster, &self.data_dir);
        tokio::select! {
            ended = worker.run(&cluster, registration, stop) => Ok(ended?),
            never = known_masters::keep(&cluster, &self.data_dir) => match never {},
        }
    }

    fn open(&self) -> Result<Worker, Failure> {
        Worker::open(&self.shared_dir, &self.data_dir, self.relay_size).map_err(|error| {
            let (flag, path) = match error {
                OpenError::SharedDirectory(_) => ("--shared-dir", &self.shared_dir),
                _ => ("--data-dir", &self.data_dir),
            };
            Failure::usage(format!("{flag} {}: {error}", path.display()))
        })
    }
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
