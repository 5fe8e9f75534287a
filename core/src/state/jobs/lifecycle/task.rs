//! The steps of one task: it is created, assigned to an executor, asked to stop, or canceled.

use super::{ports, readiness, reservations, volumes};
use crate::{
    limits::MESSAGE_BYTES,
    mark::{self, CodePath},
    state::jobs::{
        facts::{Start, StopCause, Task},
        states::{
            is_held, shortened,
            task::{self as machine, Effect, Event},
        },
        tables::{Txn, history},
    },
    trace::ClusterEvent,
    types::{AttemptId, ClusterTime, Epoch, ExecutorId, TaskKey},
};
use pb::AttemptEnd;
use quorate_proto::v1 as pb;

/// How an attempt ended.
#[derive(Clone, Debug)]
pub(crate) struct End {
    /// The kind of end.
    pub(crate) end: AttemptEnd,
    /// Exit code or signal.
    pub(crate) code: i32,
    /// Details for users.
    pub(crate) message: String,
}

/// Creates a pending task. It may run as soon as no attempt of an earlier job with the same id does.
pub(crate) fn create(txn: &mut Txn<'_>, key: &TaskKey) {
    let mut task =
        Task::from(pb::Task { job: key.job.as_str().to_owned(), number: key.number, ..machine::initial() });
    task.set_start(first_start(txn, key));
    txn.put(key, task);
}

fn first_start(txn: &Txn<'_>, key: &TaskKey) -> Start {
    // The current time, so that tasks are placed in the order in which they came, also among tasks that backed off.
    let is_free = txn.tables().jobs.reservations.first_ending(&key.job).is_none();
    if is_free { Start::NotBefore(txn.time) } else { Start::WhenIdIsFree }
}

/// Lets a task that has failed or was canceled run again, as soon as the attempts that its job has abandoned have stopped.
pub(crate) fn retry(txn: &mut Txn<'_>, key: &TaskKey) {
    let Some(mut task) = find(txn, key) else { return };
    if machine::apply(&mut task, Event::Retried) != Effect::Requeue {
        return mark::reach(CodePath::RetryKeepsWork);
    }

    task.failures = 0;
    task.set_start(first_start(txn, key));
    mark::reach_if(task.start() == Start::WhenIdIsFree, CodePath::RetryAwaitsStop);
    txn.put(key, task);
}

/// Gives a pending task to an executor, as a new attempt. `because` goes into the attempt's history.
pub(crate) fn assign(txn: &mut Txn<'_>, key: &TaskKey, executor: ExecutorId, because: String) {
    let Some(mut task) = find(txn, key) else { return };
    if machine::apply(&mut task, Event::Placed) != Effect::BeginAttempt {
        return;
    }

    if txn.tables().jobs.reservations.claims.contains(key) {
        mark::reach(CodePath::ClaimNeedless);
        reservations::release(txn, key);
    }

    let job = txn.tables().jobs.job(&key.job);
    let version = job.map_or(0, |job| job.next_version(key.number));
    mark::reach_when(
        || job.and_then(|job| job.held_version()) == Some(version),
        CodePath::PreviousVersionPlaced,
    );
    if task.version != version {
        // What another version did says nothing about this one.
        task.version = version;
        task.failures = 0;
    }
    mark::reach_if(task.failures > 0, CodePath::BackoffWaited);
    mark::reach_if(task.moves > 0 && task.last_executor != executor.0, CodePath::MovedPlaced);

    // The epoch is the entry's index, so it grows even across jobs with the same id, and never names an earlier job's attempt.
    task.epoch = txn.index.0;
    task.executor = executor.0;
    task.not_before_ms = 0;
    task.online_since_ms = 0;

    history::placed(txn.tables(), &txn.stamp(), &mut task, because);
    txn.trace(ClusterEvent::TaskPlaced { attempt: attempt(key, &task), executor });
    txn.put(key, task);
    ports::assign(txn, key);
    volumes::attach(txn, key);
}

/// An attempt that the cluster had given up.
#[derive(Clone, Copy)]
pub(crate) struct Resumed {
    pub(crate) executor: ExecutorId,
    pub(crate) epoch: u64,
    pub(crate) version: u32,
    /// 0 if it had not come online.
    pub(crate) online_since_ms: u64,
}

