//! Binds sources to migration workers. A *bound* is the record that says which worker has a source.
//!
//! A worker that is tied to a source, by its relay or by a dump, can take no other; every other worker can take any source
//! without a pin. So giving tied workers their own sources first, and then the rest to anybody, binds as many as can be bound.

use super::{
    Notes, subtasks,
    tables::{Tables, Txn},
};
use crate::{refuse::precondition, state::RecordId};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

impl Tables {
    /// Checks that a worker could take a source, supposing that the source had no other worker. The refusal says what prevents
    /// it.
    pub(crate) fn may_take(&self, worker: &str, source: &str) -> Result<(), pb::Refusal> {
        let record = self.worker(worker)?;
        let obstacle = match (self.tie(record), self.pins.of(source).next()) {
            _ if record.lease == 0 => format!("worker {worker} is offline: it must be free"),
            (Some((other, how)), _) if other != source || self.by_worker.contains_key(worker) => {
                format!("worker {worker} {how} source {other}: it must be free")
            }
            (_, Some(loader)) if loader != worker => {
                format!(
                    "source {source} is being loaded from a dump on worker {loader}: it stays there until that is done"
                )
            }
            _ if self.fence.lease != 0 => {
                "the cluster was restored, and waits for the old one's workers to stop".to_owned()
            }
            _ => return Ok(()),
        };
        Err(precondition(obstacle))
    }

    /// The worker that an unbound source prefers, among those that may take it: the one with its dump, then one with its relay
    /// log, then the one that had it last.
    fn favorite(&self, source: &str) -> Option<&String> {
        let last_relay = self.last.of(source).filter(|last| self.relays.of(source).any(|it| it == *last));
        let ranked = self.pins.of(source).chain(last_relay).chain(self.relays.of(source));
        ranked.chain(self.last.of(source)).find(|worker| self.may_take(worker, source).is_ok())
    }

    /// A better worker for a bound source, if one may take it: the source's home, or else a worker with its relay log.
    fn better(&self, bound: &pb::Bound) -> Option<&String> {
        let source = &bound.source;
        let home = &self.sources.get(source).filter(|_| !bound.releasing)?.home;
        let has_relay = self.relays.of(source).any(|it| *it == bound.worker);
        let ranked = [home].into_iter().chain(self.relays.of(source).filter(|_| !has_relay));
        ranked.take_while(|it| **it != bound.worker).find(|worker| self.may_take(worker, source).is_ok())
    }
}

/// Binds a source to a worker, in the records of both. The entry's index is the epoch of the bound.
pub(crate) fn bind(txn: &mut Txn<'_>, source: &String, worker: &String) {
    let epoch = txn.index.0;
    for former in txn.tables().last.of(source).filter(|it| *it != worker).cloned().collect::<Vec<_>>() {
        txn.edit(&former, |it: &mut pb::Worker| it.last_source.clear());
    }
    txn.edit(worker, |it: &mut pb::Worker| it.last_source.clone_from(source));

    txn.put(
        source,
        pb::Bound { source: source.clone(), worker: worker.clone(), epoch, ..Default::default() },
    );
    txn.put(worker, pb::WorkerBound { source: source.clone(), epoch });
}

/// Unbinds a source whose worker is known to have stopped. If another worker was kept free for the source, binds it to that.
pub(crate) fn unbind(txn: &mut Txn<'_>, source: &String) {
    let Some(bound) = txn.tables().bounds.get(source).cloned() else { return };

    txn.delete::<pb::Bound>(source);
    txn.delete::<pb::WorkerBound>(&bound.worker);
    txn.edit(&bound.worker, |it: &mut pb::Worker| _ = it.relay_observed.take_if(|_| it.relay.is_empty()));
    subtasks::forget_reports(txn, source);

    if txn.tables().sources.contains_key(source) && txn.tables().may_take(&bound.next, source).is_ok() {
        bind(txn, source, &bound.next);
    }
}

/// Asks the worker of a source to stop, and keeps the worker `next` free for the source (empty = none). The request is never
/// taken back: the worker may have heard it, and its answer may be on its way.
pub(crate) fn release(txn: &mut Txn<'_>, source: &String, next: &str) {
    txn.edit(source, |it: &mut pb::Bound| {
        it.releasing = true;
        next.clone_into(&mut it.next);
    });
}

/// Binds all sources that can be bound. None could be before this entry, so only the records that it has touched are looked at.
pub(crate) fn fill(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    if tables.fence.lease != 0 || tables.sources.is_empty() {
        return;
    }

    let mut sources = BTreeSet::new();
    let mut workers = Vec::new();
    for key in txn.touched() {
        match key {
            RecordId::Source(name) | RecordId::Bound(name) | RecordId::Subtask((name, _)) => {
                sources.insert(name);
            }
            RecordId::Worker(name) | RecordId::WorkerBound(name) => workers.push(name),
            RecordId::SourceFence => sources.extend(tables.sources.keys()),
            _ => {}
        }
    }
    for worker in workers.into_iter().filter_map(|name| tables.workers.get(name)) {
        sources.insert(tables.tie(worker).map_or(&worker.last_source, |(source, _)| source));
    }
    sources.retain(|it| tables.sources.contains_key(*it) && !tables.bounds.contains_key(*it));

    // First, each source goes to the worker that it prefers.
    for source in sources.into_iter().cloned().collect::<Vec<_>>() {
        if let Some(worker) = txn.tables().favorite(&source).cloned() {
            bind(txn, &source, &worker);
        }
    }

    // Then any free worker gets any source without a pin.
    while let Some((source, worker)) = txn.tables().open.get_min().zip(txn.tables().free.get_min()) {
        let source = source.clone();
        let worker = worker.clone();
        bind(txn, &source, &worker);
    }
}

/// Moves a source to the worker that an operator names, and makes that worker its home.
pub(crate) fn transfer(txn: &mut Txn<'_>, pb::TransferSource { name, worker }: &pb::TransferSource) -> Notes {
    let tables = txn.tables();
    tables.source(name)?;
    let bound = tables.bounds.get(name).cloned();
    let note = match &bound {
        Some(it) if it.worker == *worker && !it.releasing => {
            format!("source {name} is bound to {worker} already")
        }
        _ => {
            tables.may_take(worker, name)?;
            move_to(txn, name, worker)
        }
    };

    txn.edit(name, |it: &mut pb::Source| it.home.clone_from(worker));
    Ok(vec![note])
}

/// Binds a source to a worker: at once if it is unbound, otherwise when its present worker has stopped. Returns the note.
fn move_to(txn: &mut Txn<'_>, source: &String, worker: &String) -> String {
    let Some(from) = txn.tables().bounds.get(source).map(|it| it.worker.clone()) else {
        bind(txn, source, worker);
        return format!("source {source} is bound to {worker}");
    };
    release(txn, source, worker);
    format!("source {source} goes to {worker} when {from} has stopped")
}

/// Moves up to `limit` sources to better workers. This happens only on request, because a move interrupts the subtasks.
pub(crate) fn rebalance(txn: &mut Txn<'_>, limit: usize) -> Vec<String> {
    let bounds = txn.tables().bounds.clone();
    let mut notes = Vec::new();
    for bound in bounds.values() {
        if notes.len() < limit
            && let Some(worker) = txn.tables().better(bound).cloned()
        {
            notes.push(move_to(txn, &bound.source, &worker));
        }
    }

    if notes.is_empty() {
        notes.push("no source has a better worker that is free".to_owned());
    }
    notes
}
