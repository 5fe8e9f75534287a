//! Executors whose leases have ended. They are listed by name until they come back, an operator decides about them, or a day is over.

use crate::{
    level::V2_LEVEL,
    limits::{LOST_EXECUTORS, LOST_LISTED_MS},
    state::jobs::tables::Txn,
    types::ExecutorId,
};
use quorate_proto::{v1 as pb, v2};

/// Lists an executor that is about to be deleted, unless it was drained or has registered again already.
pub(super) fn list(txn: &mut Txn<'_>, id: ExecutorId) {
    let fleet = &txn.tables().fleet;
    let Some(executor) = fleet.get(id).filter(|_| txn.level() >= V2_LEVEL) else { return };

    let is_namesake = |other: &pb::Executor| other.id != id.0 && other.name == executor.name;
    let is_back = match executor.directory {
        // No index finds it then, but a new registration is among the last.
        0 => fleet.executors.values().rev().take(LOST_EXECUTORS).any(|other| is_namesake(other)),
        directory => fleet.with_directory(directory).any(is_namesake),
    };
    if is_back || executor.drain != 0 {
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

/// An executor registers. A machine that was installed anew has only its name left.
pub(super) fn found(txn: &mut Txn<'_>, name: &str, directory: u64) {
    let namesakes = txn.tables().fleet.lost.values().filter(|lost| lost.name == name);
    if let Some(lost) = namesakes.max_by_key(|lost| lost.directory == directory) {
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
