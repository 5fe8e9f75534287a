//! Snapshot files beside the log.
//!
//! A snapshot is written under a temporary name, synced, renamed, and its name synced; only then are older ones
//! removed. So a file with a snapshot's name is complete, or damaged.
//!
//! A snapshot file has the whole state, or is a checkpoint. Peers and backups always get a whole one.

mod checkpoints;

use super::{
    disk::{Disk, remove_if_there},
    error::{DiskError, StorageError},
    frames::{FramePlace, FrameReader, FrameWriter, SNAPSHOT_HEADER_BYTES, SnapshotHeader, read_chunk},
    identity::Identity,
    record::ReadError,
    values::{self, Import, Listed, Outgoing, ValueMemory},
};
use crate::shared::{limits::SNAPSHOT_PIECE_BYTES, rt::lock};
use bytes::Bytes;
use checkpoints::Found;
use quorate_core::{
    codec::CodecError,
    contract::{LogPosition, Snapshot},
    limits,
    state::{State, StoredValues},
    types::{Index, Term},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

pub(super) const PREFIX: &str = "snapshot-";
/// Suffixes of unfinished snapshots: of the node's own state, and of one received from a peer.
const SAVED: &str = ".save.tmp";
const RECEIVED: &str = ".received.tmp";

pub(super) fn file_name(at: LogPosition) -> String {
    format!("{PREFIX}{:016x}-{:016x}", at.term.0, at.index.0)
}

fn parse_file_name(name: &str) -> Option<LogPosition> {
    let (term, index) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let number = |digits| u64::from_str_radix(digits, 16).ok();
    let at = LogPosition { term: Term(number(term)?), index: Index(number(index)?) };
    (file_name(at) == name).then_some(at)
}

/// Whether a file of this name is an unfinished snapshot.
pub(super) fn is_aside(name: &str) -> bool {
    let snapshot = [SAVED, RECEIVED].iter().find_map(|end| name.strip_suffix(end));
    snapshot.is_some_and(SnapshotStore::is_snapshot)
}

/// A snapshot that is being received in chunks.
struct Receiving {
    at: LogPosition,
    /// The number of the chunk that is due.
    next: u64,
    sink: Sink,
}

/// Where the chunks of a peer's snapshot go.
enum Sink {
    /// Into one file, as they are.
    Whole(Writing),
    /// Into value files and a checkpoint. `chunk_bytes`: the size of the first chunk.
    Values { import: Box<Import>, chunk_bytes: usize },
}

/// A snapshot that is being written under a temporary name.
struct Writing {
    frames: FrameWriter,
    /// Bytes written since the last sync.
    unsynced: usize,
}

#[derive(Default)]
struct Inner {
    receiving: Option<Receiving>,
    /// A complete snapshot from a peer that was not loaded yet. It is kept even if there are newer ones.
    received: Option<LogPosition>,
    /// The places of the chunks in the snapshot that was read last.
    places: Option<(LogPosition, Arc<Vec<FramePlace>>)>,
    /// The report of the newest checkpoint, until its node is told.
    stored: Option<StoredValues>,
    /// Damaged snapshots that are still there.
    damaged: BTreeSet<LogPosition>,
    /// Damaged segments of the log.
    shunned: BTreeSet<u64>,
}

/// The snapshots of one data directory. There must be only one store for each; clones share it and can be used from other
/// threads, beside [`Storage`](super::Storage). Its methods block.
#[derive(Clone)]
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    identity: Identity,
    /// Held while a snapshot is saved: one at a time.
    saving: Arc<Mutex<()>>,
    /// Held while snapshots appear or go, and while value files are removed for not being listed in them. It has how often each
    /// snapshot was written.
    publishing: Arc<Mutex<BTreeMap<LogPosition, u64>>>,
    inner: Arc<Mutex<Inner>>,
    /// The checkpoints that peers are being sent.
    outgoing: Arc<Mutex<BTreeMap<(Index, Term), Outgoing>>>,
    values: Arc<values::Directory>,
    /// Whether the values of a whole snapshot are moved into files when it is loaded or received.
    keeps_values: bool,
    accepts_loss: bool,
}

