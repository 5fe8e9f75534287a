//! The format of a snapshot file: a header, a frame for each chunk, and a trailer with their number.
//!
//! A frame is a length (u32), a checksum (u32) and the chunk; the trailer is a frame with the length `u32::MAX` and the
//! number of chunks (u64). Each checksum also covers the frame's number and the previous checksum, the first one that
//! of the header. So a frame from another file or another place has a wrong checksum.

use super::{
    error::DiskError,
    identity::{FORMAT, Identity, other_format},
    record::{Corruption, Cursor, ReadError},
};
use bytes::Bytes;
use quorate_core::{
    contract::LogPosition,
    limits,
    types::{ClusterId, Index, NodeId, StorageId, Term},
};

const MAGIC: &[u8; 8] = b"QRATSNAP";
/// Size of a snapshot file's header, in bytes.
pub const SNAPSHOT_HEADER_BYTES: usize = 64;
const FRAME_HEADER_BYTES: usize = 8;
const TRAILER: u32 = u32::MAX;

/// The header of a snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotHeader {
    /// The directory in which it was written.
    pub identity: Identity,
    /// The last entry that the snapshot includes.
    pub at: LogPosition,
}

impl SnapshotHeader {
    /// The header's bytes, and its checksum.
    #[must_use]
    pub fn encode(&self) -> (Vec<u8>, u32) {
        let mut bytes = Vec::with_capacity(SNAPSHOT_HEADER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&self.identity.format.to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        let Identity { cluster, node, storage, .. } = self.identity;
        for number in [cluster.0, node.0, storage.0, self.at.term.0, self.at.index.0] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes.extend_from_slice(&[0; 4]);

        let checksum = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Decodes the header from a file's first bytes. Returns its checksum as well.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<(Self, u32)> {
        let mut cursor = Cursor::new(bytes);
        let magic = cursor.take(MAGIC.len())?;
        let format = cursor.u32()?;
        let zero = cursor.u32()?;
        let cluster = ClusterId(cursor.u64()?);
        let node = NodeId(cursor.u64()?);
        let storage = StorageId(cursor.u64()?);
        let at = LogPosition { term: Term(cursor.u64()?), index: Index(cursor.u64()?) };
        let zero = zero | cursor.u32()?;
        let checksum = cursor.u32()?;

        let right = crc32c::crc32c(bytes.get(..SNAPSHOT_HEADER_BYTES - 4)?) == checksum;
        let identity = Identity { cluster, node, storage, format };
        (magic == MAGIC && format == FORMAT && zero == 0 && right)
            .then_some((Self { identity, at }, checksum))
    }
}

/// The format of a snapshot, if this version does not know it.
#[must_use]
pub fn snapshot_other_format(bytes: &[u8]) -> Option<u32> {
    other_format(bytes, MAGIC)
}

/// Whether a file begins like a snapshot of any format.
#[must_use]
pub fn begins_as_snapshot(bytes: &[u8]) -> bool {
    bytes.starts_with(MAGIC)
}

fn frame_checksum(number: u64, previous: u32, length: u32, body: &[u8]) -> u32 {
    let mut head = [0; 16];
    head[..8].copy_from_slice(&number.to_le_bytes());
    head[8..12].copy_from_slice(&previous.to_le_bytes());
    head[12..].copy_from_slice(&length.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&head), body)
}

/// Builds a snapshot file, piece by piece.
#[derive(Clone, Copy, Debug)]
pub struct FrameWriter {
    number: u64,
    previous: u32,
}

impl FrameWriter {
    /// Begins a file. Returns its first bytes.
    #[must_use]
    pub fn begin(header: &SnapshotHeader) -> (Self, Vec<u8>) {
        let (bytes, previous) = header.encode();
        (Self { number: 0, previous }, bytes)
    }

    /// The number of the next chunk.
    #[must_use]
    pub const fn next_number(&self) -> u64 {
        self.number
    }

    fn frame(&mut self, length: u32, body: &[u8]) -> Vec<u8> {
        self.previous = frame_checksum(self.number, self.previous, length, body);
        self.number += 1;

        let mut bytes = Vec::with_capacity(FRAME_HEADER_BYTES + body.len());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(&self.previous.to_le_bytes());
        bytes.extend_from_slice(body);
        bytes
    }

