//! The output of attempts: a file for each, which is overwritten from its start when it is full.
//!
//! A file is named `JOB@TASK@EPOCH`. It begins with two little-endian numbers of 64 bits: how many bytes were written in all, and how
//! many it keeps. Nothing is synced: output outlives the executor's process, but not always its machine.

use super::machine::Files;
use crate::shared::rt::{self, lock};
use bytes::Bytes;
use quorate_core::{
    limits,
    types::{AttemptId, Epoch, JobId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

const HEADER_BYTES: u64 = 16;
/// The most bytes that [`LogStore::part`] returns at once.
const PART_BYTES: u64 = 1024 * 1024;
const TOTAL_BYTES: u64 = limits::OUTPUT_TOTAL_BYTES as u64;
const CHUNK_BYTES: u64 = limits::OUTPUT_CHUNK_BYTES as u64;

/// The outputs of an executor's attempts. Cloning it shares them. Every method waits for the disk.
///
/// An attempt keeps its newest [`output_limit_bytes`](quorate_proto::v1::JobSpecification). All attempts together keep
/// [`OUTPUT_TOTAL_BYTES`](limits::OUTPUT_TOTAL_BYTES), though a running attempt gets 64 KiB in any case. Of the attempts that
/// have ended, the newest [`OUTPUT_ATTEMPTS`](limits::OUTPUT_ATTEMPTS) are kept. The default store is in a temporary directory,
/// which is removed when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct LogStore(Arc<Mutex<Logs>>);

#[derive(Debug)]
struct Logs {
    files: Arc<dyn Files>,
    directory: PathBuf,
    is_temporary: bool,
    all: BTreeMap<AttemptId, Ring>,
    /// Attempts that have ended, the oldest first.
    ended: VecDeque<AttemptId>,
    /// The bytes kept in all files.
    total: u64,
}

/// The file of one attempt.
struct OutputFile<'a> {
    files: &'a dyn Files,
    path: PathBuf,
}

/// The header of a file.
#[derive(Clone, Copy, Debug)]
struct Ring {
    /// How many bytes of output were written in all.
    written: u64,
    /// How many of the newest bytes the file keeps.
    size: u64,
}

impl Ring {
    fn load(file: &OutputFile<'_>) -> Option<Self> {
        let mut header = [[0; 8]; 2];
        file.files.read_at(&file.path, 0, header.as_flattened_mut()).ok()?;
        let [written, size] = header.map(u64::from_le_bytes);
        ((1..=limits::OUTPUT_BYTES).contains(&size) && written < u64::MAX / 2)
            .then_some(Self { written, size })
    }

    fn kept(self) -> u64 {
        self.written.min(self.size)
    }

    /// The position in the file of the output's byte `offset`, and how many of `bytes` fit from there before the ring wraps.
    fn place(self, offset: u64, bytes: usize) -> (u64, usize) {
        (HEADER_BYTES + offset % self.size, bytes.min((self.size - offset % self.size) as usize))
    }

    fn append(mut self, file: &OutputFile<'_>, data: &[u8]) -> io::Result<Self> {
        let kept = &data[data.len().saturating_sub(self.size as usize)..];
        self.written += data.len() as u64;

        let (at, fit) = self.place(self.written - kept.len() as u64, kept.len());
        let header = [self.written, self.size].map(u64::to_le_bytes);
        let parts = [(at, &kept[..fit]), (HEADER_BYTES, &kept[fit..]), (0, header.as_flattened())];
        file.files.write_at(&file.path, &parts).map(|()| self)
    }

    fn read(self, file: &OutputFile<'_>, from: u64, to: u64) -> io::Result<Vec<u8>> {
        let mut data = vec![0; (to - from) as usize];
        if from < to {
            let (at, fit) = self.place(from, data.len());
            file.files.read_at(&file.path, at, &mut data[..fit])?;
            file.files.read_at(&file.path, HEADER_BYTES, &mut data[fit..])?;
        }
        Ok(data)
    }

    /// The offset at which the last `lines` lines begin, but not before `first`.
    fn tail(self, file: &OutputFile<'_>, first: u64, mut lines: u32) -> io::Result<u64> {
        // Skip the last byte: a line end there begins no further line.
        let mut end = self.written.saturating_sub(1);
        while lines > 0 && end > first {
            let start = first.max(end.saturating_sub(CHUNK_BYTES));
            for (at, _) in
                self.read(file, start, end)?.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n')
            {
                lines -= 1;
                if lines == 0 {
                    return Ok(start + at as u64 + 1);
                }
            }
            end = start;
        }
        Ok(if lines == 0 { self.written } else { first })
    }
}

/// The name of an attempt's output file, and of its control group.
pub(super) fn name_of(attempt: &AttemptId) -> String {
    format!("{}@{}@{}", attempt.task.job, attempt.task.number, attempt.epoch)
}

/// The inverse of [`name_of`].
pub(super) fn attempt_of(name: &str) -> Option<AttemptId> {
    let [job, number, epoch] = name.split('@').collect::<Vec<_>>()[..] else { return None };
    Some(AttemptId {
        task: TaskKey { job: JobId::parse(job)?, number: number.parse().ok()? },
        epoch: Epoch(epoch.parse().ok()?),
    })
}

impl LogStore {
    /// A store whose directory is removed when its last clone is dropped.
    #[cfg(not(madsim))]
    pub(super) fn temporary(files: Arc<dyn Files>, directory: PathBuf) -> Self {
        let store = Self::at(files, directory);
        store.lock().is_temporary = true;
        store
    }

    /// Opens the store in a directory, with the output that an earlier process has left there.
    pub(super) fn at(files: Arc<dyn Files>, directory: PathBuf) -> Self {
        let names = files.names(&directory);
        let mut logs = Logs {
            files,
            directory,
            is_temporary: false,
            all: BTreeMap::new(),
            ended: VecDeque::new(),
            total: 0,
        };

        for attempt in names.iter().filter_map(|name| attempt_of(name)) {
            if let Some(ring) = Ring::load(&logs.file(&attempt)) {
                logs.total += ring.kept();
                logs.all.insert(attempt.clone(), ring);
                logs.ended.push_back(attempt);
            } else {
                logs.remove(&attempt);
            }
        }
        Self(Arc::new(Mutex::new(logs)))
    }

    fn lock(&self) -> MutexGuard<'_, Logs> {
        lock(&self.0)
    }

    /// Runs `work` for an attempt on a thread that may block.
    pub(super) fn run_blocking<T, W>(
        &self,
        attempt: &AttemptId,
        work: W,
    ) -> impl Future<Output = T> + use<T, W>
    where
        T: Default + Send + 'static,
        W: FnOnce(Self, &AttemptId) -> T + Send + 'static,
    {
        let store = self.clone();
        let attempt = attempt.clone();
        async move { rt::blocking(move || work(store, &attempt)).await.unwrap_or_default() }
    }

    /// Begins the output of an attempt. 0 = the default limit, 1 MiB.
    pub fn open(&self, attempt: &AttemptId, limit_bytes: u64) {
        let limit = if limit_bytes == 0 { limits::OUTPUT_BYTES_DEFAULT } else { limit_bytes };
        let mut logs = self.lock();

        // Another cluster may have had an attempt of this name.
        logs.ended.retain(|ended| ended != attempt);
        logs.remove(attempt);

        logs.all.insert(attempt.clone(), Ring { written: 0, size: limit.min(limits::OUTPUT_BYTES) });
        _ = logs.files.create_directory(&logs.directory, 0o700);
        drop(logs);
        self.append(attempt, b"");
    }

    /// Goes on with the output of an attempt. Returns false if none is kept.
    pub(super) fn reopen(&self, attempt: &AttemptId) -> bool {
        let mut logs = self.lock();
        logs.ended.retain(|ended| ended != attempt);
        logs.all.contains_key(attempt)
    }

    /// Adds output of an attempt that was opened. What the disk does not take is lost, and the task goes on.
    pub fn append(&self, attempt: &AttemptId, data: &[u8]) {
        let mut logs = self.lock();
        let Some(mut ring) = logs.all.get(attempt).copied() else { return };
        let kept = ring.kept();

        // Make room by dropping ended attempts. If that is not enough, this ring stops growing.
        let growth = (ring.size - ring.kept()).min(data.len() as u64);
        while logs.total + growth > TOTAL_BYTES && logs.drop_oldest() {}
        if growth > 0 && logs.total + growth > TOTAL_BYTES {
            ring.size = ring.size.min(kept.max(CHUNK_BYTES));
        }

        match ring.append(&logs.file(attempt), data) {
            Ok(ring) => {
                logs.total += ring.kept() - logs.all.insert(attempt.clone(), ring).map_or(0, Ring::kept);
            }
            Err(error) => tracing::warn!(%attempt, %error, "output is lost"),
        }
    }

    /// An attempt has ended: from now on it may be dropped for newer ones.
    pub fn ended(&self, attempt: &AttemptId) {
        let mut logs = self.lock();
        if logs.all.contains_key(attempt) && !logs.ended.contains(attempt) {
            logs.ended.push_back(attempt.clone());
        }
        while logs.ended.len() > limits::OUTPUT_ATTEMPTS {
            logs.drop_oldest();
        }
    }

    /// Returns how many bytes were dropped, and the rest in chunks of at most 64 KiB. `None`: the attempt is not known here.
    #[must_use]
    pub fn read(&self, attempt: &AttemptId) -> Option<(u64, Vec<Bytes>)> {
        let logs = self.lock();
        let ring = logs.all.get(attempt)?;
        let dropped = ring.written - ring.kept();
        let data = Bytes::from(ring.read(&logs.file(attempt), dropped, ring.written).ok()?);
        Some((dropped, data.chunks(limits::OUTPUT_CHUNK_BYTES).map(|chunk| data.slice_ref(chunk)).collect()))
    }

    /// Reads one part of the output, from `offset` on. With `tail`, it begins no earlier than that many lines before the end.
    pub(super) fn part(&self, attempt: &AttemptId, offset: u64, tail: Option<u32>) -> Option<pb::OutputPart> {
        let logs = self.lock();
        let ring = logs.all.get(attempt)?;
        let file = logs.file(attempt);

        let first = offset.clamp(ring.written - ring.kept(), ring.written);
        let offset = tail.map_or(Ok(first), |lines| ring.tail(&file, first, lines)).ok()?;
        let data = ring.read(&file, offset, ring.written.min(offset + PART_BYTES)).ok()?.into();

        Some(pb::OutputPart {
            epoch: attempt.epoch.0,
            offset,
            data,
            length: ring.written,
            ended: logs.ended.contains(attempt),
        })
    }
}

