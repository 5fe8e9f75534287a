//! A data directory in memory that loses unsynced data on request, for tests and simulators.

use super::{Disk, DiskError, Space};
use quorate_core::random::Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The size of a sector, which a disk writes completely or not at all, in bytes.
pub const SECTOR: usize = 512;

#[derive(Clone, Debug, Default)]
struct File {
    bytes: Vec<u8>,
    /// This many bytes are durable, except in the sectors below.
    synced: usize,
    /// The durable content of sectors that were overwritten since the last sync.
    old: BTreeMap<usize, Vec<u8>>,
    /// The durable content of sectors whose sync failed: the new content will not reach the disk, although reads still
    /// return it and later syncs succeed. Kept until the sector is written again.
    lost: BTreeMap<usize, Vec<u8>>,
}

#[derive(Clone, Debug)]
enum NameChange {
    Create(String, u64),
    Rename(String, String, u64),
    Remove(String, u64),
}

type Names = BTreeMap<String, u64>;

/// Removes a name, if it still refers to this file.
fn unbind(names: &mut Names, name: &str, file: u64) {
    if names.get(name) == Some(&file) {
        names.remove(name);
    }
}

fn change(names: &mut Names, change: &NameChange) {
    match change {
        NameChange::Create(name, file) => {
            names.insert(name.clone(), *file);
        }
        NameChange::Rename(from, to, file) => {
            unbind(names, from, *file);
            names.insert(to.clone(), *file);
        }
        NameChange::Remove(name, file) => {
            unbind(names, name, *file);
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Inner {
    files: BTreeMap<u64, File>,
    names: Names,
    /// The names that are certain to be there after a power loss. The changes since then follow.
    durable_names: Names,
    unsynced_names: Vec<NameChange>,
    next_file: u64,
    /// How many more operations succeed before the disk stops.
    left: Option<u64>,
    fail_sync: bool,
    fail_append: bool,
    /// Files that cannot be read any more.
    unreadable: BTreeSet<u64>,
    /// The limit of all files together, in bytes.
    capacity: Option<u64>,
    /// How many operations have changed something.
    operations: u64,
    /// The most bytes that one sync had to write.
    largest_sync: usize,
    power_losses: u64,
}

/// A directory in memory. Deterministic. `Clone` copies all data.
#[derive(Debug, Default)]
pub struct MemoryDisk {
    inner: Arc<Mutex<Inner>>,
}

impl Clone for MemoryDisk {
    fn clone(&self) -> Self {
        Self { inner: Arc::new(Mutex::new(self.inner().clone())) }
    }
}

impl MemoryDisk {
    /// An empty directory.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the next sync fail. Its bytes are lost at a power loss, even if later syncs succeed.
    pub fn fail_next_sync(&self) {
        self.inner().fail_sync = true;
    }

    /// Makes the next append fail after writing a part.
    pub fn fail_next_append(&self) {
        self.inner().fail_append = true;
    }

    /// Makes a file unreadable, even if it is renamed. Returns false if it does not exist.
    pub fn fail_reads(&self, name: &str) -> bool {
        let mut inner = self.inner();
        let id = inner.names.get(name).copied();
        id.is_some_and(|id| inner.unreadable.insert(id))
    }

    /// Limits the size of all files together; `None`: no limit. Existing data stays.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.inner().capacity = bytes;
    }

    /// Lets this many changing operations succeed; all later ones fail, an append after writing a part.
    pub fn halt_after(&self, operations: u64) {
        self.inner().left = Some(operations);
    }

    /// How many changing operations there were, failed ones included.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.inner().operations
    }

    /// The largest growth of a file between two syncs, in bytes.
    #[must_use]
    pub fn largest_sync(&self) -> usize {
        self.inner().largest_sync
    }

    /// Simulates the end of the process: all writes are kept, and planned failures are cancelled.
    pub fn crash(&self) {
        let mut inner = self.inner();
        inner.left = None;
        inner.fail_sync = false;
        inner.fail_append = false;
    }

    /// Simulates a power loss: of the unsynced data any part may be lost. Planned failures are cancelled.
    pub fn power_loss(&self, rng: &mut Rng) {
        self.crash();

        let mut inner = self.inner();
        inner.power_losses += 1;
        let changes = std::mem::take(&mut inner.unsynced_names);
        let mut names = std::mem::take(&mut inner.durable_names);

        // Keeps either a prefix of the changes, as a journal does, or any subset.
        let in_order = rng.any().is_multiple_of(2);
        let kept = rng.range(0, changes.len() as u64);
        for (number, item) in changes.iter().enumerate() {
            let keep = if in_order { (number as u64) < kept } else { rng.any().is_multiple_of(2) };
            if keep {
                change(&mut names, item);
            }
        }

        inner.files.retain(|id, _| names.values().any(|file| file == id));
        for file in inner.files.values_mut() {
            lose(file, rng);
        }

        inner.durable_names = names.clone();
        inner.names = names;
    }

    /// Flips one bit, durably. Returns false if the byte does not exist.
    pub fn flip_bit(&self, name: &str, bit: u64) -> bool {
        let mut inner = self.inner();
        let Some(&id) = inner.names.get(name) else { return false };
        let byte = usize::try_from(bit / 8).unwrap_or(usize::MAX);
        let byte = inner.files.get_mut(&id).and_then(|file| file.bytes.get_mut(byte));
        byte.map(|byte| *byte ^= 1 << (bit % 8)).is_some()
    }

    /// Runs a changing operation: counts it, and fails it if the disk is halted.
    fn act<T>(
        &self,
        operation: &'static str,
        name: &str,
        action: impl FnOnce(&mut Inner) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let inner = &mut *self.inner();
        inner.operations += 1;
        let halted = inner.left == Some(0);
        inner.left = inner.left.map(|left| left.saturating_sub(1));

        let result = if halted { Err(io::Error::other("the disk was halted")) } else { action(inner) };
        result.map_err(|error| DiskError::new(operation, name, &error))
    }
}

/// Drops unsynced bytes: all of them, all after some point, or any sectors. New sectors then read as zeros, others have
/// their old content.
fn lose(file: &mut File, rng: &mut Rng) {
    for (sector, bytes) in std::mem::take(&mut file.lost) {
        file.put_back(sector, &bytes);
    }

    let old = std::mem::take(&mut file.old);
    let unsynced = file.bytes.len() - file.synced;
    match rng.range(0, 3) {
        0 => {
            file.bytes.truncate(file.synced);
            old.iter().for_each(|(&sector, bytes)| file.put_back(sector, bytes));
        }
        1 => {
            let kept = usize::try_from(rng.range(0, (unsynced + old.len()) as u64)).unwrap_or(0);
            old.iter().skip(kept).for_each(|(&sector, bytes)| file.put_back(sector, bytes));
            file.bytes.truncate(file.synced + kept.saturating_sub(old.len()));
        }
        2 => {
            for (&sector, bytes) in &old {
                if rng.any().is_multiple_of(2) {
                    file.put_back(sector, bytes);
                }
            }
            let mut at = file.synced;
            while at < file.bytes.len() {
                let end = ((at / SECTOR + 1) * SECTOR).min(file.bytes.len());
                if rng.any().is_multiple_of(2) {
                    file.bytes[at..end].fill(0);
                }
                at = end;
            }
        }
        _ => {}
    }

    file.synced = file.bytes.len();
}

impl File {
    fn put_back(&mut self, sector: usize, bytes: &[u8]) {
        let begin = sector * SECTOR;
        self.bytes[begin..begin + bytes.len()].copy_from_slice(bytes);
    }

    fn synced(&mut self) {
        self.synced = self.bytes.len();
        self.old.clear();
    }

    /// A sync failed: the unsynced data will never reach the disk.
    fn sync_failed(&mut self) {
        let synced = self.synced;
        let length = self.bytes.len();
        for sector in synced / SECTOR..length.div_ceil(SECTOR) {
            let begin = sector * SECTOR;
            let end = ((sector + 1) * SECTOR).min(length);
            let old = self.old.remove(&sector).or_else(|| self.lost.remove(&sector));
            let mut durable = old.unwrap_or_else(|| self.bytes[begin..synced.max(begin)].to_vec());
            durable.resize(end - begin, 0);
            self.lost.insert(sector, durable);
        }

        self.lost.append(&mut self.old);
        self.synced = length;
    }

    /// Writes bytes, and remembers the durable content of the sectors.
    fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        for sector in offset / SECTOR..end.div_ceil(SECTOR) {
            let durable = sector * SECTOR..((sector + 1) * SECTOR).min(self.synced);
            if let Some(lost) = self.lost.remove(&sector) {
                self.old.insert(sector, lost);
            } else if !durable.is_empty() && !self.old.contains_key(&sector) {
                self.old.insert(sector, self.bytes[durable].to_vec());
            }
        }

        self.grow_to(end);
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    /// Extends the file with zeros. Avoids `resize`, which goes byte by byte in the unoptimised builds of tests.
    fn grow_to(&mut self, length: usize) {
        self.bytes.append(&mut vec![0; length.saturating_sub(self.bytes.len())]);
    }
}

fn missing() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no such file")
}

