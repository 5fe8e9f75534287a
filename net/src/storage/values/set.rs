//! The value files of one state.

use super::file::{FileCheck, ValueFile};
use crate::{shared::rt::lock, storage::error::StorageError};
use bytes::Bytes;
use quorate_core::state::{Freed, KeyVersion, State, ValueFiles};
use std::{any::Any, ops::Range, sync::Arc};

/// A file as one checkpoint lists it.
#[derive(Clone, Debug)]
pub(crate) struct Listed {
    pub(super) file: ValueFile,
    /// The serials of its versions that the state no longer keeps, in order.
    pub(super) freed: Arc<[u64]>,
    /// The length of its other versions in a snapshot.
    pub(super) kept_bytes: u64,
}

impl Listed {
    /// A file whose versions are all kept.
    pub(super) fn whole(file: ValueFile) -> Self {
        Self { freed: Arc::default(), kept_bytes: file.summary.snapshot_bytes, file }
    }

    pub(crate) const fn number(&self) -> u64 {
        self.file.summary.number
    }

    pub(crate) fn name(&self) -> String {
        self.file.name()
    }

    /// The size of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// About how large the file would be without its garbage.
    pub(crate) fn rewritten_bytes(&self) -> u64 {
        self.bytes().saturating_mul(self.kept_bytes) / self.file.summary.snapshot_bytes.max(1)
    }

    pub(crate) const fn serials(&self) -> Range<u64> {
        self.file.summary.first..self.file.summary.last.saturating_add(1)
    }

    /// Notes those of these freed versions that are in this file. They are in the order of their serials.
    pub(super) fn note_freed(&mut self, all: &[Freed]) {
        let place = |serial| all.partition_point(|freed| freed.serial < serial);
        let own = &all[place(self.serials().start)..place(self.serials().end)];
        if own.is_empty() {
            return;
        }

        let mut serials = self.freed.to_vec();
        serials.extend(own.iter().map(|freed| freed.serial));
        serials.sort();
        self.freed = serials.into();

        let bytes = own.iter().map(|freed| freed.bytes).sum();
        self.kept_bytes = self.kept_bytes.checked_sub(bytes).expect("a version is freed once");
    }

    /// Reads the versions that are kept.
    pub(super) fn read_kept(&self) -> Result<Vec<KeyVersion>, StorageError> {
        let mut versions = self.file.read_index()?;
        versions.retain(|version| self.freed.binary_search(&version.serial()).is_err());

        if versions.iter().map(KeyVersion::snapshot_bytes).sum::<u64>() != self.kept_bytes {
            let what = "its versions are not those that the checkpoint lists";
            return Err(self.file.damaged(self.file.summary.index_offset, what));
        }
        Ok(versions)
    }

    /// Checks the index, which is all that a start reads.
    pub(crate) fn check_index(&self) -> Result<(), StorageError> {
        self.read_kept().map(drop)
    }

    pub(crate) fn check(&self) -> FileCheck {
        FileCheck::new(&self.file)
    }

    /// Checks every byte of the file.
    pub(crate) fn check_all(&self) -> Result<(), StorageError> {
        let mut check = self.check();
        while check.step()?.is_some() {}
        Ok(())
    }

    /// The damage that the file is known to have, unless it was repaired.
    pub(crate) fn damage(&self) -> Option<StorageError> {
        let health = lock(&self.file.open.health);
        health.damage.clone().filter(|_| !health.is_repaired)
    }

    pub(crate) fn needs_repair(&self) -> bool {
        self.damage().is_some()
    }

    pub(super) fn is_repaired(&self) -> bool {
        lock(&self.file.open.health).is_repaired
    }

    /// Those of these versions whose values cannot be read.
    pub(crate) fn lost(&self, mut versions: Vec<KeyVersion>) -> Vec<KeyVersion> {
        let mut scanner = self.file.scanner();
        versions.retain(|version| scanner.value(version).is_err());
        versions
    }

    /// Keeps a peer's copy of a lost value in memory, until the file is replaced. Returns false if it is not that value.
    pub(crate) fn give_back(&self, version: &KeyVersion, value: &[u8]) -> bool {
        let is_right = version.has_value(value);
        if is_right {
            lock(&self.file.open.health).spares.insert(version.serial(), Bytes::copy_from_slice(value));
        }
        is_right
    }

    /// Whether the copies in those of these files that wait to be replaced take all the memory that they may.
    pub(crate) fn spares_fill_memory(files: &[Self]) -> bool {
        let repaired = files.iter().filter(|listed| listed.is_repaired());
        let bytes: usize = repaired
            .map(|it| lock(&it.file.open.health).spares.values().map(Bytes::len).sum::<usize>())
            .sum();
        files.first().is_some_and(|any| bytes as u64 >= any.file.directory.memory.0)
    }

    /// Notes that no value is lost any more, so that the next checkpoint replaces the file.
    pub(crate) fn mark_repaired(&self) {
        lock(&self.file.open.health).is_repaired = true;
    }
}

/// The files from which a state reads its values, in the order of their serials.
#[derive(Debug)]
pub(crate) struct FileSet {
    pub(crate) files: Vec<Listed>,
    /// Whether another checkpoint would free space.
    wastes_space: bool,
}

impl FileSet {
    pub(crate) fn new(files: Vec<Listed>, wastes_space: bool) -> Arc<Self> {
        debug_assert!(files.is_sorted_by(|one, next| one.serials().end <= next.serials().start));
        Arc::new(Self { files, wastes_space })
    }

    /// The files of a state, if it has any of this kind.
    pub(crate) fn of(state: &State) -> Option<&Self> {
        let files: &dyn Any = &**state.value_files()?;
        files.downcast_ref()
    }

    fn file_of(&self, serial: u64) -> Option<&ValueFile> {
        let place = self.files.partition_point(|listed| listed.file.summary.last < serial);
        self.files.get(place).map(|listed| &listed.file)
    }
}

impl ValueFiles for FileSet {
    fn cached(&self, serial: u64) -> Option<Bytes> {
        self.file_of(serial)?.cached(serial)
    }

    fn read(&self, serial: u64) -> Result<Bytes, String> {
        let file = self.file_of(serial).ok_or_else(|| format!("no file has the serial {serial}"))?;
        file.read(serial).map_err(|error| error.to_string())
    }

    fn wants_checkpoint(&self) -> bool {
        self.wastes_space || self.files.iter().any(Listed::is_repaired)
    }
}
