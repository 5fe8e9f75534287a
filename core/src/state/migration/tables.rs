//! The records of sources and workers, with the indexes that let a decision cost no more than what it changes.

use crate::{
    refuse::not_found,
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Delta, Record, index, replacement, require_own_id, set},
        txn::ApplyTxn,
    },
    types::LeaseId,
};
use core::ops::Bound::{Included, Unbounded};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// The names of a source and of a migration task.
pub(crate) type SubtaskKey = (String, String);

/// A multiset of pairs of names, to be looked up by the first name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pairs(BoxedMap<(String, String), u64>);

impl Pairs {
    /// Adds or removes one occurrence of a pair. Ignores a pair with an empty name, which records use for "none".
    fn count(&mut self, first: &str, second: &str, delta: Delta) {
        if first.is_empty() || second.is_empty() {
            return;
        }

        let pair = (first.to_owned(), second.to_owned());
        let old = self.0.get(&pair).copied().unwrap_or(0);
        debug_assert!(delta == Delta::Add || old > 0, "the pair {pair:?} was counted");
        let new = delta.applied_to(old, 1);
        set(&mut self.0, &pair, Some(new).filter(|new| *new > 0));
    }

    /// The second names that are paired with `first`, in order.
    pub(crate) fn of<'a>(&'a self, first: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        let first = first.to_owned();
        let later = self.0.range((Included((first.clone(), String::new())), Unbounded));
        later.map_while(move |((of, second), _)| (*of == first).then_some(second))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    pub(super) sources: BoxedMap<String, Arc<pb::Source>>,
    pub(super) workers: BoxedMap<String, Arc<pb::Worker>>,
    /// The bounds by source.
    pub(super) bounds: BoxedMap<String, pb::Bound>,
    /// The bounds by worker.
    pub(super) by_worker: BoxedMap<String, pb::WorkerBound>,
    pub(super) subtasks: BoxedMap<SubtaskKey, Arc<pb::Subtask>>,
    pub(super) orders: BoxedMap<SubtaskKey, Arc<v2::Order>>,
    pub(super) passwords: BoxedMap<String, pb::UpstreamPassword>,
    /// After a restore: the lease that must end before any source is bound.
    pub(super) fence: pb::SourceFence,
    /// The workers that are online.
    pub(super) by_lease: BoxedMap<LeaseId, String>,
    /// For each migration task, its sources.
    pub(super) tasks: Pairs,
    /// For each source, the workers that were named to relay it.
    pub(super) relays: Pairs,
    /// For each source, the worker that had it last.
    pub(super) last: Pairs,
    /// For each source, the workers that have its dump.
    pub(super) pins: Pairs,
    /// For each worker, the source whose dump it has.
    pub(super) pinned: Pairs,
    /// For each worker, the source for which it is kept free.
    pub(super) reserved: Pairs,
    /// The unbound sources that any worker may get. After an entry, either this or `free` is empty.
    pub(super) open: BoxedSet<String>,
    /// The workers that may get any source.
    pub(super) free: BoxedSet<String>,
}

impl Tables {
    pub(crate) fn source(&self, name: &str) -> Result<&pb::Source, pb::Refusal> {
        let missing =
            || not_found(format!("source {name:.80}: there is none; `quorate source list` shows all"));
        self.sources.get(name).map(AsRef::as_ref).ok_or_else(missing)
    }

    pub(crate) fn worker(&self, name: &str) -> Result<&pb::Worker, pb::Refusal> {
        let missing =
            || not_found(format!("worker {name:.80}: there is none; `quorate worker list` shows all"));
        self.workers.get(name).map(AsRef::as_ref).ok_or_else(missing)
    }

    /// The password of a source or a subtask; empty if it has none.
    pub(crate) fn password(&self, of: &str) -> String {
        self.passwords.get(of).map(|it| it.password.clone()).unwrap_or_default()
    }

    pub(crate) fn subtasks_of<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a pb::Subtask> + use<'a> {
        let source = source.to_owned();
        let later = self.subtasks.range((Included((source.clone(), String::new())), Unbounded));
        later.map_while(move |((of, _), subtask)| (*of == source).then_some(subtask.as_ref()))
    }

    /// The one source that a worker is tied to, and how, in the words of a refusal. The worker can take no other source.
    pub(crate) fn tie<'a>(&'a self, worker: &'a pb::Worker) -> Option<(&'a String, &'static str)> {
        let name = &worker.name;
        let bound = self.by_worker.get(name).map(|bound| (&bound.source, "is bound to"));
        bound
            .or_else(|| self.reserved.of(name).next().map(|source| (source, "is about to get")))
            .or_else(|| self.pinned.of(name).next().map(|source| (source, "has the dump of")))
            .or_else(|| (!worker.relay.is_empty()).then_some((&worker.relay, "relays")))
    }

    /// The source whose relay a worker is to have.
    pub(crate) fn relayed(&self, worker: &pb::Worker) -> Option<&pb::Source> {
        let bound = self.by_worker.get(&worker.name).and_then(|it| self.bounds.get(&it.source));
        let follows = bound.filter(|it| !it.releasing).and_then(|it| self.sources.get(&it.source));
        self.sources.get(&worker.relay).or_else(|| follows.filter(|it| it.relay_follows)).map(AsRef::as_ref)
    }

    /// The workers that are to relay a source.
    pub(crate) fn relayers<'a>(&'a self, source: &'a pb::Source) -> impl Iterator<Item = &'a pb::Worker> {
        let bound = self.bounds.get(source.name()).filter(|it| source.relay_follows && !it.releasing);
        let names = self.relays.of(source.name()).chain(bound.map(|it| &it.worker));
        names.filter_map(|name| self.workers.get(name)).map(AsRef::as_ref)
    }

    /// Updates whether a source is in `open`, and whether a worker is in `free`. An empty name stands for none.
    fn reconsider(&mut self, source: &String, worker: &String) {
        let is_open = self.sources.contains_key(source)
            && !self.bounds.contains_key(source)
            && self.pins.of(source).next().is_none();
        index(&mut self.open, source.clone(), Delta::add_if(is_open));

        let is_free = self.workers.get(worker).is_some_and(|it| it.lease != 0 && self.tie(it).is_none());
        index(&mut self.free, worker.clone(), Delta::add_if(is_free));
    }
}