impl Logs {
    fn file(&self, attempt: &AttemptId) -> OutputFile<'_> {
        OutputFile { files: &*self.files, path: self.directory.join(name_of(attempt)) }
    }

    fn remove(&mut self, attempt: &AttemptId) {
        self.total -= self.all.remove(attempt).map_or(0, Ring::kept);
        _ = self.files.remove_file(&self.file(attempt).path);
    }

    /// Deletes the output of the attempt that ended first. Returns false if none has ended.
    fn drop_oldest(&mut self) -> bool {
        self.ended.pop_front().map(|oldest| self.remove(&oldest)).is_some()
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        if self.is_temporary {
            _ = self.files.remove_tree(&self.directory);
        }
    }
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    fn attempt(epoch: u64) -> AttemptId {
        let task = TaskKey { job: JobId::parse("j").unwrap(), number: 0 };
        AttemptId { task, epoch: Epoch(epoch) }
    }

    fn text(logs: &LogStore, id: &AttemptId) -> (u64, String) {
        let (dropped, chunks) = logs.read(id).unwrap();
        assert!(chunks.iter().all(|chunk| chunk.len() <= limits::OUTPUT_CHUNK_BYTES));
        (dropped, String::from_utf8(chunks.concat()).unwrap())
    }

    #[test]
    fn another_process_reads_the_last_lines_across_the_end_of_the_file() {
        let before = LogStore::default();
        let id = attempt(1);
        before.open(&id, 12);
        before.append(&id, b"one\ntwo\n");
        before.append(&id, b"three\nfour\n");
        let files = Arc::clone(&before.lock().files);
        let after = LogStore::at(files, before.lock().directory.clone());
        let read =
            |offset, tail| after.part(&id, offset, tail).map(|it| (it.offset, it.data, it.ended)).unwrap();
        assert_eq!(read(0, Some(2)), (8, "three\nfour\n".into(), true));
        assert_eq!(read(0, Some(9)), (7, "\nthree\nfour\n".into(), true));
        assert_eq!(read(16, None), (16, "ur\n".into(), true));
        assert_eq!(read(0, Some(0)), read(99, None));
    }

    #[test]
    fn output_over_its_limit_keeps_the_newest_bytes() {
        let logs = LogStore::default();
        let id = attempt(1);
        logs.append(&id, b"nobody opened it");
        assert_eq!(logs.read(&id), None);
        logs.open(&id, 8);
        logs.append(&id, b"abcdef");
        logs.append(&id, b"ghij");
        assert_eq!(text(&logs, &id), (2, "cdefghij".to_owned()));
        logs.append(&id, b"0123456789");
        assert_eq!(text(&logs, &id), (12, "23456789".to_owned()));
        assert_eq!(logs.lock().total, 8);
    }

    #[test]
    fn the_output_of_the_oldest_ended_attempts_is_dropped_first() {
        let logs = LogStore::default();
        let last = limits::OUTPUT_ATTEMPTS as u64 + 3;
        for epoch in 0..last {
            logs.open(&attempt(epoch), 8);
            logs.append(&attempt(epoch), b"x");
            if epoch != 0 {
                logs.ended(&attempt(epoch));
            }
        }
        assert!(logs.read(&attempt(0)).is_some(), "it has not ended");
        assert!(logs.read(&attempt(1)).is_none() && logs.read(&attempt(2)).is_none());
        assert!(logs.read(&attempt(3)).is_some());
        assert_eq!(logs.lock().total, limits::OUTPUT_ATTEMPTS as u64 + 1);
    }

    #[test]
    fn the_output_of_all_attempts_has_a_common_limit() {
        let logs = LogStore::default();
        let block = vec![b'x'; usize::try_from(limits::OUTPUT_BYTES).unwrap()];
        let count = limits::OUTPUT_TOTAL_BYTES / block.len() + 2;
        for epoch in 0..count as u64 {
            logs.open(&attempt(epoch), limits::OUTPUT_BYTES);
            logs.append(&attempt(epoch), &block);
            assert!(logs.lock().total <= TOTAL_BYTES + CHUNK_BYTES);
            if epoch == 0 {
                logs.ended(&attempt(epoch));
            }
        }
        assert!(logs.read(&attempt(0)).is_none());
        assert!(logs.read(&attempt(1)).is_some());
    }
}
