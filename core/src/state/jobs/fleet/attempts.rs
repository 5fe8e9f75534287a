//! What follows when an attempt comes online or ends: a retry, a move, or the end of its task and job.

use super::{aside, shunning};
use crate::{
    backoff,
    level::{OPERATED_LEVEL, V2_LEVEL},
    limits::{EXECUTOR_UNABLE, REFUSED_WAIT_MS},
    mark::{self, CoverageMark},
    state::jobs::{
        controller::{dependencies, trial},
        facts::{FailCause, StopCause},
        lifecycle::{
            job, reservations,
            task::{self, End},
        },
        states::{describe, is_held},
        tables::Txn,
    },
    trace::TraceEvent,
    types::{AttemptId, ClusterTime, ExecutorId, TaskKey},
};
use pb::{AttemptEnd, JobState, JobType, TaskState};
use quorate_proto::v1 as pb;

/// Marks a task as online, because its executor reports that the attempt runs.
pub(crate) fn online(txn: &mut Txn<'_>, key: &TaskKey) {
    let Some(mut task) = task::find(txn, key).filter(|task| task.state() == TaskState::Assigned) else {
        return;
    };

    task.set_state(TaskState::Online);
    // At least 1, because 0 means that the task is not online.
    task.online_since_ms = txn.time.0.max(1);
    task.starts = task.starts.saturating_add(1);
    let executor = ExecutorId(task.executor);
    txn.trace(TraceEvent::TaskOnline { attempt: task::attempt(key, &task) });
    txn.put(key, task);

    aside::starts_again(txn, executor);
    job::running(txn, &key.job);
    dependencies::release_dependents(txn, &key.job);
}

