//! What a rule may change while one entry is applied. Records are written only here.

use super::{
    RecordId,
    records::{Record, Stamp},
    shared::{Contents, SharedTables, View, alarms::WHOLE_CLUSTER, compat::operator_alarm},
    store::{Store, Version},
};
use crate::{
    key_error::KeyError,
    trace::ClusterEvent,
    types::{ClusterTime, ExecutorId, Index, LeaseId, Revision},
};
use pb::lease::Holder;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// What an entry leaves behind, besides the state.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The records that were put or deleted.
    pub(crate) touched: BTreeSet<RecordId>,
    /// See [`ApplyTxn::touched_count`].
    touched_count: usize,
    /// Events for the log that operators read.
    pub(crate) events: Vec<ClusterEvent>,
    /// Records that their feature must look at again before the entry ends.
    dirty: BTreeSet<RecordId>,
    /// See [`ApplyTxn::cannot_apply`].
    pub(crate) blocker: Option<String>,
}

/// The state while one entry is applied. Nothing is rolled back, so a rule checks all it needs before it writes.
///
/// A feature is handed an `ApplyTxn<()>`, which writes shared records, and narrows it with [`with`](ApplyTxn::with). Its rules
/// get the result, which writes only the feature's own records.
pub(crate) struct ApplyTxn<'a, T = ()> {
    /// The entry's index.
    pub(crate) index: Index,
    /// Cluster time.
    pub(crate) time: ClusterTime,
    /// Unix milliseconds, only shown to people.
    pub(crate) wall_ms: u64,
    /// The revision of the users' keys before the entry.
    revision: Revision,
    contents: &'a mut Contents,
    shared: &'a mut SharedTables,
    effects: &'a mut Effects,
    tables: T,
}

impl<'a> ApplyTxn<'a> {
    /// Begins the entry whose index and time `contents` has.
    pub(crate) const fn new(
        contents: &'a mut Contents,
        shared: &'a mut SharedTables,
        effects: &'a mut Effects,
        wall_ms: u64,
    ) -> Self {
        let revision = contents.user_keys.revision();
        Self {
            index: contents.index,
            time: contents.time,
            wall_ms,
            revision,
            contents,
            shared,
            effects,
            tables: (),
        }
    }

    /// Narrows the transaction to the tables of one feature.
    pub(crate) const fn with<'b, T>(&'b mut self, tables: &'b mut T) -> ApplyTxn<'b, &'b mut T> {
        self.reborrow(tables)
    }

    /// Level, counters, stores and sessions. Records must be written with [`put`](Self::put), so that the tables follow.
    pub(crate) const fn contents_mut(&mut self) -> &mut Contents {
        self.contents
    }

    /// Puts a shared record.
    pub(crate) fn put<R: Record<Tables = SharedTables>>(&mut self, id: &R::Id, record: R) {
        let record = record.written_in(self.shared, id, &self.stamp());
        self.store(R::key(id), Some(&record.encoded()));
        R::changed(self.shared, id, Some(record));
    }

    /// Deletes a shared record, if it exists.
    pub(crate) fn delete<R: Record<Tables = SharedTables>>(&mut self, id: &R::Id) {
        self.store(R::key(id), None);
        R::changed(self.shared, id, None);
    }
}

impl<T> ApplyTxn<'_, &mut T> {
    /// The feature's own tables. They change only through [`put`](Self::put) and [`delete`](Self::delete).
    pub(crate) const fn tables(&self) -> &T {
        self.tables
    }

    /// Puts a record of the feature.
    pub(crate) fn put<R: Record<Tables = T>>(&mut self, id: &R::Id, record: R) {
        let record = record.written_in(self.tables, id, &self.stamp());
        self.store(R::key(id), Some(&record.encoded()));
        R::changed(self.tables, id, Some(record));
    }

    /// Deletes a record of the feature, if it exists.
    pub(crate) fn delete<R: Record<Tables = T>>(&mut self, id: &R::Id) {
        self.store(R::key(id), None);
        R::changed(self.tables, id, None);
    }

    /// Changes a record, if it exists. The record is written only if it differs afterwards.
    pub(crate) fn edit<R: Record<Tables = T> + Clone>(&mut self, id: &R::Id, change: impl FnOnce(&mut R)) {
        let Some(old) = R::stored(self.tables, id) else { return };
        let mut new = old.clone();
        change(&mut new);

        if new != old {
            self.put(id, new);
        }
    }
}

