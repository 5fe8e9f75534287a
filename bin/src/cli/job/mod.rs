//! `quorate job`.

mod apply;
mod export;
pub(crate) mod fields;
pub(crate) mod file;
mod history;
mod lines;
mod logs;
mod read;
pub(crate) mod selector;
pub(super) mod show;
mod watch;

use super::Shared;
use crate::{
    cluster::{self, Client},
    config::values::{milliseconds, parse_duration, parse_pair},
    failure::Failure,
    output::{self, Format, Table, records, services, time},
};
use clap::{Args, Subcommand, ValueEnum};
use futures::StreamExt as _;
use quorate_core::{limits, types::JobId};
use quorate_proto::{v1 as pb, v2};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf, time::Duration};

/// Jobs or tasks per request.
const PAGE: u32 = 1_000;
/// Jobs that are deleted at the same time.
const DELETES: usize = 64;
const EXAMPLES: &str = "\
Examples:
  Run a command on the cluster, and wait until it has ended:
    quorate job submit --watch -- echo hello
  Run ten tasks, each tried up to five times, two seconds apart at first:
    quorate job submit --id import --tasks 10 --max-failures 5 --backoff 2s -- ./import.sh
  Keep a service running until it is canceled:
    quorate job submit --id web --type service -- python3 -m http.server
  Or describe it in a file, and change it while it runs:
    quorate job apply web.toml --watch
  See its tasks, what the first one wrote, and what all of them write:
    quorate job show web
    quorate job logs web --task 0
    quorate job logs web --all --tail 10 -f
  Stop it:
    quorate job cancel web --watch
  Forget it, or whatever has ended; ended jobs go by themselves after a week:
    quorate job delete web
    quorate job delete --ended";

/// What can be done with jobs.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum JobCommand {
    /// Submit a job; it is durable once this returns
    #[command(after_help = EXAMPLES)]
    Submit(SubmitArgs),
    /// List jobs
    #[command(after_help = EXAMPLES)]
    List(ListArgs),
    /// Show a job and its tasks
    #[command(after_help = EXAMPLES)]
    Show {
        /// Id of the job
        id: String,
    },
    /// Follow a job until it has ended; fails unless it finished
    #[command(after_help = EXAMPLES)]
    Watch {
        /// Id of the job
        id: String,
    },
    /// Stop jobs and their tasks
    #[command(after_help = EXAMPLES)]
    Cancel {
        /// Ids of the jobs
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
        /// How long the tasks may take before they are killed [default: 5s more than the job's stop timeout, at least 10s]
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        force_after: Option<Duration>,
        /// Wait until they have ended
        #[arg(long)]
        watch: bool,
    },
    /// Remove jobs that have ended
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Ids of the jobs
        #[arg(value_name = "ID", required_unless_present = "ended", conflicts_with = "ended")]
        ids: Vec<String>,
        /// All that have ended
        #[arg(long)]
        ended: bool,
    },
    /// Write what tasks have written, as it is
    #[command(after_help = EXAMPLES)]
    Logs(logs::LogsArgs),
    /// Say what has happened to a job and its tasks, when, and why
    #[command(after_help = EXAMPLES)]
    Events(Named),
    /// Say why each task is where it is, or why it waits
    #[command(after_help = EXAMPLES)]
    Why(Named),
    /// Print a job as the file that applies it
    #[command(after_help = EXAMPLES)]
    Export(Named),
    #[command(flatten)]
    Applied(apply::ApplyCommand),
}

