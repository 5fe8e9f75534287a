//! Resumes a batch job: what has failed or was canceled runs again, and what has finished is kept.

use super::{family, time_limits};
use crate::{
    refuse::precondition,
    state::jobs::{
        facts::Job,
        lifecycle::{
            adoption, job,
            progress::{edit, find},
            reservations,
        },
        placement::projects,
        states::{is_active, is_batch, is_terminal},
        tables::{Tables, Txn},
    },
    types::JobId,
};
use pb::{JobState, Overlap};
use quorate_proto::v1 as pb;

/// Retries a job, as a user has asked.
pub(crate) fn ask(txn: &mut Txn<'_>, id: &JobId) -> Result<(), pb::Refusal> {
    let (_, job) = find(txn.tables(), id.as_str())?;
    if let Some(why) = obstacle(txn.tables(), id, job) {
        return Err(precondition(format!("job {id} cannot be retried: {why}")));
    }
    projects::exists(txn.tables(), &job.options().placement().project)?;

    let ended = is_terminal(job.state()).then(|| job.specification().owned());
    adoption::adopt(txn, id);
    job::retry(txn, id);

    match ended {
        Some(specification) => time_limits::start(txn, id, &specification),
        None => edit(txn, id, Some("its failed steps are retried".to_owned()), |_| {}),
    }
    Ok(())
}

fn has_failed(job: &pb::Job) -> bool {
    matches!(job.state(), JobState::Failed | JobState::Canceled)
}

fn obstacle(tables: &Tables, id: &JobId, job: &Job) -> Option<String> {
    let why = match job.state() {
        _ if !is_batch(job) => "it is a service: restart it, or delete it and apply it again",
        _ if job.options().schedule.is_some() => "it has a schedule: retry one of its runs",
        _ if job.options().engine.is_some() => "its type decides what runs: use `quorate job run`",
        JobState::Finished => "it has finished: `quorate job run` runs it again",
        JobState::Canceling => "it is being canceled: wait for that",
        _ => return parent_obstacle(tables, id, job).or_else(|| parts_obstacle(tables, id, job)),
    };
    Some(why.to_owned())
}

/// A step is retried with its job. A run obeys the overlap rule of its schedule.
fn parent_obstacle(tables: &Tables, id: &JobId, job: &Job) -> Option<String> {
    let (parent_id, parent) = find(tables, &job.progress().parent).ok()?;
    let Some(schedule) = &parent.options().schedule else {
        return Some(format!("it is a step of job {parent_id}: retry that"));
    };
    if !is_active(parent) {
        return Some(format!("its scheduled job, {parent_id}, is canceled or has failed"));
    }

    let is_running = |run: &&JobId| {
        tables.jobs.job(run).is_some_and(|it| !is_terminal(it.state()))
            || !reservations::ending_below(tables, run).is_empty()
    };
    let mut others = tables.relations.children(&parent_id).filter(|run| *run != id);
    let other =
        others.find(is_running).filter(|_| schedule.overlap() != Overlap::Allow && has_failed(job))?;
    Some(format!("the run {other} has not ended, and runs of {parent_id} must not overlap"))
}

/// There must be something to retry, and it must be able to start.
fn parts_obstacle(tables: &Tables, id: &JobId, job: &Job) -> Option<String> {
    let mut parts = vec![job];
    for step in &job.options().steps {
        let own = family::child_id(id, &step.name).ok().and_then(|step| tables.jobs.job(&step));
        match own.filter(|it| it.progress().parent == id.as_str()) {
            Some(own) if own.state() == JobState::Canceling => {
                return Some(format!("its step {} is being canceled: wait for that", step.name));
            }
            Some(own) => parts.push(own),
            None => {
                return Some(format!("its step {} was deleted: `quorate job run` runs all steps", step.name));
            }
        }
    }

    parts.retain(|part| has_failed(part));
    if parts.is_empty() {
        return Some("nothing of it has failed".to_owned());
    }

    let is_lost = |part: &Job, name: &str| {
        parts.iter().all(|other| other.id != name)
            && !find(tables, name).is_ok_and(|(_, other)| !has_failed(other))
            && !super::dependencies::replaces(tables, part, name)
    };
    let lost =
        parts.iter().find_map(|part| part.progress().awaits.iter().find(|name| is_lost(part, name)))?;
    Some(format!("it comes after {lost}, which has failed, was canceled or is deleted: retry that first"))
}
