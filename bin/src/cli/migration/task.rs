//! `quorate task`: migration tasks. The tasks of jobs are under `quorate job`.

use super::{
    Change, Shared, Subtasks, change,
    cutover::{CUTOVER_EXAMPLES, CutoverArgs},
    databases::{self, TaskFiles},
    files, or_dash, page_request, say,
    skip::{REPLACE_EXAMPLES, ReplaceArgs, SKIP_EXAMPLES, SkipArgs},
    start,
    stop::{self, chosen_of},
    submit,
};
use crate::{
    cluster::ClientError,
    failure::{Failure, Kind},
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use pb::{Stage, StageAction};
use quorate_migration::progress::{Load, Progress};
use quorate_proto::{v1 as pb, v2};
use serde_json::json;
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
A migration task copies one or more sources to a target. It has one subtask per source, which runs on that source's worker.

For the tasks of a job, see `quorate job show`.

Examples:
  quorate task check shop.yaml source.yaml
  quorate task start shop.yaml
  quorate task status shop
  quorate task verify shop.yaml source.yaml";

const START_EXAMPLES: &str = "\
The command waits for up to --timeout, but does not wait until the existing data has been copied. \
If a worker reports an error or does not connect in time, the command exits with 1 and the task still exists. \
If a source has no worker yet, the command prints a warning and succeeds.

Examples:
  quorate task start shop.yaml
  quorate task start shop.yaml --source orders --timeout 1m";

const UPDATE_EXAMPLES: &str = "\
The task stays paused. When you resume it, its workers start to use the new settings, and only then report any problem with those settings.

Examples:
  quorate task pause shop
  quorate task update shop.yaml
  quorate task resume shop";

const CHECK_EXAMPLES: &str = "\
Examples:
  quorate task check shop.yaml source.yaml";

const VERIFY_EXAMPLES: &str = "\
The exit code is 0 if all tables are equal, 1 if any table differs, and 4 if the command could not determine whether the tables are equal.

Examples:
  quorate task verify shop.yaml source.yaml";

const CHOICE_EXAMPLES: &str = "\
If you combine a task name, --source and --worker, the command affects only what matches all of them.

Examples:
  quorate task status
  quorate task pause shop
  quorate task resume shop --source orders
  quorate task stop --worker worker-1";

const JOB_TASKS: &str =
    "`quorate task` manages only migration tasks. For the tasks of a job, run `quorate job show JOB`";

/// Manage migration tasks.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum TaskCommand {
    /// Start a migration task from a file, and wait until its workers are copying data
    #[command(after_help = START_EXAMPLES)]
    Start {
        /// The task file, in YAML, TOML or JSON; use - for stdin
        file: PathBuf,
        /// Start the task only on these sources
        #[arg(short, long = "source", value_name = "SOURCE", value_delimiter = ',')]
        sources: Vec<String>,
        /// Delete the task's saved progress (its checkpoints) from the target database first, so that the migration starts from scratch
        #[arg(long)]
        remove_meta: bool,
        /// Return as soon as the cluster has accepted the task, without waiting for its workers
        #[arg(long)]
        no_wait: bool,
    },
    /// Change the sources, filters, tuning options or password of a paused task
    #[command(after_help = UPDATE_EXAMPLES)]
    Update {
        /// The task file, in YAML, TOML or JSON; use - for stdin
        file: PathBuf,
    },
    /// Validate a task file and check its database servers, without changing anything
    #[command(after_help = CHECK_EXAMPLES)]
    Check(TaskFiles),
    /// Compare the tables in the target database with the source tables, and list the rows that differ
    #[command(after_help = VERIFY_EXAMPLES)]
    Verify(TaskFiles),
    /// Finish a migration: wait until the target has caught up, verify the tables, and stop the task permanently
    #[command(after_help = CUTOVER_EXAMPLES)]
    Cutover(CutoverArgs),
    /// Pause a migration task on each selected source, and wait until it has stopped writing
    #[command(after_help = CHOICE_EXAMPLES)]
    Pause(Choice),
    /// Resume a migration task that was paused by a command or an error, and wait until it is running on each selected source
    #[command(after_help = CHOICE_EXAMPLES)]
    Resume {
        #[command(flatten)]
        choice: Choice,
        /// Return as soon as the cluster has accepted the request, without waiting for the workers
        #[arg(long)]
        no_wait: bool,
    },
    /// Skip the failed transaction that paused a migration task, or continue from another position in the source
    #[command(after_help = SKIP_EXAMPLES)]
    Skip(SkipArgs),
    /// Run your own SQL statements instead of the failed transaction that paused a migration task
    #[command(after_help = REPLACE_EXAMPLES)]
    Replace(ReplaceArgs),
    /// Stop and delete a migration task on each selected source; the copied data and the saved progress (checkpoints) are kept
    #[command(after_help = CHOICE_EXAMPLES)]
    Stop(Choice),
    /// Show the status of migration tasks on each source: the requested and actual state (such as running or paused), the position in the source, and any error
    #[command(after_help = CHOICE_EXAMPLES, visible_aliases = ["query-status", "list"])]
    Status(Choice),
}