#[derive(Debug, Args)]
pub(super) struct Named {
    /// Id of the job
    id: String,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Type {
    /// Each task runs until its command ends with exit code 0.
    Batch,
    /// Each task runs until the job is canceled.
    Service,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum State {
    Created,
    Running,
    Finished,
    Failed,
    Canceling,
    Canceled,
}

/// What a job is.
#[derive(Debug, Args)]
pub(super) struct SubmitArgs {
    /// Id of the job; without it, the cluster makes one
    #[arg(long)]
    id: Option<String>,
    /// Whether the tasks end by themselves
    #[arg(long = "type", value_enum, default_value_t = Type::Batch)]
    job_type: Type,
    /// Number of tasks
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::JOB_TASKS)))]
    tasks: u32,
    /// Slots that one task takes
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(limits::EXECUTOR_SLOTS)))]
    slots: u32,
    /// Environment variable of the tasks; can be repeated
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = parse_pair)]
    environment: Vec<(String, String)>,
    /// Working directory of the tasks; without it, each attempt gets a fresh one
    #[arg(long, value_name = "PATH")]
    directory: Option<PathBuf>,
    /// How many failures end a task: 1 = it is not tried again [default: 3 for a batch job, no limit for a service]
    #[arg(long, visible_alias = "retries", value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    max_failures: Option<u32>,
    /// Wait after the first failure of a task; it doubles with each one
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "1s")]
    backoff: Duration,
    /// How long a task may take to end after it was asked to, before it is killed
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5s")]
    stop_timeout: Duration,
    /// How long the job is kept after it ended [default: 168h, which is a week]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<Duration>,
    /// Follow the job until it has ended; fails unless it finished
    #[arg(long)]
    watch: bool,
    /// The command and its arguments, after `--`
    #[arg(last = true, required = true, value_name = "COMMAND")]
    argv: Vec<String>,
}

/// Which jobs to list.
#[derive(Debug, Args)]
pub(super) struct ListArgs {
    /// Only jobs in this state
    #[arg(long, value_enum)]
    state: Option<State>,
    /// Only jobs of this type; system jobs count as services
    #[arg(long = "type", value_enum)]
    job_type: Option<Type>,
    /// At most so many; without it, all
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

impl From<Type> for pb::JobType {
    fn from(value: Type) -> Self {
        match value {
            Type::Batch => Self::Batch,
            Type::Service => Self::Service,
        }
    }
}

impl From<State> for pb::JobState {
    fn from(value: State) -> Self {
        match value {
            State::Created => Self::Created,
            State::Running => Self::Running,
            State::Finished => Self::Finished,
            State::Failed => Self::Failed,
            State::Canceling => Self::Canceling,
            State::Canceled => Self::Canceled,
        }
    }
}

impl JobCommand {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let format = shared.output;
        match self {
            Self::Submit(args) => args.run(&cluster, format).await,
            Self::List(args) => args.run(&cluster, format).await,
            Self::Show { id } => show::run(&cluster, &checked_id(id)?, format).await,
            Self::Watch { id } => watch::run(&cluster, checked_id(id)?, format).await,
            Self::Cancel { ids, force_after, watch } => {
                cancel(&cluster, ids, force_after, watch, format).await
            }
            Self::Delete { ids, ended } => delete(&cluster, ids, ended, format).await,
            Self::Logs(args) => args.run(&cluster, format).await,
            Self::Events(Named { id }) => history::events(&cluster, &checked_id(id)?, format).await,
            Self::Why(Named { id }) => history::why(&cluster, &checked_id(id)?, format).await,
            Self::Export(Named { id }) => export::run(&cluster, &checked_id(id)?, format).await,
            Self::Applied(command) => command.run(&cluster, format).await,
        }
    }
}

/// Cancels these jobs, and prints each. Tries all of them, then returns the first error.
async fn cancel(
    cluster: &Client,
    ids: Vec<String>,
    force_after: Option<Duration>,
    watch: bool,
    format: Format,
) -> Result<(), Failure> {
    let ids: Vec<_> = ids.into_iter().map(checked_id).collect::<Result<_, _>>()?;
    let mut canceled = Vec::new();
    let mut outcome = Ok(());

    for id in ids {
        match cluster.cancel_job(&id, force_after).await {
            Ok(_) if watch => canceled.push(id),
            Ok(status) => report(&status, format)?,
            Err(error) => outcome = outcome.and(Err(error.into())),
        }
    }
    for id in canceled {
        watch::until_ended(cluster, id, format).await?;
    }
    outcome
}

