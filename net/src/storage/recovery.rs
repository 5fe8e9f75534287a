//! Reads the log. Changes nothing on the disk.
//!
//! The last segment is the newest one with a complete first batch. Its header names the segment before it, and so on. A
//! segment with a successor must be intact up to the offset that the successor names. In the last segment, whatever
//! follows the last complete batch counts as an interrupted write, unless a later batch says that it was durable, or
//! the record in `begun/tail.rs` does. Nothing else proves that: the sectors of one unsynced batch may reach the disk in any order.
//!
//! Segments are read in pieces of [`WAL_READ_BYTES`](quorate_core::limits::WAL_READ_BYTES), and the data of entries shares
//! the bytes that were read.

use super::{
    batch::{EntriesIn, Record},
    begun,
    disk::Disk,
    error::{DiskError, OpenError},
    identity::{FORMAT, Identity},
    record::{Corruption, Place, ReadError},
    scan::{self, Scan, Source, TrailingBytes},
    segment::{
        self, Checkpoint, Footer, Point, SEGMENT_HEADER_BYTES, SegmentHeader, file_name, parse_file_name,
    },
    shape::LogMetadata,
    snapshots::SnapshotStore,
};
use quorate_core::{
    contract::{Entry, HardState, LogPosition, Voters},
    types::Index,
};
use std::collections::{BTreeSet, VecDeque};

/// A segment that the log needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptSegment {
    /// Its number.
    pub sequence: u64,
    /// The lowest index of the entries in it.
    pub lowest: Option<Index>,
}

impl KeptSegment {
    /// A segment with the entries that its summary describes.
    #[must_use]
    pub fn new(sequence: u64, seen: &Footer) -> Self {
        Self { sequence, lowest: (seen.lowest.0 > 0).then_some(seen.lowest) }
    }

    /// Notes entries that were added to the segment.
    pub fn note(&mut self, entries: &[Entry]) {
        let first = entries.first().map(|entry| entry.index);
        self.lowest = [self.lowest, first].into_iter().flatten().min();
    }
}

/// The content of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogContent {
    /// The newest hard state.
    pub hard_state: HardState,
    /// The newest voters.
    pub voters: Voters,
    /// Where the log starts and ends.
    pub shape: LogMetadata,
    /// Its entries.
    pub entries: VecDeque<Entry>,
    /// Entries after this index are kept if they are in the files, even if the log starts later.
    keep: Option<Index>,
}

impl LogContent {
    /// Starts the log after `at`, or earlier as far as `keep` asks for it and the entries are there.
    fn begin(&mut self, at: LogPosition) -> Result<(), String> {
        let shape = &mut self.shape;
        let wanted = self.keep.map(|keep| keep.max(shape.before.index)).filter(|keep| *keep < at.index);
        // The term must be known: 0 means unknown, except before the first entry.
        let known = |kept: &LogPosition| kept.term.0 > 0 || kept.index.0 == 0;
        let Some(kept) = wanted.and_then(|keep| shape.position(keep)).filter(known) else {
            return shape.begin(at, false);
        };

        if kept.index > shape.start.index { shape.begin(kept, false) } else { Ok(()) }
    }

    /// Drops the entries from `from` on, and those before the log's first known entry.
    fn fit(&mut self, from: Index) {
        while self.entries.back().is_some_and(|entry| entry.index >= from) {
            self.entries.pop_back();
        }
        while self.entries.front().is_some_and(|entry| entry.index <= self.shape.before.index) {
            self.entries.pop_front();
        }
    }

    /// Applies one record. `opening`: the record is in the first segment that is read.
    fn apply(&mut self, record: Record<EntriesIn<'_>>, opening: bool) -> Result<(), String> {
        match record {
            Record::Entries(mut entries) => {
                if let Some(first) = entries.first() {
                    self.shape.cut_for(first)?;
                    self.fit(first);
                }
                entries.try_for_each(|entry| {
                    let entry = entry?;
                    self.shape.push(entry.position())?;
                    self.entries.push_back(entry);
                    Ok::<(), String>(())
                })?;
            }
            Record::HardState(hard_state) => self.set_hard_state(hard_state)?,
            Record::Voters(voters) => self.voters = voters,
            Record::LogStart { at, dropped } => {
                if dropped {
                    self.shape.begin(at, true)?;
                } else {
                    self.begin(at)?;
                }
                self.fit(self.shape.last().index.next());
            }
            Record::Checkpoint(checkpoint) => self.checkpoint(checkpoint, opening)?,
        }
        Ok(())
    }

