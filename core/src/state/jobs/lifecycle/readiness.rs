//! A task that fails its readiness check stays online, but does not count as serving.

use crate::{
    mark::{self, CodePath},
    state::{
        RecordId,
        jobs::tables::{Tables, Txn},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{message, v1 as pb, v2};

/// The task whose readiness a report would change. Another reason for the same state is not worth an entry.
pub(crate) fn changed_by(
    tables: &Tables,
    executor: ExecutorId,
    report: &v2::ReadinessReport,
) -> Option<TaskKey> {
    let attempt = report.attempt.as_ref()?;
    let known = tables.readiness.get(&attempt.job, attempt.number);
    if report.failure.is_empty() && known.is_none() {
        return None;
    }

    let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
    let task = tables.jobs.task(&key).filter(|it| (it.executor, it.epoch) == (executor.0, attempt.epoch))?;
    (tables.readiness.failure(task).is_none() != report.failure.is_empty()).then_some(key)
}

pub(crate) fn apply(txn: &mut Txn<'_>, executor: ExecutorId, report: v2::ReadinessReport) {
    if let Some(key) = changed_by(txn.tables(), executor, &report) {
        set(txn, &key, report.failure);
    }
}

/// Records why a held task is not ready, or with an empty `failure` that it is.
pub(crate) fn set(txn: &mut Txn<'_>, key: &TaskKey, failure: String) {
    let Some(task) = txn.tables().jobs.task(key).cloned() else { return };
    mark::reach_if(task.state() == pb::TaskState::Online && !failure.is_empty(), CodePath::TaskUnready);

    let attempt = pb::AttemptKey { job: task.job.clone(), number: task.number, epoch: task.epoch };
    txn.put(
        key,
        message!(v2::TaskReadiness { attempt: Some(attempt), failure: failure, since_ms: txn.time.0 }),
    );
    // Rollouts and service discovery follow the tasks that an entry has written.
    txn.put(key, task);
}

/// Deletes the records about the attempts that this entry has ended.
pub(crate) fn forget_ended(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    if tables.readiness.is_empty() {
        return;
    }

    let changed = txn.touched().iter().filter_map(|key| match key {
        RecordId::Task(key) if tables.readiness.get(key.job.as_str(), key.number).is_some() => Some(key),
        _ => None,
    });
    let ended =
        changed.filter(|key| tables.jobs.task(key).is_none_or(|task| tables.readiness.of(task).is_none()));
    for key in Vec::from_iter(ended.cloned()) {
        txn.delete::<v2::TaskReadiness>(&key);
    }
}
