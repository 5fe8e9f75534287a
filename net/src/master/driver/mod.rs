//! One task owns the node: it feeds inputs in order of priority and carries out the outputs.

mod calls;
mod cold;
pub(crate) mod copies;
mod handle;
mod log_lines;
mod writer;

pub use handle::{Change, Identity, NodeHandle};
pub use writer::{LoadError, LogWriter, SnapshotFiles};

pub(crate) use calls::executor;
pub use log_lines::AUDIT;
pub(crate) use log_lines::audit;
pub(crate) use quorate_client::Channels;
pub(crate) use writer::{SnapshotWork, keep_snapshots, save_states, write_all};

use crate::{
    master::{
        clock::Clock,
        lanes::{LaneReader, Lanes, ReplyTo, Work},
        messages::{Asked, PeerMessage, Tail},
        peers::Links,
        tape::Recorder,
        view::View,
        work::WorkDone,
    },
    shared::rt::{self, Duration, Instant, Semaphore, Sleep, broadcast, mpsc, oneshot, select},
};
use calls::{ConnectRate, Outgoing};
use cold::ColdReaders;
use quorate_core::{
    Input, Node, Output,
    contract::{NodeInput, NodeOutput, Snapshot, StopReason, Write},
    limits::{CALLS_INFLIGHT, TURN_INPUTS},
    state::State,
    trace::ClusterEvent,
    types::{CallKey, NodeId, Now, RequestKey, Time},
    watch::Watches,
};
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::{BTreeMap, VecDeque},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// Where the outputs of the node are sent.
#[derive(Debug)]
pub(crate) struct Outlets {
    pub(crate) writes: mpsc::UnboundedSender<Write>,
    pub(crate) saves: mpsc::UnboundedSender<Box<Snapshot>>,
    pub(crate) snapshots: mpsc::UnboundedSender<SnapshotWork>,
    pub(crate) peers: Links,
    pub(crate) changes: broadcast::Sender<Change>,
    pub(crate) channels: Arc<Channels>,
    /// The driver's own queues, for the results of calls.
    pub(crate) lanes: Lanes,
    /// The leader's id, for other tasks; 0 = unknown.
    pub(crate) leader: Arc<AtomicU64>,
    pub(crate) work: Arc<WorkDone>,
    pub(crate) view: Arc<View>,
    /// Receives a message, once, if the node's state is found to differ from the majority's.
    pub(crate) diverged: Option<oneshot::Sender<String>>,
    /// Receives the node's provenance whenever that has to be stored.
    pub(crate) provenance: mpsc::UnboundedSender<v2::Provenance>,
}

/// Returns `None` while this process owns the log, and afterwards why it does not.
pub(crate) type Tenure = Box<dyn Fn() -> Option<&'static str> + Send>;

/// Owns and drives the node.
pub(crate) struct Driver {
    id: NodeId,
    node: Node,
    clock: Clock,
    /// If the pause between two turns was longer than this, keep-alives that wait are handled before expired deadlines.
    gap: Duration,
    last_turn: Time,
    reader: LaneReader,
    outlets: Outlets,
    /// Where the reply to each open request goes.
    pending: BTreeMap<RequestKey, ReplyTo>,
    /// Inputs were fed since the last step, so another step is due.
    fed: bool,
    /// The last turn reached its limit before the work was done.
    behind: bool,
    /// The inputs of the present turn.
    inputs: u64,
    /// Items that the driver itself has for the node.
    own: VecDeque<Work>,
    cold_readers: ColdReaders,
    /// States that the node has given up in this turn. The watches share their data until the turn ends.
    given_up: Vec<Box<State>>,
    /// One permit for each call to an executor that may be in flight.
    calls: Arc<Semaphore>,
    connect_rate: ConnectRate,
    stop: Option<StopReason>,
    /// Records the inputs and outputs of the node.
    tape: Option<Box<dyn Recorder>>,
    /// How many trace events the state has produced. Tells replayed events from new ones.
    events: u64,
    /// Asked before each step: another process may have gone on with the log, and then no answer from this state is true.
    pub(crate) tenure: Option<Tenure>,
    /// See [`LogWriter::is_tail_uncertain`].
    pub(crate) is_tail_uncertain: bool,
}

