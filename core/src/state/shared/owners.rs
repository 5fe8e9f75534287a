//! Who has opened each session, and registered each executor.

use super::SharedTables;
use crate::{
    state::{
        boxed::BoxedMap,
        records::{Delta, Record, replacement, set},
    },
    types::LeaseId,
};
use quorate_proto::v1 as pb;

/// How many sessions and executors one user or one address has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holdings {
    pub(crate) sessions: u64,
    pub(crate) executors: u64,
}

/// The owners of leases, and what each user and each address holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    by_lease: BoxedMap<LeaseId, pb::Owner>,
    by_user: BoxedMap<String, Holdings>,
    by_address: BoxedMap<String, Holdings>,
}

impl Table {
    pub(crate) fn get(&self, lease: LeaseId) -> Option<&pb::Owner> {
        self.by_lease.get(&lease)
    }

    /// The leases that have an owner.
    pub(crate) fn leases(&self) -> Vec<LeaseId> {
        self.by_lease.keys().copied().collect()
    }

    /// The user who owns a lease, unless its owner is known only by an address.
    pub(crate) fn user_of(&self, lease: LeaseId) -> Option<&str> {
        Some(self.by_lease.get(&lease)?.user.as_str()).filter(|user| !user.is_empty())
    }

    pub(crate) fn of_user(&self, user: &str) -> Holdings {
        self.by_user.get(user).copied().unwrap_or_default()
    }

    pub(crate) fn of_address(&self, address: &str) -> Holdings {
        self.by_address.get(address).copied().unwrap_or_default()
    }

    fn count(&mut self, owner: &pb::Owner, delta: Delta) {
        for (counts, name) in [(&mut self.by_user, &owner.user), (&mut self.by_address, &owner.address)] {
            let mut held = counts.get(name).copied().unwrap_or_default();
            let count = if owner.of_executor { &mut held.executors } else { &mut held.sessions };
            debug_assert!(delta == Delta::Add || *count > 0, "an owner that is removed was counted");

            *count = delta.applied_to(*count, 1);
            set(counts, name, Some(held).filter(|held| *held != Holdings::default()));
        }
    }
}

impl Record for pb::Owner {
    type Tables = SharedTables;

    fn changed(tables: &mut SharedTables, lease: &LeaseId, new: Option<Self>) {
        let table = &mut tables.owners;
        let old = table.by_lease.remove(lease);

        for (owner, delta) in replacement(old.as_ref(), new.as_ref()) {
            table.count(owner, delta);
        }
        set(&mut table.by_lease, lease, new);
    }

    fn stored(tables: &SharedTables, lease: &LeaseId) -> Option<Self> {
        tables.owners.get(*lease).cloned()
    }
}