fn unreadable() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file was told not to be readable")
}

impl Inner {
    fn id(&self, name: &str) -> io::Result<u64> {
        self.names.get(name).copied().ok_or_else(missing)
    }

    fn file(&self, name: &str) -> io::Result<&File> {
        self.files.get(&self.id(name)?).ok_or_else(missing)
    }

    fn file_mut(&mut self, name: &str) -> io::Result<&mut File> {
        self.names.get(name).and_then(|id| self.files.get_mut(id)).ok_or_else(missing)
    }

    /// Fails if there is not enough space for a file of this length.
    fn room(&self, name: &str, length: u64) -> io::Result<()> {
        let now = self.file(name)?.bytes.len() as u64;
        let more = length.saturating_sub(now);
        let free = self.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(self.used()));
        if more > free { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn used(&self) -> u64 {
        let named = self.names.values().filter_map(|id| self.files.get(id));
        named.map(|file| file.bytes.len() as u64).sum()
    }

    /// Applies a change of names, which is not durable yet.
    fn rearrange(&mut self, item: NameChange) {
        change(&mut self.names, &item);
        self.unsynced_names.push(item);
    }
}

impl Disk for MemoryDisk {
    fn shared(&self) -> Option<Arc<dyn Disk>> {
        Some(Arc::new(Self { inner: Arc::clone(&self.inner) }))
    }

