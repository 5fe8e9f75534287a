//! The extension of a job: its ports, published keys, time limits and container, checked and with every default written out.

use super::{
    container,
    field::{Checked, at_most, number, require},
};
use crate::{
    limits::{FRAME_PREFIX, JOB_PORTS, PUBLISHED_BYTES, STOP_TIMEOUT_MS, TIME_LIMIT_MS},
    refuse::invalid,
};
use pb::JobType;
use quorate_proto::{v1 as pb, wire::Wire as _};

const PORT_NAME_BYTES: usize = 32;

/// Takes the extension out of a job's options, and checks it.
#[allow(clippy::disallowed_methods, reason = "a request arrives in the released encoding")]
pub(super) fn take(job: &pb::JobSpecification, options: &mut pb::JobOptions) -> Checked<pb::JobExtension> {
    let mut extension = options.extension();
    // Decoding drops the fields of newer programs.
    let bytes = options.extension_file().map_or(0, |file| file.content.len());
    require(extension.encoded_len() == bytes, "extension has options that this program does not know")?;
    options.set_extension(&pb::JobExtension::default());

    fits_type(job, &extension)?;
    if extension.system {
        fits_system_job(job, options)?;
    }
    ports(&mut extension.ports, options)?;
    port_variables(job, &extension)?;
    health_port(&extension, options)?;
    publish(&mut extension)?;
    restart_on(&mut extension.restart_on, options)?;
    if let Some(container) = &mut extension.container {
        container::check(container, job, options, &extension.ports)?;
    }

    number("time_limit_ms", extension.time_limit_ms, 1, TIME_LIMIT_MS, 0)?;
    number("task_time_limit_ms", extension.task_time_limit_ms, 1, TIME_LIMIT_MS, 0)?;
    let delay_ms = extension.stop_delay_ms;
    let most_ms = STOP_TIMEOUT_MS.0;
    require(
        delay_ms.saturating_add(job.stop_timeout_ms) <= most_ms,
        &format!(
            "stop_delay_ms is {delay_ms}: with the stop timeout of {} it must be at most {most_ms}",
            job.stop_timeout_ms
        ),
    )?;
    Ok(extension)
}

