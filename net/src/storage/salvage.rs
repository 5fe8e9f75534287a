//! Saves what can be saved of a last survivor whose values are damaged, and names the rest.

use super::{
    disk::Disk,
    error::{DiskError, StorageError},
    heir, own,
    snapshots::SnapshotStore,
    survivor::{Survivor, SurvivorError, examine_before},
    values::FileSet,
};
use bytes::Bytes;
use quorate_core::{
    limits::LOST_REVISIONS,
    state::{KeyVersion, RecoveryBlocker, State},
    types::{Index, StorageId},
};
use std::{ops::RangeInclusive, sync::Arc};

/// A directory whose values were all read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Salvage {
    /// Its content, without what is lost.
    pub survivor: Survivor,
    /// The keys whose newest values are lost, in order.
    pub lost_keys: Vec<Bytes>,
    /// How many values are lost, those in the history too. With any, the whole history is given up.
    pub lost_values: usize,
    /// The end of the log, from an entry on whose outcome depends on a lost value.
    pub lost_entries: Option<RangeInclusive<Index>>,
}

/// The versions of a state whose values cannot be read.
fn unreadable(state: &State) -> Result<Vec<KeyVersion>, StorageError> {
    let mut lost = Vec::new();
    for listed in FileSet::of(state).iter().flat_map(|set| &set.files) {
        match listed.check_all() {
            Err(StorageError::Damaged { .. }) => {
                lost.extend(listed.lost(state.versions_in(listed.serials())));
            }
            checked => checked?,
        }
    }
    Ok(lost)
}

impl Salvage {
    /// Like [`examine`](super::survivor::examine), but reads every value, and goes on where one is damaged. Changes nothing.
    ///
    /// # Errors
    /// The log is damaged, or it is not known which keys there are.
    pub fn of(disk: &Arc<dyn Disk>) -> Result<Self, SurvivorError> {
        Self::before(disk, None)
    }

    /// Like [`of`](Self::of), but does not apply the entries from `first_dropped` on. Entries that the
    /// snapshot includes cannot be [dropped](Survivor::dropped).
    ///
    /// # Errors
    /// Like [`of`](Self::of).
    pub fn before(disk: &Arc<dyn Disk>, first_dropped: Option<Index>) -> Result<Self, SurvivorError> {
        let store = SnapshotStore::new(Arc::clone(disk), own::identity(&**disk)?);
        let (mut survivor, lost_entries) = match examine_before(&store, None, first_dropped) {
            Err(SurvivorError::Entry { index, .. }) => examine_before(&store, Some(index), first_dropped)?,
            whole => whole?,
        };

        let lost = unreadable(&survivor.held.state)?;
        let mut lost_keys = Vec::new();
        if !lost.is_empty() || lost_entries.is_some() {
            let skipped = if lost_entries.is_some() { LOST_REVISIONS } else { 1 };
            (survivor.held.state, lost_keys) = survivor.held.state.without_versions(&lost, skipped);
            lost_keys.sort();
        }
        Ok(Self { survivor, lost_keys, lost_values: lost.len(), lost_entries })
    }

    /// Whether anything is lost.
    #[must_use]
    pub fn has_loss(&self) -> bool {
        self.lost_values > 0 || self.lost_entries.is_some()
    }

    /// Like [`Survivor::check`]. A master that is alone already may be recovered to get rid of its loss
    /// or of the end of its log, or to skip revisions.
    ///
    /// # Errors
    /// Why no cluster should go on with this directory.
    pub fn check(&self) -> Result<(), RecoveryBlocker> {
        let survivor = &self.survivor;
        let has_purpose =
            self.has_loss() || !survivor.dropped().is_empty() || survivor.skipped_revisions() > 0;

        match survivor.check() {
            Err(RecoveryBlocker::Alone(_)) if has_purpose => Ok(()),
            checked => checked,
        }
    }

    /// Checks that the disk has room for the new files beside the old ones.
    ///
    /// # Errors
    /// How many bytes they need.
    pub fn check_room(&self, disk: &dyn Disk) -> Result<(), DiskError> {
        heir::check_room(disk, &self.survivor.held.state)
    }

    /// Like [`Survivor::recover`]. The loss is final then.
    ///
    /// # Errors
    /// Like [`Survivor::recover`].
    pub fn recover(
        self,
        disk: &dyn Disk,
        storage: StorageId,
        insist: bool,
    ) -> Result<super::Identity, SurvivorError> {
        let checked = self.check();
        self.survivor.recover_if(checked, disk, storage, insist)
    }
}