impl Driver {
    /// `clock`: the one whose time the node was created with. `gap`: the node's heartbeat period.
    pub(crate) fn new(
        id: NodeId,
        node: Node,
        clock: Clock,
        gap: Duration,
        reader: LaneReader,
        outlets: Outlets,
    ) -> Self {
        Self {
            id,
            node,
            clock,
            gap,
            last_turn: clock.now().time,
            reader,
            cold_readers: ColdReaders::new(outlets.lanes.clone(), Arc::clone(&outlets.view)),
            given_up: Vec::new(),
            outlets,
            pending: BTreeMap::new(),
            fed: false,
            behind: false,
            inputs: 0,
            own: VecDeque::new(),
            calls: Arc::new(Semaphore::new(CALLS_INFLIGHT)),
            connect_rate: ConnectRate::default(),
            stop: None,
            tape: None,
            events: 0,
            tenure: None,
            is_tail_uncertain: false,
        }
    }

    /// Records everything from the node's start on.
    pub(crate) fn record(&mut self, tape: Option<Box<dyn Recorder>>) {
        self.tape = tape;
    }

    /// Runs until the node stops permanently. `stored`: the provenance in its data directory.
    pub(crate) async fn run(mut self, stored: v2::Provenance) -> StopReason {
        self.drain();
        if stored != v2::Provenance::default() {
            self.feed(NodeInput::Provenance(Box::new(stored)));
        }
        if self.is_tail_uncertain {
            tracing::warn!(
                "the end of the log was torn or corrupt: this master votes only after it has heard from a leader or \
                 from all other voters"
            );
            self.feed(NodeInput::UncertainTail);
        }
        let mut timer = Box::pin(rt::sleep_until(Instant::now()));

        loop {
            self.turn();
            if let Some(reason) = self.stop.take() {
                tracing::error!(node = %self.id, %reason, "stops");
                return reason;
            }

            self.outlets.view.publish(&self.node, self.id, !self.given_up.is_empty());
            for state in core::mem::take(&mut self.given_up) {
                self.snapshot(SnapshotWork::Drop(state));
            }

            if self.behind || !self.own.is_empty() {
                // Work is left: does not wait, but lets other tasks run.
                rt::yield_now().await;
            } else {
                self.wait(&mut timer).await;
            }
        }
    }

    /// Waits for work or a deadline, then does the work. A timer that is set too early is not reset: the deadline moves with
    /// almost every turn, and an unnecessary wake-up is cheaper than a reset each time.
    async fn wait(&mut self, timer: &mut Pin<Box<Sleep>>) {
        let deadline = self.node.next_deadline().and_then(|(time, _)| self.clock.instant(time));
        let until = deadline.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
        if timer.is_elapsed() || until < timer.deadline() {
            timer.as_mut().reset(until);
        }

        let work = select! {
            biased;
            work = self.reader.next() => work,
            () = timer.as_mut() => None,
        };
        if let Some(work) = work {
            self.take(work);
        }
    }

    /// Feeds a limited number of inputs, which the node handles as one batch. A final step ends the batch, whether a deadline
    /// has passed or not.
    fn turn(&mut self) {
        let start = self.clock.now().time;
        let mut limit = TURN_INPUTS;
        if start.since(self.last_turn) > self.gap {
            limit = limit.max(self.reader.urgent());
        }
        self.last_turn = start;

        self.behind = true;
        for _ in 0..limit {
            if self.stop.is_some() {
                return;
            }
            if let Some(work) = self.own.pop_front().or_else(|| self.reader.try_next()) {
                self.take(work);
            } else {
                self.behind = false;
                break;
            }
        }

        let due = |(time, _)| time <= self.clock.now().time;
        if self.fed || self.node.next_deadline().is_some_and(due) {
            self.outlets.work.turn(core::mem::take(&mut self.inputs));
            self.step(Input::Deadline.into(), false);
        }
    }

