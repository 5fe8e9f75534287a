//! Decides whose data a cluster begins with. Nothing here does any IO.
//!
//! The newest log wins, as in Raft. But members of an etcd may have diverged, so a member gives up its data only for data that
//! has all of it. A single member that refuses keeps the cluster from beginning.

use quorate_core::{
    contract::LogPosition,
    state::{Pages, State},
};
use quorate_etcd_files::directory::Content;
use quorate_proto::{
    etcd::{KeyValue, RangeRequest},
    v1 as pb,
};
use std::collections::BTreeSet;

/// The term of a log that a restore has written. The first leader has a higher one.
const RESTORED_TERM: u64 = 1;
/// So much of a key is shown.
const SHOWN_BYTES: usize = 200;

/// What a member does about the offers of the others. A number is the place of one among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Keep,
    Take(usize),
    /// The offers cannot be of one history.
    Conflict(usize),
    /// The member's data is a backup, which the other has not got.
    RestoredAlone(usize),
}

/// Whether the log began with a backup: an entry makes one revision at most, so it cannot have made all of these.
fn is_of_backup(offer: &pb::TakeoverOffer) -> bool {
    offer.revision.saturating_sub(1) > offer.index
}

/// Compares offers as Raft compares logs. At the same entry two states may still differ in what no client sees, such as the salt
/// of a password; then the higher id of the cluster wins. Each other member comes with its offer, if it has answered.
pub(super) fn choose(
    own: &pb::TakeoverOffer,
    others: &[(&pb::TakeoverMember, Option<pb::TakeoverOffer>)],
) -> Choice {
    let end = |offer: &pb::TakeoverOffer| (offer.term, offer.index);
    let mut best = own;
    let mut choice = Choice::Keep;

    for (place, (_, other)) in others.iter().enumerate() {
        let Some(other) = other else { continue };
        let has_other_keys = own.revision != other.revision;
        let is_restored =
            (own.term == RESTORED_TERM && own.revision > 1) || (is_of_backup(own) && !is_of_backup(other));

        if own.etcd_cluster != other.etcd_cluster || (end(own) == end(other) && has_other_keys) {
            return Choice::Conflict(place);
        }
        if is_restored && has_other_keys {
            return Choice::RestoredAlone(place);
        }
        if (end(other), other.cluster) > (end(best), best.cluster) {
            best = other;
            choice = Choice::Take(place);
        }
    }

    // Only the newest log is sure to have every committed entry. But a member that it has removed or moved may never answer.
    let waits = others.iter().any(|(member, offer)| offer.is_none() && best.members.contains(member));
    if waits { Choice::Keep } else { choice }
}

/// What a member of the etcd has by itself.
#[derive(Clone, Debug)]
pub struct Witness {
    pub(super) last: LogPosition,
    /// With its whole log.
    pub(super) state: State,
    /// With the entries that it knows to be committed.
    pub(super) committed: State,
}

impl From<Content> for Witness {
    fn from(content: Content) -> Self {
        Self { last: content.last, state: content.state, committed: content.committed }
    }
}

impl Witness {
    /// Checks that the state of a newer offer has all that this member has.
    pub(super) fn check(&self, offer: &pb::TakeoverOffer, newer: &State) -> Result<(), Difference> {
        // One leader has written both logs, so this one is the beginning of the other. A later leader may have replaced its end.
        let has_same_leader = offer.term == self.last.term.0;
        continues(if has_same_leader { &self.state } else { &self.committed }, newer)?;

        if has_same_leader && offer.index == self.last.index.0 {
            same_users(&self.state, newer)?;
        }
        Ok(())
    }
}

/// The first thing in which two members differ.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Difference {
    /// The revision of the older data, and the lower one of the newer data.
    #[error("one has reached revision {0}, and the other only {1}")]
    Revision(i64, i64),
    /// A key, at a revision.
    #[error("the key `{0}` differs at revision {1}")]
    Key(String, i64),
    /// A lease.
    #[error("both have keys of the lease {0:x}, and only one has that lease")]
    Lease(i64),
    /// Users or roles.
    #[error("their users or roles differ")]
    Users,
    /// Why a value was not read.
    #[error("they cannot be compared: {0}")]
    Unreadable(String),
}

/// Checks that the keys of `newer` can have come from those of `older`.
///
/// # Errors
/// The first difference.
pub fn continues(older: &State, newer: &State) -> Result<(), Difference> {
    let revision = older.revision().signed();
    if newer.revision() < older.revision() {
        return Err(Difference::Revision(revision, newer.revision().signed()));
    }

    let compacted = newer.key_status().compacted.signed();
    let mut pages = [keys_at(older, revision), keys_at(newer, revision.max(compacted))];
    let [old, new] = pages.each_mut().map(|pages| pages.flat_map(|page| page.kvs));
    let differing =
        if compacted <= revision { first_unequal(old, new) } else { first_unexplained(old, new, revision) };

    if let Some(error) = pages.iter_mut().find_map(|pages| pages.next_encoded().err()) {
        return Err(Difference::Unreadable(error.to_string()));
    }
    if let Some(KeyValue { key, .. }) = differing {
        return Err(Difference::Key(key[..key.len().min(SHOWN_BYTES)].escape_ascii().to_string(), revision));
    }

    let kept = BTreeSet::from_iter(newer.key_leases().map(|lease| lease.id));
    let lost =
        older.key_leases().find(|lease| !kept.contains(&lease.id) && newer.has_keys_of_lease(lease.id));
    lost.map_or(Ok(()), |lease| Err(Difference::Lease(lease.id)))
}

/// Checks that two states give the same rights. Passwords are left out: etcd 3.4 hashes them at each member, with its own salt.
///
/// # Errors
/// They do not.
pub fn same_users(one: &State, other: &State) -> Result<(), Difference> {
    let [one, other] = [one, other].map(|state| {
        let access = state.access();
        let users = Vec::from_iter(access.users().map(|user| (&user.name, &user.roles)));
        let roles = Vec::from_iter(access.roles().map(|role| (&role.name, &role.permissions)));
        (access.settings().enabled, users, roles)
    });
    if one == other { Ok(()) } else { Err(Difference::Users) }
}

fn keys_at(state: &State, revision: i64) -> Pages {
    let pages = state.pages(RangeRequest { revision, ..RangeRequest::prefix("") });
    pages.expect("the revision is neither compacted nor in the future")
}

fn first_unequal(
    mut one: impl Iterator<Item = KeyValue>,
    mut other: impl Iterator<Item = KeyValue>,
) -> Option<KeyValue> {
    loop {
        let pair = [one.next(), other.next()];
        if pair[0] != pair[1] || pair[0].is_none() {
            return pair.into_iter().flatten().min_by_key(|item| item.key.clone());
        }
    }
}

/// The first of the later keys whose revisions contradict the keys at an earlier revision. What was deleted between leaves no trace.
fn first_unexplained(
    earlier: impl Iterator<Item = KeyValue>,
    later: impl Iterator<Item = KeyValue>,
    revision: i64,
) -> Option<KeyValue> {
    let mut earlier = earlier.fuse();

    later.filter(|item| item.create_revision <= revision).find(|item| {
        match earlier.find(|old| old.key >= item.key) {
            Some(old) if item.mod_revision > revision => {
                old.key != item.key || old.create_revision != item.create_revision
            }
            old => old.as_ref() != Some(item),
        }
    })
}
