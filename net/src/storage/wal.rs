//! Writes the log.

use super::{
    batch::BatchWriter,
    begun::{self, TailRecords},
    choice::begin,
    disk::{Disk, remove_if_there},
    error::{DiskError, OpenError, StorageError},
    identity::{self, Identity},
    record::Place,
    recovery::{KeptSegment, LogContent, Recovery, Torn},
    recycle::{Chores, Helper, Ready, Recycler},
    scan,
    segment::{Checkpoint, Footer, Point, SEGMENT_HEADER_BYTES, SegmentHeader, file_name, parse_file_name},
    shape::LogMetadata,
    snapshots::SnapshotStore,
    values::{self, ValueMemory},
};
use quorate_core::{
    contract::{Entry, HardState, LogPosition, Recovered, Snapshot, Voters, Write},
    limits,
    state::State,
    types::Index,
};
use std::{fmt, io, sync::Arc};

/// Options of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageOptions {
    /// The size after which a segment is followed by the next one, in bytes. Also the disk space that is allocated for each.
    pub segment_bytes: u64,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self { segment_bytes: limits::WAL_SEGMENT_BYTES }
    }
}

/// The log of one node. It has one owner, and its methods block.
pub struct Storage {
    disk: Arc<dyn Disk>,
    identity: Identity,
    snapshots: SnapshotStore,
    options: StorageOptions,
    shape: LogMetadata,
    hard_state: HardState,
    voters: Voters,
    /// The segments of the log. The last one is being written.
    segments: Vec<KeptSegment>,
    /// The end of the last batch. Everything before it is durable.
    end: Point,
    /// The summary of the current segment.
    seen: Footer,
    /// Whether the current segment has its footer, so that the next write begins a new one.
    sealed: bool,
    /// Whether the next segment was asked for.
    asked: bool,
    chores: Chores,
    /// The buffer for a batch, kept to reuse its memory.
    buffer: Vec<u8>,
    /// The first error of a write, which every later write returns.
    failed: Option<StorageError>,
    /// Where the log was found to end in an interrupted write, when it was opened.
    pub(crate) torn: Option<Torn>,
    /// Whether the log may have lost acknowledged entries at its end.
    pub(crate) is_tail_uncertain: bool,
    /// The machine's current boot, if the [`TailRecords`] of this segment can be written.
    boot: Option<u64>,
}

impl fmt::Debug for Storage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Storage")
            .field("directory", &self.disk.location())
            .field("segments", &self.segments)
            .field("end", &self.end)
            .field("failed", &self.failed)
            .finish_non_exhaustive()
    }
}

