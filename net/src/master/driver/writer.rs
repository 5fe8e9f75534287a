//! Writes to the disk outside the driver's task. Writes that wait share one sync.

use super::copies::RoomCheck;
use crate::{
    master::{
        lanes::{self, Lanes},
        work::WorkDone,
    },
    shared::{
        limits::{SWEEP_PAUSE, WRITE_BATCH, WRITE_BATCH_BYTES},
        rt::{Duration, Instant, mpsc, timeout},
    },
};
use bytes::Bytes;
use quorate_core::{
    Input,
    contract::{LogPosition, Snapshot, Write},
    limits::piece,
    state::{State, StoredValues},
    types::NodeId,
};
use std::sync::Arc;

/// The log on disk.
pub trait LogWriter: Send + 'static {
    /// Makes all writes durable, in order. Runs on its own thread and may block it; a simulated disk waits instead.
    ///
    /// # Errors
    /// The disk's error. It is final: nothing may be written after it.
    fn write(&mut self, batch: &[Write]) -> impl Future<Output = Result<(), String>> + Send;

    /// Whether the log may have lost acknowledged entries at its end. The node is told at its start.
    fn is_tail_uncertain(&self) -> bool {
        false
    }
}

/// The snapshots on disk. Used by two threads, which it may block: one writes the node's own state, which can take long; the other
/// handles what peers wait for.
pub trait SnapshotFiles: Clone + Send + 'static {
    /// Whether a damaged snapshot was found that is still there. The node is told at its start.
    fn are_damaged(&self) -> bool;

    /// Writes a state aside in chunks of at most `chunk_bytes`, syncs and renames it. Returns false if there is too
    /// little disk space now, or if `wanted` says that it is not needed any more.
    ///
    /// # Errors
    /// The disk's error. It is final: the node stops.
    fn save(
        &mut self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
        wanted: impl Fn() -> bool + Send,
    ) -> impl Future<Output = Result<bool, String>> + Send;

    /// Writes a chunk of a peer's snapshot aside; number 0 starts over, the last one syncs and renames. Returns false
    /// if the chunk does not follow the one before: its sender has to start over.
    ///
    /// # Errors
    /// The disk's error. It is final: the node stops.
    fn store_chunk(
        &mut self,
        at: LogPosition,
        number: u64,
        data: Bytes,
        last: bool,
    ) -> impl Future<Output = Result<bool, LoadError>> + Send;

    /// A chunk of the snapshot at this position, and whether it is the last one. `None`: there is no such snapshot.
    ///
    /// # Errors
    /// The disk's error.
    fn read_chunk(
        &mut self,
        at: LogPosition,
        number: u64,
    ) -> impl Future<Output = Result<Option<(Bytes, bool)>, String>> + Send;

    /// The state in the snapshot at this position. `None`: there is no such snapshot.
    ///
    /// # Errors
    /// The disk's error, or that the snapshot does not decode.
    fn load(&mut self, at: LogPosition) -> impl Future<Output = Result<Option<State>, LoadError>> + Send;

    /// If values are kept in files: the log between two checkpoints, in bytes. [`save`](Self::save) must then write a state that
    /// is a [checkpoint](State::checkpoint) as one.
    fn checkpoint_bytes(&self) -> Option<u64> {
        None
    }

    /// What the checkpoint has stored that was saved last, once.
    fn take_stored(&mut self) -> Option<StoredValues> {
        None
    }

    /// Removes the value files that nothing needs any more. Returns whether more may become so without another snapshot.
    ///
    /// # Errors
    /// The disk's error.
    fn sweep(&mut self) -> Result<bool, String> {
        Ok(false)
    }
}

/// Why a snapshot cannot be loaded or taken over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The snapshot needs at least this feature level, which this program does not know.
    TooNew(u32),
    /// The disk's error, or that the snapshot does not decode.
    Unreadable(String),
}

