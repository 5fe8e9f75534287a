//! The key-value store, which exists twice: for the users' keys, and for Quorate's own records.
//!
//! It has two views of the same [`Version`]s: by key (`tree`), and by revision (`history`). What it keeps is always a **base**,
//! the keys as they were before the oldest change, and all changes since then. A snapshot has just these two.
//!
//! The values of the users' keys are apart from their versions (`values`), so that they can leave memory.
//!
//! The history of the users' keys is replicated. That of the records is each master's own: it is short, and in no hash or
//! snapshot.

mod history;
mod load;
mod pages;
pub(crate) mod range;
mod recent;
mod span;
#[cfg(test)]
mod tests;
mod tree;
pub(crate) mod txn;
mod values;
mod version;

pub(crate) use history::{Change, History};
pub use load::{KeyLoadError, KeyLoader};
pub use pages::Pages;
pub(crate) use span::{End, Span};
pub use values::{Freed, Reach, StoredValues, ValueError, ValueFiles};
pub(crate) use values::{Needed, Values};
pub(crate) use version::Numbers;
pub use version::Version;

use crate::{
    limits::{FRAME_HISTORY, FRAME_HISTORY_BYTES, FRAME_PREFIX, SHOWN_KEY_BYTES},
    state::hash::{Kind, Sum, digest},
    types::Revision,
};
use bytes::Bytes;
use imbl::OrdSet;
use std::collections::BTreeSet;
use tree::{Slot, Tree};
use version::Tally;

/// Names one of the two stores: the user store, or the system store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Space {
    /// The users' keys.
    User,
    /// Quorate's own records.
    System,
}

impl Space {
    /// The prefix that clients see in front of this store's keys.
    pub(crate) const fn prefix(self) -> &'static [u8] {
        match self {
            Self::User => b"",
            Self::System => FRAME_PREFIX,
        }
    }
}

/// The beginning of a key, for a message.
fn shown_key(key: &[u8]) -> String {
    key[..key.len().min(SHOWN_KEY_BYTES)].escape_ascii().to_string()
}

/// The numbers of the version that a put makes of a key's live one.
fn numbers_after(old: Option<&Version>, revision: Revision, lease: i64) -> Numbers {
    let (created, puts) = old.map(Version::numbers).map_or((revision, 0), |old| (old.created, old.puts));
    Numbers { created, revision, puts: puts.saturating_add(1), lease }
}

/// The keys of one space, with their history. Cloning it takes constant time.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    space: Space,
    keys: Tree,
    history: History,
    pub(crate) values: Values,
    /// False below feature level 5: a version is freed when it is replaced.
    keeps_history: bool,
    /// The live keys that have a lease, by their leases.
    leased: OrdSet<(i64, Bytes)>,
    /// The sum of the digests of the live keys.
    sum: Sum,
    /// The sum of the digests of the versions that only the history keeps.
    replaced: Sum,
    /// The size of the live keys in a snapshot, in bytes.
    bytes: u64,
}

impl Store {
    /// An empty store.
    pub(crate) fn new(space: Space) -> Self {
        Self::at(space, Revision(0))
    }

    /// An empty store at a revision, to be filled with [`restore`](Self::restore).
    pub(crate) fn at(space: Space, revision: Revision) -> Self {
        Self {
            space,
            keys: Tree::default(),
            history: History::after(revision),
            values: Values::new(space),
            keeps_history: false,
            leased: OrdSet::new(),
            sum: Sum::default(),
            replaced: Sum::default(),
            bytes: 0,
        }
    }

    /// The revision of the last change.
    pub(crate) const fn revision(&self) -> Revision {
        self.history.revision
    }

    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    /// Raises the revision to this one. Nobody knows what happened in between, so the history begins again.
    pub(crate) fn raise(&mut self, revision: Revision) {
        if revision > self.revision() {
            self.forget_history();
            self.history = History::after(revision);
        }
    }

    /// Turns the history on or off. Either way, the changes so far are forgotten.
    pub(crate) fn keep_history(&mut self, keeps: bool) {
        self.forget_history();
        self.keeps_history = keeps;
        // etcd's clients take 0 for "no revision".
        if keeps && self.space == Space::User {
            self.history.revision = self.revision().max(Revision(1));
        }
    }

    fn forget_history(&mut self) {
        while self.free_oldest() {}
        self.history = History::after(self.revision());
    }

    /// Number of keys.
    pub(crate) const fn len(&self) -> usize {
        self.keys.live()
    }

