//! The snapshots that are checkpoints: their values are in [files of their own](crate::storage::values).

use super::{SAVED, SnapshotStore, file_name, undecodable};
use crate::{
    shared::rt::lock,
    storage::{
        error::{DiskError, StorageError},
        values::{CheckpointFile, Import, Listed, Outgoing, is_checkpoint, write_values},
    },
};
use bytes::Bytes;
use quorate_core::{
    contract::LogPosition,
    state::{Checkpoint, Members, State, StoredValues},
};
use std::{
    collections::{BTreeSet, btree_map::Entry},
    iter,
};

/// What a snapshot file is.
pub(super) enum Found {
    Removed,
    /// It has the whole state.
    Whole,
    Checkpoint(CheckpointFile),
}

impl SnapshotStore {
    /// Saves a checkpoint durably. Peers will be sent it in chunks of `chunk_bytes`. Returns false if `wanted` has said no.
    /// Otherwise [`take_stored`](Self::take_stored) has the report for its node.
    ///
    /// # Errors
    /// An error of the disk. The older snapshots are then unchanged, and there is no new one.
    pub fn save_checkpoint(
        &self,
        at: LogPosition,
        checkpoint: Checkpoint<'_>,
        chunk_bytes: usize,
        wanted: impl FnMut() -> bool,
    ) -> Result<bool, StorageError> {
        let _one = lock(&self.saving);

        let purges = self.values.begin_round(at.index)?;
        if purges && let Some(newest) = self.newest()? {
            // The older snapshot makes room for this one.
            self.remove_older(newest)?;
        }

        let aside = format!("{}{SAVED}", file_name(at));
        let saved = self.write_checkpoint(at, &aside, checkpoint, chunk_bytes, wanted);
        let saved = saved.inspect_err(|error| self.values.fail_round(error.to_string()));
        let Some(stored) = self.give_room(saved, &aside)? else { return Ok(false) };

        // A peer may be receiving an older snapshot. If it still does, the node waits with the next round.
        if purges && core::mem::take(&mut *lock(&self.outgoing)).is_empty() {
            self.remove_older(at)?;
            self.values.end_round(checkpoint, &self.value_files(at)?)?;
            self.sweep()?;
        }
        self.inner().stored = Some(stored);
        Ok(true)
    }

    /// What the checkpoint has stored that was saved last, once.
    #[must_use]
    pub fn take_stored(&self) -> Option<StoredValues> {
        self.inner().stored.take()
    }

    /// Writes the value files of a checkpoint, and then its snapshot file by way of the temporary file `aside`.
    pub(super) fn write_checkpoint(
        &self,
        at: LogPosition,
        aside: &str,
        checkpoint: Checkpoint<'_>,
        chunk_bytes: usize,
        wanted: impl FnMut() -> bool,
    ) -> Result<Option<StoredValues>, StorageError> {
        let Some(files) = write_values(&self.values, checkpoint, wanted)? else { return Ok(None) };
        let content = CheckpointFile::new(checkpoint, files, chunk_bytes);
        let is_repeated = self.list()?.contains(&at);

        let mut writer = self.begin(at, aside)?;
        content.encode().try_for_each(|chunk| self.append(aside, &mut writer, &chunk))?;
        self.publish(at, aside, writer)?;

        // An older snapshot goes with the next but one. If nothing changes, that has the same position as this one.
        let mut has_surplus = self.has_surplus(at, &content.files)?;
        if has_surplus && is_repeated {
            self.remove_older(at)?;
            has_surplus = false;
        }
        Ok(Some(checkpoint.stored_in(content.file_set(has_surplus))))
    }

    fn older(&self, at: LogPosition) -> Result<Vec<LogPosition>, DiskError> {
        let mut all = self.list()?;
        all.retain(|other| other.index < at.index);
        Ok(all)
    }

    /// Whether the snapshots before this checkpoint keep more than a full value file from being removed.
    fn has_surplus(&self, at: LogPosition, files: &[Listed]) -> Result<bool, StorageError> {
        let own = BTreeSet::from_iter(files.iter().map(Listed::number));

        let mut bytes = 0;
        for older in self.older(at)? {
            bytes += match self.peek_unless_damaged(older)? {
                Found::Removed => 0,
                Found::Whole => self.disk.size(&file_name(older)).unwrap_or(0),
                Found::Checkpoint(other) => other
                    .files
                    .iter()
                    .filter(|listed| !own.contains(&listed.number()))
                    .map(Listed::bytes)
                    .sum(),
            };
        }
        Ok(bytes > self.values.memory.file_bytes())
    }

    fn remove_older(&self, at: LogPosition) -> Result<(), StorageError> {
        let mut publishing = lock(&self.publishing);
        for older in self.older(at)? {
            self.remove(older, &mut publishing)?;
        }
        self.disk.sync_dir()?;

        drop(publishing);
        self.sweep().map(drop)
    }

    /// Removes the value files that no checkpoint lists and no state reads from. Returns whether some are only kept for a state,
    /// so that another sweep is due later.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn sweep(&self) -> Result<bool, StorageError> {
        let _publishing = lock(&self.publishing);
        if !self.values.has_files()? {
            return Ok(self.values.sweep(&BTreeSet::new())?);
        }

