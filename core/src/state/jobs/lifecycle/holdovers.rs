//! A task with `disconnect` is replaced while its attempt may still run on a disconnected executor. The cluster
//! remembers such an attempt as a *holdover*, so that the end of the fault does not kill the only copy.
//!
//! When the executor returns, a holdover gets its task back if no newer attempt was placed. Otherwise it keeps
//! running until its replacement serves. It never takes the task from a newer attempt, because that attempt's epoch
//! may already have fenced it off.

use super::{reservations, task, versions};
use crate::{
    level::IDENTITY_LEVEL,
    limits::{EXPIRIES, HOLDOVER_MS, piece},
    mark::{self, CodePath},
    state::{
        RecordId,
        jobs::{
            facts::{StopCause, Task},
            states::{is_batch, is_emptied, is_ended, may_run},
            tables::{Tables, Txn, holdovers::HoldoverId},
        },
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeSet;

/// The holdover that a held task's attempt would become, if it may run on without a lease.
pub(crate) fn of_task(txn: &Txn<'_>, key: &TaskKey) -> Option<v2::Holdover> {
    let tables = txn.tables();
    // A rollout stops a task to make way for a successor, which may never come.
    let is_wanted =
        |task: &&Task| matches!(task.facts.stop, None | Some(StopCause::Replaced(_) | StopCause::Restart));
    let task = tables.jobs.task(key).filter(|task| txn.level() >= IDENTITY_LEVEL && is_wanted(task))?;
    tables.jobs.job(&key.job).filter(|job| may_run(job))?;
    tables.version_tail(&key.job, task.version)?.disconnect?;

    // The replacement needs the project's quota.
    let room =
        pb::Reservation { project: String::new(), ..reservations::room_of(tables, key, task, task.executor) };
    Some(message!(v2::Holdover {
        room: Some(room),
        epoch: task.epoch,
        version: task.version,
        online_since_ms: task.online_since_ms,
        ports: tables.ports.all.get(key).map(|ports| ports.as_ref().clone()),
        until_ms: txn.time.plus_ms(HOLDOVER_MS).0,
        outdated: tables.relations.restarts.get(&key.job).is_some_and(|index| task.epoch < *index),
    }))
}

/// Whether a drained executor may still have holdovers: until its deadline, a drain leaves the tasks that cannot move.
pub(crate) fn drain_allows(txn: &Txn<'_>, executor: &pb::Executor) -> bool {
    txn.level() >= IDENTITY_LEVEL
        && executor.drain() == pb::ExecutorDrain::Moving
        && txn.time.0 < executor.drain_deadline_ms
}

/// Gives a holdover its task back. The caller has checked that the task waits for it.
pub(crate) fn resume(txn: &mut Txn<'_>, id: &HoldoverId) {
    let (key, executor) = id;
    let Some(holdover) = txn.tables().holdovers.get(key, *executor).cloned() else { return };
    mark::reach(CodePath::HoldoverResumed);

    txn.delete::<v2::Holdover>(id);
    let v2::Holdover { epoch, version, online_since_ms, .. } = holdover;
    task::resume(txn, key, task::Resumed { executor: *executor, epoch, version, online_since_ms });
    if let Some(ports) = holdover.ports {
        txn.put(key, ports);
    }
}

/// Whether a holdover's version may still hold its task: it is current, or a rollout has yet to replace it.
pub(crate) fn has_usable_version(tables: &Tables, job: &JobId, holdover: &v2::Holdover) -> bool {
    let Some(progress) = tables.jobs.job(job).map(|job| job.progress()) else { return false };
    let is_current = holdover.version == progress.version && !holdover.outdated;
    is_current || (progress.change().is_some() && versions::get(tables, job, holdover.version).is_some())
}

/// Notes that a job is restarted, which replaces all its earlier attempts.
pub(crate) fn outdate(txn: &mut Txn<'_>, job: &JobId) {
    for id in Vec::from_iter(txn.tables().holdovers.of_job(job).cloned()) {
        txn.edit(&id, |holdover: &mut v2::Holdover| holdover.outdated = true);
    }
}

/// Forgets a holdover whose process has ended, or whose executor is gone.
pub(crate) fn release(txn: &mut Txn<'_>, id: &HoldoverId) {
    txn.delete::<v2::Holdover>(id);
    txn.mark_freed(id.1);
}

pub(crate) fn release_on(txn: &mut Txn<'_>, executor: ExecutorId) {
    for key in Vec::from_iter(txn.tables().holdovers.on(executor).map(|(key, _)| key.clone())) {
        release(txn, &(key, executor));
    }
}

/// Tells the holdovers to stop that this entry has made useless. This must follow placement.
pub(crate) fn stop_useless(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let table = &tables.holdovers;
    if table.deadlines.is_empty() {
        return;
    }

    let expired = table.deadlines.iter().take_while(|(until, _)| *until <= txn.time).take(piece(EXPIRIES));
    let mut affected = BTreeSet::from_iter(expired.map(|(_, id)| id.clone()));
    let mut jobs = BTreeSet::new();
    for changed in txn.touched() {
        match changed {
            RecordId::Executor(id) => affected.extend(table.on(*id).map(|(key, _)| (key.clone(), *id))),
            RecordId::Holdover(id) if table.get(&id.0, id.1).is_some() => _ = affected.insert(id.clone()),
            RecordId::Job(job) | RecordId::Task(TaskKey { job, .. }) => _ = jobs.insert(job),
            // Placement may have tried a waiting task without success.
            RecordId::Placement => affected.extend(table.deadlines.iter().map(|(_, id)| id.clone())),
            _ => {}
        }
    }
    affected.extend(jobs.into_iter().flat_map(|job| table.of_job(job)).cloned());

    for id in affected {
        let limit_ms = if is_useful(txn, &id) { drain_deadline_ms(txn.tables(), id.1) } else { Some(0) };
        if let Some(limit_ms) = limit_ms {
            txn.edit(&id, |holdover: &mut v2::Holdover| holdover.until_ms = holdover.until_ms.min(limit_ms));
        }
    }
}

/// When a connected executor has to be empty. The drain of an absent one may be lifted before it hears of that.
fn drain_deadline_ms(tables: &Tables, id: ExecutorId) -> Option<u64> {
    let executor =
        tables.fleet.get(id).filter(|it| is_emptied(it) && !tables.fleet.absences.contains_key(&id));
    executor.map(|it| it.drain_deadline_ms)
}

fn is_useful(txn: &Txn<'_>, (key, executor): &HoldoverId) -> bool {
    let tables = txn.tables();
    let Some(holdover) = tables.holdovers.get(key, *executor) else { return false };
    let Some(job) =
        tables.jobs.job(&key.job).filter(|job| may_run(job) && job.created_index <= holdover.epoch)
    else {
        return false;
    };
    let is_absent = tables.fleet.absences.contains_key(executor);
    let is_wanted_there = tables
        .fleet
        .get(*executor)
        .is_some_and(|it| !it.removing && (!is_emptied(it) || drain_allows(txn, it)));
    if holdover.until_ms <= txn.time.0 || !is_wanted_there {
        return false;
    }

    if tables.jobs.is_system(&key.job) {
        return is_absent;
    }

    let Some(task) = tables.jobs.task(key).filter(|task| !is_ended(task.state())) else { return false };
    if is_batch(job) {
        return is_absent && task.epoch == holdover.epoch;
    }
    // A task that has found no other capacity needs the holdover's.
    !tables.is_up(task) && (is_absent || !is_unplaceable(txn, task))
}

/// Whether placement has just tried a task, and has found no executor for it.
pub(crate) fn is_unplaceable(txn: &Txn<'_>, task: &Task) -> bool {
    task.state() == pb::TaskState::Pending
        && task.not_before_ms <= txn.time.0
        && !txn.tables().scheduler.cursor.unfinished
}
