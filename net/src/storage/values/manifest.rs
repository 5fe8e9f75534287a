//! The snapshot file of a checkpoint. Its chunks, joined, are:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | 9. A whole snapshot has its version here; programs without checkpoints take this for the feature level that they lack |
//! | 8 | the length of the manifest, little-endian |
//! | so many | the [`Manifest`], in protobuf |
//! | the rest | the state's [closing](Checkpoint::closing): its records, its sessions and its hash |

use super::{
    collect::is_due,
    directory::Directory,
    file::{Summary, ValueFile},
    set::{FileSet, Listed},
};
use crate::storage::error::StorageError;
use bytes::{BufMut as _, Bytes};
use prost::Message as _;
use quorate_core::{
    codec::CodecError,
    level::VALUE_FILES_LEVEL,
    limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_CHUNK_BYTES_MIN},
    state::{Checkpoint, Decoder, Members, State},
};
use std::sync::Arc;

const MARK: u8 = VALUE_FILES_LEVEL as u8;
const HEAD_BYTES: usize = 9;

#[derive(Clone, PartialEq, prost::Message)]
struct Manifest {
    /// The bytes of the snapshot before its versions.
    #[prost(bytes = "bytes", tag = "1")]
    opening: Bytes,
    #[prost(message, repeated, tag = "2")]
    files: Vec<ListedFile>,
    /// The serial of the oldest change in the history.
    #[prost(uint64, tag = "3")]
    first_change: u64,
    /// A serial above those of all versions.
    #[prost(uint64, tag = "4")]
    end: u64,
    /// The size of the chunks in which peers are sent the snapshot.
    #[prost(uint32, tag = "5")]
    chunk_bytes: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ListedFile {
    #[prost(message, required, tag = "1")]
    summary: Summary,
    /// The serials of the versions that are no longer kept, each less the one before it.
    #[prost(uint64, repeated, tag = "2")]
    freed: Vec<u64>,
    #[prost(uint64, tag = "3")]
    kept_bytes: u64,
}

/// Whether the snapshot file that begins with this chunk is a checkpoint.
pub(crate) fn is_checkpoint(first_chunk: &[u8]) -> bool {
    first_chunk.first() == Some(&MARK)
}

/// What the snapshot file of a checkpoint says. Its value files stay while this exists.
#[derive(Debug)]
pub(crate) struct CheckpointFile {
    pub(super) opening: Bytes,
    pub(crate) files: Vec<Listed>,
    pub(super) first_change: u64,
    end: u64,
    pub(super) chunk_bytes: usize,
    pub(super) closing: Bytes,
}

impl CheckpointFile {
    pub(crate) fn new(checkpoint: Checkpoint<'_>, files: Vec<Listed>, chunk_bytes: usize) -> Self {
        Self {
            opening: checkpoint.opening(),
            files,
            first_change: checkpoint.first_change(),
            end: checkpoint.end(),
            chunk_bytes,
            closing: checkpoint.closing().into(),
        }
    }

    /// The chunks of the file.
    pub(crate) fn encode(&self) -> impl Iterator<Item = Bytes> {
        let listed = |listed: &Listed| {
            let before = [0].iter().chain(listed.freed.iter());
            let freed = listed.freed.iter().zip(before).map(|(serial, before)| serial - before).collect();
            ListedFile { summary: listed.file.summary, freed, kept_bytes: listed.kept_bytes }
        };
        let manifest = Manifest {
            opening: self.opening.clone(),
            files: self.files.iter().map(listed).collect(),
            first_change: self.first_change,
            end: self.end,
            chunk_bytes: u32::try_from(self.chunk_bytes).unwrap_or(u32::MAX),
        };

        let mut head = vec![MARK];
        head.put_u64_le(manifest.encoded_len() as u64);
        manifest.encode_raw(&mut head);

        let chunks = |bytes: Bytes| {
            let starts = (0..bytes.len()).step_by(SNAPSHOT_CHUNK_BYTES);
            starts.map(move |start| bytes.slice(start..bytes.len().min(start + SNAPSHOT_CHUNK_BYTES)))
        };
        chunks(head.into()).chain(chunks(self.closing.clone()))
    }

