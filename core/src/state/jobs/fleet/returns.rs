//! Registers an executor that has a durable identity, and reconciles what it still has, in one transition.
//!
//! | The executor reports | The cluster |
//! |---|---|
//! | The result of a batch attempt | accepts it, unless the task has been placed again since. |
//! | Processes that have survived its restart | lets it take over the registration that holds them. |
//! | Its volumes | lists those that it did not know. |
//!
//! The executor also inherits the persisted local resources of its data directory. All of this precedes placement, so
//! no task is started whose result the executor has brought.

use super::{attempts, handle, identity, levels, results, shutdown};
use crate::{
    mark::{self, CodePath},
    refuse::stale,
    state::{
        feature::Outcome,
        jobs::{
            lifecycle::{holdovers, reservations, resources, volumes},
            placement::{room, search::mismatch},
            states::{executor::Event, task::Ending},
            tables::{Tables, Txn, demand::Demand, hosts::Host},
        },
    },
    trace::ClusterEvent,
    types::{ExecutorId, JobId, LeaseId, TaskKey},
};
use pb::{client_reply::Body, lease::Holder};
use quorate_proto::{message, v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub(crate) fn join(
    txn: &mut Txn<'_>,
    request: v2::RegisterExecutorRequest,
    ttl_ms: u64,
    grace_ms: u64,
) -> Outcome {
    let mut registration = request.released.clone().unwrap_or_default();
    let unheard = recorded_directory(txn.tables(), &request);
    let copy_of = identity::empty_copy_of(txn.tables(), &request).filter(|_| unheard.is_none());
    if let Some(directory) = unheard {
        registration.directory = directory;
    } else if copy_of.is_some() {
        registration.directory = identity::new_directory(txn, registration.incarnation);
    }
    let directory = registration.directory;

    for result in &request.results {
        results::accept(txn, directory, result);
    }

    let mut identity = message!(v2::ExecutorIdentity {
        version: request.version.clone(),
        requested_ns: request.requested_ns,
        copy_of: copy_of.unwrap_or(0),
    });
    let id = if request.running.is_empty() {
        super::register(txn, registration, (ttl_ms, grace_ms), Some(identity))?
    } else {
        let id = former_registration(txn.tables(), &request).ok_or_else(|| {
            mark::reach(CodePath::TakeoverRefused);
            stale("the tasks that have survived the restart are replaced or no longer wanted".to_owned())
        })?;
        take_over(txn, id, registration, &request.running, (ttl_ms, grace_ms));
        identity.executor = id.0;
        txn.put(&id, identity);
        id
    };

    levels::set(txn, id, request.level);
    volumes::discover(txn, id, &request.volumes);
    resources::inherit(txn, directory);
    Ok(Body::RegisterExecutor(pb::RegisterExecutorReply { executor: id.0, ttl_ms, grace_ms }))
}

/// The directory id from an executor's earlier registration, which counts instead of the one in its request.
pub(crate) fn recorded_directory(tables: &Tables, request: &v2::RegisterExecutorRequest) -> Option<u64> {
    if request.running.is_empty() {
        identity::unheard_directory(tables, request.released.as_ref()?)
    } else {
        Some(tables.fleet.get(former_registration(tables, request)?)?.directory)
    }
}

fn task_key(attempt: &pb::AttemptKey) -> Option<TaskKey> {
    Some(TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number })
}

/// The registration that a restarted executor would take over: it has one of the surviving attempts.
pub(crate) fn former_registration(
    tables: &Tables,
    request: &v2::RegisterExecutorRequest,
) -> Option<ExecutorId> {
    let new = request.released.as_ref()?;
    let has_one = |id: ExecutorId| {
        request.running.iter().any(|attempt| {
            task_key(attempt).is_some_and(|key| {
                tables
                    .jobs
                    .task(&key)
                    .is_some_and(|task| (task.executor, task.epoch) == (id.0, attempt.epoch))
                    || tables.holdovers.get(&key, id).is_some_and(|it| it.epoch == attempt.epoch)
            })
        })
    };

    // A delayed request of an earlier process would end the tasks that the present one has started.
    let is_earlier =
        |id| tables.fleet.identities.get(&id).is_some_and(|it| it.requested_ns < request.requested_ns);

    // A copy of a data directory may have restarted before it heard of its new id.
    let holders = request.running.iter().filter_map(|attempt| {
        let holder = tables.fleet.get(ExecutorId(tables.jobs.task(&task_key(attempt)?)?.executor))?;
        ((&holder.name, &holder.address) == (&new.name, &new.address)).then_some(holder)
    });
    let candidates = tables.fleet.with_directory(new.directory).chain(holders).filter(|it| !it.removing);
    candidates.map(|it| ExecutorId(it.id)).find(|id| is_earlier(*id) && has_one(*id))
}