    /// The bytes of the next chunk. `None`: it exceeds [`SNAPSHOT_CHUNK_BYTES`](limits::SNAPSHOT_CHUNK_BYTES).
    pub fn chunk(&mut self, chunk: &[u8]) -> Option<Vec<u8>> {
        let length = u32::try_from(chunk.len()).ok()?;
        (chunk.len() <= limits::SNAPSHOT_CHUNK_BYTES).then(|| self.frame(length, chunk))
    }

    /// The file's last bytes.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        let count = self.number;
        self.frame(TRAILER, &count.to_le_bytes())
    }
}

/// The bytes that may follow a snapshot of this length, so that etcd's tools accept the file: a mark, and zeros up to a
/// multiple of 512 bytes. Then comes a SHA-256, which only those tools read.
#[must_use]
pub fn padding(length: u64) -> Vec<u8> {
    const MARK: [u8; 8] = *b"QRTPAD01";
    let marked = length + MARK.len() as u64;
    MARK.into_iter().chain((marked..marked.next_multiple_of(512)).map(|_| 0)).collect()
}

/// What a backup says of itself, behind its trailer: a mark, the time (u64), whether it is stale (u32), and a checksum of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupLabel {
    /// When it was taken, in Unix milliseconds.
    pub wall_ms: u64,
    /// No majority has confirmed it, so it may lack acknowledged changes.
    pub is_stale: bool,
}

impl BackupLabel {
    /// Its size in a file.
    pub const BYTES: usize = 24;
    const MARK: &[u8] = b"QRTLBL01";

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes =
            [Self::MARK, &self.wall_ms.to_le_bytes(), &u32::from(self.is_stale).to_le_bytes()].concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// The label with which these bytes end, if they do.
    #[must_use]
    pub fn at_end(bytes: &[u8]) -> Option<Self> {
        let last = bytes.last_chunk::<{ Self::BYTES }>()?;
        let mut cursor = Cursor::new(last.strip_prefix(Self::MARK)?);
        let label = Self { wall_ms: cursor.u64()?, is_stale: cursor.u32()? != 0 };
        (label.encode() == last).then_some(label)
    }
}

/// The place of a chunk in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FramePlace {
    /// The offset of the frame.
    pub offset: u64,
    number: u64,
    length: u32,
    checksum: u32,
    previous: u32,
}

impl FramePlace {
    /// The length of the chunk.
    pub(super) const fn chunk_bytes(&self) -> u64 {
        self.length as u64
    }
}

/// Reads a file frame by frame, with or without the chunks. `read` returns up to the given number of bytes from an
/// offset on, fewer only at the end of the file.
#[derive(Debug)]
pub struct FrameReader<R> {
    read: R,
    offset: u64,
    number: u64,
    previous: u32,
    done: bool,
}