/// Handles the reported end of an attempt: its task finishes, is canceled, moves, backs off or fails.
pub(crate) fn ended(txn: &mut Txn<'_>, key: &TaskKey, mut end: End) {
    if matches!(end.end, AttemptEnd::Exited | AttemptEnd::Signaled) {
        mark::hit_when(
            || task::find(txn, key).is_some_and(|task| task.state() == TaskState::Assigned),
            CoverageMark::EndedUnseen,
        );
        // The attempt ran, even if it ended before its executor could report it online.
        online(txn, key);
    }

    let Some(mut task) = task::find(txn, key).filter(|task| is_held(task.state())) else { return };
    let Some(job) = txn.tables().jobs.job(&key.job) else { return };

    let specification = job.specification.as_ref();
    let batch = specification.is_some_and(|it| it.r#type() == JobType::Batch);
    let mut retry = specification.and_then(|it| it.retry).unwrap_or_default();
    let is_asked = task.is_stopping();
    let is_stand_in = job.specification().starts_first() && key.number >= job.specification().tasks;
    if job.progress().change().is_some() || (is_asked && !batch) || is_stand_in {
        // Retry without a limit: a failure during a change fails the change. One of a task that was asked to stop, or of a
        // stand-in, must not fail the service either.
        retry.max_failures = 0;
    }

    let state = job.state();
    let attempt = task::attempt(key, &task);
    let way = end.end;
    let code = end.code;
    // A problem of the executor says nothing about the command: another executor may be able to run it.
    let unable = way == AttemptEnd::NotStarted && code == EXECUTOR_UNABLE && txn.level() >= OPERATED_LEVEL;
    let gave_back_twice = way == AttemptEnd::Stopped && gave_back_before(&task) && !is_asked;
    let online_ms =
        if task.online_since_ms == 0 { 0 } else { txn.time.0.saturating_sub(task.online_since_ms) };
    let is_overdue = way == AttemptEnd::Stopped && task.facts.stop == Some(StopCause::TimeLimit);
    if is_overdue {
        end.message = StopCause::TimeLimit.sentence();
    }
    task::release(&mut task, end);

    let mut backs_off = false;
    if state == JobState::Canceling {
        mark::hit_if(way == AttemptEnd::Exited && code == 0, CoverageMark::CancelMeetsSuccess);
        task.set_state(TaskState::Canceled);
    } else if way == AttemptEnd::Exited && code == 0 && batch {
        task.set_state(TaskState::Finished);
    } else if way == AttemptEnd::Stopped && !is_overdue {
        mark::hit(CoverageMark::GivenBack);
        // A task that the same executor gives back twice in a row waits, so that it is not moved back and forth without a
        // pause.
        let wait = if gave_back_twice { txn.time.plus_ms(REFUSED_WAIT_MS) } else { ClusterTime(0) };
        task::moved(&mut task, wait);
    } else if unable {
        task::moved(&mut task, ClusterTime(0));
    } else {
        mark::hit_if(way == AttemptEnd::NotStarted, CoverageMark::NotStarted);
        mark::hit_if(way == AttemptEnd::Signaled, CoverageMark::EndedBySignal);
        mark::hit_if(way == AttemptEnd::Exited && code == 0, CoverageMark::ServiceEndedWell);
        // To have run for too long is no sign of recovery.
        let online_ms = if is_overdue { 0 } else { online_ms };
        failed(&mut task, &retry, way == AttemptEnd::Exited && code == 0, online_ms, txn.time);
        trial::task_failed(txn, key, &task);
        backs_off = true;
    }

    txn.trace(TraceEvent::TaskEnded { attempt, finished: task.state() == TaskState::Finished });
    let failed = (task.state() == TaskState::Failed).then(|| task.last_message.clone());
    if unable {
        aside::set_aside(txn, ExecutorId(task.last_executor), &task.last_message);
    }
    txn.put(key, task);
    if backs_off {
        reservations::keep_through_backoff(txn, key);
    }
    if backs_off && batch && failed.is_none() && txn.level() >= V2_LEVEL {
        shunning::after_failure(txn, key, retry.max_failures);
    }

    match failed {
        Some(message) => {
            job::fail(txn, &key.job, FailCause::Other(format!("task {} failed: {message}", key.number)));
        }
        None => job::settle(txn, &key.job),
    }
}

/// Frees a task whose executor says for good that it never started this attempt and never will.
pub(crate) fn refused(txn: &mut Txn<'_>, executor: ExecutorId, refused_attempt: &AttemptId) {
    let key = &refused_attempt.task;
    let Some(mut task) = task::find(txn, key) else { return };
    let holds = task.state() == TaskState::Assigned && task.executor == executor.0;
    if !holds || task.epoch != refused_attempt.epoch.0 {
        mark::hit(CoverageMark::RefusedLate);
        return;
    }

    let canceling = txn.tables().jobs.job(&key.job).is_some_and(|job| job.state() == JobState::Canceling);
    mark::hit_if(!canceling, CoverageMark::RefusedMoves);
    task::release(
        &mut task,
        End { end: AttemptEnd::NotStarted, code: 0, message: "its executor refused it".to_owned() },
    );
    if canceling {
        task.set_state(TaskState::Canceled);
    } else {
        task::moved(&mut task, txn.time.plus_ms(REFUSED_WAIT_MS));
    }

    txn.trace(TraceEvent::TaskEnded { attempt: refused_attempt.clone(), finished: false });
    txn.put(key, task);
    job::settle(txn, &key.job);
}

/// Frees a task whose executor is gone, without counting a failure. `lost`: the executor's lease expired.
pub(crate) fn executor_gone(txn: &mut Txn<'_>, key: &TaskKey, lost: bool) {
    let Some(mut task) = task::find(txn, key).filter(|task| is_held(task.state())) else { return };

    let canceling = txn.tables().jobs.job(&key.job).is_some_and(|job| job.state() == JobState::Canceling);
    let attempt = task::attempt(key, &task);
    let executor = ExecutorId(task.executor);
    let message = if lost { "its executor was lost" } else { "its executor left" };
    task::release(&mut task, End { end: AttemptEnd::Lost, code: 0, message: message.to_owned() });
    if canceling {
        mark::hit(CoverageMark::GoneCanceling);
        task.set_state(TaskState::Canceled);
        txn.trace(TraceEvent::TaskEnded { attempt, finished: false });
    } else {
        mark::hit_if(lost, CoverageMark::MovedAfterLease);
        task::moved(&mut task, ClusterTime(0));
        txn.trace(TraceEvent::TaskMoved { attempt, executor });
    }

    txn.put(key, task);
    job::settle(txn, &key.job);
}

/// Counts a failure, and has the task back off or, at the limit, fail for good. `well`: the command exited with code 0.
fn failed(task: &mut pb::Task, retry: &pb::RetryPolicy, well: bool, online_ms: u64, time: ClusterTime) {
    debug_assert_eq!(task.executor, 0, "the attempt is released before its failure counts");

    if online_ms != 0 && online_ms >= retry.reset_after_ms {
        mark::hit_if(task.failures > 0, CoverageMark::BackoffReset);
        task.failures = 0;
    }

    task.failures = task.failures.saturating_add(1);
    // A service's command that ends with exit code 0 is started again without a limit.
    if !well {
        task.failures_total = task.failures_total.saturating_add(1);
    }

    let most = retry.max_failures;
    let endless = most == 0;
    if !well && !endless && task.failures >= most {
        mark::hit(CoverageMark::FailedForGood);
        task.set_state(TaskState::Failed);
        if task.last_message.is_empty() {
            task.last_message = describe(task.last_end(), task.last_code);
        }
    } else {
        mark::hit_when(
            || task.failures > 1 && backoff::wait_ms(retry, task.failures) == retry.backoff_max_ms,
            CoverageMark::BackoffLongest,
        );
        task.set_state(TaskState::Pending);
        task.not_before_ms = time.plus_ms(backoff::wait_ms(retry, task.failures)).0;
    }
}

/// Whether the task's current executor also gave back the attempt before.
fn gave_back_before(task: &pb::Task) -> bool {
    task.last_end() == AttemptEnd::Stopped && task.last_executor == task.executor
}
