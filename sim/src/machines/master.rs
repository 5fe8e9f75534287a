//! A simulated master: its node, disk, clock and pending requests.

pub use crate::plan::founders::CLUSTER;

use crate::{
    common::event::{DiskEvent, Origin},
    machines::{
        bookkeeping::{Asked, Batch, ToldDamage},
        clock::Clock,
        disk::{Disk, Image},
        input_buffer::InputBuffer,
        tapes::TapeSink,
        value_files::ValueDisk,
    },
    plan::{
        MastersPlan, Plan,
        founders::{first_storage, member},
    },
};
use quorate_core::{
    Input, Node, NodeInput,
    contract::Config,
    node::Divergence,
    point::{Failpoint, FaultPoint},
    tape::TapeWriter,
    types::{CallKey, ClusterId, Index, NodeId, RequestKey, StorageId, Term, WriteId},
};
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// Added to the storage id of a directory each time it is emptied.
pub const WIPED_STORAGE: u64 = 1_000;

/// A request that waits for its answer.
#[derive(Clone, Debug)]
pub struct Waiting {
    /// Who sent it.
    pub origin: Origin,
    /// The request. One of `quorate.v2` is held as its counterpart in `quorate.v1`, or without a body.
    pub request: Box<pb::ClientRequest>,
    /// The highest term that a quorum had when the request arrived.
    pub quorum_term: Term,
    /// Who could elect another leader then.
    pub asked: Asked,
}

/// One master.
pub struct Master {
    /// The master's number, from 0 on.
    pub place: u8,
    /// The node id, from 1 on.
    pub id: NodeId,
    /// The id of its data directory.
    pub storage: StorageId,
    /// The cluster to which its directory belongs.
    pub cluster: ClusterId,
    /// The node; `None`: the process is not running.
    pub node: Option<Node>,
    /// Its value files, if the plan has those.
    pub values: ValueDisk,
    /// Records the inputs and outputs of this run, if that is wanted.
    pub tape: Option<TapeWriter<TapeSink>>,
    /// How often it was started.
    pub run: u64,
    /// How many faults pause it.
    pub pauses: u32,
    /// Whether it never starts again.
    pub gone: bool,
    /// Whether its directory was emptied, and the cluster does not know the new one yet.
    pub wiped: bool,
    /// If it joins an existing cluster: the members that it was told.
    pub joins: Option<BTreeSet<NodeId>>,
    /// The run in which it joined with an empty directory.
    pub joined_in: Option<u64>,
    /// The term in the directory that was emptied.
    pub term_lost: Term,
    /// Inputs that arrived while it was paused.
    pub held: Vec<Input>,
    /// Its disk.
    pub disk: Disk,
    /// Its clock.
    pub clock: Clock,
    /// The true time of the next planned deadline event; `u64::MAX` = none.
    pub wake: u64,
    /// Requests that wait for their answers.
    pub requests: BTreeMap<RequestKey, Waiting>,
    /// Those of the waiting requests that are of `quorate.v2`.
    pub(crate) v2_requests: BTreeMap<RequestKey, v2::Request>,
    /// Requests whose clients have stopped waiting. An answer may still come.
    pub left: BTreeSet<RequestKey>,
    /// By fingerprint: how often a request has come from clients without being forwarded yet.
    pub direct: BTreeMap<u64, i64>,
    /// Requests that peers have forwarded, by peer and id: whether only a leader may answer, the highest term that a quorum had, and
    /// what was known about read leases.
    pub forwarded: BTreeMap<(u64, u64), (bool, Term, Asked)>,
    /// Calls that wait for their answers.
    pub calls: BTreeSet<CallKey>,
    /// Faults that slow the disk, with the time of a sync in microseconds.
    pub slow: Vec<(usize, u64)>,
    /// Faults that slow the processor, with the time of a step in microseconds.
    pub steps: Vec<(usize, u64)>,
    /// The newest state that this run has saved, whether the node has been told or not.
    pub saves: Index,
    /// Its commit index when it began to save that state.
    pub commit_at_save: Index,
    /// The index of the snapshot from which this run has started, until it saves another.
    pub(crate) started_from: Index,
    /// Until when its processor is busy.
    pub busy_until: u64,
    /// The damage to its disk that it was told about.
    pub told_damage: Option<ToldDamage>,
    /// The open batch of inputs.
    pub batch: Option<Batch>,
    /// How many batches were opened in this run.
    pub batches: u64,
    /// Faults that activate a fault point, with its rate. If two name the same point, the later one counts.
    pub points: Vec<(usize, Failpoint, u32)>,
    /// How many faults make its disk hang.
    pub stalls: u32,
    /// Results of the disk that are delivered when it no longer hangs, with the run that asked for them.
    pub hung: Vec<(u64, DiskEvent)>,
    /// Faults that let one sync be for two writes.
    pub joins_syncs: u32,
    /// The write before was done together with the one that comes next.
    pub joined: bool,
    /// How many faults fill its disk.
    pub full: u32,
    /// How many faults make its disk unreadable.
    pub unreadable: u32,
    /// Old copies of its directory, by fault.
    pub copies: BTreeMap<usize, Image>,
    /// Whether its directory was replaced by an old copy, so that it may be refused its vote.
    pub rolled: bool,
    /// The last index of its log before the present step.
    pub ended_at: Index,
    /// Whether it was transferring the leadership before the present step.
    pub handed_over: bool,
    /// Whether it knew before the present step that a member lacks disk space.
    pub short: bool,
    /// Whether it led before the present step.
    pub led: bool,
    /// Why it took no part before the present step, if its state may differ from that of the others.
    pub divergence: Option<Divergence>,
    /// The last term in which it has voted while it knew of no divergence.
    pub(crate) last_sound_vote: Term,
    /// The run that noticed that its directory is an old copy; 0 = none.
    pub caught: u64,
    /// The highest term that it has forgotten. In this term or below it may vote twice, so its votes there do not count.
    pub forgot: Term,
    /// If its directory is damaged and it cannot start: the error.
    pub broken: Option<String>,
    /// Whether it is excluded when the faults are repaired at the end.
    pub outside: bool,
    /// The highest feature level that its program knows.
    pub program: u32,
    /// What its directory says about its history. Only that of a restored or recovered cluster is kept.
    pub(crate) provenance: Option<Box<v2::Provenance>>,
    /// Like `points`, for the fault points that the released type of that field cannot hold.
    later_points: Vec<(usize, FaultPoint, u32)>,
    input_buffer: InputBuffer<NodeInput>,
    next_request: u64,
}

