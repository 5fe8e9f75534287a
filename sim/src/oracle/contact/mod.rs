//! Tracks which messages each node has received, and when by its own clock, and checks what it must do because of them, and how long it may
//! wait.

mod elects;
mod followers;
mod leader;
mod sending;
mod waits;

use super::{Invariant, Ledger, flow::Flow};
use crate::{machines::master::Master, metrics::situation::Situation};
use core::time::Duration;
use followers::Followers;
use quorate_core::{
    Input, Node,
    contract::{Flow as Limits, LogPosition, Timing},
    level::ADAPTIVE_TIMEOUTS_LEVEL,
    limits::DISK_ALLOWANCE,
    point::FaultPoint,
    raft::{Raft, Role, membership::Membership},
    types::{Index, NodeId, RequestKey, StorageId, Term, Time, WriteId},
};
use quorate_proto::v1::{self as pb, envelope::Body};
use sending::Said;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use waits::Waits;

/// How many heartbeats late a node may be with time-dependent actions.
pub const LATE_HEARTBEATS: u32 = 5;

/// How often a chunk may be read for one peer without a reason.
const CHUNK_READS: u64 = 4;
/// The least time before a chunk is read again because its answer was lost.
const CHUNK_PAUSE: Duration = Duration::from_millis(500);

/// A node after a step.
#[derive(Clone, Copy)]
struct Stepped<'a> {
    master: &'a Master,
    raft: &'a Raft,
    /// The time by its own clock.
    now: Time,
    timing: &'a Timing,
    /// How late it may be with time-dependent actions.
    late: Duration,
    /// The most that it may add to a timeout, because its disk has been slow.
    allowance: Duration,
}

/// What one run of a node has received.
#[derive(Default)]
struct NodeView {
    run: u64,
    /// The time of its last step.
    stepped: Time,
    /// When the node became active after a pause. The silence of others before that does not count.
    awake_since: Time,
    /// The term in which it leads, and since when.
    leads: Option<(Term, Time)>,
    /// The term and time of the last message from a leader.
    led: Option<(Term, Time)>,
    /// When it applied the present members.
    members_since: Time,
    /// When a leader last had answers from a majority, as of the last check.
    heard_last: Time,
    /// The same for the members before a change, while the leader may not have checked since.
    heard_before: Time,
    /// The leader that sent that message.
    led_by: Option<NodeId>,
    /// The last message from each peer by term. A peer may return with an older term after a restart.
    heard: BTreeMap<(Term, NodeId), Time>,
    /// The highest index that each peer has acknowledged, by term.
    acknowledged: BTreeMap<(NodeId, Term), Index>,
    /// What it has done for each peer, if it leads.
    followers: Followers,
    /// The number of empty appends to each peer, and since when they are counted.
    idle: BTreeMap<NodeId, (Time, u32)>,
    /// To whom it transfers the leadership, and since when.
    hands: Option<(NodeId, Time)>,
    /// The peers whose handshake it has received.
    greeted: BTreeSet<NodeId>,
    /// Whether it has completed its handshakes and takes part.
    speaking: bool,
    /// The chunk that was last read for each peer.
    chunks: BTreeMap<NodeId, Chunk>,
    /// Unfinished writes.
    writes: VecDeque<(WriteId, Time)>,
    /// The longest time that a write has taken.
    slowest_write: Duration,
    /// An entry that no quorum of its followers has stored yet, and since when, if it leads.
    unstored: Option<(Index, Time)>,
    /// Whether its followers have been slow to store an entry of this leadership.
    has_slow_peers: bool,
    /// The time of each request, from the oldest unanswered one on.
    asked: BTreeMap<RequestKey, Time>,
    /// The entries that it sends.
    flow: Flow,
    /// The leader that sends a message in this step, and its term.
    speaks: Option<(NodeId, Term)>,
    /// Whether it took part when the input of this step came. Until then it ignores all but handshakes.
    had_vote: bool,
    /// The voters that have granted it their vote, and the term.
    votes: (Term, BTreeSet<NodeId>),
    /// The state before this step: its role, its term, and the last committed entry that it had not applied, if any.
    before: (Option<Role>, Term, Option<Index>),
    /// Whether there are more committed entries than it can apply with one input.
    carries_slowly: bool,
    /// The fault points that it was told to fire. They outlast their faults while inputs wait for a slow processor.
    armed: BTreeSet<FaultPoint>,
    /// The leader that tells it to lead in this step.
    handed: Option<NodeId>,
    /// The candidate that requests its vote in this step, and the term.
    vote_asked: Option<(NodeId, Term)>,
    /// Checks how long it waits before an election or a transfer.
    waits: Waits,
}

