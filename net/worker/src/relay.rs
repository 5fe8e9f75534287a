//! The relay log: a copy of the newest part of a source on the worker's disk, from which its subtasks read.
//!
//! The log is a series of numbered files. A record is its length and its CRC-32C, then its position as a line of JSON, then its
//! bytes. Each file begins with an empty record, whose position says where the file starts in the source. The source still has
//! what a crash tears off, so only a file that is full is synced.

use super::{Outcome, Position, Record, about};
use quorate_net::worker::WorkerError;
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::FileExt as _,
    path::PathBuf,
};

/// How many files the log keeps. A further one replaces the oldest.
const FILES: u64 = 16;
const HEADER_BYTES: u64 = 8;
/// One read stops once it has collected this many bytes.
const READ_BYTES: u64 = 4 * 1024 * 1024;

/// Where a read has stopped, so that the next one need not scan the file from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    /// The id of the log.
    log: u64,
    /// The number of the file.
    file: u64,
    offset: u64,
}

pub(super) struct RelayLog {
    /// Tells this log's cursors from older ones: a relay that is stopped and started has a new log in the same folder.
    id: u64,
    folder: PathBuf,
    file_bytes: u64,
    /// For each file by its number: where it starts in the source, and how many of its bytes are whole records.
    files: BTreeMap<u64, (Position, u64)>,
    end: Option<Position>,
    /// Whether a relay is adding to the log.
    pub(super) is_fed: bool,
}

