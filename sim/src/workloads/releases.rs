//! Users who release software: they apply services with canaries and pipelines with migrations, and then look at the jobs and
//! promote, retry or change them.

use crate::{
    common::wire::Request,
    workloads::{
        jobs::{one_in, pick},
        variations,
    },
};
use pb::JobState;
use quorate_core::random::Rng;
use quorate_proto::{message, v1 as pb, v2};

/// Adds some of the options that came with job actions, as far as they suit the job. `others` are the jobs that exist.
pub(crate) fn add_options(draws: &mut Rng, id: &str, job: &mut v2::JobDefinition, others: &[pb::JobStatus]) {
    if job.r#type() == v2::JobType::Service && !one_in(draws, 4) {
        let update = job.update.get_or_insert_default();
        update.canaries = pick(draws, &[1, 1, 2]);
        update.promote_after_ms = pick(draws, &[0, 0, 100, 800]);
        update.start_first = job.first_port == 0 && one_in(draws, 5);
    }

    let others = others.iter().filter_map(|status| status.job.as_ref());
    let others = Vec::from_iter(others.filter(|it| it.id != id && it.options().schedule.is_none()));
    let open = Vec::from_iter(others.iter().copied().filter(|it| !it.state().is_terminal()));
    if !open.is_empty() && one_in(draws, 3) {
        job.after = vec![pick(draws, &open).id.clone()];
    }

    if (job.first_port != 0 || job.ports.len() == 1) && one_in(draws, 2) {
        job.environment.push(pb::Pair { name: "LISTEN".to_owned(), value: ":${port}".to_owned() });
        job.environment.sort_by(|one, other| one.name.cmp(&other.name));
        job.expands_ports = true;
    }

    let may_have_image = job.first_port == 0 && !job.inherit_environment && job.working_directory.is_empty();
    if let Some(step) = job.steps.last_mut().filter(|_| may_have_image && one_in(draws, 3)) {
        let shared_memory_bytes = pick(draws, &[0, 1 << 20]);
        step.container = Some(message!(v2::Container {
            image: "step".to_owned(),
            shared_memory_bytes: shared_memory_bytes
        }));
    }
}

/// Acts on one of the listed jobs. Most users choose one that waits for them.
pub(crate) fn act(draws: &mut Rng, jobs: &[pb::JobStatus], tail: &v2::ReplyTail) -> Option<Request> {
    let jobs = Vec::from_iter(jobs.iter().filter_map(|status| status.job.as_ref()));
    let has_failed = |job: &pb::Job| matches!(job.state(), JobState::Failed | JobState::Canceled);
    let is_careless = one_in(draws, 4);

    let kind = draws.range(0, 9);
    let suits = |job: &&pb::Job| match kind {
        0..3 => tail.hold_of(&job.id).is_some(),
        3..7 => has_failed(job) || !job.message.is_empty(),
        7 => job.options().schedule.is_some() || job.state().is_terminal(),
        _ => job.progress.is_none() || tail.hold_of(&job.id).is_some(),
    };
    let choices = Vec::from_iter(jobs.into_iter().filter(|job| is_careless || suits(job)));
    let id = choices.get(draws.any() as usize % choices.len().max(1))?.id.clone();

    Some(match kind {
        0..3 => Request::V2(message!(v2::PromoteJobRequest { id: id }).into()),
        3..7 => Request::V2(message!(v2::RetryJobRequest { id: id }).into()),
        7 => {
            let second = draws.range(0, 59);
            let color = pb::Pair { name: "COLOR".to_owned(), value: "green".to_owned() };
            let parameters = Vec::from_iter(second.is_multiple_of(3).then_some(color));
            Request::V2(
                message!(v2::RunJobRequest { id: id, time: Some(second), parameters: parameters }).into(),
            )
        }
        _ => Request::V1(variations::request_about(draws, &id)?),
    })
}
