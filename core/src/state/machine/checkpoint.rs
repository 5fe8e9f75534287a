//! What a state shows of its values to a driver that keeps them in files, and to the node that runs it.

use super::{State, snapshot};
use crate::{
    command::LogCommand,
    level::VALUE_FILES_LEVEL,
    state::store::{
        Freed, Needed, Reach, StoredValues, ValueError, ValueFiles, Values, Version, range::Budget,
    },
    types::Revision,
};
use bytes::{BufMut as _, Bytes};
use core::ops::Range;
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// What each version may add to a checkpoint that does not write it, in bytes: a file lists those of its versions that are freed.
const LISTED_VERSION_BYTES: u64 = 1;

/// A state as what has changed since its last checkpoint.
///
/// Its snapshot is the [`opening`](Self::opening), then each version in the order of the serials, as its
/// [head](Version::snapshot_head) and its value, and then the [`closing`](Self::closing). The versions are those of the
/// [`files`](Self::files), without the [`freed`](Self::freed) ones, and with the [`added`](Self::added) ones.
#[derive(Clone, Copy, Debug)]
pub struct Checkpoint<'state> {
    pub(super) state: &'state State,
}

impl<'state> Checkpoint<'state> {
    const fn values(self) -> &'state Values {
        self.state.values()
    }

    /// The bytes of the snapshot before its versions.
    #[must_use]
    pub fn opening(self) -> Bytes {
        snapshot::opening(self.state)
    }

    /// The bytes of the snapshot after its versions.
    #[must_use]
    pub fn closing(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        snapshot::closing_parts(self.state).for_each(|part| bytes.put(part));
        bytes
    }

    /// About how many bytes it has beside its versions.
    #[must_use]
    pub fn own_bytes(self) -> u64 {
        self.state.checkpoint_bytes()
    }

    /// The files of the last checkpoint.
    #[must_use]
    pub const fn files(self) -> Option<&'state Arc<dyn ValueFiles>> {
        self.values().files()
    }

    /// The versions that those files lack, with their values, in the order of their serials.
    pub fn added(self) -> impl Iterator<Item = &'state (Version, Bytes)> {
        self.values().recent()
    }

    /// The versions that were freed since the last checkpoint began. Some may be in no file.
    pub fn freed(self) -> impl Iterator<Item = Freed> + 'state {
        self.values().freed()
    }

    /// The serial of the oldest change in the history. The versions before it are the keys as they were then.
    #[must_use]
    pub fn first_change(self) -> u64 {
        self.state.contents.user_keys.first_change()
    }

    /// A serial above those of all versions.
    #[must_use]
    pub const fn end(self) -> u64 {
        self.values().next_serial()
    }

    /// The state itself.
    #[must_use]
    pub const fn state(self) -> &'state State {
        self.state
    }

    /// The report that these files have all versions of this checkpoint.
    #[must_use]
    pub fn stored_in(self, files: Arc<dyn ValueFiles>) -> StoredValues {
        self.values().stored_in(files)
    }
}

impl State {
    /// This state as a checkpoint, if its node has asked for one.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Checkpoint<'_>> {
        self.is_sealed.then_some(Checkpoint { state: self })
    }

    /// The files that have the values which are not in memory.
    #[must_use]
    pub const fn value_files(&self) -> Option<&Arc<dyn ValueFiles>> {
        self.values().files()
    }

    /// The versions of the users' keys that have these serials, in order. Looks at all versions.
    #[must_use]
    pub fn versions_in(&self, serials: Range<u64>) -> Vec<Version> {
        let all = self.contents.user_keys.versions();
        let mut versions = Vec::from_iter(all.filter(|version| serials.contains(&version.serial())).cloned());
        versions.sort_by_cached_key(Version::serial);
        versions
    }

    /// The value that a revision gave a user's key, if that version is still kept. May wait for a disk.
    ///
    /// # Errors
    /// The value cannot be read.
    pub fn value_at(&self, key: &[u8], revision: Revision) -> Result<Option<Bytes>, ValueError> {
        self.contents.user_keys.version(key, revision).map(|version| self.values().get(version)).transpose()
    }

    pub(crate) const fn values(&self) -> &Values {
        &self.contents.user_keys.values
    }

    pub(crate) const fn values_mut(&mut self) -> &mut Values {
        &mut self.contents.user_keys.values
    }

    /// A clone that reads values from as far away as this.
    pub(crate) fn reaching(&self, reach: Reach) -> Self {
        let mut state = self.clone();
        state.values_mut().reach = reach;
        state
    }

    /// Begins a checkpoint, and returns the clone that it is made of.
    pub(crate) fn seal(&mut self) -> Self {
        assert!(self.contents.level >= VALUE_FILES_LEVEL, "programs of a lower level read no checkpoint");

        self.values_mut().seal();
        Self { is_sealed: true, ..self.reaching(Reach::Disk) }
    }

    /// The approximate length of a checkpoint without any new version, in bytes.
    pub(crate) fn checkpoint_bytes(&self) -> u64 {
        let versions = self.contents.user_keys.most_versions() as u64;
        self.contents.records.bytes() + self.contents.sessions.bytes() + versions * LISTED_VERSION_BYTES
    }

    /// The versions whose values must be [lent](Values::lend) before this command is applied without a disk. After that, there
    /// may be more.
    pub(crate) fn cold_versions(&self, command: &LogCommand) -> Vec<Needed> {
        if !command.reads_values() || self.value_files().is_none() {
            return Vec::new();
        }
        self.tables.keys.cold_versions(&self.view(), command)
    }

    /// How many keys the newest revision has changed.
    pub(crate) fn last_changes(&self) -> usize {
        self.contents.user_keys.history().since(self.revision()).len()
    }

    /// The answer to the change that was applied last, as it would have been with all values in memory.
    pub(crate) fn answer_again(
        &self,
        request: &pb::KeysRequest,
        cut: &pb::KeysReply,
    ) -> Result<pb::KeysReply, pb::Refusal> {
        self.tables.keys.complete(&self.view(), request, cut, Budget::entry(self.contents.level))
    }
}

/// Why the state has refused a request, if that is for lack of a value. Only a query of the application has another reason to
/// be unavailable. After an entry that is refused like this, the state is no longer that of the other masters.
pub(crate) fn missing_value(reply: &pb::ClientReply) -> Option<&str> {
    let Some(pb::client_reply::Body::Refusal(refusal)) = &reply.body else { return None };
    (refusal.code() == pb::RefusalCode::Unavailable).then_some(&refusal.message)
}
