//! A simulated disk of a master, at the level of records: durable data and pending writes. A crash keeps a prefix of the
//! pending writes; a power loss may also tear one of them.

use bytes::Bytes;
use quorate_core::{
    contract::{Entry, HardState, LogPosition, Recovered, Snapshot, Voters, Write},
    state::State,
    types::{Index, Term, WriteId},
};
use std::collections::{BTreeSet, VecDeque};

/// A snapshot is cut into about this many chunks, so that even a small state needs several.
const CHUNKS: usize = 12;
/// The smallest size of a chunk, in bytes.
const CHUNK_BYTES: usize = 256;

/// A snapshot on the disk.
#[derive(Clone, Debug)]
pub struct StoredSnapshot {
    /// The last entry that it includes.
    pub at: LogPosition,
    /// Its chunks.
    pub chunks: Vec<Bytes>,
}

/// The content of a disk.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// The newest hard state.
    pub hard_state: HardState,
    /// The newest voters.
    pub voters: Voters,
    /// The position before the first entry.
    pub start: LogPosition,
    /// The entries of the log, without gaps.
    pub entries: VecDeque<Entry>,
    /// The newest complete snapshot.
    pub snapshot: Option<StoredSnapshot>,
    /// An older snapshot, which a peer may still be reading.
    pub older: Option<StoredSnapshot>,
    /// Damaged entries. Removed when the log starts after them.
    pub damaged: BTreeSet<Index>,
    /// The damaged snapshot, if there is one.
    pub damaged_snapshot: Option<LogPosition>,
}

