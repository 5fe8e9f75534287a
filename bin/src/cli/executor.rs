//! `quorate executor`: the executors of the cluster.

use super::{
    Shared,
    executor_name::{Known, Wanted},
};
use crate::{cluster, config::values::parse_duration, output::services};
use crate::{
    cluster::Client,
    failure::{Failure, Kind},
    output::{self, Format, Table, records},
};
use clap::{Args, Subcommand};
use quorate_core::{limits::DRAIN_DEADLINE_MS, offer};
use quorate_net::agent::ContainerEngine;
use quorate_proto::{v1 as pb, v2};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

/// Executors per request.
const PAGE: u32 = 1_000;
/// How often a draining executor is checked.
const POLL: Duration = Duration::from_millis(500);
/// The most jobs for which the output explains why their tasks stay on a draining executor.
const EXPLAINED_JOBS: usize = 16;
const EXAMPLES: &str = "\
Examples:
  List the executors, and show one of them by ID or by name:
    quorate executor list
    quorate executor show 2
    quorate executor show agent-2
  Drain an executor for maintenance, and return it to service afterwards:
    quorate executor drain 2 --wait
    quorate executor undrain 2
  Decommission an executor:
    quorate executor remove 2";

/// What can be asked about executors.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum ExecutorCommand {
    /// List executors with their state, and how many of their slots (units of task capacity) are in use
    #[command(after_help = EXAMPLES)]
    List,
    /// Show an executor's resources and tasks
    #[command(after_help = EXAMPLES)]
    Show {
        /// Name or ID of the executor; if the name is a number, such as 7, write it as `name:7`
        #[arg(value_name = "EXECUTOR")]
        executor: Wanted,
    },
    /// Move all tasks off an executor, and stop placing new tasks on it
    ///
    /// The tasks of each service are moved one at a time, as soon as another executor has capacity for the task. Batch tasks are allowed to finish. At the
    /// deadline, any remaining tasks are stopped and rescheduled. The drain stays in effect if the executor restarts.
    #[command(after_help = EXAMPLES)]
    Drain(DrainArgs),
    /// Allow a drained or removed executor to run tasks again
    #[command(after_help = EXAMPLES)]
    Undrain {
        /// Name or ID of the executor. An executor gets a new ID whenever it registers; if it is offline, use its most recent ID
        #[arg(value_name = "EXECUTOR")]
        executor: Wanted,
    },
    /// Drain an executor, and then remove it from the cluster
    ///
    /// The executor cannot register again until you run `quorate executor undrain`.
    #[command(after_help = EXAMPLES)]
    Remove {
        /// Name or ID of the executor; if the name is a number, such as 7, write it as `name:7`
        #[arg(value_name = "EXECUTOR")]
        executor: Wanted,
        /// Stop any tasks that are still on the executor after this time [default: 1h]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        deadline: Option<Duration>,
    },
}

/// How an executor is drained.
#[derive(Debug, Args)]
pub(super) struct DrainArgs {
    /// Name or ID of the executor; if the name is a number, such as 7, write it as `name:7`
    #[arg(value_name = "EXECUTOR")]
    executor: Wanted,
    /// Only block new tasks, and leave the running tasks in place (cordon)
    #[arg(long, conflicts_with_all = ["deadline", "wait"])]
    keep_running: bool,
    /// Stop any tasks that are still on the executor after this time [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    deadline: Option<Duration>,
    /// Wait until the executor has no tasks
    #[arg(long)]
    wait: bool,
    /// End the drain, like `quorate executor undrain`
    #[arg(long, conflicts_with_all = ["keep_running", "deadline", "wait"])]
    undo: bool,
}

