//! The result of a batch attempt counts for as long as its task has not been placed again, even if the attempt was given
//! up with its executor. An executor with a durable identity brings such a result when it registers or reconnects.
//!
//! A partition that cuts off several executors ends their leases one by one, so a task may be placed on an executor that
//! never hears of it. A success also counts after such attempts, once they are lost too.

use super::attempts::{self, EXECUTOR_LEFT, EXECUTOR_LOST};
use crate::{
    mark::{self, CodePath},
    state::jobs::{
        facts::Task,
        lifecycle::{
            holdovers,
            task::{self, End, Resumed},
        },
        states::{is_active, is_batch, is_held},
        tables::{Tables, Txn},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use pb::{AttemptEnd, AttemptPhase, TaskState};
use quorate_proto::v1 as pb;

/// Whether a report says what a command has done by itself, rather than what its executor has done to it.
fn is_result(report: &pb::AttemptReport) -> bool {
    report.phase() == AttemptPhase::Ended
        && match report.end() {
            AttemptEnd::Exited | AttemptEnd::Signaled => true,
            AttemptEnd::NotStarted => report.code == 0,
            _ => false,
        }
}

/// The batch task that waits for this result from this data directory, and the attempt's place in its history.
fn awaiting<'a>(
    tables: &'a Tables,
    directory: u64,
    report: &pb::AttemptReport,
) -> Option<(TaskKey, &'a Task, usize)> {
    let reported = report.attempt.as_ref().filter(|_| is_result(report))?;
    let key = TaskKey { job: JobId::parse(&reported.job)?, number: reported.number };
    let job = tables.jobs.job(&key.job).filter(|job| is_batch(job))?;
    let task =
        tables.jobs.task(&key).filter(|it| it.attempts.last().is_some_and(|last| last.epoch == it.epoch))?;
    let place = task.attempts.iter().rposition(|attempt| attempt.epoch == reported.epoch)?;
    let (attempt, later) = task.attempts[place..].split_first()?;

    // An attempt from feature level 1, or from before a copy got its own id, has another directory in its record.
    let current = tables.fleet.get(ExecutorId(attempt.executor)).map(|it| it.directory);
    let has_run_there = [Some(attempt.directory), current].contains(&Some(directory));
    let was_lost =
        task.state() == TaskState::Pending && task.last_end() == AttemptEnd::Lost && is_active(job);
    let is_awaited = if later.is_empty() {
        is_held(task.state()) || was_lost
    } else {
        let is_success = (report.end(), report.code) == (AttemptEnd::Exited, 0);
        was_lost
            && is_success
            && is_lost(attempt)
            && later.iter().all(|it| is_lost(it) && it.online_wall_ms == 0)
    };
    (has_run_there && is_awaited).then_some((key, task, place))
}

fn is_lost(attempt: &pb::AttemptRecord) -> bool {
    [EXECUTOR_LOST, EXECUTOR_LEFT].contains(&attempt.end.as_str())
}

/// The registration that holds the attempt of a result from a data directory, if the result would count.
pub(crate) fn holder(tables: &Tables, directory: u64, report: &pb::AttemptReport) -> Option<u64> {
    awaiting(tables, directory, report).map(|(_, task, _)| task.executor).filter(|id| *id != 0)
}

/// Whether a result from a data directory would count.
pub(super) fn is_awaited(tables: &Tables, directory: u64, report: &pb::AttemptReport) -> bool {
    awaiting(tables, directory, report).is_some()
}

/// Whether a report in a heartbeat is the result of an attempt that was given up, and would still count.
pub(super) fn is_late(tables: &Tables, id: ExecutorId, report: &pb::AttemptReport) -> bool {
    let executor = is_result(report).then(|| tables.fleet.get(id)).flatten();
    let executor = executor.filter(|executor| tables.fleet.has_identity(executor));
    executor
        .and_then(|it| awaiting(tables, it.directory, report))
        .is_some_and(|(_, task, _)| !is_held(task.state()))
}

/// Applies the result of a batch attempt that has run in a data directory.
pub(super) fn accept(txn: &mut Txn<'_>, directory: u64, report: &pb::AttemptReport) {
    let Some((key, task, place)) = awaiting(txn.tables(), directory, report) else {
        return mark::reach(CodePath::ResultTooLate);
    };

    if is_held(task.state()) {
        mark::reach(CodePath::ResultOfHeldAttempt);
    } else {
        // The attempt gets its task back only for as long as it takes to end it.
        mark::reach(CodePath::ResultOfLostAttempt);
        let attempt = &task.attempts[place];
        let executor = ExecutorId(attempt.executor);
        let online_since_ms = if attempt.online_wall_ms == 0 { 0 } else { txn.time.0.max(1) };
        let resumed = Resumed { executor, epoch: attempt.epoch, version: task.version, online_since_ms };

        txn.edit(&key, |task: &mut Task| task.attempts.truncate(place + 1));
        if txn.tables().holdovers.get(&key, executor).is_some() {
            holdovers::release(txn, &(key.clone(), executor));
        }
        task::resume(txn, &key, resumed);
    }
    attempts::ended(txn, &key, End { end: report.end(), code: report.code, message: report.message.clone() });
}
