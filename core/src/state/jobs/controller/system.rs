//! Keeps one task of a system job for each executor that matches it. The task's number is that executor's id.
//!
//! Only pending tasks are deleted here. A running one is stopped first: by the rollout of the version that no longer matches its
//! executor, or by that executor's drain.

use crate::{
    level::V2_LEVEL,
    limits::{COVERED_EXECUTORS, ENTRY_PLACEMENTS, JOB_TASKS, SYSTEM_JOBS},
    refuse::exhausted,
    state::{
        RecordId,
        jobs::{
            facts::{Job, Specification, Task},
            lifecycle::{job, progress::edit, task},
            placement::search::mismatch,
            states::{is_emptied, own_executor, system_task},
            tables::{Tables, Txn, demand::Demand, hosts::Host, reservations::keys_of},
        },
    },
    types::{ExecutorId, JobId, TaskKey},
};
use pb::TaskState;
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeSet;

/// Refuses a system job that is one too many, or that matches more executors than a job may have tasks.
pub(crate) fn has_room(
    tables: &Tables,
    level: u32,
    id: &JobId,
    wanted: &Specification,
) -> Result<(), pb::Refusal> {
    let all = &tables.relations.system_jobs;
    if all.len() >= SYSTEM_JOBS && !all.contains(id) {
        return Err(exhausted(format!("type is system: {SYSTEM_JOBS} such jobs run, which is the limit")));
    }

    let demand = Demand::new(wanted.borrowed(), 0);
    let has_pattern = demand.required.iter().any(|it| it.selector.comparison() == v2::Comparison::Matches);
    let matching = if level >= V2_LEVEL && has_pattern && tables.fleet.len() > COVERED_EXECUTORS {
        // Matching them all takes too long for one entry, so `cover_further` notices if they are too many.
        JOB_TASKS.min(tables.fleet.len() as u32)
    } else {
        tables.scheduler.hosts.iter().filter(|host| wants_task(tables, &demand, host)).count() as u32
    };
    if matching > JOB_TASKS {
        return Err(exhausted(format!(
            "placement.required holds for {matching} executors, and a job has at most {JOB_TASKS} tasks: divide them among several jobs, such as by zone"
        )));
    }
    job::has_room(tables, 0, matching.saturating_sub(tables.jobs.counts(id).total()))
}

/// Creates the tasks that a system job lacks, because it is new or has another version. More than one entry can place are
/// left to [`cover_further`].
pub(crate) fn cover_fleet(txn: &mut Txn<'_>, id: &JobId) {
    if txn.level() >= V2_LEVEL && txn.tables().fleet.len() > ENTRY_PLACEMENTS {
        txn.edit(id, |job: &mut Job| job.facts.uncovered_from = Some(ExecutorId(1)));
        return;
    }

    let executors = Vec::from_iter(txn.tables().scheduler.hosts.iter().map(Host::id));
    create_tasks(txn, id, &executors);
}

/// Like [`cover_further`], unless this entry has done enough for other system jobs.
pub(crate) fn cover_in_turn(txn: &mut Txn<'_>, id: &JobId) -> bool {
    let jobs = &txn.tables().jobs;
    if jobs.job(id).is_none_or(|job| job.facts.uncovered_from.is_none()) {
        return true;
    }

    let written =
        txn.touched().iter().filter(|key| matches!(key, RecordId::Task(it) if jobs.is_system(&it.job)));
    written.count() < ENTRY_PLACEMENTS && cover_further(txn, id)
}

/// Creates the tasks for the next executors that [`cover_fleet`] has left. Returns whether none is left after that.
fn cover_further(txn: &mut Txn<'_>, id: &JobId) -> bool {
    let tables = txn.tables();
    let first = tables.jobs.job(id).and_then(|job| job.facts.uncovered_from);
    let Some((first, demand)) = first.zip(tables.jobs.demand(id)) else { return true };

    let mut hosts = tables.scheduler.hosts.from(first);
    let missing = Vec::from_iter(
        missing_tasks(tables, id, demand, hosts.by_ref().take(COVERED_EXECUTORS)).take(ENTRY_PLACEMENTS),
    );
    let room = JOB_TASKS.saturating_sub(tables.jobs.counts(id).total()) as usize;
    let next = hosts.next().map(Host::id).filter(|_| missing.len() <= room);
    drop(hosts);

    missing.iter().take(room).for_each(|key| task::create(txn, key));
    txn.edit(id, |job: &mut Job| job.facts.uncovered_from = next);
    if missing.len() > room {
        edit(
            txn,
            id,
            Some(format!("it has {JOB_TASKS} tasks, which is the limit: further executors get none")),
            |_| {},
        );
    }
    next.is_none()
}