/// Deletes these jobs, or all that have ended, and prints each. Tries all of them, then returns the first error.
async fn delete(cluster: &Client, ids: Vec<String>, ended: bool, format: Format) -> Result<(), Failure> {
    let ids = if ended {
        all_ended(cluster).await?
    } else {
        ids.into_iter().map(checked_id).collect::<Result<_, _>>()?
    };
    let is_empty = ids.is_empty();

    let mut deleted = futures::stream::iter(ids)
        .map(|id| async {
            // Another client, or the cluster itself, may have deleted it since.
            if ended {
                cluster::found(cluster.delete_job(&id).await)?;
            } else {
                cluster.delete_job(&id).await?;
            }
            Ok::<_, Failure>(id)
        })
        .buffered(DELETES);

    let mut failed = None;
    while let Some(id) = deleted.next().await {
        // Continue with the others, so that each result is printed.
        let id = match id {
            Ok(id) => id,
            Err(failure) => {
                failed.get_or_insert(failure);
                continue;
            }
        };
        match format {
            Format::Table => output::line(&format!("job {id} is deleted"))?,
            Format::Json => output::json(&json!({ "id": id, "deleted": true }))?,
        }
    }

    match failed {
        Some(failure) => Err(failure),
        None if is_empty && format == Format::Table => output::line("no job has ended"),
        None => Ok(()),
    }
}

async fn all_ended(cluster: &Client) -> Result<Vec<String>, Failure> {
    let mut ended = Vec::new();
    for state in [pb::JobState::Finished, pb::JobState::Failed, pb::JobState::Canceled] {
        let (jobs, _) =
            list_jobs(cluster, pb::ListJobsRequest { state: state.into(), ..Default::default() }, None)
                .await?;
        // Runs, steps and workers are deleted with their parents.
        ended.extend(
            jobs.into_iter()
                .filter_map(|status| status.job)
                .filter(|job| job.progress().parent.is_empty())
                .map(|job| job.id),
        );
    }
    Ok(ended)
}

/// The jobs that a request selects, up to a limit, fetched page by page.
async fn list_jobs(
    cluster: &Client,
    request: pb::ListJobsRequest,
    max_jobs: Option<u32>,
) -> Result<(Vec<pb::JobStatus>, BTreeMap<String, v2::ServiceHealth>), Failure> {
    let mut health = BTreeMap::new();
    let max_jobs = max_jobs.map_or(usize::MAX, |max_jobs| max_jobs as usize);
    let mut jobs: Vec<pb::JobStatus> = Vec::new();
    let mut after = String::new();

    loop {
        let limit = u32::try_from(max_jobs - jobs.len()).unwrap_or(PAGE).min(PAGE);
        let page = pb::ListJobsRequest { after: std::mem::take(&mut after), limit, ..request.clone() };
        let (reply, tail) = cluster::call_with_tail(cluster, page).await?;
        health.extend(tail.health.into_iter().map(|it| (it.job.clone(), it)));
        jobs.extend(reply.jobs);
        if !reply.more || reply.next.is_empty() || jobs.len() >= max_jobs {
            return Ok((jobs, health));
        }
        after = reply.next;
    }
}

/// Returns `id` if it is a valid job id.
fn checked_id(id: String) -> Result<String, Failure> {
    if JobId::parse(&id).is_some() {
        return Ok(id);
    }
    let form = "1 to 63 letters, digits, `_`, `-` and `.`, with a letter, a digit or `_` at both ends";
    Err(Failure::usage(format!("`{id}` is no job id: it must have {form}")))
}

