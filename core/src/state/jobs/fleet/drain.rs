//! Executors that an operator takes out of service: drained for a while, or removed until told otherwise.
//!
//! The operator's wish is in the executor's record while it is registered, and in a record of its own while it is away: so it
//! still holds when the executor's process or machine restarts.

use super::{aside, find, handle};
use crate::{
    level::V2_LEVEL,
    limits::DRAINED_EXECUTORS,
    mark::{self, CodePath},
    refuse::precondition,
    state::{
        RecordId,
        jobs::{
            lifecycle::{resources, volumes},
            states::executor::Event,
            tables::{Txn, executors::without_operators, machine::Machine},
        },
    },
    types::ExecutorId,
};
use pb::ExecutorDrain;
use quorate_proto::{v1 as pb, v2};

/// Drains an executor, or with `Unspecified` lets it take tasks again. In the second case it is no longer set aside either.
pub(crate) fn drain(
    txn: &mut Txn<'_>,
    id: ExecutorId,
    drain: ExecutorDrain,
    deadline_ms: u64,
) -> Result<(), pb::Refusal> {
    let is_undrain = drain == ExecutorDrain::Unspecified;
    let level = txn.level();
    let machine = match take_lost(txn, id, drain).or_else(|| txn.tables().fleet.drained(id).cloned()) {
        Some(away) => away,
        None => away(find(txn, id)?.as_ref()),
    };

    if drain == ExecutorDrain::Leaving {
        resources::lose_with_directory(txn, machine.directory);
    }

    // One machine may be registered several times: after a restart, its old registration stays until that lease expires.
    let fleet = &txn.tables().fleet;
    let same = |other: &&pb::DrainedExecutor| is_same(level, other, &machine);
    for away in fleet.all_drained().filter(same).cloned().collect::<Vec<_>>() {
        mark::reach(CodePath::DrainedAway);
        let id = ExecutorId(away.executor);
        if is_undrain {
            txn.delete::<pb::DrainedExecutor>(&id);
        } else {
            txn.put(&id, pb::DrainedExecutor { drain: drain as i32, ..away });
        }
    }

    for mut executor in registrations(txn, &machine) {
        executor.set_drain(drain);
        executor.drain_deadline_ms = if is_undrain { 0 } else { txn.time.plus_ms(deadline_ms).0.max(1) };
        if is_undrain && !aside::is_deaf(txn, ExecutorId(executor.id)) {
            aside::mend(&mut executor);
        }
        txn.put(&ExecutorId(executor.id), executor);
    }
    if is_undrain {
        volumes::drain_ended(txn, machine.directory);
    }
    Ok(())
}

/// Takes an executor off the list of the lost, because an operator has decided about it.
fn take_lost(txn: &mut Txn<'_>, id: ExecutorId, drain: ExecutorDrain) -> Option<pb::DrainedExecutor> {
    let v2::LostExecutor { executor, name, address, directory, .. } =
        txn.tables().fleet.lost.get(&id)?.as_ref().clone();
    let machine = pb::DrainedExecutor { executor, name, address, directory, drain: drain.into() };

    txn.delete::<v2::LostExecutor>(&id);
    if drain != ExecutorDrain::Unspecified {
        remember(txn, machine.clone());
    }
    Some(machine)
}

/// All registrations of a machine, in order.
fn registrations(txn: &Txn<'_>, machine: &pb::DrainedExecutor) -> Vec<pb::Executor> {
    let fleet = &txn.tables().fleet;
    let mut likely: Vec<_> = match machine.directory {
        0 => fleet.iter().collect(),
        directory => fleet.with_directory(directory).chain(fleet.with_directory(0)).collect(),
    };
    likely.sort_by_key(|executor| executor.id);

    likely.retain(|&executor| {
        let is_twin = txn.level() < V2_LEVEL || Machine::from(executor).is_twin(machine.into());
        (fleet.has_identity(executor) && executor.directory == machine.directory)
            || (is_twin && is_same(txn.level(), &away(executor), machine))
    });
    likely.into_iter().cloned().collect()
}

/// The record that remembers an executor's drain while the executor is away.
fn away(executor: &pb::Executor) -> pb::DrainedExecutor {
    pb::DrainedExecutor {
        executor: executor.id,
        name: executor.name.clone(),
        address: executor.address.clone(),
        directory: executor.directory,
        drain: executor.drain,
    }
}

/// Whether a drain of one holds for the other. Below feature level 10, it holds for all copies of a directory.
fn is_same(level: u32, one: &pb::DrainedExecutor, other: &pb::DrainedExecutor) -> bool {
    let machine = Machine::from(one);
    one.executor == other.executor
        || machine.is_same(other.into())
        || (level < V2_LEVEL && machine.shares_directory(other.into()))
}