    fn set_hard_state(&mut self, hard_state: HardState) -> Result<(), String> {
        if hard_state.term < self.hard_state.term {
            return Err(format!("the term goes back from {} to {}", self.hard_state.term, hard_state.term));
        }
        self.hard_state = hard_state;
        Ok(())
    }

    /// Applies a segment's checkpoint. The first one begins the log; a later one must agree with what was read before it.
    fn checkpoint(&mut self, checkpoint: Checkpoint, opening: bool) -> Result<(), String> {
        let Checkpoint { hard_state, start, end, voters } = checkpoint;
        self.set_hard_state(hard_state)?;
        self.voters = voters;

        if end.index < start.index || end.term < start.term || (end.index == start.index && end != start) {
            return Err(format!("the log ends at {end:?}, which cannot follow its start {start:?}"));
        }

        if opening {
            self.shape = LogMetadata::new(start, end);
        } else if end == start {
            self.shape.begin(start, true)?;
        } else {
            let known = self.shape.position(end.index);
            if end.index > self.shape.last().index || known.is_some_and(|at| at.term.0 != 0 && at != end) {
                return Err(format!("the log should hold {end:?}, but ends at {:?}", self.shape.last()));
            }
            self.shape.cut(end.index);
            if self.shape.before.index == end.index {
                self.shape.before = end;
            }
            self.begin(start)?;
        }

        self.fit(self.shape.last().index.next());
        Ok(())
    }
}

/// An interrupted write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Torn {
    /// The file.
    pub file: String,
    /// The offset from which on the file has no valid data.
    pub offset: u64,
}

/// The content of a directory, and where to continue it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// What the log says.
    pub content: LogContent,
    /// The segments that were read, in order.
    pub segments: Vec<KeptSegment>,
    /// Segments that are out of use: their first batch is incomplete, or a later segment names another predecessor.
    pub dead: Vec<u64>,
    /// The end of the last complete batch.
    pub end: Point,
    /// The end of the data that a completed sync has confirmed.
    pub durable: Point,
    /// Entries from this index on may not be durable.
    pub unsure: Option<Index>,
    /// The highest sequence number of a segment.
    pub highest: u64,
    /// Interrupted writes.
    pub torn: Vec<Torn>,
}

impl Recovery {
    pub(super) fn readable_end(&self) -> begun::ReadableEnd {
        let is_broken = self.torn.iter().any(|torn| torn.file == file_name(self.end.sequence));
        begun::ReadableEnd { end: self.end, durable: self.durable, is_broken }
    }

    /// The same content for a log that is written anew: all of it will be written once more, into new files.
    #[must_use]
    pub fn anew(mut self) -> Self {
        self.dead.extend(self.segments.drain(..).map(|kept| kept.sequence));
        Self { durable: Point::default(), unsure: Some(Index(0)), ..self }
    }
}

struct Reader<'disk> {
    disk: &'disk dyn Disk,
    identity: Identity,
}

/// The state of the last segment.
struct Last {
    end: Point,
    header: SegmentHeader,
    durable: Point,
    unsure: Option<Index>,
}

impl<'disk> Reader<'disk> {
    fn corrupt(&self, sequence: u64, offset: u64, what: impl Into<String>) -> OpenError {
        OpenError::Corrupt {
            directory: self.disk.location(),
            file: file_name(sequence),
            offset,
            what: what.into(),
        }
    }

    fn corruption_error(&self, sequence: u64, corruption: Corruption) -> OpenError {
        self.corrupt(sequence, corruption.offset, corruption.what)
    }

    fn failed(&self, sequence: u64, error: ReadError) -> OpenError {
        match error {
            ReadError::Disk(error) => error.into(),
            ReadError::Flaw(corruption) => self.corruption_error(sequence, corruption),
        }
    }

