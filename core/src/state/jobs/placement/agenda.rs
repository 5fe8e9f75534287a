//! The waiting tasks that an entry tries to place, and their order.

use super::{projects, search};
use crate::{
    level::V2_LEVEL,
    limits::{ENTRY_PLACEMENTS, PLACEMENT_TIES},
    state::{
        RecordId,
        jobs::{
            states::{is_emptied, is_held, is_job_master, own_executor, system_task},
            tables::{Txn, demand::Demand, queue, scheduler::Table},
        },
    },
    types::{ClusterTime, ExecutorId, TaskKey},
};
use core::cmp::Reverse;
use pb::TaskState;
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The order in which tasks are placed: system tasks first, then by the priorities of project and job, and then as in a queue.
pub(super) type Rank = (Reverse<(bool, (i32, i32))>, queue::Head);

/// What an entry has changed for tasks that wait.
#[derive(Default)]
struct Changes {
    /// Any task may fit now.
    all: bool,
    /// Executors that are new, or may have more room.
    freed: BTreeSet<ExecutorId>,
    has_freed_ports: bool,
    /// Queues with a changed job, or with a task that has begun to wait.
    queues: BTreeSet<Arc<Demand>>,
    /// Tasks of system jobs that have begun to wait.
    system_tasks: Vec<TaskKey>,
}

/// The tasks to try: the first of each queue that is worth a search, and each task of a system job that may fit now.
pub(super) fn of_entry(txn: &Txn<'_>) -> BTreeMap<Rank, Arc<Demand>> {
    let tables = txn.tables();
    let mut agenda = BTreeMap::new();
    if tables.scheduler.queue.demands().next().is_none() {
        return agenda;
    }

    let mut changes = changes(txn);
    for demand in worth_a_search(txn, &changes) {
        if !demand.is_system {
            agenda.extend(ranked(txn, demand));
        } else if demand.mixed.is_some() || projects::exceeded(tables, &demand).is_none() {
            changes.system_tasks.extend(fitting_system_tasks(txn, &demand));
        }
    }

    for job in &tables.relations.system_jobs {
        changes.system_tasks.extend(changes.freed.iter().filter_map(|executor| system_task(job, *executor)));
    }
    agenda.extend(changes.system_tasks.into_iter().filter_map(|key| ranked_system_task(txn, key)));
    agenda
}

/// The due tasks of a system job that have room. From feature level 10 on, only a few more than one entry places.
fn fitting_system_tasks(txn: &Txn<'_>, demand: &Demand) -> Vec<TaskKey> {
    let tables = txn.tables();
    let due = tables.scheduler.queue.due(demand, txn.time);
    let host = |key: &TaskKey| tables.scheduler.hosts.get(own_executor(key));

    if txn.level() < V2_LEVEL {
        return due
            .filter(|key| host(key).is_some_and(|host| search::obstacle(tables, demand, host).is_none()))
            .collect();
    }
    let fits = |key: &TaskKey| {
        let own =
            demand.mixed.as_ref().and_then(|_| tables.jobs.next_demand(key)).map_or(demand, Arc::as_ref);
        host(key).is_some_and(|host| search::Search::new(tables, own, key).fits(host))
    };
    // A port that one task takes may keep those of many other executors on its host from fitting.
    let most = if demand.ports.is_empty() { 2 * ENTRY_PLACEMENTS } else { usize::MAX };
    due.filter(fits).take(most).collect()
}

/// A queue with the rank of its first task, if that task is due.
pub(super) fn ranked(txn: &Txn<'_>, demand: Arc<Demand>) -> Option<(Rank, Arc<Demand>)> {
    let tables = txn.tables();
    let head = tables.scheduler.queue.head(&demand).filter(|(due, ..)| *due <= txn.time)?;
    Some(((Reverse((false, projects::priority(tables, &demand))), head.clone()), demand))
}

/// The rank of a system job's task, if it is due: ahead of all others, which can go elsewhere. One that was preempted goes by its
/// priority, or it would take each free slot only to be preempted again.
fn ranked_system_task(txn: &Txn<'_>, key: TaskKey) -> Option<(Rank, Arc<Demand>)> {
    let tables = txn.tables();
    let task = tables.jobs.task(&key).filter(|_| tables.scheduler.queue.is_admitted(&key.job))?;
    let demand = tables.jobs.demand(&key.job)?;

    let is_due = task.state() == TaskState::Pending && task.not_before_ms <= txn.time.0;
    let goes_first = !task.facts.was_preempted;
    is_due.then(|| {
        (
            (Reverse((goes_first, projects::priority(tables, demand))), (ClusterTime(0), 0, key)),
            demand.clone(),
        )
    })
}