impl Master {
    /// A machine with an empty disk that is switched off.
    #[must_use]
    pub fn new(place: u8, plan: &MastersPlan) -> Self {
        let id = u64::from(place) + 1;
        Self {
            place,
            id: NodeId(id),
            storage: first_storage(place),
            cluster: CLUSTER,
            node: None,
            values: ValueDisk::default(),
            tape: None,
            run: 0,
            pauses: 0,
            gone: false,
            wiped: false,
            joins: None,
            joined_in: None,
            term_lost: Term(0),
            held: Vec::new(),
            disk: Disk::default(),
            clock: Clock::new(&plan.clocks[usize::from(place)]),
            wake: u64::MAX,
            requests: BTreeMap::new(),
            v2_requests: BTreeMap::new(),
            left: BTreeSet::new(),
            direct: BTreeMap::new(),
            forwarded: BTreeMap::new(),
            calls: BTreeSet::new(),
            slow: Vec::new(),
            steps: Vec::new(),
            saves: Index(0),
            commit_at_save: Index(0),
            started_from: Index(0),
            busy_until: 0,
            told_damage: None,
            batch: None,
            batches: 0,
            points: Vec::new(),
            later_points: Vec::new(),
            stalls: 0,
            hung: Vec::new(),
            joins_syncs: 0,
            joined: false,
            full: 0,
            unreadable: 0,
            copies: BTreeMap::new(),
            ended_at: Index(0),
            handed_over: false,
            short: false,
            led: false,
            divergence: None,
            last_sound_vote: Term(0),
            caught: 0,
            rolled: false,
            forgot: Term(0),
            broken: None,
            outside: false,
            program: plan.program(usize::from(place)),
            provenance: None,
            input_buffer: InputBuffer::new(),
            next_request: 0,
        }
    }

    /// The configuration of its node.
    #[must_use]
    pub fn config(&self, plan: &Plan) -> Config {
        let planned = plan.config_of(self.place);
        let members = match &self.joins {
            Some(told) => told.iter().chain([&self.id]).map(|node| member(node.0 as usize - 1)).collect(),
            None => planned.members,
        };

        Config {
            cluster: self.cluster,
            node: self.id,
            storage: self.storage,
            members,
            joins: self.joins.is_some(),
            level: self.program,
            ..planned
        }
    }

    /// How a fault point is set: it fires once in this many times; 0 = never.
    #[must_use]
    pub fn fires(&self, point: Failpoint) -> u32 {
        self.point_rate(point.into())
    }

    /// Like [`fires`](Self::fires), for any fault point.
    pub(crate) fn point_rate(&self, point: FaultPoint) -> u32 {
        self.active_points().rfind(|(other, _)| *other == point).map_or(0, |(_, one_in)| one_in)
    }

    /// The fault points that faults have activated, with their rates.
    pub(crate) fn active_points(&self) -> impl DoubleEndedIterator<Item = (FaultPoint, u32)> {
        let released = self.points.iter().map(|&(_, point, one_in)| (point.into(), one_in));
        released.chain(self.later_points.iter().map(|&(_, point, one_in)| (point, one_in)))
    }

    /// Notes that a fault activates a fault point.
    pub(crate) fn activate_point(&mut self, fault: usize, point: FaultPoint, one_in: u32) {
        match point.try_into() {
            Ok(point) => self.points.push((fault, point, one_in)),
            Err(point) => self.later_points.push((fault, point, one_in)),
        }
    }

    /// Forgets the fault point that a fault has activated.
    pub(crate) fn deactivate_point(&mut self, fault: usize) {
        self.points.retain(|(number, ..)| *number != fault);
        self.later_points.retain(|(number, ..)| *number != fault);
    }

