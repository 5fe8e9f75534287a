//! Writes the value files of a checkpoint, or those of a whole snapshot while it is read.

use super::{
    collect::collect,
    directory::Directory,
    set::{FileSet, Listed},
    writer::Writer,
};
use crate::storage::error::StorageError;
use quorate_core::{
    codec::CodecError,
    state::{Checkpoint, Decoder, State},
};
use std::sync::Arc;

/// About how much disk space a state takes as a checkpoint, and rather more. Looks at all versions.
pub(crate) fn bytes_in_files(state: &State) -> u64 {
    // The size of the state counts each key once, and more for its numbers than blocks need.
    let indexes =
        state.versions_in(0..u64::MAX).into_iter().map(|it| 2 * it.as_bytes().len() - it.key().len());
    state.bytes() + indexes.sum::<usize>() as u64
}

/// The files that a checkpoint builds on. `None`: its state reads from files of another directory.
fn files_before(directory: &Arc<Directory>, checkpoint: Checkpoint<'_>) -> Option<Vec<Listed>> {
    if checkpoint.files().is_none() {
        return Some(Vec::new());
    }

    let files = &FileSet::of(checkpoint.state())?.files;
    files.iter().all(|listed| Arc::ptr_eq(&listed.file.directory, directory)).then(|| files.clone())
}

/// Writes the versions that are new, and gives back some space. Returns all files of the checkpoint, which are durable.
/// `None`: `wanted` has said no.
///
/// # Errors
/// An error of the disk, or a state of another directory. The files that were begun are removed by the next sweep.
pub(crate) fn write_values(
    directory: &Arc<Directory>,
    checkpoint: Checkpoint<'_>,
    mut wanted: impl FnMut() -> bool,
) -> Result<Option<Vec<Listed>>, StorageError> {
    let foreign = || StorageError::Refused("the checkpoint is of another directory".to_owned());
    let mut files = files_before(directory, checkpoint).ok_or_else(foreign)?;

    let mut freed = Vec::from_iter(checkpoint.freed());
    freed.sort_unstable_by_key(|freed| freed.serial);
    files.iter_mut().for_each(|listed| listed.note_freed(&freed));
    files.retain(|listed| listed.kept_bytes > 0);

    let mut writer = Writer::new(directory);
    for (version, value) in checkpoint.added() {
        if !wanted() {
            return Ok(None);
        }
        writer.push(version, value)?;
    }
    let added = Vec::from_iter(writer.finish()?.into_iter().map(Listed::whole));

    // Copying twice what is added keeps up with any rate of changes.
    let added_bytes: u64 = added.iter().map(|listed| listed.kept_bytes).sum();
    collect(directory, checkpoint, &mut files, 2 * added_bytes.max(directory.memory.file_bytes()))?;

    files.extend(added);
    directory.disk.sync_dir()?;
    Ok(Some(files))
}

/// Reads a whole snapshot, and moves its values into files meanwhile, if its feature level has checkpoints.
#[derive(Debug)]
pub(crate) struct Import {
    directory: Arc<Directory>,
    pub(crate) decoder: Decoder,
    /// The bytes that were read since values were last written.
    unwritten: u64,
}

impl Import {
    pub(crate) fn new(directory: &Arc<Directory>) -> Self {
        Self { directory: Arc::clone(directory), decoder: Decoder::default(), unwritten: 0 }
    }

    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<(), CodecError> {
        self.unwritten += chunk.len() as u64;
        self.decoder.push(chunk)
    }

    /// Writes the values that are in memory, if they fill a file. After an error they stay in memory.
    pub(crate) fn spill(&mut self) -> Result<(), StorageError> {
        let is_due = self.unwritten >= self.directory.memory.file_bytes();
        let Some(checkpoint) = self.decoder.checkpoint().filter(|_| is_due) else { return Ok(()) };

        self.unwritten = 0;
        let files = write_values(&self.directory, checkpoint, || true)?.unwrap_or_default();
        // No checkpoint lists these files yet, and the whole snapshot takes as much space again.
        let stored = checkpoint.stored_in(FileSet::new(files, true));
        self.decoder.values_stored(stored);
        Ok(())
    }
}
