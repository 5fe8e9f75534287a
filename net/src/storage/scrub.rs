//! Checks the files that are no longer written, piece by piece, so that damage is found while the running process still
//! has the same data in memory.
//!
//! A segment is checked up to the offset that the next segment's header names; without a successor it is still being
//! written and is skipped. So this check judges the files as a start would. Last come the value files of the newest checkpoint.

use super::{
    disk::Disk,
    error::{DiskError, StorageError},
    frames::{FrameReader, SnapshotHeader},
    identity::Identity,
    record::{Corruption, ReadError},
    scan::Scan,
    segment::{Point, SEGMENT_HEADER_BYTES, SegmentHeader, file_name, parse_file_name},
    snapshots::{self, SnapshotStore},
    values::{FileCheck, Listed},
};
use quorate_core::contract::LogPosition;
use std::{collections::BTreeMap, fmt, sync::Arc};

type Read = Box<dyn FnMut(u64, usize) -> Result<Vec<u8>, DiskError> + Send>;

/// A file that is no longer written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealedFile {
    /// A segment of the log, by its sequence number.
    Segment(u64),
    /// A snapshot.
    Snapshot(LogPosition),
}

/// The former name of [`SealedFile`].
pub use SealedFile as Cold;

impl SealedFile {
    fn file(self) -> String {
        match self {
            Self::Segment(sequence) => file_name(sequence),
            Self::Snapshot(at) => snapshots::file_name(at),
        }
    }
}

/// A file that is damaged or cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file. For a value file, the checkpoint that lists it.
    pub cold: SealedFile,
    /// Its name.
    pub file: String,
    /// The offset of the damage, in bytes.
    pub offset: u64,
    /// What is wrong.
    pub what: String,
}

impl Finding {
    /// The finding that an error stands for. `None`: the file was removed, and needs no check any more.
    ///
    /// # Errors
    /// An error of the disk that does not concern this file alone.
    fn new(cold: SealedFile, error: ReadError) -> Result<Option<Self>, DiskError> {
        let (offset, what) = match error {
            ReadError::Flaw(corruption) => (corruption.offset, corruption.what),
            ReadError::Disk(error) if error.is_missing() => return Ok(None),
            ReadError::Disk(error) if error.is_unreadable() => (0, error.message),
            ReadError::Disk(error) => return Err(error),
        };
        Ok(Some(Self { cold, file: cold.file(), offset, what }))
    }
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// This many bytes were correct.
    Read(u64),
    /// A file is damaged.
    Found(Finding),
    /// The round is complete.
    Done,
}

/// The next file: a segment up to its end, or a snapshot.
enum Next {
    Segment(Point),
    Snapshot(LogPosition),
}

impl Next {
    const fn of(&self) -> SealedFile {
        match self {
            Self::Segment(end) => SealedFile::Segment(end.sequence),
            Self::Snapshot(at) => SealedFile::Snapshot(*at),
        }
    }
}

/// The file that is being checked, and how far the check has come.
enum Reading {
    Segment(Scan<Read>, Point),
    Snapshot(FrameReader<Read>, LogPosition),
}

impl Reading {
    const fn cold(&self) -> SealedFile {
        match self {
            Self::Segment(_, end) => SealedFile::Segment(end.sequence),
            Self::Snapshot(_, at) => SealedFile::Snapshot(*at),
        }
    }
}

/// An error of a read that is not damage.
fn disk_error(error: StorageError) -> DiskError {
    match error {
        StorageError::Disk(error) => error,
        other => DiskError::new("read", "the value files", &std::io::Error::other(other)),
    }
}

/// One round over a data directory.
pub struct Scrub {
    disk: Arc<dyn Disk>,
    identity: Identity,
    /// Findings that were not returned yet.
    found: Vec<Finding>,
    /// The ends of the segments that are still to be checked, the oldest last.
    segments: Vec<Point>,
    snapshots: Vec<LogPosition>,
    reading: Option<Reading>,
    store: SnapshotStore,
    /// The edition that the snapshot had when its check began.
    edition: u64,
    /// The serial from which on the value files are still to be checked.
    next_serial: u64,
    /// The serial at which that ends.
    end_serial: Option<u64>,
    /// The value file that is being checked, and the checkpoint that lists it.
    values: Option<(FileCheck, LogPosition)>,
}

impl fmt::Debug for Scrub {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Scrub")
            .field("segments", &self.segments)
            .field("snapshots", &self.snapshots)
            .finish_non_exhaustive()
    }
}

impl Scrub {
    /// Begins a round over the snapshots and the complete segments.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn new(store: &SnapshotStore) -> Result<Self, DiskError> {
        let (disk, identity) = store.directory();

        let mut ends = BTreeMap::new();
        let mut found = Vec::new();
        for sequence in disk.list()?.iter().filter_map(|name| parse_file_name(name)) {
            match disk.read(&file_name(sequence), 0, SEGMENT_HEADER_BYTES) {
                Ok(bytes) => {
                    if let Some((header, _)) = SegmentHeader::decode(&bytes) {
                        ends.insert(header.previous.sequence, header.previous);
                    }
                }
                Err(error) => found.extend(Finding::new(SealedFile::Segment(sequence), error.into())?),
            }
        }