/// How often one chunk was read in a term, and how often there was a reason.
struct Chunk {
    term: Term,
    at: LogPosition,
    number: u64,
    since: Time,
    reads: u64,
    /// The answers of its peer about snapshots and appends since then.
    answers: u64,
}

/// The state of these rules.
#[derive(Default)]
pub struct Contact {
    views: Vec<NodeView>,
    /// The send windows of each master.
    pub limits: Vec<Limits>,
}

impl Contact {
    /// Starts over, and keeps only the send windows.
    #[must_use]
    pub fn anew(&mut self) -> Self {
        Self { limits: core::mem::take(&mut self.limits), ..Self::default() }
    }

    fn view(&mut self, place: usize, run: u64, now: Time) -> &mut NodeView {
        if self.views.len() <= place {
            self.views.resize_with(place + 1, NodeView::default);
        }
        let view = &mut self.views[place];
        if view.run != run {
            *view = NodeView { run, stepped: now, awake_since: now, ..NodeView::default() };
        }
        view
    }

    /// A node has applied other members. It starts over with those that have a new directory.
    pub fn follows(&mut self, (place, run): (usize, u64), now: Time) {
        let view = self.view(place, run, now);
        view.flow.begin_anew();
        view.members_since = now;
    }

    /// A node handles an input.
    pub fn takes(&mut self, master: &Master, now: Time, input: &Input) {
        let Some(node) = &master.node else { return };
        let view = self.view(usize::from(master.place), master.run, now);
        (view.vote_asked, view.speaks) = (None, None);
        let raft = node.raft();
        let owed = Some(raft.commit()).filter(|commit| *commit > node.state().index());
        view.before = (Some(raft.role()), raft.term(), owed);
        view.had_vote = raft.has_vote();
        if let Some((_, since)) = view.writes.front() {
            view.slowest_write = view.slowest_write.max(now.since(*since));
        }
        view.waits.takes(raft, now, input);
        view.flow.takes(master.batch.is_some());
        match input {
            // A message from the node's former cluster is ignored.
            Input::Peer(envelope) if envelope.cluster != master.cluster.0 => {}
            // A new directory is accepted only when it is known, and the old one not any more.
            Input::Peer(envelope) if !is_accepted(node, envelope) => {}
            Input::Peer(envelope) => {
                view.asked_to_lead(node, envelope);
                view.flow.hears(envelope, now);
                view.peer(envelope, now);
            }
            Input::PeerLost(peer) => {
                // Messages on their way are lost with the connection.
                view.flow.lost(*peer);
                if view.led_by == Some(*peer) {
                    view.led = None;
                }
            }
            Input::WriteDone { io } => {
                while view.writes.front().is_some_and(|(issued, _)| issued <= io) {
                    view.writes.pop_front();
                    // The next write only begins now.
                    if let Some((_, since)) = view.writes.front_mut() {
                        *since = (*since).max(now);
                    }
                }
            }
            Input::FaultPoint { point, one_in: 0 } => _ = view.armed.remove(&(*point).into()),
            Input::FaultPoint { point, .. } => _ = view.armed.insert((*point).into()),
            Input::Request { key, .. } | Input::RequestAs { key, .. } => _ = view.asked.insert(*key, now),
            _ => {}
        }
    }

    /// A node starts a write.
    pub fn writes(&mut self, master: &Master, now: Time, io: WriteId) {
        self.view(usize::from(master.place), master.run, now).writes.push_back((io, now));
    }

    /// A node reads a part of a snapshot for a peer. Until that is done, it sends the peer nothing else.
    pub fn reads(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        now: Time,
        (peer, at, number): (NodeId, LogPosition, u64),
        timing: &Timing,
    ) {
        let view = self.view(usize::from(master.place), master.run, now);
        view.followers.of(peer).fed = Some((now, true));
        // The entries that the peer lacks were compacted.
        view.flow.lost(peer);
        let Some(term) = master.node.as_ref().map(|node| node.raft().term()) else { return };
        let new = Chunk { term, at, number, since: now, reads: 0, answers: 0 };
        let chunk = view.chunks.entry(peer).or_insert_with(|| Chunk { ..new });
        if (chunk.term, chunk.at, chunk.number) != (term, at, number) {
            *chunk = new;
        }
        chunk.reads += 1;
        let pause = timing.election_max.max(CHUNK_PAUSE);
        let pauses = (now.since(chunk.since).as_nanos() / pause.as_nanos().max(1)) as u64;
        let most = CHUNK_READS + chunk.answers + pauses;
        ledger.check(Invariant::ChunkPaused, chunk.reads <= most, || {
            format!(
                "leader {} reads chunk {number} of {at:?} for {peer} {} times in {:?}; {most} are called for",
                master.id,
                chunk.reads,
                now.since(chunk.since)
            )
        });
    }

