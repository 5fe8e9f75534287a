//! Reads etcd's write-ahead log.
//!
//! A file is a row of frames: a length (u64, little-endian, with the padding in its highest byte), a [`Record`], and padding to
//! eight bytes. A length of 0 ends the file. The checksum of a record covers the data of all records up to it.

use crate::{
    error::{Checked, Problem},
    schema,
    source::{Source, Window},
};
use bytes::{Buf as _, Bytes};
use prost::Message;

const LENGTH_BYTES: u64 = 8;
/// What a disk writes as a whole. An interrupted write leaves the zeros with which a file was made in some of these.
const SECTOR_BYTES: u64 = 512;

/// Kinds of records.
mod kind {
    pub(super) const IDENTITY: i64 = 1;
    pub(super) const ENTRY: i64 = 2;
    pub(super) const HARD_STATE: i64 = 3;
    /// Begins a file, with the checksum at which the previous one has ended.
    pub(super) const CHECKSUM: i64 = 4;
    pub(super) const SNAPSHOT: i64 = 5;
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

/// Whose log this is.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Identity {
    #[prost(uint64, tag = "1")]
    pub(crate) member: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) cluster: u64,
}

/// An entry of Raft's log.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    /// [`Self::REQUEST`] or [`Self::MEMBER_CHANGE`].
    #[prost(int32, tag = "1")]
    pub(crate) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) data: Bytes,
}

impl Entry {
    pub(crate) const REQUEST: i32 = 0;
    pub(crate) const MEMBER_CHANGE: i32 = 1;
}

#[derive(Clone, Copy, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

/// The place of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Position {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
}

/// What the files of a log say.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) identity: Option<Identity>,
    /// The newest snapshot that is known to be committed.
    pub(crate) snapshot: Position,
    /// The entries after it, without a gap.
    pub(crate) entries: Vec<Entry>,
    /// A snapshot that counts once a hard state says that it is committed.
    pending: Option<Position>,
    /// The last entry that is known to be committed.
    pub(crate) commit: u64,
    /// The checksum of all records so far; `None` before the first file.
    checksum: Option<u32>,
}