impl<T> ApplyTxn<'_, T> {
    /// The feature level.
    pub(crate) const fn level(&self) -> u32 {
        self.contents.level
    }

    pub(crate) const fn view(&self) -> View<'_> {
        View::new(self.contents, self.shared)
    }

    pub(crate) const fn shared(&self) -> &SharedTables {
        self.shared
    }

    pub(crate) const fn user_keys(&self) -> &Store {
        &self.contents.user_keys
    }

    /// The users' keys. Call [`admit_keys`](Self::admit_keys) before making them larger.
    pub(crate) const fn user_keys_mut(&mut self) -> &mut Store {
        &mut self.contents.user_keys
    }

    /// The versions of the users' keys that this entry has made so far, from feature level 5 on.
    pub(crate) fn changed_keys(&self) -> impl Iterator<Item = &Version> {
        self.user_keys().history().since(self.revision.next()).map(|change| &change.version)
    }

    /// The records that this entry has put or deleted so far.
    pub(crate) const fn touched(&self) -> &BTreeSet<RecordId> {
        &self.effects.touched
    }

    /// How many of the touched records are of kinds that [predate level 10](RecordId::predates_level_10).
    pub(crate) const fn touched_count(&self) -> usize {
        self.effects.touched_count
    }

    /// Records that their feature must look at again before the entry ends.
    pub(crate) const fn dirty(&self) -> &BTreeSet<RecordId> {
        &self.effects.dirty
    }

    pub(crate) const fn dirty_mut(&mut self) -> &mut BTreeSet<RecordId> {
        &mut self.effects.dirty
    }

    pub(crate) const fn stamp(&self) -> Stamp<'_> {
        Stamp { index: self.index, wall_ms: self.wall_ms, level: self.level(), touched: self.touched() }
    }

    /// Adds an event to the log that operators read.
    pub(crate) fn trace(&mut self, event: ClusterEvent) {
        self.effects.events.push(event);
    }

    /// Says why this program cannot apply the entry, although others can. The state must not be used afterwards.
    pub(crate) fn cannot_apply(&mut self, why: String) {
        self.effects.blocker = Some(why);
    }

    /// Assigns an id to an executor. The counter is in the header of snapshots, and not in a record.
    pub(crate) const fn next_executor_id(&mut self) -> ExecutorId {
        let counters = &mut self.contents.counters;
        counters.executors = counters.executors.saturating_add(1);
        ExecutorId(counters.executors)
    }

    /// Grants a lease. The leader keeps its time, and the holder's feature is told when it has expired.
    pub(crate) fn grant_lease(&mut self, ttl_ms: u64, grace_ms: u64, holder: Holder) -> LeaseId {
        let id = LeaseId(self.contents.counters.leases.saturating_add(1));
        self.contents.counters.leases = id.0;
        debug_assert!(self.shared.leases.get(id).is_none(), "the id of lease {id} is new");

        self.reborrow(()).put(&id, pb::Lease { id: id.0, ttl_ms, grace_ms, holder: Some(holder) });
        id
    }

    /// Deletes a lease, and the record of its owner.
    pub(crate) fn release_lease(&mut self, id: LeaseId) {
        let mut txn = self.reborrow(());
        txn.delete::<pb::Lease>(&id);

        if txn.shared.owners.get(id).is_some() {
            txn.delete::<pb::Owner>(&id);
        }
    }

    /// Refuses a growth of the users' keys that would exceed their quota, and raises the quota's alarm. From then on it refuses
    /// every growth, until the alarm is disarmed.
    pub(crate) fn admit_keys(&mut self, growth: u64) -> Result<(), pb::Refusal> {
        let tables = self.shared();
        let store = self.user_keys();
        let quota = tables.key_limits.quota_bytes;

        if tables.alarms.of_quota().next().is_none() {
            // The first sum is never less than the second, and needs no search.
            let fits = |bytes: u64| bytes + growth <= quota;
            if quota == 0 || fits(store.bytes() + store.history().bytes()) || fits(store.bytes_in_use()) {
                return Ok(());
            }

            let remedy =
                "delete and compact, or raise it with `quorate kv limits`; then run `quorate alarm disarm`";
            self.raise_quota_alarm(format!(
                "the keys and their history have reached the quota of {quota} bytes: {remedy}"
            ));
        }
        Err(KeyError::NoSpace.into())
    }

    fn raise_quota_alarm(&mut self, message: String) {
        let kind = pb::AlarmKind::Quota.into();
        let alarm = pb::Alarm { kind, message, raised_wall_ms: self.wall_ms, ..Default::default() };
        self.reborrow(()).put(&WHOLE_CLUSTER, alarm);
    }

    pub(crate) fn raise_operator_alarm(&mut self) {
        let alarm = pb::Alarm { raised_wall_ms: self.wall_ms, ..operator_alarm(None) };
        self.reborrow(()).put(&WHOLE_CLUSTER, alarm);
    }

    pub(crate) fn disarm_quota_alarm(&mut self) {
        self.reborrow(()).delete::<pb::Alarm>(&WHOLE_CLUSTER);
    }

    pub(crate) fn set_key_limits(&mut self, limits: pb::KeyLimits) {
        self.reborrow(()).put(&(), limits);
    }

    /// Writes a record's bytes to the system store, or deletes them.
    fn store(&mut self, key: RecordId, value: Option<&[u8]>) {
        match value {
            Some(value) => self.contents.records.put(&key.bytes(), value),
            None => _ = self.contents.records.delete(&key.bytes()),
        }

        let is_counted = key.predates_level_10();
        if self.effects.touched.insert(key) && is_counted {
            self.effects.touched_count += 1;
        }
    }

    /// The same transaction, on other tables.
    const fn reborrow<U>(&mut self, tables: U) -> ApplyTxn<'_, U> {
        let Self { index, time, wall_ms, revision, .. } = *self;
        ApplyTxn {
            index,
            time,
            wall_ms,
            revision,
            contents: self.contents,
            shared: self.shared,
            effects: self.effects,
            tables,
        }
    }
}
