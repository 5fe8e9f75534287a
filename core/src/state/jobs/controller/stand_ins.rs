//! Start first, then stop. A service that chooses this gets further tasks while others are replaced or moved. These *stand-ins* have
//! the numbers behind its own, so no task runs twice.

use crate::{
    mark::{self, CodePath},
    state::{
        RecordId,
        jobs::{
            facts::Job,
            lifecycle::task,
            states::{is_emptied, may_run},
            tables::Txn,
        },
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::v2;
use std::sync::Arc;

/// How many tasks a service is to have now, with its stand-ins.
pub(crate) fn size(txn: &Txn<'_>, id: &JobId) -> u32 {
    let tables = txn.tables();
    let Some(job) = tables.jobs.job(id) else { return 0 };
    let tasks = job.specification().own_tasks();
    if !tables.jobs.starts_first(id) || !may_run(job) {
        return tasks;
    }

    let policy = job.options().update.unwrap_or_default();
    let most = policy.parallel.min(tasks);
    let restarted_at = tables.relations.restarts.get(id).copied().unwrap_or(0);

    let mut wanted = 0;
    let mut is_whole = true;
    for (key, task) in tables.jobs.tasks(id, 0).take(tasks as usize) {
        if task.executor != 0 && (job.is_outdated(task) || task.epoch < restarted_at) {
            mark::reach(CodePath::StandInForUpdate);
            return tasks + most;
        }

        if tables.fleet.get(ExecutorId(task.executor)).is_some_and(is_emptied)
            || tables.awaits_surge_task(key, task)
        {
            mark::reach(CodePath::StandInForDrain);
            wanted = 1;
        }
        let settles_ms = tables.readiness.ready_since_ms(task).saturating_add(policy.healthy_for_ms);
        is_whole &= tables.is_up(task) && settles_ms <= txn.time.0;
    }

    // Those that serve stay until the service's own tasks have proven themselves.
    let serving = tables
        .jobs
        .tasks(id, tasks)
        .filter(|(key, task)| !is_whole && key.number < tasks + most && tables.is_up(task));
    let size = serving.map(|(key, _)| key.number + 1).fold(tasks + wanted, u32::max);
    mark::reach_if(size > tasks + wanted, CodePath::StandInKept);
    size
}

/// Creates the stand-ins that a service lacks.
pub(crate) fn create(txn: &mut Txn<'_>, id: &JobId) {
    let tasks = txn.tables().jobs.job(id).map_or(0, |job| job.specification().own_tasks());

    for key in (tasks..size(txn, id)).map(|number| TaskKey { job: id.clone(), number }) {
        if txn.tables().jobs.task(&key).is_none() {
            task::create(txn, &key);
        }
    }
}

/// Keeps the record of a stand-in that is about to be deleted, since its output says why a change has failed.
pub(super) fn remember_if_failed(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    let Some(task) = tables.jobs.task(key).filter(|task| task.failures_total > 0) else { return };

    if tables.version_tail(&key.job, task.version).is_some_and(v2::JobDefinition::starts_first) {
        mark::reach(CodePath::StandInFailed);
        let task = Arc::new(task.released.clone());
        txn.edit(&key.job, |job: &mut Job| job.facts.failed_stand_in = Some(task));
    }
}

/// Forgets the failed stand-ins, because the feature level is lowered to one without them.
pub(crate) fn forget_all(txn: &mut Txn<'_>) {
    let jobs = txn.tables().jobs.jobs().filter(|(_, job)| job.facts.failed_stand_in.is_some());
    for id in Vec::from_iter(jobs.map(|(id, _)| id.clone())) {
        txn.edit(&id, |job: &mut Job| job.facts.failed_stand_in = None);
    }
}

/// Has the services reconciled that start first or have volumes, and whose executors this entry may have drained or opened.
pub(crate) fn follow_executors(txn: &mut Txn<'_>) {
    let jobs = &txn.tables().jobs;
    let depends_on_drains = |id: &&JobId| {
        jobs.job(id).is_some_and(|job| job.specification().starts_first())
            || jobs.demand(id).is_some_and(|demand| !demand.volumes().is_empty() || demand.mixed.is_some())
    };
    let mut services = Vec::new();

    for key in txn.touched() {
        if let RecordId::Executor(executor) = key {
            let held = jobs.slots.held(*executor).map(|key| &key.job);
            services.extend(held.filter(depends_on_drains).cloned());
        }
    }
    services.into_iter().for_each(|id| txn.mark_dirty(id));
}