        let known =
            |end: &Point| found.iter().any(|finding| finding.cold == SealedFile::Segment(end.sequence));
        let segments = ends.into_values().filter(|end| end.sequence > 0 && !known(end)).rev().collect();
        let snapshots = store.list()?;
        Ok(Self {
            disk,
            identity,
            found,
            segments,
            snapshots,
            reading: None,
            store: store.clone(),
            edition: 0,
            next_serial: 0,
            end_serial: None,
            values: None,
        })
    }

    fn source(&self, file: String) -> Read {
        let disk = Arc::clone(&self.disk);
        Box::new(move |offset, length| disk.read(&file, offset, length))
    }

    /// Reads the next piece.
    ///
    /// # Errors
    /// An error of the disk that does not concern the present file alone.
    pub fn step(&mut self) -> Result<Step, DiskError> {
        loop {
            if let Some(finding) = self.found.pop() {
                return Ok(Step::Found(finding));
            }

            let (cold, result) = match self.reading.take() {
                Some(reading) => (reading.cold(), self.go_on(reading)),
                None => match self.next() {
                    Some(next) => (next.of(), self.begin(next).map(|()| None)),
                    None => return self.step_in_values(),
                },
            };

            match result {
                Ok(None) => {}
                Ok(Some(bytes)) => return Ok(Step::Read(bytes)),
                Err(_) if self.was_replaced(cold) => {}
                Err(error) => self.found.extend(Finding::new(cold, error)?),
            }
        }
    }

    /// Whether the file that is being checked was written again meanwhile.
    fn was_replaced(&self, file: SealedFile) -> bool {
        matches!(file, SealedFile::Snapshot(at) if self.store.edition(at) != self.edition)
    }

    /// Reads the next piece of the value files. A round may take hours, so each file is taken from the checkpoint that is the
    /// newest by then.
    fn step_in_values(&mut self) -> Result<Step, DiskError> {
        loop {
            let Some((mut check, at)) =
                self.values.take().map_or_else(|| self.next_values(), |it| Ok(Some(it)))?
            else {
                return Ok(Step::Done);
            };

            match check.step() {
                Ok(None) => {}
                Ok(Some(bytes)) => {
                    self.values = Some((check, at));
                    return Ok(Step::Read(bytes));
                }
                Err(StorageError::Damaged { file, offset, what }) => {
                    return Ok(Step::Found(Finding { cold: SealedFile::Snapshot(at), file, offset, what }));
                }
                Err(error) => return Err(disk_error(error)),
            }
        }
    }

    fn next_values(&mut self) -> Result<Option<(FileCheck, LogPosition)>, DiskError> {
        let Some(at) = self.store.newest()? else { return Ok(None) };
        let files = self.store.value_files(at).map_err(disk_error)?;

        // Files that were written since the round began wait for the next one, or a busy master would never end it.
        let end = *self.end_serial.get_or_insert_with(|| files.last().map_or(0, |last| last.serials().end));
        let is_next =
            |listed: &&Listed| listed.serials().end > self.next_serial && listed.serials().start < end;
        let Some(listed) = files.iter().find(is_next) else { return Ok(None) };

        self.next_serial = listed.serials().end;
        Ok(Some((listed.check(), at)))
    }

    fn next(&mut self) -> Option<Next> {
        let segment = self.segments.pop().map(Next::Segment);
        segment.or_else(|| self.snapshots.pop().map(Next::Snapshot))
    }

    /// Opens a file.
    fn begin(&mut self, next: Next) -> Result<(), ReadError> {
        let file = next.of().file();
        let source = self.source(file.clone());
        let reading = match next {
            Next::Segment(end) => Reading::Segment(Scan::begin(source, end.offset)?, end),
            Next::Snapshot(at) => {
                self.edition = self.store.edition(at);
                let (found, reader) = FrameReader::begin(source)?;
                if found != (SnapshotHeader { identity: self.identity, at }) {
                    return Err(Corruption::wrong(0, "it is another snapshot than its name says").into());
                }
                Reading::Snapshot(reader, at)
            }
        };

        self.disk.forget_read(&file);
        self.reading = Some(reading);
        Ok(())
    }

    /// Reads the next batch or chunk, and returns its size. `None`: the file is correct to its end.
    fn go_on(&mut self, reading: Reading) -> Result<Option<u64>, ReadError> {
        match reading {
            Reading::Segment(mut scan, end) => {
                let batch = scan.next_batch()?;
                if let Some(batch) = batch {
                    self.reading = Some(Reading::Segment(scan, end));
                    return Ok(Some(batch.end - batch.offset));
                }

                if scan.end() == end {
                    return Ok(None);
                }
                let what = "the file does not end as the next segment says";
                Err(Corruption::wrong(scan.end().offset, what).into())
            }
            Reading::Snapshot(mut reader, at) => {
                let Some(chunk) = reader.chunk()? else { return Ok(None) };
                self.reading = Some(Reading::Snapshot(reader, at));
                Ok(Some(chunk.len() as u64))
            }
        }
    }
}