    fn location(&self) -> String {
        "(memory)".to_owned()
    }

    fn boot_id(&self) -> Option<u64> {
        Some(self.inner().power_losses)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        Ok(self.inner().names.keys().cloned().collect())
    }

    fn size(&self, name: &str) -> Result<u64, DiskError> {
        let inner = self.inner();
        let file = inner.file(name).map_err(|error| DiskError::new("size of", name, &error))?;
        Ok(file.bytes.len() as u64)
    }

    fn read(&self, name: &str, offset: u64, length: usize) -> Result<Vec<u8>, DiskError> {
        let inner = self.inner();
        let bad = inner.id(name).is_ok_and(|id| inner.unreadable.contains(&id));
        let found = if bad { Err(unreadable()) } else { inner.file(name) };
        let file = found.map_err(|error| DiskError::new("read", name, &error))?;

        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(file.bytes.len());
        let to = from.saturating_add(length).min(file.bytes.len());
        Ok(file.bytes[from..to].to_vec())
    }

    fn create(&self, name: &str) -> Result<(), DiskError> {
        self.act("create", name, |inner| {
            if inner.names.contains_key(name) {
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the name is taken"));
            }

            inner.next_file += 1;
            let id = inner.next_file;
            inner.files.insert(id, File::default());
            inner.rearrange(NameChange::Create(name.to_owned(), id));
            Ok(())
        })
    }