impl Storage {
    /// Opens a data directory, or creates one in an empty directory. The storage id in `identity` is used only for a new
    /// one; an existing one keeps its own, see [`identity`](Self::identity).
    ///
    /// # Errors
    /// The directory of another node or cluster, an unknown format, damage, or an error of the disk. Only in the last
    /// case may something have changed.
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: StorageOptions,
    ) -> Result<(Self, Recovered), OpenError> {
        Self::open_with_values(disk, identity, options, None)
    }

    /// Like [`open`](Self::open). With `memory`, for a node that keeps its values in files.
    ///
    /// # Errors
    /// Like [`open`](Self::open).
    pub fn open_with_values(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: StorageOptions,
        memory: Option<ValueMemory>,
    ) -> Result<(Self, Recovered), OpenError> {
        Self::open_with(disk, identity, options, memory, SnapshotStore::load)
    }

    /// Like [`open`](Self::open), with another way to load a snapshot.
    pub(crate) fn open_with(
        disk: Arc<dyn Disk>,
        identity: Identity,
        options: StorageOptions,
        memory: Option<ValueMemory>,
        load: impl FnMut(&SnapshotStore, LogPosition) -> Result<Option<State>, StorageError>,
    ) -> Result<(Self, Recovered), OpenError> {
        let Some(found) = Identity::load(&*disk)? else {
            let storage = Self::create(&SnapshotStore::with_values(disk, identity, memory), options)?;
            return Ok((storage, Recovered::default()));
        };
        identity.check(&*disk, identity::FILE, &found)?;

        let snapshots = SnapshotStore::with_values(disk, found, memory);
        let (mut recovery, choice) = begin(&snapshots, load)?;
        let tail = TailRecords { disk: &*snapshots.directory().0, storage: found.storage };
        let is_tail_uncertain = tail.preserve_verdict(recovery.readable_end())?;
        if is_tail_uncertain {
            tail.restore_ballot(&mut recovery.content.hard_state)?;
        }
        let recovery = if choice.longer { recovery.anew() } else { recovery };

        let (mut storage, content) = Self::resume(&snapshots, options, recovery)?;
        storage.is_tail_uncertain = is_tail_uncertain;
        snapshots.clean()?;
        snapshots.sweep().map_err(|error| snapshots.open_error(error))?;
        choice.tell();

        let snapshot = choice.snapshot.map(|(at, state)| Snapshot { at, state });
        let LogContent { hard_state, voters, shape, entries, .. } = content;
        Ok((storage, Recovered { hard_state, voters, start: shape.start, entries: entries.into(), snapshot }))
    }

    /// A helper for the work that no write has to wait for: preparing the next segment, and taking old ones back. Run it
    /// on its own thread; without it, writes do this work. `None`: the helper was already taken.
    pub fn helper(&mut self) -> Option<Helper> {
        self.chores.give_away()
    }

    /// The owner of the directory.
    #[must_use]
    pub const fn identity(&self) -> Identity {
        self.identity
    }

    /// The snapshot store of this directory, always the same one. It can be used from another thread.
    #[must_use]
    pub fn snapshots(&self) -> SnapshotStore {
        self.snapshots.clone()
    }

    /// The first use of a directory: creates the log first, then the identity, so that a directory with an identity always has a log.
    fn create(snapshots: &SnapshotStore, options: StorageOptions) -> Result<Self, OpenError> {
        let (disk, identity) = snapshots.directory();
        let first = file_name(1);
        for name in disk.list()? {
            let data = parse_file_name(&name).is_some()
                || SnapshotStore::is_snapshot(&name)
                || values::parse_file_name(&name).is_some();
            if data && !(name == first && is_beginning(&*disk, identity)?) {
                return Err(OpenError::NoIdentity { directory: disk.location(), file: name });
            }
        }

        remove_if_there(&*disk, &first)?;
        let mut storage = Self::blank(snapshots, options)?;
        storage.begin_segment(1, Point::default(), &[])?;
        identity.store(&*storage.disk)?;
        Ok(storage)
    }

    /// A log without any segment, to be filled in by [`create`](Self::create) or [`resume`](Self::resume).
    fn blank(snapshots: &SnapshotStore, options: StorageOptions) -> Result<Self, DiskError> {
        let recycler = Recycler::new(snapshots.clone(), options.segment_bytes)?;
        let (disk, identity) = snapshots.directory();
        Ok(Self {
            disk,
            identity,
            snapshots: snapshots.clone(),
            options,
            shape: LogMetadata::default(),
            hard_state: HardState::default(),
            voters: Voters::new(),
            segments: Vec::new(),
            end: Point::default(),
            seen: Footer::default(),
            sealed: false,
            asked: false,
            chores: Chores::Here(recycler),
            buffer: Vec::new(),
            failed: None,
            torn: None,
            is_tail_uncertain: false,
            boot: None,
        })
    }

    /// Continues the log in a new segment, which repeats everything that no completed sync has confirmed.
    pub(super) fn resume(
        snapshots: &SnapshotStore,
        options: StorageOptions,
        recovery: Recovery,
    ) -> Result<(Self, LogContent), OpenError> {
        let Recovery { mut content, mut segments, mut dead, end, durable, unsure, highest, torn } = recovery;
        let counts = |kept: &KeptSegment| kept.sequence <= durable.sequence;
        dead.extend(segments.iter().filter(|kept| !counts(kept)).map(|kept| kept.sequence));
        segments.retain(counts);

        // If the first opening was interrupted, the names of `identity` and of spare files may not be durable yet.
        snapshots.directory().0.sync_dir()?;
        let mut storage = Self::blank(snapshots, options)?;
        storage.shape = content.shape.clone();
        storage.hard_state = content.hard_state;
        storage.voters = content.voters.clone();
        storage.segments = segments;
        storage.torn = torn.into_iter().next();

        let from = unsure.unwrap_or(Index(u64::MAX));
        let certain = content.entries.partition_point(|entry| entry.index < from);
        storage.begin_segment(highest + 1, durable, &content.entries.make_contiguous()[certain..])?;

        // The old last segment is not written any more. Without this, its unused allocated space would stay occupied until
        // the log starts after it, and each restart would add another such file.
        let kept = storage.segments.iter().any(|kept| kept.sequence == end.sequence);
        if kept {
            storage.cut(end)?;
        }

        for sequence in dead {
            storage.chores.retire(sequence)?;
        }
        storage.trim()?;
        Ok((storage, content))
    }

    /// Frees the space after the last batch of a segment that is not written any more.
    fn cut(&self, end: Point) -> Result<(), DiskError> {
        let file = file_name(end.sequence);
        match self.disk.truncate(&file, end.offset) {
            // A start must not fail because it cannot free space.
            Err(error) if error.may_pass() => Ok(()),
            cut => cut.and_then(|()| self.disk.sync(&file)),
        }
    }

    /// Writes all parts of all writes, in order, as one batch with one sync. When it returns `Ok`, all of it is
    /// durable; after a crash before that, all of it is there, or at most its term and vote.
    ///
    /// # Errors
    /// An error is final: every later call returns the first one.
    pub fn write(&mut self, batch: &[Write]) -> Result<(), StorageError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }

        let result = self.write_batch(batch);
        self.failed = result.as_ref().err().cloned();
        result
    }

    fn write_batch(&mut self, writes: &[Write]) -> Result<(), StorageError> {
        self.chores.check()?;

        let sequence = self.end.sequence + 1;
        if self.sealed {
            self.begin_segment(sequence, self.end, &[])?;
            self.trim()?;
        }

        debug_assert!(
            self.segments.last().is_some_and(|current| current.sequence == self.end.sequence),
            "the last kept segment is the one that is being written"
        );
        let before = self.hard_state;
        let mut batch = BatchWriter::new(self.place(), self.end.offset, std::mem::take(&mut self.buffer));
        for write in writes {
            self.encode(&mut batch, write)?;
        }
        if batch.is_empty() {
            return Ok(());
        }

        // Ask for the next segment's file when this one is half full, so that it is ready in time.
        let sequence = self.end.sequence + 1;
        if !self.asked && batch.end() >= self.options.segment_bytes / 2 {
            self.asked = true;
            self.chores.ask(sequence);
        }

        // A full segment is extended until the next one is ready, but only up to a limit if disk space is short.
        if batch.end() > self.options.segment_bytes.saturating_mul(limits::WAL_SEGMENT_STRETCH)
            && !self.chores.has(sequence)
            && let Some(error) = self.chores.full()
        {
            return Err(error.into());
        }

        self.sealed = batch.end() >= self.options.segment_bytes && self.chores.has(sequence);
        let seen = self.seen;
        let records = batch.records();
        let footer = self.sealed.then_some(seen);
        let (bytes, checksum) = batch.finish(self.end.checksum, footer);

        let file = file_name(self.end.sequence);
        self.disk.write_at(&file, self.end.offset, &bytes)?;
        self.sync_batch(&file, before)?;

        self.end.offset += bytes.len() as u64;
        self.end.checksum = checksum;
        self.seen.records += records;
        self.keep_buffer(bytes);
        self.record_tail(writes)?;

        if writes.iter().any(|write| write.start.is_some()) {
            self.trim()?;
        }
        Ok(())
    }

    fn tail(&self) -> TailRecords<'_> {
        TailRecords { disk: &*self.disk, storage: self.identity.storage }
    }

    /// Syncs the current segment, and a copy of the term and the vote if they differ from those `before`.
    fn sync_batch(&self, file: &str, before: HardState) -> Result<(), DiskError> {
        let HardState { term, vote, .. } = self.hard_state;
        if self.boot.is_none() || (term, vote) == (before.term, before.vote) {
            return self.disk.sync(file);
        }

        self.tail().record_ballot(self.hard_state)?;
        self.disk.sync_both(file, begun::FILE)
    }

    /// Records that these writes are durable, before anybody is told so.
    fn record_tail(&mut self, writes: &[Write]) -> Result<(), DiskError> {
        if let Some(boot) = self.boot {
            self.tail().record_end(boot, self.end)?;
        }

        // Only the current leader makes such an entry, and it follows everything that is committed.
        let mut newest = writes.iter().filter_map(|write| write.entries.last());
        if self.is_tail_uncertain && newest.any(|entry| entry.term == self.hard_state.term) {
            self.tail().trust()?;
            self.is_tail_uncertain = false;
        }
        Ok(())
    }

    const fn place(&self) -> Place {
        Place { storage: self.identity.storage, sequence: self.end.sequence }
    }

    /// Keeps the buffer for the next batch, unless it is very large.
    fn keep_buffer(&mut self, buffer: Vec<u8>) {
        if buffer.capacity() <= limits::WAL_READ_BYTES {
            self.buffer = buffer;
        }
    }

    /// Adds one write to a batch and applies it to the known state of the log. Refuses whatever recovery would refuse.
    fn encode(&mut self, batch: &mut BatchWriter, write: &Write) -> Result<(), StorageError> {
        let Write { start, entries, hard_state, voters, .. } = write;
        if let Some(at) = *start {
            let dropped = !self.shape.holds(at);
            self.shape.begin(at, dropped).map_err(StorageError::Refused)?;
            batch.log_start(at, dropped);
        }

        if let Some(entry) = entries.iter().find(|entry| entry.data.len() > limits::ENTRY_BYTES) {
            let size = entry.data.len();
            let limit = limits::ENTRY_BYTES;
            return Err(StorageError::TooLarge { what: "an entry", size, limit });
        }
        self.shape.add(entries).map_err(StorageError::Refused)?;
        batch.entries(entries);
        if let Some(current) = self.segments.last_mut() {
            current.note(entries);
        }
        note(&mut self.seen, entries);

        if let Some(hard_state) = hard_state {
            let before = self.hard_state.term;
            let now = hard_state.term;
            if now < before {
                return Err(StorageError::Refused(format!("the term goes back from {before} to {now}")));
            }
            self.hard_state = *hard_state;
            batch.hard_state(hard_state);
        }

        let commit = self.hard_state.commit;
        let last = self.shape.last().index;
        if commit > last {
            return Err(StorageError::Refused(format!("commit is {commit}, but the log ends at {last}")));
        }

        if let Some(voters) = voters {
            self.voters.clone_from(voters);
            batch.voters(voters);
        }
        Ok(())
    }

    /// Begins a segment durably, with a checkpoint and the entries in `repeat`, the last ones of the log.
    fn begin_segment(&mut self, sequence: u64, previous: Point, repeat: &[Entry]) -> Result<(), DiskError> {
        debug_assert!(
            previous.sequence < sequence,
            "a header that names no earlier segment cannot be read back"
        );

        let end = match repeat.first() {
            Some(first) => self.shape.position(Index(first.index.0 - 1)).unwrap_or_default(),
            None => self.shape.last(),
        };
        let checkpoint = Checkpoint {
            hard_state: self.hard_state,
            start: self.shape.start,
            end,
            voters: self.voters.clone(),
        };

        let missing = || io::Error::other("no file was made ready for this segment");
        let ready = self.chores.take(sequence)?;
        let Ready { recycled, .. } =
            ready.ok_or_else(|| DiskError::new("begin", &file_name(sequence), &missing()))?;

        let first = end.index.next();
        let header = SegmentHeader { identity: self.identity, sequence, first, previous, recycled };
        let (bytes, records, checksum) = segment_bytes(&header, &checkpoint, repeat);
        let next = file_name(sequence);
        self.disk.write_at(&next, 0, &bytes)?;
        self.disk.sync(&next)?;
        begun::note(&*self.disk, self.identity.storage, sequence)?;

        self.end = Point { sequence, offset: bytes.len() as u64, checksum };
        self.boot = self.tail().begin(self.end)?;
        self.sealed = false;
        self.asked = false;
        self.seen = Footer { records, ..Footer::default() };
        note(&mut self.seen, repeat);

        let mut kept = KeptSegment { sequence, lowest: None };
        kept.note(repeat);
        self.segments.push(kept);
        Ok(())
    }

    /// Removes the segments without any entry of the log. A power loss may bring them back, which does no harm: their
    /// content is read again and overruled by later segments, or skipped if segments after them are missing.
    fn trim(&mut self) -> Result<(), DiskError> {
        let first = self.shape.start.index.next();
        let empty = self.shape.last().index < first;
        let holds_first = |kept: &KeptSegment| kept.lowest.is_some_and(|lowest| lowest <= first);
        let current = self.segments.len() - 1;
        let needed = if empty { current } else { self.segments.iter().rposition(holds_first).unwrap_or(0) };

        for kept in self.segments.drain(..needed) {
            self.chores.retire(kept.sequence)?;
        }
        Ok(())
    }
}