impl fmt::Debug for SnapshotStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("SnapshotStore")
            .field("directory", &self.disk.location())
            .finish_non_exhaustive()
    }
}

impl SnapshotStore {
    /// The store for this directory.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, identity: Identity) -> Self {
        Self::with_values(disk, identity, None)
    }

    /// Like [`new`](Self::new). With `memory`, the store of a node that keeps its values in files.
    #[must_use]
    pub fn with_values(disk: Arc<dyn Disk>, identity: Identity, memory: Option<ValueMemory>) -> Self {
        Self {
            values: values::Directory::new(Arc::clone(&disk), identity.storage, memory.unwrap_or_default()),
            keeps_values: memory.is_some(),
            disk,
            identity,
            saving: Arc::default(),
            publishing: Arc::default(),
            inner: Arc::default(),
            outgoing: Arc::default(),
            accepts_loss: false,
        }
    }

    /// The memory for values, if this store keeps them in files.
    #[must_use]
    pub fn value_memory(&self) -> Option<ValueMemory> {
        self.keeps_values.then_some(self.values.memory)
    }

    pub(crate) const fn value_directory(&self) -> &Arc<values::Directory> {
        &self.values
    }

    /// Resolves when a value file was found to be damaged since the last call.
    pub(crate) async fn value_file_damaged(&self) {
        self.values.damaged.notified().await;
    }

    /// Makes this store one that lets the log be read even if its newest segment is missing.
    pub(super) fn accepting_loss(self) -> Self {
        Self { accepts_loss: true, ..self }
    }

    pub(super) const fn accepts_loss(&self) -> bool {
        self.accepts_loss
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn directory(&self) -> (Arc<dyn Disk>, Identity) {
        (Arc::clone(&self.disk), self.identity)
    }

    /// The directory, for messages.
    #[must_use]
    pub fn location(&self) -> String {
        self.disk.location()
    }

    /// Whether a file of this name is a snapshot.
    #[must_use]
    pub fn is_snapshot(name: &str) -> bool {
        parse_file_name(name).is_some()
    }

    /// All snapshots in the directory, also damaged ones, the newest last.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn list(&self) -> Result<Vec<LogPosition>, DiskError> {
        let mut found: Vec<_> = self.disk.list()?.iter().filter_map(|name| parse_file_name(name)).collect();
        found.sort_by_key(|at| (at.index, at.term));
        Ok(found)
    }

    /// The newest snapshot that is not known to be damaged.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn newest(&self) -> Result<Option<LogPosition>, DiskError> {
        let mut found = self.list()?;
        let inner = self.inner();
        found.retain(|at| !inner.damaged.contains(at));
        Ok(found.last().copied())
    }

    /// Marks a snapshot as damaged: it is not used or sent any more. The file stays until an intact one is durable.
    pub fn set_aside(&self, at: LogPosition) {
        self.inner().damaged.insert(at);
        self.forget_chunks(at);
    }

    /// Marks a segment of the log as damaged: its file is removed instead of reused, so that this part of the disk is not used again.
    pub fn shun(&self, sequence: u64) {
        self.inner().shunned.insert(sequence);
    }

    /// Whether a segment was marked as damaged. Clears the mark.
    pub(super) fn is_shunned(&self, sequence: u64) -> bool {
        self.inner().shunned.remove(&sequence)
    }

    /// The damaged snapshots that are still there.
    #[must_use]
    pub fn damaged(&self) -> Vec<LogPosition> {
        self.inner().damaged.iter().copied().collect()
    }

    /// Saves a state durably. Takes longer for a larger state.
    ///
    /// # Errors
    /// An error of the disk. The older snapshots are then unchanged, and there is no new one.
    pub fn save(&self, snapshot: &Snapshot) -> Result<(), StorageError> {
        self.save_while(snapshot, limits::SNAPSHOT_CHUNK_BYTES, || true).map(drop)
    }

    /// Like [`save`](Self::save), in chunks of at most this size. Asks `wanted` before each chunk, and stops and returns false
    /// when it says no.
    ///
    /// # Errors
    /// Like [`save`](Self::save).
    pub fn save_while(
        &self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
        wanted: impl FnMut() -> bool,
    ) -> Result<bool, StorageError> {
        let chunks = snapshot.state.try_encode_in(chunk_bytes);
        self.save_chunks_while(snapshot.at, chunks.map(|chunk| chunk.map_err(StorageError::from)), wanted)
    }

    #[cfg(test)]
    pub(crate) fn save_chunks(
        &self,
        at: LogPosition,
        chunks: impl Iterator<Item = Bytes>,
    ) -> Result<(), StorageError> {
        self.save_chunks_while(at, chunks.map(Ok), || true).map(|_| ())
    }

    fn save_chunks_while(
        &self,
        at: LogPosition,
        chunks: impl Iterator<Item = Result<Bytes, StorageError>>,
        mut wanted: impl FnMut() -> bool,
    ) -> Result<bool, StorageError> {
        let _one = self.saving.lock().unwrap_or_else(PoisonError::into_inner);

        let aside = format!("{}{SAVED}", file_name(at));
        let result = self.begin(at, &aside).map_err(StorageError::from).and_then(|mut writer| {
            for chunk in chunks {
                if !wanted() {
                    remove_if_there(&*self.disk, &aside)?;
                    return Ok(false);
                }
                self.append(&aside, &mut writer, &chunk?)?;
            }
            self.publish(at, &aside, writer).map(|()| true)
        });
        self.give_room(result, &aside)
    }

    /// Removes an unfinished snapshot if there was too little disk space for it.
    fn give_room<T>(&self, result: Result<T, StorageError>, aside: &str) -> Result<T, StorageError> {
        if result.as_ref().is_err_and(StorageError::may_pass) {
            remove_if_there(&*self.disk, aside)?;
            self.sweep()?;
        }
        result
    }

    /// Takes a chunk of a peer's snapshot. Number 0 starts over; after the last one the snapshot is durable.
    ///
    /// # Errors
    /// `ChunkOutOfOrder`, `TooLarge`, `TooNew`, or an error of the disk.
    pub fn store_chunk(
        &self,
        at: LogPosition,
        number: u64,
        data: &[u8],
        last: bool,
    ) -> Result<(), StorageError> {
        // This program could not start with such a snapshot.
        if let Some(level) = State::newer(data).filter(|_| number == 0) {
            return Err(StorageError::TooNew { file: file_name(at), level });
        }

        let aside = Self::received_name(at);
        let mut receiving = if number == 0 {
            self.drop_transfer()?;
            let sink = self.give_room(self.sink_for(at, data), &aside)?;
            Some(Receiving { at, next: 0, sink })
        } else {
            self.inner().receiving.take()
        };

        let expected = receiving.as_ref().filter(|it| it.at == at).map_or(0, |it| it.next);
        let Some(current) = receiving.take_if(|it| it.at == at && number == expected) else {
            self.inner().receiving = receiving;
            return Err(StorageError::ChunkOutOfOrder { snapshot: format!("{at:?}"), number, expected });
        };

        let received = self.receive(current, data, last);
        self.inner().receiving = self.give_room(received, &aside)?;
        Ok(())
    }

    /// Removes what has arrived of an unfinished snapshot.
    pub(crate) fn drop_transfer(&self) -> Result<(), StorageError> {
        let Some(Receiving { at, sink, .. }) = self.inner().receiving.take() else { return Ok(()) };

        drop(sink);
        remove_if_there(&*self.disk, &Self::received_name(at))?;
        self.sweep().map(drop)
    }

    /// Chooses where a snapshot goes that begins with this chunk.
    fn sink_for(&self, at: LogPosition, first_chunk: &[u8]) -> Result<Sink, StorageError> {
        let mut trial = Import::new(&self.values);
        if self.keeps_values && trial.push(first_chunk).is_ok() && trial.decoder.checkpoint().is_some() {
            return Ok(Sink::Values {
                import: Box::new(Import::new(&self.values)),
                chunk_bytes: first_chunk.len(),
            });
        }
        Ok(Sink::Whole(self.begin(at, &Self::received_name(at))?))
    }

    /// Stores the chunk that is due. Returns what is to take the next one; `None` after the last.
    fn receive(
        &self,
        mut current: Receiving,
        data: &[u8],
        last: bool,
    ) -> Result<Option<Receiving>, StorageError> {
        let at = current.at;
        let aside = Self::received_name(at);
        match &mut current.sink {
            Sink::Whole(writer) => self.append(&aside, writer, data)?,
            Sink::Values { import, .. } => {
                import.push(data).map_err(|error| undecodable(at, &error))?;
                import.spill()?;
            }
        }
        if !last {
            return Ok(Some(Receiving { next: current.next + 1, ..current }));
        }

        self.inner().received = Some(at);
        match current.sink {
            Sink::Whole(writer) => self.publish(at, &aside, writer)?,
            Sink::Values { import, chunk_bytes } => {
                import.decoder.check_end().map_err(|error| undecodable(at, &error))?;
                let checkpoint =
                    import.decoder.checkpoint().expect("the first chunk has told the feature level");
                self.write_checkpoint(at, &aside, checkpoint, chunk_bytes, || true)?;
            }
        }
        Ok(None)
    }

    fn received_name(at: LogPosition) -> String {
        format!("{}{RECEIVED}", file_name(at))
    }

    /// Creates the temporary file `aside`, with the snapshot's header.
    fn begin(&self, at: LogPosition, aside: &str) -> Result<Writing, DiskError> {
        let (frames, bytes) = FrameWriter::begin(&SnapshotHeader { identity: self.identity, at });
        remove_if_there(&*self.disk, aside)?;
        self.disk.create(aside)?;
        self.disk.append(aside, &bytes)?;
        Ok(Writing { frames, unsynced: 0 })
    }

    /// Appends a chunk, and syncs after every [`SNAPSHOT_PIECE_BYTES`].
    fn append(&self, aside: &str, writer: &mut Writing, chunk: &[u8]) -> Result<(), StorageError> {
        let size = chunk.len();
        let limit = limits::SNAPSHOT_CHUNK_BYTES;
        let too_large = StorageError::TooLarge { what: "a chunk of a snapshot", size, limit };

        let bytes = writer.frames.chunk(chunk).ok_or(too_large)?;
        self.disk.append(aside, &bytes)?;

        writer.unsynced += bytes.len();
        if writer.unsynced >= SNAPSHOT_PIECE_BYTES {
            writer.unsynced = 0;
            self.disk.sync(aside)?;
        }
        Ok(())
    }

    /// Renames a finished snapshot into place, then removes the snapshots that are no longer needed.
    fn publish(&self, at: LogPosition, aside: &str, writer: Writing) -> Result<(), StorageError> {
        self.disk.append(aside, &writer.frames.finish())?;
        self.disk.sync(aside)?;

        let mut publishing = lock(&self.publishing);
        *publishing.entry(at).or_default() += 1;
        self.disk.rename(aside, &file_name(at))?;
        self.forget_chunks(at);
        self.disk.sync_dir()?;

        for gone in self.outlived(at)? {
            self.remove(gone, &mut publishing)?;
        }
        self.disk.sync_dir()?;
        drop(publishing);

        // A transfer that its leader has given up would keep its keys in memory, and its value files.
        let is_overtaken =
            |it: &mut Receiving| it.at.index <= at.index && matches!(it.sink, Sink::Values { .. });
        let abandoned = self.inner().receiving.take_if(is_overtaken);
        drop(abandoned);
        self.sweep().map(drop)
    }

    /// Removes a snapshot, and all that is known of it.
    fn remove(&self, at: LogPosition, editions: &mut BTreeMap<LogPosition, u64>) -> Result<(), DiskError> {
        remove_if_there(&*self.disk, &file_name(at))?;
        editions.remove(&at);
        self.forget_chunks(at);
        self.inner().damaged.remove(&at);
        Ok(())
    }

    /// A number that changes when a snapshot is written again, as an idle master does while it frees space. If it has changed
    /// during a read, that may have got parts of two files.
    pub(super) fn edition(&self, at: LogPosition) -> u64 {
        lock(&self.publishing).get(&at).copied().unwrap_or(0)
    }

    /// The snapshots that are no longer needed once there is an intact one at this position.
    fn outlived(&self, at: LogPosition) -> Result<Vec<LogPosition>, DiskError> {
        let found = self.list()?;
        let mut inner = self.inner();
        inner.damaged.retain(|known| *known != at && found.contains(known));

        let (mut damaged, mut whole): (Vec<_>, Vec<_>) =
            found.into_iter().partition(|at| inner.damaged.contains(at));
        // A restart begins with the newest of the intact ones.
        let newest = whole.pop();
        // Damaged files go only when the snapshot that was just written is the newest.
        if newest != Some(at) {
            damaged.clear();
        }

        // The end of the list stays: the newest ones, and before all a received one that is not loaded yet.
        whole.sort_by_key(|&at| (Some(at) == inner.received, at.index, at.term));
        let kept = limits::SNAPSHOTS_KEPT;
        let stay = kept - usize::from(newest.is_some());
        whole.truncate(whole.len().saturating_sub(stay));
        whole.append(&mut damaged);
        Ok(whole)
    }

    /// A chunk, and whether it is the last one. `None`: the snapshot was removed, is known to be damaged, or has no such
    /// chunk.
    ///
    /// # Errors
    /// `Damaged` when the damage is first found, or an error of the disk.
    pub fn read_chunk(&self, at: LogPosition, number: u64) -> Result<Option<(Bytes, bool)>, StorageError> {
        if self.inner().damaged.contains(&at) {
            return Ok(None);
        }

        let read = loop {
            let edition = self.edition(at);
            let is_whole = self.inner().places.as_ref().is_some_and(|known| known.0 == at);
            let of_checkpoint = if is_whole { None } else { self.checkpoint_chunk(at, number) };
            let read = of_checkpoint.unwrap_or_else(|| self.read_known(at, number));

            if self.edition(at) == edition {
                break read;
            }
            self.forget_chunks(at);
        };

        // A damaged value file is repaired, and its checkpoint stays.
        if matches!(&read, Err(StorageError::Damaged { file, .. }) if Self::is_snapshot(file)) {
            self.set_aside(at);
        }
        read
    }

    /// Reads a chunk by its place in the file. The places are found once, and kept for the next chunks.
    fn read_known(&self, at: LogPosition, number: u64) -> Result<Option<(Bytes, bool)>, StorageError> {
        let file = file_name(at);
        let read = |offset, length| self.disk.read(&file, offset, length);
        let known =
            self.inner().places.as_ref().filter(|known| known.0 == at).map(|known| Arc::clone(&known.1));
        let places = match known {
            Some(places) => places,
            None => {
                let mut places = Vec::new();
                let Some(mut reader) = self.present(at, self.reader(at, &file, read))? else {
                    return Ok(None);
                };
                while let Some(place) = reader.skip().map_err(|error| damaged(at, error))? {
                    places.push(place);
                }
                let places = Arc::new(places);
                self.inner().places = Some((at, Arc::clone(&places)));
                places
            }
        };

        let wanted = usize::try_from(number).unwrap_or(usize::MAX);
        let Some(place) = places.get(wanted) else { return Ok(None) };
        let chunk = self.present(at, read_chunk(read, place))?;
        Ok(chunk.map(|chunk| (chunk, wanted + 1 == places.len())))
    }

    /// Opens a file, and checks that its header matches its name and directory.
    fn reader<R>(&self, at: LogPosition, file: &str, read: R) -> Result<FrameReader<R>, ReadError>
    where
        R: FnMut(u64, usize) -> Result<Vec<u8>, DiskError>,
    {
        let (header, reader) = FrameReader::begin(read)?;
        if header == (SnapshotHeader { identity: self.identity, at }) {
            return Ok(reader);
        }
        let what = format!("it is snapshot {:?} of {:?}, not {file}", header.at, header.identity);
        Err(super::record::Corruption::wrong(0, what).into())
    }

    /// Returns `None` if the snapshot does not exist.
    fn present<T>(&self, at: LogPosition, result: Result<T, ReadError>) -> Result<Option<T>, StorageError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(ReadError::Disk(error)) if error.is_missing() => Ok(None),
            Err(error) => Err(damaged(at, error)),
        }
    }

    /// The state in a snapshot. `None`: the snapshot was removed.
    ///
    /// # Errors
    /// `TooNew`, `Damaged`, or an error of the disk.
    pub fn load(&self, at: LogPosition) -> Result<Option<State>, StorageError> {
        self.inner().received.take_if(|received| *received == at);
        let loaded = self.decode(at);
        if let Err(StorageError::Damaged { .. }) = &loaded {
            self.set_aside(at);
        }
        loaded
    }

    /// Decodes the state. If that fails, the first chunk tells a newer feature level from damage.
    fn decode(&self, at: LogPosition) -> Result<Option<State>, StorageError> {
        if let Found::Checkpoint(checkpoint) = self.find(at, true)? {
            return self.load_checkpoint(at, &checkpoint).map(Some);
        }

        let mut first = true;
        let mut newer = None;
        let decoded = self.load_chunks(at, |chunks| {
            let mut chunks = chunks.inspect(|chunk| {
                if core::mem::take(&mut first) {
                    newer = State::newer(chunk);
                }
            });
            self.import(at, &mut chunks)
        })?;

        if let (Some(Err(_)), Some(level)) = (&decoded, newer) {
            return Err(StorageError::TooNew { file: file_name(at), level });
        }
        decoded.transpose()
    }

    /// Passes the chunks to `take`, in order. Its result is returned only if all of them are valid.
    pub(crate) fn load_chunks<T>(
        &self,
        at: LogPosition,
        take: impl FnOnce(&mut dyn Iterator<Item = Bytes>) -> T,
    ) -> Result<Option<T>, StorageError> {
        let file = file_name(at);
        let read = |offset, length| self.disk.read(&file, offset, length);
        let Some(reader) = self.present(at, self.reader(at, &file, read))? else { return Ok(None) };
        self.present(at, reader.take(take))
    }

    /// Reads a snapshot with all its value files, and returns the hash of its state, which is its last part. `None`: the snapshot was removed,
    /// or is too short to have one.
    ///
    /// # Errors
    /// `Damaged`, or an error of the disk.
    pub fn check(&self, at: LogPosition) -> Result<Option<u128>, StorageError> {
        let hash = self.check_file(at)?;
        self.value_files(at)?.iter().try_for_each(Listed::check_all)?;
        Ok(hash)
    }

    /// Like [`check`](Self::check), but reads only what a start needs: no value.
    pub(super) fn check_for_start(&self, at: LogPosition) -> Result<Option<u128>, StorageError> {
        let hash = self.check_file(at)?;
        self.value_files(at)?.iter().try_for_each(Listed::check_index)?;
        Ok(hash)
    }

    fn check_file(&self, at: LogPosition) -> Result<Option<u128>, StorageError> {
        const HASH: usize = size_of::<u128>();
        let mut end = Vec::new();
        let found = self.load_chunks(at, |chunks| {
            for chunk in chunks {
                end.extend_from_slice(&chunk[chunk.len().saturating_sub(HASH)..]);
                end.drain(..end.len().saturating_sub(HASH));
            }
        })?;

        let hash = end.as_slice().try_into().ok().map(u128::from_le_bytes);
        Ok(found.and(hash))
    }
}

/// The error for a snapshot whose checksums are right, and whose state does not decode.
fn undecodable(at: LogPosition, error: &CodecError) -> StorageError {
    let what = format!("the state does not decode: {error}");
    StorageError::Damaged { file: file_name(at), offset: SNAPSHOT_HEADER_BYTES as u64, what }
}

/// Turns a read error into `Damaged`, unless it is an error of the disk that does not concern this file alone.
fn damaged(at: LogPosition, error: ReadError) -> StorageError {
    match error {
        ReadError::Disk(error) if error.is_unreadable() => {
            StorageError::Damaged { file: file_name(at), offset: 0, what: error.message }
        }
        ReadError::Disk(error) => StorageError::Disk(error),
        ReadError::Flaw(corruption) => {
            StorageError::Damaged { file: file_name(at), offset: corruption.offset, what: corruption.what }
        }
    }
}
