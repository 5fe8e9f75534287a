//! `quorate task skip` and `replace`: give the migration worker of a subtask an order for what has paused that.

use super::{Shared, Subtasks, compat, files, say, start};
use crate::{cluster, failure::Failure};
use clap::{Args, builder::NonEmptyStringValueParser};
use pb::source_config::Upstream;
use quorate_migration::statement::{Dialect, Effect, Statement};
use quorate_proto::message;
use quorate_proto::{v1 as pb, v2};
use std::path::PathBuf;

pub(super) const SKIP_EXAMPLES: &str = "\
The skipped changes never reach the target. If the task copies a binlog to a directory, an output line of type \"skipped\" marks the gap.

Examples:
  quorate task skip shop
  quorate task skip shop --source orders --to binlog.000007:4
  quorate task skip logs --to 0    # continue at the start of a rotated file";

pub(super) const REPLACE_EXAMPLES: &str = "\
The target database runs the statements exactly as written, so qualify each table name with its schema.

Examples:
  quorate task replace shop --file shop.yaml 'ALTER TABLE shop.orders ADD note TEXT'";

/// The subtask that an order is for.
#[derive(Debug, Args)]
struct Paused {
    /// The name of the migration task
    task: String,
    /// The source on which the task is paused; required if errors have paused the task on several sources
    #[arg(short, long)]
    source: Option<String>,
    /// The task file, which supplies the target's password. `task replace` needs the file if the target requires a password. `task skip` needs the file only if the cluster is below feature level 10 (see `quorate level --help`), or if the worker is older than version 0.4.0
    #[arg(short, long)]
    file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    subtask: Paused,
    /// Continue at this byte offset or binlog position, instead of after the failed transaction
    #[arg(long, value_name = "POSITION", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    #[command(flatten)]
    subtask: Paused,
    /// The SQL statements, one per argument; DDL statements must come before row changes
    #[arg(required = true, value_name = "STATEMENT", value_parser = NonEmptyStringValueParser::new())]
    statements: Vec<String>,
}

impl SkipArgs {
    pub(super) fn task(&self) -> &str {
        &self.subtask.task
    }

    pub(super) async fn run(self, shared: &Shared) -> Result<(), Failure> {
        self.subtask.order(shared, self.to, Vec::new()).await
    }
}

impl ReplaceArgs {
    pub(super) fn task(&self) -> &str {
        &self.subtask.task
    }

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
                    "{text:?} contains several statements or an unclosed quote: pass each statement as a separate argument"
                ));
            }
            _ if changes_rows => has_rows = true,
            Effect::Unknown | Effect::NoTable(_) => {
                return Err(format!(
                    "{text:?} must change rows, or be a DDL statement that qualifies the table name with its schema"
                ));
            }
            _ if has_rows => {
                return Err(format!(
                    "{text:?} is a DDL statement, so it must come before the statements that change rows"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A subtask that an error has paused.
struct Stuck<'a> {
    status: &'a pb::SourceStatus,
    subtask: &'a pb::Subtask,
    progress: &'a v2::Progress,
}

impl Stuck<'_> {
    /// Refuses an order that makes no sense at this pause.
    fn check(&self, order: &v2::SkipRequest) -> Result<(), Failure> {
        let pb::Subtask { task, source, target, .. } = self.subtask;
        if !order.replace.is_empty() && !target.is_empty() {
            return Err(Failure::usage(format!("the target of task {task} is not a database")));
        }

        // Any error can be left behind at a position that the operator names.
        if !order.to.is_empty() {
            return Ok(());
        }

        if matches!(self.status.source.as_ref().and_then(pb::Source::upstream), Some(Upstream::File(_))) {
            return Err(Failure::usage(format!("source {source} is a file, which has no transactions"))
                .with_next("use --to to specify the byte offset at which the task continues"));
        }
        // After any other error the order would stay unused, and later skip whatever comes to that position.
        if !self.progress.can_be_skipped {
            return Err(Failure::refused(format!("task {task} has not paused at a transaction")).with_next(
                "run `quorate task status` to see the error, or use --to to continue at another position",
            ));
        }
        Ok(())
    }
}

impl Paused {
    async fn order(&self, shared: &Shared, to: Option<String>, replace: Vec<String>) -> Result<(), Failure> {
        let cluster = shared.cluster()?;
        let listed = Subtasks::of_task(&cluster, &self.task).await?;
        let stuck = self.stuck(&listed)?;

        let mut order = message!(v2::SkipRequest {
            task: self.task.clone(),
            source: stuck.subtask.source.clone(),
            at: stuck.progress.position.clone(),
            to: to.unwrap_or_default(),
            replace: replace,
        });
        stuck.check(&order)?;

        if compat::is_needed(&cluster, stuck.progress).await? {
            let note = compat::put_into_config(
                shared,
                &listed.statuses,
                stuck.subtask,
                order.clone(),
                self.file.as_deref(),
            )
            .await?;
            start::skipped(shared, &order).await?;
            return say(shared, Some(true), &[note]);
        }

        let lacks_file = !order.replace.is_empty() && self.file.is_none();
        if !order.replace.is_empty() {
            order.password = files::password(&self.task, self.file.as_deref())?;
        }

        match cluster::call_v2::<pb::ChangeSourcesRequest>(&cluster, order.clone().into()).await {
            Ok((reply, _)) => {
                start::skipped(shared, &order).await?;
                say(shared, Some(reply.changed), &reply.notes)
            }
            Err(error) if lacks_file => Err(Failure::from(error)
                .with_next("if the target requires a password, pass the task file with --file")),
            Err(error) => Err(error.into()),
        }
    }

    /// The one subtask that an error has paused at a position, within `--source` if that is given.
    fn stuck<'a>(&self, listed: &'a Subtasks) -> Result<Stuck<'a>, Failure> {
        let mut found = Vec::new();
        for status in &listed.statuses {
            for subtask in &status.subtasks {
                let is_named = self.source.as_ref().is_none_or(|name| *name == subtask.source);
                let has_error = subtask.observed.as_ref().is_some_and(|it| !it.error.is_empty());

                if let Some(progress) = listed.progress(subtask)
                    && is_named
                    && has_error
                    && !progress.position.is_empty()
                {
                    found.push(Stuck { status, subtask, progress });
                }
            }
        }

        if found.len() > 1 {
            return Err(Failure::usage(format!("errors have paused several subtasks of task {}", self.task))
                .with_next("select a subtask with --source"));
        }
        found.pop().ok_or_else(|| {
            Failure::refused(format!("no error has paused task {} at a position", self.task))
                .with_next("see `quorate task status`")
        })
    }
}
