//! Turns the start and the end of an attempt into events for `states/task.rs`, and carries out the
//! effects: a retry, a move, or the end of the task and its job.

use super::{aside, shunning};
use crate::{
    level::V2_LEVEL,
    limits::REFUSED_WAIT_MS,
    mark::{self, CodePath},
    offer::{GUARD_KILLED, NEVER_STARTED},
    state::jobs::{
        controller::{dependencies, trial},
        facts::{FailCause, StopCause, Task},
        lifecycle::{
            job, reservations,
            task::{self, End},
            volumes,
        },
        states::{
            describe, is_batch,
            task::{self as machine, Effect, Ending, Event, Failures, FollowUp},
        },
        tables::Txn,
    },
    trace::ClusterEvent,
    types::{AttemptId, ClusterTime, ExecutorId, TaskKey},
};
use pb::{AttemptEnd, JobState, TaskState};
use quorate_proto::v1 as pb;

/// How the history of a task describes an attempt whose end is not known.
pub(super) const EXECUTOR_LOST: &str = "its executor was lost";
pub(super) const EXECUTOR_LEFT: &str = "its executor left";

/// Marks a task as online, because its executor reports that the attempt runs.
pub(crate) fn online(txn: &mut Txn<'_>, key: &TaskKey) {
    let Some(mut task) = task::find(txn, key) else { return };
    if machine::apply(&mut task, Event::Started) != Effect::RecordStart {
        return;
    }

    // At least 1, because 0 means that the task is not online.
    task.online_since_ms = txn.time.0.max(1);
    task.starts = task.starts.saturating_add(1);
    let executor = ExecutorId(task.executor);
    txn.trace(ClusterEvent::TaskOnline { attempt: task::attempt(key, &task) });
    txn.put(key, task);

    aside::starts_again(txn, executor);
    volumes::note_use(txn, key);
    job::running(txn, &key.job);
    dependencies::release_dependents(txn, &key.job);
}

/// Handles the reported end of an attempt: its task finishes, is canceled, moves, backs off or fails.
pub(crate) fn ended(txn: &mut Txn<'_>, key: &TaskKey, mut end: End) {
    if matches!(end.end, AttemptEnd::Exited | AttemptEnd::Signaled) {
        mark::reach_when(
            || task::find(txn, key).is_some_and(|task| task.state() == TaskState::Assigned),
            CodePath::EndedUnseen,
        );
        // The attempt ran, even if it ended before its executor could report it online.
        online(txn, key);
    }

    let Some(task) = task::find(txn, key) else { return };
    let Some(job) = txn.tables().jobs.job(&key.job) else { return };

    let ending = Ending::reported(&task, job, (end.end, end.code), txn.level(), txn.time);
    if matches!(ending, Ending::TimedOut(_)) {
        end.message = StopCause::TimeLimit.sentence();
    }
    end_attempt(txn, key, task, ending, end);
}

/// Frees a task whose executor says for good that it never started this attempt and never will.
pub(crate) fn refused(txn: &mut Txn<'_>, executor: ExecutorId, refused_attempt: &AttemptId) {
    let key = &refused_attempt.task;
    let Some(task) = task::find(txn, key) else { return };
    let holds = task.state() == TaskState::Assigned && task.executor == executor.0;
    if !holds || task.epoch != refused_attempt.epoch.0 {
        mark::reach(CodePath::RefusedLate);
        return;
    }

    let end = End { end: AttemptEnd::NotStarted, code: 0, message: "its executor refused it".to_owned() };
    end_attempt(txn, key, task, Ending::Refused, end);
}

/// Frees a task whose executor was lost or has left.
pub(crate) fn executor_gone(txn: &mut Txn<'_>, key: &TaskKey, ending: Ending) {
    debug_assert!(matches!(ending, Ending::ExecutorLost | Ending::ExecutorLeft), "{ending:?}");
    let Some(task) = task::find(txn, key) else { return };

    let message = if ending == Ending::ExecutorLost { EXECUTOR_LOST } else { EXECUTOR_LEFT };
    end_attempt(txn, key, task, ending, End { end: AttemptEnd::Lost, code: 0, message: message.to_owned() });
}

