//! The time limits of batch jobs and their tasks.

use crate::{
    state::jobs::{
        lifecycle::{job, task},
        states::is_active,
        tables::Txn,
    },
    types::JobId,
};
use core::time::Duration;
use quorate_proto::v1 as pb;

/// The `stopping` of a task whose attempt has run for too long. Its end counts as a failure.
pub(crate) const OVERDUE: &str = "it has reached its time limit";

/// Starts the clock of a new job, if it has a time limit. That of a schedule is for each of its runs.
pub(crate) fn start(txn: &mut Txn<'_>, id: &JobId, options: &pb::JobOptions) {
    let limit_ms = options.extension().time_limit_ms;
    if limit_ms != 0 && options.schedule.is_none() {
        txn.put(id, pb::JobDeadline { job: id.to_string(), at_ms: txn.time.plus_ms(limit_ms).0 });
    }
}

/// Fails a job whose time is over.
pub(crate) fn fail_if_overdue(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let is_overdue = tables.relations.deadlines.get(id).is_some_and(|at_ms| *at_ms <= txn.time.0);
    let Some(job) = tables.jobs.job(id).filter(|_| is_overdue) else { return };

    // All its work may have finished in this very entry.
    let limit = Duration::from_millis(job.options().extension().time_limit_ms);
    job::settle(txn, id);
    if txn.tables().jobs.job(id).is_some_and(is_active) {
        job::fail(txn, id, format!("it has reached its time limit of {limit:?}"));
    }
}

/// Stops the attempts whose time is over. Returns when the next one's is, or the job's.
pub(crate) fn stop_overdue(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let tables = txn.tables();
    let mut next_ms = tables.relations.deadlines.get(id).copied();
    let limit_ms = tables.jobs.job(id)?.options().extension().task_time_limit_ms;
    if limit_ms == 0 {
        return next_ms;
    }

    let running =
        tables.jobs.tasks(id, 0).filter(|(_, task)| task.online_since_ms != 0 && task.stopping.is_empty());
    let ends = running.map(|(key, task)| (key.clone(), task.online_since_ms.saturating_add(limit_ms)));
    for (key, end_ms) in Vec::from_iter(ends) {
        if end_ms <= txn.time.0 {
            task::stop(txn, &key, OVERDUE);
        } else {
            next_ms = Some(next_ms.map_or(end_ms, |next_ms| next_ms.min(end_ms)));
        }
    }
    next_ms
}