impl ExecutorCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        match self {
            Self::List => list(&cluster, shared.output).await,
            Self::Show { executor } => {
                let executor = id_of(&cluster, &executor, shared.output).await?;
                let request = pb::GetExecutorRequest { executor };
                let (status, tail) = cluster::call_with_tail(&cluster, request).await?;
                show(&status, &tail, shared.output)?;
                let reasons = drain_blockers(&cluster, &status, shared.output).await;
                reasons.iter().try_for_each(|reason| output::line(reason))
            }
            Self::Undrain { executor } | Self::Drain(DrainArgs { executor, undo: true, .. }) => {
                let executor = id_of(&cluster, &executor, shared.output).await?;
                let open = pb::ExecutorDrain::Unspecified;
                let is_here = cluster.drain_executor(executor, open, None).await?.is_some();
                match shared.output {
                    Format::Table if is_here => output::line(&format!("executor {executor} takes tasks")),
                    Format::Table => output::line(&format!("executor {executor} is away, and may come back")),
                    Format::Json => output::json(&json!({ "executor": executor, "registered": is_here })),
                }
            }
            Self::Drain(args) => args.run(&cluster, shared.output).await,
            Self::Remove { executor, deadline } => {
                let deadline = check_deadline(deadline)?;
                let executor = id_of(&cluster, &executor, shared.output).await?;

                match deadline {
                    // Without a deadline, this sends the request that feature level 1 also has.
                    None => cluster.remove_executor(executor).await?,
                    deadline => {
                        _ = cluster.drain_executor(executor, pb::ExecutorDrain::Leaving, deadline).await?;
                    }
                }

                match shared.output {
                    Format::Table => output::line(&format!(
                        "executor {executor} is being removed: it goes when its tasks have ended or moved"
                    )),
                    Format::Json => output::json(&json!({ "executor": executor, "removed": true })),
                }
            }
        }
    }
}

/// The id of the executor that the user has named.
async fn id_of(cluster: &Client, wanted: &Wanted, format: Format) -> Result<u64, Failure> {
    let Listing { present, away, lost } = match (listing(cluster).await, wanted) {
        // An id needs no list, so it is for the command's own request to be refused.
        (Err(failure), Wanted::Id(id)) if failure.kind == Kind::Refused => return Ok(*id),
        (listed, _) => listed?,
    };

    let present = present.into_iter().filter_map(|status| status.executor).map(Known::from);
    let mut known: Vec<Known> = present.chain(away.into_iter().map(Known::from)).collect();
    known.extend(lost.into_iter().map(Known::from));
    let (id, note) = wanted.find(&known)?;

    if let (Some(note), Format::Table) = (note, format) {
        output::note(&note);
    }
    Ok(id)
}

fn check_deadline(deadline: Option<Duration>) -> Result<Option<Duration>, Failure> {
    let limit = Duration::from_millis(DRAIN_DEADLINE_MS.0);
    match deadline {
        Some(deadline) if deadline > limit => {
            Err(Failure::usage(format!("--deadline {deadline:?}: at most 720h (30 days)")))
        }
        deadline => Ok(deadline),
    }
}

impl DrainArgs {
    async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let deadline = check_deadline(self.deadline)?;
        let id = id_of(cluster, &self.executor, format).await?;

        let drain = if self.keep_running { pb::ExecutorDrain::Closed } else { pb::ExecutorDrain::Moving };
        let mut status = cluster.drain_executor(id, drain, deadline).await?;

        let mut printed = BTreeSet::new();
        while let Some(executor) = status.as_ref().filter(|executor| self.wait && executor.slots_used > 0) {
            if executor.executor.as_ref().is_some_and(|executor| executor.drain() != drain) {
                return Err(Failure::refused(format!(
                    "executor {id} is not drained any more: another command changed or ended the drain"
                )));
            }

            for reason in drain_blockers(cluster, executor, format).await {
                if printed.insert(reason.clone()) {
                    output::note(&reason);
                }
            }

            tokio::time::sleep(POLL).await;
            // An executor that left or was lost runs nothing.
            status = cluster::found(cluster.get_executor(id).await)?;
        }

