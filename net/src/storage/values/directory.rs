//! What the value files of one data directory share: their numbers, a cache of their blocks, and who still reads each.

use super::{ValueMemory, file_name, parse_file_name};
use crate::{
    shared::rt::{Notify, lock},
    storage::{
        disk::{Disk, remove_if_there},
        error::{DiskError, StorageError},
    },
};
use bytes::Bytes;
use lru::LruCache;
use quorate_core::types::{Index, StorageId};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, OnceLock, Weak},
};

/// What a block takes in the cache besides its bytes.
const CACHED_BLOCK_BYTES: usize = 128;

/// The number of a file, and the offset of a block in it.
type BlockKey = (u64, u32);

/// The blocks that were read last.
struct Cache {
    blocks: LruCache<BlockKey, Bytes>,
    bytes: usize,
}

/// Where the blocks of a file are.
#[derive(Debug, Default)]
pub(super) struct BlockTable {
    /// The first serial of each block.
    pub(super) serials: Vec<u64>,
    /// The offset at which each block ends.
    pub(super) ends: Vec<u32>,
}

/// What is known of damage in a file.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Where damage was found last, and what it is.
    pub(super) damage: Option<StorageError>,
    /// Values that the file has lost, and that peers have given back.
    pub(super) spares: BTreeMap<u64, Bytes>,
    /// Whether all values that are still needed can be read again, so that the next checkpoint can replace the file.
    pub(super) is_repaired: bool,
}

/// A value file that is in use. The file is not removed while this exists.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) number: u64,
    /// Set once the file's index was written or read.
    pub(super) blocks: OnceLock<BlockTable>,
    pub(super) health: Mutex<Health>,
}

/// How far a purge has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Idle,
    /// It begins with the first checkpoint that includes this entry.
    Wanted(Index),
    /// The files up to this number may have the garbage of that time.
    Rewriting(u64),
    /// No checkpoint lists such a file, but a state may still read from one.
    Sweeping(u64),
    GivenUp,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Purge {
    pub(crate) stage: Stage,
    pub(crate) files_left: usize,
    /// Why the last checkpoint got no further.
    pub(crate) obstacle: Option<String>,
    /// The disk has refused a write in the present round, whatever it says about its free space.
    pub(super) was_refused: bool,
}

#[derive(Default)]
struct Files {
    open: BTreeMap<u64, Weak<OpenFile>>,
    /// The highest number of a file that was ever open. No number is used twice, because the cache may still have its blocks.
    highest: u64,
    /// Whether `highest` also covers the files that were there at the start.
    is_listed: bool,
    pinned: Vec<Arc<OpenFile>>,
}

/// The value files of one data directory.
pub(crate) struct Directory {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) storage: StorageId,
    pub(crate) memory: ValueMemory,
    files: Mutex<Files>,
    cache: Mutex<Cache>,
    pub(super) purge: Mutex<Purge>,
    /// Notified when a file is found to be damaged.
    pub(crate) damaged: Notify,
}

impl fmt::Debug for Directory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Directory").field(&self.disk.location()).finish()
    }
}

impl Directory {
    pub(crate) fn new(disk: Arc<dyn Disk>, storage: StorageId, memory: ValueMemory) -> Arc<Self> {
        let cache = Mutex::new(Cache { blocks: LruCache::unbounded(), bytes: 0 });
        Arc::new(Self {
            disk,
            storage,
            memory,
            files: Mutex::default(),
            cache,
            purge: Mutex::default(),
            damaged: Notify::new(),
        })
    }

    /// The numbers of all value files on the disk.
    fn list(&self) -> Result<Vec<u64>, DiskError> {
        Ok(self.disk.list()?.iter().filter_map(|name| parse_file_name(name)).collect())
    }

    pub(crate) fn has_files(&self) -> Result<bool, DiskError> {
        Ok(!self.list()?.is_empty())
    }

