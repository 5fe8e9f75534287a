//! Lets a leader acknowledge the keep-alive of a key lease before it is committed.
//!
//! A holder gives up its lease if a keep-alive takes too long, and on slow disks a commit does. So the leader
//! answers as soon as a quorum has confirmed that it still leads, and writes the renewal afterwards. The lease
//! must then last for its full TTL, whoever leads:
//!
//! * **This leader** proposes all acknowledged renewals before its next expiry. It gives no early answer for a
//!   lease that an expiry in flight may end.
//! * **A later leader** may lack the renewal. For a short TTL that is harmless, because a new leader ends no
//!   lease during its grace period. For a longer one, the leader first commits the record `early-renewals`, which
//!   makes its successor renew every lease. It does so only while commits are slow, so that on healthy hardware
//!   the remaining time of a lease survives a failover.

use crate::{
    limits::{KEY_LEASE_GRACE_MS, RENEWED_LEASES, SLOW_COMMIT, SLOW_COMMIT_MEMORY, piece},
    mark::{self, CodePath},
    state::State,
    types::{ClusterTime, Index, Time},
};
use core::time::Duration;
use quorate_proto::v1::KeyLease;
use std::collections::{BTreeMap, BTreeSet};

/// What a leader remembers about early renewals. Each collection has at most one item for each lease.
#[derive(Clone, Debug, Default)]
pub(crate) struct EarlyRenewals {
    /// Commits count as slow until this time.
    slow_until: Time,
    /// The index from which this leader's log has the record; `None` once its deletion is proposed.
    recorded_from: Option<Index>,
    /// The acknowledged ends of leases that the state does not have yet.
    promised: BTreeMap<i64, ClusterTime>,
    /// The leases whose renewal must still be proposed.
    unproposed: BTreeSet<i64>,
    /// Until this time, renewals are collected for one entry, instead of costing a sync each.
    collects_until: Time,
    /// When the leases end whose grants are not applied yet, by the index of the grant.
    granting: BTreeMap<Index, ClusterTime>,
    /// The time of the last expiry that this leader has tried to propose.
    pub(super) last_expiry: ClusterTime,
}

const fn ttl_ms(lease: &KeyLease) -> u64 {
    lease.ttl.unsigned_abs().saturating_mul(1_000)
}

impl EarlyRenewals {
    /// Takes over whatever earlier leaders may have acknowledged.
    pub(super) fn inherit(&mut self, state: &State) {
        if state.has_early_renewals() {
            mark::reach(CodePath::EarlyRenewalsInherited);
            self.recorded_from = Some(state.index());
            self.unproposed.extend(state.key_leases().map(|lease| lease.id));
        }
    }

    /// Notes how long an entry took from its proposal until it was applied. Returns whether that is slow.
    pub(crate) fn measure_commit(&mut self, now: Time, latency: Duration) -> bool {
        let is_slow = latency >= SLOW_COMMIT;
        if is_slow {
            self.slow_until = now + SLOW_COMMIT_MEMORY;
        }
        is_slow
    }

    /// Whether every later leader would honour a renewal that is missing from its log.
    fn survives_failover(&self, state: &State, lease: Option<&KeyLease>) -> bool {
        self.recorded_from.is_some_and(|index| index <= state.index())
            || lease.is_some_and(|lease| ttl_ms(lease) <= KEY_LEASE_GRACE_MS)
    }

    fn end_of(&self, lease: &KeyLease) -> ClusterTime {
        ClusterTime(lease.ends_ms).max(self.promised.get(&lease.id).copied().unwrap_or_default())
    }

    fn may_be_expiring(&self, lease: &KeyLease) -> bool {
        self.end_of(lease) < self.last_expiry
    }

    /// Whether a keep-alive of this lease can be answered without an entry.
    pub(crate) fn can_answer(&self, state: &State, id: i64) -> bool {
        let lease = state.key_lease(id);
        self.survives_failover(state, lease) && !lease.is_some_and(|lease| self.may_be_expiring(lease))
    }

    /// Renews a lease in memory, and returns its TTL; 0 if it has ended, or may be about to.
    pub(crate) fn renew(&mut self, time: ClusterTime, state: &State, id: i64) -> i64 {
        let Some(lease) = state.key_lease(id).filter(|lease| !self.may_be_expiring(lease)) else { return 0 };
        mark::reach(CodePath::RenewedEarly);
        self.promised.insert(id, time.plus_ms(ttl_ms(lease)));
        self.unproposed.insert(id);
        lease.ttl
    }

    /// The remaining seconds of a lease, if a client can rely on more than the state says.
    pub(crate) fn remaining(&self, time: ClusterTime, state: &State, id: i64) -> Option<i64> {
        let end = self.promised.get(&id).filter(|_| self.survives_failover(state, state.key_lease(id)))?;
        Some((end.0.saturating_sub(time.0) / 1_000).cast_signed())
    }

    /// Forgets a promise when the state has caught up with it, or when the lease has ended.
    pub(super) fn lease_changed(&mut self, state: &State, id: i64) {
        let Some(promised) = self.promised.get(&id) else { return };
        if state.key_lease(id).is_none_or(|lease| lease.ends_ms >= promised.0) {
            self.promised.remove(&id);
            self.unproposed.remove(&id);
        }
    }

    /// Notes that a lease which ends at `end` is granted by the entry at `index`.
    pub(crate) fn grant_proposed(&mut self, state: &State, index: Index, end: ClusterTime) {
        self.granting = self.granting.split_off(&state.index().next());
        self.granting.insert(index, end);
    }

    /// Whether an expiry would end a lease before its holder has heard of the grant. Leases that are really overdue
    /// wait for that only during the grace period.
    pub(super) fn awaits_grant(&self, time: ClusterTime, state: &State) -> bool {
        state.next_key_lease_end().is_some_and(|end| time < end.plus_ms(KEY_LEASE_GRACE_MS))
            && self.granting.range(state.index().next()..).any(|(_, end)| *end < time)
    }

    /// Whether the log has every acknowledged renewal, so that an expiry may follow.
    pub(super) fn are_proposed(&self) -> bool {
        self.unproposed.is_empty()
    }

    /// The fields of the next `RenewKeyLeases`, if one is due. `is_allowed`: no downgrade is pending.
    pub(crate) fn due(&self, now: Time, state: &State, is_allowed: bool) -> Option<(Vec<i64>, bool)> {
        let is_recorded = self.recorded_from.is_some();
        let is_wanted = is_allowed && now < self.slow_until && state.next_key_lease_end().is_some();
        let may_wait = now < self.collects_until && self.unproposed.len() < piece(RENEWED_LEASES);
        if (self.are_proposed() || may_wait) && is_wanted == is_recorded {
            return None;
        }

        let ids = Vec::from_iter(self.unproposed.iter().copied().take(piece(RENEWED_LEASES)));
        // The record goes only with the last of the renewals that depend on it.
        let early = is_wanted || (is_recorded && ids.len() < self.unproposed.len());
        Some((ids, early))
    }

    /// Notes that what was [`due`](Self::due) is in the log at `index`. Further renewals are collected until `next_at`.
    pub(crate) fn proposed(&mut self, ids: &[i64], early: bool, index: Index, next_at: Time) {
        for id in ids {
            self.unproposed.remove(id);
        }
        // An expiry waits for all renewals, so the last of a long list must not be held back.
        self.collects_until = if self.are_proposed() { next_at } else { Time(0) };
        self.recorded_from = early.then(|| self.recorded_from.unwrap_or(index));
    }
}
