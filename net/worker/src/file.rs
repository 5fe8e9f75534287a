//! A source of the kind `file`: a file that only grows.
//!
//! The fingerprint of a position is the checksum of the bytes before it. Each read checks it, so a file that was rotated or written
//! anew is not read at the old offset, and one that was only moved is.

use super::{Outcome, POLL, Position, Record, Sender, about, blocking};
use quorate_net::worker::WorkerError;
use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

/// The most bytes that are read at once. A longer line is passed on in pieces.
const CHUNK_BYTES: u64 = 256 * 1024;
/// The bytes before a position that its fingerprint covers.
const FINGERPRINT_BYTES: u64 = 4 * 1024;

/// Opens a plain file, and refuses anything else: opening a pipe would wait for ever.
pub(super) fn open(path: &Path) -> Outcome<File> {
    if !fs::metadata(path).map_err(about(path))?.is_file() {
        return Err(WorkerError::Lasting(format!("{} is no plain file", path.display())));
    }
    File::open(path).map_err(about(path))
}

/// Sends what the file has after `at`, and keeps polling it for more.
pub(super) async fn follow(path: PathBuf, mut at: Position, whole_lines: bool, sender: Sender) -> Outcome {
    loop {
        let path = path.clone();
        let from = at.clone();
        let record = blocking(move || chunk(&path, &from, CHUNK_BYTES, whole_lines)).await?;
        at = record.end.clone();

        if record.bytes.is_empty() {
            tokio::time::sleep(POLL).await;
        } else {
            sender.send(Ok(record)).await?;
        }
    }
}

/// Checks that the file has this position, and returns it with its fingerprint.
pub(super) fn identify(path: &Path, at: &Position) -> Outcome<Position> {
    if at.offset == 0 { Ok(at.clone()) } else { chunk(path, at, 0, false).map(|record| record.end) }
}

fn fingerprint(before: &[u8]) -> Option<String> {
    let covered = &before[before.len().saturating_sub(FINGERPRINT_BYTES as usize)..];
    (!covered.is_empty()).then(|| format!("{:08x}", crc32c::crc32c(covered)))
}

/// Checks the fingerprint of `from`, and reads up to `limit` bytes after it. With `whole_lines`, an unfinished last line is left
/// for later, unless it fills the whole chunk.
fn chunk(path: &Path, from: &Position, limit: u64, whole_lines: bool) -> Outcome<Record> {
    let replaced = |how: String| {
        WorkerError::Lasting(format!(
            "{} {how}: a source may only grow. Put the file back and resume, or go on in this one with `quorate task skip --to 0`",
            path.display()
        ))
    };

    let file = open(path)?;
    let size = file.metadata().map_err(about(path))?.len();
    let shrunk = || replaced(format!("has {size} bytes, and {} were read", from.offset));
    let left = size.checked_sub(from.offset).ok_or_else(shrunk)?;

    let known = from.offset.min(FINGERPRINT_BYTES);
    let mut bytes = vec![0; (known + left.min(limit)) as usize];
    file.read_exact_at(&mut bytes, from.offset - known).map_err(about(path))?;

    let (old, new) = bytes.split_at(known as usize);
    if from.fingerprint.is_some() && from.fingerprint != fingerprint(old) {
        return Err(replaced(format!(
            "is another file than the one of which {} bytes were read",
            from.offset
        )));
    }

    let taken = match new.iter().rposition(|byte| *byte == b'\n') {
        Some(last) if whole_lines => last + 1,
        None if whole_lines && left < limit => 0,
        _ => new.len(),
    };
    let fingerprint = fingerprint(&bytes[..old.len() + taken]);
    let end = Position { log: String::new(), offset: from.offset + taken as u64, fingerprint };
    Ok(Record { end, bytes: new[..taken].to_vec() })
}