impl Log {
    /// The last entry.
    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.snapshot, |entry| Position { index: entry.index, term: entry.term })
    }

    /// Reads the next file. The last one may end in an interrupted write, which was never acknowledged. `trim` may empty the
    /// data of an entry that is not needed.
    pub(crate) fn read_file(
        &mut self,
        source: &dyn Source,
        is_last: bool,
        trim: impl Fn(&mut Entry),
    ) -> Checked<()> {
        let file = Window::new(source)?;
        let mut offset = 0;

        while offset < file.size {
            let (frame, padding) = match read_frame(file, offset) {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(Problem::Cut { .. }) if is_last => break,
                Err(problem) => return Err(problem),
            };

            let Some(record) = self.checked(frame.slice(..frame.len() - padding)) else {
                if is_last && has_empty_sector(offset + LENGTH_BYTES, &frame) {
                    break;
                }
                return Err(Problem::damaged(format!(
                    "the record at byte {offset} does not match its checksum"
                )));
            };

            self.take(record, &trim)?;
            offset += LENGTH_BYTES + frame.len() as u64;
        }
        Ok(())
    }

    /// Refuses a log that lacks entries, after its last file was read.
    pub(crate) fn check(&self) -> Checked<()> {
        let after = self.snapshot.index;
        if let Some(first) = self.entries.first().filter(|first| first.index - 1 != after) {
            let what =
                format!("its entries begin at {}, but its newest snapshot ends at {after}", first.index);
            return Err(Problem::damaged(what));
        }

        let last = self.last().index;
        if self.commit > last {
            return Err(Problem::damaged(format!(
                "entry {} was committed, but it ends at {last}",
                self.commit
            )));
        }
        Ok(())
    }

    /// Decodes a record. `None`: it is no record, or its checksum is wrong.
    fn checked(&mut self, bytes: Bytes) -> Option<Record> {
        let record = Record::decode(bytes).ok()?;
        let expected = match (record.kind, self.checksum) {
            (kind::CHECKSUM, None) => record.checksum,
            (_, so_far) => crc32c::crc32c_append(so_far?, &record.data),
        };

        (record.checksum == expected).then(|| {
            self.checksum = Some(expected);
            record
        })
    }

    fn take(&mut self, Record { kind, data, .. }: Record, trim: impl Fn(&mut Entry)) -> Checked<()> {
        match kind {
            kind::CHECKSUM => {}
            kind::IDENTITY => {
                let identity = schema::decode("the member's ids", data)?;
                if self.identity.replace(identity).is_some_and(|known| known != identity) {
                    return Err(Problem::damaged("it belongs to another member than the file before it"));
                }
            }
            kind::ENTRY => {
                let mut entry = schema::decode("an entry", data)?;
                trim(&mut entry);
                self.append(entry)?;
            }
            kind::HARD_STATE => self.commit = schema::decode::<HardState>("a hard state", data)?.commit,
            kind::SNAPSHOT => self.pending = Some(schema::decode("a snapshot's position", data)?),
            _ => return Err(Problem::damaged(format!("it has a record of the kind {kind}"))),
        }

        if let Some(snapshot) = self.pending.take_if(|snapshot| snapshot.index <= self.commit) {
            self.start_after(snapshot);
        }
        Ok(())
    }

    /// Adds an entry, in the place of those from its index on.
    fn append(&mut self, entry: Entry) -> Checked<()> {
        if entry.index <= self.snapshot.index {
            let what = format!("entry {} follows a snapshot at {}", entry.index, self.snapshot.index);
            return Err(Problem::damaged(what));
        }

        // A follower writes the entries that follow a leader's snapshot before the hard state that confirms it.
        if let Some(snapshot) = self.pending.take_if(|snapshot| snapshot.index < entry.index) {
            self.start_after(snapshot);
        }

        let kept = self.entries.partition_point(|it| it.index < entry.index);
        self.entries.truncate(kept);
        if let Some(last) = self.entries.last().filter(|last| last.index + 1 != entry.index) {
            return Err(Problem::damaged(format!("entry {} follows entry {}", entry.index, last.index)));
        }

        self.entries.push(entry);
        Ok(())
    }

    /// Drops the entries that a snapshot includes. One that came from a leader, and contradicts the log, replaces all of it.
    fn start_after(&mut self, snapshot: Position) {
        if snapshot.index <= self.snapshot.index {
            return;
        }

        let included = self.entries.partition_point(|entry| entry.index <= snapshot.index);
        let contradicts = self.entries[..included].last().is_some_and(|entry| entry.term != snapshot.term);
        self.entries.drain(..if contradicts { self.entries.len() } else { included });
        self.snapshot = snapshot;
    }
}

/// The record of the frame at an offset with its padding, and the length of that. `None`: the file ends here.
fn read_frame(file: Window<'_>, offset: u64) -> Checked<Option<(Bytes, usize)>> {
    let field = file.read(offset, LENGTH_BYTES as usize)?.get_u64_le();
    if field == 0 {
        return Ok(None);
    }

    let length = usize::try_from(field & (u64::MAX >> 8)).unwrap_or(usize::MAX);
    let padding = if field >> 63 == 1 { (field >> 56) as usize & 7 } else { 0 };
    Ok(Some((file.read(offset + LENGTH_BYTES, length.saturating_add(padding))?, padding)))
}

/// Whether bytes that begin at this offset of their file are all zero in one of its sectors.
fn has_empty_sector(offset: u64, bytes: &[u8]) -> bool {
    let in_first_sector = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (first, rest) = bytes.split_at(in_first_sector.min(bytes.len()));
    let mut sectors = [first].into_iter().chain(rest.chunks(SECTOR_BYTES as usize));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

#[cfg(test)]
mod tests;
