//! The requests of `quorate.v2`.

use super::{Variant, jobs, sources};
use quorate_core::{level::V2_LEVEL, state::State, types::ExecutorId};
use quorate_proto::{v1 as pb, v2};

/// The name that seeds use for a kind of request, and how it is made.
pub(super) type Kind = (&'static str, fn(&State, &mut Variant) -> v2::AddedRequest);

pub(super) const KINDS: &[Kind] = &[
    ("apply-definition", |_, it| apply(it).into()),
    ("plan-definition", |_, it| plan(it).into()),
    ("name-level", |state, it| heartbeat(state, it).into()),
    ("worker-progress", |state, it| worker_heartbeat(state, it).into()),
    ("skip", |_, it| skip(it).into()),
    ("apply-image", |_, it| apply_image(it).into()),
];

/// Where subtasks pause.
fn position(variant: &mut Variant) -> String {
    variant.among(["4", "5"]).to_owned()
}

/// A service that asks whether a label exists, and may have no tasks.
fn definition(variant: &mut Variant) -> v2::JobDefinition {
    let tasks = variant.among([1, 0, 3]);

    let mut selector = v2::Selector::default();
    selector.label = variant.among(["rack", "zone"]).to_owned();
    selector.set_comparison(variant.among([v2::Comparison::Absent, v2::Comparison::Exists]));
    let is_preferred = variant.flag();

    let mut definition = v2::JobDefinition::joined(jobs::service(variant), None);
    definition.tasks = Some(tasks);

    let placement = definition.placement.get_or_insert_default();
    let selectors = if is_preferred { &mut placement.preferred } else { &mut placement.required };
    selectors.push(selector);
    definition
}

fn apply(variant: &mut Variant) -> v2::ApplyJobRequest {
    let mut request = v2::ApplyJobRequest::default();
    request.id = variant.name();
    request.definition = Some(definition(variant));
    request
}

/// A service in a container, which may start first.
fn apply_image(variant: &mut Variant) -> v2::ApplyJobRequest {
    let mut request = v2::ApplyJobRequest::default();
    request.id = variant.name();

    let mut definition = v2::JobDefinition::default();
    definition.set_type(v2::JobType::Service);
    definition.container.get_or_insert_default().image = variant.name();
    definition.update.get_or_insert_default().start_first = variant.flag();
    request.definition = Some(definition);
    request
}

fn plan(variant: &mut Variant) -> v2::PlanJobRequest {
    let mut request = v2::PlanJobRequest::default();
    request.id = variant.name();
    request.definition = Some(definition(variant));
    request
}

/// An executor says which options of jobs it knows, and which images it has.
fn heartbeat(state: &State, variant: &mut Variant) -> v2::HeartbeatRequest {
    let pb::Executor { id, incarnation, .. } = jobs::executor(state, variant);

    let mut request = v2::HeartbeatRequest::default();
    request.released = Some(pb::HeartbeatRequest { executor: id, incarnation, ..Default::default() });
    request.level = variant.among([V2_LEVEL, V2_LEVEL - 1, 0, u32::MAX]);

    for desired in state.desired(ExecutorId(id), &[]) {
        let mut report = v2::ImageReport::default();
        report.attempt = desired.attempt;
        report.digest = format!("sha256:{id:064x}");
        request.images.push(report);
    }
    request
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