impl Image {
    /// Damage that nothing can replace. Checksums find it when the directory is opened, and the start is refused, as by
    /// the real storage.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        if let Some(index) = self.damaged.first() {
            return Some(format!("the log is damaged at entry {index}"));
        }
        let snapshot = self.damaged_snapshot?;
        let held = match self.whole() {
            Some(older) => self.start.index <= older.at.index && self.holds(older.at),
            None => self.start == LogPosition::default(),
        };
        (!held).then(|| format!("snapshot {snapshot:?} is damaged"))
    }

    /// The newest intact snapshot.
    #[must_use]
    pub fn whole(&self) -> Option<&StoredSnapshot> {
        let mut all = self.snapshot.iter().chain(&self.older);
        all.find(|stored| self.damaged_snapshot != Some(stored.at))
    }

    /// Whether anything in it is damaged.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        !self.damaged.is_empty() || self.damaged_snapshot.is_some()
    }

    /// Flips a bit of a stored entry, and returns its index. Spares the newest entries: damage to the last batch looks
    /// like an interrupted write.
    pub fn rot_entry(&mut self, luck: u64) -> Option<Index> {
        let old = self.entries.len().checked_sub(Self::LAST_BATCH)?;
        let place = usize::try_from(luck % old.max(1) as u64).ok().filter(|_| old > 0)?;
        let entry = self.entries.get_mut(place)?;
        entry.data = flipped(&entry.data, luck);
        self.damaged.insert(entry.index);
        Some(entry.index)
    }

    /// Flips a bit of the newest snapshot, and returns its position.
    pub fn rot_snapshot(&mut self, luck: u64) -> Option<LogPosition> {
        let stored = self.snapshot.as_mut()?;
        let place = usize::try_from(luck % stored.chunks.len().max(1) as u64).ok()?;
        let chunk = stored.chunks.get_mut(place)?;
        *chunk = flipped(chunk, luck >> 8);
        self.damaged_snapshot = Some(stored.at);
        Some(stored.at)
    }

    /// How many entries the last batch may have.
    const LAST_BATCH: usize = 32;

    /// The position of the last entry, or the one before the first.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.entries.back().map_or(self.start, Entry::position)
    }

    /// The term of an entry, or of the position before the first.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        let place = index.0.checked_sub(self.start.index.0 + 1)?;
        self.entries.get(usize::try_from(place).ok()?).map(|entry| entry.term)
    }

    /// Whether the log contains this entry, or starts after its index.
    #[must_use]
    pub fn holds(&self, at: LogPosition) -> bool {
        at.index <= self.start.index || self.term_at(at.index) == Some(at.term)
    }

    /// Applies a write.
    ///
    /// # Errors
    /// Entries that do not follow the log.
    pub fn apply(&mut self, write: &Write) -> Result<(), String> {
        self.apply_parts(write, usize::MAX)
    }

    /// Applies the first parts of a write. The first part is everything but the entries, and drops the entries that they
    /// replace; each entry is a further part.
    ///
    /// # Errors
    /// Entries that do not follow the log.
    pub fn apply_parts(&mut self, write: &Write, parts: usize) -> Result<(), String> {
        let Some(most) = parts.checked_sub(1) else { return Ok(()) };
        if let Some(start) = write.start {
            self.begin_at(start);
        }
        if let Some(first) = write.entries.first() {
            self.drop_from(first.index).map_err(|error| format!("write {}: {error}", write.io))?;
        }
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(voters) = &write.voters {
            self.voters.clone_from(voters);
        }
        for entry in write.entries.iter().take(most) {
            let last = self.last().index;
            if entry.index != last.next() {
                return Err(format!("write {}: entry {} follows {last}", write.io, entry.index));
            }
            self.entries.push_back(entry.clone());
        }
        Ok(())
    }

    fn drop_from(&mut self, first: Index) -> Result<(), String> {
        let keep = first.0.checked_sub(self.start.index.0 + 1).and_then(|keep| usize::try_from(keep).ok());
        let Some(keep) = keep.filter(|&keep| keep <= self.entries.len()) else {
            let (start, last) = (self.start.index.next(), self.last().index);
            return Err(format!("it begins with entry {first}, but the log holds {start} to {last}"));
        };
        self.entries.truncate(keep);
        Ok(())
    }

    fn begin_at(&mut self, start: LogPosition) {
        if start.index < self.start.index {
            return;
        }
        if self.term_at(start.index) == Some(start.term) {
            let gone = usize::try_from(start.index.0 - self.start.index.0).unwrap_or(usize::MAX);
            self.entries.drain(..gone.min(self.entries.len()));
        } else {
            self.entries.clear();
        }
        self.start = start;
        self.damaged = self.damaged.split_off(&start.index.next());
    }

    /// What a node reads when it starts: the newest intact snapshot, and the log.
    ///
    /// # Errors
    /// The snapshot does not decode.
    pub fn recover(&self) -> Result<Recovered, String> {
        let snapshot = match self.whole() {
            Some(stored) => Some(Snapshot { at: stored.at, state: decode(&stored.chunks)? }),
            None => None,
        };
        Ok(Recovered {
            hard_state: self.hard_state,
            voters: self.voters.clone(),
            start: self.start,
            entries: self.entries.iter().cloned().collect(),
            snapshot,
        })
    }

    /// Stores a complete snapshot, and keeps two, like the real storage: the newest, and an older one.
    pub fn store(&mut self, mut snapshot: StoredSnapshot) {
        let size = snapshot.chunks.iter().map(Bytes::len).sum::<usize>().div_ceil(CHUNKS).max(CHUNK_BYTES);
        let pieces = |chunk: &Bytes| {
            let starts = (0..chunk.len()).step_by(size);
            starts.map(|from| chunk.slice(from..chunk.len().min(from + size))).collect::<Vec<_>>()
        };
        snapshot.chunks = snapshot.chunks.iter().flat_map(pieces).collect();
        let whole = self.whole().cloned();
        match whole {
            Some(newest) if newest.at.index > snapshot.at.index => {
                // There is no third place beside a damaged snapshot, and nobody waits for one that is out of date.
                if self.damaged_snapshot.is_none() {
                    self.older = Some(snapshot);
                }
            }
            newest => {
                self.older = newest.filter(|old| old.at != snapshot.at);
                self.damaged_snapshot = None;
                self.snapshot = Some(snapshot);
            }
        }
    }

    /// The snapshot at this position, if it is intact.
    #[must_use]
    pub fn readable(&self, at: LogPosition) -> Option<&StoredSnapshot> {
        let all = self.snapshot.iter().chain(&self.older);
        all.into_iter().find(|stored| stored.at == at && self.damaged_snapshot != Some(at))
    }

    /// The state of the snapshot at this position.
    ///
    /// # Errors
    /// There is no such snapshot, or it does not decode.
    pub fn load(&self, at: LogPosition) -> Result<State, String> {
        let stored = self.readable(at).ok_or_else(|| format!("the disk holds no snapshot at {at:?}"))?;
        decode(&stored.chunks)
    }
}

