//! Executors that are cut off, and have tasks that run on without a lease.
//!
//! When the lease of such an executor ends, its other tasks move as always. But it stays registered, and its lease begins again. Each
//! further end frees what need not stay any more, and the executor goes with its last task. A heartbeat ends the absence.

use super::{aside, attempts};
use crate::{
    state::jobs::{
        lifecycle::reservations,
        states::{is_active, is_applied_service, is_emptied},
        tables::{Tables, Txn},
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1::TaskState, v2};

/// When a task is replaced whose executor is absent since this time. `None`: it does not run on.
pub(crate) fn replaced_at(tables: &Tables, key: &TaskKey, since: ClusterTime) -> Option<ClusterTime> {
    let task =
        tables.jobs.task(key).filter(|task| task.state() == TaskState::Online && !task.is_stopping())?;
    tables.jobs.job(&key.job).filter(|job| is_active(job))?;

    Some(since.plus_ms(tables.version_tail(&key.job, task.version)?.disconnect?.replace_after_ms))
}

impl Tables {
    /// Whether an executor has a task whose job has chosen to run on.
    pub(crate) fn may_outlive_lease(&self, id: ExecutorId) -> bool {
        let mut tails = self
            .jobs
            .slots
            .held(id)
            .filter_map(|key| self.version_tail(&key.job, self.jobs.task(key)?.version));
        tails.any(|tail| tail.disconnect.is_some())
    }
}

/// The lease of an executor has ended. Returns whether it stays.
pub(crate) fn outlives_lease(txn: &mut Txn<'_>, id: ExecutorId) -> bool {
    let tables = txn.tables();
    let since = tables.fleet.absences.get(&id).copied().unwrap_or(txn.time);
    let (staying, lost): (Vec<_>, Vec<_>) =
        tables.jobs.slots.held(id).cloned().partition(|key| replaced_at(tables, key, since) > Some(txn.time));

    // An executor that has started again has lost its processes. By a drain, an operator says that it is not to be waited for.
    let is_given_up = tables.fleet.successor(id).is_some() || tables.fleet.get(id).is_none_or(is_emptied);
    if staying.is_empty() || is_given_up {
        return false;
    }

    lost.iter().for_each(|key| attempts::executor_gone(txn, key, true));
    reservations::release_on(txn, id);
    aside::close(txn, id, "it is cut off");

    let mut absence = v2::ExecutorAbsence::default();
    absence.executor = id.0;
    absence.since_ms = since.0;
    txn.put(&id, absence);
    staying.into_iter().for_each(|key| txn.mark_dirty(key.job));
    true
}

/// Ends the absence of an executor, if it has one.
pub(crate) fn end(txn: &mut Txn<'_>, id: ExecutorId) {
    if !txn.tables().fleet.absences.contains_key(&id) {
        return;
    }

    txn.delete::<v2::ExecutorAbsence>(&id);
    aside::open(txn, id);
    for key in Vec::from_iter(txn.tables().jobs.slots.held(id).cloned()) {
        txn.mark_dirty(key.job);
    }
}

/// Frees the tasks of a job whose executors have been absent for long enough. Returns when the next is due.
pub(crate) fn replace_overdue(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let tables = txn.tables();
    if tables.fleet.absences.is_empty() || tables.jobs.job(id).is_none_or(|job| !is_applied_service(job)) {
        return None;
    }

    let absent = tables.jobs.tasks(id, 0).filter_map(|(key, task)| {
        let since = tables.fleet.absences.get(&ExecutorId(task.executor))?;
        Some((key.clone(), replaced_at(tables, key, *since)?))
    });
    let (due, later): (Vec<_>, Vec<_>) = absent.partition(|(_, at)| *at <= txn.time);

    due.iter().for_each(|(key, _)| attempts::executor_gone(txn, key, true));
    later.into_iter().map(|(_, at)| at.0).min()
}
