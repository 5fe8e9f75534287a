//! `quorate task skip` and `replace`: put an order into the `config` of a migration task, for its migration worker to carry out.

use super::{Change, Shared, files, say, sources};
use crate::failure::Failure;
use clap::{Args, builder::NonEmptyStringValueParser};
use pb::{Stage, StageAction};
use quorate_migration::{
    error::CAN_BE_SKIPPED,
    progress::Progress,
    statement::{Dialect, Effect, Statement},
    task::Order,
};
use quorate_proto::v1 as pb;
use quorate_worker::operator::with_order;
use std::path::PathBuf;

pub(super) const SKIP_EXAMPLES: &str = "\
What is skipped is missing in the target. A directory has a line of the type \"skipped\" in its place.

Examples:
  Leave out the transaction at which a task has paused:
    quorate task skip copy
  Go on at the start of a file that was rotated, or at a place in the log of another server:
    quorate task skip copy --to 0
    quorate task skip copy -s orders --to binlog.000007:4";

pub(super) const REPLACE_EXAMPLES: &str = "\
The target runs the statements as they are written, so they name its tables with their schemas.

Examples:
  Add a column in another way than the source has:
    quorate task replace shop --file shop.yaml 'ALTER TABLE shop.orders ADD note TEXT'";

/// The subtask that an order is for.
#[derive(Debug, Args)]
struct Paused {
    /// The task
    task: String,
    /// Its source, if several have paused
    #[arg(short, long)]
    source: Option<String>,
    /// The file of the task, if its target has a password
    #[arg(short, long)]
    file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    subtask: Paused,
    /// Go on at this position, and not after the next transaction
    #[arg(long, value_name = "POSITION", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    subtask: Paused,
    /// One statement each; those that define tables come first
    #[arg(required = true, value_name = "STATEMENT", value_parser = NonEmptyStringValueParser::new())]
    statements: Vec<String>,
}

impl SkipArgs {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        self.subtask.order(shared, self.to, Vec::new()).await
    }
}

impl ReplaceArgs {
    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        check_replacement(&self.statements).map_err(Failure::usage)?;
        self.subtask.order(shared, None, self.statements).await
    }
}

/// Checks that statements can be run exactly once: definitions one by one, and then changes of rows with the checkpoint.
fn check_replacement(statements: &[String]) -> Result<(), String> {
    let mut has_rows = false;

    for text in statements {
        let statement = Statement::parse(text, "", Dialect::default());
        let verb = text.split_whitespace().next().unwrap_or_default().to_uppercase();
        let changes_rows = ["INSERT", "REPLACE", "UPDATE", "DELETE"].contains(&verb.as_str());

        match statement.effect {
            _ if !statement.is_single() => {
                return Err(format!(
                    "{text:?} has several statements, or an open quote: give each by itself"
                ));
            }
            _ if changes_rows => has_rows = true,
            Effect::Unknown | Effect::NoTable(_) => {
                return Err(format!(
                    "{text:?} must change rows, or define a table that it names with its schema"
                ));
            }
            _ if has_rows => {
                return Err(format!("{text:?} defines a table, and must come before changes of rows"));
            }
            _ => {}
        }
    }
    Ok(())
}

impl Paused {
    /// The password of the task's target. The masters want it with each change of the config.
    fn password(&self) -> Result<String, Failure> {
        let Some(file) = &self.file else { return Ok(String::new()) };

        let task = files::tasks(file)?.into_iter().find(|task| task.name == self.task);
        Ok(task
            .ok_or_else(|| Failure::usage(format!("{} has no task {}", file.display(), self.task)))?
            .password)
    }

    async fn order(&self, shared: &Shared, to: Option<String>, replace: Vec<String>) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let statuses = sources(&cluster, "", &self.task).await?;
        let subtasks = Vec::from_iter(statuses.iter().flat_map(|it| &it.subtasks));

        let (stuck, position) = self.stuck(&subtasks)?;
        let at = Progress::parse(position).position;
        if !replace.is_empty() && !stuck.target.is_empty() {
            return Err(Failure::usage(format!("the target of task {} is no database", self.task)));
        }
        if to.is_none() && !at.contains(':') {
            return Err(Failure::usage(format!(
                "source {} is a file, which has no transactions",
                stuck.source
            ))
            .with_next("say with --to at which byte the task goes on"));
        }
        // After any other error the order would stay unused, and later skip whatever comes to that position.
        if to.is_none() && !stuck.observed.as_ref().is_some_and(|it| it.error.contains(CAN_BE_SKIPPED)) {
            return Err(Failure::refused(format!("task {} has not paused at a transaction", self.task))
                .with_next("`quorate task status` shows its error; --to names where it goes on"));
        }

        let what = match &to {
            Some(to) => format!("skips from {at} to {to}"),
            None => {
                format!("{} the transaction at {at}", if replace.is_empty() { "skips" } else { "replaces" })
            }
        };
        let order = Order { id: quorate_net::rt::random(), at, to, replace };
        let foreign =
            || Failure::refused(format!("the config of task {} is for a worker of your own", self.task));
        let task = pb::PutTask {
            name: self.task.clone(),
            sources: subtasks
                .iter()
                .map(|it| pb::TaskSource { name: it.source.clone(), from: it.from.clone() })
                .collect(),
            mode: stuck.mode,
            target: stuck.target.clone(),
            config: with_order(&stuck.config, &stuck.source, &order).ok_or_else(foreign)?,
            password: self.password()?,
            paused: false,
        };

        // Only a paused migration task can be updated. It is resumed even if the update fails.
        let running =
            subtasks.iter().filter(|it| it.expected() == Stage::Running || it.source == stuck.source);
        let running = Vec::from_iter(running.map(|it| it.source.clone()));
        let control = |action: StageAction| {
            let task = self.task.clone();
            let sources = running.clone();
            Change::ControlTask(pb::ControlTask { action: action.into(), task, sources, workers: Vec::new() })
        };
        let change =
            |change| cluster.call(pb::ChangeSourcesRequest { request_id: None, change: Some(change) });

        change(control(StageAction::Pause)).await?;
        let updated = change(Change::UpdateTask(task)).await;
        change(control(StageAction::Resume)).await?;
        if let Err(error) = updated {
            let failure = Failure::from(error);
            let needs_file = self.file.is_none() && stuck.target.is_empty();
            return Err(if needs_file {
                failure.with_next("--file gives the password of the task's file")
            } else {
                failure
            });
        }

        say(shared, Some(true), &[format!("task {} on {} {what}", self.task, stuck.source)])
    }

    /// The one subtask that an error has paused, within `--source` if that is given, and its position.
    fn stuck<'a>(&self, subtasks: &[&'a pb::Subtask]) -> Result<(&'a pb::Subtask, &'a str), Failure> {
        let named = subtasks.iter().filter(|it| self.source.as_ref().is_none_or(|name| *name == it.source));
        let mut stuck = named.filter_map(|subtask| {
            let observed =
                subtask.observed.as_ref().filter(|it| !it.error.is_empty() && !it.position.is_empty())?;
            Some((*subtask, observed.position.as_str()))
        });

        match (stuck.next(), stuck.next()) {
            (Some(one), None) => Ok(one),
            (Some(_), Some(_)) => {
                Err(Failure::usage(format!("several sources of task {} have paused", self.task))
                    .with_next("name one with --source"))
            }
            (None, _) => {
                Err(Failure::refused(format!("no error has paused task {} at a position", self.task))
                    .with_next("see `quorate task status`"))
            }
        }
    }
}
