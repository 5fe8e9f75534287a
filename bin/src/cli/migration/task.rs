//! `quorate task`: migration tasks. The tasks of jobs are under `quorate job`.

use super::{
    Change, Shared, Subtasks, change,
    cutover::{CUTOVER_EXAMPLES, CutoverArgs},
    databases::{self, TaskFiles},
    files, not_obeyed, obeyed, or_dash, say,
    skip::{REPLACE_EXAMPLES, ReplaceArgs, SKIP_EXAMPLES, SkipArgs},
    stop::{self, Rest, chosen_of},
};
use crate::{
    failure::Failure,
    output::{self, Format, Table},
};
use clap::{Args, Subcommand};
use pb::{Stage, StageAction};
use quorate_migration::{
    progress::{Load, Progress},
    task::Task,
};
use quorate_proto::{v1 as pb, v2};
use serde_json::json;
use std::path::PathBuf;

const EXAMPLES: &str = "\
A task copies sources to a target. It has a subtask for each source, which runs on that source's worker.

Examples:
  Start one, and see how far it is:
    quorate task start copy.yaml
    quorate task status copy
  Check one into a database before it is started, and compare the tables afterwards:
    quorate task check shop.yaml source.yaml
    quorate task verify shop.yaml source.yaml
  Pause all that one worker does, and let it go on:
    quorate task pause -w worker-1
    quorate task resume -w worker-1";

/// What can be done with tasks.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum TaskCommand {
    /// Start the task of a file, and wait until it is fixed where it begins
    #[command(after_help = EXAMPLES)]
    Start {
        /// YAML, TOML or JSON; - for stdin
        file: PathBuf,
        /// Only on these of its sources
        #[arg(short, long = "source", value_name = "SOURCE", value_delimiter = ',')]
        sources: Vec<String>,
        /// First delete its checkpoints in the target database, so that it begins anew
        #[arg(long)]
        remove_meta: bool,
    },
    /// Change the sources, filters, tuning or password of a task that is paused
    #[command(after_help = EXAMPLES)]
    Update {
        /// Its file
        file: PathBuf,
    },
    /// Say what is wrong in a file, and what would fail on its servers; change nothing
    #[command(after_help = EXAMPLES)]
    Check(TaskFiles),
    /// Compare the tables of a target database with those of the sources, and name the rows that differ
    #[command(after_help = EXAMPLES)]
    Verify(TaskFiles),
    /// Wait until the sources' writes have ended and are applied, verify, and stop the task for good
    #[command(after_help = CUTOVER_EXAMPLES)]
    Cutover(CutoverArgs),
    /// Pause subtasks, and wait until they have stopped writing
    #[command(after_help = EXAMPLES)]
    Pause(Choice),
    /// Let subtasks go on, also after an error
    #[command(after_help = EXAMPLES)]
    Resume(Choice),
    /// Let a subtask that an error has paused go on, without what it cannot copy
    #[command(after_help = SKIP_EXAMPLES)]
    Skip(SkipArgs),
    /// Let a subtask that an error has paused go on, with other statements in the place of a transaction
    #[command(after_help = REPLACE_EXAMPLES)]
    Replace(ReplaceArgs),
    /// Stop subtasks, wait until they write no more, and forget them; their targets and checkpoints stay
    #[command(after_help = EXAMPLES)]
    Stop(Choice),
    /// Show what each subtask is expected to do, and does
    #[command(after_help = EXAMPLES, visible_aliases = ["query-status", "list"])]
    Status(Choice),
}

/// Each of these narrows it.
#[derive(Debug, Args)]
pub(crate) struct Choice {
    /// Those of this task
    task: Option<String>,
    /// Those of these sources
    #[arg(short, long = "source", value_name = "SOURCE", value_delimiter = ',')]
    sources: Vec<String>,
    /// Those on these workers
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

    async fn control(&self, shared: &Shared, action: StageAction) -> Result<(), Failure> {
        // An empty name, as from a variable that is not set, must not mean all tasks of a source.
        if self.task.as_ref().map_or(self.sources.is_empty() && self.workers.is_empty(), String::is_empty) {
            return Err(Failure::usage("nothing is named: give a task, --source or --worker"));
        }

        let reply = match action {
            StageAction::Stop => stop::stop(shared, self.request()).await?,
            _ => stop::control(shared, &self.request(), action).await?,
        };
        say(shared, Some(reply.changed), &reply.notes)
    }

    /// Waits until the migration workers have fixed where these subtasks begin, so that all later commits are copied.
    ///
    /// A subtask without a migration worker is not waited for: the cluster's answer has said so. Nor is one
    /// for a migration worker of the user's own.
    async fn wait_for_beginnings(&self, shared: &Shared) -> Result<(), Failure> {
        let chosen = self.request();
        let behind = |status: &pb::SourceStatus| {
            let is_ours = |it: &pb::Subtask| {
                !it.target.is_empty() || matches!(Task::of_config(&it.config), Ok(Some(_)))
            };
            let is_open = |it: &&pb::Subtask| status.lacks_beginning(it) && is_ours(it);
            let subtask = chosen_of(&chosen, status).find(is_open).filter(|_| status.bound.is_some())?;

            let error = subtask.observed.as_ref().map(|it| it.error.as_str()).filter(|it| !it.is_empty());
            let why = error.map(|error| format!(" ({error})")).unwrap_or_default();
            Some(format!(
                "task {} on {} has not begun{why}: what the server commits until it does is not copied",
                subtask.task, subtask.source
            ))
        };
        obeyed(shared, ("", self.task()), behind).await
    }
}

impl TaskCommand {
    pub(crate) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        match self {
            Self::Start { file, sources, remove_meta } => {
                for mut task in files::tasks(&file)? {
                    if let Some(other) =
                        sources.iter().find(|name| task.sources.iter().all(|it| it.name != **name))
                    {
                        return Err(Failure::usage(format!(
                            "--source is {other:?}: task {} has no such source",
                            task.name
                        )));
                    }
                    task.sources.retain(|it| sources.is_empty() || sources.contains(&it.name));

                    databases::check_sources(shared, &task, &[]).await?;
                    if remove_meta {
                        databases::remove_meta(shared, &task).await?;
                    }

                    let choice = Choice {
                        task: Some(task.name.clone()),
                        sources: sources.clone(),
                        workers: Vec::new(),
                    };
                    change(shared, Change::StartTask(task)).await?;
                    choice.wait_for_beginnings(shared).await?;
                }
                Ok(())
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
            Self::Pause(choice) => {
                choice.control(shared, StageAction::Pause).await?;

                match stop::wait(shared, &choice.request())
                    .await?
                    .iter()
                    .find(|(_, rest)| *rest == Rest::Running)
                {
                    None => Ok(()),
                    Some((it, _)) => {
                        Err(not_obeyed(&format!("task {} on {} has not paused yet", it.task, it.source)))
                    }
                }
            }
            Self::Resume(choice) => {
                choice.control(shared, StageAction::Resume).await?;
                choice.wait_for_beginnings(shared).await
            }
            Self::Skip(arguments) => arguments.run(shared).await,
            Self::Replace(arguments) => arguments.run(shared).await,
            Self::Stop(choice) => choice.control(shared, StageAction::Stop).await,
            Self::Status(choice) => status(shared, &choice).await,
        }
    }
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

    if shared.output == Format::Json { output::json(&json!({ "subtasks": all })) } else { table.print() }
}
