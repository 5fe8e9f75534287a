//! Reads one segment from beginning to end, with a bounded part of it in memory.

use super::{
    batch::{
        BATCH_BYTES, BatchHead, CONTENT, FOOTER_BYTES, Record, RecordAt, check_head, check_records,
        entry_range, read_batch_head, read_footer, records,
    },
    error::DiskError,
    record::{self, Corruption, HEADER_BYTES, Kind, Place, ReadError, Window},
    segment::{Footer, Point, SEGMENT_HEADER_BYTES, SegmentHeader},
};
use bytes::Bytes;
use quorate_core::{contract::Entry, limits, types::Index};

/// Reads up to the given number of bytes from an offset on, fewer only at the end of the file.
pub trait Source: FnMut(u64, usize) -> Result<Vec<u8>, DiskError> {}

impl<F: FnMut(u64, usize) -> Result<Vec<u8>, DiskError>> Source for F {}

/// A batch that may be the last one, and so not confirmed by a later watermark.
#[derive(Clone, Copy, Debug)]
struct Recent {
    head: BatchHead,
    lowest: Option<Index>,
}

/// A segment that is being read.
#[derive(Debug)]
pub struct Scan<R> {
    source: R,
    header: SegmentHeader,
    /// The part of the file that is in memory.
    window: Bytes,
    /// The window's offset in the file.
    base: u64,
    /// The position of the next batch in the window.
    at: usize,
    /// The end of the valid part of the file.
    limit: u64,
    /// The checksum of the last record that was read.
    checksum: u32,
    /// The batches from the newest watermark on, and the one that ends there.
    recent: Vec<Recent>,
    /// The summary of the batches so far, which the footer must match.
    seen: Footer,
    sealed: bool,
}

impl<R: Source> Scan<R> {
    /// Reads the header of a file; only its first `limit` bytes are valid.
    ///
    /// # Errors
    /// The header is not valid.
    pub fn begin(mut source: R, limit: u64) -> Result<Self, ReadError> {
        let bytes = source(0, SEGMENT_HEADER_BYTES)?;
        let found = SegmentHeader::decode(&bytes).filter(|_| limit >= SEGMENT_HEADER_BYTES as u64);
        let (header, checksum) =
            found.ok_or_else(|| Corruption::torn(0, "the segment's header is not whole"))?;

        Ok(Self {
            source,
            header,
            window: Bytes::new(),
            base: SEGMENT_HEADER_BYTES as u64,
            at: 0,
            limit,
            checksum,
            recent: Vec::new(),
            seen: Footer::default(),
            sealed: false,
        })
    }

    /// The segment's header.
    pub const fn header(&self) -> &SegmentHeader {
        &self.header
    }

    const fn place(&self) -> Place {
        self.header.place()
    }

    /// The end of what was read so far.
    pub const fn end(&self) -> Point {
        let offset = self.base + self.at as u64;
        Point { sequence: self.header.sequence, offset, checksum: self.checksum }
    }

    /// Whether the segment's footer was read.
    pub const fn sealed(&self) -> bool {
        self.sealed
    }

    /// The summary in the segment's footer, or what it would be if the segment ended here.
    pub const fn seen(&self) -> Footer {
        Footer { checksum: self.checksum, ..self.seen }
    }

    /// Reads on until the window has this many bytes, or the file ends. Returns whether it has them.
    fn fill(&mut self, need: usize) -> Result<bool, DiskError> {
        if self.window.len() - self.at < need {
            let offset = self.base + self.at as u64;
            let left = usize::try_from(self.limit.saturating_sub(offset)).unwrap_or(usize::MAX);
            let want = need.max(limits::WAL_READ_BYTES).min(left);
            self.window = Bytes::from((self.source)(offset, want)?);
            self.base = offset;
            self.at = 0;
        }
        Ok(self.window.len() - self.at >= need)
    }

