//! Which options of jobs each executor knows. It says so in its heartbeats, so one that registered before the masters were upgraded
//! need not register again.

use super::handle;
use crate::{
    mark::{self, CodePath},
    state::jobs::{
        states::executor::Event,
        tables::{Tables, Txn},
    },
    types::{ExecutorId, Incarnation},
};
use quorate_proto::{message, v2};

/// Records the level of an executor, and that it is heard. Returns whether that is news.
pub(crate) fn record(txn: &mut Txn<'_>, id: ExecutorId, incarnation: Incarnation, level: u32) -> bool {
    let is_news = txn.tables().is_news(id, level);
    let executor = txn.tables().fleet.get(id).filter(|it| is_news && it.incarnation == incarnation.0);
    let Some(executor) = executor.cloned() else { return false };

    set(txn, id, level);

    // Placement and system jobs look at the executors whose own records an entry has written.
    txn.put(&id, executor);
    mark::reach_when(|| txn.tables().fleet.absences.contains_key(&id), CodePath::AbsentReturns);
    handle(txn, id, Event::Heartbeat);
    true
}

pub(super) fn set(txn: &mut Txn<'_>, id: ExecutorId, level: u32) {
    txn.put(&id, message!(v2::ExecutorLevel { executor: id.0, level: level }));
}

/// Deletes the level and the absence of an executor that is gone.
pub(crate) fn forget(txn: &mut Txn<'_>, id: ExecutorId) {
    if txn.tables().executor_level(id).is_some() {
        handle(txn, id, Event::LevelForgotten);
        txn.delete::<v2::ExecutorLevel>(&id);
    }
}

/// Deletes all levels, because the cluster goes below the feature level that has them.
pub(crate) fn forget_all(txn: &mut Txn<'_>) {
    for id in Vec::from_iter(txn.tables().scheduler.hosts.levels.keys().copied()) {
        forget(txn, id);
    }
}

impl Tables {
    /// Whether a heartbeat with this level is worth an entry.
    pub(crate) fn is_news(&self, id: ExecutorId, level: u32) -> bool {
        self.executor_level(id) != Some(level) || self.fleet.absences.contains_key(&id)
    }

    /// The newest feature level whose options an executor knows, if it has said so.
    pub(crate) fn executor_level(&self, id: ExecutorId) -> Option<u32> {
        self.scheduler.hosts.levels.get(&id).copied()
    }
}
