//! Limits how often all tasks of a large job are examined.
//!
//! Rollouts and time limits are decided by going over every task of a job. If that happened whenever one task changed,
//! starting a job would take quadratic time. So such changes are collected for a period that grows with the job.

use crate::{
    level::PACED_JOBS_LEVEL,
    limits::{LARGE_JOB_TASKS, REVIEWED_TASKS_PER_MS},
    state::{RecordId, jobs::tables::Txn},
    types::JobId,
};

/// The earliest time of the next review of a job, if the job is large.
fn next_review_ms(txn: &Txn<'_>, id: &JobId) -> Option<u64> {
    let tasks = txn.tables().jobs.counts(id).total();
    let period_ms = u64::from(tasks / REVIEWED_TASKS_PER_MS);
    (txn.level() >= PACED_JOBS_LEVEL && tasks >= LARGE_JOB_TASKS).then(|| txn.time.plus_ms(period_ms).0)
}

/// Calls `review` now or leaves it to a later entry, and returns the job's next wake time.
///
/// A change of the job's own record, such as a new version or a failed update, is reviewed at once.
pub(crate) fn review(
    txn: &mut Txn<'_>,
    id: &JobId,
    review: impl FnOnce(&mut Txn<'_>, &JobId) -> Option<u64>,
) -> Option<u64> {
    let Some(earliest_ms) = next_review_ms(txn, id) else { return review(txn, id) };
    let wake_ms = txn.tables().jobs.job(id).map(|job| job.progress().wake_ms).filter(|ms| *ms != 0);

    let is_due = wake_ms.is_some_and(|ms| ms <= txn.time.0);
    if !is_due && !txn.touched().contains(&RecordId::Job(id.clone())) {
        return Some(wake_ms.map_or(earliest_ms, |ms| ms.min(earliest_ms)));
    }

    // A wake time that has already come continues work that did not fit into this entry.
    review(txn, id).map(|ms| if ms <= txn.time.0 { ms } else { ms.max(earliest_ms) })
}
