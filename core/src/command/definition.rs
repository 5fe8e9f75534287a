//! Checks a job's definition of `quorate.v2`. The check of an option that only a tail can hold belongs here.

use super::{
    extension::require_port,
    field::{Checked, at_most, number, require, volume_name},
    options::{health, is_relative_path, is_variable, selectors, with_tail},
};
use crate::{
    level::{IDENTITY_LEVEL, V2_LEVEL},
    limits::{NAME_BYTES, REPLACE_AFTER_MS, TASK_VOLUMES},
};
use quorate_proto::{v1 as pb, v2, wire::Wire as _};

/// The specification and the tail as the cluster keeps them for a definition.
///
/// # Errors
/// The first field that is wrong, with its value and what would be right.
pub fn applied_definition(
    id: &str,
    given: Option<v2::JobDefinition>,
) -> Result<(pb::JobSpecification, Option<v2::JobDefinition>), pb::Refusal> {
    let mut given = v2::JobDefinition::required(given)?;
    if let Some(placement) = &given.placement {
        check_placement(placement, given.r#type())?;
    }

    check_service_options(&given)?;
    check_interruptions(&given)?;
    check_volumes(&mut given)?;

    let (specification, mut tail) = given.split()?;
    if let Some(check) = tail.as_mut().and_then(|tail| tail.readiness.as_mut()) {
        check_readiness(check, &specification)?;
    }
    let tail_bytes = tail.as_ref().map_or(0, v2::JobDefinition::encoded_len);
    let applied = with_tail(id, Some(&specification), tail_bytes)?;

    // The check of a specification has taken 0 tasks for the default.
    Ok((pb::JobSpecification { tasks: specification.tasks, ..applied }, tail))
}

/// The feature level that a job with this specification and this tail needs, if it needs `quorate.v2`.
pub(crate) fn definition_level(
    specification: Option<&pb::JobSpecification>,
    tail: Option<&v2::JobDefinition>,
) -> u32 {
    let is_batch = specification.is_some_and(|it| it.r#type() == pb::JobType::Batch);
    let needs_identity = tail.is_some_and(|tail| {
        tail.fail_if_interrupted
            || tail.readiness.is_some()
            || !tail.volumes.is_empty()
            || (is_batch && tail.disconnect.is_some())
    });
    if needs_identity { IDENTITY_LEVEL } else { V2_LEVEL }
}

fn check_interruptions(given: &v2::JobDefinition) -> Checked<()> {
    require(
        !given.fail_if_interrupted || (given.r#type() == v2::JobType::Batch && given.engine.is_none()),
        "on_interruption is \"fail\": only a batch job that is not of a registered type can have that",
    )
}

/// Checks the volumes of a job, sorts them, and fills in the paths in a container.
fn check_volumes(given: &mut v2::JobDefinition) -> Checked<()> {
    let wait_ms = given.abandon_volumes_after_ms;
    number("abandon_volumes_after_ms", wait_ms, 1, REPLACE_AFTER_MS, 0)?;
    if given.volumes.is_empty() {
        return require(wait_ms == 0, "abandon_volumes_after is set: the job has no `volumes`");
    }

    at_most("volumes", &given.volumes, TASK_VOLUMES)?;
    require(
        given.schedule.is_none() && given.steps.is_empty() && given.engine.is_none(),
        "volumes is set: a job with a schedule, steps or a registered type has no tasks that could keep them",
    )?;
    require(
        !given.starts_first(),
        "update.order is start-first: a surge task would start with empty volumes; use stop-first",
    )?;
    require(
        wait_ms == 0 || given.r#type() != v2::JobType::System,
        "abandon_volumes_after is set: the tasks of a system job never move to another executor",
    )?;

    given.volumes.sort_by(|one, other| one.name.cmp(&other.name));
    for at in 0..given.volumes.len() {
        let (earlier, rest) = given.volumes.split_at_mut(at);
        check_volume(&mut rest[0], earlier, given.container.is_some())?;
    }
    Ok(())
}

fn check_volume(volume: &mut v2::VolumeMount, earlier: &[v2::VolumeMount], has_image: bool) -> Checked<()> {
    let v2::VolumeMount { name, path, has_data, .. } = volume;
    volume_name("volumes: a name", name)?;
    require(earlier.iter().all(|it| it.name != *name), &format!("volumes has the name {name} twice"))?;
    require(!*has_data, &format!("volumes.{name}.has_data is set: only the cluster sets that"))?;

    if !has_image {
        let variable = name.to_ascii_uppercase();
        return require(
            path.is_empty(),
            &format!(
                "volumes.{name} is \"{path:.80}\": only a container mounts a volume at a path; \
                 write volumes = [\"{name}\"], and use $VOLUME_{variable}"
            ),
        );
    }

    if path.is_empty() {
        *path = format!("/volumes/{name}");
    }
    // A container engine would read these characters as the start of another mount option.
    let is_plain = !path.contains(|it: char| it.is_control() || ":,\"".contains(it));
    let relative = path.strip_prefix('/').filter(|relative| is_plain && is_relative_path(relative));
    require(
        relative.is_some_and(|relative| relative.split('/').next() != Some("quorate")),
        &format!(
            "volumes.{name} is \"{path:.80}\": it must be an absolute path outside /quorate, \
             without \"..\", a final slash, colons, commas or quotes"
        ),
    )?;
    require(earlier.iter().all(|it| it.path != *path), &format!("volumes has the path \"{path:.80}\" twice"))
}

/// Checks the readiness check of a job, and fills in its defaults.
#[allow(clippy::disallowed_methods, reason = "a request has the released encoding")]
fn check_readiness(check: &mut v2::HealthCheck, job: &pb::JobSpecification) -> Checked<()> {
    require(
        job.r#type() == pb::JobType::Service,
        "readiness is set: only a service or a system job has that",
    )?;
    require(
        check.start_within_ms == 0,
        "readiness.start_within is set: a task may stay unready for any time; use `health` for a deadline",
    )?;

    let extension = job.options().extension();
    if !check.port_name.is_empty() {
        require(
            check.argv.is_empty() && check.port == 0,
            "readiness.port names a port: the check must then have no command, and no other port",
        )?;
        require_port("readiness.port", &check.port_name, &extension)?;
    }

    let v2::HealthCheck { http, argv, port, interval_ms, timeout_ms, failures, .. } = check.clone();
    let mut plain =
        pb::HealthCheck { http, argv, port, interval_ms, timeout_ms, failures, start_within_ms: 0 };
    let has_port =
        job.options().first_port != 0 || extension.main_port().is_some() || !check.port_name.is_empty();
    health("readiness", &mut plain, has_port)?;

    check.interval_ms = plain.interval_ms;
    check.timeout_ms = plain.timeout_ms;
    check.failures = plain.failures;
    Ok(())
}

fn check_service_options(given: &v2::JobDefinition) -> Checked<()> {
    if let Some(v2::DisconnectPolicy { replace_after_ms, .. }) = given.disconnect {
        require(
            given.engine.is_none(),
            "disconnect is set: the processes of a registered job type cannot work without the masters",
        )?;
        require(
            (1..=REPLACE_AFTER_MS).contains(&replace_after_ms),
            &format!(
                "disconnect.replace_after_ms is {replace_after_ms}: it must be 1 to {REPLACE_AFTER_MS}, which is 30 days"
            ),
        )?;
    }

    if given.starts_first() {
        require(
            given.r#type() == v2::JobType::Service,
            "update.order is start-first: only a service can have a further task for a while",
        )?;
        require(
            given.first_port == 0,
            "update.order is start-first: a further task would be outside of the ports from first_port on; use `ports`",
        )?;
    }
    Ok(())
}

/// Checks the selectors before they are divided, so that a refusal names the place that one has in its list.
fn check_placement(placement: &v2::Placement, kind: v2::JobType) -> Checked<()> {
    require(
        kind != v2::JobType::System || placement.preferred.is_empty(),
        "placement.preferred is set for a system job: it has one task on each executor that `placement.required` allows",
    )?;

    check_selectors("placement.required", &placement.required)?;
    check_selectors("placement.preferred", &placement.preferred)
}

pub(super) fn check_selectors(field: &str, given: &[v2::Selector]) -> Checked<()> {
    let mut released = Vec::new();

    for (at, selector) in given.iter().enumerate() {
        require(
            is_variable(&selector.label),
            &format!(
                "{field}[{at}] is \"{:.80}\": its label must have 1 to {NAME_BYTES} bytes, without =",
                selector.to_string()
            ),
        )?;

        // A selector of an absent label has nothing else to check, and a valid one keeps its place.
        released.push(selector.to_released().unwrap_or_else(|| pb::Selector {
            label: selector.label.clone(),
            comparison: pb::Comparison::NotIn.into(),
            values: vec![String::new()],
        }));
    }
    selectors(field, &released)
}
