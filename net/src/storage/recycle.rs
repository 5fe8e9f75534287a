//! Prepares files for the log's next segments before they are needed, preferably from segments that are no longer needed.
//!
//! A segment that the log no longer needs is renamed to a spare file. It is reused only when that name is durable: its
//! header is cleared, it is renamed to the next segment, and it is written only when the new name is durable. So a file
//! with a segment's name is that segment, or one that was not begun yet; remains of the former segment have wrong
//! checksums.

use super::{
    begun::TailRecords,
    disk::{Disk, remove_if_there},
    error::DiskError,
    identity::is_marked,
    segment::{self, SEGMENT_HEADER_BYTES, file_name, parse_file_name},
    snapshots::SnapshotStore,
};
use crate::shared::{
    limits::{PREPARE_RETRY, TAIL_SYNC},
    rt::{Duration, Instant, lock, mpsc, timeout},
};
use quorate_core::limits;
use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, Mutex},
};

const PREFIX: &str = "spare-";

/// The name of a spare file, which was a segment.
#[must_use]
pub fn spare_name(sequence: u64) -> String {
    format!("{PREFIX}{sequence:016x}")
}

/// Whether a file of this name is a spare one.
#[must_use]
pub fn is_spare(name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|digits| parse_file_name(&format!("wal-{digits}")).is_some())
}

/// A file that is ready for a segment: its name is durable, and it has no valid content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ready {
    /// The segment's number.
    pub sequence: u64,
    /// Whether it was another segment before.
    pub recycled: bool,
}

/// Prepares files for segments, and takes old segments back.
pub struct Recycler {
    disk: Arc<dyn Disk>,
    /// Knows which segments are damaged.
    snapshots: SnapshotStore,
    /// The size of new files, in bytes.
    segment_bytes: u64,
    /// Spare files, which can be reused once their names are durable.
    spares: VecDeque<String>,
    /// Whether a file was renamed since the directory was last synced.
    renamed: bool,
}

impl fmt::Debug for Recycler {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Recycler")
            .field("segment_bytes", &self.segment_bytes)
            .field("spares", &self.spares)
            .finish_non_exhaustive()
    }
}

impl Recycler {
    /// Takes over the spare files of a directory. Their names must be durable.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn new(snapshots: SnapshotStore, segment_bytes: u64) -> Result<Self, DiskError> {
        let (disk, _) = snapshots.directory();
        let mut recycler = Self { disk, snapshots, segment_bytes, spares: VecDeque::new(), renamed: false };

        for name in recycler.disk.list()?.into_iter().filter(|name| is_spare(name)) {
            let begin = match recycler.disk.read(&name, 0, segment::MAGIC.len()) {
                // A spare that cannot be read is not reused.
                Err(error) if error.is_unreadable() => {
                    recycler.disk.remove(&name)?;
                    continue;
                }
                begin => begin?,
            };
            if is_marked(&begin, segment::MAGIC) {
                recycler.keep(name)?;
            }
        }
        Ok(recycler)
    }

    /// Keeps a spare file, if it has the right size and there are not too many.
    fn keep(&mut self, name: String) -> Result<(), DiskError> {
        let size = self.disk.size(&name)?;
        let fits = (self.segment_bytes..=self.segment_bytes.saturating_mul(limits::WAL_SEGMENT_STRETCH))
            .contains(&size);

        if fits && self.spares.len() < limits::WAL_SPARE_SEGMENTS {
            self.spares.push_back(name);
            return Ok(());
        }
        self.disk.remove(&name)
    }

    /// Removes a segment from the log. A power loss may bring it back, which does no harm: its content is read again
    /// and overruled by later segments, or skipped if segments after it are missing.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn retire(&mut self, sequence: u64) -> Result<(), DiskError> {
        let from = file_name(sequence);
        let to = spare_name(sequence);
        if !self.disk.overwrites_cheaply() {
            return self.disk.remove(&from);
        }
        if self.snapshots.is_shunned(sequence) {
            return self.disk.remove(&from);
        }

        self.disk.rename(&from, &to)?;
        self.renamed = true;
        self.keep(to)
    }

    /// Prepares a file for a segment that is begun at once. If there is too little disk space to allocate it, the file
    /// grows as far as it can.
    ///
    /// # Errors
    /// An error of the disk. An unfinished file does no harm.
    pub fn prepare(&mut self, sequence: u64) -> Result<Ready, DiskError> {
        self.make(sequence, false)
    }

    /// Prepares a file with all its disk space for a later segment.
    ///
    /// # Errors
    /// An error of the disk. An unfinished file does no harm, and if there was too little space, the call can be
    /// repeated.
    pub fn prepare_whole(&mut self, sequence: u64) -> Result<Ready, DiskError> {
        // An earlier try may have left the file, if there was not even enough space to remove it.
        remove_if_there(&*self.disk, &file_name(sequence))?;

        let made = self.make(sequence, true);
        if made.as_ref().is_err_and(DiskError::may_pass) {
            // The unfinished file may occupy disk space that the current segment needs.
            remove_if_there(&*self.disk, &file_name(sequence))?;
        }
        made
    }

    /// Fills a new file with zeros. Otherwise the file system would have to record at each sync which parts were written for
    /// the first time, which takes as long as the sync itself.
    fn fill(&self, file: &str) -> Result<(), DiskError> {
        let zeros = vec![0; limits::WAL_READ_BYTES];
        let mut at = 0;
        while at < self.segment_bytes {
            let left = usize::try_from(self.segment_bytes - at).unwrap_or(usize::MAX);
            let piece = &zeros[..left.min(zeros.len())];
            self.disk.write_at(file, at, piece)?;
            // In pieces, because a sync of the log may have to wait for this one.
            self.disk.sync(file)?;
            at += piece.len() as u64;
        }
        Ok(())
    }

    /// Makes a segment's file from a spare, or creates it. `whole`: a new file must get all its disk space, and is filled.
    fn make(&mut self, sequence: u64, whole: bool) -> Result<Ready, DiskError> {
        let file = file_name(sequence);
        // A spare is reused only when its name is durable.
        if self.renamed && !self.spares.is_empty() {
            self.disk.sync_dir()?;
            self.renamed = false;
        }

        let recycled = !self.spares.is_empty();
        match self.spares.front() {
            Some(spare) => {
                self.disk.write_at(spare, 0, &[0; SEGMENT_HEADER_BYTES])?;
                self.disk.sync(spare)?;
                self.disk.rename(spare, &file)?;
                self.spares.pop_front();
            }
            None => {
                self.disk.create(&file)?;
                match self.disk.allocate(&file, self.segment_bytes) {
                    Err(error) if error.is_full() && !whole => {}
                    allocated => allocated?,
                }
                if whole && self.disk.overwrites_cheaply() {
                    self.fill(&file)?;
                }
                self.disk.sync(&file)?;
            }
        }

        self.disk.sync_dir()?;
        Ok(Ready { sequence, recycled })
    }
}