    /// Forgets all active fault points, and returns them.
    pub(crate) fn take_points(&mut self) -> Vec<(FaultPoint, u32)> {
        let points = self.active_points().collect();
        self.points.clear();
        self.later_points.clear();
        points
    }

    /// Replaces its directory with an empty one.
    pub fn empty(&mut self) {
        self.term_lost = self.term_floor();
        self.forgot = self.forgot.max(self.term_lost);
        self.disk = Disk::default();
        self.storage = StorageId(self.storage.0 + WIPED_STORAGE);
        (self.wiped, self.rolled, self.broken) = (true, false, None);
        self.copies.clear();
    }

    /// Whether a write is done together with the next one, which waits already: of two that follow on each other, the first.
    pub fn is_joined(&mut self, io: WriteId) -> bool {
        let others = self.disk.waiting.back().is_some_and(|last| last.io > io);
        self.joined = self.joins_syncs > 0 && others && !self.joined && self.full == 0 && !self.disk.failing;
        self.joined
    }

    /// Whether its disk has no pending writes.
    #[must_use]
    pub fn has_idle_disk(&self) -> bool {
        self.disk.waiting.is_empty()
    }

    /// Whether it has saved a snapshot but, because its processor is slow, does not know that yet. Until then it does not compact its log.
    #[must_use]
    pub fn learns_late_of_snapshot(&self, time: u64) -> bool {
        self.busy_until > time && self.awaits_snapshot()
    }

    /// Whether it was frozen before it could learn that its snapshot is saved. It compacts its log only when it thaws.
    pub(crate) fn is_frozen_while_saving(&self) -> bool {
        self.pauses > 0 && self.awaits_snapshot()
    }

    pub(crate) fn awaits_snapshot(&self) -> bool {
        let known = self.node.as_ref().and_then(|node| node.raft().snapshot());
        self.saves > known.map_or(Index(0), |at| at.index)
    }

    /// The cluster knows its new directory, which is from now on as good as any.
    pub fn new_directory_known(&mut self) {
        (self.wiped, self.term_lost) = (false, Term(0));
    }

    /// Replaces its directory with an older copy.
    pub fn forget(&mut self, image: Image) {
        self.forgot = self.forgot.max(self.disk.image.hard_state.term);
        self.rolled = true;
        self.disk.image = image;
    }

    /// Whether its directory is undamaged and up to date.
    #[must_use]
    pub const fn intact(&self) -> bool {
        !self.wiped && !self.rolled && self.broken.is_none()
    }

    /// The lowest term of a message that it can still acknowledge.
    #[must_use]
    pub fn term_floor(&self) -> Term {
        self.disk.image.hard_state.term.max(self.term_lost)
    }

    /// Keeps an input until the process continues.
    pub(crate) fn hold(&mut self, input: NodeInput) {
        match input {
            NodeInput::Released(input) => self.held.push(input),
            added => self.input_buffer.push(&self.held, added),
        }
    }

    /// How many inputs have arrived while it was paused.
    pub(crate) const fn held_count(&self) -> usize {
        self.held.len() + self.input_buffer.count()
    }

    /// Takes those inputs.
    pub(crate) fn take_held(&mut self) -> Vec<NodeInput> {
        self.input_buffer.take_with(&mut self.held)
    }

    /// A new key for a request.
    pub fn request_key(&mut self) -> RequestKey {
        self.next_request += 1;
        RequestKey(self.next_request)
    }

    /// Ends the process, and drops everything that was only in memory. Returns the requests that will never be answered.
    pub fn stop(&mut self) -> BTreeMap<RequestKey, Waiting> {
        self.node = None;
        self.tape = None;
        self.values.news.clear();
        self.values.open_reads = 0;
        (self.led, self.divergence) = (false, None);
        self.take_held();
        self.hung.clear();
        (self.saves, self.busy_until) = (Index(0), 0);
        (self.batch, self.batches, self.joined) = (None, 0, false);
        self.wake = u64::MAX;
        self.forwarded.clear();
        self.calls.clear();
        self.left.clear();
        self.direct.clear();
        self.v2_requests.clear();
        core::mem::take(&mut self.requests)
    }

    /// The state as one line for reports.
    #[must_use]
    pub fn line(&self) -> String {
        let disk = &self.disk.image;
        let on_disk = format!("disk: {:?} log {:?}..{:?}", disk.hard_state, disk.start, disk.last());
        let Some(node) = &self.node else {
            let why = self.broken.as_deref().unwrap_or(if self.gone { "for good" } else { "" });
            return format!("node {}: down {why}; {on_disk}", self.id);
        };
        let raft = node.raft();
        format!(
            "node {}: {:?} term {} leader {:?} commit {} applied {} durable {} last {} vote {}{}{}{}; {on_disk}",
            self.id,
            raft.role(),
            raft.term(),
            raft.leader(),
            raft.commit(),
            node.state().index(),
            raft.durable_index(),
            raft.last_index(),
            raft.has_vote(),
            if self.pauses > 0 { " paused" } else { "" },
            if self.wiped { " wiped" } else { "" },
            if self.rolled { " rolled back" } else { "" },
        )
    }
}
