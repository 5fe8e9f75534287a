//! The files in an etcd as a [`Disk`], for the threads of the log and the snapshots, which may block.

use super::files::{EtcdFiles, Store};
use crate::{
    shared::rt::lock,
    storage::{Disk, DiskError, disk::Space},
};
use futures::executor::block_on;
use std::{io, sync::Mutex};

/// A [`Disk`] whose files are keys of an etcd.
pub(super) struct EtcdDisk<S> {
    location: String,
    files: Mutex<EtcdFiles<S>>,
}

impl<S: Store> EtcdDisk<S> {
    pub(super) const fn new(files: EtcdFiles<S>, location: String) -> Self {
        Self { location, files: Mutex::new(files) }
    }

    /// Waits for `action` under the lock, and labels its error with the operation and the file's name.
    fn run<T>(
        &self,
        operation: &'static str,
        name: &str,
        action: impl AsyncFnOnce(&mut EtcdFiles<S>) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        block_on(action(&mut lock(&self.files))).map_err(|error| DiskError::new(operation, name, &error))
    }
}

impl<S: Store> Disk for EtcdDisk<S> {
    fn location(&self) -> String {
        self.location.clone()
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        Ok(lock(&self.files).names())
    }

    fn size(&self, name: &str) -> Result<u64, DiskError> {
        self.run("size of", name, async |files| files.size(name))
    }

    fn read(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        self.run("read", name, async |files| files.read(name, offset, length).await)
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.run("create", name, async |files| files.create(name).await)
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.run("append to", name, async |files| files.write_at(name, files.size(name)?, bytes).await)
    }

    fn write_at(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.run("write to", name, async |files| files.write_at(name, offset, bytes).await)
    }

    fn allocate(&self, name: &str, _: u64) -> Result<(), DiskError> {
        self.size(name).map(drop)
    }

    fn overwrites_cheaply(&self) -> bool {
        false
    }

    fn truncate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        self.run("truncate", name, async |files| files.truncate(name, bytes))
    }

    fn space(&self) -> Result<Option<Space>, DiskError> {
        Ok(None)
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.run("sync", name, async |files| files.sync(name).await)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.run("rename", from, async |files| files.rename(from, to).await)
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.run("remove", name, async |files| files.remove(name).await)
    }

    /// Does nothing: a change of names is durable as soon as it is made.
    fn sync_dir(&self) -> Result<(), DiskError> {
        Ok(())
    }
}