/// Work for which no write has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Chore {
    Retire(u64),
    Prepare(u64),
    SyncTail,
}

/// What the helper reports to the log.
#[derive(Debug, Default)]
pub(super) struct Done {
    ready: Option<Ready>,
    /// There is too little space for the next segment at present.
    full: Option<DiskError>,
    failed: Option<DiskError>,
}

/// Who does a log's chores: the log itself, or a [`Helper`].
#[derive(Debug)]
pub(super) enum Chores {
    Here(Recycler),
    There { queue: mpsc::UnboundedSender<Chore>, done: Arc<Mutex<Done>> },
}

impl Chores {
    /// Removes a segment from the log, now or later.
    pub(super) fn retire(&mut self, sequence: u64) -> Result<(), DiskError> {
        match self {
            Self::Here(recycler) => recycler.retire(sequence),
            Self::There { queue, .. } => {
                // If the helper has ended, the next start does this.
                let _ = queue.send(Chore::Retire(sequence));
                Ok(())
            }
        }
    }

    /// Asks for a file for this segment.
    pub(super) fn ask(&self, sequence: u64) {
        if let Self::There { queue, .. } = self {
            let _ = queue.send(Chore::Prepare(sequence));
        }
    }

    /// Whether the file for this segment is ready.
    pub(super) fn has(&self, sequence: u64) -> bool {
        match self {
            Self::Here(_) => true,
            Self::There { done, .. } => lock(done).ready.is_some_and(|ready| ready.sequence == sequence),
        }
    }

    /// Takes the file for this segment: the one that was asked for, or one made now.
    pub(super) fn take(&mut self, sequence: u64) -> Result<Option<Ready>, DiskError> {
        match self {
            Self::Here(recycler) => recycler.prepare(sequence).map(Some),
            Self::There { done, .. } => Ok(lock(done).ready.take_if(|ready| ready.sequence == sequence)),
        }
    }

    /// The helper's error. It is as final as that of a write: a failed sync concerns the whole disk.
    pub(super) fn check(&self) -> Result<(), DiskError> {
        match self {
            Self::Here(_) => Ok(()),
            Self::There { done, .. } => lock(done).failed.clone().map_or(Ok(()), Err),
        }
    }

    /// The error if there is too little space for the next segment at present.
    pub(super) fn full(&self) -> Option<DiskError> {
        match self {
            Self::Here(_) => None,
            Self::There { done, .. } => lock(done).full.clone(),
        }
    }