/// Continues a registration under a new incarnation, with those of its attempts that still run.
fn take_over(
    txn: &mut Txn<'_>,
    id: ExecutorId,
    registration: pb::RegisterExecutorRequest,
    running: &[pb::AttemptKey],
    (ttl_ms, grace_ms): (u64, u64),
) {
    mark::reach(CodePath::RegistrationTakenOver);
    let running = BTreeSet::from_iter(running.iter().filter_map(|it| Some((task_key(it)?, it.epoch))));

    let tables = txn.tables();
    let dead = tables.holdovers.on(id).filter(|(key, it)| !running.contains(&((*key).clone(), it.epoch)));
    for key in Vec::from_iter(dead.map(|(key, _)| key.clone())) {
        holdovers::release(txn, &(key, id));
    }
    shutdown::end(txn, id);
    handle(txn, id, Event::Heartbeat);

    let old = txn.tables().fleet.get(id).cloned().expect("the former registration was just found");
    let pb::RegisterExecutorRequest { name, address, slots, incarnation, labels, .. } = registration;
    let mut new = pb::Executor { name, address, slots, incarnation, labels, ..old.clone() };

    // The executor may have been restarted in order to change its settings.
    let mut offer = Offer::of(txn.tables(), &old, &new);
    for key in Vec::from_iter(txn.tables().jobs.slots.held(id).cloned()) {
        let is_running =
            txn.tables().jobs.task(&key).is_some_and(|it| running.contains(&(key.clone(), it.epoch)));
        if !is_running || offer.as_mut().is_some_and(|offer| !offer.keeps(txn.tables(), &key)) {
            attempts::executor_gone(txn, &key, Ending::ExecutorLeft);
        }
    }
    reservations::release_on(txn, id);
    room::release_on(txn, id);
    if offer.is_some() {
        holdovers::release_on(txn, id);
    }

    // The new process measures its lease from its own request.
    txn.release_lease(LeaseId(old.lease));
    new.lease = txn.grant_lease(ttl_ms, grace_ms, Holder::Executor(id.0)).0;
    txn.put(&id, new);
    txn.trace(ClusterEvent::ExecutorRegistered { executor: id });
}

/// What an executor offers after a restart that has changed its capacity, its labels or its host.
struct Offer {
    old: pb::Executor,
    /// `None`: it no longer runs applied jobs.
    host: Option<Host>,
    taken: BTreeMap<String, u64>,
}

impl Offer {
    /// `None` if the executor offers the same as before.
    fn of(tables: &Tables, old: &pb::Executor, new: &pb::Executor) -> Option<Self> {
        let is_same = (old.slots, &old.labels, old.host()) == (new.slots, &new.labels, new.host());
        let host = || tables.scheduler.hosts.build(Arc::new(new.clone()));
        (!is_same).then(|| Self { old: old.clone(), host: host(), taken: BTreeMap::new() })
    }

    /// Whether a surviving task still fits, beside those that were kept before it.
    fn keeps(&mut self, tables: &Tables, key: &TaskKey) -> bool {
        let demand = tables.jobs.task(key).and_then(|task| tables.jobs.demand_of(key, task));
        let Some(demand) = demand.filter(|demand| self.fits(demand, tables.ports.all.contains_key(key)))
        else {
            return false;
        };

        for (name, amount) in demand.amounts() {
            *self.taken.entry(name.to_owned()).or_default() += amount;
        }
        true
    }

    fn fits(&self, demand: &Demand, has_ports: bool) -> bool {
        let Some(host) = &self.host else { return false };
        let taken = |name| self.taken.get(name).copied().unwrap_or(0);
        let spread = &demand.rules.spread;

        mismatch(demand, host).is_none()
            && demand.amounts().all(|(name, amount)| taken(name).saturating_add(amount) <= host.total(name))
            && host.record.label(spread) == self.old.label(spread)
            && (!has_ports || host.record.host() == self.old.host())
    }
}
