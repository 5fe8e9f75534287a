//! Executors whose leases have ended. They are listed by name until they come back, an operator decides about them, or a day is over.

use crate::{
    level::{LOST_ONCE_LEVEL, V2_LEVEL},
    limits::{LOST_EXECUTORS, LOST_LISTED_MS},
    state::jobs::tables::{Txn, machine::Machine},
    types::{ExecutorId, LeaseId},
};
use quorate_proto::{v1 as pb, v2};

/// Lists an executor that is about to be deleted, unless it was drained or has registered again already.
pub(super) fn list(txn: &mut Txn<'_>, id: ExecutorId) {
    let fleet = &txn.tables().fleet;
    let Some(executor) = fleet.get(id).filter(|_| txn.level() >= V2_LEVEL) else { return };

    if is_back(txn, executor) || executor.drain != 0 {
        return;
    }

    let mut lost = v2::LostExecutor::default();
    lost.executor = id.0;
    lost.name.clone_from(&executor.name);
    lost.address.clone_from(&executor.address);
    lost.directory = executor.directory;
    lost.lost_wall_ms = txn.wall_ms;
    lost.listed_until_ms = txn.time.plus_ms(LOST_LISTED_MS).0;
    txn.put(&id, lost);
    forget_old(txn);
}

/// Whether the machine of a lost executor has another registration.
fn is_back(txn: &Txn<'_>, lost: &pb::Executor) -> bool {
    let fleet = &txn.tables().fleet;
    if let Some(identity) = fleet.identities.get(&ExecutorId(lost.id)) {
        // A delayed request of an earlier process looks like a copy that has the original's name.
        let original = fleet.get(ExecutorId(identity.copy_of));
        // A copy gets yet another id if it restarts before it has heard of the first.
        let mut newest =
            fleet.executors.values().rev().take(if identity.copy_of == 0 { 0 } else { LOST_EXECUTORS });
        return fleet.twins(lost).next().is_some()
            || original.is_some_and(|it| it.name == lost.name)
            || newest.any(|it| it.id > lost.id && (&it.name, &it.address) == (&lost.name, &lost.address));
    }
    if lost.directory == 0 {
        // No index finds it then, but a new registration is among the last.
        let mut newest = fleet.executors.values().rev().take(LOST_EXECUTORS);
        return newest.any(|other| other.id != lost.id && other.name == lost.name);
    }

    // One with another name or host has moved, if it came just now. A copy has run beside it for longer.
    // A wrong wall clock can only spoil this list, which is for people.
    let lease_ms =
        txn.shared().leases.get(LeaseId(lost.lease)).map_or(0, |it| it.ttl_ms.saturating_add(it.grace_ms));
    let has_moved = |other: &pb::Executor| {
        other.id > lost.id && txn.wall_ms.saturating_sub(other.registered_wall_ms) <= lease_ms
    };
    // A registration has no directory if it dates from a new cluster's first moments, or from an older executor.
    let mut unknown = fleet.with_directory(0).rev().take(LOST_EXECUTORS);
    let has_unknown_twin =
        txn.level() >= LOST_ONCE_LEVEL && unknown.any(|other| Machine::from(lost).is_same(other.into()));

    has_unknown_twin
        || fleet.with_directory(lost.directory).next_back().is_some_and(has_moved)
        || fleet.twins(lost).next().is_some()
}

/// Takes an executor off the list that comes back, or is replaced, with this registration.
pub(super) fn found(txn: &mut Txn<'_>, new: &pb::RegisterExecutorRequest, has_identity: bool) {
    let machine = Machine::from(new);
    let all = txn.tables().fleet.lost.values().map(AsRef::as_ref);
    let same = all.filter(|&lost: &&v2::LostExecutor| {
        (has_identity && lost.directory == new.directory)
            || machine.is_same(lost.into())
            || machine.replaces(lost.into())
            || (lost.directory == 0 && lost.name == new.name)
    });
    if let Some(lost) = same.max_by_key(|lost| lost.address == new.address) {
        txn.delete::<v2::LostExecutor>(&ExecutorId(lost.executor));
    }
}

/// Forgets those whose time is over, and the oldest of too many.
pub(crate) fn forget_old(txn: &mut Txn<'_>) {
    while let Some(&(until, id)) = txn.tables().fleet.lost_until.get_min()
        && (until <= txn.time || txn.tables().fleet.lost.len() > LOST_EXECUTORS)
    {
        txn.delete::<v2::LostExecutor>(&id);
    }
}

/// Forgets all, because the cluster goes below the feature level that lists them.
pub(crate) fn forget_all(txn: &mut Txn<'_>) {
    for (_, id) in txn.tables().fleet.lost_until.clone() {
        txn.delete::<v2::LostExecutor>(&id);
    }
}