    /// Handles one item from the queues.
    fn take(&mut self, work: Work) {
        match work {
            Work::Input(input) => self.feed(input.into()),
            Work::PeerV2(envelope) => self.feed(NodeInput::Peer(envelope)),
            Work::Request { key, caller, request, reply } => {
                // The client may have gone while the request waited in its queue.
                if !reply.is_closed() {
                    self.pending.insert(key, reply);
                    self.feed(match (request, caller) {
                        (Asked::V1(request), Some(caller)) => {
                            log_lines::asked(&caller, &request);
                            Input::RequestAs { key, caller, request }.into()
                        }
                        (Asked::V1(request), None) => Input::Request { key, request }.into(),
                        (Asked::V2(request), caller) => NodeInput::Request(key, caller, request),
                    });
                }
            }
            #[cfg(feature = "fault-points")]
            Work::FaultPoint { point, one_in } => self.feed(NodeInput::fault_point(point, one_in)),
            Work::Gone(key) => {
                if self.pending.remove(&key).is_some() {
                    self.feed(Input::RequestGone { key }.into());
                }
            }
            Work::Cold(result) => self.feed_values(|node, now| node.feed_cold(now, result)),
            Work::Stored(at, stored) => self.feed_values(|node, now| node.feed_stored(now, at, stored)),
            Work::Unsaved(at) => self.feed_values(|node, now| node.feed_unsaved(now, at)),
            Work::CheckpointWanted if self.tape.is_some() => {}
            Work::CheckpointWanted => self.feed_values(Node::feed_checkpoint_wanted),
            Work::Describe(reply) if self.node.is_serving() => drop(reply.send(copies::describe(&self.node))),
            Work::Describe(_) => {}
            Work::History(other, reply) => {
                if let Some(other) = other {
                    self.feed(NodeInput::History(other));
                }
                drop(reply.send(self.node.history()));
            }
            // Takes constant time: the copy shares its data with the state.
            Work::Snapshot(reply) => drop(reply.send(self.node.snapshot())),
        }
    }

    fn feed(&mut self, input: NodeInput) {
        self.inputs += 1;
        self.step(input, true);
    }

    /// Feeds the node with news of its value files. No tape has those: a node that records one keeps its values in memory.
    fn feed_values(&mut self, feed: impl FnOnce(&mut Node, Now)) {
        if self.tenure.as_ref().is_some_and(|ended| ended().is_some()) {
            return self.step(Input::Deadline.into(), false);
        }

        self.inputs += 1;
        feed(&mut self.node, self.clock.now());
        self.fed = true;
        self.drain();
    }

    /// One step of the node. All outputs are taken before the next input. `fed`: more inputs of the same batch follow.
    fn step(&mut self, input: NodeInput, fed: bool) {
        if self.stop.is_some() {
            return;
        }

        let (input, fed) = match self.tenure.as_ref().and_then(|ended| ended()) {
            Some(why) => (Input::WriteFailed { message: why.to_owned() }.into(), false),
            None => (input, fed),
        };
        let now = self.clock.now();
        if let Some(tape) = &mut self.tape {
            tape.full_input(now, &input, fed);
        }

        if fed {
            self.node.process_batched(now, input);
        } else {
            self.node.process(now, input);
        }
        self.fed = fed;

        self.drain();
    }

    /// Carries out all outputs of the node, and publishes its leader and a decided divergence.
    fn drain(&mut self) {
        while let Some(output) = self.node.next_output() {
            if let Some(tape) = &mut self.tape {
                tape.full_output(&output);
            }
            self.carry_out(output);
        }
        if let Some(tape) = &mut self.tape {
            tape.end();
        }
        while let Some(work) = self.node.poll_cold_work() {
            self.own.extend(self.cold_readers.start(work).map(Work::Cold));
        }

        if let Some(provenance) = self.node.poll_provenance() {
            drop(self.outlets.provenance.send(provenance));
        }

        let leader = self.node.raft().leader().map_or(0, |leader| leader.0);
        self.outlets.leader.store(leader, Ordering::Relaxed);
        if self.node.divergence().is_some_and(|divergence| divergence.decided)
            && let Some(tell) = self.outlets.diverged.take()
        {
            drop(tell.send(self.node.alarms().swap_remove(0)));
        }
    }

