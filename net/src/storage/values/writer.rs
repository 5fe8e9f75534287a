//! Writes value files, in the format that `file` reads.

use super::{
    directory::{BlockTable, Directory, OpenFile},
    file::{MAGIC, Summary, ValueFile, checksum},
    file_name,
};
use crate::{
    shared::limits::{SNAPSHOT_PIECE_BYTES, VALUE_SCAN_BYTES},
    storage::error::DiskError,
};
use bytes::BufMut as _;
use prost::encoding::encode_varint;
use quorate_core::state::KeyVersion;
use std::sync::Arc;

/// Writes versions, in the order of their serials, into as many new files as they fill.
pub(super) struct Writer {
    directory: Arc<Directory>,
    current: Option<Unfinished>,
    finished: Vec<ValueFile>,
}

impl Writer {
    pub(super) fn new(directory: &Arc<Directory>) -> Self {
        Self { directory: Arc::clone(directory), current: None, finished: Vec::new() }
    }

    pub(super) fn push(&mut self, version: &KeyVersion, value: &[u8]) -> Result<(), DiskError> {
        assert_eq!(version.value_bytes(), value.len(), "a version comes with its own value");

        let mut file = self.current.take().map_or_else(|| Unfinished::new(&self.directory, version), Ok)?;
        file.push(version, value)?;
        if file.bytes() >= self.directory.memory.file_bytes() {
            self.finished.push(file.finish()?);
        } else {
            self.current = Some(file);
        }
        Ok(())
    }

    /// The files, which are synced. Their names are not.
    pub(super) fn finish(mut self) -> Result<Vec<ValueFile>, DiskError> {
        self.finished.extend(self.current.map(Unfinished::finish).transpose()?);
        Ok(self.finished)
    }
}

/// A file that is being written.
struct Unfinished {
    directory: Arc<Directory>,
    open: Arc<OpenFile>,
    summary: Summary,
    blocks: BlockTable,
    /// The bytes that the disk has yet to get, and their offset. The open block is at their end.
    unwritten: Vec<u8>,
    written: u32,
    synced: u32,
    /// The versions, as the index has them.
    versions: Vec<u8>,
}

impl Unfinished {
    fn new(directory: &Arc<Directory>, first: &KeyVersion) -> Result<Self, DiskError> {
        let open = directory.create()?;
        Ok(Self {
            directory: Arc::clone(directory),
            summary: Summary { number: open.number, first: first.serial(), ..Summary::default() },
            open,
            blocks: BlockTable::default(),
            unwritten: Vec::new(),
            written: 0,
            synced: 0,
            versions: Vec::new(),
        })
    }

    fn end(&self) -> u32 {
        let unwritten = u32::try_from(self.unwritten.len()).ok();
        unwritten
            .and_then(|bytes| self.written.checked_add(bytes))
            .expect("a file and a value are below 4 GiB")
    }

    fn bytes(&self) -> u64 {
        u64::from(self.end()) + self.versions.len() as u64
    }

    /// The offset at which the open block begins, or the next one will.
    fn block_start(&self) -> u32 {
        self.blocks.ends.last().copied().unwrap_or(0)
    }

    fn push(&mut self, version: &KeyVersion, value: &[u8]) -> Result<(), DiskError> {
        let serial = version.serial();
        assert!(self.versions.is_empty() || serial > self.summary.last, "serials come in order");
        self.summary.last = serial;
        self.summary.snapshot_bytes += version.snapshot_bytes();
        encode_varint(version.as_bytes().len() as u64, &mut self.versions);
        self.versions.put_slice(version.as_bytes());

        if value.is_empty() {
            return Ok(());
        }
        if self.end() == self.block_start() {
            self.blocks.serials.push(serial);
        }
        encode_varint(serial - self.blocks.serials[self.blocks.ends.len()], &mut self.unwritten);
        encode_varint(value.len() as u64, &mut self.unwritten);
        self.unwritten.put_slice(value);

        if (self.end() - self.block_start()) as usize >= self.directory.memory.block_bytes() {
            self.close_block();
            if self.unwritten.len() >= VALUE_SCAN_BYTES as usize {
                self.flush()?;
            }
            // A sync of the log may have to wait for all that is unsynced.
            if (self.written - self.synced) as usize >= SNAPSHOT_PIECE_BYTES {
                self.sync()?;
            }
        }
        Ok(())
    }

    fn close_block(&mut self) {
        let start = self.block_start();
        let block = &self.unwritten[(start - self.written) as usize..];
        if !block.is_empty() {
            let checksum = checksum(self.directory.storage, self.summary.number, start, block);
            self.unwritten.put_u32_le(checksum);
            self.blocks.ends.push(self.end());
        }
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        self.directory.disk.append(&file_name(self.summary.number), &self.unwritten)?;
        self.written = self.end();
        self.unwritten.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.synced = self.written;
        self.directory.disk.sync(&file_name(self.summary.number))
    }

    fn finish(mut self) -> Result<ValueFile, DiskError> {
        self.close_block();
        let index_offset = self.end();

        let before = self.unwritten.len();
        self.unwritten.put_slice(MAGIC);
        encode_varint(self.blocks.serials.len() as u64, &mut self.unwritten);
        let starts = [0].iter().chain(&self.blocks.ends);
        for ((serial, end), start) in self.blocks.serials.iter().zip(&self.blocks.ends).zip(starts) {
            encode_varint(*serial, &mut self.unwritten);
            encode_varint(u64::from(end - start), &mut self.unwritten);
        }
        self.unwritten.put_slice(&self.versions);

        let index = &self.unwritten[before..];
        let index_checksum = checksum(self.directory.storage, self.summary.number, index_offset, index);
        let index_bytes = self.end() - index_offset;
        let summary =
            Summary { index_offset, index_bytes, index_checksum, has_index_copy: true, ..self.summary };
        self.unwritten.extend_from_within(before..);

        self.flush()?;
        self.sync()?;
        self.directory.disk.close(&file_name(summary.number));

        self.blocks.serials.shrink_to_fit();
        self.blocks.ends.shrink_to_fit();
        self.open.blocks.get_or_init(|| self.blocks);
        Ok(ValueFile { directory: self.directory, open: self.open, summary })
    }
}
