//! The file system below a target.

use std::{io, path::Path};

/// The calls that a [`Target`](super::Target) makes. They may block. A process can stand still or die between any two of them,
/// and a power loss keeps only what was synced.
pub trait Files: Clone + Send + Sync + 'static {
    /// An open file. No other process can lock it until this is dropped.
    type Locked: Send + Sync;

    /// Whether anything has this name.
    fn exists(&self, path: &Path) -> impl Future<Output = bool> + Send;

    /// Creates an empty file and the directories above it, unless they exist.
    fn touch(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send;

    /// Opens and locks a file. Fails with `WouldBlock` if another process has the lock.
    fn lock(&self, path: &Path, create: bool) -> impl Future<Output = io::Result<Self::Locked>> + Send;

    /// The size of a file, in bytes.
    fn size(&self, file: &Self::Locked) -> impl Future<Output = io::Result<u64>> + Send;

    /// Writes bytes, without a sync.
    fn write_at(
        &self,
        file: &Self::Locked,
        offset: u64,
        bytes: &[u8],
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Cuts a file to a size, without a sync.
    fn truncate(&self, file: &Self::Locked, size: u64) -> impl Future<Output = io::Result<()>> + Send;

    /// Makes the bytes of a file durable.
    fn sync(&self, file: &Self::Locked) -> impl Future<Output = io::Result<()>> + Send;

    /// Reads a whole file.
    fn read(&self, path: &Path) -> impl Future<Output = io::Result<Vec<u8>>> + Send;

    /// Creates or empties a file, writes it, and makes its bytes durable.
    fn write_synced(&self, path: &Path, bytes: &[u8]) -> impl Future<Output = io::Result<()>> + Send;

    /// Gives a file another name in its directory, and replaces what had that name.
    fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = io::Result<()>> + Send;

    /// Makes the names in a directory durable.
    fn sync_directory(&self, path: &Path) -> impl Future<Output = io::Result<()>> + Send;
}
