//! The result of a batch attempt counts for as long as its task has not been placed again, even if the attempt was given
//! up with its executor. An executor with a durable identity brings such a result when it registers or reconnects.

use super::attempts;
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

/// The batch task whose newest attempt has this result, has run in this data directory, and has no known end.
fn awaiting<'a>(
    tables: &'a Tables,
    directory: u64,
    report: &pb::AttemptReport,
) -> Option<(TaskKey, &'a Task)> {
    let reported = report.attempt.as_ref().filter(|_| is_result(report))?;
    let key = TaskKey { job: JobId::parse(&reported.job)?, number: reported.number };
    let job = tables.jobs.job(&key.job).filter(|job| is_batch(job))?;
    let task = tables.jobs.task(&key).filter(|task| task.epoch == reported.epoch)?;
    let attempt = task.attempts.last().filter(|attempt| attempt.epoch == reported.epoch)?;

    // An attempt from feature level 1, or from before a copy got its own id, has another directory in its record.
    let current = tables.fleet.get(ExecutorId(attempt.executor)).map(|it| it.directory);
    let has_run_there = [Some(attempt.directory), current].contains(&Some(directory));
    let was_lost =
        task.state() == TaskState::Pending && task.last_end() == AttemptEnd::Lost && is_active(job);
    (has_run_there && (is_held(task.state()) || was_lost)).then_some((key, task))
}

/// Whether a report in a heartbeat is the result of an attempt that was given up, and would still count.
pub(super) fn is_late(tables: &Tables, id: ExecutorId, report: &pb::AttemptReport) -> bool {
    let executor = is_result(report).then(|| tables.fleet.get(id)).flatten();
    let executor = executor.filter(|executor| tables.fleet.has_identity(executor));
    executor
        .and_then(|it| awaiting(tables, it.directory, report))
        .is_some_and(|(_, task)| !is_held(task.state()))
}

/// Applies the result of a batch attempt that has run in a data directory.
pub(super) fn accept(txn: &mut Txn<'_>, directory: u64, report: &pb::AttemptReport) {
    let Some((key, task)) = awaiting(txn.tables(), directory, report) else {
        return mark::reach(CodePath::ResultTooLate);
    };

    if is_held(task.state()) {
        mark::reach(CodePath::ResultOfHeldAttempt);
    } else {
        // The attempt gets its task back only for as long as it takes to end it.
        mark::reach(CodePath::ResultOfLostAttempt);
        let executor = ExecutorId(task.last_executor);
        let was_online = task.attempts.last().is_some_and(|it| it.online_wall_ms != 0);
        let online_since_ms = if was_online { txn.time.0.max(1) } else { 0 };
        let resumed = Resumed { executor, epoch: task.epoch, version: task.version, online_since_ms };

        if txn.tables().holdovers.get(&key, executor).is_some() {
            holdovers::release(txn, &(key.clone(), executor));
        }
        task::resume(txn, &key, resumed);
    }
    attempts::ended(txn, &key, End { end: report.end(), code: report.code, message: report.message.clone() });
}
