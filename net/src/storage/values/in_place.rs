//! Decodes a whole snapshot outside any data directory, and leaves its values where they are. So checking a backup, or restoring
//! it, takes only the memory of its keys.

use crate::{
    shared::rt::lock,
    storage::{
        error::DiskError,
        frames::{FramePlace, FrameReader, read_chunk},
        record::ReadError,
    },
};
use bytes::{BufMut as _, Bytes};
use quorate_core::{
    codec::CodecError,
    state::{Decoder, State, ValueFiles},
};
use std::{
    fmt,
    sync::{Arc, Mutex},
};

/// Reads up to so many bytes of a snapshot file from an offset on, fewer only at its end.
pub(crate) type ReadAt = Box<dyn Fn(u64, usize) -> Result<Vec<u8>, DiskError> + Send + Sync>;

/// The values of a state, in the snapshot file that it was decoded from.
struct InPlace {
    /// `None`: the snapshot was a stream, and its values are gone.
    read: Option<ReadAt>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// For each serial, the offset in the snapshot at which its value ends, and the value's length.
    values: Vec<(u64, u32)>,
    /// Each chunk, after the offset in the snapshot at which it ends. Empty until the first value is read.
    chunks: Vec<(u64, FramePlace)>,
    /// The chunk that was read last, by its number.
    last: Option<(usize, Bytes)>,
}

impl fmt::Debug for InPlace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("InPlace")
    }
}

impl Known {
    /// The bytes of the snapshot that end at this offset.
    fn bytes_before(&mut self, read: &ReadAt, end: u64, length: usize) -> Result<Bytes, ReadError> {
        if self.chunks.is_empty() {
            let (_, mut frames) = FrameReader::begin(read)?;
            while let Some(place) = frames.skip()? {
                self.chunks
                    .push((self.chunks.last().map_or(0, |(end, _)| *end) + place.chunk_bytes(), place));
            }
        }

        let mut bytes = Vec::with_capacity(length);
        let start = end - length as u64;
        let first = self.chunks.partition_point(|(chunk_end, _)| *chunk_end <= start);
        for (number, (chunk_end, place)) in self.chunks.iter().enumerate().skip(first) {
            let known = self.last.take().filter(|(last, _)| *last == number);
            let chunk = known.map_or_else(|| read_chunk(read, place), |(_, chunk)| Ok(chunk))?;

            let chunk_start = chunk_end - place.chunk_bytes();
            let within = |offset: u64| (offset.clamp(chunk_start, *chunk_end) - chunk_start) as usize;
            bytes.put_slice(&chunk[within(start)..within(end)]);
            self.last = Some((number, chunk));
            if *chunk_end >= end {
                break;
            }
        }
        Ok(bytes.into())
    }
}

impl ValueFiles for InPlace {
    fn cached(&self, _: u64) -> Option<Bytes> {
        None
    }

    fn read(&self, serial: u64) -> Result<Bytes, String> {
        let read = self.read.as_ref().ok_or("the snapshot was only checked")?;
        let mut known = lock(&self.known);
        let &(end, length) = known.values.get(serial as usize).ok_or("the snapshot has no such value")?;

        known.bytes_before(read, end, length as usize).map_err(|error| match error {
            ReadError::Disk(error) => error.to_string(),
            ReadError::Flaw(corruption) => format!("the snapshot has changed: {}", corruption.what),
        })
    }

    fn wants_checkpoint(&self) -> bool {
        false
    }
}

/// Decodes a state from the chunks of a whole snapshot. If that is large, and has a feature level with value files, the state
/// reads its values through `read`. `spill_bytes`: how much of it is in memory at most.
pub(crate) fn decode_in_place(
    chunks: &mut dyn Iterator<Item = Bytes>,
    read: Option<ReadAt>,
    spill_bytes: u64,
) -> Result<State, CodecError> {
    let files = Arc::new(InPlace { read, known: Mutex::default() });
    let mut decoder = Decoder::default();
    let mut in_memory = 0;

    for chunk in chunks {
        decoder.push(&chunk)?;
        in_memory += chunk.len() as u64;
        let is_due = in_memory >= spill_bytes;
        let Some(checkpoint) = decoder.checkpoint().filter(|_| is_due) else { continue };

        // Versions get their serials in the order of the snapshot, and follow its opening without a gap.
        let values = &mut lock(&files.known).values;
        let mut end = values.last().map_or_else(|| checkpoint.opening().len() as u64, |(end, _)| *end);
        for (version, value) in checkpoint.added() {
            debug_assert_eq!(version.serial(), values.len() as u64);
            end += version.snapshot_bytes();
            values.push((end, value.len() as u32));
        }

        let stored = checkpoint.stored_in(Arc::<InPlace>::clone(&files));
        decoder.values_stored(stored);
        in_memory = 0;
    }
    decoder.finish()
}
