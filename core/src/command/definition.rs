//! Checks a job's definition of `quorate.v2`. The check of an option that only a tail can hold belongs here.

use super::{
    container,
    extension::require_port,
    field::{Checked, at_most, number, require, volume_name},
    options::{health, is_relative_path, is_variable, selectors, with_tail},
    references,
};
use crate::{
    level::{IDENTITY_LEVEL, JOB_ACTIONS_LEVEL, V2_LEVEL},
    limits::{CANARIES, NAME_BYTES, REPLACE_AFTER_MS, TASK_VOLUMES},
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
    check_canaries(&given)?;
    check_port_references(&given)?;

    let (specification, mut tail) = given.split()?;
    if let Some(check) = tail.as_mut().and_then(|tail| tail.readiness.as_mut()) {
        check_readiness(check, &specification)?;
    }
    let tail_bytes = tail.as_ref().map_or(0, v2::JobDefinition::encoded_len);
    let applied = with_tail(id, Some(&specification), tail_bytes)?;
    tail.iter().try_for_each(|tail| check_step_containers(&tail.steps, &applied))?;

    // The check of a specification has taken 0 tasks for the default.
    Ok((pb::JobSpecification { tasks: specification.tasks, ..applied }, tail))
}

/// The feature level that a job with this specification and this tail needs, if it needs `quorate.v2`.
#[must_use]
pub fn definition_level(
    specification: Option<&pb::JobSpecification>,
    tail: Option<&v2::JobDefinition>,
) -> u32 {
    match tail {
        Some(tail) if needs_job_actions(tail) => JOB_ACTIONS_LEVEL,
        Some(tail) if needs_identity(specification, tail) => IDENTITY_LEVEL,
        _ => V2_LEVEL,
    }
}

/// Whether a job has options that only an executor with a durable identity knows.
pub(crate) fn needs_identity(specification: Option<&pb::JobSpecification>, tail: &v2::JobDefinition) -> bool {
    let is_batch = specification.is_some_and(|it| it.r#type() == pb::JobType::Batch);
    tail.fail_if_interrupted
        || tail.readiness.is_some()
        || !tail.volumes.is_empty()
        || (is_batch && tail.disconnect.is_some())
}

/// Whether a job has canaries, steps with their own images, or references to ports.
pub(crate) fn needs_job_actions(tail: &v2::JobDefinition) -> bool {
    tail.update.is_some_and(|it| it.canaries != 0) || !tail.steps.is_empty() || tail.expands_ports
}

fn check_canaries(given: &v2::JobDefinition) -> Checked<()> {
    let v2::UpdatePolicy { canaries, promote_after_ms, .. } = given.update.unwrap_or_default();
    number("update.canaries", canaries, 1, CANARIES, 0)?;
    number("update.promote_after_ms", promote_after_ms, 1, REPLACE_AFTER_MS, 0)?;

    require(
        canaries != 0 || promote_after_ms == 0,
        "update.promote_after is set: the job has no `update.canaries`",
    )?;
    require(
        canaries == 0 || given.r#type() != v2::JobType::System,
        "update.canaries is set for a system job, whose tasks come and go with the executors: \
         try the version in a second job with `placement.required`",
    )
}

fn check_port_references(given: &v2::JobDefinition) -> Checked<()> {
    if !given.expands_ports {
        return Ok(());
    }

    let has_port = |name: &str| given.ports.iter().any(|port| port.name == name);
    let has_main_port = given.first_port != 0 || given.ports.len() == 1 || has_port("http");
    let check = |field: &str, text: &String| {
        let mut names = references::split(text, references::is_port).into_iter().filter_map(|(_, name)| name);
        let unknown = names.find(|name| !name.strip_prefix("port.").map_or(has_main_port, has_port));
        let Some(name) = unknown else { return Ok(()) };

        let known =
            Vec::from_iter(given.ports.iter().map(|port| format!("${{port.{}}}", port.name))).join(", ");
        let known = if known.is_empty() { "has no named `ports`".to_owned() } else { format!("has {known}") };
        require(false, &format!("{field} refers to ${{{name:.80}}}: the job {known}"))
    };
    let command = |field: &str, argv: &[String], container: &Option<v2::Container>| {
        let entrypoint = container.iter().flat_map(|it| &it.entrypoint);
        entrypoint.chain(argv).try_for_each(|text| check(field, text))
    };

    command("argv", &given.argv, &given.container)?;
    given.health.iter().try_for_each(|it| command("health.argv", &it.argv, &None))?;
    given.readiness.iter().try_for_each(|it| command("readiness.argv", &it.argv, &None))?;
    for (at, step) in given.steps.iter().enumerate() {
        command(&format!("steps[{at}].argv"), &step.argv, &step.container)?;
    }
    given.environment.iter().try_for_each(|it| check(&format!("environment.{:.80}", it.name), &it.value))
}

/// Checks the container of each step as if it were the job's.
#[allow(clippy::disallowed_methods, reason = "a request has the released encoding")]
fn check_step_containers(with_container: &[v2::Step], job: &pb::JobSpecification) -> Checked<()> {
    for (at, step) in job.options().steps.iter().enumerate() {
        let own = with_container.iter().find(|it| it.name == step.name).and_then(|it| it.container.clone());
        let Some(v2::Container { image, entrypoint, pull, .. }) = own else { continue };

        let extension = job.options().extension();
        let ports = extension.container.map(|it| it.ports).unwrap_or_default();
        let mut own = pb::Container { image, entrypoint, pull, ports };
        container::check(&mut own, job, job.options(), &extension.ports).map_err(|refusal| {
            let is_own = ["image", "entrypoint", "pull"].iter().any(|key| refusal.message.starts_with(key));
            let field = if is_own { "" } else { "image is set, and " };
            pb::Refusal { message: format!("steps[{at}].{field}{}", refusal.message), ..refusal }
        })?;
    }
    Ok(())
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
