//! A claim is the reservation of a task that waits for its victims to end.
//!
//! It holds only room that is free, and grows with each victim that ends. So an executor is never overbooked, and no other task,
//! the victims least of all, takes the room in between. The task stays in its queue, and goes elsewhere if it fits there first.

use crate::{
    offer::SLOTS,
    state::{
        RecordId,
        jobs::{
            compat::ROOM_WAS_MADE,
            facts::ReservationKind,
            lifecycle::{reservations, task},
            placement::{
                projects,
                search::{self, Search},
            },
            states::reserved,
            tables::{Tables, Txn},
        },
    },
    types::{ExecutorId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Gives a task an empty claim on an executor. [`settle`] fills it, later in this entry.
pub(super) fn open(txn: &mut Txn<'_>, key: &TaskKey, executor: ExecutorId) {
    debug_assert!(txn.tables().jobs.reservations.get(key).is_none(), "task {key} has no room yet");

    let job = key.job.to_string();
    let room = pb::Reservation { job, number: key.number, executor: executor.0, ..Default::default() };
    txn.put(key, ReservationKind::Claim.reserving(room));
}

/// Gives up the claims whose tasks no longer wait, so that nobody is preempted for what those lack.
pub(super) fn release_void(txn: &mut Txn<'_>) {
    for key in affected(txn) {
        if grown(txn.tables(), &key).is_none() {
            reservations::release(txn, &key);
        }
    }
}

/// How much of a resource the claims of these tasks still lack together.
pub(super) fn outstanding<'a>(
    tables: &Tables,
    keys: impl IntoIterator<Item = &'a TaskKey>,
    name: &str,
) -> u64 {
    let lacking = keys.into_iter().filter_map(|key| {
        let needed = tables.jobs.next_demand(key)?.amount(name);
        Some(needed.saturating_sub(reserved(tables.jobs.reservations.get(key)?, name)))
    });
    lacking.fold(0, u64::saturating_add)
}

/// Lets claims take the room that this entry has freed. Places the tasks that have enough, and gives up claims that never will.
pub(crate) fn settle(txn: &mut Txn<'_>) {
    for key in affected(txn) {
        let Some(claim) = grown(txn.tables(), &key) else {
            reservations::release(txn, &key);
            continue;
        };

        let jobs = &txn.tables().jobs;
        let executor = ExecutorId(claim.executor);
        let is_covered = |(name, amount)| reserved(&claim, name) == amount;
        let is_complete = jobs.next_demand(&key).is_some_and(|demand| demand.amounts().all(is_covered));
        let has_hope = jobs.slots.held(executor).filter_map(|it| jobs.task(it)).any(|it| it.is_stopping());

        if is_complete {
            redeem(txn, &key, executor);
        } else if !has_hope {
            reservations::release(txn, &key);
        } else if jobs.reservations.get(&key) != Some(&claim) {
            txn.put(&key, claim);
        }
    }
}

/// Places a task in the room of its claim, unless a quota, a neighbour or a port has come in its way since.
fn redeem(txn: &mut Txn<'_>, key: &TaskKey, executor: ExecutorId) {
    reservations::release(txn, key);

    let tables = txn.tables();
    let Some((demand, host)) = tables.jobs.next_demand(key).zip(tables.scheduler.hosts.get(executor)) else {
        return;
    };
    if projects::exceeded(tables, demand).is_none() && Search::new(tables, demand, key).fits(host) {
        task::assign(txn, key, executor, ROOM_WAS_MADE.to_owned());
    }
}

/// A claim with as much more as its task needs, its executor has free, and its quota allows. `None` if the task is no longer to
/// run there.
fn grown(tables: &Tables, key: &TaskKey) -> Option<pb::Reservation> {
    let claim = tables.jobs.reservations.get(key)?;
    let host = tables.scheduler.hosts.get(ExecutorId(claim.executor))?;
    let demand = tables.jobs.next_demand(key)?;
    let waits = tables.jobs.task(key).is_some() && tables.scheduler.queue.is_admitted(&key.job);
    if !waits || demand.is_shut_out(&host.record) || search::mismatch(demand, host).is_some() {
        return None;
    }

    let share = |name: &str| {
        let more = host.free(name).min(projects::unused_quota(tables, demand, name));
        demand.amount(name).min(reserved(claim, name) + more)
    };
    let resources =
        demand.rules.resources.iter().map(|it| pb::Amount { amount: share(&it.name), ..it.clone() });
    Some(pb::Reservation {
        slots: share(SLOTS) as u32,
        resources: resources.collect(),
        project: demand.rules.project.clone(),
        ..claim.clone()
    })
}

/// The claims for which this entry may have made a difference.
fn affected(txn: &Txn<'_>) -> Vec<TaskKey> {
    let jobs = &txn.tables().jobs;
    if jobs.reservations.claims.is_empty() {
        return Vec::new();
    }

    // A deleted record does not say on which executor it took room: that is `None`, and stands for all.
    let executors = BTreeSet::from_iter(txn.touched().iter().filter_map(|key| match key {
        RecordId::Executor(id) => Some(Some(id.0)),
        RecordId::Task(key) => Some(jobs.task(key).map(|task| task.last_executor)),
        RecordId::Reservation(key) => Some(jobs.reservations.get(key).map(|it| it.executor)),
        _ => None,
    }));
    let is_affected = |key: &&TaskKey| {
        executors.contains(&None)
            || executors.contains(&jobs.reservations.get(key).map(|it| it.executor))
            || txn.touched().contains(&RecordId::Job(key.job.clone()))
    };
    jobs.reservations.claims.iter().filter(is_affected).cloned().collect()
}