    fn carry_out(&mut self, output: NodeOutput) {
        match output {
            NodeOutput::Released(output) => self.carry_out_released(output),
            NodeOutput::Send { to, lane, envelope, .. } => {
                self.outlets.peers.push(to, lane, PeerMessage::V2(envelope));
            }
            NodeOutput::Reply { key, reply, tail, .. } => self.reply(key, reply, Some(tail)),
            NodeOutput::PreDispatch { key, address, request, .. } => {
                self.call(key, address, Outgoing::PreDispatch(request));
            }
            NodeOutput::Event(event) => self.tell(&event),
            // The output is not shown, because it may hold a secret.
            _ => unreachable!("the driver carries out every output of its node"),
        }
    }

    fn carry_out_released(&mut self, output: Output) {
        match output {
            Output::Send { to, lane, envelope } => {
                self.outlets.peers.push(to, lane, PeerMessage::V1(*envelope));
            }
            // If the writer has ended, its error is already in the queue; no write may follow.
            Output::Write(write) => drop(self.outlets.writes.send(write)),
            Output::SaveSnapshot(snapshot) => drop(self.outlets.saves.send(snapshot)),
            Output::StoreSnapshotChunk { at, number, data, last } => {
                self.snapshot(SnapshotWork::Store { at, number, data, last });
            }
            Output::ReadSnapshotChunk { peer, at, number } => {
                self.snapshot(SnapshotWork::Read { peer, at, number });
            }
            Output::LoadSnapshot { at } => self.snapshot(SnapshotWork::Load { at }),
            Output::DropState(state) => self.given_up.push(state),
            Output::Reply { key, reply } => self.reply(key, reply, None),
            Output::Call { key, address, call } => self.call(key, address, Outgoing::V1(call)),
            Output::Changed { index, jobs } => {
                let _ = self.outlets.changes.send(Change { index, jobs: jobs.into() });
            }
            Output::Members(members) => self.outlets.peers.follow(members),
            Output::Trace(event) => self.tell(&event.into()),
            Output::Stop(reason) => self.stop = Some(reason),
        }
    }

    fn reply(&mut self, key: RequestKey, reply: Box<pb::ClientReply>, tail: Tail) {
        if let Some(waiting) = self.pending.remove(&key) {
            self.outlets.work.answered(&reply);
            log_lines::answered(&reply);
            waiting.send(key, reply, tail, self.node.refusal_reason(key));
        }
    }

    /// Logs an event, unless it happened before the node started.
    fn tell(&mut self, event: &ClusterEvent) {
        let news = self.node.news();
        let new = match event {
            ClusterEvent::MembershipChanged { index, .. } => news.is_new(*index),
            event if event.is_repeated_at_start() => {
                self.events += 1;
                self.events > news.old()
            }
            _ => true,
        };

        if new {
            self.outlets.work.happened(event);
            log_lines::write(self.id, event);
        } else {
            tracing::debug!(node = %self.id, ?event, "an event of before the start");
        }
    }

    fn snapshot(&self, work: SnapshotWork) {
        drop(self.outlets.snapshots.send(work));
    }

    /// Calls an executor in the background. With too many calls in flight or too many new connections, the call counts
    /// as unanswered at once.
    fn call(&mut self, key: CallKey, address: String, call: Outgoing) {
        let channels = Arc::clone(&self.outlets.channels);
        let permit = Arc::clone(&self.calls).try_acquire_owned().ok();
        let Some(permit) =
            permit.filter(|_| channels.contains(&address) || self.connect_rate.admit(self.clock.now().time))
        else {
            self.own.push_back(Work::Input(Input::CallDone { key, reply: None }));
            return;
        };

        // The connection is cached at once, so that the next call to this executor does not count as a new one.
        let channel = channels.get(&address).inspect_err(|why| tracing::warn!(%why, "an executor's address"));
        let lanes = self.outlets.lanes.clone();
        rt::spawn(async move {
            let reply = match channel {
                Ok(channel) => calls::call(&channels, &address, channel, call).await,
                Err(_) => None,
            };
            drop(permit);
            lanes.control(Input::CallDone { key, reply: reply.map(Box::new) }).await;
        });
    }
}

impl Drop for Driver {
    /// Ends all watches. Their values would keep the data directory open for as long as anybody has a handle of the node.
    fn drop(&mut self) {
        rt::lock(&self.outlets.view.watching).watches = Watches::default();
    }
}
