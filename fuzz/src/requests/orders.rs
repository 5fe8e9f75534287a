//! The requests of `quorate.v2` by which an operator skips what has paused a subtask of a migration.

use super::{KindV2, Variant, sources};
use quorate_core::state::State;
use quorate_proto::{v1 as pb, v2};

pub(super) const KINDS: &[KindV2] =
    &[("worker-progress", |state, it| worker_heartbeat(state, it).into()), ("skip", |_, it| skip(it).into())];

/// Where subtasks pause.
fn position(variant: &mut Variant) -> String {
    variant.among(["4", "5"]).to_owned()
}

/// The worker of a source reports that an error has paused all its subtasks.
fn worker_heartbeat(state: &State, variant: &mut Variant) -> v2::WorkerHeartbeatRequest {
    let status = sources::status(state, variant);
    let bound = status.bound.unwrap_or_default();

    let mut request = v2::WorkerHeartbeatRequest::default();
    let mut reports = Vec::new();
    for subtask in status.subtasks {
        let mut progress = v2::Progress::default();
        progress.source.clone_from(&subtask.source);
        progress.task.clone_from(&subtask.task);
        progress.position = position(variant);
        progress.can_be_skipped = !variant.flag();
        progress.takes_orders = !variant.flag();
        progress.resumed = subtask.resumed;

        let observed = pb::Observed {
            stage: pb::Stage::Paused.into(),
            error: "rejected".to_owned(),
            position: progress.position.clone(),
        };
        reports.push(pb::UnitReport {
            source: subtask.source,
            task: subtask.task,
            serial: subtask.serial,
            epoch: bound.epoch,
            observed: Some(observed),
            ..Default::default()
        });
        request.progress.push(progress);
    }

    let incarnation = 1 + variant.number(2);
    request.released =
        Some(pb::WorkerHeartbeatRequest { name: bound.worker, incarnation, reports, released: 0 });
    request
}

fn skip(variant: &mut Variant) -> v2::SkipRequest {
    let mut request = v2::SkipRequest::default();
    request.task = variant.name();
    request.source = variant.name();
    request.at = position(variant);

    match variant.number(3) {
        0 => {}
        1 => request.to = position(variant),
        _ => request.replace.push("DELETE FROM t".to_owned()),
    }
    request
}