/// Filters that select subtasks.
#[derive(Debug, Args)]
pub(crate) struct Choice {
    /// The name of a migration task
    task: Option<String>,
    /// Select only these sources
    #[arg(short, long = "source", value_name = "SOURCE", value_delimiter = ',')]
    sources: Vec<String>,
    /// Select only the sources that are assigned to these workers
    #[arg(short, long = "worker", value_name = "WORKER", value_delimiter = ',')]
    workers: Vec<String>,
}

impl Choice {
    fn task(&self) -> &str {
        self.task.as_deref().unwrap_or_default()
    }

    fn request(&self) -> pb::ControlTask {
        pb::ControlTask {
            task: self.task().to_owned(),
            sources: self.sources.clone(),
            workers: self.workers.clone(),
            ..Default::default()
        }
    }

    async fn control(&self, shared: &Shared, action: StageAction, waits: bool) -> Result<(), Failure> {
        // An empty name, as from a variable that is not set, must not mean all tasks of a source.
        if self.task.as_ref().map_or(self.sources.is_empty() && self.workers.is_empty(), String::is_empty) {
            return Err(Failure::usage(
                "no subtasks are selected: specify a task name, --source or --worker",
            ));
        }

        let chosen = self.request();
        let reply = match action {
            StageAction::Stop => stop::stop(shared, self.request()).await?,
            _ => stop::control(shared, &chosen, action).await?,
        };
        match action {
            StageAction::Pause if waits => stop::paused(shared, &chosen).await?,
            StageAction::Resume if waits => start::resumed(shared, &chosen).await?,
            _ => {}
        }
        say(shared, Some(reply.changed), &reply.notes)
    }
}

impl TaskCommand {
    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        let name = self.task_name().to_owned();

        match self.dispatch(shared).await {
            Err(failure) if failure.kind == Kind::Refused && is_unknown(shared, &name).await => Err(failure
                .with_next(format!(
                    "{JOB_TASKS}. See also `quorate job logs`, `quorate job pause` and `quorate job cancel`"
                ))),
            outcome => outcome,
        }
    }

    /// The task that the command line names; empty if it names none.
    fn task_name(&self) -> &str {
        match self {
            Self::Pause(choice) | Self::Resume { choice, .. } | Self::Stop(choice) | Self::Status(choice) => {
                choice.task()
            }
            Self::Skip(arguments) => arguments.task(),
            Self::Replace(arguments) => arguments.task(),
            _ => "",
        }
    }

    async fn dispatch(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Start { file, sources, remove_meta, no_wait } => {
                start_all(shared, &file, &sources, remove_meta, !no_wait).await
            }
            Self::Update { file } => {
                for task in files::tasks(&file)? {
                    change(shared, Change::UpdateTask(task)).await?;
                }
                Ok(())
            }
            Self::Check(files) => files.check(shared).await,
            Self::Verify(files) => files.verify(shared).await,
            Self::Cutover(arguments) => arguments.run(shared).await,
            Self::Pause(choice) => choice.control(shared, StageAction::Pause, true).await,
            Self::Resume { choice, no_wait } => choice.control(shared, StageAction::Resume, !no_wait).await,
            Self::Skip(arguments) => arguments.run(shared).await,
            Self::Replace(arguments) => arguments.run(shared).await,
            Self::Stop(choice) => choice.control(shared, StageAction::Stop, true).await,
            Self::Status(choice) => status(shared, &choice).await,
        }
    }
}

/// Whether the cluster says that it has no migration task with this name.
async fn is_unknown(shared: &Shared, task: &str) -> bool {
    if task.is_empty() {
        return false;
    }
    let Ok(cluster) = shared.cluster() else { return false };
    let reply = cluster.call(page_request("", task, None)).await;
    matches!(reply, Err(ClientError::Refused { code: pb::RefusalCode::NotFound, .. }))
}

