//! A master alone, with its value files on a disk in memory, beside a model that has all values in memory.

use crate::{
    master::driver::SnapshotFiles,
    storage::{
        Disk, Identity, MemoryDisk, OpenError, SnapshotStore, Storage, StorageOptions, ValueMemory, values,
    },
};
use futures::FutureExt as _;
use quorate_core::{
    Config, Input, Node, Output, codec,
    contract::{Entry, FlowControl, LeaseTimes, LogBytes, MemberAddress, Snapshot, StopReason, Timing},
    level::{SHIPPED_LEVEL, VALUE_FILES_LEVEL},
    node::ColdWork,
    state::{ApplyContext, Reach, State},
    types::{ClusterId, Index, NodeId, Now, RequestKey, StorageId, Time},
};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

pub(super) const IDENTITY: Identity = Identity::new(ClusterId(77), NodeId(1), StorageId(5));
/// A checkpoint after 2 KiB of log, files of 4 KiB, and a cache of 4 KiB.
pub(super) const MEMORY: ValueMemory = ValueMemory(8 * 1024);
pub(super) const CHUNK_BYTES: usize = 700;

pub(super) struct Master {
    pub(super) disk: Arc<MemoryDisk>,
    pub(super) store: SnapshotStore,
    pub(super) node: Node,
    log: Storage,
    now: Now,
    /// All entries that were ever durable, and the state that they make.
    entries: BTreeMap<Index, Entry>,
    pub(super) model: State,
    /// The model's answer to the last entry that it applied.
    model_reply: Option<Reply>,
    /// The snapshot that the node has asked for. It is written by [`save`](Self::save).
    saving: Option<Box<Snapshot>>,
    /// Work that waits until [`read_values`](Self::read_values).
    pub(super) cold: Vec<ColdWork>,
    /// How much such work there was: for answers, and for entries.
    pub(super) cold_counts: (usize, usize),
    replies: BTreeMap<RequestKey, Reply>,
    asked: u64,
    pub(super) stopped: Option<StopReason>,
}

fn config() -> Config {
    Config {
        cluster: IDENTITY.cluster,
        node: IDENTITY.node,
        storage: IDENTITY.storage,
        members: [(IDENTITY.node, MemberAddress { peer: "p:1".into(), client: "c:1".into() })].into(),
        joins: false,
        timing: Timing::default(),
        executor_lease: LeaseTimes::default(),
        snapshot_entries: 0,
        trailing_entries: 10,
        log_bytes: LogBytes::default(),
        snapshot_rate: 0,
        flow: FlowControl::default(),
        level: SHIPPED_LEVEL,
    }
}

impl Master {
    pub(super) fn new() -> Self {
        let master = Self::open(Arc::new(MemoryDisk::new()), BTreeMap::new()).unwrap();
        assert!(master.node.state().feature_level() >= VALUE_FILES_LEVEL);
        master
    }

    fn open(disk: Arc<MemoryDisk>, mut entries: BTreeMap<Index, Entry>) -> Result<Self, OpenError> {
        let options = StorageOptions { segment_bytes: 4_096 };
        let (log, recovered) =
            Storage::open_with_values(Arc::<MemoryDisk>::clone(&disk), IDENTITY, options, Some(MEMORY))?;

        let last = recovered.entries.last().map_or(recovered.start.index, |entry| entry.index);
        assert!(entries.keys().all(|index| *index <= last), "a durable entry is lost");
        entries.extend(recovered.entries.iter().map(|entry| (entry.index, entry.clone())));

        let now = Now { time: Time(1), wall_ms: 1 };
        let mut master = Self {
            node: Node::start(config(), recovered, 1, now, Some(MEMORY.checkpoint_bytes())),
            store: log.snapshots(),
            disk,
            log,
            now,
            entries,
            model: State::default(),
            model_reply: None,
            saving: None,
            cold: Vec::new(),
            cold_counts: (0, 0),
            replies: BTreeMap::new(),
            asked: 0,
            stopped: None,
        };
        master.drain();
        master.run(Duration::from_secs(1));
        Ok(master)
    }

    /// Starts again on the same disk, after a crash or a power loss that the caller has made.
    pub(super) fn reopen(self) -> Result<Self, OpenError> {
        let Self { disk, entries, cold_counts, .. } = self;
        Self::open(disk, entries).map(|master| Self { cold_counts, ..master })
    }

    /// Carries out the node's outputs but for snapshots and cold work, and checks its state against the model.
    fn drain(&mut self) {
        let mut written = None;
        while let Some(output) = self.node.next_output() {
            let Some(output) = output.into_released() else { continue };
            match output {
                Output::Write(write) => match self.log.write(std::slice::from_ref(&write)) {
                    Ok(()) => {
                        self.entries.extend(write.entries.iter().map(|entry| (entry.index, entry.clone())));
                        written = Some(Input::WriteDone { io: write.io });
                    }
                    Err(error) => written = Some(Input::WriteFailed { message: error.to_string() }),
                },
                Output::SaveSnapshot(snapshot) => self.saving = Some(snapshot),
                Output::Reply { key, reply } => self.replies.extend(reply.body.map(|body| (key, body))),
                Output::Stop(reason) => self.stopped = Some(reason),
                _ => {}
            }
        }
        self.cold.extend(std::iter::from_fn(|| self.node.poll_cold_work()));

        while self.model.index() < self.node.state().index() {
            let Entry { index, data, .. } = &self.entries[&self.model.index().next()];
            match data.is_empty() {
                true => self.model.skip(*index),
                false => {
                    let proposal = codec::decode_proposal(data, SHIPPED_LEVEL).unwrap();
                    let applied = self.model.apply_proposal(&ApplyContext { index: *index }, proposal);
                    self.model_reply = applied.reply.body.or_else(|| self.model_reply.take());
                }
            }
        }
        assert_eq!(self.node.state().hash(), self.model.hash());

        if let Some(input) = written {
            self.step(input);
        }
    }