    fn view(&self) -> Window<'_> {
        Window { base: self.base, bytes: &self.window }
    }

    /// The next batch. `None`: the file ends here, or its footer was valid.
    ///
    /// # Errors
    /// A [`Corruption`], or an error of the disk. The scan then stays where it was.
    pub fn next_batch(&mut self) -> Result<Option<BatchHead>, ReadError> {
        let offset = self.base + self.at as u64;
        if self.sealed || offset >= self.limit {
            return Ok(None);
        }

        self.fill(HEADER_BYTES)?;
        match record::read_head(&self.window, self.at) {
            Ok((_, Kind::Footer)) => return self.footer().map(|()| None),
            Ok((BATCH_BYTES, Kind::Batch)) => {}
            Ok(_) => {
                // The record is out of place. Its checksum tells whether it is torn, or was written like this.
                self.fill(limits::WAL_RECORD_BYTES + HEADER_BYTES)?;
                record::read(self.place(), self.view(), self.at)?;
                return Err(Corruption::wrong(offset, "there is no batch where one must begin").into());
            }
            Err(what) => return Err(Corruption::torn(offset, what).into()),
        }

        // Checks the head first, because its length is reliable only with a correct checksum.
        self.fill(HEADER_BYTES + BATCH_BYTES)?;
        let mut head = check_head(self.place(), self.view(), self.at, self.checksum)?;

        self.fill(usize::try_from(head.end - head.offset).unwrap_or(usize::MAX))?;
        self.admit(&mut head)?;
        Ok(Some(head))
    }

    /// Reads the footer, and checks it against the batches before it.
    fn footer(&mut self) -> Result<(), ReadError> {
        let offset = self.base + self.at as u64;
        self.fill(FOOTER_BYTES)?;
        let raw = record::read(self.place(), self.view(), self.at)?;
        if raw.previous != self.checksum {
            return Err(
                Corruption::torn(offset, "the footer does not belong behind the record before").into()
            );
        }

        let said = read_footer(&raw);
        let end = raw.end;
        let checksum = raw.checksum;
        if said != Some(self.seen()) {
            let what = format!("the footer says {said:?}, and the segment holds {:?}", self.seen());
            return Err(Corruption::wrong(offset, what).into());
        }

        self.at = end;
        self.checksum = checksum;
        self.sealed = true;
        Ok(())
    }

    /// Checks a batch, and moves past it. Its watermark must be the end of an earlier batch.
    fn admit(&mut self, head: &mut BatchHead) -> Result<(), Corruption> {
        let first = head.offset == SEGMENT_HEADER_BYTES as u64;
        let mut seen = self.seen;
        let mut lowest = None::<Index>;
        let mut checkpoint = false;
        let view = Window { base: self.base, bytes: &self.window };
        check_records(self.header.place(), view, head, |offset, raw| {
            checkpoint |= raw.kind == Kind::Checkpoint;
            if raw.kind == Kind::Entries {
                let (from, to) = entry_range(raw).ok_or_else(|| Corruption::wrong(offset, CONTENT))?;
                seen.note(from, to);
                lowest = Some(lowest.map_or(from, |before| before.min(from)));
            }
            Ok(())
        })?;

        if first != checkpoint {
            return Err(Corruption::wrong(head.offset, "the segment does not begin with a checkpoint"));
        }
        let known = self.recent.iter().any(|earlier| earlier.head.end == head.watermark);
        if first != (head.watermark == 0) || !(first || known) {
            return Err(Corruption::wrong(head.offset, "a batch with an impossible watermark"));
        }

        self.recent.retain(|earlier| earlier.head.end >= head.watermark);
        self.recent.push(Recent { head: *head, lowest });
        seen.records += head.records;
        self.seen = seen;
        self.at = usize::try_from(head.end - self.base).unwrap_or(usize::MAX);
        self.checksum = head.checksum;
        Ok(())
    }

    /// The records of the batch that [`next_batch`](Self::next_batch) has just returned.
    pub fn records(&self, batch: &BatchHead) -> impl Iterator<Item = Result<RecordAt<'_>, Corruption>> {
        records(&self.window, self.base, batch)
    }

    /// The end of the data that a completed sync has confirmed, and the lowest index of the entries after it.
    pub fn vouched(&self) -> (Point, Option<Index>) {
        let watermark = self.recent.last().map_or(0, |recent| recent.head.watermark);
        let behind = self.recent.iter().filter(|recent| recent.head.offset >= watermark);
        let unsure = behind.filter_map(|recent| recent.lowest).min();

        let vouched = self.recent.iter().find(|recent| recent.head.end == watermark);
        let sequence = self.header.sequence;
        let point = vouched.map_or(self.header.previous, |recent| Point {
            sequence,
            offset: watermark,
            checksum: recent.head.checksum,
        });
        (point, unsure)
    }

    /// Examines what follows the corruption at `from`.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn behind(&mut self, place: Place, from: u64) -> Result<TrailingBytes, DiskError> {
        behind(place, &mut self.source, from, self.limit)
    }
}

/// What follows an offset at which no batch is complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrailingBytes {
    /// The offset of a later batch which says that the file was durable beyond the examined offset: so the data there is damaged.
    pub proof: Option<u64>,
    /// Whether there are bytes other than zero.
    pub written: bool,
    /// Whether a batch begins at that offset.
    pub begun: bool,
}

/// The former name of [`TrailingBytes`].
pub use TrailingBytes as Behind;

