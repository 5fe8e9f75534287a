//! Executors that are cut off, and have tasks that run on without a lease.
//!
//! This module works out which tasks survive, and for how long. `states/executor.rs` decides what
//! becomes of the executor.

use super::{attempts, carry_out, liveness};
use crate::{
    mark::{self, CodePath},
    state::jobs::{
        states::{
            executor::{Event, Expiry, Liveness, transition},
            is_active, is_applied_service, is_emptied,
            task::Ending,
        },
        tables::{Tables, Txn},
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use quorate_proto::v1::TaskState;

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
    let (surviving, lost): (Vec<_>, Vec<_>) =
        tables.jobs.slots.held(id).cloned().partition(|key| replaced_at(tables, key, since) > Some(txn.time));
    let has_restarted = tables.fleet.successor(id).is_some();
    let is_drained = tables.fleet.get(id).is_some_and(is_emptied);
    mark::reach_if(!surviving.is_empty() && has_restarted, CodePath::AbsenceEndedByRestart);
    mark::reach_if(!surviving.is_empty() && is_drained, CodePath::AbsenceEndedByDrain);
    let expiry = Expiry { surviving, lost, since, has_restarted, is_drained };

    match transition(liveness(tables, id), Event::LeaseExpired(expiry)) {
        // The caller now ends the lease for all features, and `fleet::lease_expired` performs the failover.
        (Liveness::Gone, _) => false,
        (next, effect) => {
            carry_out(txn, id, next, effect);
            true
        }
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

    mark::reach_if(!due.is_empty(), CodePath::AbsentTaskReplaced);
    due.iter().for_each(|(key, _)| attempts::executor_gone(txn, key, Ending::ExecutorLost));
    later.into_iter().map(|(_, at)| at.0).min()
}