    pub(super) fn highest_number(&self) -> u64 {
        lock(&self.files).highest
    }

    /// Whether the disk has a known size.
    pub(crate) fn is_limited(&self) -> bool {
        self.disk.space().is_ok_and(|space| space.is_some())
    }

    /// Says what is lacking, if the disk has no room for new files of so many bytes. The log needs some too.
    pub(crate) fn lacks_room(&self, bytes: u64) -> Result<Option<String>, DiskError> {
        let needed = bytes.saturating_add(bytes.min(self.memory.file_bytes() / 8));
        let short = self.disk.space()?.filter(|space| space.free < needed);
        Ok(short.map(|space| format!("needs {needed} bytes of disk space, and {} are free", space.free)))
    }

    /// Keeps a file from being removed. All who use a file share what is known of it.
    pub(super) fn open(&self, number: u64) -> Arc<OpenFile> {
        let mut files = lock(&self.files);
        files.highest = files.highest.max(number);
        files.open.get(&number).and_then(Weak::upgrade).unwrap_or_else(|| {
            let file = Arc::new(OpenFile { number, blocks: OnceLock::new(), health: Mutex::default() });
            files.open.insert(number, Arc::downgrade(&file));
            file
        })
    }

    /// Keeps all present files from being removed, even those that no readable checkpoint lists.
    pub(crate) fn pin_all(&self) -> Result<(), DiskError> {
        let pinned = self.list()?.into_iter().map(|number| self.open(number)).collect();
        lock(&self.files).pinned = pinned;
        Ok(())
    }

    pub(crate) fn unpin_all(&self) {
        lock(&self.files).pinned.clear();
    }

    /// Creates an empty file with the next number.
    pub(super) fn create(&self) -> Result<Arc<OpenFile>, DiskError> {
        let is_listed = lock(&self.files).is_listed;
        let on_disk = if is_listed { None } else { self.list()?.into_iter().max() };

        let number = {
            let mut files = lock(&self.files);
            files.highest = files.highest.max(on_disk.unwrap_or(0)) + 1;
            files.is_listed = true;
            files.highest
        };

        let file = self.open(number);
        self.disk.create(&file_name(number))?;
        Ok(file)
    }

    /// Removes the files that are neither `listed` nor open. Returns whether an open one is not listed, and so is to be removed
    /// later. No checkpoint may appear meanwhile.
    pub(crate) fn sweep(&self, listed: &BTreeSet<u64>) -> Result<bool, DiskError> {
        let stage = self.purge().stage;

        // A file is open before it is created, so one that is being written is never in this list without being open.
        let mut unlisted = self.list()?;
        unlisted.retain(|number| !listed.contains(number));

        let (open, unused): (Vec<u64>, Vec<u64>) = {
            let mut files = lock(&self.files);
            files.open.retain(|_, file| file.strong_count() > 0);
            unlisted.into_iter().partition(|number| files.open.contains_key(number))
        };

        for number in unused {
            remove_if_there(&*self.disk, &file_name(number))?;
        }
        self.swept(stage, &open);
        Ok(!open.is_empty())
    }

    pub(super) fn cached(&self, key: BlockKey) -> Option<Bytes> {
        lock(&self.cache).blocks.get(&key).cloned()
    }

    /// Adds a block to the cache, unless it would push out much of the rest.
    pub(super) fn cache(&self, key: BlockKey, block: &Bytes) {
        let room = self.memory.cache_bytes();
        let charge = |block: &Bytes| block.len() + CACHED_BLOCK_BYTES;
        if charge(block) > room / 4 {
            return;
        }

        let mut cache = lock(&self.cache);
        if cache.blocks.put(key, block.clone()).is_none() {
            cache.bytes += charge(block);
        }
        while cache.bytes > room
            && let Some((_, oldest)) = cache.blocks.pop_lru()
        {
            cache.bytes -= charge(&oldest);
        }
    }
}
