//! Registers executors, and carries out the effects of `states/executor.rs`, which describes failover.
//! The submodules handle what executors report, what they are to run, and their drains.

pub(crate) mod absence;
pub(crate) mod aside;
pub(crate) mod attempts;
pub(crate) mod desired;
pub(crate) mod drain;
pub(crate) mod exchange;
mod identity;
pub(crate) mod levels;
pub(crate) mod lost;
pub(crate) mod moving;
pub(crate) mod report;
pub(crate) mod results;
pub(crate) mod returns;
pub(crate) mod shunning;
pub(crate) mod shutdown;

use super::{
    lifecycle::{holdovers, reservations, resources, volumes},
    states::{
        executor::{Effect, Event, Expiry, Liveness, transition},
        task::Ending,
    },
    tables::{Tables, Txn},
};
use crate::{
    level::{DEDICATED_LEVEL, JOBS_LEVEL, OPERATED_LEVEL},
    limits::{EXECUTORS, FLEET},
    mark::{self, CodePath},
    offer,
    refuse::{exhausted, not_found, precondition, stale},
    state::{
        feature::Outcome,
        jobs::{facts::Task, placement::room},
    },
    trace::ClusterEvent,
    types::{ExecutorId, Incarnation, LeaseId},
};
use pb::{client_reply::Body, lease::Holder};
use quorate_proto::{message, v1 as pb, v2};
use std::sync::Arc;

/// An executor as clients see it; with the attempts that it holds if `attempts`.
pub(crate) fn status(tables: &Tables, executor: &pb::Executor, attempts: bool) -> pb::ExecutorStatus {
    let ledger = &tables.jobs.slots;
    let id = ExecutorId(executor.id);
    let attempt =
        |task: &Task| pb::AttemptKey { job: task.job.clone(), number: task.number, epoch: task.epoch };
    let held = ledger.held(id).filter(|_| attempts).filter_map(|key| tables.jobs.task(key));

    pb::ExecutorStatus {
        executor: Some(executor.clone()),
        slots_used: ledger.used(id),
        attempts: held.map(attempt).collect(),
    }
}

/// Registers an executor, under a new id.
pub(crate) fn register(
    txn: &mut Txn<'_>,
    request: pb::RegisterExecutorRequest,
    (ttl_ms, grace_ms): (u64, u64),
    identity: Option<v2::ExecutorIdentity>,
) -> Result<ExecutorId, pb::Refusal> {
    if offer::is_dedicated(&request.labels) {
        txn.view().require_level(DEDICATED_LEVEL)?;
    }

    // The executor says that its former registration has ended, so the tasks of that need not wait for the lease.
    let ended = (ExecutorId(request.ended_executor), Incarnation(request.ended_incarnation));
    if let Some(former) = txn.tables().fleet.get(ended.0)
        && former.incarnation == ended.1.0
    {
        mark::reach(CodePath::RegisterReplaces);
        let lease = LeaseId(former.lease);
        handle(txn, ended.0, Event::Left);
        txn.release_lease(lease);
    }
    mark::reach_when(
        || ended.0.0 != 0 && txn.tables().fleet.get(ended.0).is_none(),
        CodePath::RegisterAfterExpiry,
    );

    let limit = if txn.level() >= JOBS_LEVEL { FLEET } else { EXECUTORS };
    if txn.tables().fleet.len() >= limit {
        return Err(exhausted(format!("{limit} executors are registered: that is the limit; remove some")));
    }
    let drain = drain::restore_drain(txn, &request, identity.is_some())?;
    lost::found(txn, &request, identity.is_some());

    let id = txn.next_executor_id();
    let lease = txn.grant_lease(ttl_ms, grace_ms, Holder::Executor(id.0));
    let executor = pb::Executor {
        id: id.0,
        name: request.name,
        address: request.address,
        slots: request.slots,
        incarnation: request.incarnation,
        lease: lease.0,
        registered_wall_ms: txn.wall_ms,
        labels: request.labels,
        directory: request.directory,
        drain: drain as i32,
        // A new executor holds no task that needs time to end.
        drain_deadline_ms: if drain == pb::ExecutorDrain::Unspecified { 0 } else { txn.time.0.max(1) },
        ..Default::default()
    };

    txn.put(&id, executor);
    match identity {
        Some(mut identity) => {
            identity.executor = id.0;
            txn.put(&id, identity);
        }
        None => resources::inherit(txn, request.directory),
    }
    aside::close_predecessors(txn, id);
    txn.trace(ClusterEvent::ExecutorRegistered { executor: id });
    Ok(id)
}

/// Removes an executor that has stopped its work and leaves the cluster.
pub(crate) fn deregister(txn: &mut Txn<'_>, id: ExecutorId, incarnation: Incarnation) -> Outcome {
    let executor = find(txn, id)?;
    if executor.incarnation != incarnation.0 {
        let newest = executor.incarnation;
        return Err(stale(format!("incarnation is {incarnation}: executor {id} is at incarnation {newest}")));
    }

    let lease = LeaseId(executor.lease);
    mark::reach(CodePath::Deregistered);
    handle(txn, id, Event::Left);
    txn.release_lease(lease);
    Ok(Body::DeregisterExecutor(pb::DeregisterExecutorReply {}))
}

/// Fails over an executor whose lease is being deleted: after an expiry that it does not
/// [outlive](absence::outlives_lease), or in a restore. No task survives in either case.
pub(crate) fn lease_expired(txn: &mut Txn<'_>, id: ExecutorId) {
    handle(txn, id, Event::LeaseExpired(Expiry::default()));
}

