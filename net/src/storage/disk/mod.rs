//! The disk operations that the storage needs.

#[cfg(not(madsim))]
pub mod file;
pub mod memory;

use super::error::DiskError;

/// The size of the file system that contains a directory, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Its total size.
    pub total: u64,
    /// What is free for this process.
    pub free: u64,
}

/// One data directory with flat file names. A file is either appended to or written at offsets.
///
/// Bytes are durable after `sync` of their file; created, renamed and removed names are durable after `sync_dir`. All
/// calls block. The owner of a `Disk` is the only one to change the directory.
pub trait Disk: Send + Sync + 'static {
    /// The directory, for messages.
    fn location(&self) -> String;

    /// Another handle of the same directory, for its owner. Without one, a restored state needs room twice at its first start.
    fn shared(&self) -> Option<std::sync::Arc<dyn Disk>> {
        None
    }

    /// The names of all files, in order.
    ///
    /// # Errors
    /// The system's error, as for all methods below.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// A file's size, in bytes.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn size(&self, name: &str) -> Result<u64, DiskError>;

    /// Reads up to `length` bytes from `offset` on; fewer only at the end of the file.
    ///
    /// # Errors
    /// `NotFound` if there is no such file, `InvalidData` if the disk cannot return what was written there.
    fn read(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError>;

    /// Creates an empty file.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken.
    fn create(&self, name: &str) -> Result<(), DiskError>;

    /// Appends to a file. After an error any part of the bytes may be there.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError>;

    /// Writes at an offset, also beyond the end of the file; a gap reads as zeros. After an error any part of the bytes
    /// may be there. A power loss may restore any of the unsynced sectors.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn write_at(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Extends a file to at least this size and allocates its disk space, so that later writes cannot run out of it.
    /// New bytes read as zeros. If the file system cannot allocate space, the file is unchanged.
    ///
    /// # Errors
    /// `NotFound` if there is no such file, `StorageFull` if there is too little space.
    fn allocate(&self, name: &str, bytes: u64) -> Result<(), DiskError>;

    /// Whether bytes that were written before are faster to write again than new ones. Then files are filled ahead, and reused.
    fn overwrites_cheaply(&self) -> bool {
        true
    }

    /// Truncates a file to this size, if it is larger.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn truncate(&self, name: &str, bytes: u64) -> Result<(), DiskError>;

    /// Announces that a file is synced, and will not be written again.
    fn close(&self, _name: &str) {}

    /// Announces that a file will be read soon from its beginning, so that the system can read ahead.
    fn will_read(&self, _name: &str) {}

    /// Drops the system's cached content of a file, so that the next read shows what is on the disk.
    fn forget_read(&self, _name: &str) {}

    /// The space of the file system. `None`: unlimited.
    ///
    /// # Errors
    /// The system's error.
    fn space(&self) -> Result<Option<Space>, DiskError>;

    /// Makes a file's bytes durable. After an error, calling it again proves nothing.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn sync(&self, name: &str) -> Result<(), DiskError>;

    /// Syncs two files, concurrently if possible.
    ///
    /// # Errors
    /// Like `sync`.
    fn sync_both(&self, one: &str, other: &str) -> Result<(), DiskError> {
        self.sync(one).and_then(|()| self.sync(other))
    }

    /// A number that changes whenever unsynced writes may have been lost. With `None`, for a disk that does not
    /// keep such writes when the process ends, a broken last batch of the log always counts as a torn write.
    fn boot_id(&self) -> Option<u64> {
        None
    }

    /// Renames a file atomically, replacing any file with the new name.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound` if there is no such file.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    /// Makes all changes of names durable.
    ///
    /// # Errors
    /// Like `sync`.
    fn sync_dir(&self) -> Result<(), DiskError>;
}

/// Reads a whole file.
///
/// # Errors
/// Like [`Disk::read`].
pub fn read_all(disk: &dyn Disk, name: &str) -> Result<Vec<u8>, DiskError> {
    let size = usize::try_from(disk.size(name)?).unwrap_or(usize::MAX);
    disk.read(name, 0, size)
}

/// Removes a file if it exists. Returns whether it did.
///
/// # Errors
/// Like [`Disk::remove`].
pub fn remove_if_there(disk: &dyn Disk, name: &str) -> Result<bool, DiskError> {
    match disk.remove(name) {
        Ok(()) => Ok(true),
        Err(error) if error.is_missing() => Ok(false),
        Err(error) => Err(error),
    }
}
