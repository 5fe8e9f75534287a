//! The values of the users' keys, in files beside the log.
//!
//! A *checkpoint* writes the versions that are new since the last one into new value files, which never change afterwards. Its
//! snapshot file has the rest of the state, and a *manifest*: the list of all value files, each with its versions that are no
//! longer kept. So a checkpoint costs what has changed, and a start reads keys but no values.
//!
//! | module | what it does |
//! |---|---|
//! | `directory` | what all files of one directory share: their numbers, the cache, who still reads them |
//! | `file`, `writer` | the format of one value file |
//! | `set` | the files of one state, from which its values are read |
//! | `collect` | rewrites files that are mostly garbage, small, or repaired |
//! | `purge` | has all files with garbage rewritten, for a defragmentation |
//! | `save` | writes the value files of a checkpoint, or of a snapshot that is being read |
//! | `manifest` | the snapshot file of a checkpoint, and the state that is read from it |
//! | `stream` | a checkpoint as the bytes of a whole snapshot, for a peer |
//! | `in_place` | reads a backup without taking its values into memory |
//!
//! A value file is synced, and its name too, before a checkpoint lists it. It is removed when no checkpoint on the disk lists it,
//! and no state in memory reads from it.

mod collect;
mod directory;
mod file;
mod in_place;
mod manifest;
pub(crate) mod purge;
mod save;
mod set;
mod stream;
mod stuck;
mod writer;

pub(crate) use directory::Directory;
pub(super) use file::FileCheck;
pub(super) use in_place::{ReadAt, decode_in_place};
pub(super) use manifest::{CheckpointFile, is_checkpoint};
pub(super) use save::{Import, bytes_in_files, write_values};
pub(crate) use set::{FileSet, Listed};
pub(super) use stream::Outgoing;

use crate::shared::limits::{VALUE_BLOCK_BYTES, VALUE_FILE_BYTES};
use quorate_core::limits::SNAPSHOT_LOG_BYTES;

/// The default for the memory that values take, in bytes.
pub const VALUE_MEMORY_BYTES: u64 = 64 * 1024 * 1024;

const PREFIX: &str = "values-";

/// The name of a value file.
#[must_use]
pub fn file_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// The number in the name of a value file.
#[must_use]
pub fn parse_file_name(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?;
    (file_name(number) == name).then_some(number)
}

/// How much memory values may take. All sizes follow from that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueMemory(pub u64);

impl Default for ValueMemory {
    fn default() -> Self {
        Self(VALUE_MEMORY_BYTES)
    }
}

impl ValueMemory {
    /// The log between two checkpoints, in bytes. As much again may arrive while one is written.
    #[must_use]
    pub fn checkpoint_bytes(self) -> u64 {
        (self.0 / 4).min(SNAPSHOT_LOG_BYTES)
    }

    fn cache_bytes(self) -> usize {
        usize::try_from(self.0 - 2 * self.checkpoint_bytes()).unwrap_or(usize::MAX)
    }

    /// The size after which a value file is followed by the next one.
    pub(super) fn file_bytes(self) -> u64 {
        (self.0 / 2).clamp(1, VALUE_FILE_BYTES)
    }

    fn block_bytes(self) -> usize {
        (self.file_bytes() as usize / 8).min(VALUE_BLOCK_BYTES)
    }
}