        let used = status.as_ref().map_or(0, |status| status.slots_used);
        match format {
            Format::Json => output::json(&json!({
                "executor": id, "registered": status.is_some(), "slots_used": used
            })),
            Format::Table if status.is_none() => output::line(&format!("executor {id} is away, and drained")),
            Format::Table if used == 0 => output::line(&format!("executor {id} is drained")),
            Format::Table if self.keep_running => {
                output::line(&format!("executor {id} gets nothing new; what it runs in {used} slots stays"))
            }
            Format::Table => output::line(&format!(
                "executor {id} gets nothing new; what it runs in {used} slots moves: `quorate executor show {id}`"
            )),
        }
    }
}

/// Explains why tasks stay on a draining executor, a line for each reason.
async fn drain_blockers(cluster: &Client, status: &pb::ExecutorStatus, format: Format) -> Vec<String> {
    if format != Format::Table || status.executor.as_ref().is_none_or(|it| it.drain == 0) {
        return Vec::new();
    }

    // One attempt of each job is enough to find the job's reasons.
    let mut firsts = status.attempts.clone();
    firsts.dedup_by(|next, first| next.job == first.job);
    let mut lines = Vec::new();
    for attempt in firsts.into_iter().take(EXPLAINED_JOBS) {
        let ask = pb::GetJobRequest {
            id: attempt.job.clone(),
            tasks: true,
            from_task: attempt.number,
            limit: 1,
            stale: false,
        };
        let reasons = match cluster::found(cluster.call(ask).await) {
            Ok(Some(job)) => job.waiting.into_iter().map(|tasks| tasks.reason).collect(),
            // The job was deleted meanwhile.
            Ok(None) => Vec::new(),
            // The drain goes on, whether or not this user may read the job.
            Err(error) => vec![format!("why it stays is not known: {error}")],
        };

        for reason in reasons {
            lines.push(output::harmless(&format!("task {} of {}: {reason}", attempt.number, attempt.job)));
        }
    }
    lines
}

/// All executors, fetched page by page.
///
/// # Errors
/// An error of the cluster.
pub(crate) async fn all(cluster: &Client) -> Result<Vec<pb::ExecutorStatus>, Failure> {
    Ok(listing(cluster).await?.present)
}

/// All executors that the cluster knows.
struct Listing {
    present: Vec<pb::ExecutorStatus>,
    /// The absent ones that an operator has drained or removed.
    away: Vec<pb::DrainedExecutor>,
    lost: Vec<v2::LostExecutor>,
}

async fn listing(cluster: &Client) -> Result<Listing, Failure> {
    let mut executors: Vec<pb::ExecutorStatus> = Vec::new();
    loop {
        let last =
            executors.last().and_then(|status| status.executor.as_ref()).map_or(0, |executor| executor.id);
        let (reply, tail) =
            cluster::call_with_tail(cluster, pb::ListExecutorsRequest { after: last, limit: PAGE }).await?;

        let empty = reply.executors.is_empty();
        executors.extend(reply.executors);
        if empty || !reply.more {
            return Ok(Listing { present: executors, away: reply.drained, lost: tail.lost });
        }
    }
}

async fn list(cluster: &Client, format: Format) -> Result<(), Failure> {
    let Listing { present: executors, away, lost } = listing(cluster).await?;
    if format == Format::Json {
        return output::json(&json!({
            "executors": executors.iter().map(records::executor).collect::<Vec<Value>>(),
            "away": away.iter().map(records::away).collect::<Vec<Value>>(),
            "lost": lost.iter().map(records::lost).collect::<Vec<Value>>(),
        }));
    }

    let mut table = Table::new(["ID", "NAME", "ADDRESS", "SLOTS", "USED", "LABELS", "STATE", "ISOLATED"]);
    for status in executors {
        let state = records::executor_state(&status).to_owned();
        let executor = status.executor.unwrap_or_default();
        let labels: Vec<String> = records::own_labels(&executor)
            .iter()
            .map(|pair| format!("{}={}", pair.name, pair.value))
            .collect();
        let is_isolated = executor.label(offer::TASK_USERS).is_some();

        table.row([
            executor.id.to_string(),
            executor.name,
            executor.address,
            executor.slots.to_string(),
            status.slots_used.to_string(),
            labels.join(","),
            state,
            if is_isolated { "yes" } else { "no" }.to_owned(),
        ]);
    }

    let mut absent = |id: u64, name: String, address: String, state: &str| {
        table.row([&id.to_string(), &name, &address, "-", "-", "-", state, "-"].map(str::to_owned));
    };
    for away in away {
        let state = if away.drain() == pb::ExecutorDrain::Leaving { "removed" } else { "away, drained" };
        absent(away.executor, away.name, away.address, state);
    }
    for lost in lost {
        absent(lost.executor, lost.name, lost.address, "lost");
    }
    table.print()
}