/// Adds the indexes of entries to a segment's summary.
fn note(seen: &mut Footer, entries: &[Entry]) {
    if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
        seen.note(first.index, last.index);
    }
}

/// The first bytes of a segment, how many records it has, and the checksum of the last one.
fn segment_bytes(header: &SegmentHeader, checkpoint: &Checkpoint, repeat: &[Entry]) -> (Vec<u8>, u64, u32) {
    let (mut bytes, checksum) = header.encode();
    let mut batch = BatchWriter::new(header.place(), SEGMENT_HEADER_BYTES as u64, Vec::new());
    batch.checkpoint(checkpoint);
    batch.entries(repeat);
    let records = batch.records();
    let (batch, checksum) = batch.finish(checksum, None);
    bytes.extend_from_slice(&batch);
    (bytes, records, checksum)
}

/// Whether the first segment is still as it was created, or was not created completely.
fn is_beginning(disk: &dyn Disk, identity: Identity) -> Result<bool, DiskError> {
    let file = file_name(1);
    let bytes = disk.read(&file, 0, SEGMENT_HEADER_BYTES)?;
    let previous = Point::default();
    let header = match SegmentHeader::decode(&bytes) {
        Some((header, _)) => header,
        None => SegmentHeader { identity, sequence: 1, first: Index(1), previous, recycled: false },
    };

    let (empty, ..) = segment_bytes(&header, &Checkpoint::default(), &[]);
    let behind = scan::behind(
        header.place(),
        &mut |offset, length| disk.read(&file, offset, length),
        empty.len() as u64,
        disk.size(&file)?,
    )?;
    Ok(!behind.written)
}
