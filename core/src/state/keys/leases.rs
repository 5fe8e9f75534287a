//! The leases of keys. A keep-alive moves the lease's end in cluster time by an entry, which many share, and an entry's time
//! decides what has expired. So the remaining time outlives a leader, and the order of the log settles every race of a keep-alive
//! with an expiry. A leader may acknowledge a keep-alive before its entry: see `lead/early_renewals.rs`.

use super::{Tables, Txn};
use crate::{
    key_error::KeyError,
    level::EARLY_RENEWALS_LEVEL,
    limits::{EXPIRED_KEYS, KEY_LEASE_TTL, KEY_LEASES, piece},
    mark::{self, CodePath},
    refuse::exhausted,
    state::{
        hash::{Kind, digest},
        records::{Record, require_own_id},
    },
    types::ClusterTime,
};
use imbl::{OrdMap, OrdSet};
use pb::keys_reply::Answer;
use quorate_proto::{
    etcd::{LeaseGrantRequest, LeaseTimeToLiveResponse},
    v1 as pb, v2,
};

/// Leases by id, and by their end.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    by_id: OrdMap<i64, pb::KeyLease>,
    by_end: OrdSet<(ClusterTime, i64)>,
}

impl Table {
    pub(crate) fn get(&self, id: i64) -> Option<&pb::KeyLease> {
        self.by_id.get(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &pb::KeyLease> {
        self.by_id.values()
    }

    /// The end and the id of the lease that ends first.
    pub(crate) fn next(&self) -> Option<(ClusterTime, i64)> {
        self.by_end.get_min().copied()
    }
}

impl Record for pb::KeyLease {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &i64, new: Option<Self>) {
        let table = &mut tables.leases;
        let old = match new {
            Some(lease) => table.by_id.insert(*id, lease),
            None => table.by_id.remove(id),
        };
        if let Some(old) = old {
            table.by_end.remove(&(ClusterTime(old.ends_ms), *id));
        }
        table.by_end.extend(new.map(|new| (ClusterTime(new.ends_ms), *id)));
    }

    fn stored(tables: &Tables, id: &i64) -> Option<Self> {
        tables.leases.get(*id).copied()
    }

    fn validate(&self, _: &Tables, id: &i64) -> Result<(), String> {
        require_own_id(self.id == *id)
    }
}

impl Record for v2::EarlyRenewals {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.early_renewals = new;
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.early_renewals
    }
}

/// Grants a lease with the id that the client asks for, or with a new one if it asks for 0.
pub(crate) fn grant(txn: &mut Txn<'_>, request: LeaseGrantRequest) -> Result<Answer, pb::Refusal> {
    let leases = &txn.tables().leases;
    if leases.get(request.id).is_some() {
        return Err(KeyError::LeaseExists.into());
    }
    if leases.len() >= KEY_LEASES {
        return Err(exhausted(format!(
            "there are {KEY_LEASES} leases: that is the limit; let keys share them"
        )));
    }

    // Pseudo-random, to avoid collisions with ids that clients choose, and with those of another cluster.
    let drawn =
        (0..).map(|step| digest(Kind::LeaseId, &[txn.index.0, txn.wall_ms, step], &[]) as i64 & i64::MAX);
    let id = core::iter::once(request.id).chain(drawn).find(|id| *id != 0 && leases.get(*id).is_none());
    let id = id.unwrap_or_default();
    Ok(answer(id, start(txn, id, request.ttl.max(KEY_LEASE_TTL.0))))
}

/// Renews a lease, and returns its TTL; 0 if there is none. An overdue lease that still exists is renewed as well, because nobody
/// has seen its keys go.
fn renew_one(txn: &mut Txn<'_>, id: i64) -> i64 {
    let Some(&lease) = txn.tables().leases.get(id) else { return 0 };
    mark::reach_if(lease.ends_ms < txn.time.0, CodePath::KeyLeaseRescued);
    start(txn, id, lease.ttl)
}

pub(crate) fn keep_alive(txn: &mut Txn<'_>, id: i64) -> Answer {
    answer(id, renew_one(txn, id))
}

pub(crate) fn renew(txn: &mut Txn<'_>, ids: &[i64]) -> Answer {
    Answer::Renewed(pb::RenewedLeases { ttls: ids.iter().map(|id| renew_one(txn, *id)).collect() })
}

/// Applies the renewals that a leader has already acknowledged.
pub(crate) fn renew_for_leader(txn: &mut Txn<'_>, ids: &[i64], early: bool) {
    for &id in ids {
        renew_one(txn, id);
    }
    set_early_renewals(txn, early && txn.level() >= EARLY_RENEWALS_LEVEL);
}

pub(crate) fn set_early_renewals(txn: &mut Txn<'_>, early: bool) {
    match (txn.tables().early_renewals, early) {
        (None, true) => txn.put(&(), v2::EarlyRenewals::default()),
        (Some(_), false) => txn.delete::<v2::EarlyRenewals>(&()),
        (None, false) | (Some(_), true) => {}
    }
}

/// Puts a lease that ends `ttl` seconds from now. Returns `ttl`.
fn start(txn: &mut Txn<'_>, id: i64, ttl: i64) -> i64 {
    let ends_ms = txn.time.plus_ms(ttl.unsigned_abs().saturating_mul(1_000)).0;
    txn.put(&id, pb::KeyLease { id, ttl, ends_ms });
    ttl
}

fn answer(id: i64, ttl: i64) -> Answer {
    Answer::Lease(LeaseTimeToLiveResponse { id, ttl, granted_ttl: ttl, ..Default::default() })
}

pub(crate) fn revoke(txn: &mut Txn<'_>, id: i64) -> Result<(), KeyError> {
    txn.tables().leases.get(id).ok_or(KeyError::LeaseNotFound)?;
    end(txn, id);
    Ok(())
}

/// Deletes a lease, and all its keys in one revision. Returns the number of keys.
fn end(txn: &mut Txn<'_>, id: i64) -> usize {
    let store = txn.user_keys_mut();
    let revision = store.revision().next();
    let keys: Vec<_> = store.keys_of(id).cloned().collect();
    for key in &keys {
        store.delete_at(revision, key);
    }

    txn.delete::<pb::KeyLease>(&id);
    keys.len()
}

/// Ends the leases whose time has passed, as many as one entry takes.
pub(crate) fn expire(txn: &mut Txn<'_>) {
    let mut deleted = 0;
    while deleted < piece(EXPIRED_KEYS)
        && let Some((ends, id)) = txn.tables().leases.next()
        && ends < txn.time
    {
        mark::reach(CodePath::KeyLeaseExpired);
        deleted += 1 + end(txn, id);
    }
}

/// Renews all leases in a restore, because the old cluster may have renewed any of them.
pub(crate) fn renew_all(txn: &mut Txn<'_>) {
    for lease in txn.tables().leases.clone().iter() {
        start(txn, lease.id, lease.ttl);
    }
}