    fn append(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let half = &bytes[..bytes.len() / 2];
        let result = self.act("append to", name, |inner| {
            let fails = std::mem::take(&mut inner.fail_append);
            let length = (inner.file(name)?.bytes.len() + bytes.len()) as u64;
            let full = inner.room(name, length);
            let part = if fails || full.is_err() { half } else { bytes };
            let file = inner.file_mut(name)?;
            file.write_at(file.bytes.len(), part);
            full?;
            if fails { Err(io::Error::other("the append was told to fail")) } else { Ok(()) }
        });

        // A halted disk writes a part before it fails.
        let mut inner = self.inner();
        if result.is_err()
            && inner.left == Some(0)
            && let Ok(file) = inner.file_mut(name)
        {
            file.write_at(file.bytes.len(), half);
        }
        result
    }

    fn write_at(&self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let half = &bytes[..bytes.len() / 2];
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        let result = self.act("write to", name, |inner| {
            let fails = std::mem::take(&mut inner.fail_append);
            let full = inner.room(name, offset + bytes.len() as u64);
            let part = if fails || full.is_err() { half } else { bytes };
            inner.file_mut(name)?.write_at(at, part);
            full?;
            if fails { Err(io::Error::other("the write was told to fail")) } else { Ok(()) }
        });

        // A halted disk writes a part before it fails.
        let mut inner = self.inner();
        if result.is_err()
            && inner.left == Some(0)
            && let Ok(file) = inner.file_mut(name)
        {
            file.write_at(at, half);
        }
        result
    }

    fn allocate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        self.act("allocate", name, |inner| {
            inner.room(name, bytes)?;
            inner.file_mut(name)?.grow_to(usize::try_from(bytes).unwrap_or(usize::MAX));
            Ok(())
        })
    }

    fn truncate(&self, name: &str, bytes: u64) -> Result<(), DiskError> {
        self.act("cut", name, |inner| {
            let file = inner.file_mut(name)?;
            let length = usize::try_from(bytes).unwrap_or(usize::MAX);
            file.bytes.truncate(length);
            file.synced = file.synced.min(length);
            // Applied as durable at once: callers that truncate always sync before they go on.
            file.old.retain(|sector, _| (sector + 1) * SECTOR <= length);
            file.lost.retain(|sector, _| (sector + 1) * SECTOR <= length);
            Ok(())
        })
    }

    fn space(&self) -> Result<Option<Space>, DiskError> {
        let inner = self.inner();
        let space = |total| Space { total, free: total.saturating_sub(inner.used()) };
        Ok(inner.capacity.map(space))
    }

    fn sync(&self, name: &str) -> Result<(), DiskError> {
        self.act("sync", name, |inner| {
            let fails = std::mem::take(&mut inner.fail_sync);
            let file = inner.file_mut(name)?;
            let grown = file.bytes.len().saturating_sub(file.synced);

            if fails {
                file.sync_failed();
            } else {
                file.synced();
            }

            inner.largest_sync = inner.largest_sync.max(grown);
            if fails { Err(io::Error::other("the sync was told to fail")) } else { Ok(()) }
        })
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.act("rename", from, |inner| {
            let file = inner.id(from)?;
            inner.rearrange(NameChange::Rename(from.to_owned(), to.to_owned(), file));
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.act("remove", name, |inner| {
            let file = inner.id(name)?;
            inner.rearrange(NameChange::Remove(name.to_owned(), file));
            Ok(())
        })
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.act("sync", "(memory)", |inner| {
            if std::mem::take(&mut inner.fail_sync) {
                return Err(io::Error::other("the sync was told to fail"));
            }

            inner.unsynced_names.clear();
            inner.durable_names = inner.names.clone();
            let kept = &inner.durable_names;
            inner.files.retain(|id, _| kept.values().any(|file| file == id));
            Ok(())
        })
    }
}