/// Passes an event to an executor's state machine, and carries out the effect.
fn handle(txn: &mut Txn<'_>, id: ExecutorId, event: Event) {
    let (next, effect) = transition(liveness(txn.tables(), id), event);
    carry_out(txn, id, next, effect);
}

fn liveness(tables: &Tables, id: ExecutorId) -> Liveness {
    Liveness::of(tables.fleet.get(id), tables.fleet.absences.contains_key(&id))
}

fn carry_out(txn: &mut Txn<'_>, id: ExecutorId, next: Liveness, effect: Effect) {
    match effect {
        Effect::Ignore => {}
        Effect::FailOver(ending) => fail_over(txn, id, ending),
        Effect::RecordAbsence(Expiry { surviving, lost, since, .. }) => {
            mark::reach_when(|| txn.tables().fleet.absences.contains_key(&id), CodePath::AbsenceExtended);
            mark::reach_if(!lost.is_empty(), CodePath::AbsenceLosesTasks);
            lost.iter().for_each(|key| absence::give_up(txn, key));
            reservations::release_on(txn, id);
            aside::close(txn, id, "it is cut off");
            txn.put(&id, message!(v2::ExecutorAbsence { executor: id.0, since_ms: since.0 }));
            surviving.into_iter().for_each(|key| txn.mark_dirty(key.job));
        }
        Effect::EndAbsence => {
            txn.delete::<v2::ExecutorAbsence>(&id);
            if !txn.tables().fleet.shutting_down.contains(&id) {
                aside::open(txn, id);
            }
            absence::resume_holdovers(txn, id);
            for key in Vec::from_iter(txn.tables().jobs.slots.held(id).cloned()) {
                txn.mark_dirty(key.job);
            }
        }
        Effect::RejectHeartbeats => {
            if let Some(executor) = txn.tables().fleet.get(id).cloned() {
                txn.put(&id, pb::Executor { removing: true, ..executor });
            }
        }
    }

    // In a downgrade to feature level 1, any write of the record can also turn a drain into a removal.
    debug_assert!(
        txn.level() < OPERATED_LEVEL || liveness(txn.tables(), id) == next,
        "the effect must leave executor {id} in the state {next:?}"
    );
}

/// Deletes an executor, and frees its tasks to run elsewhere. The caller deletes the lease.
fn fail_over(txn: &mut Txn<'_>, id: ExecutorId, ending: Ending) {
    let lost = ending == Ending::ExecutorLost;
    let held: Vec<_> = txn.tables().jobs.slots.held(id).cloned().collect();
    mark::reach_if(lost && !held.is_empty(), CodePath::ExecutorLostHolding);
    mark::reach_if(!lost && !held.is_empty(), CodePath::ExecutorLeftHolding);
    for key in &held {
        attempts::executor_gone(txn, key, ending);
    }

    reservations::release_on(txn, id);
    holdovers::release_on(txn, id);
    room::release_on(txn, id);
    aside::open_predecessor(txn, id);
    if lost {
        lost::list(txn, id);
    }
    drain::remember_drain(txn, id);
    levels::forget(txn, id);

    let executor = txn.tables().fleet.get(id).cloned().expect("only a registered executor fails over");
    if txn.tables().fleet.has_identity(&executor) {
        if !executor.removing && executor.drain() != pb::ExecutorDrain::Leaving {
            resources::strand(txn, &executor);
        }
        txn.delete::<v2::ExecutorIdentity>(&id);
    }
    if executor.drain() != pb::ExecutorDrain::Unspecified {
        volumes::drain_ended(txn, executor.directory);
    }
    txn.delete::<pb::Executor>(&id);
    txn.trace(ClusterEvent::ExecutorGone { executor: id, lost });

    // The next registration of the directory owns it now, so tasks may be waiting for that one.
    if let Some(heir) = txn.tables().fleet.owner(executor.directory).map(|heir| ExecutorId(heir.id)) {
        txn.mark_freed(heir);
        volumes::name_executor(txn, heir);
    }
    resources::inherit(txn, executor.directory);
}

/// Forgets identities and all that depends on them, because the feature level is lowered to one without them.
pub(crate) fn forget_identities(txn: &mut Txn<'_>) {
    for id in Vec::from_iter(txn.tables().fleet.identities.keys().copied()) {
        shutdown::end(txn, id);
        txn.delete::<v2::ExecutorIdentity>(&id);
    }
    for id in Vec::from_iter(txn.tables().holdovers.all.keys().cloned()) {
        holdovers::release(txn, &id);
    }
    for serial in Vec::from_iter(txn.tables().resources.stranded.keys().copied()) {
        txn.delete::<v2::StrandedResource>(&serial);
    }
}

/// The refusal of a downgrade to `level`, if masters of that level would give a dedicated executor the jobs of all projects.
pub(crate) fn downgrade_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    let dedicated =
        tables.fleet.iter().find(|it| level < DEDICATED_LEVEL && offer::is_dedicated(&it.labels))?;
    Some(precondition(format!(
        "executor {} is only for some projects, which needs feature level {DEDICATED_LEVEL}: stop it first",
        dedicated.id
    )))
}

pub(crate) fn find(txn: &Txn<'_>, id: ExecutorId) -> Result<Arc<pb::Executor>, pb::Refusal> {
    let executor = txn.tables().fleet.executors.get(&id);
    mark::reach_if(executor.is_none(), CodePath::ExecutorUnknown);
    executor
        .cloned()
        .ok_or_else(|| not_found(format!("executor {id}: there is none; ids are never used again")))
}
