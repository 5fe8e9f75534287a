//! Keeps a batch job away from an executor on which only its failures happen. That executor always has room, so it would get each
//! retry while the others are full.

use crate::{
    limits::SHUNNED_EXECUTORS,
    state::jobs::{
        facts::Job,
        lifecycle::progress::edit,
        placement::{room, search::Search},
        states::failed_twice_on,
        tables::{Tables, Txn},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::v1::TaskState;

/// Looks at a task of a batch job that has just failed, and is to be tried again.
pub(super) fn after_failure(txn: &mut Txn<'_>, key: &TaskKey, max_failures: u32) {
    let tables = txn.tables();
    let Some((job, task)) = tables.jobs.job(&key.job).zip(tables.jobs.task(key)) else { return };
    let executor = ExecutorId(task.last_executor);

    // A task with volumes can run nowhere else.
    if tables.jobs.demand(&key.job).is_some_and(|demand| !demand.volumes().is_empty()) {
        return;
    }

    let is_suspect = task.failures + 1 == max_failures || failed_twice_on(task).contains(&executor);
    let shunned = &job.facts.shunned;
    if !is_suspect || shunned.contains(&executor) || shunned.len() >= SHUNNED_EXECUTORS {
        return;
    }

    let has_worked = tables
        .jobs
        .tasks(&key.job, 0)
        .any(|(_, it)| it.state() == TaskState::Finished && it.last_executor == executor.0);
    if !has_worked && has_other(tables, key, &[executor]) {
        txn.edit(&key.job, |job: &mut Job| job.facts.shunned.push(executor));
        let event =
            format!("task {} has failed on executor {executor}, which gets no more tasks", key.number);
        edit(txn, &key.job, Some(event), |_| {});
    }
}

/// Whether an executor that is neither shunned nor `excluded` can take a task, now or when its batch tasks end.
fn has_other(tables: &Tables, key: &TaskKey, excluded: &[ExecutorId]) -> bool {
    let Some(demand) = tables.jobs.demand(&key.job) else { return false };
    let search = Search { excluded, ..Search::new(tables, demand, key) };

    room::suitable(tables, demand).any(|host| {
        // The job's own task may be what is in the way there, and that ends.
        let runs_one = tables.jobs.slots.held_of(host.id(), &key.job) > 0 && !excluded.contains(&host.id());
        runs_one || (search.may_join(host) && room::eventual(tables, &key.job, demand, host) > 0)
    })
}

/// Lets the jobs use all executors again that would otherwise wait for ever.
pub(crate) fn end_if_nothing_is_left(txn: &mut Txn<'_>) {
    for job in txn.tables().relations.shunning.clone() {
        if !has_other(txn.tables(), &TaskKey { job: job.clone(), number: 0 }, &[]) {
            end(txn, &job);
        }
    }
}

/// Forgets what is shunned, because the feature level is lowered to one without that.
pub(crate) fn end_all(txn: &mut Txn<'_>) {
    let shunning = txn.tables().jobs.jobs().filter(|(_, job)| !job.facts.shunned.is_empty());
    for id in Vec::from_iter(shunning.map(|(id, _)| id.clone())) {
        end(txn, &id);
    }
}

fn end(txn: &mut Txn<'_>, id: &JobId) {
    txn.edit(id, |job: &mut Job| job.facts.shunned.clear());
}
