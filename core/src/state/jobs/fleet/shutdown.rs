//! An executor that is shutting down gets no further tasks, and keeps those of start-first services until surge tasks
//! serve in their place. The executor stops its other tasks by itself, so this is no drain: tasks keep their volumes, and
//! those with `disconnect` can survive a restart.

use super::aside;
use crate::{
    mark::{self, CodePath},
    state::jobs::{
        facts::{StopCause, Task},
        lifecycle::{holdovers::is_unplaceable, task},
        tables::{Tables, Txn},
    },
    types::{ExecutorId, TaskKey},
};
use quorate_proto::v2::{self, ExecutorShutdown};

impl Tables {
    /// Whether the executor of a task is shutting down, and waits until the task is replaced.
    pub(crate) fn awaits_surge_task(&self, key: &TaskKey, task: &Task) -> bool {
        let executor = ExecutorId(task.executor);
        if !self.fleet.shutting_down.contains(&executor) {
            return false;
        }

        let is_restart =
            self.fleet.identities.get(&executor).is_some_and(|it| it.shutdown() == ExecutorShutdown::Restart);
        self.version_tail(&key.job, task.version)
            .is_some_and(|tail| tail.starts_first() && !(is_restart && tail.disconnect.is_some()))
    }
}

pub(super) fn begin(txn: &mut Txn<'_>, id: ExecutorId, shutdown: ExecutorShutdown) {
    txn.edit(&id, |identity: &mut v2::ExecutorIdentity| identity.set_shutdown(shutdown));
    aside::close(txn, id, "it is shutting down");
    reconcile_jobs_on(txn, id);
}

/// The registration of an executor that may have been shutting down goes on.
pub(super) fn end(txn: &mut Txn<'_>, id: ExecutorId) {
    if !txn.tables().fleet.shutting_down.contains(&id) {
        return;
    }

    txn.edit(&id, |identity: &mut v2::ExecutorIdentity| identity.set_shutdown(ExecutorShutdown::Unspecified));
    if !aside::is_deaf(txn, id) {
        aside::open(txn, id);
    }
    reconcile_jobs_on(txn, id);
}

fn reconcile_jobs_on(txn: &mut Txn<'_>, id: ExecutorId) {
    for key in Vec::from_iter(txn.tables().jobs.slots.held(id).cloned()) {
        if txn.tables().jobs.demand(&key.job).is_some() {
            txn.mark_dirty(key.job);
        }
    }
}

/// Stops the waiting tasks that their services can spare. It also stops those for whose surge tasks there is no capacity,
/// because their executors would wait in vain. This must follow placement.
pub(crate) fn stop_replaced(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let held = tables.fleet.shutting_down.iter().flat_map(|id| tables.jobs.slots.held(*id));
    let is_waiting = |key: &&TaskKey| {
        tables.jobs.task(key).is_some_and(|it| !it.is_stopping() && tables.awaits_surge_task(key, it))
    };

    for key in Vec::from_iter(held.filter(is_waiting).cloned()) {
        let tables = txn.tables();
        let wanted = tables.jobs.job(&key.job).map_or(0, |job| job.specification().own_tasks());
        let others =
            || tables.jobs.tasks(&key.job, 0).filter(|(other, _)| **other != key).map(|(_, task)| task);

        let is_replaced = others().filter(|task| tables.is_up(task)).count() >= wanted as usize;
        // A claim means that the service gets capacity as soon as other tasks end.
        let is_hopeless = tables.service_claims.of(&key.job).next().is_none()
            && others().any(|task| is_unplaceable(txn, task));
        if is_replaced || is_hopeless {
            mark::reach_if(is_replaced, CodePath::ShutdownAwaitsSurge);
            task::stop(txn, &key, StopCause::Drained);
        }
    }
}