fn decode(chunks: &[Bytes]) -> Result<State, String> {
    State::decode(chunks.iter().cloned()).map_err(|error| error.to_string())
}

/// Returns the bytes with one bit flipped.
fn flipped(bytes: &Bytes, luck: u64) -> Bytes {
    let mut changed = bytes.to_vec();
    let length = changed.len().max(1) as u64;
    if let Some(byte) = usize::try_from(luck % length).ok().and_then(|place| changed.get_mut(place)) {
        *byte ^= 1 << (luck / length % 8);
    }
    Bytes::from(changed)
}

/// Data that was written to a disk.
#[derive(Clone, Debug)]
pub enum Stored {
    /// A write.
    Write(Write),
    /// A complete snapshot.
    Snapshot(StoredSnapshot),
}

/// A disk that reports syncs as done without making the data durable.
#[derive(Clone, Debug)]
pub struct Lie {
    /// The data that is really durable.
    pub durable: Image,
    /// The data that it only claims to be durable, in order.
    pub said: Vec<Stored>,
}

/// A disk with its content and its pending writes.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The content, according to what the disk reported.
    pub image: Image,
    /// Pending writes, in order.
    pub waiting: VecDeque<Write>,
    /// When the last pending write is done.
    pub busy_until: u64,
    /// An incomplete snapshot from a peer.
    pub aside: Option<StoredSnapshot>,
    /// Whether the next sync fails.
    pub failing: bool,
    /// The real content, if the disk reports false syncs.
    pub lie: Option<Lie>,
    /// The number of writes so far, used as a counter for random draws.
    pub writes: u64,
}

impl Disk {
    /// Completes the writes up to this one. Calls `each` with every write before it is applied.
    ///
    /// # Errors
    /// See [`Image::apply`].
    pub fn done(&mut self, io: WriteId, mut each: impl FnMut(&Write)) -> Result<(), String> {
        while self.waiting.front().is_some_and(|write| write.io <= io) {
            let Some(write) = self.waiting.pop_front() else { break };
            each(&write);
            self.image.apply(&write)?;
            if let Some(lie) = &mut self.lie {
                lie.said.push(Stored::Write(write));
            }
        }
        Ok(())
    }

    /// Stores a complete snapshot, unless there is a newer one.
    pub fn store(&mut self, snapshot: StoredSnapshot) {
        if let Some(lie) = &mut self.lie {
            lie.said.push(Stored::Snapshot(snapshot.clone()));
        }
        self.image.store(snapshot);
    }

    /// From now on the disk reports syncs without making data durable.
    pub fn begin_lie(&mut self) {
        if self.lie.is_none() {
            self.lie = Some(Lie { durable: self.image.clone(), said: Vec::new() });
        }
    }

    /// The content after a power loss: what was durable before the false syncs, and the first `kept` of the later
    /// writes.
    ///
    /// # Errors
    /// See [`Image::apply`].
    pub fn after_lie(&self, kept: usize) -> Result<Option<Image>, String> {
        let Some(lie) = &self.lie else { return Ok(None) };
        let mut image = lie.durable.clone();
        for stored in lie.said.iter().take(kept) {
            match stored {
                Stored::Write(write) => image.apply(write)?,
                Stored::Snapshot(snapshot) => image.store(snapshot.clone()),
            }
        }
        Ok(Some(image))
    }

    /// The process ends. `survivors` pending writes reach the disk, and `parts` parts of the next one.
    ///
    /// # Errors
    /// See [`Image::apply`].
    pub fn crash(
        &mut self,
        survivors: usize,
        parts: usize,
        mut each: impl FnMut(&Write),
    ) -> Result<(), String> {
        self.aside = None;
        self.busy_until = 0;
        self.failing = false;
        for (number, write) in core::mem::take(&mut self.waiting).iter().enumerate() {
            if number < survivors {
                each(write);
                self.image.apply(write)?;
                if let Some(lie) = &mut self.lie {
                    lie.said.push(Stored::Write(write.clone()));
                }
            } else {
                if parts > 0 {
                    each(write);
                }
                self.image.apply_parts(write, parts)?;
                break;
            }
        }
        Ok(())
    }

    /// How many parts the first lost write has, which might be torn.
    #[must_use]
    pub fn parts(&self, survivors: usize) -> usize {
        self.waiting.get(survivors).map_or(0, |write| write.entries.len() + 1)
    }
}

#[cfg(test)]
mod tests;