    /// Decodes the manifest from the first of these chunks, and takes the closing from the others. To learn only which files it
    /// lists, `whole` is false.
    pub(crate) fn decode(
        directory: &Arc<Directory>,
        chunks: &mut dyn Iterator<Item = Bytes>,
        whole: bool,
    ) -> Result<Self, CodecError> {
        let manifest_end = |bytes: &[u8]| {
            let length = usize::try_from(u64::from_le_bytes(*bytes.get(1..)?.first_chunk()?)).ok()?;
            length.checked_add(HEAD_BYTES).filter(|end| *end <= bytes.len())
        };

        let mut bytes = Vec::new();
        while (whole || manifest_end(&bytes).is_none())
            && let Some(chunk) = chunks.next()
        {
            bytes.put_slice(&chunk);
        }

        let end = manifest_end(&bytes).ok_or_else(|| CodecError("its manifest is cut short".to_owned()))?;
        let manifest = Manifest::decode(&bytes[HEAD_BYTES..end])
            .map_err(|error| CodecError(format!("its manifest: {error}")))?;
        // Protobuf accepts a manifest without fields. Such a snapshot could have no chunk to send, and would seem to be removed.
        if manifest.opening.is_empty() {
            return Err(CodecError("its manifest lacks the beginning of the snapshot".to_owned()));
        }

        let listed = |ListedFile { summary, freed, kept_bytes }| {
            let serials = freed.into_iter().scan(0_u64, |serial, step| {
                *serial = serial.saturating_add(step);
                Some(*serial)
            });
            let file =
                ValueFile { directory: Arc::clone(directory), open: directory.open(summary.number), summary };
            Listed { file, freed: serials.collect(), kept_bytes }
        };

        let files = Vec::from_iter(manifest.files.into_iter().map(listed));
        if !files.is_sorted_by(|one, next| one.serials().end <= next.serials().start) {
            return Err(CodecError("the files of its manifest are out of order".to_owned()));
        }
        Ok(Self {
            opening: manifest.opening,
            files,
            first_change: manifest.first_change,
            end: manifest.end,
            chunk_bytes: (manifest.chunk_bytes as usize)
                .clamp(SNAPSHOT_CHUNK_BYTES_MIN, SNAPSHOT_CHUNK_BYTES),
            closing: Bytes::from(bytes).slice(end..),
        })
    }

    /// The first bytes of the whole snapshot.
    pub(crate) fn opening(&self) -> &[u8] {
        &self.opening
    }

    /// The members in its records, which need no value file.
    pub(crate) fn members(&self) -> Option<Members> {
        let mut decoder = Decoder::default();
        let mut chunks =
            [&self.opening, &self.closing].into_iter().flat_map(|it| it.chunks(SNAPSHOT_CHUNK_BYTES));

        // Without the keys, the hash at the very end is wrong.
        let _wrong_hash = chunks.try_for_each(|chunk| decoder.push(chunk));
        decoder.checkpoint()?.state().members().cloned()
    }

    /// The files for a state. `has_surplus`: older snapshots take much space, which another checkpoint would free.
    pub(crate) fn file_set(&self, has_surplus: bool) -> Arc<FileSet> {
        FileSet::new(self.files.clone(), has_surplus || self.files.iter().any(is_due))
    }

    /// Makes the state. Reads the index of each file, and no value. The inner error: the state does not decode.
    pub(crate) fn load(&self, has_surplus: bool) -> Result<Result<State, CodecError>, StorageError> {
        let mut decoder = match Decoder::of_checkpoint(&self.opening, self.file_set(has_surplus), self.end) {
            Ok(decoder) => decoder,
            Err(error) => return Ok(Err(error)),
        };

        for listed in &self.files {
            let mut versions = listed.read_kept()?.into_iter();
            if let Err(error) =
                versions.try_for_each(|version| decoder.push_version(version, self.first_change))
            {
                return Ok(Err(error));
            }
        }

        let closed = self.closing.chunks(SNAPSHOT_CHUNK_BYTES).try_for_each(|chunk| decoder.push(chunk));
        Ok(closed.and_then(|()| decoder.finish()))
    }
}