/// Writes the queued writes in batches, until the driver ends or the disk fails. The queue needs no bound: the node's own
/// limits bound the writes that are not done.
pub(crate) async fn write_all(
    mut log: impl LogWriter,
    mut queue: mpsc::UnboundedReceiver<Write>,
    lanes: Lanes,
    work: Arc<WorkDone>,
) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, WRITE_BATCH).await > 0 {
        let mut behind = waiting.as_slice();
        while !behind.is_empty() {
            let (batch, rest) = behind.split_at(batch_length(behind));
            behind = rest;
            let Some(io) = batch.last().map(|write| write.io) else { continue };

            let begun = Instant::now();
            if let Err(message) = log.write(batch).await {
                tracing::error!(%message, "a write to the log failed");
                lanes.control(Input::WriteFailed { message }).await;
                return;
            }

            let (count, bytes) = batch.iter().map(size).fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
            work.synced(begun.elapsed(), count, bytes);
            if !lanes.control(Input::WriteDone { io }).await {
                return;
            }
        }
        waiting.clear();
    }
}

/// The number of entries in a write, and their bytes.
fn size(write: &Write) -> (usize, usize) {
    (write.entries.len(), write.entries.iter().map(|entry| entry.data.len()).sum())
}

/// How many of these writes share the next sync: at least one.
fn batch_length(waiting: &[Write]) -> usize {
    let mut room = WRITE_BATCH_BYTES;
    let fits = |write: &&Write| {
        let left = room.checked_sub(size(write).1);
        room = left.unwrap_or(0);
        left.is_some()
    };

    // A simulation shrinks batches, but a backlog must still share its syncs, or a slow disk would never catch up.
    let most = (waiting.len() / 2).clamp(piece(WRITE_BATCH), WRITE_BATCH);
    waiting.iter().take(most).take_while(fits).count().max(1)
}

/// Saves the node's snapshots, until the driver ends or one cannot be written. A save that lacked disk space is tried again
/// after `retry`.
pub(crate) async fn save_states(
    mut files: impl SnapshotFiles,
    mut queue: mpsc::UnboundedReceiver<Box<Snapshot>>,
    lanes: Lanes,
    chunk_bytes: usize,
    retry: Duration,
) {
    let driver = lanes.clone();
    let wanted = move || !driver.is_closed();

    let mut next = queue.recv().await;
    while let Some(snapshot) = next {
        let at = snapshot.at;
        let input = match files.save(&snapshot, chunk_bytes, wanted.clone()).await {
            Ok(true) => Input::SnapshotSaved { at },
            Ok(false) => {
                // The node saves one state at a time, so the queue can only yield the driver's end here.
                next = timeout(retry, queue.recv()).await.unwrap_or(Some(snapshot));
                if next.take_if(|it| it.state.checkpoint().is_some()).is_some() {
                    lanes.urgent(lanes::Work::Unsaved(at)).await;
                    next = queue.recv().await;
                }
                continue;
            }
            Err(message) => failed(message),
        };
        drop(snapshot);

        if let Some(stored) = files.take_stored() {
            lanes.urgent(lanes::Work::Stored(at, stored)).await;
        }
        let ends = matches!(input, Input::WriteFailed { .. });
        if !lanes.control(input).await || ends {
            return;
        }
        next = sweep_until_next(&mut files, &mut queue).await;
    }
}

/// Waits for the next state to save. Meanwhile removes the value files that the last one has replaced, as their readers end.
async fn sweep_until_next(
    files: &mut impl SnapshotFiles,
    queue: &mut mpsc::UnboundedReceiver<Box<Snapshot>>,
) -> Option<Box<Snapshot>> {
    let mut is_due = files.checkpoint_bytes().is_some();
    while is_due {
        if let Some(next) = timeout(SWEEP_PAUSE, queue.recv()).await {
            return next;
        }
        is_due = files.sweep().unwrap_or_else(|message| {
            tracing::warn!(%message, "value files that are no longer needed cannot be removed");
            false
        });
    }
    queue.recv().await
}

fn failed(message: String) -> Input {
    tracing::error!(%message, "a snapshot cannot be written");
    Input::WriteFailed { message }
}