    fn step(&mut self, input: Input) {
        self.node.process(self.now, input.into());
        self.drain();
    }

    /// Lets time pass, while the disk does all its work at once.
    pub(super) fn run(&mut self, duration: Duration) {
        let end = self.now.time + duration;
        while let Some((at, _)) = self.node.next_deadline().filter(|(at, _)| *at <= end) {
            self.now.time = self.now.time.max(at);
            self.step(Input::Deadline);
            self.read_values();
            self.save();
        }
        self.now.time = end;
    }

    /// Writes the snapshot that the node has asked for, if there is one and the disk has room.
    pub(super) fn save(&mut self) {
        let Some(snapshot) = self.saving.take() else { return };
        let at = snapshot.at;

        match SnapshotFiles::save(&mut self.store, &snapshot, CHUNK_BYTES, || true).now_or_never().unwrap() {
            Ok(true) => {
                if let Some(stored) = self.store.take_stored() {
                    self.node.feed_stored(self.now, at, stored);
                }
                self.step(Input::SnapshotSaved { at });
            }
            Ok(false) => {
                self.node.feed_unsaved(self.now, at);
                self.step(Input::Deadline);
            }
            Err(message) => self.step(Input::WriteFailed { message }),
        }
    }

    /// Saves a snapshot of the state as it is now.
    pub(super) fn save_now(&mut self) {
        self.save();
        self.step(Input::DiskDamaged);
        self.save();
    }

    /// Makes checkpoints for a purge, and returns whether it has ended.
    pub(super) fn purge(&mut self) -> bool {
        let values = Arc::clone(self.store.value_directory());
        values.want_purge(self.node.state().index());

        (0..100).any(|_| {
            self.node.feed_checkpoint_wanted(self.now);
            self.step(Input::Deadline);
            self.save();
            self.store.sweep().unwrap();
            values.purge().stage == values::purge::Stage::Idle
        })
    }

    pub(super) fn read_values(&mut self) {
        while !self.cold.is_empty() {
            self.do_cold_work();
        }
    }

    /// Does the newest piece of the work that waits.
    pub(super) fn do_cold_work(&mut self) {
        let mut work = self.cold.pop().expect("work waits");
        *(if work.holds_up_log() { &mut self.cold_counts.1 } else { &mut self.cold_counts.0 }) += 1;

        let (Ok(result) | Err(result)) = work.attempt(Reach::Cache).or_else(|_| work.attempt(Reach::Disk));
        self.node.feed_cold(self.now, result);
        self.step(Input::Deadline);
    }

    /// Sends a request. Its answer may wait for [`read_values`](Self::read_values).
    pub(super) fn send(&mut self, request: Request) -> RequestKey {
        self.asked += 1;
        let key = RequestKey(self.asked);
        self.step(Input::Request { key, request: Box::new(pb::ClientRequest { body: Some(request) }) });
        key
    }

    pub(super) fn answer(&mut self, key: RequestKey) -> Option<Reply> {
        self.replies.remove(&key)
    }

    /// The answer to a request. `None`: the master has stopped.
    pub(super) fn ask(&mut self, request: impl Into<Request>) -> Option<Reply> {
        let key = self.send(request.into());
        self.read_values();
        self.answer(key)
    }

    /// Like [`ask`](Self::ask), and checks that the model has the same answer.
    pub(super) fn ask_both(&mut self, request: Request) -> Option<Reply> {
        let before = self.model.index();
        self.model_reply = None;
        let reply = self.ask(request.clone())?;

        let read = || self.model.query(&pb::ClientRequest { body: Some(request.clone()) }).body;
        let expected = if self.model.index() == before { read() } else { self.model_reply.clone() };
        assert_eq!(Some(&reply), expected.as_ref(), "{request:?}");
        Some(reply)
    }

    /// The names and sizes of the value files.
    pub(super) fn value_files(&self) -> BTreeMap<String, u64> {
        let names =
            self.disk.list().unwrap().into_iter().filter(|name| values::parse_file_name(name).is_some());
        names.map(|name| (name.clone(), self.disk.size(&name).unwrap())).collect()
    }

    /// Checks that every version can be read, and has the model's value.
    pub(super) fn check_all_values(&self) {
        self.node.state().check().unwrap();

        let sorted = |state: &State| {
            let mut versions: Vec<_> = state.key_versions().collect::<Result<_, _>>().unwrap();
            versions.sort_by_key(|version| (version.mod_revision, version.key.clone()));
            versions
        };
        assert!(sorted(self.node.state()) == sorted(&self.model));
    }
}