/// Creates all tasks that are left, because the feature level is lowered to one that would not.
pub(crate) fn cover_all(txn: &mut Txn<'_>) {
    for id in txn.tables().relations.system_jobs.clone() {
        while !cover_further(txn, &id) {}
    }

    let ended = txn.tables().jobs.jobs().filter(|(_, job)| job.facts.uncovered_from.is_some());
    for id in Vec::from_iter(ended.map(|(id, _)| id.clone())) {
        txn.edit(&id, |job: &mut Job| job.facts.uncovered_from = None);
    }
}

/// Creates the tasks for executors that this entry has registered or undrained, and has all system jobs look for those that left.
pub(crate) fn follow_executors(txn: &mut Txn<'_>) {
    let all = txn.tables().relations.system_jobs.clone();
    if all.is_empty() || changed_executors(txn).next().is_none() {
        return;
    }

    let executors = Vec::from_iter(changed_executors(txn));
    for id in all {
        create_tasks(txn, &id, &executors);
        txn.mark_dirty(id);
    }
}

/// Deletes the pending tasks whose executors are gone, are being emptied, or no longer match. Keeps them while the job is dirty:
/// this entry may still roll back to a version that has them.
pub(crate) fn delete_unwanted(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    if !tables.jobs.is_system(id) || txn.is_dirty(id) {
        return;
    }

    let (first, last) = keys_of(id).into_inner();
    let changed = txn.touched().range(RecordId::Task(first)..=RecordId::Task(last));
    let mut unwanted = BTreeSet::from_iter(changed.filter_map(|key| match key {
        RecordId::Task(key) => Some(key.clone()),
        _ => None,
    }));
    unwanted.extend(changed_executors(txn).filter_map(|executor| system_task(id, executor)));
    if txn.touched().iter().any(|key| matches!(key, RecordId::JobVersion((job, _)) if job == id)) {
        unwanted.extend(tables.jobs.tasks(id, 0).map(|(key, _)| key.clone()));
    }

    unwanted.retain(|key| {
        tables.jobs.task(key).is_some_and(|task| task.state() == TaskState::Pending)
            && is_unwanted(tables, key)
    });
    if unwanted.is_empty() {
        return;
    }

    let was_at_limit = tables.jobs.counts(id).total() >= JOB_TASKS;
    unwanted.iter().for_each(|key| txn.delete::<Task>(key));
    if was_at_limit {
        cover_fleet(txn, id);
    }
    // A rollout, or a job that comes after this one, may have waited for these tasks.
    txn.mark_dirty(id.clone());
}

/// Whether this is a task of a system job that would not start again on its executor.
pub(crate) fn is_unwanted(tables: &Tables, key: &TaskKey) -> bool {
    let host = || tables.scheduler.hosts.get(own_executor(key));
    tables
        .jobs
        .demand(&key.job)
        .is_some_and(|it| it.is_system && !host().is_some_and(|host| wants_task(tables, it, host)))
}

fn create_tasks(txn: &mut Txn<'_>, id: &JobId, executors: &[ExecutorId]) {
    let tables = txn.tables();
    let Some(demand) = tables.jobs.demand(id) else { return };
    debug_assert!(demand.is_system, "job {id} is a system job");

    let hosts = executors.iter().filter_map(|executor| tables.scheduler.hosts.get(*executor));
    let missing = missing_tasks(tables, id, demand, hosts);
    let room = JOB_TASKS.saturating_sub(tables.jobs.counts(id).total());
    Vec::from_iter(missing.take(room as usize)).iter().for_each(|key| task::create(txn, key));
}

fn missing_tasks<'a>(
    tables: &Tables,
    id: &JobId,
    demand: &Demand,
    hosts: impl Iterator<Item = &'a Host>,
) -> impl Iterator<Item = TaskKey> {
    let wanted =
        hosts.filter(|host| wants_task(tables, demand, host)).filter_map(|host| system_task(id, host.id()));
    wanted.filter(|key| tables.jobs.task(key).is_none())
}

/// Whether an executor is to have a task of a system job with this demand, however full it is.
fn wants_task(tables: &Tables, demand: &Demand, host: &Host) -> bool {
    mismatch(demand, host).is_none()
        && !is_emptied(&host.record)
        && !host.record.removing
        // A pending task there would hold up the job's rollouts for as long as the holdovers are kept.
        && !tables.has_only_holdovers(host.id())
}

fn changed_executors(txn: &Txn<'_>) -> impl Iterator<Item = ExecutorId> {
    txn.touched().iter().filter_map(|key| match key {
        RecordId::Executor(id) => Some(*id),
        _ => None,
    })
}
