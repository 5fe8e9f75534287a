//! Notes in a small file which segment of the log was begun last. Without it, a log would look complete although its newest
//! segment is lost, empty or overwritten with zeros: no later segment refers to that one.
//!
//! A segment is noted when its first batch is durable, and before anything else is written to it or an older segment is removed.
//! So after a crash at any point, the noted segment exists, or a later one does. The file fits one sector and is overwritten in
//! place. If it is missing or incomplete, nothing is known: an older release wrote the log, or it was never begun.

mod tail;

pub(super) use tail::{ReadableEnd, TailRecords};

use super::{
    disk::Disk,
    error::{DiskError, OpenError},
    identity::{FORMAT, is_marked},
    record::Cursor,
    segment::{Point, file_name},
    shape::LogMetadata,
};
use quorate_core::types::StorageId;

/// The file's name.
pub const FILE: &str = "begun";
pub(super) const MAGIC: &[u8; 8] = b"QRATBGUN";
const BYTES: usize = 40;

fn encode(storage: StorageId, sequence: u64) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&storage.0.to_le_bytes());
    bytes.extend_from_slice(&sequence.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<(StorageId, u64)> {
    let body = bytes.get(..BYTES - 4).filter(|_| bytes.len() == BYTES)?;
    let mut cursor = Cursor::new(bytes);
    let magic = cursor.take(MAGIC.len())?;
    let format = cursor.u32()?;
    let zero = cursor.u32()?;
    let storage = StorageId(cursor.u64()?);
    let sequence = cursor.u64()?;
    let zero = zero | cursor.u32()?;

    let whole = magic == MAGIC && zero == 0 && format == FORMAT && cursor.u32()? == crc32c::crc32c(body);
    whole.then_some((storage, sequence))
}

/// The segment that was noted last in this directory; `None`: unknown.
///
/// # Errors
/// An error of the disk, unless it concerns only this file.
pub fn noted(disk: &dyn Disk, storage: StorageId) -> Result<Option<u64>, DiskError> {
    match disk.read(FILE, 0, BYTES) {
        // A note with another storage id was left by the cluster to which this directory belonged before.
        Ok(bytes) => Ok(decode(&bytes).filter(|(of, _)| *of == storage).map(|(_, sequence)| sequence)),
        Err(error) if error.is_missing() || error.is_unreadable() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Notes a segment whose first batch is durable.
///
/// # Errors
/// An error of the disk. Too little space for the file is no error: the log is then as safe as without a note.
pub(super) fn note(disk: &dyn Disk, storage: StorageId, sequence: u64) -> Result<(), DiskError> {
    match write(disk, &encode(storage, sequence)) {
        Err(error) if error.may_pass() => {
            tracing::warn!(%error, "there is no room to note which segment of the log was begun");
            Ok(())
        }
        written => written,
    }
}

/// Overwrites the note, or creates it. Leaves a file of that name alone if it is not a master's.
fn write(disk: &dyn Disk, bytes: &[u8]) -> Result<(), DiskError> {
    match disk.read(FILE, 0, MAGIC.len()) {
        Ok(begin) if !is_marked(&begin, MAGIC) => {
            tracing::warn!(
                directory = disk.location(),
                "the file `begun` is not this master's, which would note there how far its log has come: move it away"
            );
            return Ok(());
        }
        _ => {}
    }

    match disk.write_at(FILE, 0, bytes) {
        Err(error) if error.is_missing() => {
            disk.create(FILE)?;
            disk.write_at(FILE, 0, bytes)?;
            disk.sync(FILE)?;
            disk.sync_dir()
        }
        written => written.and_then(|()| disk.sync(FILE)),
    }
}

/// Refuses a log that ends before a segment that was begun, or before what was synced. `end`: where the log ends, and its metadata there; `None`: no
/// segment can be read.
///
/// # Errors
/// `Lost`, or an error of the disk.
pub(super) fn check(
    disk: &dyn Disk,
    storage: StorageId,
    end: Option<(Point, &LogMetadata)>,
) -> Result<(), OpenError> {
    let last = end.map_or(0, |(end, _)| end.sequence);
    let sequence = match (noted(disk, storage)?.filter(|noted| *noted > last), end) {
        (Some(missing), _) => missing,
        (None, Some((end, _))) if TailRecords { disk, storage }.proves_loss(end)? => last,
        (None, _) => return Ok(()),
    };

    let file = file_name(sequence);
    let what = match disk.size(&file) {
        Ok(_) if sequence == last => "is corrupt at its end",
        Ok(0) => "is empty",
        Ok(_) => "does not begin as it was written",
        Err(error) if error.is_missing() => "is gone",
        Err(error) => return Err(error.into()),
    };
    let left = end.map_or_else(
        || "the log is gone".to_owned(),
        |(_, metadata)| format!("what is left of the log ends with entry {}", metadata.last().index),
    );
    Err(OpenError::Lost { directory: disk.location(), file, what, left })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_with_a_changed_bit_is_ignored() {
        let bytes = encode(StorageId(7), 9);
        assert_eq!(decode(&bytes), Some((StorageId(7), 9)));
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&changed), None, "bit {bit}");
        }
        assert_eq!(decode(&[0; BYTES]), None);
        assert_eq!(decode(&bytes[..BYTES - 1]), None);
    }
}
