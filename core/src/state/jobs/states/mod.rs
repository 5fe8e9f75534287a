//! The state machines of jobs, tasks, executors and volumes, and the questions that one record answers by itself.
//!
//! Each machine is a pure function, `transition`, from a state and an event to the next state and an effect.
//! `lifecycle` and `fleet` raise the events and carry out the effects. `docs/internals/state-machines.md` has
//! the diagrams, and explains how to add an event.

pub(crate) mod executor;
pub(crate) mod job;
pub(crate) mod task;
#[cfg(test)]
mod tests;
pub(crate) mod volume;

use super::facts::Task;
use crate::{
    mark::{self, CodePath},
    offer::SLOTS,
    refuse::not_found,
    types::{ExecutorId, JobId, TaskKey},
};
use pb::{AttemptEnd, ExecutorDrain, JobState, TaskState};
use quorate_proto::v1 as pb;

/// Whether a job has ended for good.
pub(crate) const fn is_terminal(state: JobState) -> bool {
    state.is_terminal()
}

/// Whether an executor holds a task that is in this state.
pub(crate) const fn is_held(state: TaskState) -> bool {
    matches!(state, TaskState::Assigned | TaskState::Online)
}

/// Whether a task in this state has ended for good.
pub(crate) const fn is_ended(state: TaskState) -> bool {
    matches!(state, TaskState::Finished | TaskState::Failed | TaskState::Canceled)
}

/// Whether a job has neither ended nor is being canceled.
pub(crate) fn is_active(job: &pb::Job) -> bool {
    matches!(job.state(), JobState::Created | JobState::Running)
}

pub(crate) fn is_batch(job: &pb::Job) -> bool {
    job.specification().r#type() == pb::JobType::Batch
}

pub(crate) fn is_applied_service(job: &pb::Job) -> bool {
    job.progress.is_some() && job.specification().r#type() == pb::JobType::Service
}

/// Whether a job's task is a JobMaster.
pub(crate) fn is_job_master(job: &pb::Job) -> bool {
    job.options().engine.as_ref().is_some_and(|engine| engine.worker.is_empty())
}

/// Whether a job's tasks may be placed.
pub(crate) fn may_run(job: &pb::Job) -> bool {
    is_active(job) && !job.progress().paused && job.progress().awaits.is_empty()
}

/// Whether no new tasks are placed on an executor.
pub(crate) fn is_closed(executor: &pb::Executor) -> bool {
    executor.removing || executor.drain != 0 || executor.aside_until_ms != 0
}

/// Whether an executor's drain moves its tasks away.
pub(crate) fn is_emptied(executor: &pb::Executor) -> bool {
    matches!(executor.drain(), ExecutorDrain::Moving | ExecutorDrain::Leaving)
}

/// The task of a system job that belongs to an executor.
pub(crate) fn system_task(job: &JobId, executor: ExecutorId) -> Option<TaskKey> {
    Some(TaskKey { job: job.clone(), number: executor.0.try_into().ok()? })
}

/// The executor to which a task of a system job belongs.
pub(crate) fn own_executor(task: &TaskKey) -> ExecutorId {
    ExecutorId(task.number.into())
}

/// The executor that has just given a task back unasked. It gets the task again only if no other executor can take it.
pub(crate) fn avoided(task: &Task) -> Option<ExecutorId> {
    let gave_back = matches!(task.last_end(), AttemptEnd::Stopped | AttemptEnd::NotStarted);
    let was_asked = task.attempts.last().is_some_and(|attempt| attempt.replaced);
    (gave_back && !was_asked).then_some(ExecutorId(task.last_executor))
}

/// The executors on which a task has failed more than once since it last ran well.
pub(crate) fn failed_twice_on(task: &pb::Task) -> Vec<ExecutorId> {
    let failed = task.attempts.iter().rev().filter(|attempt| !attempt.replaced).take(task.failures as usize);
    let mut executors = Vec::from_iter(failed.map(|attempt| ExecutorId(attempt.executor)));

    executors.sort_unstable();
    executors.chunk_by(PartialEq::eq).filter_map(|same| same.get(1).copied()).collect()
}

/// How much a reservation holds of one resource, or of slots.
pub(crate) fn reserved(room: &pb::Reservation, name: &str) -> u64 {
    match name {
        SLOTS => room.slots.into(),
        _ => room.resources.iter().find(|it| it.name == name).map_or(0, |it| it.amount),
    }
}

/// How a task's last attempt ended, in words: its message, or else a description of the end.
pub(crate) fn end_description(task: &pb::Task) -> String {
    if task.last_message.is_empty() {
        describe(task.last_end(), task.last_code)
    } else {
        task.last_message.clone()
    }
}

/// Describes the end of an attempt for users.
pub(crate) fn describe(end: AttemptEnd, code: i32) -> String {
    match end {
        AttemptEnd::Exited => format!("exit code {code}"),
        AttemptEnd::Signaled => format!("signal {code}"),
        AttemptEnd::NotStarted => "it could not be started".to_owned(),
        AttemptEnd::Stopped => "it was stopped".to_owned(),
        AttemptEnd::Lost | AttemptEnd::Unspecified => "how it ended is not known".to_owned(),
    }
}

/// Cuts a text to at most `bytes` bytes, at a character boundary.
pub(crate) fn shortened(mut text: String, bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(bytes));
    text
}

/// The refusal for a job that does not exist.
pub(crate) fn missing(id: impl core::fmt::Display) -> pb::Refusal {
    mark::reach(CodePath::JobUnknown);
    not_found(format!("job {id}: there is none of this id"))
}
