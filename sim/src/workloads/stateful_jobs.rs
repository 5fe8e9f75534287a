//! Jobs that keep something across faults: volumes, running processes and results. Their users also delete volumes.

use crate::{
    common::wire::Request,
    workloads::jobs::{one_in, pick},
};
use quorate_core::random::Rng;
use quorate_proto::{message, v2};

const VOLUME_NAMES: [&str; 2] = ["data", "log"];

/// Adds some of the options that need an executor with a durable identity, as far as they suit the job.
pub(crate) fn add_options(draws: &mut Rng, job: &mut v2::JobDefinition) {
    if job.engine.is_some() {
        return;
    }

    let is_batch = job.r#type() == v2::JobType::Batch;
    if one_in(draws, 2) {
        job.disconnect.get_or_insert_default().replace_after_ms = pick(draws, &[1, 300, 1_500, 20_000]);
    }
    job.fail_if_interrupted = is_batch && one_in(draws, 4);
    if !is_batch && one_in(draws, 2) {
        job.readiness = Some(Box::new(readiness(draws, job)));
    }

    if job.schedule.is_none() && job.steps.is_empty() && one_in(draws, 2) {
        for name in pick(draws, &[&VOLUME_NAMES[..1], &VOLUME_NAMES[..1], &VOLUME_NAMES[1..], &VOLUME_NAMES])
        {
            let path = if job.container.is_some() { format!("/var/{name}") } else { String::new() };
            job.volumes.push(message!(v2::VolumeMount { name: (*name).to_owned(), path: path }));
        }
        if job.r#type() != v2::JobType::System {
            job.abandon_volumes_after_ms = pick(draws, &[0, 0, 200, 1_500]);
        }
    } else if job.r#type() == v2::JobType::Service && job.first_port == 0 && one_in(draws, 3) {
        job.update.get_or_insert_default().start_first = true;
    }
}

fn readiness(draws: &mut Rng, job: &v2::JobDefinition) -> v2::HealthCheck {
    let mut check = message!(v2::HealthCheck {
        interval_ms: pick(draws, &[50, 200, 500]),
        timeout_ms: pick(draws, &[0, 100]),
        failures: pick(draws, &[1, 2, 3]),
    });

    match (job.ports.first(), draws.range(0, 2)) {
        (Some(port), 0 | 1) => port.name.clone_into(&mut check.port_name),
        (None, 0) => (check.port, check.http) = (8_080, "/ready".to_owned()),
        _ => check.argv = vec!["/ready".to_owned()],
    }
    check
}

pub(crate) fn list_volumes(draws: &mut Rng, jobs: &[&str]) -> Request {
    let mut request = v2::ListVolumesRequest::default();
    match draws.range(0, 7) {
        0 => pick(draws, jobs).clone_into(&mut request.job),
        1 => request.executor = draws.range(1, 4),
        2 => request.after = format!("{}/{:010}/{:016x}/data", pick(draws, jobs), 0, 1),
        3 => request.limit = 1,
        _ => {}
    }
    Request::V2(request.into())
}

/// Deletes or forgets a listed volume. Most users look for one that is not in use.
pub(crate) fn delete_volume(draws: &mut Rng, list: &v2::ListVolumesReply) -> Option<Request> {
    let is_careless = one_in(draws, 4);
    let choices = Vec::from_iter(list.volumes.iter().filter(|it| is_careless || !it.in_use));
    let chosen = choices.get(draws.any() as usize % choices.len().max(1))?;
    let volume = chosen.volume.as_ref()?;

    let forget = one_in(draws, if chosen.executor == 0 { 2 } else { 8 });
    let request = message!(v2::DeleteVolumeRequest {
        id: volume.id.clone(),
        directory: volume.directory,
        forget: forget
    });
    Some(Request::V2(request.into()))
}

/// Applies a job that says that its volume has data, which only the cluster may say.
pub(crate) fn forged() -> v2::Request {
    let volumes = vec![message!(v2::VolumeMount { name: "data".to_owned(), has_data: true })];
    let job = message!(v2::JobDefinition {
        r#type: v2::JobType::Batch.into(),
        argv: vec!["sim-task".to_owned()],
        volumes: volumes
    });
    message!(v2::ApplyJobRequest { id: "forged".to_owned(), definition: Some(job) }).into()
}

pub(crate) fn is_forged(request: &v2::Request) -> bool {
    let Some(v2::request::Body::ApplyJob(apply)) = &request.body else { return false };
    apply.definition.iter().flat_map(|job| &job.volumes).any(|volume| volume.has_data)
}
