//! A checkpoint as the bytes of a whole snapshot, for a peer. They are made from the files in their order, without the garbage.
//! The manifest says how long each file's part is, so any chunk can be made at any time.

use super::{file::Scanner, manifest::CheckpointFile};
use crate::storage::error::StorageError;
use bytes::{BufMut as _, Bytes};
use quorate_core::state::KeyVersion;
use std::{collections::VecDeque, ops::Range};

/// How many files are held open: one for each peer that is sent the snapshot at the same time.
const OPEN_FILES: usize = 4;

/// The versions of one file that are kept, and where each ends in the snapshot.
#[derive(Debug)]
struct OpenPart {
    place: usize,
    versions: Vec<(KeyVersion, u64)>,
    scanner: Scanner,
}

/// A checkpoint that peers are being sent.
#[derive(Debug)]
pub(crate) struct Outgoing {
    checkpoint: CheckpointFile,
    /// The offset in the snapshot at which each file's versions begin, and at last that of the closing.
    starts: Vec<u64>,
    /// The one that was used last is in front.
    open: VecDeque<OpenPart>,
}

/// Adds to `chunk` those of these bytes that are wanted. They begin at `start` in the snapshot.
fn copy_overlap(chunk: &mut Vec<u8>, wanted: &Range<u64>, start: u64, bytes: &[u8]) {
    let within = |offset: u64| offset.saturating_sub(start).min(bytes.len() as u64) as usize;
    chunk.put_slice(&bytes[within(wanted.start)..within(wanted.end)]);
}

impl Outgoing {
    pub(crate) fn new(checkpoint: CheckpointFile) -> Self {
        let mut starts = vec![checkpoint.opening.len() as u64];
        for listed in &checkpoint.files {
            starts.push(starts[starts.len() - 1].saturating_add(listed.kept_bytes));
        }
        Self { checkpoint, starts, open: VecDeque::new() }
    }

    /// A chunk, and whether it is the last one. `None`: there is no such chunk.
    pub(crate) fn chunk(&mut self, number: u64) -> Result<Option<(Bytes, bool)>, StorageError> {
        let closing_start = self.starts[self.starts.len() - 1];
        let length = closing_start.saturating_add(self.checkpoint.closing.len() as u64);
        let chunk_bytes = self.checkpoint.chunk_bytes as u64;
        let Some(start) = number.checked_mul(chunk_bytes).filter(|start| *start < length) else {
            return Ok(None);
        };
        let wanted = start..length.min(start.saturating_add(chunk_bytes));

        let mut chunk = Vec::with_capacity((wanted.end - wanted.start) as usize);
        copy_overlap(&mut chunk, &wanted, 0, &self.checkpoint.opening);
        let first = self.starts.partition_point(|offset| *offset <= wanted.start).saturating_sub(1);
        let end = self.starts.partition_point(|offset| *offset < wanted.end).min(self.checkpoint.files.len());
        for place in first..end {
            self.copy_versions(place, &wanted, &mut chunk)?;
        }
        copy_overlap(&mut chunk, &wanted, closing_start, &self.checkpoint.closing);

        debug_assert_eq!(chunk.len() as u64, wanted.end - wanted.start);
        Ok(Some((chunk.into(), wanted.end == length)))
    }

    /// Adds the wanted bytes of one file's versions to a chunk.
    fn copy_versions(
        &mut self,
        place: usize,
        wanted: &Range<u64>,
        chunk: &mut Vec<u8>,
    ) -> Result<(), StorageError> {
        let first_change = self.checkpoint.first_change;
        let OpenPart { versions, scanner, .. } = self.open(place)?;

        for (version, end) in &versions[versions.partition_point(|(_, end)| *end <= wanted.start)..] {
            let start = end - version.snapshot_bytes();
            if start >= wanted.end {
                break;
            }

            let head = version.snapshot_head(first_change);
            copy_overlap(chunk, wanted, start, &head);
            copy_overlap(chunk, wanted, start + head.len() as u64, &scanner.value(version)?);
        }
        Ok(())
    }

    fn open(&mut self, place: usize) -> Result<&mut OpenPart, StorageError> {
        let known = self.open.iter().position(|part| part.place == place).and_then(|at| self.open.remove(at));
        let part = match known {
            Some(part) => part,
            None => {
                let listed = &self.checkpoint.files[place];
                let with_ends = listed.read_kept()?.into_iter().scan(self.starts[place], |end, version| {
                    *end += version.snapshot_bytes();
                    Some((version, *end))
                });
                OpenPart { place, versions: with_ends.collect(), scanner: listed.file.scanner() }
            }
        };

        self.open.truncate(OPEN_FILES - 1);
        self.open.push_front(part);
        Ok(&mut self.open[0])
    }
}
