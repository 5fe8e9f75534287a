//! The requests about the durable identity of executors, and about volumes and readiness.

use super::{KindV2, Variant, jobs};
use quorate_core::{level::IDENTITY_LEVEL, state::State, types::ExecutorId};
use quorate_proto::{message, v1 as pb, v2};

pub(super) const KINDS: &[KindV2] = &[
    ("join-executor", |state, it| join(state, it).into()),
    ("report-executor", |state, it| heartbeat(state, it).into()),
    ("apply-stateful", |_, it| apply(it).into()),
    ("delete-volume", |state, it| delete(state, it).into()),
];

/// An executor registers, possibly with the results or the processes of an earlier registration.
fn join(state: &State, variant: &mut Variant) -> v2::RegisterExecutorRequest {
    let mut released = jobs::registration(variant);
    released.directory = variant.among([1, 2]);

    let mut request = message!(v2::RegisterExecutorRequest {
        released: Some(released),
        level: IDENTITY_LEVEL,
        requested_ns: state.index().0 + 1,
    });
    for attempt in attempts_of(state, jobs::executor(state, variant).id) {
        match variant.number(3) {
            0 => {}
            1 => request.running.push(attempt),
            _ => request.results.push(pb::AttemptReport {
                attempt: Some(attempt),
                phase: pb::AttemptPhase::Ended.into(),
                end: pb::AttemptEnd::Exited.into(),
                ..Default::default()
            }),
        }
    }
    request
}

fn attempts_of(state: &State, executor: u64) -> Vec<pb::AttemptKey> {
    state.desired(ExecutorId(executor), &[]).into_iter().filter_map(|desired| desired.attempt).collect()
}

/// An executor reports readiness, the deletion of its volumes, and possibly its shutdown.
fn heartbeat(state: &State, variant: &mut Variant) -> v2::HeartbeatRequest {
    let pb::Executor { id, incarnation, .. } = jobs::executor(state, variant);
    let failure = variant.among(["", "refused"]);

    let readiness =
        |attempt| message!(v2::ReadinessReport { attempt: Some(attempt), failure: failure.into() });
    let deletion = |volume: &v2::Volume| {
        message!(v2::VolumeDeletion {
            id: volume.id.clone(),
            order: volume.deletion,
            failure: failure.into()
        })
    };
    let report = message!(v2::ExecutorReport {
        directory: variant.among([1, 2]),
        shutdown: variant.among([0, 1, 2]),
        rival: variant.among([0, 1]),
        readiness: attempts_of(state, id).into_iter().map(readiness).collect(),
        deleted: state.volumes().map(deletion).collect(),
    });

    message!(v2::HeartbeatRequest {
        released: Some(pb::HeartbeatRequest { executor: id, incarnation, ..Default::default() }),
        level: IDENTITY_LEVEL,
        report: Some(Box::new(report)),
    })
}

/// A service with a volume, which may have a readiness check, outlive its lease, or give its volume up.
fn apply(variant: &mut Variant) -> v2::ApplyJobRequest {
    let id = variant.name();
    let command = || vec!["a".to_owned()];

    let definition = message!(v2::JobDefinition {
        r#type: v2::JobType::Service.into(),
        argv: command(),
        volumes: vec![message!(v2::VolumeMount { name: "data".into() })],
        readiness: variant.flag().then(|| Box::new(message!(v2::HealthCheck { argv: command() }))),
        disconnect: variant.flag().then(|| message!(v2::DisconnectPolicy { replace_after_ms: 1_000 })),
        abandon_volumes_after_ms: variant.among([0, 1_000]),
    });
    message!(v2::ApplyJobRequest { id: id, definition: Some(definition) })
}

fn delete(state: &State, variant: &mut Variant) -> v2::DeleteVolumeRequest {
    let volume = variant.of(state.volumes()).cloned().unwrap_or_default();
    message!(v2::DeleteVolumeRequest { id: volume.id, directory: volume.directory, forget: variant.flag() })
}