/// An entry as this feature's rules see it.
pub(crate) type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Txn<'_> {
    /// Deletes the order for a subtask, if it has one.
    pub(crate) fn withdraw_order(&mut self, key: &SubtaskKey) {
        if self.tables().orders.contains_key(key) {
            self.delete::<v2::Order>(key);
        }
    }

    /// Stores the password of a source or a subtask. An empty password deletes the record.
    pub(crate) fn set_password(&mut self, of: &String, password: String) {
        if password == self.tables().password(of) {
            return;
        }

        if password.is_empty() {
            self.delete::<pb::UpstreamPassword>(of);
        } else {
            self.put(of, pb::UpstreamPassword { password });
        }
    }
}

impl Record for pb::Source {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        set(&mut tables.sources, name, new.map(Arc::new));
        tables.reconsider(name, &String::new());
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.sources.get(name).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name() == name)
    }
}

impl Record for pb::Worker {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        let new = new.map(Arc::new);
        for (worker, delta) in replacement(tables.workers.get(name).cloned(), new.clone()) {
            tables.relays.count(&worker.relay, name, delta);
            tables.last.count(&worker.last_source, name, delta);
            set(
                &mut tables.by_lease,
                &LeaseId(worker.lease),
                (delta == Delta::Add && worker.lease != 0).then(|| name.clone()),
            );
        }

        set(&mut tables.workers, name, new);
        tables.reconsider(&String::new(), name);
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.workers.get(name).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name == *name)
    }
}

impl Record for pb::Bound {
    type Tables = Tables;

    fn changed(tables: &mut Tables, source: &String, new: Option<Self>) {
        let old = tables.bounds.get(source).cloned();
        set(&mut tables.bounds, source, new.clone());
        for (bound, delta) in replacement(old, new) {
            tables.reserved.count(&bound.next, source, delta);
            tables.reconsider(source, &bound.next);
        }
    }

    fn stored(tables: &Tables, source: &String) -> Option<Self> {
        tables.bounds.get(source).cloned()
    }

    fn validate(&self, _: &Tables, source: &String) -> Result<(), String> {
        require_own_id(self.source == *source)
    }
}

impl Record for pb::WorkerBound {
    type Tables = Tables;

    fn changed(tables: &mut Tables, worker: &String, new: Option<Self>) {
        set(&mut tables.by_worker, worker, new);
        tables.reconsider(&String::new(), worker);
    }

    fn stored(tables: &Tables, worker: &String) -> Option<Self> {
        tables.by_worker.get(worker).cloned()
    }
}

impl Record for pb::Subtask {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &SubtaskKey, new: Option<Self>) {
        let (source, task) = key;
        let new = new.map(Arc::new);
        for (subtask, delta) in replacement(tables.subtasks.get(key).cloned(), new.clone()) {
            tables.tasks.count(task, source, delta);
            if !subtask.load_worker.is_empty() {
                tables.pins.count(source, &subtask.load_worker, delta);
                tables.pinned.count(&subtask.load_worker, source, delta);
                tables.reconsider(source, &subtask.load_worker);
            }
        }
        set(&mut tables.subtasks, key, new);
    }

    fn stored(tables: &Tables, key: &SubtaskKey) -> Option<Self> {
        tables.subtasks.get(key).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, (source, task): &SubtaskKey) -> Result<(), String> {
        require_own_id(self.source == *source && self.task == *task)
    }
}

impl Record for v2::Order {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &SubtaskKey, new: Option<Self>) {
        set(&mut tables.orders, key, new.map(Arc::new));
    }

    fn stored(tables: &Tables, key: &SubtaskKey) -> Option<Self> {
        tables.orders.get(key).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, (source, task): &SubtaskKey) -> Result<(), String> {
        require_own_id(self.source == *source && self.task == *task)
    }
}

impl Record for pb::UpstreamPassword {
    type Tables = Tables;

    fn changed(tables: &mut Tables, of: &String, new: Option<Self>) {
        set(&mut tables.passwords, of, new);
    }

    fn stored(tables: &Tables, of: &String) -> Option<Self> {
        tables.passwords.get(of).cloned()
    }
}

impl Record for pb::SourceFence {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.fence = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.fence)
    }
}
