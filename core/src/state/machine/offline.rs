//! Builds a state outside of any cluster, from what another store holds; and shows its keys to another store.

use super::State;
use crate::{
    command::LogCommand,
    level::KEYS_LEVEL,
    state::store::{KeyLoadError, KeyLoader, Space, Store, ValueError, Version},
    types::Revision,
};
use bytes::Bytes;
use pb::client_reply::Body;
use quorate_proto::{etcd::KeyValue, v1 as pb};
use std::sync::Arc;

impl State {
    /// Applies a command at the next index, with all rights and without a session. No time passes. Only for a state that no
    /// cluster has begun with yet: the command is in no log.
    ///
    /// # Errors
    /// The command's refusal.
    pub fn apply_unlogged(&mut self, command: LogCommand) -> Result<(), pb::Refusal> {
        self.contents.index = self.contents.index.next();

        let master = Arc::new(pb::Caller { master: true, ..Default::default() });
        match self.carry_out(0, Some(master), None, command).reply.body {
            Some(Body::Refusal(refusal)) => Err(refusal),
            _ => Ok(()),
        }
    }

    /// Replaces the users' keys and their history.
    ///
    /// # Errors
    /// A key that Quorate cannot keep.
    ///
    /// # Panics
    /// The feature level has no history of keys.
    pub fn with_keys(mut self, keys: KeyLoader) -> Result<Self, KeyLoadError> {
        assert!(self.contents.level >= KEYS_LEVEL, "keys are loaded with their history");
        self.contents.user_keys = keys.finish()?;
        Ok(self)
    }

    /// The same state without the users' keys and their history. Leases stay.
    #[must_use]
    pub fn without_keys(mut self) -> Self {
        self.contents.user_keys = Store::new(Space::User);
        self.contents.user_keys.keep_history(self.contents.level >= KEYS_LEVEL);
        self
    }

    /// The same state without these versions, whose values are lost: a key is deleted if one is its newest. The whole history
    /// goes, and so many revisions are skipped (one at least), so that watchers list again. Also returns the deleted keys.
    #[must_use]
    pub fn without_versions(mut self, lost: &[Version], skipped: u64) -> (Self, Vec<Bytes>) {
        let store = &mut self.contents.user_keys;
        let newest =
            lost.iter().filter(|it| store.get(it.key()).is_some_and(|live| live.serial() == it.serial()));
        let keys = Vec::from_iter(newest.map(|version| Bytes::copy_from_slice(version.key())));

        for key in &keys {
            store.delete(key);
        }
        store.raise(Revision(store.revision().0.saturating_add(skipped.max(1))));
        (self, keys)
    }

    /// All versions of the users' keys in the order of their revisions, as a [`KeyLoader`] takes them.
    pub fn key_versions(&self) -> impl Iterator<Item = Result<KeyValue, ValueError>> + Send {
        let store = &self.contents.user_keys;
        store.versions_by_revision().map(|version| Ok(version.shown(&[], store.values.get(version)?)))
    }

    /// Whether any key has this lease.
    #[must_use]
    pub fn has_keys_of_lease(&self, lease: i64) -> bool {
        self.contents.user_keys.keys_of(lease).next().is_some()
    }
}
