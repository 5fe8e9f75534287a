//! Reads one value file. It has blocks of values, and then an index; all numbers are varints but the checksums.
//!
//! | part | content |
//! |---|---|
//! | block | for each value: its serial less the block's first, its length, its bytes. Then a CRC-32C that also covers the directory, the file's number and the block's offset |
//! | index | `QRATVALS`, the number of blocks, the first serial and the length of each; then each version's length and [bytes](KeyVersion::as_bytes) |
//! | copy | the index once more, because no start is possible without it. Version 0.3.0 neither writes nor reads this |
//!
//! Versions are in the order of their serials. An empty value is in no block. The place and the checksum of the index are in
//! each manifest that lists the file.

use super::{
    directory::{BlockTable, Directory, OpenFile},
    file_name,
};
use crate::{
    shared::{limits::VALUE_SCAN_BYTES, rt::lock},
    storage::error::{DiskError, StorageError},
};
use bytes::{Buf as _, Bytes};
use prost::encoding::decode_varint;
use quorate_core::{state::KeyVersion, types::StorageId};
use std::{ops::Range, sync::Arc};

pub(super) const MAGIC: &[u8; 8] = b"QRATVALS";
const CHECKSUM_BYTES: usize = 4;

/// What never changes about a file, as a manifest has it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Summary {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    /// The serial of its first version.
    #[prost(uint64, tag = "2")]
    pub(super) first: u64,
    /// The serial of its last version.
    #[prost(uint64, tag = "3")]
    pub(super) last: u64,
    /// The length of all its versions in a snapshot.
    #[prost(uint64, tag = "4")]
    pub(super) snapshot_bytes: u64,
    #[prost(uint32, tag = "5")]
    pub(super) index_offset: u32,
    #[prost(uint32, tag = "6")]
    pub(super) index_bytes: u32,
    #[prost(fixed32, tag = "7")]
    pub(super) index_checksum: u32,
    #[prost(bool, tag = "8")]
    pub(super) has_index_copy: bool,
}

/// The checksum of a block or an index at this place.
pub(super) fn checksum(storage: StorageId, number: u64, offset: u32, bytes: &[u8]) -> u32 {
    let place = [storage.0, number, u64::from(offset)].map(u64::to_le_bytes);
    crc32c::crc32c_append(crc32c::crc32c(place.as_flattened()), bytes)
}

/// A complete value file. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct ValueFile {
    pub(super) directory: Arc<Directory>,
    pub(super) open: Arc<OpenFile>,
    pub(super) summary: Summary,
}

/// The place of a block.
#[derive(Clone, Debug)]
struct Block {
    first_serial: u64,
    bytes: Range<u32>,
}

impl BlockTable {
    fn block(&self, place: usize) -> Option<Block> {
        let start = place.checked_sub(1).map_or(Some(&0), |before| self.ends.get(before))?;
        Some(Block { first_serial: *self.serials.get(place)?, bytes: *start..*self.ends.get(place)? })
    }

    /// The only block that can have this serial.
    fn block_of(&self, serial: u64) -> Option<Block> {
        self.block(self.serials.partition_point(|first| *first <= serial).checked_sub(1)?)
    }
}

impl Block {
    /// Finds a value in the block's bytes, which are without their checksum.
    fn value(&self, mut bytes: Bytes, serial: u64) -> Option<Bytes> {
        loop {
            let found = self.first_serial.checked_add(decode_varint(&mut bytes).ok()?)?;
            let length =
                usize::try_from(decode_varint(&mut bytes).ok()?).ok().filter(|it| *it <= bytes.len())?;
            if found == serial {
                return Some(bytes.split_to(length));
            }
            bytes.advance(length);
        }
    }
}

/// Decodes an index. `None`: it is none.
fn decode_index(bytes: &[u8]) -> Option<(BlockTable, Vec<KeyVersion>)> {
    let mut bytes = bytes.strip_prefix(MAGIC)?;

    let count =
        usize::try_from(decode_varint(&mut bytes).ok()?).ok().filter(|count| *count <= bytes.len())?;
    let mut blocks = BlockTable { serials: Vec::with_capacity(count), ends: Vec::with_capacity(count) };
    for _ in 0..count {
        blocks.serials.push(decode_varint(&mut bytes).ok()?);
        let length = u32::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        blocks.ends.push(length.checked_add(blocks.ends.last().copied().unwrap_or(0))?);
    }

    let mut versions: Vec<KeyVersion> = Vec::new();
    while !bytes.is_empty() {
        let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
        versions.push(KeyVersion::from_bytes(bytes.split_off(..length)?).ok()?);
    }
    versions.is_sorted_by(|one, next| one.serial() < next.serial()).then_some((blocks, versions))
}