    /// The size of the live keys in a snapshot, in bytes.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The size of the live keys and of the history that is not compacted, in bytes.
    pub(crate) fn bytes_in_use(&self) -> u64 {
        self.bytes + self.history.bytes_in_use()
    }

    /// The sum of the digests of all live keys.
    pub(crate) const fn sum(&self) -> Sum {
        self.sum
    }

    /// A digest that is equal for stores with equal histories.
    pub(crate) fn history_digest(&self) -> u128 {
        digest(Kind::History, &self.history.bounds(), &[&self.replaced.0.to_le_bytes()])
    }

    /// The current version of a key, unless the key is deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Version> {
        self.keys.get(key).map(|slot| &slot.newest).filter(|it| it.is_live())
    }

    /// The keys from this one on, in order.
    pub(crate) fn from<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = &'a Version> + use<'a> {
        self.keys.from(start).map(|slot| &slot.newest).filter(|it| it.is_live())
    }

    /// All keys, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Version> {
        self.from(&[])
    }

    /// The slots of all keys in a span, deleted keys included.
    fn slots<'a>(&'a self, span: &Span) -> impl Iterator<Item = &'a Slot> {
        let (one, many) = match span.end {
            End::Single => (self.keys.get(&span.start), Default::default()),
            End::Before(_) | End::Open => (None, self.keys.from(&span.start)),
        };
        one.into_iter().chain(many.take_while(|slot| span.reaches(slot.newest.key())))
    }

    /// The keys of a lease, in order.
    pub(crate) fn keys_of(&self, lease: i64) -> impl Iterator<Item = &Bytes> {
        self.leased.range((lease, Bytes::new())..).take_while(move |it| it.0 == lease).map(|it| &it.1)
    }

    /// The first key of a lease, from `from` on.
    pub(crate) fn key_of_lease(&self, lease: i64, from: Bytes) -> Option<&Bytes> {
        self.leased.get_next(&(lease, from)).filter(|it| it.0 == lease).map(|it| &it.1)
    }

    /// Whether any key has a lease.
    pub(crate) fn has_leased_keys(&self) -> bool {
        !self.leased.is_empty()
    }

    /// Sets a key to a copy of a value, in a revision of its own.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        let revision = self.revision().next();
        self.change(key, |old, values| Some(values.add(key, value, numbers_after(old, revision, 0))));
    }

    /// Deletes a key, in a revision of its own. Returns false if there was no such key; the revision then stays.
    pub(crate) fn delete(&mut self, key: &[u8]) -> bool {
        self.delete_at(self.revision().next(), key).is_some()
    }

    /// Sets a key, as a part of this revision. Returns what it held.
    pub(crate) fn put_at(
        &mut self,
        revision: Revision,
        key: &[u8],
        value: &Bytes,
        lease: i64,
    ) -> Option<Version> {
        self.change(key, |old, values| {
            Some(values.add_shared(key, value, numbers_after(old, revision, lease)))
        })
    }

    /// Deletes a key, as a part of this revision. Returns what it held.
    pub(crate) fn delete_at(&mut self, revision: Revision, key: &[u8]) -> Option<Version> {
        self.change(key, |old, values| old.map(|_| values.add(key, &[], Numbers::tombstone(revision))))
    }

    /// Gives a key the version that `make` derives from its live one, and keeps hash and history in step. Returns the version
    /// that was replaced. Changes nothing if `make` returns `None`.
    fn change(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<&Version>, &mut Values) -> Option<Version>,
    ) -> Option<Version> {
        let keeps = self.keeps_history;
        let (old, new) = self.keys.edit(key, |slot| {
            let old = slot.as_ref().map(|slot| &slot.newest).filter(|it| it.is_live()).cloned();
            let new = make(old.as_ref(), &mut self.values)?;
            if let Some(replaced) = slot.take_if(|_| !keeps) {
                self.values.release(&replaced.newest);
            }

            if keeps || new.is_live() {
                Slot::push(slot, new.clone());
            } else {
                self.values.release(&new);
            }
            Some((old, new))
        })?;

        let replaced = self.account(old.as_ref(), Some(&new));
        self.history.revision = self.revision().max(new.revision());
        if keeps {
            self.replaced.add(replaced);
            self.history.push(new, old.clone());
        } else {
            self.forget_history();
        }

        while self.space == Space::System
            && (self.history.len() > FRAME_HISTORY || self.history.bytes() > FRAME_HISTORY_BYTES)
        {
            self.free_oldest();
        }
        old
    }

    /// Keeps sum, size and leases in step with the live keys. Returns the digest of the old version, or 0.
    fn account(&mut self, old: Option<&Version>, new: Option<&Version>) -> u128 {
        let attached = |lease, version: &Version| (lease, Bytes::copy_from_slice(version.key()));
        let mut replaced = 0;

        if let Some(old) = old {
            let Tally { is_live, lease, bytes, digest } = old.tally();
            replaced = digest;
            if is_live {
                self.bytes -= bytes;
                self.sum.take(replaced);
            }
            if is_live && lease != 0 {
                self.leased.remove(&attached(lease, old));
            }
        }

        if let Some(new) = new
            && let Tally { is_live: true, lease, bytes, digest } = new.tally()
        {
            self.bytes += bytes;
            self.sum.add(digest);
            if lease != 0 {
                self.leased.insert(attached(lease, new));
            }
        }
        replaced
    }

    /// Gives up the history before a revision, and frees at most `most` of the changes that were given up.
    pub(crate) fn compact(&mut self, revision: Revision, most: usize) {
        self.history.compacted = self.history.compacted.max(revision.min(self.revision()));
        for _ in 0..most {
            if !self.history.has_garbage() {
                break;
            }
            self.free_oldest();
        }
    }

    /// Frees at most `most` versions that nobody can read, also those that the compacted revision itself has replaced. Its changes
    /// stay for watches. Returns whether there were any.
    pub(crate) fn free_compacted(&mut self, most: usize) -> bool {
        if self.history.has_garbage() {
            self.compact(self.history.compacted, most);
            return true;
        }

        let stripped = self.history.strip(most);
        stripped.iter().for_each(|previous| self.free_previous(previous));
        !stripped.is_empty()
    }

    /// Frees the changes up to the last deletion that lacks its previous version: programs below feature level 10 read none.
    pub(crate) fn free_stripped(&mut self) {
        let compacted =
            self.history.since(Revision(0)).take_while(|it| it.version.revision() <= self.history.compacted);
        let last = compacted.enumerate().filter(|(_, it)| it.is_stripped() && !it.version.is_live()).last();
        for _ in 0..last.map_or(0, |(place, _)| place + 1) {
            self.free_oldest();
        }
    }

    fn free_previous(&mut self, previous: &Version) {
        self.replaced.take(previous.digest());
        self.values.release(previous);
        self.keys.edit(previous.key(), Slot::pop_oldest);
    }

    /// Makes the oldest change a part of the base. Returns false if there is none.
    fn free_oldest(&mut self) -> bool {
        let Some(Change { version, previous, .. }) = self.history.pop_oldest() else { return false };
        if let Some(previous) = previous {
            self.free_previous(&previous);
        }

        // The base has no tombstones.
        if !version.is_live() {
            self.keys.edit(version.key(), Slot::pop_oldest);
            self.values.release(&version);
        }
        true
    }

    /// The store as it was at a revision. `None`: the history does not reach back to it.
    pub(crate) fn rewound(mut self, revision: Revision) -> Option<Self> {
        if revision.next() < self.history.complete_from || revision > self.revision() {
            return None;
        }

        let later = self.history.since(revision.next()).len();
        for _ in 0..later {
            let undone = self.history.pop_newest().filter(|change| !change.is_stripped())?;
            self.keys.edit(undone.version.key(), Slot::pop_newest);
            self.account(Some(&undone.version), undone.previous.as_ref());
            self.replaced.take(undone.previous.as_ref().map_or(0, Version::digest));
            self.values.release(&undone.version);
        }

        self.history.revision = revision;
        self.history.compacted = Revision(self.history.complete_from.0.saturating_sub(1));
        Some(self)
    }

    /// Sets or deletes keys with the revisions that another store gave them. The history begins again after them.
    pub(crate) fn import<'a>(
        &mut self,
        revision: Revision,
        versions: impl Iterator<Item = (&'a [u8], &'a [u8], Numbers)>,
    ) {
        self.keep_history(false);
        self.raise(revision);
        for (key, value, numbers) in versions {
            self.change(key, |_, values| Some(values.add(key, value, numbers)));
        }
        self.keep_history(true);
    }

    /// The keys as they were before the oldest change.
    pub(crate) fn base(&self) -> impl Iterator<Item = &Version> {
        let first = self.history.ends().map_or(Revision(u64::MAX), |(oldest, _)| oldest);
        // Some changes of that revision may have been freed, and are part of the base already.
        let changes = self.history.since(first).map(|it| &it.version).take_while(|it| it.revision() == first);
        let changed: BTreeSet<&[u8]> = changes.map(Version::key).collect();

        let oldest = self.keys.from(&[]).filter_map(|slot| slot.versions().next());
        oldest.filter(move |it| {
            it.revision() < first || (it.revision() == first && !changed.contains(it.key()))
        })
    }

    /// A key with a version that is too large for programs that know no large requests. Reads all versions that are kept.
    pub(crate) fn first_large_key(&self) -> Option<&[u8]> {
        /// What the numbers of a version may add.
        const NUMBERS_BYTES: usize = 1024;

        let is_large = |it: &&Version| {
            it.key().len() + it.value_bytes() + NUMBERS_BYTES > crate::limits::SMALL_ENTRY_BYTES
        };
        self.versions().find(is_large).map(Version::key)
    }

    /// The version that a revision made of a key, if it is still kept.
    pub(crate) fn version(&self, key: &[u8], revision: Revision) -> Option<&Version> {
        self.keys.get(key)?.at(revision).filter(|version| version.revision() == revision)
    }

    /// An upper bound of the number of versions that are kept.
    pub(crate) fn most_versions(&self) -> usize {
        self.len() + 2 * self.history.len()
    }

    /// The serial of the oldest change. All versions before it are the base.
    pub(crate) fn first_change(&self) -> u64 {
        let oldest = self.history.since(Revision(0)).next();
        oldest.map_or_else(|| self.values.next_serial(), |change| change.version.serial())
    }

    /// All versions that are kept, by their keys.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Version> {
        self.keys.from(&[]).flat_map(Slot::versions)
    }

    /// All versions that are kept, in the order of their revisions: the base, and then the changes.
    pub(crate) fn versions_by_revision(&self) -> impl Iterator<Item = &Version> + Send {
        let mut base = Vec::from_iter(self.base());
        base.sort_by_key(|version| version.revision());
        base.into_iter().chain(self.history.since(Revision(0)).map(|change| &change.version))
    }

    /// Whether the revisions of a version from a snapshot are possible in this store.
    fn is_plausible(&self, version: &Version) -> bool {
        let Numbers { created, revision, .. } = version.numbers();
        revision <= self.revision() && (!version.is_live() || (Revision(1)..=revision).contains(&created))
    }

    /// Restores a key of the base from a snapshot. Returns false if the key exists already, or there can be no such version.
    pub(crate) fn restore(&mut self, version: Version) -> bool {
        let fits =
            version.is_live() && self.is_plausible(&version) && version.revision() <= self.history.compacted;

        let restored = fits
            && self.keys.edit(version.key(), |slot| {
                slot.is_none().then(|| Slot::push(slot, version.clone())).is_some()
            });
        if restored {
            self.account(None, Some(&version));
        }
        restored
    }

    /// Restores where the history begins; call it before any key is restored. Returns false if it cannot begin there.
    pub(crate) fn restore_history(&mut self, compacted: Revision, complete_from: Revision) -> bool {
        self.history.compacted = compacted;
        self.history.complete_from = complete_from;
        compacted <= self.revision() && complete_from <= compacted.next()
    }

    /// Restores the next change. Returns false if it cannot follow the changes before it.
    pub(crate) fn restore_change(&mut self, version: Version) -> bool {
        let newest = self.keys.get(version.key()).map(|slot| &slot.newest);
        let may_be_stripped = version.revision() <= self.history.compacted
            && version.revision().next() >= self.history.complete_from;
        let fits = self.is_plausible(&version)
            && self.history.ends().is_none_or(|(_, last)| last <= version.revision())
            && newest.is_none_or(|newest| newest.revision() < version.revision())
            && (version.is_live() || newest.map_or(may_be_stripped, Version::is_live));

        if fits {
            self.change(version.key(), |_, _| Some(version.clone()));
        }
        fits
    }

    /// The sum of the digests of the keys at a revision, computed from them. Takes time.
    pub(crate) fn sum_at(&self, revision: Revision) -> Sum {
        let mut sum = Sum::default();
        for version in self.keys.from(&[]).filter_map(|slot| slot.at(revision)) {
            sum.add(version.digest());
        }
        sum
    }

    /// Whether tree, history, values, sizes and leases agree. For oracles: takes time.
    pub(crate) fn is_consistent(&self) -> bool {
        let kept: u64 = self.versions().map(Version::bytes).sum();
        let leased = self.iter().map(|it| (it.numbers().lease, it.key())).filter(|it| it.0 != 0);
        kept == self.bytes + self.history.bytes()
            && self.values.matches(self.versions())
            && leased.collect::<BTreeSet<_>>().into_iter().eq(self.leased.iter().map(|it| (it.0, &it.1[..])))
    }
}
