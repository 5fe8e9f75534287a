//! The disk of a master in external mode. The product's own blocks its thread, and the simulator has only one.
//!
//! So storage works on a copy in memory, and is told that it is done when the product's files have made the same changes, in the same
//! order. Each start reads that copy from the etcd.

use quorate_net::{
    metastore::{EtcdFiles, GuardedStore},
    rt::{AsyncMutex, lock},
    storage::{Disk, DiskError, MemoryDisk, disk::Space},
};
use std::{
    io,
    sync::{Arc, Mutex, OnceLock},
};

type Files = EtcdFiles<GuardedStore>;

/// What is done to a file.
enum Change {
    Create,
    Write { offset: u64, bytes: Vec<u8> },
    Truncate(u64),
    Sync,
    Rename(String),
    Remove,
}

impl Change {
    async fn carry_out(self, files: &mut Files, name: &str) -> io::Result<()> {
        match self {
            Self::Create => files.create(name).await,
            Self::Write { offset, bytes } => files.write_at(name, offset, &bytes).await,
            Self::Truncate(size) => files.truncate(name, size),
            Self::Sync => files.sync(name).await,
            Self::Rename(to) => files.rename(name, &to).await,
            Self::Remove => files.remove(name).await,
        }
    }
}

pub(in crate::stack) struct Mirror {
    memory: Arc<MemoryDisk>,
    /// What the files have yet to do, each with the name of its file.
    changes: Mutex<Vec<(String, Change)>>,
    files: AsyncMutex<Files>,
    /// Why a change has failed. No later one is made.
    failure: OnceLock<String>,
}

impl Mirror {
    pub(super) async fn of(files: Files) -> anyhow::Result<Self> {
        let memory = MemoryDisk::new();
        for name in files.names() {
            memory.create(&name)?;
            memory.append(&name, &files.read(&name, 0, usize::MAX).await?)?;
            memory.sync(&name)?;
        }
        memory.sync_dir()?;

        Ok(Self {
            memory: Arc::new(memory),
            changes: Mutex::default(),
            files: AsyncMutex::new(files),
            failure: OnceLock::new(),
        })
    }

    pub(super) fn memory(&self) -> Arc<MemoryDisk> {
        Arc::clone(&self.memory)
    }

    /// Waits until the files have made all changes so far.
    pub(in crate::stack) async fn flush(&self) -> Result<(), String> {
        let mut files = self.files.lock().await;
        let changes = core::mem::take(&mut *lock(&self.changes));

        for (name, change) in changes {
            if self.failure.get().is_none()
                && let Err(error) = change.carry_out(&mut files, &name).await
            {
                self.failure.get_or_init(|| error.to_string());
            }
        }
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Queues a change, if the copy in memory has taken it.
    fn follow(&self, in_memory: Result<(), DiskError>, name: &str, change: Change) -> Result<(), DiskError> {
        in_memory?;
        lock(&self.changes).push((name.to_owned(), change));
        Ok(())
    }
}

impl Disk for Mirror {
    fn location(&self) -> String {
        self.memory.location()
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.memory.list()
    }

    fn size(&self, name: &str) -> Result<u64, DiskError> {
        self.memory.size(name)
    }

    fn read(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        self.memory.read(name, offset, length)
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.follow(self.memory.create(name), name, Change::Create)
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.write_at(name, self.size(name)?, bytes)
    }

    fn write_at(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.follow(
            self.memory.write_at(name, offset, bytes),
            name,
            Change::Write { offset, bytes: bytes.to_vec() },
        )
    }

    fn allocate(&self, name: &str, _: u64) -> Result<(), DiskError> {
        self.size(name).map(drop)
    }

    fn overwrites_cheaply(&self) -> bool {
        false
    }

    fn truncate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        self.follow(self.memory.truncate(name, bytes), name, Change::Truncate(bytes))
    }

    fn space(&self) -> Result<Option<Space>, DiskError> {
        Ok(None)
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.follow(self.memory.sync(name), name, Change::Sync)
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.follow(self.memory.rename(from, to), from, Change::Rename(to.to_owned()))
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.follow(self.memory.remove(name), name, Change::Remove)
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.memory.sync_dir()
    }
}