impl ValueFile {
    pub(super) fn name(&self) -> String {
        file_name(self.summary.number)
    }

    /// The size of the file.
    pub(super) fn bytes(&self) -> u64 {
        let copies = 1 + u64::from(self.summary.has_index_copy);
        u64::from(self.summary.index_offset) + copies * u64::from(self.summary.index_bytes)
    }

    /// Notes damage, so that the file is repaired, and returns the error for it.
    pub(super) fn damaged(&self, offset: u32, what: &str) -> StorageError {
        let damage =
            StorageError::Damaged { file: self.name(), offset: offset.into(), what: what.to_owned() };

        let mut health = lock(&self.open.health);
        health.damage = Some(damage.clone());
        health.is_repaired = false;
        self.directory.damaged.notify_one();
        damage
    }

    fn read_range(&self, range: &Range<u32>) -> Result<Bytes, DiskError> {
        Ok(self.directory.disk.read(&self.name(), range.start.into(), range.len())?.into())
    }

    /// Reads exactly these bytes. A file that is missing, too short or unreadable is damaged.
    fn read_exactly(&self, range: &Range<u32>) -> Result<Bytes, StorageError> {
        match self.read_range(range) {
            Ok(bytes) if bytes.len() == range.len() => Ok(bytes),
            Ok(_) => Err(self.damaged(range.start, "the file ends too soon")),
            Err(error) if error.is_missing() => Err(self.damaged(0, "the file is missing")),
            Err(error) if error.is_unreadable() => Err(self.damaged(range.start, &error.message)),
            Err(error) => Err(error.into()),
        }
    }

    /// The checked bytes of the index, or of its copy.
    fn index_at(&self, offset: u32) -> Result<Bytes, StorageError> {
        let Summary { number, index_offset, index_bytes, index_checksum, .. } = self.summary;
        let bytes = self.read_exactly(&(offset..offset.saturating_add(index_bytes)))?;
        if checksum(self.directory.storage, number, index_offset, &bytes) != index_checksum {
            return Err(self.damaged(offset, "the checksum of its index is wrong"));
        }
        Ok(bytes)
    }

    fn copy_offset(&self) -> Option<u32> {
        self.summary
            .has_index_copy
            .then(|| self.summary.index_offset.saturating_add(self.summary.index_bytes))
    }

    /// Reads the index, and returns all versions, the freed ones too.
    pub(super) fn read_index(&self) -> Result<Vec<KeyVersion>, StorageError> {
        let index_offset = self.summary.index_offset;
        let bytes = match (self.index_at(index_offset), self.copy_offset()) {
            (Err(StorageError::Damaged { .. }), Some(copy)) => self.index_at(copy)?,
            (first, _) => first?,
        };

        let (blocks, versions) =
            decode_index(&bytes).ok_or_else(|| self.damaged(index_offset, "its index does not decode"))?;
        self.open.blocks.get_or_init(|| blocks);
        Ok(versions)
    }

    fn blocks(&self) -> &BlockTable {
        self.open.blocks.get().expect("the index of a file is read before its values")
    }

    /// Checks the bytes of a block, and returns them without their checksum.
    fn checked(&self, block: &Block, mut bytes: Bytes) -> Result<Bytes, StorageError> {
        let offset = block.bytes.start;
        let stored = bytes.split_off(bytes.len().saturating_sub(CHECKSUM_BYTES));
        if *stored == checksum(self.directory.storage, self.summary.number, offset, &bytes).to_le_bytes() {
            Ok(bytes)
        } else {
            Err(self.damaged(offset, "the checksum of a block is wrong"))
        }
    }

    fn spare(&self, serial: u64) -> Option<Bytes> {
        lock(&self.open.health).spares.get(&serial).cloned()
    }