/// Other work with snapshots outside the driver's task.
#[derive(Debug)]
pub(crate) enum SnapshotWork {
    Store { at: LogPosition, number: u64, data: Bytes, last: bool },
    Read { peer: NodeId, at: LogPosition, number: u64 },
    Load { at: LogPosition },
    Drop(Box<State>),
}

/// Stores, reads and loads snapshots for the node, until the driver ends or a snapshot cannot be written.
pub(crate) async fn keep_snapshots(
    mut files: impl SnapshotFiles,
    mut queue: mpsc::UnboundedReceiver<SnapshotWork>,
    lanes: Lanes,
    room: Option<RoomCheck>,
) {
    if files.are_damaged() && !lanes.control(Input::DiskDamaged).await {
        return;
    }

    while let Some(work) = queue.recv().await {
        let input = match work {
            SnapshotWork::Store { at, number, data, last } => {
                let mut stored = files.store_chunk(at, number, data, last).await;
                // Only now, because the first chunk removes what an earlier transfer has left.
                if let Some(room) = room.as_ref().filter(|_| number == 0 && !last && stored == Ok(true)) {
                    stored = Ok(room.admits().await);
                }

                match stored {
                    Ok(true) => Input::SnapshotChunkStored { at, number, last },
                    Ok(false) => Input::SnapshotChunkRefused { at, number },
                    Err(LoadError::TooNew(level)) => Input::SnapshotTooNew { level },
                    Err(LoadError::Unreadable(message)) => failed(message),
                }
            }
            SnapshotWork::Read { peer, at, number } => {
                let chunk = files.read_chunk(at, number).await.unwrap_or_else(|message| {
                    tracing::warn!(%message, ?at, number, "a snapshot cannot be read");
                    None
                });
                Input::SnapshotChunkRead { peer, at, number, chunk }
            }
            SnapshotWork::Load { at } => match files.load(at).await {
                Ok(state) => Input::SnapshotLoaded { at, state: state.map(Box::new) },
                Err(LoadError::TooNew(level)) => Input::SnapshotTooNew { level },
                Err(LoadError::Unreadable(message)) => {
                    tracing::error!(%message, ?at, "a snapshot cannot be loaded");
                    Input::SnapshotLoaded { at, state: None }
                }
            },
            SnapshotWork::Drop(state) => {
                drop(state);
                continue;
            }
        };

        let ends = matches!(input, Input::WriteFailed { .. });
        if !lanes.control(input).await || ends {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master::lanes::{Work, lanes};
    use futures::FutureExt;
    use quorate_core::{
        contract::Entry,
        types::{Index, Term, WriteId},
    };
    use std::sync::{Arc, Mutex};

    struct Recorded(Arc<Mutex<Vec<Vec<u64>>>>, Option<u64>);

    impl LogWriter for Recorded {
        async fn write(&mut self, batch: &[Write]) -> Result<(), String> {
            let ids: Vec<u64> = batch.iter().map(|write| write.io.0).collect();
            if self.1.is_some_and(|bad| ids.contains(&bad)) {
                return Err("disk full".into());
            }
            self.0.lock().unwrap().push(ids);
            Ok(())
        }
    }

    fn write(io: u64) -> Write {
        Write { io: WriteId(io), start: None, entries: Vec::new(), hard_state: None, voters: None }
    }

    fn run(ids: &[u64], bad: Option<u64>) -> (Vec<Vec<u64>>, Vec<Input>) {
        let (lanes, mut reader) = lanes();
        let (queue, waiting) = mpsc::unbounded_channel();
        for &io in ids {
            queue.send(write(io)).unwrap();
        }
        drop(queue);
        let batches = Arc::new(Mutex::new(Vec::new()));
        write_all(Recorded(Arc::clone(&batches), bad), waiting, lanes, Arc::default())
            .now_or_never()
            .expect("nothing to wait for");
        let inputs = std::iter::from_fn(|| reader.try_next())
            .filter_map(|work| if let Work::Input(input) = work { Some(input) } else { None })
            .collect();
        let batches = batches.lock().unwrap().clone();
        (batches, inputs)
    }

    #[test]
    fn a_sync_covers_a_bounded_number_of_bytes_or_one_large_write() {
        let sized = |mebibytes: usize| {
            let data = Bytes::from(vec![0; mebibytes << 20]);
            Write { entries: vec![Entry { term: Term(1), index: Index(1), data }], ..write(1) }
        };
        let most = WRITE_BATCH_BYTES >> 20;
        let waiting = [1, most - 1, 1, most + 1, 0, most].map(sized);
        let mut behind = waiting.as_slice();
        let mut lengths = Vec::new();
        while !behind.is_empty() {
            lengths.push(batch_length(behind));
            behind = &behind[lengths[lengths.len() - 1]..];
        }
        assert_eq!(lengths, [2, 1, 1, 2]);
    }

    #[test]
    fn waiting_writes_share_one_sync() {
        let (batches, inputs) = run(&[3, 4, 9], None);
        assert_eq!(batches, [[3, 4, 9]]);
        assert!(matches!(inputs[..], [Input::WriteDone { io: WriteId(9) }]), "{inputs:?}");
    }

    /// A disk that has enough space from the third try on.
    #[cfg(not(madsim))]
    #[derive(Clone)]
    struct Full(u32);

    #[cfg(not(madsim))]
    impl SnapshotFiles for Full {
        fn are_damaged(&self) -> bool {
            true
        }

        async fn save(
            &mut self,
            _: &Snapshot,
            _: usize,
            _: impl Fn() -> bool + Send,
        ) -> Result<bool, String> {
            self.0 += 1;
            Ok(self.0 > 2)
        }

        async fn store_chunk(
            &mut self,
            _: LogPosition,
            _: u64,
            _: Bytes,
            _: bool,
        ) -> Result<bool, LoadError> {
            Ok(false)
        }

        async fn read_chunk(&mut self, _: LogPosition, _: u64) -> Result<Option<(Bytes, bool)>, String> {
            Ok(None)
        }

        async fn load(&mut self, _: LogPosition) -> Result<Option<State>, LoadError> {
            Ok(None)
        }
    }

    #[cfg(not(madsim))]
    #[test]
    fn a_snapshot_that_a_full_disk_refused_is_written_again() {
        let (lanes, mut reader) = lanes();
        let (queue, waiting) = mpsc::unbounded_channel();
        let at = LogPosition::default();
        queue.send(Box::new(Snapshot { at, state: State::default() })).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let saver = save_states(Full(0), waiting, lanes, 1, Duration::from_millis(1));
            let saved = timeout(Duration::from_secs(10), reader.next());
            futures::pin_mut!(saved, saver);
            let futures::future::Either::Left((Some(Some(Work::Input(input))), saver)) =
                futures::future::select(saved, saver).await
            else {
                panic!("nobody tries again");
            };
            assert!(matches!(input, Input::SnapshotSaved { .. }), "{input:?}");
            drop(queue);
            saver.await;
        });
    }

    #[cfg(not(madsim))]
    #[test]
    fn a_chunk_that_a_full_disk_refused_restarts_its_snapshot() {
        let (lanes, mut reader) = lanes();
        let (queue, waiting) = mpsc::unbounded_channel();
        let at = LogPosition::default();
        queue.send(SnapshotWork::Store { at, number: 3, data: Bytes::new(), last: false }).unwrap();
        drop(queue);
        keep_snapshots(Full(0), waiting, lanes, None).now_or_never().expect("all is done");
        let mut inputs = std::iter::from_fn(|| reader.try_next()).filter_map(|work| match work {
            Work::Input(input) => Some(input),
            _ => None,
        });
        assert!(matches!(inputs.next(), Some(Input::DiskDamaged)));
        assert!(matches!(inputs.next(), Some(Input::SnapshotChunkRefused { number: 3, .. })));
    }

    #[test]
    fn a_failed_write_is_reported_and_is_the_last() {
        let (batches, inputs) = run(&[1, 2], Some(2));
        assert!(batches.is_empty());
        assert!(
            matches!(&inputs[..], [Input::WriteFailed { message }] if message == "disk full"),
            "{inputs:?}"
        );
    }
}