/// Gives a pending task back to its newest attempt, and undoes the record of that attempt's loss.
pub(crate) fn resume(txn: &mut Txn<'_>, key: &TaskKey, resumed: Resumed) {
    let Some(mut task) = find(txn, key) else { return };
    let event = Event::Resumed { was_online: resumed.online_since_ms != 0 };
    if machine::apply(&mut task, event) != Effect::ResumeAttempt {
        return;
    }
    if txn.tables().jobs.reservations.claims.contains(key) {
        reservations::release(txn, key);
    }

    task.epoch = resumed.epoch;
    task.version = resumed.version;
    task.executor = resumed.executor.0;
    task.online_since_ms = resumed.online_since_ms;
    task.not_before_ms = 0;
    task.moves = task.moves.saturating_sub(1);
    task.set_last_end(AttemptEnd::Unspecified);
    task.last_message.clear();

    if let Some(attempt) = task.attempts.last_mut().filter(|it| it.epoch == resumed.epoch) {
        attempt.ended_wall_ms = 0;
        attempt.end.clear();
    } else {
        // The task of a system job was deleted while its executor was away.
        history::placed(txn.tables(), &txn.stamp(), &mut task, "it has kept running".to_owned());
        if let Some(attempt) = task.attempts.last_mut().filter(|_| resumed.online_since_ms != 0) {
            attempt.online_wall_ms = attempt.placed_wall_ms;
        }
    }

    let has_check =
        txn.tables().version_tail(&key.job, resumed.version).is_some_and(|it| it.readiness.is_some());
    txn.put(key, task);
    volumes::attach(txn, key);
    if has_check {
        readiness::set(txn, key, "its executor has not reported its readiness yet".to_owned());
    }
}

/// Ends a task that its job no longer needs. An executor that holds it learns so from its desired set.
pub(crate) fn cancel(txn: &mut Txn<'_>, key: &TaskKey) {
    let Some(mut task) = find(txn, key) else { return };
    let effect = machine::apply(&mut task, Event::Abandoned);
    if effect == Effect::Ignore {
        return;
    }

    if effect == Effect::AbandonAttempt {
        mark::reach(CodePath::CanceledHeld);
        let job = txn.tables().jobs.job(&key.job);
        let is_overdue = job.is_some_and(|job| (1..=txn.time.0).contains(&job.cancel_deadline_ms));
        reservations::keep_while_ending(txn, key, &task, is_overdue);

        txn.trace(ClusterEvent::TaskEnded { attempt: attempt(key, &task), finished: false });
        release(&mut task, End { end: AttemptEnd::Stopped, code: 0, message: "its job ended".to_owned() });
    }

    task.not_before_ms = 0;
    txn.put(key, task);
}

/// Asks the attempt of a task to end, if it has one. The task waits again after that.
pub(crate) fn stop(txn: &mut Txn<'_>, key: &TaskKey, cause: StopCause) {
    // The first cause stays, because it decides whether the end counts as a failure.
    if txn.tables().jobs.task(key).is_some_and(|task| is_held(task.state()) && !task.is_stopping()) {
        txn.edit(key, |task: &mut Task| task.set_stop(Some(cause)));
    }
}

pub(crate) fn find(txn: &Txn<'_>, key: &TaskKey) -> Option<Task> {
    txn.tables().jobs.task(key).cloned()
}

pub(crate) fn attempt(key: &TaskKey, task: &pb::Task) -> AttemptId {
    AttemptId { task: key.clone(), epoch: Epoch(task.epoch) }
}

/// Takes a task from its executor, and records how the attempt ended.
pub(crate) fn release(task: &mut Task, end: End) {
    debug_assert!(
        !is_held(task.state()),
        "a task is released only after the transition that ends its attempt"
    );

    task.last_executor = task.executor;
    task.executor = 0;
    task.set_stop(None);
    task.sequence = 0;
    task.online_since_ms = 0;

    task.set_last_end(end.end);
    task.last_code = end.code;
    task.last_message = shortened(end.message, MESSAGE_BYTES);
}

/// Counts a move instead of a failure, and sets when the task may be placed again.
pub(crate) fn moved(task: &mut pb::Task, not_before: ClusterTime) {
    task.not_before_ms = not_before.0;
    task.moves = task.moves.saturating_add(1);
}
