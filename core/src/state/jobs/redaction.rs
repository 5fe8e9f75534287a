//! Removes from the records of a job what it runs and what it has reported, since either may hold a secret.
//! Everything that placement, rollouts and schedules depend on stays.

use super::{
    compat::PREEMPTED,
    facts::{Extension, Job, JobVersion},
};
use crate::state::records::{REDACTED, redact};
use quorate_proto::v1 as pb;
use std::sync::Arc;

pub(crate) fn job(job: &mut Job) {
    let version = job.progress().version;
    if let Some(it) = &mut job.released.specification {
        specification(it, version);
    }

    tail(&mut job.facts.extension);
    job.events.clear();
    if !job.facts.has_timed_out {
        redact(&mut job.message);
    }
    if let Some(stand_in) = &mut job.facts.failed_stand_in {
        task(Arc::make_mut(stand_in));
    }

    if let Some(progress) = &mut job.released.progress {
        progress.detail.clear();
        if let Some(rollout) = &mut progress.rollout {
            redact(&mut rollout.failure);
        }
    }
}

pub(crate) fn version(kept: &mut JobVersion) {
    if let Some(it) = &mut kept.released.specification {
        specification(it, kept.released.version);
    }
    tail(&mut kept.facts);
}

fn tail(extension: &mut Extension) {
    let Some(tail) = extension.tail.as_mut().map(Arc::make_mut) else { return };
    if let Some(check) = &mut tail.readiness {
        command(&mut check.argv);
        redact(&mut check.http);
    }
    for container in tail.steps.iter_mut().flat_map(|step| &mut step.container) {
        command(&mut container.entrypoint);
    }
}

pub(crate) fn task(task: &mut pb::Task) {
    redact(&mut task.last_message);

    for attempt in &mut task.attempts {
        if attempt.end.ends_with(PREEMPTED) {
            PREEMPTED.clone_into(&mut attempt.end);
        } else {
            redact(&mut attempt.end);
        }
    }
}

pub(crate) fn command(argv: &mut Vec<String>) {
    argv.truncate(1);
    argv.iter_mut().for_each(redact);
}

#[allow(clippy::disallowed_methods, reason = "the record leaves the master in its released encoding")]
fn specification(job: &mut pb::JobSpecification, version: u32) {
    command(&mut job.argv);
    redact(&mut job.working_directory);
    // Two versions must not become equal, or a rollback would change nothing.
    job.environment = vec![pb::Pair { name: REDACTED.to_owned(), value: version.to_string() }];

    let Some(options) = &mut job.options else { return };
    let mut extension = options.extension();
    extension.restart_on.clear();
    for rule in &mut extension.publish {
        redact(&mut rule.value);
    }
    if let Some(container) = &mut extension.container {
        command(&mut container.entrypoint);
    }

    options.files.clear();
    options.secrets.clear();
    options.set_extension(&extension);
    for step in &mut options.steps {
        command(&mut step.argv);
    }
    if let Some(check) = &mut options.health {
        command(&mut check.argv);
        redact(&mut check.http);
    }
    if let Some(engine) = &mut options.engine {
        engine.config.clear();
    }
}