        let mut listed = BTreeSet::new();
        for at in self.list()? {
            if let Found::Checkpoint(checkpoint) = self.peek_unless_damaged(at)? {
                listed.extend(checkpoint.files.iter().map(Listed::number));
            }
        }
        Ok(self.values.sweep(&listed)?)
    }

    /// The value files that a snapshot lists, if it is a checkpoint and intact.
    pub(in crate::storage) fn value_files(&self, at: LogPosition) -> Result<Vec<Listed>, StorageError> {
        Ok(match self.peek_unless_damaged(at)? {
            Found::Checkpoint(checkpoint) => checkpoint.files,
            Found::Removed | Found::Whole => Vec::new(),
        })
    }

    /// The names of the value files that the newest intact snapshot lists.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn newest_value_files(&self) -> Result<Vec<String>, StorageError> {
        let files = self.newest()?.map(|at| self.value_files(at)).transpose()?;
        Ok(files.iter().flatten().map(Listed::name).collect())
    }

    /// The members in the newest checkpoint that can be read.
    pub(crate) fn last_members(&self) -> Option<Members> {
        self.list().ok()?.into_iter().rev().find_map(|at| match self.find(at, true) {
            Ok(Found::Checkpoint(checkpoint)) => checkpoint.members(),
            Ok(Found::Removed | Found::Whole) | Err(_) => None,
        })
    }

    /// Reads only the manifest. No start can use a damaged snapshot, so that counts as removed.
    fn peek_unless_damaged(&self, at: LogPosition) -> Result<Found, StorageError> {
        match self.find(at, false) {
            Err(StorageError::Damaged { .. }) => Ok(Found::Removed),
            found => found,
        }
    }

    /// Reads a snapshot file if it is a checkpoint: all of it, or without `whole` only its manifest.
    pub(super) fn find(&self, at: LogPosition, whole: bool) -> Result<Found, StorageError> {
        let file = file_name(at);
        let read = |offset, length| self.disk.read(&file, offset, length);
        let Some(mut reader) = self.present(at, self.reader(at, &file, read))? else {
            return Ok(Found::Removed);
        };
        let first = match self.present(at, reader.chunk())? {
            None => return Ok(Found::Removed),
            Some(Some(first)) if is_checkpoint(&first) => first,
            Some(_) => return Ok(Found::Whole),
        };

        let mut failure = None;
        let rest = iter::from_fn(|| reader.chunk().map_err(|error| failure = Some(error)).ok()?);
        let decoded = CheckpointFile::decode(&self.values, &mut iter::once(first).chain(rest), whole);
        match failure {
            Some(error) => self.present(at, Err::<(), _>(error)).map(|_| Found::Removed),
            None => decoded.map(Found::Checkpoint).map_err(|error| undecodable(at, &error)),
        }
    }

    /// The state of a checkpoint. It reads its values from this directory's files.
    pub(super) fn load_checkpoint(
        &self,
        at: LogPosition,
        checkpoint: &CheckpointFile,
    ) -> Result<State, StorageError> {
        if let Some(level) = State::newer(checkpoint.opening()) {
            return Err(StorageError::TooNew { file: file_name(at), level });
        }

        let has_surplus = self.has_surplus(at, &checkpoint.files)?;
        checkpoint.load(has_surplus)?.map_err(|error| undecodable(at, &error))
    }

    /// Decodes a whole snapshot. If this store keeps values in files, they are moved there; where there is no room for that, they
    /// stay in memory.
    pub(super) fn import(
        &self,
        at: LogPosition,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<State, StorageError> {
        // An interrupted start may have left the files of such an import.
        if self.keeps_values && self.list()? == [at] {
            self.sweep()?;
        }

        let mut import = Import::new(&self.values);
        let mut spills = self.keeps_values;

        for chunk in chunks {
            import.push(&chunk).map_err(|error| undecodable(at, &error))?;
            match if spills { import.spill() } else { Ok(()) } {
                Err(error) if error.may_pass() => spills = false,
                spilled => spilled?,
            }
        }
        import.decoder.finish().map_err(|error| undecodable(at, &error))
    }

    /// A chunk of a checkpoint, as peers are sent it. `None`: it is no checkpoint.
    pub(super) fn checkpoint_chunk(
        &self,
        at: LogPosition,
        number: u64,
    ) -> Option<Result<Option<(Bytes, bool)>, StorageError>> {
        let mut outgoing = lock(&self.outgoing);
        let sending = match outgoing.entry((at.index, at.term)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => match self.find(at, true) {
                Ok(Found::Checkpoint(checkpoint)) => place.insert(Outgoing::new(checkpoint)),
                Ok(Found::Removed | Found::Whole) => return None,
                Err(error) => return Some(Err(error)),
            },
        };

        let chunk = sending.chunk(number);
        if !matches!(chunk, Ok(Some((_, false)))) {
            outgoing.remove(&(at.index, at.term));
        }
        Some(chunk)
    }

    /// Forgets what was read of a snapshot for peers, because its file was replaced or removed.
    pub(super) fn forget_chunks(&self, at: LogPosition) {
        self.inner().places.take_if(|places| places.0 == at);
        lock(&self.outgoing).remove(&(at.index, at.term));
    }
}