fn show(status: &pb::ExecutorStatus, tail: &v2::ReplyTail, format: Format) -> Result<(), Failure> {
    let measured = tail.measured.as_ref();
    if format == Format::Json {
        let mut value = records::executor(status);
        value["version"] = json!(tail.identity.as_ref().map(|identity| &identity.version));
        if let Some(measured) = measured {
            value["used"] = services::usage_json(measured.used);
            value["asked"] = services::usage_json(measured.asked);
            value["usage"] = services::tasks_json(&measured.tasks);
        }
        return output::json(&value);
    }

    let executor = status.executor.clone().unwrap_or_default();
    output::line(&format!(
        "executor {} ({}) at {}: {} of {} slots used",
        executor.id, executor.name, executor.address, status.slots_used, executor.slots
    ))?;

    let amounts: Vec<_> = offer::amounts(&executor)
        .map(|(name, amount)| format!("{} {name}", offer::shown(name, amount)))
        .collect();
    if !amounts.is_empty() {
        let unenforced =
            executor.label(offer::UNENFORCED).map(|why| format!("; counted, but not enforced: {why}"));
        output::line(&output::harmless(&format!(
            "it has {}{}",
            amounts.join(", "),
            unenforced.unwrap_or_default()
        )))?;
    }

    if let Some(measured) = measured {
        let [used, asked] =
            [measured.used, measured.asked].map(|it| services::cells(it, None).join(" cpu, "));
        output::line(&format!("its machine uses {used} memory; its tasks have asked for {asked} memory"))?;
    }

    let projects = Vec::from_iter(offer::projects(&executor.labels));
    if !projects.is_empty() {
        output::line(&format!("it takes only the jobs of these projects: {}", projects.join(", ")))?;
    }
    output::line(&output::harmless(&match executor.label(offer::TASK_USERS) {
        Some(ids) => format!("its tasks run as users of their own: {ids}"),
        None => "its tasks run as its own user, and can read its key and each other's secrets".to_owned(),
    }))?;

    if let Some(engine) = executor.label(offer::CONTAINERS) {
        let unenforced = executor
            .label(ContainerEngine::UNENFORCED)
            .map(|it| format!("; counted there, but not enforced: {it}"));
        output::line(&output::harmless(&format!(
            "it runs containers with {engine}{}",
            unenforced.unwrap_or_default()
        )))?;
    }

    if executor.drain != 0 || executor.unable != 0 || executor.aside_until_ms != 0 {
        let why = match executor.unable {
            0 if executor.aside_until_ms != 0 => format!("; {}", executor.unable_message),
            0 => String::new(),
            times => {
                format!("; {times} times in a row it could not start a task: {}", executor.unable_message)
            }
        };
        output::line(&format!("it is {}{why}", records::executor_state(status)))?;
    }

    if status.attempts.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(["JOB", "TASK", "EPOCH", "CPU", "MEMORY"]);
    for key in &status.attempts {
        let own = measured.iter().flat_map(|it| &it.tasks).find(|it| it.attempt.as_ref() == Some(key));
        let [cpu, memory] = services::cells(own.and_then(|it| it.used), own.and_then(|it| it.asked));
        table.row([key.job.clone(), key.number.to_string(), key.epoch.to_string(), cpu, memory]);
    }
    table.print()
}