/// Starts the tasks of a file. An error on the worker of one task does not keep the later tasks from starting.
async fn start_all(
    shared: &Shared,
    file: &Path,
    sources: &[String],
    remove_meta: bool,
    waits: bool,
) -> Result<(), Failure> {
    let mut failures = Vec::new();

    for task in files::tasks(file)? {
        let chosen =
            pb::ControlTask { task: task.name.clone(), sources: sources.to_vec(), ..Default::default() };
        let reply = match create(shared, task, sources, remove_meta).await {
            Ok(reply) => reply,
            Err(failure) => {
                failures.push(failure);
                break;
            }
        };

        if waits && let Err(failure) = start::started(shared, &chosen).await {
            failures.push(failure);
        } else {
            say(shared, Some(reply.changed), &reply.notes)?;
        }
    }

    let join = |first: Failure, second: Failure| Failure {
        kind: second.kind,
        rejection: None,
        message: format!("{}\nerror: {}", first.message, second.message),
        next: first
            .next
            .into_iter()
            .chain(second.next)
            .reduce(|first, second| format!("{first}\nnext: {second}")),
    };
    failures.into_iter().reduce(join).map_or(Ok(()), Err)
}

/// Creates the subtasks of a task on `sources`, or on all its sources if that list is empty.
async fn create(
    shared: &Shared,
    mut task: pb::PutTask,
    sources: &[String],
    remove_meta: bool,
) -> Result<pb::ChangeSourcesReply, Failure> {
    if let Some(other) = sources.iter().find(|name| task.sources.iter().all(|it| it.name != **name)) {
        return Err(Failure::usage(format!("--source is {other:?}: task {} has no such source", task.name)));
    }
    task.sources.retain(|it| sources.is_empty() || sources.contains(&it.name));

    databases::check_sources(shared, &task, &[]).await?;
    if remove_meta {
        databases::remove_meta(shared, &task).await?;
    }
    submit(shared, Change::StartTask(task)).await
}

/// A subtask's progress in the form that people read.
fn printable(progress: &v2::Progress) -> Progress {
    Progress {
        position: progress.position.clone(),
        load: progress.load.map(|load| Load { rows: load.rows, total: load.total, rate: load.rate }),
        lag: progress.lag_seconds,
        gtids: progress.gtids.clone(),
    }
}

async fn status(shared: &Shared, choice: &Choice) -> Result<(), Failure> {
    let mut table = Table::new(["TASK", "SOURCE", "WORKER", "EXPECTED", "STAGE", "UNIT", "POSITION", "NOTE"]);
    let listed = Subtasks::of_task(&shared.cluster()?, choice.task()).await?;
    let chosen = choice.request();
    let mut all = Vec::new();

    let mut rows: Vec<_> = listed
        .statuses
        .iter()
        .flat_map(|status| chosen_of(&chosen, status).map(move |it| (it, status)))
        .collect();
    rows.sort_by_key(|(it, _)| &it.task);

    for (it, status) in rows {
        let observed = it.observed.clone().unwrap_or_default();
        let worker = status.bound.as_ref().map(|it| it.worker.as_str());
        let mut progress = listed.progress(it).map(printable).unwrap_or_default();
        if it.is_loading() && !it.target.is_empty() {
            // Only the worker's text for people has the size of a dump.
            progress.position.clone_from(&observed.position);
        }

        let loads = it.is_loading() || progress.load.is_some() || it.mode() == pb::TaskMode::Full;
        let unit = if loads { "load" } else { "sync" };
        let load = progress.load.map(|it| {
            json!({ "rows": it.rows, "total": it.total, "rate": it.rate, "seconds_left": it.seconds_left() })
        });
        let expected = it.expected().word();
        let stage = it.stage().word();

        all.push(json!({
            "task": it.task, "source": it.source, "worker": worker, "mode": it.mode().word(), "target": it.target, "expected": expected,
            "stage": stage, "unit": unit, "position": progress.position, "error": observed.error, "waiting": status.waiting,
            "gtids": progress.gtids, "lag_seconds": progress.lag, "load": load,
        }));
        let note = if it.stage() == Stage::New { &status.waiting } else { &observed.error };
        let worker = or_dash(worker.unwrap_or_default());
        let position = or_dash(&Progress { gtids: String::new(), ..progress }.to_string());
        table.row([&it.task, &it.source, &worker, expected, stage, unit, &position, note].map(str::to_owned));
    }

    if shared.output == Format::Json {
        return output::json(&json!({ "subtasks": all }));
    }
    table.print()?;
    if all.is_empty() {
        output::note(&format!("note: no migration tasks were found. {JOB_TASKS}"));
    }
    Ok(())
}