impl<R: FnMut(u64, usize) -> Result<Vec<u8>, DiskError>> FrameReader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// The header is not valid.
    pub fn begin(mut read: R) -> Result<(SnapshotHeader, Self), ReadError> {
        let bytes = read(0, SNAPSHOT_HEADER_BYTES)?;
        let (header, previous) = SnapshotHeader::decode(&bytes)
            .ok_or_else(|| Corruption::wrong(0, "the snapshot's header is not whole"))?;
        let offset = SNAPSHOT_HEADER_BYTES as u64;
        Ok((header, Self { read, offset, number: 0, previous, done: false }))
    }

    fn corruption(&self, what: &str) -> ReadError {
        Corruption { offset: self.offset, what: what.to_owned(), torn: false }.into()
    }

    /// The place of the next chunk, without reading it. `None`: the file ended with a valid trailer.
    ///
    /// # Errors
    /// A length over the limit, an invalid trailer, a missing one, or bytes after the trailer.
    pub fn skip(&mut self) -> Result<Option<FramePlace>, ReadError> {
        if self.done {
            return Ok(None);
        }

        let header = (self.read)(self.offset, FRAME_HEADER_BYTES)?;
        let mut cursor = Cursor::new(&header);
        let (Some(length), Some(checksum)) = (cursor.u32(), cursor.u32()) else {
            return Err(self.corruption("the file ends before its trailer"));
        };
        let Self { offset, number, previous, .. } = *self;
        let place = FramePlace { offset, number, length, checksum, previous };

        if length == TRAILER {
            const SHA_256_BYTES: usize = 32;
            let body = offset + FRAME_HEADER_BYTES as u64;
            // The file ends after the number of chunks, or goes on with a label, or with the padding and hash for etcd's tools.
            let count = number.to_le_bytes();
            let padded = [&count[..], &padding(body + count.len() as u64)].concat();
            let rest = (self.read)(body, padded.len() + SHA_256_BYTES + 1)?;

            let label = BackupLabel::at_end(&rest).map_or_else(Vec::new, BackupLabel::encode);
            let ends_right = rest == [&count[..], &label].concat()
                || (rest.starts_with(&padded) && rest.len() == padded.len() + SHA_256_BYTES);
            let right =
                ends_right && frame_checksum(number, previous, length, &count) == checksum && number > 0;
            self.done = right;
            return if right { Ok(None) } else { Err(self.corruption("the trailer is wrong")) };
        }

        if usize::try_from(length).unwrap_or(usize::MAX) > limits::SNAPSHOT_CHUNK_BYTES {
            return Err(self.corruption("a chunk's length is over the limit"));
        }

        self.offset += FRAME_HEADER_BYTES as u64 + u64::from(length);
        self.number += 1;
        self.previous = checksum;
        Ok(Some(place))
    }

    /// The next chunk. `None`: see [`skip`](Self::skip).
    ///
    /// # Errors
    /// Like [`skip`](Self::skip), or a wrong checksum.
    pub fn chunk(&mut self) -> Result<Option<Bytes>, ReadError> {
        let Some(place) = self.skip()? else { return Ok(None) };
        read_chunk(&mut self.read, &place).map(Some)
    }

    /// Passes all chunks to `take`, then reads on to the trailer, even if `take` did not use all of them.
    ///
    /// # Errors
    /// Like [`chunk`](Self::chunk). The result of `take` is then invalid and dropped.
    pub fn take<T>(
        mut self,
        take: impl FnOnce(&mut dyn Iterator<Item = Bytes>) -> T,
    ) -> Result<T, ReadError> {
        let mut failed = None;
        let mut chunks = std::iter::from_fn(|| match self.chunk() {
            Ok(chunk) => chunk,
            Err(error) => {
                failed.get_or_insert(error);
                None
            }
        })
        .fuse();

        let taken = take(&mut chunks);
        chunks.by_ref().for_each(drop);
        drop(chunks);
        failed.map_or(Ok(taken), Err)
    }
}

/// Reads the chunk at this place.
///
/// # Errors
/// A wrong checksum, or an error of the disk.
pub fn read_chunk(
    mut read: impl FnMut(u64, usize) -> Result<Vec<u8>, DiskError>,
    place: &FramePlace,
) -> Result<Bytes, ReadError> {
    let length = usize::try_from(place.length).unwrap_or(usize::MAX);
    let body = read(place.offset + FRAME_HEADER_BYTES as u64, length)?;
    let right = body.len() == length
        && frame_checksum(place.number, place.previous, place.length, &body) == place.checksum;
    if right {
        return Ok(body.into());
    }

    let what = "a chunk's checksum is wrong".to_owned();
    Err(Corruption { offset: place.offset, what, torn: false }.into())
}

/// Decodes all chunks of a snapshot file. Never panics, whatever the bytes are.
///
/// # Errors
/// What is wrong, and at which offset.
pub fn decode_snapshot(bytes: &[u8]) -> Result<(SnapshotHeader, Vec<Bytes>), ReadError> {
    let read = |offset: u64, length: usize| {
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[from..from.saturating_add(length).min(bytes.len())].to_vec())
    };

    let (header, mut reader) = FrameReader::begin(read)?;
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.chunk()? {
        chunks.push(chunk);
    }
    Ok((header, chunks))
}
