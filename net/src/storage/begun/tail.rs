//! Tells corruption at the end of the log from a torn write.
//!
//! No later batch vouches for the last one, so the evidence is kept outside the log, in the file [`begun`].
//! After each sync, and before anything is acknowledged, the log's end is recorded there. That record is
//! synced only in the background: it survives the end of the process, but after a power loss it may be about a
//! second out of date.
//!
//! | the readable log | the record is from | verdict |
//! |---|---|---|
//! | ends before the recorded end | any boot | corruption: the directory does not open |
//! | is followed by a broken batch | this boot | a torn write, which is skipped |
//! | is followed by a broken batch | an earlier boot, or is missing | uncertain: the node restricts its vote |
//!
//! A vote must never be uncertain, so each new term and vote has a copy here, which is synced with its batch.
//! The records follow the bytes that older versions read, in the same sector.

use crate::storage::{begun, disk::Disk, error::DiskError, record::Cursor, segment::Point};
use quorate_core::{
    contract::HardState,
    types::{NodeId, StorageId, Term},
};

/// The storage id, three numbers, and a checksum.
const RECORD_BYTES: usize = 36;

/// The records, by their offsets in the file.
#[derive(Clone, Copy)]
enum Slot {
    /// Zero, the term, and the vote.
    Ballot = 64,
    /// Two zeros, and 1 while the tail is uncertain.
    Uncertain = 128,
    /// The boot, the segment, and the offset. It is the last one, so writing it allocates the others.
    SyncedEnd = 192,
}

/// Where the readable part of a log ends.
#[derive(Clone, Copy)]
pub(crate) struct ReadableEnd {
    pub(crate) end: Point,
    /// The end of what a later batch has confirmed.
    pub(crate) durable: Point,
    /// Whether a broken batch follows.
    pub(crate) is_broken: bool,
}

/// The records of one data directory.
#[derive(Clone, Copy)]
pub(crate) struct TailRecords<'disk> {
    pub(crate) disk: &'disk dyn Disk,
    pub(crate) storage: StorageId,
}

impl TailRecords<'_> {
    fn encode(self, numbers: [u64; 3]) -> [u8; RECORD_BYTES] {
        let mut bytes = [0; RECORD_BYTES];
        let (body, checksum) = bytes.split_at_mut(RECORD_BYTES - 4);
        for (field, number) in body.chunks_mut(8).zip([self.storage.0].into_iter().chain(numbers)) {
            field.copy_from_slice(&number.to_le_bytes());
        }
        checksum.copy_from_slice(&crc32c::crc32c(body).to_le_bytes());
        bytes
    }

    fn decode(self, bytes: &[u8]) -> Option<[u64; 3]> {
        let mut cursor = Cursor::new(bytes.get(8..)?);
        let numbers = [cursor.u64()?, cursor.u64()?, cursor.u64()?];
        (self.encode(numbers) == bytes).then_some(numbers)
    }

    fn read(self, slot: Slot) -> Result<Option<[u64; 3]>, DiskError> {
        match self.disk.read(begun::FILE, slot as u64, RECORD_BYTES) {
            Ok(bytes) => Ok(self.decode(&bytes)),
            Err(error) if error.is_missing() || error.is_unreadable() => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write(self, slot: Slot, numbers: [u64; 3]) -> Result<(), DiskError> {
        self.disk.write_at(begun::FILE, slot as u64, &self.encode(numbers))
    }

    /// Starts the records of a new segment. Returns the current boot, or `None` if no records can be kept.
    pub(crate) fn begin(self, end: Point) -> Result<Option<u64>, DiskError> {
        let Some(boot) = self.disk.boot_id() else { return Ok(None) };
        if begun::noted(self.disk, self.storage)?.is_none() {
            return Ok(None);
        }

        match self.record_end(boot, end) {
            Err(error) if error.may_pass() => Ok(None),
            written => written.map(|()| Some(boot)),
        }
    }

    /// Records that the log is durable up to `end`.
    pub(crate) fn record_end(self, boot: u64, end: Point) -> Result<(), DiskError> {
        self.write(Slot::SyncedEnd, [boot, end.sequence, end.offset])
    }

    /// Makes the record of the end durable, unless it is still the one in `synced`.
    pub(crate) fn sync_end(self, synced: &mut Option<[u64; 3]>) -> Result<(), DiskError> {
        if self.disk.boot_id().is_none() {
            return Ok(());
        }

        let current = self.read(Slot::SyncedEnd)?;
        if current.is_some() && current != *synced {
            self.disk.sync(begun::FILE)?;
            *synced = current;
        }
        Ok(())
    }

    /// Copies a new term or vote. The caller syncs the file.
    pub(crate) fn record_ballot(self, ballot: HardState) -> Result<(), DiskError> {
        self.write(Slot::Ballot, [0, ballot.term.0, ballot.vote.map_or(0, |node| node.0)])
    }

    /// Puts back a term or a vote that the log has lost.
    pub(crate) fn restore_ballot(self, state: &mut HardState) -> Result<(), DiskError> {
        if let Some([_, term, vote]) = self.read(Slot::Ballot)?
            && (term, vote != 0) > (state.term.0, state.vote.is_some())
        {
            state.term = Term(term);
            state.vote = (vote != 0).then_some(NodeId(vote));
        }
        Ok(())
    }

    /// Whether a log that is readable up to `end` has lost synced data.
    pub(crate) fn proves_loss(self, end: Point) -> Result<bool, DiskError> {
        let synced = self.read(Slot::SyncedEnd)?;
        Ok(synced.is_some_and(|[_, sequence, offset]| sequence == end.sequence && offset > end.offset))
    }

    /// Lets such a log open, with an uncertain tail.
    pub(crate) fn accept_loss(self) -> Result<(), DiskError> {
        self.write(Slot::Uncertain, [0, 0, 1])?;
        self.write(Slot::SyncedEnd, [0; 3])?;
        self.disk.sync(begun::FILE)
    }

    fn is_marked_uncertain(self) -> Result<bool, DiskError> {
        Ok(self.read(Slot::Uncertain)? == Some([0, 0, 1]))
    }

    /// Whether this log may have lost acknowledged entries, now or before an earlier start.
    pub(crate) fn is_uncertain(self, log: ReadableEnd) -> Result<bool, DiskError> {
        let Some(boot) = self.disk.boot_id() else { return Ok(false) };
        let is_current =
            self.read(Slot::SyncedEnd)?.is_some_and(|record| record[..2] == [boot, log.end.sequence]);

        Ok((log.is_broken && !is_current) || self.is_marked_uncertain()?)
    }

    /// Like [`is_uncertain`](Self::is_uncertain), but makes the verdict durable. Call it before a broken batch
    /// is cut off, because that removes the evidence.
    pub(crate) fn preserve_verdict(self, log: ReadableEnd) -> Result<bool, DiskError> {
        if !self.is_uncertain(log)? {
            return Ok(false);
        }

        if begun::noted(self.disk, self.storage)?.is_none() {
            begun::note(self.disk, self.storage, log.durable.sequence)?;
        }
        // The file may be somebody else's. `note` has warned of that.
        if begun::noted(self.disk, self.storage)?.is_some() {
            self.write(Slot::Uncertain, [0, 0, 1])?;
            self.disk.sync(begun::FILE)?;
        }
        Ok(true)
    }

    /// Ends the uncertainty.
    pub(crate) fn trust(self) -> Result<(), DiskError> {
        if self.is_marked_uncertain()? {
            self.write(Slot::Uncertain, [0; 3])?;
            self.disk.sync(begun::FILE)?;
        }
        Ok(())
    }
}
