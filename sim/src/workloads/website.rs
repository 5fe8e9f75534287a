//! The availability workload: a website that must stay up while a backlog of batch tasks uses all remaining
//! capacity.

use crate::{
    common::{
        fixtures::{BACKLOG, SITE_BACKOFF_MAX_MS, SITE_SECRET, SITE_SERVICE, URGENT},
        random::again,
        wire::Request,
    },
    plan::{Site, SiteStep},
};
use pb::change_registry_request::Change;
use quorate_proto::{message, v1 as pb, v2};

/// The variable that says how long a process takes to start, in milliseconds.
const START: &str = "START_MS";
/// The name of images that no registry has.
pub(crate) const MISSING_IMAGE: &str = "missing";
const PROJECT: &str = "batch";

pub(crate) fn request(site: Site, step: SiteStep, luck: u32) -> Request {
    let urgent = format!("{URGENT}-{luck}");
    let (id, definition) = match step {
        SiteStep::Restart => {
            let action = pb::JobAction::Restart.into();
            return Request::V1(
                pb::ControlJobRequest { id: SITE_SERVICE.to_owned(), action, ..Default::default() }.into(),
            );
        }
        SiteStep::Project => {
            return registry(Change::SetProject(pb::Project {
                name: PROJECT.to_owned(),
                ..Default::default()
            }));
        }
        SiteStep::Policy => {
            return registry(Change::SetPolicy(pb::ProjectPolicy {
                project: PROJECT.to_owned(),
                preemptible: true,
            }));
        }
        SiteStep::Urgent => (urgent.as_str(), preemptible(job(v2::JobType::Batch, 1, [10, 20, 0]), 1)),
        SiteStep::Backlog if site.is_contested => (BACKLOG, preemptible(backlog(luck), 0)),
        SiteStep::Backlog => (BACKLOG, backlog(luck)),
        SiteStep::Good | SiteStep::Bad => (SITE_SERVICE, service(site, step == SiteStep::Good, luck)),
    };

    let mut request = v2::ApplyJobRequest::default();
    id.clone_into(&mut request.id);
    request.definition = Some(definition);
    Request::V2(request.into())
}

fn registry(change: Change) -> Request {
    Request::V1(pb::ChangeRegistryRequest { request_id: None, change: Some(change) }.into())
}

fn preemptible(mut job: v2::JobDefinition, priority: i32) -> v2::JobDefinition {
    PROJECT.clone_into(&mut job.project);
    job.priority = priority;
    job
}

fn job(kind: v2::JobType, tasks: u32, [least_ms, most_ms, fail_ppm]: [u64; 3]) -> v2::JobDefinition {
    let mut job = v2::JobDefinition::default();
    job.set_type(kind);
    job.tasks = Some(tasks);
    job.argv = vec!["sim-task".to_owned(), least_ms.to_string(), most_ms.to_string(), fail_ppm.to_string()];

    let retry = job.retry.get_or_insert_default();
    retry.backoff_initial_ms = 200;
    retry.backoff_max_ms = SITE_BACKOFF_MAX_MS;
    job
}

fn backlog(luck: u32) -> v2::JobDefinition {
    let mut job = job(v2::JobType::Batch, 120, [300, 1_200, 0]);
    job.priority = (luck % 2).cast_signed();
    job
}

fn service(site: Site, is_good: bool, luck: u32) -> v2::JobDefinition {
    let draw = |purpose, count| again(luck.into(), purpose) % count;
    let behaviour = if is_good { [3_600_000, 3_600_000, 0] } else { [10, 60, 1_000_000] };

    let mut job = job(v2::JobType::Service, site.tasks.max(1).into(), behaviour);
    job.slots_per_task = 1 + draw(1, 2) as u32;
    let start_ms = if is_good { draw(2, 2) * 600 } else { 0 };
    for (name, value) in [(START, start_ms), ("VERSION", luck.into())] {
        job.environment.push(pb::Pair { name: name.to_owned(), value: value.to_string() });
    }

    let health = job.health.get_or_insert_default();
    health.argv = vec![if is_good { "/1000000" } else { "/0" }.to_owned()];
    health.interval_ms = 200;

    let update = job.update.get_or_insert_default();
    update.parallel = site.parallel.into();
    update.healthy_for_ms = 100;
    update.deadline_ms = 3_000;
    update.start_first = site.starts_first;

    if site.replace_after_ms != 0 {
        job.disconnect.get_or_insert_default().replace_after_ms = site.replace_after_ms.into();
    }
    if site.is_contested {
        job.secrets.push(message!(v2::Secret { variable: "TOKEN".to_owned(), key: SITE_SECRET.to_owned() }));
    }
    if site.has_image {
        let container = job.container.get_or_insert_default();
        container.image =
            format!("{}:{luck}", if is_good || draw(3, 2) == 0 { SITE_SERVICE } else { MISSING_IMAGE });
        container.shared_memory_bytes = 1 << 20;
    }
    job
}

/// How much longer than others a process takes to start, in milliseconds.
pub(crate) fn start_ms(specification: &pb::JobSpecification) -> u64 {
    specification
        .environment
        .iter()
        .find(|it| it.name == START)
        .and_then(|it| it.value.parse().ok())
        .unwrap_or(0)
}