    fn source(&self, sequence: u64) -> impl Source + use<'disk> {
        let disk = self.disk;
        let file = file_name(sequence);
        move |offset, length| disk.read(&file, offset, length)
    }

    /// The first bytes of a segment. Fails if its format is unknown.
    fn beginning(&self, sequence: u64) -> Result<Vec<u8>, OpenError> {
        let bytes = self.disk.read(&file_name(sequence), 0, SEGMENT_HEADER_BYTES)?;
        let Some(found) = segment::segment_other_format(&bytes) else { return Ok(bytes) };
        let directory = self.disk.location();
        let file = file_name(sequence);
        Err(OpenError::OtherFormat { directory, file, found, known: FORMAT })
    }

    /// Reads a segment without a successor. `None`: its first batch is incomplete, or it was never begun.
    fn last(&self, sequence: u64, torn: &mut Vec<Torn>) -> Result<Option<Last>, OpenError> {
        let bytes = self.beginning(sequence)?;
        let size = self.disk.size(&file_name(sequence))?;
        let mut place = Place { storage: self.identity.storage, sequence };
        let mut recycled = bytes.iter().all(|&byte| byte == 0);
        if let Some((header, _)) = SegmentHeader::decode(&bytes) {
            header.check(self.disk, &self.identity, sequence)?;
            place = header.place();
            recycled = header.recycled;
        }

        let (mut scan, corruption) = match Scan::begin(self.source(sequence), size) {
            Ok(mut scan) => {
                let corruption = exhaust(&mut scan)?;
                (Some(scan), corruption)
            }
            Err(ReadError::Flaw(corruption)) => (None, Some(corruption)),
            Err(ReadError::Disk(error)) => return Err(error.into()),
        };

        // Tell an interrupted write from damage to durable data.
        if let Some(corruption) = corruption {
            if !corruption.torn {
                return Err(self.corruption_error(sequence, corruption));
            }

            let behind = match &mut scan {
                Some(scan) => scan.behind(place, corruption.offset)?,
                None => scan::behind(place, &mut self.source(sequence), corruption.offset, size)?,
            };
            let TrailingBytes { proof, written, begun } = behind;
            if let Some(proof) = proof {
                let what =
                    format!("{}; the batch at byte {proof} shows that it was durable", corruption.what);
                return Err(self.corrupt(sequence, corruption.offset, what));
            }

            // In a recycled file, bytes of the former segment do not mean that something was written.
            let whole = scan.as_ref().map_or(0, |scan| scan.end().offset);
            let has_valid_head = corruption.offset > whole;
            if has_valid_head || begun || (written && !recycled) {
                torn.push(Torn { file: file_name(sequence), offset: whole });
            }
        }

        let scan = scan.filter(|scan| scan.end().offset > SEGMENT_HEADER_BYTES as u64);
        Ok(scan.map(|scan| {
            let (durable, unsure) = scan.vouched();
            Last { end: scan.end(), header: *scan.header(), durable, unsure }
        }))
    }

    /// A segment's header.
    fn header(&self, sequence: u64) -> Result<SegmentHeader, OpenError> {
        let bytes = self.beginning(sequence)?;
        let (header, _) = SegmentHeader::decode(&bytes)
            .ok_or_else(|| self.corrupt(sequence, 0, "the segment's header is not whole"))?;
        header.check(self.disk, &self.identity, sequence)?;
        Ok(header)
    }

    /// Applies the records of a segment up to the offset where it must end.
    fn replay(&self, end: Point, recovery: &mut Recovery) -> Result<(), OpenError> {
        let sequence = end.sequence;
        let opening = recovery.segments.is_empty();
        let mut scan =
            Scan::begin(self.source(sequence), end.offset).map_err(|error| self.failed(sequence, error))?;

        while let Some(batch) = scan.next_batch().map_err(|error| self.failed(sequence, error))? {
            for found in scan.records(&batch) {
                let found = found.map_err(|corruption| self.corruption_error(sequence, corruption))?;
                recovery
                    .content
                    .apply(found.record, opening)
                    .map_err(|what| self.corrupt(sequence, found.offset, what))?;
            }
        }

        if scan.end() != end {
            let what = "the file does not end as the next segment says";
            return Err(self.corrupt(sequence, scan.end().offset, what));
        }

        recovery.segments.push(KeptSegment::new(sequence, &scan.seen()));
        Ok(())
    }
}

/// Reads to the end of the segment, or to the first corruption, which it returns.
fn exhaust(scan: &mut Scan<impl Source>) -> Result<Option<Corruption>, DiskError> {
    loop {
        match scan.next_batch() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(None),
            Err(ReadError::Flaw(corruption)) => return Ok(Some(corruption)),
            Err(ReadError::Disk(error)) => return Err(error),
        }
    }
}