/// Passes the end of an attempt to the state machine, and carries out its decision.
fn end_attempt(txn: &mut Txn<'_>, key: &TaskKey, mut task: Task, mut ending: Ending, mut end: End) {
    if forbids_rerun(txn, key, &task, ending, &end) {
        mark::reach(CodePath::TaskInterrupted);
        ending = Ending::Interrupted(Failures { recent: task.failures, total: task.failures_total });
        let cause = if end.end == AttemptEnd::Stopped { "it was stopped" } else { end.message.as_str() };
        end.message = format!("{cause}, and on_interruption forbids a rerun: its outcome is unknown");
    }

    let job_state = txn.tables().jobs.job(&key.job).map_or(JobState::Unspecified, |job| job.state());
    let event = Event::AttemptEnded(ending, job_state);
    let Effect::EndAttempt(follow_up) = machine::apply(&mut task, event) else { return };
    mark_ending(ending, end.end, task.state());

    let attempt = task::attempt(key, &task);
    let executor = ExecutorId(task.executor);
    task::release(&mut task, end);
    record_follow_up(txn, key, &mut task, follow_up);

    txn.trace(match follow_up {
        FollowUp::FailOver => ClusterEvent::TaskMoved { attempt, executor },
        _ => ClusterEvent::TaskEnded { attempt, finished: task.state() == TaskState::Finished },
    });
    if matches!(follow_up, FollowUp::DoneAndSetAside | FollowUp::MoveAndSetAside) {
        aside::set_aside(txn, executor, &task.last_message);
    }
    let failure = matches!(follow_up, FollowUp::FailJob { .. }).then(|| task.last_message.clone());
    txn.put(key, task);

    // The remaining steps read the task from the tables.
    if matches!(follow_up, FollowUp::Retry { .. } | FollowUp::FailJob { .. }) {
        reservations::keep_through_backoff(txn, key);
    }
    if let FollowUp::Retry { max_failures, .. } = follow_up
        && txn.level() >= V2_LEVEL
        && txn.tables().jobs.job(&key.job).is_some_and(|job| is_batch(job))
    {
        shunning::after_failure(txn, key, max_failures);
    }
    match failure {
        Some(message) => {
            job::fail(txn, &key.job, FailCause::Other(format!("task {} failed: {message}", key.number)));
        }
        None => job::settle(txn, &key.job),
    }
}

/// Whether an attempt may have done part of its work, in a job that must then not run the task again.
fn forbids_rerun(txn: &Txn<'_>, key: &TaskKey, task: &Task, ending: Ending, end: &End) -> bool {
    let is_interrupted = match ending {
        Ending::ExecutorLost | Ending::ExecutorLeft => true,
        Ending::Stopped | Ending::StoppedAgain => end.message != NEVER_STARTED,
        Ending::Crashed(_) => end.message == GUARD_KILLED,
        _ => false,
    };
    is_interrupted
        && txn.tables().version_tail(&key.job, task.version).is_some_and(|it| it.fail_if_interrupted)
}

/// Records the move or failure of a released task, and when the task may be placed again.
fn record_follow_up(txn: &mut Txn<'_>, key: &TaskKey, task: &mut pb::Task, follow_up: FollowUp) {
    match follow_up {
        FollowUp::Done | FollowUp::DoneAndSetAside => {}
        FollowUp::Move | FollowUp::MoveAndSetAside | FollowUp::FailOver => task::moved(task, ClusterTime(0)),
        FollowUp::MoveAfterPause => task::moved(task, txn.time.plus_ms(REFUSED_WAIT_MS)),
        FollowUp::Retry { failures, wait_ms, .. } => {
            task.not_before_ms = txn.time.plus_ms(wait_ms).0;
            record_failure(txn, key, task, failures);
        }
        FollowUp::FailJob { failures } => {
            if task.last_message.is_empty() {
                task.last_message = describe(task.last_end(), task.last_code);
            }
            record_failure(txn, key, task, failures);
        }
    }
}

fn record_failure(txn: &mut Txn<'_>, key: &TaskKey, task: &mut pb::Task, failures: Failures) {
    debug_assert_eq!(task.executor, 0, "the attempt is released before its failure counts");

    task.failures = failures.recent;
    task.failures_total = failures.total;
    trial::task_failed(txn, key, task);
}

/// Counts the coverage mark of an ending that has put its task into the state `next`.
fn mark_ending(ending: Ending, end: AttemptEnd, next: TaskState) {
    mark::reach(match (next, ending) {
        (TaskState::Canceled, Ending::Succeeded | Ending::ServiceExited(_)) => CodePath::CancelMeetsSuccess,
        (TaskState::Canceled, Ending::ExecutorLost | Ending::ExecutorLeft) => CodePath::GoneCanceling,
        (TaskState::Canceled, _) => return,
        (_, Ending::ServiceExited(_)) => CodePath::ServiceEndedWell,
        (_, Ending::Crashed(_)) if end == AttemptEnd::NotStarted => CodePath::NotStarted,
        (_, Ending::Crashed(_)) if end == AttemptEnd::Signaled => CodePath::EndedBySignal,
        (_, Ending::Stopped | Ending::StoppedAgain) => CodePath::GivenBack,
        (_, Ending::Refused) => CodePath::RefusedMoves,
        (_, Ending::ExecutorLost) => CodePath::MovedAfterLease,
        _ => return,
    });
}