    /// Hands the chores over to a helper.
    pub(super) fn give_away(&mut self) -> Option<Helper> {
        let Self::Here(_) = self else { return None };

        let (queue, chores) = mpsc::unbounded_channel();
        let done = Arc::<Mutex<Done>>::default();
        let Self::Here(recycler) = std::mem::replace(self, Self::There { queue, done: Arc::clone(&done) })
        else {
            return None;
        };
        Some(Helper { recycler, chores, later: None, synced_tail: None, last_chore: Duration::ZERO, done })
    }
}

/// Does a log's chores on its own thread.
#[derive(Debug)]
pub struct Helper {
    recycler: Recycler,
    chores: mpsc::UnboundedReceiver<Chore>,
    /// The next segment, if there was too little space for it.
    later: Option<u64>,
    synced_tail: Option<[u64; 3]>,
    /// How long the last chore took.
    last_chore: Duration,
    done: Arc<Mutex<Done>>,
}

impl Helper {
    /// Runs until the log is dropped, or the disk fails. Blocks while it works. If there was too little space, it tries again
    /// after each segment that is removed, and periodically.
    pub async fn run(mut self) {
        while let Some(chore) = self.next().await {
            let begun = Instant::now();
            if !self.work(chore) || !self.try_again(chore) {
                return;
            }
            self.last_chore = begun.elapsed();
        }
    }

    /// Does the waiting chores in place, for callers without a thread for it.
    pub fn run_waiting(&mut self) {
        if let Some(sequence) = self.later
            && !self.work(Chore::Prepare(sequence))
        {
            return;
        }

        while let Ok(chore) = self.chores.try_recv() {
            if !self.work(chore) || !self.try_again(chore) {
                return;
            }
        }
    }

    /// Waits for the next chore. A postponed preparation is due again after [`PREPARE_RETRY`] without one.
    async fn next(&mut self) -> Option<Chore> {
        let Some(later) = self.later else {
            // On a slow disk, this takes at most a tenth of its time.
            let pause = TAIL_SYNC.max(self.last_chore * 9);
            return timeout(pause, self.chores.recv()).await.unwrap_or(Some(Chore::SyncTail));
        };
        let found = timeout(PREPARE_RETRY, self.chores.recv()).await;
        found.unwrap_or(Some(Chore::Prepare(later)))
    }

    /// Tries a postponed preparation again after a chore that may have freed space. Returns false if the disk has failed.
    fn try_again(&mut self, done: Chore) -> bool {
        match (self.later, done) {
            (Some(sequence), Chore::Retire(_)) => self.work(Chore::Prepare(sequence)),
            _ => true,
        }
    }

    /// Does one chore, and publishes its result. Returns false if the disk has failed.
    fn work(&mut self, chore: Chore) -> bool {
        let result = match chore {
            Chore::Retire(sequence) => self.recycler.retire(sequence).map(|()| None),
            Chore::Prepare(sequence) => self.recycler.prepare_whole(sequence).map(Some),
            Chore::SyncTail => {
                let (disk, identity) = self.recycler.snapshots.directory();
                let tail = TailRecords { disk: &*disk, storage: identity.storage };
                tail.sync_end(&mut self.synced_tail).map(|()| None)
            }
        };

        let mut done = lock(&self.done);
        match (chore, result) {
            (Chore::Retire(_) | Chore::SyncTail, Ok(_)) => {}
            (Chore::Prepare(_), Ok(ready)) => {
                done.ready = ready;
                done.full = None;
                self.later = None;
            }
            // The next start removes the segment.
            (Chore::Retire(_), Err(error)) if error.may_pass() => {
                tracing::warn!(%error, "there is no room to take a segment out of the log");
            }
            (Chore::Prepare(sequence), Err(error)) if error.may_pass() => {
                if done.full.is_none() {
                    tracing::warn!(%error, "there is no room for the next segment of the log; the last one goes on");
                }
                done.full = Some(error);
                self.later = Some(sequence);
            }
            (_, Err(error)) => {
                tracing::error!(%error, "background work on the log has failed");
                done.failed = Some(error);
            }
        }

        done.failed.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[test]
    fn only_a_full_disk_is_a_temporary_error_and_never_for_a_sync() {
        use io::ErrorKind::{Other, PermissionDenied, QuotaExceeded, StorageFull};
        let passes = |operation, kind: io::ErrorKind| DiskError::new(operation, "f", &kind.into()).may_pass();
        for operation in ["create", "allocate", "write to", "rename", "remove"] {
            assert!(passes(operation, StorageFull) && passes(operation, QuotaExceeded), "{operation}");
            assert!(!passes(operation, Other) && !passes(operation, PermissionDenied), "{operation}");
        }
        assert!(!passes("sync", StorageFull) && !passes("sync", QuotaExceeded));
    }
}
