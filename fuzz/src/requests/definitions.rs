//! The requests of `quorate.v2` about the definitions of jobs, and the heartbeats of executors that run them.

use super::{KindV2, Variant, jobs};
use quorate_core::{level::V2_LEVEL, state::State, types::ExecutorId};
use quorate_proto::{v1 as pb, v2};

pub(super) const KINDS: &[KindV2] = &[
    ("apply-definition", |_, it| apply(it).into()),
    ("plan-definition", |_, it| plan(it).into()),
    ("name-level", |state, it| heartbeat(state, it).into()),
];

pub(super) const CONTAINER_KINDS: &[KindV2] = &[("apply-image", |_, it| apply_image(it).into())];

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
