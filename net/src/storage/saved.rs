//! Reads a snapshot file outside of a data directory: one that was streamed from a cluster, or copied.

use super::{
    disk::Disk,
    error::DiskError,
    frames::{FrameReader, SNAPSHOT_HEADER_BYTES, SnapshotHeader, begins_as_snapshot, snapshot_other_format},
    identity::FORMAT,
    record::ReadError,
    values::{CheckpointFile, Directory, Listed, ReadAt, ValueMemory, decode_in_place, is_checkpoint},
};
use crate::shared::limits::VALUE_FILE_BYTES;
use bytes::Bytes;
use quorate_core::{codec::CodecError, state::State};
use std::sync::Arc;

/// A snapshot file that was read completely: all checksums and the hash of the state are correct.
#[derive(Clone, Debug)]
pub struct Saved {
    /// The cluster and node that wrote it, and the last entry that it includes.
    pub header: SnapshotHeader,
    /// The state.
    pub state: State,
}

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SavedError {
    /// The disk failed, or the file does not exist.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file is not a snapshot.
    #[error("{file} is no snapshot of a quorate cluster: it does not begin as one")]
    Foreign {
        /// The file.
        file: String,
    },
    /// Another version wrote the file.
    #[error("{file} has format {found}, this version reads format {FORMAT}: use the version that wrote it")]
    OtherFormat {
        /// The file.
        file: String,
        /// Its format.
        found: u32,
    },
    /// The file is damaged.
    #[error("{file} is damaged at byte {offset} ({what}): use another copy, or another snapshot")]
    Damaged {
        /// The file.
        file: String,
        /// The offset of the damage, in bytes.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// The checksums are correct, but the content is no valid state.
    #[error(
        "{file} cannot be read though all its checksums are right ({what}): a newer version may have written it"
    )]
    State {
        /// The file.
        file: String,
        /// What does not decode.
        what: String,
    },
}

/// Reads and checks a whole snapshot file. `read` returns up to the given number of bytes from an offset on, fewer only at
/// the end of the file. Keeps the state and one chunk in memory.
///
/// # Errors
/// What is wrong, and at which offset.
pub fn read_saved(
    file: &str,
    read: impl FnMut(u64, usize) -> Result<Vec<u8>, DiskError>,
) -> Result<Saved, SavedError> {
    read_with(file, read, None, |chunks| State::decode(chunks))
}

/// Like [`read_saved`], but keeps only the keys of a large snapshot: the state fails to read their values.
///
/// # Errors
/// Like [`read_saved`].
pub fn check_saved(
    file: &str,
    read: impl FnMut(u64, usize) -> Result<Vec<u8>, DiskError>,
) -> Result<Saved, SavedError> {
    read_with(file, read, None, |chunks| decode_in_place(chunks, None, VALUE_FILE_BYTES))
}

/// Like [`read_saved`], for a file that stays: the state reads its values from it, once more than `spill_bytes` are in memory.
/// `beside`: the directory of the file, which has the values if it is a master's checkpoint.
pub(crate) fn read_saved_in_place(
    file: &str,
    read: impl Fn(u64, usize) -> Result<Vec<u8>, DiskError> + Clone + Send + Sync + 'static,
    beside: Arc<dyn Disk>,
    spill_bytes: u64,
) -> Result<Saved, SavedError> {
    let again: ReadAt = Box::new(read.clone());
    read_with(file, read, Some(beside), |chunks| decode_in_place(chunks, Some(again), spill_bytes))
}

/// The state of a checkpoint, whose value files are checked as well.
fn read_checkpoint(
    file: &str,
    header: &SnapshotHeader,
    chunks: &mut dyn Iterator<Item = Bytes>,
    beside: Option<Arc<dyn Disk>>,
) -> Result<Result<State, CodecError>, SavedError> {
    let incomplete = |why: String| SavedError::Damaged {
        file: file.to_owned(),
        offset: SNAPSHOT_HEADER_BYTES as u64,
        what: format!(
            "it is a master's checkpoint, whose values are in the files `values-...` beside it: {why}"
        ),
    };
    let disk = beside.ok_or_else(|| incomplete("name the file in its directory".to_owned()))?;

    let directory = Directory::new(disk, header.identity.storage, ValueMemory::default());
    let checkpoint = match CheckpointFile::decode(&directory, chunks, true) {
        Ok(checkpoint) => checkpoint,
        Err(error) => return Ok(Err(error)),
    };
    let checked = checkpoint.files.iter().try_for_each(Listed::check_all);
    checked.and_then(|()| checkpoint.load(false)).map_err(|error| incomplete(error.to_string()))
}

/// `decode` makes the state of a whole snapshot.
fn read_with(
    file: &str,
    mut read: impl FnMut(u64, usize) -> Result<Vec<u8>, DiskError>,
    beside: Option<Arc<dyn Disk>>,
    decode: impl FnOnce(&mut dyn Iterator<Item = Bytes>) -> Result<State, CodecError>,
) -> Result<Saved, SavedError> {
    let begin = read(0, SNAPSHOT_HEADER_BYTES)?;
    let file = file.to_owned();
    if !begins_as_snapshot(&begin) {
        return Err(SavedError::Foreign { file });
    }
    if let Some(found) = snapshot_other_format(&begin) {
        return Err(SavedError::OtherFormat { file, found });
    }

    let damaged = |error: ReadError| match error {
        ReadError::Disk(error) => SavedError::Disk(error),
        ReadError::Flaw(corruption) => {
            SavedError::Damaged { file: file.clone(), offset: corruption.offset, what: corruption.what }
        }
    };
    let (header, reader) = FrameReader::begin(read).map_err(damaged)?;
    let decode_any = |chunks: &mut dyn Iterator<Item = Bytes>| {
        let mut chunks = chunks.peekable();
        match chunks.peek().is_some_and(|first| is_checkpoint(first)) {
            true => read_checkpoint(&file, &header, &mut chunks, beside),
            false => Ok(decode(&mut chunks)),
        }
    };
    let decoded = reader.take(decode_any).map_err(damaged)??;
    let state = decoded.map_err(|error| SavedError::State { file: file.clone(), what: error.to_string() })?;

    if state.index() != header.at.index {
        let what = format!("its header says entry {}, its state {}", header.at.index, state.index());
        return Err(SavedError::State { file, what });
    }
    Ok(Saved { header, state })
}

/// Like [`read_saved`], for a file on a real file system. The state of a large one reads its values from the file, and that of a
/// checkpoint from the files beside it.
///
/// # Errors
/// Like [`read_saved`].
#[cfg(not(madsim))]
pub fn read_saved_file(path: &std::path::Path) -> Result<Saved, SavedError> {
    use std::{fs::File, os::unix::fs::FileExt as _};
    let name = path.display().to_string();
    let failed = {
        let name = name.clone();
        move |error: &std::io::Error| DiskError::new("read", &name, error)
    };
    let file = Arc::new(File::open(path).map_err(|error| failed(&error))?);
    let size = file.metadata().map_err(|error| failed(&error))?.len();

    let read = move |offset, length: usize| {
        let left = usize::try_from(size.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; length.min(left)];
        file.read_exact_at(&mut bytes, offset).map_err(|error| failed(&error))?;
        Ok(bytes)
    };
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let beside = super::FileDisk::unlocked(directory.unwrap_or_else(|| std::path::Path::new(".")));
    read_saved_in_place(&name, read, Arc::new(beside), VALUE_FILE_BYTES)
}