/// Removes an executor as feature level 1 does: its heartbeats are refused, and it is gone when its lease expires.
pub(crate) fn remove_at_once(txn: &mut Txn<'_>, id: ExecutorId) -> Result<(), pb::Refusal> {
    let executor = find(txn, id)?;
    mark::reach_if(executor.removing, CodePath::RemovedTwice);
    handle(txn, id, Event::Removed);
    Ok(())
}

/// Begins the removal of leaving executors that use no slot any more. Their heartbeats are refused from now on, so they stop
/// whatever the cluster may have given up on already, and their leases expire.
pub(crate) fn remove_empty(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let changed =
        |key: &RecordId| matches!(key, RecordId::Task(_) | RecordId::Executor(_) | RecordId::Reservation(_));
    if tables.fleet.leaving.is_empty() || !txn.touched().iter().any(changed) {
        return;
    }

    let empty = |id: &&ExecutorId| tables.jobs.slots.used(**id) == 0;
    for id in tables.fleet.leaving.iter().filter(empty).copied().collect::<Vec<_>>() {
        mark::reach(CodePath::DrainLeft);
        handle(txn, id, Event::Removed);
    }
}

/// Keeps the drain of an executor that is about to be deleted, unless the machine has registered again already.
pub(crate) fn remember_drain(txn: &mut Txn<'_>, id: ExecutorId) {
    let fleet = &txn.tables().fleet;
    let Some(gone) = fleet.get(id).filter(|executor| executor.drain != 0).map(away) else { return };
    if registrations(txn, &gone).iter().any(|executor| executor.id != id.0) {
        mark::reach(CodePath::DrainBackBefore);
        return;
    }

    remember(txn, gone);
}

fn remember(txn: &mut Txn<'_>, gone: pb::DrainedExecutor) {
    txn.put(&ExecutorId(gone.executor), gone);
    let drained = &txn.tables().fleet.drained;
    if drained.len() > DRAINED_EXECUTORS
        && let Some((&first, _)) = drained.get_min()
    {
        txn.delete::<pb::DrainedExecutor>(&first);
    }
}

/// Returns the drain that a registering executor had before, if any. Refuses an executor that an operator has removed.
pub(crate) fn restore_drain(
    txn: &mut Txn<'_>,
    request: &pb::RegisterExecutorRequest,
    has_identity: bool,
) -> Result<ExecutorDrain, pb::Refusal> {
    let returning = pb::DrainedExecutor {
        executor: request.ended_executor,
        name: request.name.clone(),
        address: request.address.clone(),
        directory: request.directory,
        drain: 0,
    };

    let fleet = &txn.tables().fleet;
    // The executor's previous registration may not have expired yet.
    let here = fleet.draining().map(away);
    // A running process keeps its name, so another name belongs to a copy of its directory.
    let may_be_own = |known: &pb::DrainedExecutor| request.ended_executor == 0 || known.name == request.name;
    let known = fleet.all_drained().cloned().chain(here).filter(|known| {
        (has_identity && known.directory == returning.directory && may_be_own(known))
            || is_same(txn.level(), known, &returning)
    });
    let Some(known) = known.max_by_key(|known| known.executor) else { return Ok(ExecutorDrain::Unspecified) };

    let id = known.executor;
    if known.drain() == ExecutorDrain::Leaving {
        mark::reach(CodePath::DrainKeptOut);
        return Err(precondition(format!(
            "executor {} was removed when its id was {id}: run `quorate executor undrain {id}` to let it come back",
            known.name
        )));
    }

    mark::reach(CodePath::DrainComesBack);
    if fleet.drained(ExecutorId(id)).is_some() {
        txn.delete::<pb::DrainedExecutor>(&ExecutorId(id));
    }
    Ok(known.drain())
}

/// Forgets all drains, because the feature level is lowered to one without them.
pub(crate) fn forget_operators(txn: &mut Txn<'_>) {
    let fleet = &txn.tables().fleet;
    let away: Vec<_> = fleet.drained.keys().copied().collect();
    let known = |executor: &&pb::Executor| without_operators((*executor).clone()) != **executor;
    let here: Vec<_> = fleet.iter().filter(known).cloned().collect();

    for id in away {
        txn.delete::<pb::DrainedExecutor>(&id);
    }
    // At the lower level, writing a record strips the fields that the level lacks.
    for executor in here {
        txn.put(&ExecutorId(executor.id), executor);
    }
}
