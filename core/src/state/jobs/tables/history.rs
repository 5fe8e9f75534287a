//! What jobs and tasks remember of their past. The history is kept in their own records, so it is deleted with them.

use super::Tables;
use crate::{
    level::JOBS_LEVEL,
    limits::{EVENT_BYTES, JOB_EVENTS, TASK_ATTEMPTS},
    state::{
        RecordId,
        jobs::{
            facts::Task,
            states::{end_description, shortened},
        },
        records::Stamp,
    },
    types::{ExecutorId, JobId, TaskKey},
};
use pb::{AttemptEnd, JobState, TaskState};
use quorate_proto::v1 as pb;

/// Adds an event to a job that is about to be written.
pub(crate) fn note(stamp: &Stamp<'_>, job: &mut pb::Job, text: String) {
    let event =
        pb::JobEvent { wall_ms: stamp.wall_ms, index: stamp.index.0, text: shortened(text, EVENT_BYTES) };
    push(&mut job.events, event, JOB_EVENTS);
}

/// Adds an event to a job that is about to be written, if its state is new.
pub(crate) fn of_job(tables: &Tables, stamp: &Stamp<'_>, id: &JobId, job: &mut pb::Job) {
    if stamp.level < JOBS_LEVEL {
        job.events.clear();
    } else if tables.jobs.job(id).is_none_or(|old| old.state != job.state) {
        let text = match job.state() {
            JobState::Created if tables.jobs.job(id).is_some() => "retried",
            JobState::Created | JobState::Unspecified => "created",
            JobState::Running => "running",
            JobState::Finished => "finished",
            JobState::Failed => "failed: ",
            JobState::Canceling => "asked to end",
            JobState::Canceled => "canceled",
        };
        note(stamp, job, [text, if text.ends_with(' ') { &job.message } else { "" }].concat());
    }
}

/// Adds a new attempt to a task's history.
pub(crate) fn placed(tables: &Tables, stamp: &Stamp<'_>, task: &mut pb::Task, because: String) {
    let attempt = pb::AttemptRecord {
        epoch: task.epoch,
        executor: task.executor,
        directory: tables.fleet.get(ExecutorId(task.executor)).map_or(0, |it| it.directory),
        version: task.version,
        placed_because: shortened(because, EVENT_BYTES),
        placed_wall_ms: stamp.wall_ms,
        ..Default::default()
    };
    push(&mut task.attempts, attempt, TASK_ATTEMPTS);
}

/// Notes that the newest attempt has come online, or has ended.
pub(crate) fn of_task(
    tables: &Tables,
    stamp: &Stamp<'_>,
    key: &TaskKey,
    old: Option<&Task>,
    task: &mut pb::Task,
) {
    if stamp.level < JOBS_LEVEL {
        return task.attempts.clear();
    }

    let Some(old) = old.filter(|old| old.executor != 0 && old.state != task.state) else {
        return;
    };
    let Some(mut attempt) = task.attempts.pop_if(|attempt| attempt.epoch == old.epoch) else { return };

    if task.state() == TaskState::Online {
        attempt.online_wall_ms = stamp.wall_ms;
    } else {
        let is_drained = tables.fleet.get(ExecutorId(old.executor)).is_some_and(|it| it.drain != 0);
        // An attempt that ended before it was reported online passes through `Online` in the entry that ends it. When it
        // really came online is not known.
        if stamp.touched.contains(&RecordId::Task(key.clone())) && attempt.online_wall_ms == stamp.wall_ms {
            attempt.online_wall_ms = 0;
        }

        attempt.replaced = old.is_stopping();
        attempt.ended_wall_ms = stamp.wall_ms;
        attempt.end = match task.last_end() {
            AttemptEnd::Stopped if attempt.replaced => format!("stopped: {}", old.stopping),
            AttemptEnd::Stopped if task.state() == TaskState::Canceled => "stopped: the job ends".to_owned(),
            AttemptEnd::Stopped if is_drained => "stopped: its executor is drained".to_owned(),
            AttemptEnd::Stopped => "stopped by its executor".to_owned(),
            _ => shortened(end_description(task), EVENT_BYTES),
        };
    }
    task.attempts.push(attempt);
}

/// Appends an item, and drops the oldest ones so that at most `limit` remain.
fn push<T>(items: &mut Vec<T>, item: T, limit: usize) {
    items.drain(..(items.len() + 1).saturating_sub(limit));
    // No spare capacity: there may be a million tasks with one attempt each.
    items.reserve_exact(1);
    items.push(item);
}
