//! What a user has asked for in a job file.

use core::time::Duration;
use quorate_core::{offer, types::JobId};
use quorate_proto::{v1 as pb, v2};

/// The keys of a job file that the models need. See `docs/reference/job-files.md`.
pub(crate) struct JobFile {
    pub(crate) is_service: bool,
    pub(crate) is_system: bool,
    pub(crate) is_custom: bool,
    pub(crate) is_applied: bool,
    /// The `overlap` key, if the job has a schedule.
    pub(crate) schedule: Option<pb::Overlap>,
    /// The time between two runs, if the schedule is that simple and a short delay skips no run.
    pub(crate) period: Option<Duration>,
    /// The number of ended runs that a schedule keeps.
    pub(crate) history: u32,
    pub(crate) drain_order: i32,
    pub(crate) tasks: u32,
    /// The slots and the resources of one task.
    pub(crate) needs: Vec<(String, u64)>,
    pub(crate) project: String,
    pub(crate) priority: i32,
    /// Whether only some executors suit the job, however empty they are.
    pub(crate) has_constraints: bool,
    pub(crate) has_ports: bool,
    pub(crate) has_first_port: bool,
    pub(crate) has_anti_affinity: bool,
    pub(crate) has_secrets: bool,
    pub(crate) has_image: bool,
    pub(crate) restart_on: Vec<String>,
    pub(crate) health: Option<HealthCheck>,
    pub(crate) readiness: Option<HealthCheck>,
    /// The names of the volumes of each task.
    pub(crate) volumes: Vec<String>,
    pub(crate) abandon_volumes_after: Option<Duration>,
    pub(crate) fails_if_interrupted: bool,
    pub(crate) retry: pb::RetryPolicy,
    pub(crate) update: pb::UpdatePolicy,
    pub(crate) starts_first: bool,
    pub(crate) canaries: u32,
    pub(crate) promote_after: Option<Duration>,
    pub(crate) outlives_lease: bool,
    pub(crate) replace_after: Duration,
    pub(crate) after: Vec<JobId>,
    pub(crate) stop_delay: Duration,
    pub(crate) stop_timeout: Duration,
    pub(crate) time_limit: Option<Duration>,
    pub(crate) task_time_limit: Option<Duration>,
    pub(crate) keep: Option<Duration>,
}

#[derive(Clone, Copy)]
pub(crate) struct HealthCheck {
    pub(crate) interval: Duration,
    pub(crate) start_within: Duration,
    pub(crate) failures: u32,
}

impl JobFile {
    pub(crate) fn of(specification: &pb::JobSpecification, tail: Option<&v2::JobDefinition>) -> Self {
        let options = specification.options();
        let extension = options.extension();
        let placement = options.placement();
        let limit = |ms: u64| (ms != 0).then(|| Duration::from_millis(ms));

        let resources = placement.resources.iter().map(|it| (it.name.clone(), it.amount));
        let slots = (offer::SLOTS.to_owned(), specification.slots_per_task.into());
        let tolerant_schedule =
            options.schedule.as_ref().filter(|it| !(1..1_000).contains(&it.skip_after_ms));
        let disconnect = tail.and_then(|tail| tail.disconnect);
        let newer_update = tail.and_then(|tail| tail.update).unwrap_or_default();

        Self {
            is_service: specification.r#type() == pb::JobType::Service,
            is_system: extension.system,
            is_custom: options.engine.is_some(),
            is_applied: specification.options.is_some(),
            schedule: options.schedule.as_ref().map(pb::Schedule::overlap),
            history: options.schedule.as_ref().map_or(0, |schedule| schedule.history),
            drain_order: placement.drain_order,
            tasks: specification.own_tasks(),
            period: tolerant_schedule.and_then(|schedule| period(&schedule.cron)),
            needs: resources.chain([slots]).collect(),
            project: placement.project.clone(),
            priority: placement.priority,
            has_constraints: !placement.required.is_empty()
                || options.extension_file().is_some()
                || tail.is_some(),
            has_ports: options.first_port != 0 || !extension.ports.is_empty(),
            has_first_port: options.first_port != 0,
            has_anti_affinity: !placement.apart.is_empty(),
            has_secrets: !options.secrets.is_empty(),
            has_image: extension.container.is_some(),
            health: options.health.as_ref().map(|check| HealthCheck {
                interval: Duration::from_millis(check.interval_ms),
                start_within: Duration::from_millis(check.start_within_ms),
                failures: check.failures,
            }),
            readiness: tail.and_then(|tail| tail.readiness.as_ref()).map(|check| HealthCheck {
                interval: Duration::from_millis(check.interval_ms),
                start_within: Duration::MAX,
                failures: check.failures,
            }),
            volumes: tail.iter().flat_map(|tail| &tail.volumes).map(|it| it.name.clone()).collect(),
            abandon_volumes_after: tail.and_then(|tail| limit(tail.abandon_volumes_after_ms)),
            fails_if_interrupted: tail.is_some_and(|tail| tail.fail_if_interrupted),
            retry: specification.retry.unwrap_or_default(),
            update: options.update.unwrap_or_default(),
            starts_first: tail.is_some_and(v2::JobDefinition::starts_first),
            canaries: newer_update.canaries,
            promote_after: limit(newer_update.promote_after_ms),
            outlives_lease: disconnect.is_some(),
            replace_after: Duration::from_millis(disconnect.map_or(0, |it| it.replace_after_ms)),
            after: job_ids(&options.after),
            stop_delay: Duration::from_millis(extension.stop_delay_ms),
            stop_timeout: Duration::from_millis(specification.stop_timeout_ms),
            time_limit: limit(extension.time_limit_ms),
            task_time_limit: limit(extension.task_time_limit_ms),
            keep: limit(specification.keep_ms),
            restart_on: extension.restart_on,
        }
    }
}

pub(crate) fn job_ids(names: &[String]) -> Vec<JobId> {
    names.iter().filter_map(|name| JobId::parse(name)).collect()
}

/// The period of a cron expression of the form `*/2 * * * * *`.
fn period(cron: &str) -> Option<Duration> {
    let seconds = cron.strip_prefix("*/")?.strip_suffix(" * * * * *")?;
    Some(Duration::from_secs(seconds.parse().ok()?))
}

/// The definition of a service without the keys whose changes take effect in place.
pub(crate) fn version_of(
    specification: &pb::JobSpecification,
    tail: Option<&v2::JobDefinition>,
) -> v2::JobDefinition {
    let mut definition = v2::JobDefinition::joined(specification.clone(), tail);
    let starts_first = definition.update.take().is_some_and(|update| update.start_first);

    definition.update.get_or_insert_default().start_first = starts_first;
    definition.tasks = None;
    definition.retry = None;
    definition.keep_ms = 0;
    definition.after.clear();
    definition.priority = 0;
    definition.placement.get_or_insert_default().drain_order = 0;
    definition.secrets.iter_mut().for_each(|secret| secret.restart = false);
    definition
}
