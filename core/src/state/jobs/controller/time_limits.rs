//! The time limits of batch jobs and their tasks.

use crate::{
    state::jobs::{
        facts::{FailCause, Specification, StopCause},
        lifecycle::{job, task},
        states::is_active,
        tables::Txn,
    },
    types::JobId,
};
use core::time::Duration;
use quorate_proto::v1 as pb;

/// Starts the clock of a new job, if it has a time limit. That of a schedule is for each of its runs.
pub(crate) fn start(txn: &mut Txn<'_>, id: &JobId, specification: &Specification) {
    let limit_ms = specification.extension().time_limit_ms;
    if limit_ms != 0 && specification.options().schedule.is_none() {
        txn.put(id, pb::JobDeadline { job: id.to_string(), at_ms: txn.time.plus_ms(limit_ms).0 });
    }
}

/// Fails a job whose time is over.
pub(crate) fn fail_if_overdue(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let is_overdue = tables.relations.deadlines.get(id).is_some_and(|at_ms| *at_ms <= txn.time.0);
    let Some(job) = tables.jobs.job(id).filter(|_| is_overdue) else { return };

    // All its work may have finished in this very entry.
    let limit = Duration::from_millis(job.extension().time_limit_ms);
    job::settle(txn, id);
    if txn.tables().jobs.job(id).is_some_and(|job| is_active(job)) {
        job::fail(txn, id, FailCause::TimeLimit(limit));
    }
}

/// Stops the attempts whose time is over. Returns when the next one's is, or the job's.
pub(crate) fn stop_overdue(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let tables = txn.tables();
    let mut next_ms = tables.relations.deadlines.get(id).copied();
    let limit_ms = tables.jobs.job(id)?.extension().task_time_limit_ms;
    if limit_ms == 0 {
        return next_ms;
    }

    let running =
        tables.jobs.tasks(id, 0).filter(|(_, task)| task.online_since_ms != 0 && !task.is_stopping());
    let ends = running.map(|(key, task)| (key.clone(), task.online_since_ms.saturating_add(limit_ms)));
    for (key, end_ms) in Vec::from_iter(ends) {
        if end_ms <= txn.time.0 {
            task::stop(txn, &key, StopCause::TimeLimit);
        } else {
            next_ms = Some(next_ms.map_or(end_ms, |next_ms| next_ms.min(end_ms)));
        }
    }
    next_ms
}
