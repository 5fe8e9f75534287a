//! The log and the snapshots on a [`Disk`](crate::storage::Disk), for the driver's threads.

use crate::{
    master::driver::{LoadError, LogWriter, SnapshotFiles},
    storage::{SnapshotStore, Storage, StorageError, ValueMemory},
};
use bytes::Bytes;
use quorate_core::{
    contract::{LogPosition, Snapshot, Write},
    state::{State, StoredValues},
};
use std::future::{Ready, ready};
#[cfg(not(madsim))]
use {
    crate::shared::limits::{SAVE_PAUSE, SAVE_STRETCH},
    std::{thread, time::Instant},
};

fn text(error: &StorageError) -> String {
    error.to_string()
}

impl LogWriter for Storage {
    fn write(&mut self, batch: &[Write]) -> impl Future<Output = Result<(), String>> + Send {
        ready(Self::write(self, batch).map_err(|error| text(&error)))
    }

    fn is_tail_uncertain(&self) -> bool {
        self.is_tail_uncertain
    }
}

/// Wraps `wanted` so that it sleeps before each chunk, and a large state is written at an even pace. The saver has its own
/// thread, so it may block.
#[cfg(not(madsim))]
fn evenly(wanted: impl Fn() -> bool) -> impl FnMut() -> bool {
    let mut begun = Instant::now();
    move || {
        thread::sleep((begun.elapsed() * (SAVE_STRETCH - 1)).min(SAVE_PAUSE));
        begun = Instant::now();
        wanted()
    }
}

/// A simulated disk determines its own speed.
#[cfg(madsim)]
const fn evenly<T>(wanted: T) -> T {
    wanted
}

impl SnapshotFiles for SnapshotStore {
    fn are_damaged(&self) -> bool {
        !self.damaged().is_empty()
    }

    fn save(
        &mut self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
        wanted: impl Fn() -> bool + Send,
    ) -> impl Future<Output = Result<bool, String>> + Send {
        // A checkpoint is not paced: its values stay in memory until it is done.
        let saved = match snapshot.state.checkpoint() {
            Some(checkpoint) => self.save_checkpoint(snapshot.at, checkpoint, chunk_bytes, wanted),
            None => self.save_while(snapshot, chunk_bytes, evenly(wanted)),
        };

        ready(match saved {
            Ok(saved) => Ok(saved),
            Err(error @ StorageError::Damaged { .. }) => {
                tracing::warn!(%error, at = ?snapshot.at, "a snapshot waits for the repair of a value");
                Ok(false)
            }
            Err(error) if error.may_pass() => {
                tracing::warn!(%error, at = ?snapshot.at, "there is no room for a snapshot");
                Ok(false)
            }
            Err(error) => Err(text(&error)),
        })
    }

    fn store_chunk(
        &mut self,
        at: LogPosition,
        number: u64,
        data: Bytes,
        last: bool,
    ) -> impl Future<Output = Result<bool, LoadError>> + Send {
        let stored: Ready<Result<bool, LoadError>> =
            ready(match Self::store_chunk(self, at, number, &data, last) {
                Ok(()) => Ok(true),
                Err(StorageError::TooNew { level, .. }) => Err(LoadError::TooNew(level)),
                Err(error @ StorageError::Disk(_)) if !error.may_pass() => {
                    Err(LoadError::Unreadable(text(&error)))
                }
                Err(error) => {
                    tracing::warn!(%error, ?at, number, "a chunk of a snapshot is dropped");
                    Ok(false)
                }
            });
        stored
    }

    fn read_chunk(
        &mut self,
        at: LogPosition,
        number: u64,
    ) -> impl Future<Output = Result<Option<(Bytes, bool)>, String>> + Send {
        ready(Self::read_chunk(self, at, number).map_err(|error| text(&error)))
    }

    fn load(&mut self, at: LogPosition) -> impl Future<Output = Result<Option<State>, LoadError>> + Send {
        ready(Self::load(self, at).map_err(|error| match error {
            StorageError::TooNew { level, .. } => LoadError::TooNew(level),
            other => LoadError::Unreadable(text(&other)),
        }))
    }

    fn checkpoint_bytes(&self) -> Option<u64> {
        self.value_memory().map(ValueMemory::checkpoint_bytes)
    }

    fn take_stored(&mut self) -> Option<StoredValues> {
        Self::take_stored(self)
    }

    fn sweep(&mut self) -> Result<bool, String> {
        Self::sweep(self).map_err(|error| text(&error))
    }
}