/// Reads the log. `None`: no segment has a complete first batch.
///
/// # Errors
/// Damage, files of another node, an unknown format, or an error of the disk.
pub fn recover(disk: &dyn Disk, identity: Identity) -> Result<Option<Recovery>, OpenError> {
    recover_from(disk, identity, None)
}

/// Like [`recover`], but also keeps the entries after `keep` that are still in the files, even if the log starts later.
///
/// # Errors
/// Like [`recover`].
pub fn recover_from(
    disk: &dyn Disk,
    identity: Identity,
    keep: Option<Index>,
) -> Result<Option<Recovery>, OpenError> {
    let reader = Reader { disk, identity };
    let present: BTreeSet<u64> = disk.list()?.iter().filter_map(|name| parse_file_name(name)).collect();

    let mut torn = Vec::new();
    let mut found = None;
    for &sequence in present.iter().rev() {
        found = reader.last(sequence, &mut torn)?;
        if found.is_some() {
            break;
        }
    }
    let Some(last) = found else { return Ok(None) };

    // Follow the headers back to the oldest segment that is still there.
    let mut chain = vec![last.end];
    let mut previous = last.header.previous;
    while present.contains(&previous.sequence) {
        chain.push(previous);
        previous = reader.header(previous.sequence)?.previous;
    }

    let counts = |sequence| chain.iter().any(|at| at.sequence == sequence);
    let mut recovery = Recovery {
        content: LogContent { keep, ..LogContent::default() },
        segments: Vec::new(),
        dead: present.iter().copied().filter(|&sequence| !counts(sequence)).collect(),
        end: last.end,
        durable: last.durable,
        unsure: last.unsure,
        highest: present.last().copied().unwrap_or(0),
        torn,
    };

    // Replay from the oldest segment on, while the system reads the next one ahead.
    for (number, &end) in chain.iter().enumerate().rev() {
        if let Some(next) = number.checked_sub(1).and_then(|next| chain.get(next)) {
            disk.will_read(&file_name(next.sequence));
        }
        reader.replay(end, &mut recovery)?;
    }

    check(&reader, &recovery.content, last.end.sequence)?;
    Ok(Some(recovery))
}

/// Refuses a log that lacks entries at its beginning, or committed entries at its end.
fn check(reader: &Reader<'_>, content: &LogContent, sequence: u64) -> Result<(), OpenError> {
    let LogContent { shape, hard_state, .. } = content;
    if shape.before.index != shape.start.index {
        let from = shape.start.index.next();
        let to = shape.before.index;
        let what = format!("entries {from} to {to} are in an older segment, which is not there");
        return Err(reader.corrupt(sequence, 0, what));
    }

    if hard_state.commit > shape.last().index {
        let commit = hard_state.commit;
        let last = shape.last().index;
        let what = format!("entries up to {commit} were committed, but the log ends at {last}");
        return Err(reader.corrupt(sequence, 0, what));
    }
    Ok(())
}

/// Refuses a log that is missing, lacks its newest segment, or lacks its beginning without a snapshot that replaces it.
///
/// # Errors
/// `Lost` or `Corrupt`.
pub fn checked(snapshots: &SnapshotStore, recovery: Option<Recovery>) -> Result<Recovery, OpenError> {
    let corrupt = |sequence, what: String| OpenError::Corrupt {
        directory: snapshots.location(),
        file: file_name(sequence),
        offset: 0,
        what,
    };

    if !snapshots.accepts_loss() {
        let (disk, identity) = snapshots.directory();
        let end = recovery.as_ref().map(|recovery| (recovery.end, &recovery.content.shape));
        begun::check(&*disk, identity.storage, end)?;
    }

    let recovery = recovery.ok_or_else(|| corrupt(1, "the log is gone".to_owned()))?;
    let start = recovery.content.shape.start.index;
    let newest = snapshots.newest()?.map_or(Index(0), |at| at.index);
    if newest < start {
        let what =
            format!("the log begins behind {start}, but the newest snapshot holds entries up to {newest}");
        return Err(corrupt(recovery.durable.sequence, what));
    }
    Ok(recovery)
}
