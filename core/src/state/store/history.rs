//! The changes of one space, in their order. Watches read nothing else.

use super::Version;
use crate::types::Revision;
use imbl::Vector;

/// One put or deletion.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) version: Version,
    /// What the key held before.
    pub(crate) previous: Option<Version>,
    /// The running total of the bytes that changes have made obsolete.
    obsolete: u64,
}

impl Change {
    /// Whether a defragmentation has freed what the key held before.
    pub(super) fn is_stripped(&self) -> bool {
        self.previous.is_none() && self.version.numbers().puts != 1
    }

    /// The size of the versions that go with this change: the previous one, and a tombstone.
    fn bytes(&self) -> u64 {
        let tombstone = if self.version.is_live() { 0 } else { self.version.bytes() };
        tombstone + self.previous.as_ref().map_or(0, Version::bytes)
    }
}

/// The changes of one store that are not freed yet, the oldest first. Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The newest revision.
    pub(crate) revision: Revision,
    /// The oldest revision that clients may ask for. Earlier changes are freed piece by piece.
    pub(crate) compacted: Revision,
    /// The first revision of which no change was freed.
    pub(crate) complete_from: Revision,
    changes: Vector<Change>,
    /// The running total of obsolete bytes at the last change that was freed.
    freed: u64,
    /// The running total of obsolete bytes at the newest change.
    obsolete: u64,
    /// The obsolete bytes between those two that were freed ahead of their changes.
    stripped: u64,
}

impl History {
    /// A history that begins after this revision.
    pub(super) fn after(revision: Revision) -> Self {
        Self { revision, compacted: revision, complete_from: revision.next(), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    /// The position of the first change for which `is_before` is false, by binary search.
    fn place_of(&self, is_before: impl Fn(&Change) -> bool) -> usize {
        use core::cmp::Ordering::{Greater, Less};
        let (Ok(place) | Err(place)) =
            self.changes.binary_search_by(|it| if is_before(it) { Less } else { Greater });
        place
    }

    /// The changes from a revision on.
    pub(crate) fn since(&self, revision: Revision) -> impl ExactSizeIterator<Item = &Change> {
        self.since_change(revision, 0)
    }

    /// The changes from a revision on, without the first `skipped` of them.
    pub(crate) fn since_change(
        &self,
        revision: Revision,
        skipped: usize,
    ) -> impl ExactSizeIterator<Item = &Change> {
        let first = self.place_of(|it| it.version.revision() < revision) + skipped;
        (first..self.len()).map(|place| &self.changes[place])
    }

    /// Numbers that differ between any two states of one history.
    pub(crate) fn bounds(&self) -> [u64; 5] {
        [self.revision.0, self.compacted.0, self.complete_from.0, self.len() as u64, self.bytes()]
    }

    /// Appends a change. It makes the previous version obsolete; a tombstone is obsolete from the start.
    pub(super) fn push(&mut self, version: Version, previous: Option<Version>) {
        let change = Change { version, previous, obsolete: 0 };
        self.obsolete += change.bytes();
        self.changes.push_back(Change { obsolete: self.obsolete, ..change });
    }

    /// The revisions of the oldest and of the newest change.
    pub(crate) fn ends(&self) -> Option<(Revision, Revision)> {
        Some((self.changes.front()?.version.revision(), self.changes.back()?.version.revision()))
    }

    /// Whether compacted changes wait to be freed. Those of the compacted revision itself stay: a watch may begin there.
    pub(crate) fn has_garbage(&self) -> bool {
        self.ends().is_some_and(|(oldest, _)| oldest < self.compacted)
    }

    /// Removes the oldest change, whose revision then counts as compacted.
    pub(super) fn pop_oldest(&mut self) -> Option<Change> {
        let change = self.changes.pop_front()?;

        debug_assert!(self.freed <= change.obsolete, "the running total of obsolete bytes never falls");
        self.stripped -= change.obsolete - self.freed - change.bytes();
        self.freed = change.obsolete;
        self.compacted = self.compacted.max(change.version.revision());
        self.complete_from = change.version.revision().next();
        Some(change)
    }

    /// Takes at most `most` previous versions out of the changes of the compacted revision, which must be the oldest.
    pub(super) fn strip(&mut self, most: usize) -> Vec<Version> {
        let own =
            self.changes.iter().enumerate().take_while(|(_, it)| it.version.revision() == self.compacted);
        let places =
            Vec::from_iter(own.filter(|(_, it)| it.previous.is_some()).map(|(place, _)| place).take(most));

        let taken =
            Vec::from_iter(places.into_iter().filter_map(|place| self.changes[place].previous.take()));
        self.stripped += taken.iter().map(Version::bytes).sum::<u64>();
        taken
    }

    /// Removes the newest change, to undo it.
    pub(super) fn pop_newest(&mut self) -> Option<Change> {
        let change = self.changes.pop_back();
        self.obsolete = self.changes.back().map_or(self.freed, |last| last.obsolete);
        change
    }

    /// The size of the versions that only the history keeps.
    pub(crate) const fn bytes(&self) -> u64 {
        self.obsolete - self.freed - self.stripped
    }

    /// The part of [`bytes`](Self::bytes) that is not compacted.
    pub(super) fn bytes_in_use(&self) -> u64 {
        let last = self.place_of(|it| it.version.revision() <= self.compacted).checked_sub(1);
        self.obsolete - last.map_or(self.freed, |place| self.changes[place].obsolete)
    }

    /// The revision at which to compact, so that at most `bytes` of history are left.
    pub(crate) fn leaving(&self, bytes: u64) -> Revision {
        let enough = self.freed + self.stripped + self.bytes().saturating_sub(bytes);
        let last = self.changes.get(self.place_of(|it| it.obsolete < enough));
        last.map_or(self.revision, |it| it.version.revision().next().min(self.revision))
    }
}