    /// A value, if its block is in the cache.
    pub(super) fn cached(&self, serial: u64) -> Option<Bytes> {
        let block = self.blocks().block_of(serial)?;
        block.value(self.directory.cached((self.summary.number, block.bytes.start))?, serial)
    }

    /// A value, from the cache or into it.
    pub(super) fn read(&self, serial: u64) -> Result<Bytes, StorageError> {
        self.value_with(serial, |block| {
            let key = (self.summary.number, block.bytes.start);
            if let Some(bytes) = self.directory.cached(key) {
                return Ok(bytes);
            }

            let bytes = self.checked(block, self.read_exactly(&block.bytes)?)?;
            self.directory.cache(key, &bytes);
            Ok(bytes)
        })
    }

    /// A value, from a peer's copy or from the block that `read` returns.
    fn value_with(
        &self,
        serial: u64,
        read: impl FnOnce(&Block) -> Result<Bytes, StorageError>,
    ) -> Result<Bytes, StorageError> {
        if let Some(value) = self.spare(serial) {
            return Ok(value);
        }

        let lacks = |offset| self.damaged(offset, &format!("it lacks the value with the serial {serial}"));
        let block = self.blocks().block_of(serial).ok_or_else(|| lacks(0))?;
        block.value(read(&block)?, serial).ok_or_else(|| lacks(block.bytes.start))
    }

    pub(super) fn scanner(&self) -> Scanner {
        Scanner { file: self.clone(), start: 0, window: Bytes::new(), last: None }
    }
}

/// Reads the values of a file in their order, in large pieces and past the cache.
#[derive(Debug)]
pub(super) struct Scanner {
    file: ValueFile,
    /// The bytes that were read last, and their offset.
    start: u32,
    window: Bytes,
    /// The block that was checked last, by its offset.
    last: Option<(u32, Bytes)>,
}

impl Scanner {
    pub(super) fn value(&mut self, version: &KeyVersion) -> Result<Bytes, StorageError> {
        if version.value_bytes() == 0 {
            return Ok(Bytes::new());
        }

        let file = self.file.clone();
        let value = file.value_with(version.serial(), |block| self.block(block))?;
        if value.len() != version.value_bytes() {
            return Err(file.damaged(self.start, "a value has another length than its version says"));
        }
        Ok(value)
    }

    fn block(&mut self, block: &Block) -> Result<Bytes, StorageError> {
        let Range { start, end } = block.bytes;
        if let Some((_, bytes)) = self.last.as_ref().filter(|(offset, _)| *offset == start) {
            return Ok(bytes.clone());
        }

        if start < self.start || (end - self.start) as usize > self.window.len() {
            let ahead = start.saturating_add(VALUE_SCAN_BYTES).min(self.file.summary.index_offset).max(end);
            // Damage further on must not hide this block.
            let wide = self.file.read_range(&(start..ahead)).ok().filter(|it| it.len() >= block.bytes.len());
            self.window = wide.map_or_else(|| self.file.read_exactly(&block.bytes), Ok)?;
            self.start = start;
        }

        let bytes = self.window.slice((start - self.start) as usize..(end - self.start) as usize);
        let bytes = self.file.checked(block, bytes)?;
        self.last = Some((start, bytes.clone()));
        Ok(bytes)
    }
}

/// Checks every byte of a file, piece by piece.
#[derive(Debug)]
pub(crate) struct FileCheck {
    scanner: Scanner,
    /// The place of the next block. `None`: the index is next.
    next: Option<usize>,
}

impl FileCheck {
    pub(super) fn new(file: &ValueFile) -> Self {
        Self { scanner: file.scanner(), next: None }
    }

    /// Checks the next piece, and returns its size. `None`: the file is correct to its end.
    pub(crate) fn step(&mut self) -> Result<Option<u64>, StorageError> {
        let file = &self.scanner.file;
        let Some(place) = self.next else {
            file.directory.disk.forget_read(&file.name());
            for offset in [file.summary.index_offset].into_iter().chain(file.copy_offset()) {
                file.index_at(offset)?;
            }
            file.read_index()?;

            self.next = Some(0);
            return Ok(Some(file.summary.index_bytes.into()));
        };

        let Some(block) = file.blocks().block(place) else { return Ok(None) };
        self.next = Some(place + 1);
        self.scanner.block(&block).map(|_| Some(block.bytes.len() as u64))
    }
}