fn fits_type(job: &pb::JobSpecification, extension: &pb::JobExtension) -> Checked<()> {
    let fields = [
        ("system", extension.system, JobType::Service),
        ("publish", !extension.publish.is_empty(), JobType::Service),
        ("stop_delay", extension.stop_delay_ms != 0, JobType::Service),
        ("secrets: restart", !extension.restart_on.is_empty(), JobType::Service),
        ("time_limit", extension.time_limit_ms != 0, JobType::Batch),
        ("task_time_limit", extension.task_time_limit_ms != 0, JobType::Batch),
    ];

    fields.into_iter().try_for_each(|(field, is_set, only)| {
        let kind = if only == JobType::Service { "a service" } else { "a batch job" };
        require(!is_set || job.r#type() == only, &format!("{field} is set: only {kind} can have that"))
    })
}

fn fits_system_job(job: &pb::JobSpecification, options: &pb::JobOptions) -> Checked<()> {
    let everywhere = "it has one task on each executor that `placement.required` allows";
    let conflicts = [
        ("tasks", job.tasks != 1, everywhere),
        ("placement.preferred", !options.placement().preferred.is_empty(), everywhere),
        ("placement.spread", !options.placement().spread.is_empty(), everywhere),
        ("first_port", options.first_port != 0, "give it `ports`"),
        (
            "retry.max_failures",
            job.retry.is_some_and(|it| it.max_failures != 0),
            "one bad machine would end it on all",
        ),
    ];

    conflicts.into_iter().try_for_each(|(field, is_set, why)| {
        require(!is_set, &format!("{field} is set for a system job: {why}"))
    })
}

/// Checks the named ports, and sorts them by name.
fn ports(ports: &mut [pb::Port], options: &pb::JobOptions) -> Checked<()> {
    at_most("ports", ports, JOB_PORTS)?;
    require(ports.is_empty() || options.first_port == 0, "ports is set, and first_port too: choose one")?;
    ports.sort_by(|one, other| one.name.cmp(&other.name));

    for (at, port @ pb::Port { name, .. }) in ports.iter().enumerate() {
        let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        require(
            name.starts_with(char::is_alphabetic)
                && name.len() <= PORT_NAME_BYTES
                && name.bytes().all(is_letter),
            &format!(
                "ports.{name:.80} has a wrong name: it must have 1 to {PORT_NAME_BYTES} small letters, digits or \"_\", a letter first"
            ),
        )?;
        number(&format!("ports.{name}"), port.number, 1, u16::MAX.into(), 0)?;

        let is_same =
            |other: &&pb::Port| other.name == *name || (other.number == port.number && port.number != 0);
        if let Some(other) = ports[..at].iter().find(is_same) {
            return Err(invalid(format!(
                "ports.{name} is the same as {}: no two ports may share a name or a number",
                other.name
            )));
        }
    }
    Ok(())
}

/// Refuses variables of the job that its ports would replace.
fn port_variables(job: &pb::JobSpecification, extension: &pb::JobExtension) -> Checked<()> {
    let named = extension.ports.iter().map(|port| format!("PORT_{}", port.name.to_ascii_uppercase()));
    named.chain(extension.main_port().map(|_| "PORT".to_owned())).try_for_each(|name| {
        let is_free = job.environment.iter().all(|it| it.name != name);
        require(is_free, &format!("environment.{name} is set, and follows from ports too: leave it out"))
    })
}

/// Refuses a name that none of the job's ports has.
pub(super) fn require_port(field: &str, name: &str, extension: &pb::JobExtension) -> Checked<()> {
    let names = Vec::from_iter(extension.ports.iter().map(|port| port.name.as_str()));
    let right = if names.is_empty() {
        "the job has no `ports`".to_owned()
    } else {
        format!("the ports are {}", names.join(", "))
    };
    let given = if name.is_empty() { "missing".to_owned() } else { format!("\"{name:.80}\"") };
    require(names.contains(&name), &format!("{field} is {given}: {right}"))
}

fn health_port(extension: &pb::JobExtension, options: &pb::JobOptions) -> Checked<()> {
    if extension.health_port.is_empty() {
        return Ok(());
    }

    let connects = options.health.as_ref().is_some_and(|check| check.argv.is_empty() && check.port == 0);
    require(connects, "health.port names a port: the check must then have no command, and no other port")?;
    require_port("health.port", &extension.health_port, extension)
}

fn publish(extension: &mut pb::JobExtension) -> Checked<()> {
    at_most("publish", &extension.publish, JOB_PORTS)?;
    let main = extension.main_port().unwrap_or_default().to_owned();

    for rule in &mut extension.publish {
        if rule.port.is_empty() {
            rule.port.clone_from(&main);
        }
        if rule.value.is_empty() {
            "{address}".clone_into(&mut rule.value);
        }
    }

    for (at, pb::PublishRule { port, key, value }) in extension.publish.iter().enumerate() {
        require_port(&format!("publish[{at}].port"), port, extension)?;
        template(&format!("publish[{at}].key"), key, &["task"])?;
        template(&format!("publish[{at}].value"), value, &["task", "host", "port", "address"])?;

        let wrong = |why| format!("publish[{at}].key is \"{key:.80}\": {why}");
        require(
            key.find("{task}").is_some_and(|at| at > 0),
            &wrong("it must have a prefix, and then {task}"),
        )?;
        require(!key.as_bytes().starts_with(FRAME_PREFIX), &wrong("those keys are Quorate's own"))?;
        require(extension.publish[..at].iter().all(|it| it.key != *key), &wrong("an earlier rule has it"))?;
    }
    Ok(())
}

/// Checks that each word in braces is one of `known`. Other braces, such as those of JSON, are text.
fn template(field: &str, text: &str, known: &[&str]) -> Checked<()> {
    require(
        text.len() <= PUBLISHED_BYTES,
        &format!("{field} has {} bytes: {PUBLISHED_BYTES} is the limit", text.len()),
    )?;

    let words = text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    let mut words = words.filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic));
    match words.find(|word| !known.contains(word)) {
        Some(word) => Err(invalid(format!("{field} has {{{word}}}: it may have {{{}}}", known.join("}, {")))),
        None => Ok(()),
    }
}

fn restart_on(keys: &mut Vec<String>, options: &pb::JobOptions) -> Checked<()> {
    keys.sort();
    keys.dedup();

    keys.iter().try_for_each(|key| {
        let is_secret = !key.is_empty() && options.secrets.iter().any(|secret| secret.key == *key);
        require(is_secret, &format!("restart_on has \"{key:.80}\": it must be the key of one of the secrets"))
    })
}