fn encode(record: &Record) -> io::Result<Vec<u8>> {
    let body = [&serde_json::to_vec(&record.end)?, &b"\n"[..], &record.bytes].concat();
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    Ok([&length.to_le_bytes()[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat())
}

/// Reads the record at offset `at`, and returns it with the offset after it. `None`: the record is torn or damaged.
fn decode(file: &File, at: u64, size: u64) -> Option<(Record, u64)> {
    let mut header = [[0; 4]; 2];
    file.read_exact_at(header.as_flattened_mut(), at).ok()?;
    let [length, sum] = header.map(u32::from_le_bytes);
    let next = Some(at + HEADER_BYTES + u64::from(length)).filter(|next| *next <= size)?;

    let mut body = vec![0; length as usize];
    file.read_exact_at(&mut body, at + HEADER_BYTES).ok().filter(|()| crc32c::crc32c(&body) == sum)?;

    let bytes = body.split_off(body.iter().position(|byte| *byte == b'\n')? + 1);
    Some((Record { end: serde_json::from_slice(&body).ok()?, bytes }, next))
}

impl RelayLog {
    pub(super) fn open(folder: PathBuf, bytes: u64) -> Outcome<Self> {
        let mut log = Self {
            id: quorate_net::rt::random(),
            folder,
            file_bytes: bytes / FILES,
            files: BTreeMap::new(),
            end: None,
            is_fed: false,
        };
        log.recover().map_err(about(&log.folder))?;
        Ok(log)
    }

    /// Finds the files in the folder, and cuts off a torn record at the end of the last one.
    fn recover(&mut self) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        for item in fs::read_dir(&self.folder)? {
            let path = item?.path();

            // Only files with a number for a name are of the log.
            let Some(number) = path.file_name().and_then(|name| name.to_str()?.parse().ok()) else {
                continue;
            };
            let file = File::open(&path)?;
            let size = fs::metadata(&path)?.len();
            match decode(&file, 0, size) {
                Some((first, _)) => _ = self.files.insert(number, (first.end, size)),
                // A crash has torn its first record, so it holds nothing.
                None => fs::remove_file(&path)?,
            }
        }

        let Some((&number, &(_, size))) = self.files.last_key_value() else { return Ok(()) };
        let file = File::options().read(true).write(true).open(self.path(number))?;
        let mut whole = 0;
        while let Some((record, next)) = decode(&file, whole, size) {
            self.end = Some(record.end);
            whole = next;
        }

        debug_assert!(whole <= size, "no record is read beyond its file");
        self.files.entry(number).and_modify(|(_, size)| *size = whole);
        file.set_len(whole)
    }

    fn path(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number:010}"))
    }

    pub(super) const fn end(&self) -> Option<&Position> {
        self.end.as_ref()
    }

    /// Appends the new part of these records, and returns where the log ends. In an empty log, the first record only sets the
    /// start.
    pub(super) fn append(&mut self, records: Vec<Record>) -> Outcome<Option<Position>> {
        for record in records {
            let start = self.end.clone().unwrap_or_else(|| record.end.clone());
            if self.files.last_key_value().is_none_or(|(_, (_, size))| *size >= self.file_bytes) {
                self.begin_file(start.clone()).map_err(about(&self.folder))?;
            }
            if let Some(record) = record.after(&start) {
                self.write(&record).map_err(about(&self.folder))?;
            }
        }
        Ok(self.end.clone())
    }

    /// Syncs the last file, begins the next one at `start`, and removes the oldest if there are too many.
    fn begin_file(&mut self, start: Position) -> io::Result<()> {
        let last = self.files.last_key_value().map(|(number, _)| *number);
        if let Some(last) = last {
            File::open(self.path(last))?.sync_data()?;
        }

        let number = last.map_or(1, |last| last + 1);
        let first = encode(&Record { end: start.clone(), bytes: Vec::new() })?;
        fs::write(self.path(number), &first)?;
        self.files.insert(number, (start.clone(), first.len() as u64));
        self.end = Some(start);

        if self.files.len() as u64 > FILES
            && let Some((oldest, _)) = self.files.pop_first()
        {
            fs::remove_file(self.path(oldest))?;
        }
        Ok(())
    }

    fn write(&mut self, record: &Record) -> io::Result<()> {
        debug_assert!(!self.files.is_empty(), "`append` begins a file before the first record");
        let Some((&number, &(_, size))) = self.files.last_key_value() else { return Ok(()) };

        let bytes = encode(record)?;
        OpenOptions::new().write(true).open(self.path(number))?.write_all_at(&bytes, size)?;

        self.files.entry(number).and_modify(|(_, size)| *size += bytes.len() as u64);
        self.end = Some(record.end.clone());
        Ok(())
    }

    /// Reads the records after a position; there may be none yet. `None`: the log does not have them, and is not about to.
    pub(super) fn read(
        &self,
        after: &Position,
        cursor: Option<Cursor>,
    ) -> Outcome<Option<(Vec<Record>, Cursor)>> {
        let holder = self.files.iter().rev().find(|(_, (start, _))| start <= after);
        // Nobody waits for a relay that is behind.
        let is_coming = self.end.as_ref().is_some_and(|end| end > after || (self.is_fed && end == after));
        let Some((&number, &(_, size))) = holder.filter(|_| is_coming) else { return Ok(None) };

        let path = self.path(number);
        let mut records = Vec::new();
        let mut taken = 0;
        let file = File::open(&path).map_err(about(&path))?;
        let cursor = cursor.filter(|cursor| cursor.log == self.id && cursor.file == number);
        let mut at = cursor.map_or(0, |cursor| cursor.offset);

        while at < size && taken < READ_BYTES {
            let damaged = || {
                WorkerError::Lasting(format!(
                    "{} is damaged: stop the relay, and resume the task",
                    path.display()
                ))
            };
            let (record, next) = decode(&file, at, size).ok_or_else(damaged)?;

            // The relay has read another log of this name. Only the source can say which is right.
            if record.end.contradicts(after) {
                return Ok(None);
            }

            if let Some(record) = record.after(after) {
                taken += next - at;
                records.push(record);
            }
            at = next;
        }

        Ok(Some((records, Cursor { log: self.id, file: number, offset: at })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    fn at(offset: u64) -> Position {
        Position { offset, ..Position::default() }
    }

    /// The bytes 0 to 199 of a source, in records of ten.
    fn filled(directory: &TempDir, bytes: u64) -> RelayLog {
        let mut log = RelayLog::open(directory.path().join("log"), bytes).unwrap();
        let record = |end: u8| Record { end: at(end.into()), bytes: (end.saturating_sub(10)..end).collect() };
        log.append((0..=200).step_by(10).map(record).collect()).unwrap();
        log
    }

    fn all_after(log: &RelayLog, mut offset: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut cursor = None;
        while let Some((records, next)) = log.read(&at(offset), cursor).unwrap() {
            (offset, cursor) = (records.last().unwrap().end.offset, Some(next));
            bytes.extend(records.into_iter().flat_map(|record| record.bytes));
        }
        bytes
    }

    #[test]
    fn it_is_read_from_any_place_that_it_still_has() {
        let directory = TempDir::new().unwrap();
        let log = filled(&directory, FILES * 40);
        assert_eq!(all_after(&log, 45), Vec::from_iter(45..200));
        assert!(all_after(&log, 39).is_empty(), "the oldest files are gone");
        assert_eq!(fs::read_dir(&log.folder).unwrap().count() as u64, FILES);
    }

    #[test]
    fn a_place_in_an_earlier_log_skips_nothing() {
        let [one, other] = [(); 2].map(|()| TempDir::new().unwrap());
        let (_, cursor) = filled(&one, u64::MAX).read(&at(190), None).unwrap().unwrap();
        let (records, _) = filled(&other, u64::MAX).read(&at(0), Some(cursor)).unwrap().unwrap();
        assert_eq!(records.len(), 20);
    }

    #[test]
    fn the_log_of_another_server_is_not_read() {
        let of = |server: &str, offset| Position {
            log: "binlog.1".into(),
            offset,
            fingerprint: Some(server.into()),
        };
        let directory = TempDir::new().unwrap();
        let mut log = RelayLog::open(directory.path().join("log"), u64::MAX).unwrap();
        log.append([4, 100].map(|offset| Record { end: of("one", offset), bytes: vec![1] }).into()).unwrap();

        assert!(log.read(&of("one", 4), None).unwrap().is_some());
        assert!(log.read(&of("other", 4), None).unwrap().is_none());
    }

    #[test]
    fn a_torn_record_is_cut_off() {
        let directory = TempDir::new().unwrap();
        let path = filled(&directory, u64::MAX).path(1);
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&path, bytes).unwrap();
        assert_eq!(RelayLog::open(directory.path().join("log"), u64::MAX).unwrap().end(), Some(&at(190)));
        assert_eq!(all_after(&filled(&directory, u64::MAX), 0), Vec::from_iter(0..200));
    }
}
