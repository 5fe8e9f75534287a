//! `quorate task cutover`: ends a migration into a database, once the target is known to have all.
//!
//! Nothing changes before the tables are found equal. After an interruption at any step, the command can be run again.

use super::{
    Shared,
    databases::{self, Servers, TaskFiles, failure},
    sources, stop,
};
use crate::{
    config::values::parse_duration,
    failure::Failure,
    output::{self, Format, harmless},
};
use clap::Args;
use pb::{Stage, StageAction};
use quorate_migration::{options::Options, task::Task};
use quorate_proto::v1 as pb;
use quorate_worker::operator::{CutOver, TableReport};
use serde_json::json;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(250);

pub(super) const CUTOVER_EXAMPLES: &str = "\
Stop all writes to the sources first. \
Exit code 0 means that the tables were verified, and that no worker can write to the target again. \
You can then switch your applications to the target.

Examples:
  quorate task cutover shop.yaml source.yaml";

#[derive(Debug, Args)]
pub(crate) struct CutoverArgs {
    #[command(flatten)]
    files: TaskFiles,
    /// Assume that writes have stopped once the source tables have not changed for this long
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    idle: Duration,
    /// How long to wait for writes to stop and for the target to catch up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,
    /// Continue even if rows differ, provided that the task's filters explain every difference
    #[arg(long)]
    accept_filtered: bool,
}

/// The subtasks that the cluster has of a task; none after a stop.
async fn subtasks_of(shared: &Shared, task: &str) -> Result<Vec<pb::Subtask>, Failure> {
    let statuses = sources(&shared.cluster()?, "", "").await?;
    Ok(statuses.into_iter().flat_map(|status| status.subtasks).filter(|it| it.task == task).collect())
}

/// Fails if the file would have other tables compared than the cluster's task copies.
fn require_same(task: &pb::PutTask, running: &[pb::Subtask]) -> Result<(), Failure> {
    // This machine may reach the target by another address.
    let rules = |config: &str| {
        let task = Task::of_config(config).ok()??;
        let instances =
            Vec::from_iter(task.instances.into_values().map(|it| (it.selection, it.routes, it.filters)));
        Some((instances, task.case_sensitive, Options::of_config(config).ok()?.online_ddl))
    };
    let differs = |subtask: &pb::Subtask| {
        task.sources.iter().all(|source| source.name != subtask.source)
            || rules(&subtask.config).is_some_and(|own| Some(own) != rules(&task.config))
    };

    if running.iter().any(differs) {
        return Err(Failure::refused(format!(
            "the sources or rules in this file differ from those of task {} in the cluster",
            task.name
        ))
        .with_next("use the file that the task was started with, or run `quorate task update`"));
    }
    Ok(())
}

/// Names a source whose tables have changed since the last call.
async fn written(subtasks: &mut [CutOver]) -> Result<Option<String>, Failure> {
    let mut written = None;
    for subtask in subtasks {
        if subtask.was_written().await.map_err(failure)? {
            written = Some(subtask.source().to_owned());
        }
    }
    Ok(written)
}

/// Says how far a subtask is that still has changes to apply. Fails if it is not going to.
async fn lag(shared: &Shared, task: &str, subtasks: &mut [CutOver]) -> Result<Option<String>, Failure> {
    for subtask in subtasks {
        let Some(lag) = subtask.lag().await.map_err(failure)? else { continue };
        let lag = harmless(&format!("source {}: {lag}", subtask.source()));

        let runs = |it: &pb::Subtask| {
            let has_error = it.observed.as_ref().is_some_and(|observed| !observed.error.is_empty());
            it.source == subtask.source()
                && it.expected() == Stage::Running
                && it.stage() != Stage::Finished
                && !has_error
        };
        if !subtasks_of(shared, task).await?.iter().any(runs) {
            return Err(Failure::refused(format!("{lag}, and the task is not running"))
                .with_next("see `quorate task status`"));
        }
        return Ok(Some(lag));
    }
    Ok(None)
}

