//! Checks whether a data directory has enough disk space left.

use super::{disk::Disk, error::DiskError, recycle::is_spare, values::purge::BALLAST};
use quorate_core::limits::WAL_SEGMENT_BYTES;

/// The default for the space that must stay free on the file system, in bytes: it lets the log grow until an operator reacts.
pub const RESERVE_BYTES: u64 = 4 * WAL_SEGMENT_BYTES;
/// The smallest quota of a data directory, in bytes: files of the log are allocated ahead.
pub const QUOTA_BYTES_MIN: u64 = 4 * WAL_SEGMENT_BYTES;

/// When a data directory counts as full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceLimits {
    /// The directory has used this many bytes; `None`: no quota.
    pub quota: Option<u64>,
    /// Its file system has fewer free bytes than this.
    pub reserve: u64,
}

impl Default for SpaceLimits {
    fn default() -> Self {
        Self { quota: None, reserve: RESERVE_BYTES }
    }
}

impl SpaceLimits {
    /// Describes the shortage of space: the setting, its value, and what was found. `None`: there is enough space.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn shortage(&self, disk: &dyn Disk) -> Result<Option<String>, DiskError> {
        if let Some(space) = disk.space()?.filter(|space| space.free < self.reserve) {
            let reserve = self.reserve;
            let free = space.free;
            return Ok(Some(format!("disk.reserve is {reserve} bytes, and its file system has {free} left")));
        }

        let Some(quota) = self.quota else { return Ok(None) };
        let used = used_bytes(disk)?;
        let short = used >= quota;
        Ok(short.then(|| format!("disk.quota is {quota} bytes, and its data directory has {used}")))
    }
}

/// The bytes that count against the quota.
pub(crate) fn used_bytes(disk: &dyn Disk) -> Result<u64, DiskError> {
    let mut used = 0;
    // Spare files do not count: the log will reuse them instead of new space. Nor does the ballast, which is free space.
    for name in disk.list()?.iter().filter(|name| !is_spare(name) && *name != BALLAST) {
        used += match disk.size(name) {
            Ok(size) => size,
            // It was removed after the directory was listed.
            Err(error) if error.is_missing() => 0,
            Err(error) => return Err(error),
        };
    }
    Ok(used)
}
