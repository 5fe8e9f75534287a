//! A skip for a cluster below feature level 10, or for a migration worker that takes no orders: the order goes into the `config` of
//! the migration task. That takes three changes, and pauses the task's other subtasks meanwhile.

use super::{Change, Shared, files, start};
use crate::{
    cluster::{Client, ClientError},
    failure::Failure,
};
use pb::{Stage, StageAction};
use quorate_core::level::V2_LEVEL;
use quorate_migration::task::Order;
use quorate_proto::{v1 as pb, v2};
use quorate_worker::operator::with_order;
use std::path::Path;

/// Whether the order for a subtask with this progress has to go into the config.
pub(super) async fn is_needed(cluster: &Client, progress: &v2::Progress) -> Result<bool, Failure> {
    Ok(!progress.takes_orders || cluster.call(pb::StatusRequest {}).await?.feature_level < V2_LEVEL)
}

/// Gives the order for the subtask `stuck`, and returns what was done. `statuses` have all subtasks of its task.
pub(super) async fn put_into_config(
    shared: &Shared,
    statuses: &[pb::SourceStatus],
    stuck: &pb::Subtask,
    request: v2::SkipRequest,
    file: Option<&Path>,
) -> Result<String, Failure> {
    let cluster = &shared.cluster()?;
    let v2::SkipRequest { task, source, at, to, replace, .. } = request;
    let what = match (to.is_empty(), replace.is_empty()) {
        (false, _) => format!("skips from {at} to {to}"),
        (true, true) => format!("skips the transaction at {at}"),
        (true, false) => format!("replaces the transaction at {at}"),
    };

    let order =
        Order { id: quorate_net::rt::random(), at, to: Some(to).filter(|to| !to.is_empty()), replace };
    let config = with_order(&stuck.config, &source, &order)
        .ok_or_else(|| Failure::refused(format!("the config of task {task} is for a custom worker")))?;
    let subtasks = Vec::from_iter(statuses.iter().flat_map(|status| &status.subtasks));
    let update = pb::PutTask {
        name: task.clone(),
        sources: subtasks
            .iter()
            .map(|it| pb::TaskSource { name: it.source.clone(), from: it.from.clone() })
            .collect(),
        mode: stuck.mode,
        target: stuck.target.clone(),
        config,
        password: files::password(&task, file)?,
        paused: false,
    };

    // Only a paused migration task can be updated. It is resumed even if the update fails.
    let running = subtasks.iter().filter(|it| it.expected() == Stage::Running || it.source == source);
    let running = Vec::from_iter(running.map(|it| it.source.clone()));
    change(cluster, control(StageAction::Pause, &task, &running)).await?;
    let updated = change(cluster, Change::UpdateTask(update)).await;
    change(cluster, control(StageAction::Resume, &task, &running)).await?;

    // Without the order, the subtask runs into its error again. A corrected command is refused until it has.
    if updated.is_err() {
        start::settled(shared, &task, &source).await?;
    }

    match updated {
        Ok(()) => Ok(format!("task {task} on {source} {what}")),
        Err(error) if file.is_none() && stuck.target.is_empty() => Err(Failure::from(error)
            .with_next("if the target requires a password, pass the task file with --file")),
        Err(error) => Err(error.into()),
    }
}

fn control(action: StageAction, task: &str, sources: &[String]) -> Change {
    let task = task.to_owned();
    Change::ControlTask(pb::ControlTask {
        action: action.into(),
        task,
        sources: sources.to_vec(),
        workers: Vec::new(),
    })
}

async fn change(cluster: &Client, change: Change) -> Result<(), ClientError> {
    cluster.call(pb::ChangeSourcesRequest { request_id: None, change: Some(change) }).await.map(drop)
}
