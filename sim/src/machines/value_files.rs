//! An in-memory model of a master's value files. It holds exactly the values that the node's checkpoints
//! require.

use bytes::Bytes;
use quorate_core::{
    contract::LogPosition,
    level::VALUE_FILES_LEVEL,
    node::ColdResult,
    random::mix,
    state::{Checkpoint, Decoder, KeyVersion, State, StoredValues, ValueFiles},
    types::Index,
};
use std::{
    any::Any,
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// What a node is fed before its next input.
#[derive(Debug)]
pub enum ValueNews {
    /// The checkpoint at this position has stored these values.
    Stored(LogPosition, StoredValues),
    /// The result of work that needed values.
    Cold(ColdResult),
}

/// The value files of one master.
#[derive(Debug, Default)]
pub struct ValueDisk {
    /// How often any of its files was read.
    reads: Arc<AtomicU64>,
    /// What its node has yet to be fed.
    pub news: Vec<ValueNews>,
    /// The entry for which its node has last asked for values.
    pub fetched_for: Index,
    /// How much work its node has handed out, and not got back.
    pub(crate) open_reads: usize,
    /// Until when reads are slow, and how long they take at most.
    pub(crate) slow: Option<(u64, u64)>,
    /// No read returns before this time.
    pub(crate) hangs_until: u64,
    /// When the last read returns that a fault has delayed.
    pub(crate) delayed_until: u64,
    /// Since when its log waits for a read that hangs.
    pub(crate) held_since: Option<u64>,
}

/// The files of one checkpoint.
#[derive(Debug)]
struct Files {
    versions: BTreeMap<u64, (KeyVersion, Bytes)>,
    /// Decides which values are in the cache, and whether another checkpoint is wanted.
    luck: u64,
    reads: Arc<AtomicU64>,
}

impl ValueFiles for Files {
    fn cached(&self, serial: u64) -> Option<Bytes> {
        self.read(serial).ok().filter(|_| mix(self.luck ^ serial).is_multiple_of(2))
    }

    fn read(&self, serial: u64) -> Result<Bytes, String> {
        self.reads.fetch_add(1, Relaxed);
        let stored = self.versions.get(&serial).map(|(_, value)| value.clone());
        stored.ok_or_else(|| format!("no checkpoint has kept the serial {serial}"))
    }

    fn wants_checkpoint(&self) -> bool {
        self.luck.is_multiple_of(8)
    }
}

impl ValueDisk {
    /// How often its files were read so far.
    #[must_use]
    pub fn reads(&self) -> u64 {
        self.reads.load(Relaxed)
    }

    fn files_of(&self, checkpoint: Checkpoint<'_>, luck: u64) -> Arc<Files> {
        let before = checkpoint.files().and_then(|files| (&**files as &dyn Any).downcast_ref::<Files>());
        let mut versions = before.map(|files| files.versions.clone()).unwrap_or_default();

        for freed in checkpoint.freed() {
            versions.remove(&freed.serial);
        }
        versions.extend(checkpoint.added().map(|added| (added.0.serial(), added.clone())));
        Arc::new(Files { versions, luck, reads: Arc::clone(&self.reads) })
    }

    /// Writes a checkpoint. Returns the bytes of its snapshot, which are made from the files alone, and the report for its node.
    #[must_use]
    pub fn save(&self, checkpoint: Checkpoint<'_>, luck: u64) -> (Vec<u8>, StoredValues) {
        let files = self.files_of(checkpoint, luck);

        let mut bytes = checkpoint.opening().to_vec();
        let first_change = checkpoint.first_change();
        for (version, value) in files.versions.values() {
            bytes.extend(version.snapshot_head(first_change));
            bytes.extend_from_slice(value);
        }
        bytes.extend(checkpoint.closing());
        (bytes, checkpoint.stored_in(files))
    }

    /// The same state as it is after a start from a checkpoint: with all its values in files, if its feature level has those.
    ///
    /// # Errors
    /// Its checkpoint does not decode.
    pub fn move_into_files(&self, state: State, luck: u64) -> Result<State, String> {
        if state.feature_level() < VALUE_FILES_LEVEL {
            return Ok(state);
        }

        let load = || {
            let mut whole = Decoder::default();
            state.encode().try_for_each(|chunk| whole.push(&chunk))?;
            let checkpoint = whole.checkpoint().expect("the level has checkpoints");
            let files = self.files_of(checkpoint, luck);

            let mut decoder =
                Decoder::of_checkpoint(&checkpoint.opening(), Arc::<Files>::clone(&files), checkpoint.end())?;
            let first_change = checkpoint.first_change();
            files
                .versions
                .values()
                .try_for_each(|(version, _)| decoder.push_version(version.clone(), first_change))?;
            checkpoint.closing().chunks(4_096).try_for_each(|chunk| decoder.push(chunk))?;
            decoder.finish()
        };
        load().map_err(|error| error.to_string())
    }
}