    /// A node sends a message. `past`: all memberships that any node has applied.
    pub fn sends(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        now: Time,
        envelope: &pb::Envelope,
        timing: &Timing,
        past: &[Membership],
    ) {
        let limits = self.limits.get(usize::from(master.place)).copied().unwrap_or_default();
        let view = self.view(usize::from(master.place), master.run, now);
        let Some(body) = &envelope.body else { return };
        let said = Said { master, now, timing, to: NodeId(envelope.to) };
        view.greets_first(ledger, said, body, past);
        if view.armed.contains(&FaultPoint::ProgressForgotten) {
            view.flow.forget();
        }
        view.flow.sends(ledger, master.id, now, envelope, (timing, &limits));
        let Some(raft) = master.node.as_ref().map(|node| node.raft()) else { return };
        if let Body::Append(_) | Body::SnapshotChunk(_) = body {
            let follower = view.followers.of(NodeId(envelope.to));
            follower.fed = Some((now, matches!(body, Body::SnapshotChunk(_))));
            follower.beats_since = None;
        }
        match body {
            Body::Append(append) if append.entries.is_empty() => view.sends_nothing(ledger, said),
            Body::PreVote(_) => {
                view.stands(ledger, said);
                view.waits.stands(ledger, said);
            }
            Body::Vote(_) => view.waits.stood(),
            Body::Hello(pb::Hello { membership: Some(members), .. })
                if members.members.iter().all(|it| it.id != envelope.from) =>
            {
                ledger.reach(Situation::RemovedTellsRemoved);
            }
            Body::Hello(pb::Hello { ask: true, .. })
                if raft.role() == Role::PreCandidate
                    && past.last().is_some_and(|newest| newest.members().all(|it| it != master.id)) =>
            {
                ledger.reach(Situation::RemovedAsksLearner);
            }
            Body::PreVoteReply(reply) if reply.granted => {
                view.grants_pre_vote(ledger, said, raft);
                view.waits.grants_pre_vote(said, raft.term());
            }
            Body::VoteReply(reply) if !reply.granted => view.refuses_vote(ledger, said, raft),
            _ => {}
        }
    }

    /// A leader gives up a hand-over. While its disk owes it a read, it may begin the next one at once, which has its own time.
    pub(crate) fn transfer_given_up(&mut self, ledger: &mut Ledger, master: &Master, now: Time) {
        let begins_again = master.node.as_ref().is_some_and(|node| node.raft().transferring().is_some());
        if begins_again && master.values.open_reads > 0 {
            ledger.reach(Situation::HandsOverAgain);
            self.view(usize::from(master.place), master.run, now).hands = None;
        }
    }

    /// Checks a node after each step.
    pub fn stepped(&mut self, ledger: &mut Ledger, master: &Master, now: Time, timing: &Timing) {
        let due = master.node.as_ref().and_then(Node::next_deadline).map(|(at, _)| at);
        self.stepped_until(ledger, master, (now, due), timing);
    }

    /// The same for a caller that knows the node's next deadline, `due`.
    pub(crate) fn stepped_until(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        (now, due): (Time, Option<Time>),
        timing: &Timing,
    ) {
        let view = self.view(usize::from(master.place), master.run, now);
        // After a delay of more than a heartbeat, the node does not count the silence of others during that time.
        let slow = !master.steps.is_empty() || master.busy_until > ledger.time;
        if slow || now.since(view.stepped) > timing.heartbeat * 9 / 8 {
            view.awake_since = now;
        }
        view.stepped = now;
        let Some(raft) = master.node.as_ref().map(|node| node.raft()) else { return };
        let adapts = master.program >= ADAPTIVE_TIMEOUTS_LEVEL && view.slowest_write > timing.heartbeat;
        let allowance = if adapts { DISK_ALLOWANCE.min(view.slowest_write * 2) } else { Duration::ZERO };
        let step = Stepped { master, raft, now, timing, late: timing.heartbeat * LATE_HEARTBEATS, allowance };
        view.knows_its_leader(ledger, step);
        view.waits_rightly(ledger, step, due);
        view.hands_over(ledger, step);
        view.leads_when_it_may(ledger, step);
        view.answers_in_time(ledger, step);
        if raft.role() == Role::Leader {
            view.leads_on(ledger, step);
        } else {
            view.leads = None;
        }
    }
}

