//! `quorate demo`: breaks a real cluster, and checks every guarantee.

mod jobs;
mod screen;
mod segments;
mod sources;
mod summary;

use crate::{
    cluster,
    failure::Failure,
    local::{Directory, LocalCluster, Ports},
    output::Format,
    process,
};
use clap::{Args, Subcommand};
use screen::Screen;
use std::{sync::Arc, time::Duration};
use summary::Summary;

const MASTERS: u64 = 3;
const AGENTS: u64 = 2;
const TIMEOUT: Duration = Duration::from_secs(10);
const EXAMPLES: &str = "\
Examples:
  Run the job failover demo, which takes about twenty seconds:
    quorate demo
  Watch rows being written to the segments of a vector database:
    quorate demo segments
  Watch a data migration continue while its workers are killed:
    quorate demo sources
  Run the demo from a script, and extract a measurement:
    quorate demo -o json | jq .figures.leader_outage_ms
  Keep the data and logs of all processes for inspection:
    quorate demo --keep";

/// Starts three masters on loopback, kills the leader with SIGKILL while it is used, and checks that every promise was kept.
/// Everything is removed at the end.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DemoArgs {
    #[command(subcommand)]
    what: Option<What>,
    /// Keep the directory that contains the data and logs of all processes
    #[arg(long, global = true)]
    keep: bool,
}

/// What the cluster is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Subcommand)]
enum What {
    /// Run a job on two executors, and kill the leader and one executor [default]
    #[command(after_help = EXAMPLES)]
    Jobs,
    /// Write rows to a vector database, and watch its segments (groups of rows) fill up, close and get stored
    #[command(after_help = EXAMPLES)]
    Segments,
    /// Copy a growing file with two migration workers, and kill each worker in turn
    #[command(after_help = EXAMPLES)]
    Sources,
}

/// Runs the demo. SIGINT and SIGTERM end it and clean up.
///
/// # Errors
/// A step or a check failed, or the demo was interrupted.
pub(crate) async fn run(args: DemoArgs, format: Format) -> Result<(), Failure> {
    let directory = Directory::new(None, "quorate-demo", args.keep)?;
    let screen = Arc::new(Screen::new(format));
    let what = args.what.unwrap_or(What::Jobs);
    let agents = if what == What::Jobs { AGENTS } else { 0 };
    let executors = if agents == 0 { String::new() } else { format!(" and {agents} executors") };

    screen.say(&format!("starting {MASTERS} masters{executors} in {}", directory.path().display()));
    let mut local = LocalCluster::start(directory.path(), Ports::Any, MASTERS, agents, jobs::SLOTS, &[])?;
    let result = tokio::select! {
        result = play(what, &mut local, &directory, &screen) => result,
        () = process::interrupt() => Err(Failure::refused("the demo was interrupted").with_next("run it again; it takes about twenty seconds")),
    };

    screen.close();
    local.stop().await;

    let summary = result.map_err(|failure| explain(failure, &directory))?;
    if directory.is_kept() {
        screen.say(&format!("data and logs are kept in {}", directory.path().display()));
    }

    summary.print(format)?;
    if summary.ok() { Ok(()) } else { Err(Failure::refused("a guarantee was violated: see the summary")) }
}

async fn play(
    what: What,
    local: &mut LocalCluster,
    directory: &Directory,
    screen: &Arc<Screen>,
) -> Result<Summary, Failure> {
    let cluster = cluster::client(&local.endpoints, TIMEOUT)?;
    local.ready(&cluster).await?;

    match what {
        What::Jobs => jobs::play(local, cluster, directory.path(), screen).await,
        What::Segments => segments::play(local, &cluster, screen).await,
        What::Sources => sources::play(local, &cluster, directory.path(), screen).await,
    }
}

/// Adds the advice to keep the logs, unless they were kept or the failure has advice already.
fn explain(failure: Failure, directory: &Directory) -> Failure {
    if directory.is_kept() || failure.next.is_some() {
        return failure;
    }
    failure.with_next("run `quorate demo --keep`, and check the logs in the directory that it prints")
}
