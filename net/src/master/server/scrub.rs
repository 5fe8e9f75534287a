//! Reads the files of a data directory that are no longer written, slowly and repeatedly, to find damage.

use crate::{
    master::driver::NodeHandle,
    shared::rt::{self, Duration, Instant, select},
    storage::{
        DiskError, SnapshotStore,
        scrub::{Finding, Scrub, SealedFile, Step},
        values,
    },
};
use quorate_core::Input;

/// How the files that are no longer written are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubOptions {
    /// Bytes read per second; 0 turns the check off.
    pub rate: u64,
    /// The pause between two rounds, and before the first.
    pub pause: Duration,
}

/// The default rate, in bytes per second.
pub const SCRUB_RATE: u64 = 4 * 1024 * 1024;
/// The default pause between two rounds.
pub const SCRUB_PAUSE: Duration = Duration::from_secs(3600);

impl Default for ScrubOptions {
    fn default() -> Self {
        Self { rate: SCRUB_RATE, pause: SCRUB_PAUSE }
    }
}

/// Checks the files in rounds until the node has stopped. Blocks its thread while it reads.
pub(super) async fn scrub(snapshots: SnapshotStore, options: ScrubOptions, node: NodeHandle) {
    if options.rate == 0 {
        return;
    }

    while wait(&node, options.pause).await {
        match round(&snapshots, options.rate, &node).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => tracing::error!(%error, "the data directory cannot be read"),
        }
    }
}

/// Sleeps for `time`. Returns false if the node has stopped.
pub(super) async fn wait(node: &NodeHandle, time: Duration) -> bool {
    select! {
        biased;
        () = node.stopped() => false,
        () = rt::sleep(time) => true,
    }
}

/// Checks everything once, and tells the node about damage. Returns false if the node has stopped.
///
/// # Errors
/// An error of the disk.
pub async fn round(snapshots: &SnapshotStore, rate: u64, node: &NodeHandle) -> Result<bool, DiskError> {
    let begun = Instant::now();
    let mut read = 0_u64;
    let mut damaged = false;
    let mut scrub = Scrub::new(snapshots)?;

    loop {
        match scrub.step()? {
            Step::Done => break,
            Step::Read(bytes) => read += bytes,
            // The read has set off its repair.
            Step::Found(finding) if values::parse_file_name(&finding.file).is_some() => damaged = true,
            Step::Found(finding) => {
                damaged = true;
                tell(&finding);
                node.work().damaged_files.fetch_add(1, std::sync::atomic::Ordering::Relaxed);

                // The file is marked before the node is told: the node then writes a new file, possibly under the same name,
                // which must not count as damaged. The damaged file is removed when the new one is durable.
                match finding.cold {
                    SealedFile::Snapshot(at) => snapshots.set_aside(at),
                    SealedFile::Segment(sequence) => snapshots.shun(sequence),
                }

                // The node is told at once, because the next read may fail.
                if !node.lanes().control(Input::DiskDamaged).await {
                    return Ok(false);
                }
            }
        }

        let due = Duration::from_millis(read.saturating_mul(1_000) / rate);
        let early = due.saturating_sub(begun.elapsed());
        if !early.is_zero() && !wait(node, early).await {
            return Ok(false);
        }
    }

    tracing::debug!(read, damaged, "the data directory was read");
    Ok(true)
}

fn tell(finding: &Finding) {
    let Finding { file, offset, what, .. } = finding;
    tracing::error!(
        %file, offset, %what,
        "a file is damaged: the state is written anew, and then the file goes; look at the disk"
    );
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;
    use crate::{
        master::{
            driver::Identity as Who,
            lanes::{LaneReader, lanes},
            peers::Directory,
            work::WorkDone,
        },
        shared::rt::broadcast,
        storage::{Disk, Identity, MemoryDisk, Storage, StorageOptions},
    };
    use quorate_core::{
        contract::{Entry, LogPosition, Snapshot, Write},
        state::State,
        types::{ClusterId, Index, NodeId, StorageId, Term, WriteId},
    };
    use std::{collections::BTreeMap, sync::Arc};

    const IDENTITY: Identity = Identity::new(ClusterId(1), NodeId(1), StorageId(1));

    /// A node that receives inputs and ignores them.
    fn listener() -> (NodeHandle, LaneReader) {
        let (entrances, reader) = lanes();
        let who = Who { cluster: IDENTITY.cluster, node: IDENTITY.node, storage: IDENTITY.storage };
        let node = NodeHandle::new(
            entrances,
            broadcast::channel(1).0,
            who,
            Directory::new(BTreeMap::new()),
            Arc::default(),
            Arc::<WorkDone>::default(),
        );
        (node, reader)
    }

    fn at(index: u64) -> LogPosition {
        LogPosition { term: Term(1), index: Index(index) }
    }

    fn save(store: &SnapshotStore, index: u64) -> LogPosition {
        store.save(&Snapshot { at: at(index), state: State::default() }).expect("it is saved");
        at(index)
    }

    async fn tells_of_damage(store: &SnapshotStore) {
        let (node, mut reader) = listener();
        assert!(round(store, u64::MAX, &node).await.expect("the disk is read"));
        assert!(reader.try_next().is_some(), "the node was told");
        assert!(reader.try_next().is_none());
    }

    #[tokio::test]
    async fn a_damaged_snapshot_is_reported_and_kept_until_another_one_is_durable() {
        let disk = Arc::new(MemoryDisk::new());
        let (log, _) =
            Storage::open(Arc::<MemoryDisk>::clone(&disk), IDENTITY, StorageOptions::default()).unwrap();
        let store = log.snapshots();
        let older = save(&store, 1);
        let newest = save(&store, 2);
        assert!(disk.flip_bit("snapshot-0000000000000001-0000000000000002", 8 * 70));
        tells_of_damage(&store).await;
        assert_eq!((store.list().unwrap(), store.newest().unwrap()), (vec![older, newest], Some(older)));
        assert_eq!(store.read_chunk(newest, 0).unwrap(), None, "nobody is sent it");
        let mended = save(&store, 3);
        assert_eq!(store.list().unwrap(), [older, mended]);
        assert!(disk.list().unwrap().iter().all(|name| !name.ends_with("0002")));
    }

    #[tokio::test]
    async fn a_damaged_segment_is_reported_and_its_file_is_not_reused() {
        let disk = Arc::new(MemoryDisk::new());
        let options = StorageOptions { segment_bytes: 1_000 };
        let (mut log, _) = Storage::open(Arc::<MemoryDisk>::clone(&disk), IDENTITY, options).unwrap();
        let store = log.snapshots();
        let write = |index: u64| Write {
            io: WriteId(index),
            start: None,
            entries: vec![Entry { term: Term(1), index: Index(index), data: vec![7; 150].into() }],
            hard_state: None,
            voters: None,
        };
        for index in 1..=20 {
            log.write(&[write(index)]).unwrap();
        }
        assert!(disk.flip_bit("wal-0000000000000002", 8 * 300));
        tells_of_damage(&store).await;
        // The node's reaction to the damage.
        let start = Some(save(&store, 20));
        log.write(&[Write { io: WriteId(21), start, entries: Vec::new(), ..write(20) }]).unwrap();
        let names = disk.list().unwrap();
        let of = |sequence: &str| names.iter().filter(|name| name.ends_with(sequence)).count();
        assert_eq!(
            (of("0000000000000001"), of("0000000000000002")),
            (1, 0),
            "one is kept for later: {names:?}"
        );
    }
}