/// A node follows a leader on a new directory as soon as it has heard of it, but counts its responses only later.
fn is_accepted(node: &Node, envelope: &pb::Envelope) -> bool {
    let (from, storage) = (NodeId(envelope.from), StorageId(envelope.storage));
    let is_leader =
        matches!(envelope.body, Some(Body::Append(_) | Body::Heartbeat(_) | Body::SnapshotChunk(_)));

    matches!(envelope.body, Some(Body::Hello(_)))
        || node.identity().hears(from, storage)
        || (is_leader && node.identity().known().get(&from) == Some(&storage))
}

impl NodeView {
    fn hands_over(&mut self, ledger: &mut Ledger, step: Stepped<'_>) {
        let Stepped { master, raft, now, timing, late, allowance } = step;
        let Some(to) = raft.transferring() else {
            self.hands = None;
            return;
        };
        let since = match self.hands {
            Some((before, since)) if before == to => since,
            _ => now,
        };
        self.hands = Some((to, since));
        let takes = now.since(since.max(self.awake_since));
        ledger.check(Invariant::HandsOverSoon, takes <= timing.election_max + allowance + late, || {
            format!("leader {} has been handing over to {to} for {takes:?}", master.id)
        });
    }

    fn knows_its_leader(&self, ledger: &mut Ledger, Stepped { master, raft, .. }: Stepped<'_>) {
        let Some((leader, term)) = self.speaks else { return };
        if term != raft.term() || !raft.has_vote() {
            return;
        }
        if !self.had_vote {
            return ledger.reach(Situation::VoteRightBehindMessage);
        }

        let knows = raft.role() == Role::Leader || raft.leader() == Some(leader);
        ledger.check(Invariant::LeaderKnown, knows, || {
            format!("node {} hears leader {leader} of term {term}, and knows {:?}", master.id, raft.leader())
        });
    }

    fn answers_in_time(&mut self, ledger: &mut Ledger, step: Stepped<'_>) {
        let Stepped { master, now, timing, late, .. } = step;

        // Keys only grow, so no request before the oldest waiting one waits again.
        let oldest = master.requests.keys().next();
        while let Some(first) = self.asked.first_entry()
            && oldest.is_none_or(|oldest| first.key() < oldest)
        {
            first.remove();
        }

        let Some((key, at)) = self.asked.iter().find(|(key, _)| master.requests.contains_key(key)) else {
            return;
        };
        let waited = now.since((*at).max(self.awake_since));
        ledger.check(Invariant::Answered, waited <= timing.request_timeout + late, || {
            format!(
                "node {}: request {key} waits {waited:?}; {:?} is the most",
                master.id, timing.request_timeout
            )
        });
    }

    fn peer(&mut self, envelope: &pb::Envelope, now: Time) {
        let (from, term) = (NodeId(envelope.from), Term(envelope.term));
        match &envelope.body {
            Some(Body::Hello(_)) => _ = self.greeted.insert(from),
            Some(Body::Append(_) | Body::Heartbeat(_) | Body::SnapshotChunk(_))
                if self.led.is_none_or(|(led, _)| led <= term) =>
            {
                (self.led, self.led_by) = (Some((term, now)), Some(from));
                self.speaks = Some((from, term));
            }
            Some(Body::HeartbeatAnswer(_)) => _ = self.followers.of(from).beats_since.get_or_insert(now),
            Some(Body::Vote(_)) => self.vote_asked = Some((from, term)),
            Some(Body::AppendReply(_) | Body::SnapshotReply(_)) => {
                if let Some(chunk) = self.chunks.get_mut(&from) {
                    chunk.answers += 1;
                }
                // A slow follower may still be handling earlier appends.
                if matches!(&envelope.body, Some(Body::AppendReply(reply)) if !reply.accepted) {
                    self.followers.of(from).beats_since = None;
                }
            }
            _ => {}
        }
        let acknowledged = match &envelope.body {
            Some(Body::AppendReply(reply)) if reply.accepted => Some(reply.index),
            Some(Body::HeartbeatAnswer(answer)) => Some(answer.verified_index),
            Some(Body::SnapshotReply(reply)) if reply.installed => Some(reply.index),
            _ => None,
        };
        if let Some(index) = acknowledged.map(Index) {
            let most = self.acknowledged.entry((from, term)).or_default();
            *most = index.max(*most);
        }
        self.heard.insert((term, from), now);
    }
}