impl SubmitArgs {
    fn specification(&self) -> Result<pb::JobSpecification, Failure> {
        let mut environment: Vec<pb::Pair> = self
            .environment
            .iter()
            .map(|(name, value)| pb::Pair { name: name.clone(), value: value.clone() })
            .collect();
        environment.sort_by(|one, other| one.name.cmp(&other.name));
        if let Some(pair) = environment.windows(2).find(|pair| pair[0].name == pair[1].name) {
            return Err(Failure::usage(format!(
                "--env {} is given twice: give each variable once",
                pair[0].name
            )));
        }

        let directory = self.directory.clone().unwrap_or_default();
        let Some(working_directory) = directory.to_str().map(str::to_owned) else {
            return Err(Failure::usage(format!("--directory {} is not UTF-8", directory.display())));
        };

        Ok(pb::JobSpecification {
            r#type: pb::JobType::from(self.job_type).into(),
            argv: self.argv.clone(),
            environment,
            working_directory,
            tasks: self.tasks,
            slots_per_task: self.slots,
            retry: Some(pb::RetryPolicy {
                max_failures: self.max_failures.unwrap_or(0),
                backoff_initial_ms: milliseconds(self.backoff).max(1),
                ..Default::default()
            }),
            stop_timeout_ms: milliseconds(self.stop_timeout).max(1),
            output_limit_bytes: 0,
            options: None,
            keep_ms: self.keep.map_or(0, |keep| milliseconds(keep).max(1)),
        })
    }

    async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let id = self.id.clone().map(checked_id).transpose()?.unwrap_or_default();
        let status = cluster.submit_job(&id, self.specification()?).await?;
        let id = status.job.as_ref().map(|job| job.id.clone()).unwrap_or_default();

        if self.watch {
            return watch::run(cluster, id, format).await;
        }
        report(&status, format)
    }
}

impl ListArgs {
    async fn run(self, cluster: &Client, format: Format) -> Result<(), Failure> {
        let request = pb::ListJobsRequest {
            state: self.state.map_or(pb::JobState::Unspecified, Into::into).into(),
            r#type: self.job_type.map_or(pb::JobType::Unspecified, Into::into).into(),
            ..Default::default()
        };
        let (jobs, health) = list_jobs(cluster, request, self.limit).await?;

        if format == Format::Json {
            let jobs = jobs.iter().map(|status| {
                let mut value = records::job(status);
                services::add_health(&mut value, status.job.as_ref().and_then(|job| health.get(&job.id)));
                value
            });
            return output::json(&json!({ "jobs": jobs.collect::<Value>() }));
        }

        let mut table = Table::new([
            "ID", "TYPE", "STATE", "TASKS", "PENDING", "RUNNING", "FINISHED", "FAILED", "AGE", "NEXT",
            "HEALTH", "COMMAND",
        ]);
        let mut notes = Vec::new();
        for status in jobs {
            let size = status.size();
            let job = status.job.unwrap_or_default();
            let missed = job.missed_run().filter(|_| records::phase(&job) == "failing");
            notes.extend(missed.map(|why| format!("{}: {why}", job.id)));

            let counts = status.counts.unwrap_or_default();
            let specification = job.specification();
            table.row([
                job.id.clone(),
                records::type_of(specification).to_owned(),
                records::phase(&job).to_owned(),
                size.to_string(),
                counts.pending.to_string(),
                (counts.assigned + counts.online).to_string(),
                counts.finished.to_string(),
                counts.failed.to_string(),
                time::ago(job.created_wall_ms),
                records::next_run(&job)
                    .map_or_else(|| "-".to_owned(), |next| time::length(next.saturating_sub(time::now()))),
                health.get(&job.id).map_or("-", |it| it.health().word()).to_owned(),
                output::short(&records::program(specification), 40),
            ]);
        }

        table.print()?;
        notes.iter().for_each(|note| output::note(&output::harmless(note)));
        Ok(())
    }
}

fn report(status: &pb::JobStatus, format: Format) -> Result<(), Failure> {
    match format {
        Format::Table => output::line(&watch::sentence(status)),
        Format::Json => output::json(&records::job(status)),
    }
}
