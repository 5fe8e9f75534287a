//! `quorate dev`: a local cluster for development.

use crate::{
    cluster,
    failure::{Failure, Kind},
    local::{Directory, LocalCluster, Ports, Process},
    output::{self, Format},
    process,
};
use clap::Args;
use quorate_net::agent::ContainerEngine;
use serde_json::json;
use std::{path::PathBuf, time::Duration};
use tokio::time::{Instant, sleep};

/// A child process that ended is restarted after this time, so that the effect can be seen.
const RESTART_AFTER: Duration = Duration::from_secs(2);
/// A child that ends within this time after its start has ended quickly.
const QUICK: Duration = Duration::from_secs(5);
/// A child that ends quickly this many times in a row is not restarted any more.
const QUICK_ENDS: u32 = 3;
const POLL: Duration = Duration::from_millis(200);
const MASTERS: u64 = 3;
const EXAMPLES: &str = "\
Examples:
  Start a temporary cluster, whose data is deleted when you press Ctrl-C:
    quorate dev
  Start a cluster that keeps its data and ports across restarts:
    quorate dev --data-dir ./dev --port 7701
  Use the cluster from another terminal. If it is not on port 7701, first run the export command that `quorate dev` prints:
    export QUORATE_ENDPOINTS=...
    quorate status";

/// Runs three masters and some executors on loopback until Ctrl-C. A process that is killed is started again.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DevArgs {
    /// Directory in which to keep the cluster's data [default: a temporary directory that is deleted on exit]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// First of six consecutive ports for the masters, or 0 for any free ports [default: 7701 if the six ports are free and
    /// --data-dir is not set, otherwise 0]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Number of executors. They are labeled zone=a and zone=b alternately
    #[arg(long, value_name = "NUMBER", default_value_t = 2, value_parser = clap::value_parser!(u64).range(0..=20))]
    agents: u64,
    /// Capacity of each executor in slots; a task occupies one slot unless its job requests more
    #[arg(long, value_name = "NUMBER", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1000))]
    slots: u32,
    /// Container engine for jobs that specify an image: podman or docker
    #[arg(long, value_name = "ENGINE")]
    containers: Option<ContainerEngine>,
}

impl DevArgs {
    fn ports(&self) -> Ports {
        match self.port {
            // A kept cluster needs its ports at each start, and the next `quorate dev` would take the usual ones meanwhile.
            None if self.data_dir.is_some() => Ports::Any,
            None => Ports::Usual,
            Some(0) => Ports::Any,
            Some(first) => Ports::From(first),
        }
    }
}

/// Runs the cluster until SIGINT or SIGTERM.
///
/// # Errors
/// The cluster does not start.
pub(crate) async fn run(args: DevArgs, format: Format) -> Result<(), Failure> {
    output::stderr::detach(false, output::limit::ROUND, || None);
    let directory = Directory::new(args.data_dir.clone(), "quorate-dev", false)?;
    let flags = args.containers.map_or_else(Vec::new, |engine| vec!["--containers", engine.name()]);
    let mut local =
        LocalCluster::start(directory.path(), args.ports(), MASTERS, args.agents, args.slots, &flags)?;

    let result = tokio::select! {
        () = process::interrupt() => Ok(()),
        result = serve(&mut local, &directory, &args, format) => result,
    };

    local.stop().await;
    result
}

/// Announces the cluster once it is ready, and then restarts its processes whenever they end.
async fn serve(
    local: &mut LocalCluster,
    directory: &Directory,
    args: &DevArgs,
    format: Format,
) -> Result<(), Failure> {
    let cluster = cluster::client(&local.endpoints, QUICK)?;
    local.ready(&cluster).await?;

    match announce(local, directory, args, format) {
        // With `quorate dev | head -n 1` the reader leaves, but the cluster must keep running.
        Err(failure) if failure.kind != Kind::ReaderGone => return Err(failure),
        Ok(()) | Err(_) => {}
    }

    let mut restarters: Vec<Restarter> = local.processes().map(|_| Restarter::default()).collect();
    loop {
        sleep(POLL).await;
        for (process, restarter) in local.processes().zip(&mut restarters) {
            restarter.look(process)?;
        }
    }
}

fn announce(
    local: &LocalCluster,
    directory: &Directory,
    args: &DevArgs,
    format: Format,
) -> Result<(), Failure> {
    let endpoints = local.endpoints.join(",");
    if format == Format::Json {
        let path = directory.path().to_string_lossy();
        let value = json!({ "ready": true, "endpoints": local.endpoints, "executors": args.agents, "data_dir": path });
        return output::line(&value.to_string());
    }

    let fate = if directory.is_kept() { "kept" } else { "removed at the end" };
    output::line(&format!("masters:   {}", local.endpoints.join("  ")))?;
    output::line(&format!("executors: {} with {} slots each", args.agents, args.slots))?;
    output::line(&format!("data:      {} ({fate}), with a log of each process", directory.path().display()))?;
    output::line(&format!("ready; in another terminal: export QUORATE_ENDPOINTS={endpoints}"))?;
    output::line("Ctrl-C ends it")
}

/// Restarts one process when it has ended.
#[derive(Debug)]
struct Restarter {
    started: Instant,
    restart_at: Option<Instant>,
    quick_ends: u32,
}

impl Default for Restarter {
    fn default() -> Self {
        Self { started: Instant::now(), restart_at: None, quick_ends: 0 }
    }
}

impl Restarter {
    /// Notices if the process has ended, and restarts it when that is due.
    fn look(&mut self, process: &mut Process) -> Result<(), Failure> {
        if let Some(end) = process.ended() {
            self.quick_ends = if self.started.elapsed() < QUICK { self.quick_ends + 1 } else { 0 };
            let fate =
                if self.quick_ends < QUICK_ENDS { "it is started again" } else { "it is not started again" };
            output::note(&format!("{end}\n{fate}"));
            self.restart_at = (self.quick_ends < QUICK_ENDS).then(|| Instant::now() + RESTART_AFTER);
        }

        if self.restart_at.is_some_and(|at| Instant::now() >= at) {
            process.start()?;
            *self = Self { quick_ends: self.quick_ends, ..Self::default() };
        }
        Ok(())
    }
}