impl CutoverArgs {
    pub(super) async fn run(&self, shared: &Shared) -> Result<(), Failure> {
        match &self.files.with_servers()?[..] {
            [(task, servers)] => self.cut_over(shared, task, servers).await,
            tasks => Err(Failure::usage(format!(
                "the file has {} tasks, but a cutover needs exactly one",
                tasks.len()
            ))),
        }
    }

    async fn cut_over(&self, shared: &Shared, task: &pb::PutTask, servers: &Servers) -> Result<(), Failure> {
        let name = &task.name;
        require_same(task, &subtasks_of(shared, name).await?)?;

        let mut subtasks = Vec::new();
        for (server, target) in servers {
            subtasks.push(CutOver::begin(server, target).await.map_err(failure)?);
        }
        self.wait_for_the_end(shared, name, &mut subtasks).await?;

        output::note("comparing all tables");
        let reports = databases::compare(servers).await?;
        self.judge(shared, &reports)?;

        let mut not_copied = Vec::new();
        for subtask in &mut subtasks {
            not_copied.extend(subtask.not_copied().await.map_err(failure)?);
            if !subtask.is_read_only().await.map_err(failure)? {
                output::note(&format!(
                    "warning: source {} is not read-only, and later writes to it will not be copied",
                    subtask.source()
                ));
            }
        }
        if let Some(source) = written(&mut subtasks).await? {
            return Err(Failure::refused(format!(
                "source {source} was written to during the comparison, so the task is still running"
            ))
            .with_next("stop all writes to the source, and run this command again"));
        }

        for subtask in &subtasks {
            subtask.fence().await.map_err(|error| failure(error).with_next("run this command again"))?;
        }
        if !subtasks_of(shared, name).await?.is_empty() {
            stop::control(
                shared,
                &pb::ControlTask { task: name.clone(), ..Default::default() },
                StageAction::Stop,
            )
            .await?;
        }
        if let Some(source) = written(&mut subtasks).await? {
            return Err(Failure::refused(format!(
                "source {source} was written to while the target was being fenced, and the task is now stopped"
            ))
            .with_next("run `quorate task verify` to list the rows that are missing from the target"));
        }

        if shared.output == Format::Json {
            return output::json(
                &json!({ "tables": databases::to_json(&reports), "not_copied": not_copied, "stopped": true }),
            );
        }
        databases::show(shared, &reports)?;
        not_copied.iter().try_for_each(|what| output::line(&harmless(&format!("not copied: {what}"))))?;
        output::line(&format!("task {name} is stopped, and its target is fenced"))
    }

    /// Waits until the sources' writes have ended, and are applied.
    async fn wait_for_the_end(
        &self,
        shared: &Shared,
        task: &str,
        subtasks: &mut [CutOver],
    ) -> Result<(), Failure> {
        output::note("waiting for writes to stop and for the target to catch up");
        let begun = Instant::now();
        let mut idle_since = begun;

        loop {
            let obstacle = if let Some(source) = written(subtasks).await? {
                idle_since = Instant::now();
                Some(format!("source {source} is still receiving writes"))
            } else if idle_since.elapsed() < self.idle {
                None
            } else {
                let Some(lag) = lag(shared, task, subtasks).await? else { return Ok(()) };
                Some(lag)
            };

            if let Some(obstacle) = obstacle.filter(|_| begun.elapsed() > self.wait) {
                return Err(
                    Failure::refused(obstacle).with_next("nothing was changed, and the task was not stopped")
                );
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Fails, and shows the reports, unless they allow the cut-over.
    fn judge(&self, shared: &Shared, reports: &[TableReport]) -> Result<(), Failure> {
        let is_explained = reports.iter().all(TableReport::is_equal_but_for_filters);
        let Err(failure) = databases::require_equal(reports) else { return Ok(()) };
        if is_explained && self.accept_filtered {
            return Ok(());
        }

        databases::show(shared, reports)?;
        Err(failure.with_next(if is_explained {
            "if these differences are intended, add --accept-filtered"
        } else {
            "nothing was changed, and the task was not stopped"
        }))
    }
}