fn changes(txn: &Txn<'_>) -> Changes {
    let jobs = &txn.tables().jobs;
    let mut changes = Changes { all: txn.tables().scheduler.cursor.unfinished, ..Changes::default() };
    let Changes { all, freed, has_freed_ports, queues, system_tasks } = &mut changes;
    freed.extend(txn.freed());

    for key in txn.touched() {
        match key {
            RecordId::Executor(id) => {
                freed.insert(*id);

                // A drain frees the tasks that may abandon their volumes there.
                let drained = txn.tables().fleet.get(*id).filter(|it| is_emptied(it));
                let volumes =
                    drained.into_iter().flat_map(|it| txn.tables().volumes.in_directory(it.directory));
                queues.extend(volumes.filter_map(|(id, _)| jobs.demand(&id.0.job).cloned()));
            }
            RecordId::Project(_) => *all = true,
            RecordId::Ports(_) => *has_freed_ports = true,
            RecordId::Reservation(key) => {
                *all |= jobs.reservations.get(key).is_none_or(pb::Reservation::is_claim);
            }
            RecordId::Job(id) => queues.extend(jobs.demand(id).cloned()),
            RecordId::Task(key) => match jobs.task(key) {
                None => *all = true,
                Some(task) if is_held(task.state()) => {}
                Some(task) => {
                    freed.extend(Some(ExecutorId(task.last_executor)).filter(|id| id.0 != 0));
                    match jobs.demand(&key.job).filter(|_| task.state() == TaskState::Pending) {
                        Some(demand) if demand.is_system => system_tasks.push(key.clone()),
                        demand => queues.extend(demand.cloned()),
                    }
                }
            },
            _ => {}
        }
    }
    changes
}

/// The queues worth a search: those whose first task has come due, or for which this entry may have made a difference.
fn worth_a_search(txn: &Txn<'_>, changes: &Changes) -> BTreeSet<Arc<Demand>> {
    let tables = txn.tables();
    let Table { queue, cursor, hosts, .. } = &tables.scheduler;
    let Changes { all, ref freed, has_freed_ports, .. } = *changes;

    let come_due =
        queue.due_from(ClusterTime(cursor.tried_before_ms)).take_while(|(due, _)| *due <= txn.time);
    let mut worth: BTreeSet<_> = come_due.map(|(_, demand)| demand).chain(&changes.queues).cloned().collect();

    if has_freed_ports {
        let has_own_port =
            |demand: &Demand| queue.head(demand).is_some_and(|(.., key)| tables.own_port(key).is_some());
        worth.extend(
            queue
                .demands()
                .filter(|it| !it.ports.is_empty() || it.mixed.is_some() || has_own_port(it))
                .cloned(),
        );
    }
    if all || !freed.is_empty() {
        let fits_there = |demand: &Demand| {
            let mut there = freed.iter().filter_map(|id| hosts.get(*id));
            // The tasks of system jobs on these executors are tried one by one.
            !demand.is_system
                && there.any(|host| {
                    demand.pinned == Some(host.id()) || search::obstacle(tables, demand, host).is_none()
                })
        };
        // A task that ended on any executor may have freed the project's quota.
        let has_quota = |demand: &Demand| !projects::quota(tables, demand).is_empty();
        // And it may have left room for workers, for which a JobMaster was held back.
        let is_of_master = |demand: &Demand| {
            txn.level() >= V2_LEVEL
                && queue
                    .head(demand)
                    .and_then(|(.., key)| tables.jobs.job(&key.job))
                    .is_some_and(|job| is_job_master(job))
        };
        worth.extend(
            queue
                .demands()
                .filter(|it| {
                    all || freed.len() > PLACEMENT_TIES
                        || it.mixed.is_some()
                        || has_quota(it)
                        || fits_there(it)
                        || is_of_master(it)
                })
                .cloned(),
        );
    }
    worth
}
