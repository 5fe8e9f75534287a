//! Keeps a restored cluster from running a task while the old cluster may still run it.

use super::{
    discovery,
    facts::{Start, Task},
    lifecycle::{readiness, volumes},
    placement, reconcile,
    tables::Txn,
};
use crate::{
    level::JOBS_LEVEL,
    types::{ClusterTime, JobId, TaskKey},
};
use pb::TaskState;
use quorate_proto::v1 as pb;

/// Reconciles jobs after the loss of all executors, and places no task before those executors have stopped.
pub(crate) fn fence(txn: &mut Txn<'_>, executors_stopped: ClusterTime) {
    if txn.level() >= JOBS_LEVEL {
        volumes::forget_deletions(txn);
        reconcile::reconcile_jobs(txn);
        readiness::forget_ended(txn);
        discovery::follow(txn);
        placement::hold_back(txn, executors_stopped);
    }
    put_off(txn, executors_stopped);
}

/// Keeps waiting tasks from being placed before this time.
fn put_off(txn: &mut Txn<'_>, until: ClusterTime) {
    let tables = txn.tables();
    let jobs: Vec<JobId> = tables.jobs.jobs().map(|(id, _)| id.clone()).collect();
    for job in jobs {
        let waits = |(_, task): &(&TaskKey, &Task)| {
            task.state() == TaskState::Pending && task.not_before_ms < until.0
        };
        let tasks = txn.tables().jobs.tasks(&job, 0).filter(waits);
        for key in Vec::from_iter(tasks.map(|(key, _)| key.clone())) {
            txn.edit(&key, |task: &mut Task| task.set_start(Start::NotBefore(until)));
        }
    }
}