/// Examines a file from an offset on at which no complete batch begins.
///
/// # Errors
/// An error of the disk.
pub fn behind(
    place: Place,
    source: &mut impl Source,
    from: u64,
    limit: u64,
) -> Result<TrailingBytes, DiskError> {
    const HEAD: usize = HEADER_BYTES + BATCH_BYTES;
    let mut found = TrailingBytes::default();
    let mut base = from.next_multiple_of(record::ALIGNMENT as u64);

    while base < limit {
        let left = usize::try_from(limit - base).unwrap_or(usize::MAX);
        let bytes = source(base, left.min(limits::WAL_READ_BYTES + HEAD))?;
        const ZEROS: [u8; 4096] = [0; 4096];
        found.written |= bytes.chunks(ZEROS.len()).any(|piece| piece != &ZEROS[..piece.len()]);

        // The head itself may be what is broken.
        found.begun |= base == from && record::read(place, Window { base, bytes: &bytes }, HEAD).is_ok();

        // Up to here a head fits completely into the bytes that were read.
        let places = (bytes.len() + record::ALIGNMENT).saturating_sub(HEAD);
        let mut at = 0;
        while at < places {
            if bytes[at..].starts_with(&ZEROS) {
                at += ZEROS.len();
                continue;
            }

            let likely = bytes[at] == BATCH_BYTES as u8 && bytes.get(at + 4) == Some(&(Kind::Batch as u8));
            if likely
                && let Ok(raw) = record::read(place, Window { base, bytes: &bytes }, at)
                && let Some((watermark, _)) = read_batch_head(&raw)
            {
                found.begun |= base + at as u64 == from;
                if watermark > from {
                    found.proof = Some(base + at as u64);
                    return Ok(found);
                }
            }
            at += record::ALIGNMENT;
        }

        if bytes.len() >= left || places == 0 {
            break;
        }
        base += (places / record::ALIGNMENT * record::ALIGNMENT) as u64;
    }
    Ok(found)
}

/// A decoded batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Its head and place in the file.
    pub head: BatchHead,
    /// Its content, in order.
    pub records: Vec<Record>,
}

/// A decoded segment, as far as it is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// Its header.
    pub header: SegmentHeader,
    /// The complete batches, in order. The first one contains the checkpoint.
    pub batches: Vec<Batch>,
    /// The corruption after the batches. `None`: the file ends there, or has a valid footer.
    pub tail: Option<Corruption>,
    /// The offset up to which it was read.
    pub end: u64,
    /// Whether the footer was found.
    pub sealed: bool,
}

/// Decodes a segment up to its end or the first corruption. Never panics, whatever the bytes are.
///
/// # Errors
/// The header or the first batch is not valid.
pub fn decode_segment(bytes: &[u8]) -> Result<Segment, Corruption> {
    let corruption = |error| match error {
        ReadError::Flaw(corruption) => corruption,
        // Reading from memory cannot fail.
        ReadError::Disk(error) => Corruption::wrong(0, error.to_string()),
    };

    let mut scan = Scan::begin(slice(bytes), bytes.len() as u64).map_err(corruption)?;
    let mut batches = Vec::new();
    let mut tail = None;
    loop {
        match scan.next_batch().map_err(corruption) {
            Ok(None) => break,
            Ok(Some(head)) => {
                let records = scan.records(&head).map(owned).collect::<Result<_, _>>()?;
                batches.push(Batch { head, records });
            }
            Err(corruption) => {
                tail = Some(corruption);
                break;
            }
        }
    }

    match tail {
        Some(corruption) if batches.is_empty() => Err(corruption),
        None if batches.is_empty() => {
            Err(Corruption::torn(SEGMENT_HEADER_BYTES as u64, "the file ends behind its header"))
        }
        tail => Ok(Segment {
            header: *scan.header(),
            batches,
            tail,
            end: scan.end().offset,
            sealed: scan.sealed(),
        }),
    }
}

/// A source of bytes in memory.
pub fn slice(bytes: &[u8]) -> impl Source {
    move |offset: u64, length: usize| {
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[from..from.saturating_add(length).min(bytes.len())].to_vec())
    }
}

/// Decodes all entries of a record.
fn owned(found: Result<RecordAt<'_>, Corruption>) -> Result<Record, Corruption> {
    let RecordAt { offset, record, .. } = found?;
    Ok(match record {
        Record::Entries(entries) => {
            let entries: Result<Vec<Entry>, String> = entries.collect();
            Record::Entries(entries.map_err(|what| Corruption::wrong(offset, what))?)
        }
        Record::HardState(hard_state) => Record::HardState(hard_state),
        Record::Voters(voters) => Record::Voters(voters),
        Record::LogStart { at, dropped } => Record::LogStart { at, dropped },
        Record::Checkpoint(checkpoint) => Record::Checkpoint(checkpoint),
    })
}
