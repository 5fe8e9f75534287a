//! One master: puts the modules below together, and decides what none of them can decide alone.
//!
//! `peers` receives messages. `requests` decides who answers a request, and whether a heartbeat is
//! acknowledged. `apply` applies committed entries. `snapshots` decides when a snapshot is written and how
//! much of the log is kept behind it. `members` follows changes of the membership. `disk_space` refuses
//! requests for which the cluster lacks disk space. `level` determines the feature level of what is written.
//! `waiting` holds the requests that are not answered yet. `values`, `cold` and `fetch` keep the node from
//! waiting for values that are in files. `follower_reads` lets a follower answer linearizable reads of keys.
//! `fallback` translates `quorate.v2` requests for older clusters. `forwarding` sends requests on to the
//! leader, and `responses` sends the answers. `leadership` follows elections and transfers, and `leading` has
//! what a leader does without being asked. `health` knows whether the node may serve.

mod accounting;
mod application;
mod apply;
mod callers;
mod cold;
mod compat;
mod disk_space;
mod diverged;
mod fallback;
mod fetch;
mod follower_reads;
mod forwarding;
mod health;
mod histories;
mod keep_alives;
mod leadership;
mod leading;
mod level;
mod local;
mod members;
mod missing;
mod news;
mod outputs;
mod peers;
mod question;
mod refuse;
mod renewals;
mod repeats;
mod requests;
mod responses;
mod sessions;
mod slow_reads;
mod snapshots;
mod status;
#[cfg(test)]
mod tests;
mod ticket;
mod ticks;
mod timestamps;
mod transfers;
mod usage;
mod values;
mod waiting;
mod wire;
mod workers;

use crate::{
    contract::{Config, Input, NodeInput, NodeOutput, Output, Reason, Recovered, StopReason},
    fingerprint::Fingerprint,
    identity::{DirectoryStatus, Identity, Verdict},
    lead::LeaderState,
    level::{ADAPTIVE_TIMEOUTS_LEVEL, PACED_RENEWALS_LEVEL},
    raft::{Effect, Raft, RaftStart, Role, membership::Membership},
    state::State,
    trace::ClusterEvent,
    types::{Index, Now, Term, Time},
};
use apply::Turn;
use callers::Caller;
pub use cold::{ColdResult, ColdWork};
use core::time::Duration;
use health::Health;
pub use health::{Divergence, Doubt};
use leadership::Leadership;
pub use news::News;
use outputs::Outputs;
use peers::Peers;
use quorate_base::host::Hosted;
pub use refuse::{Refused, was_not_proposed};
use snapshots::Snapshots;
use waiting::{Requester, Waiting};
use wire::Request;

/// One master. See the [crate's first page](crate) for how to drive it.
#[derive(Clone, Debug)]
pub struct Node {
    config: Config,
    identity: Identity,
    histories: histories::Histories,
    raft: Raft,
    state: State,
    /// Set while this node leads.
    lead: Option<LeaderState>,
    leadership: Leadership,
    waiting: Waiting,
    held_heartbeats: forwarding::HeldHeartbeats,
    repeats: repeats::Repeats,
    values: values::ValueAccounting,
    snapshots: Snapshots,
    peers: Peers,
    upgrade: application::Upgrade,
    turn: Turn,
    health: Health,
    /// Tells new events from those that a restart repeats.
    news: News,
    outputs: Outputs,
    now: Now,
}

impl Node {
    /// Starts a node that supports every feature level up to that of `config`, which must be
    /// [valid](Config::validate). The same arguments and the same steps give the same outputs. Drain
    /// [`next_output`](Self::next_output) before the first step.
    ///
    /// A driver that keeps values in files sets `checkpoint_bytes`. From
    /// [`VALUE_FILES_LEVEL`](crate::level::VALUE_FILES_LEVEL) on, each state that the node asks to be saved
    /// is then a [`Checkpoint`](crate::state::Checkpoint), and one is due after that many bytes of log. The
    /// driver reports each with [`feed_stored`](Self::feed_stored), and does the work of
    /// [`poll_cold_work`](Self::poll_cold_work).
    #[must_use]
    pub fn start(
        config: Config,
        recovered: Recovered,
        seed: u64,
        now: Now,
        checkpoint_bytes: Option<u64>,
    ) -> Self {
        Self::start_hosting(None, config, recovered, seed, now, checkpoint_bytes)
    }

    /// Like [`start`](Self::start), for a master that may have a user's [application](crate::application). The cluster
    /// starts the application when all its members have it. From then on, a node without it stops.
    #[must_use]
    pub fn start_hosting(
        application: Option<Hosted>,
        config: Config,
        recovered: Recovered,
        seed: u64,
        now: Now,
        checkpoint_bytes: Option<u64>,
    ) -> Self {
        let members: std::collections::BTreeSet<_> = config.members.keys().copied().collect();
        let histories = histories::Histories::new(&recovered);
        let is_bootstrapped = !recovered.voters.is_empty();
        let own = (config.node, config.storage);
        let identity = Identity::new(own, members.clone(), config.joins, recovered.voters, config.level);

        let snapshot = recovered.snapshot.as_ref().map(|snapshot| snapshot.at);
        // A node that joined learns the voters from the log.
        let founders = if config.joins { Membership::default() } else { Membership::of(members) };

        let repeats = repeats::Repeats::new(recovered.hard_state.term);

        // The node may have given a leader its lease promise just before it restarted. Even a directory without
        // a term does not rule that out, because it may be an older copy.
        let had_a_leader = recovered.hard_state.term > Term(0);
        let may_have_promised =
            had_a_leader || (is_bootstrapped && config.timing.read_lease_drift_ppm.is_some());
        let no_vote_until = if may_have_promised { now.time + config.timing.election_min } else { now.time };
        let held = recovered.entries.last().map_or(Index(0), |entry| entry.index);
        let start = RaftStart {
            id: config.node,
            membership: founders,
            timing: config.timing,
            flow: config.flow,
            snapshot_rate: config.snapshot_rate,
            seed,
            hard_state: recovered.hard_state,
            start: recovered.start,
            entries: recovered.entries,
            snapshot,
            no_vote_until,
        };

        let mut raft = Raft::new(start, now.time);
        raft.applied(snapshot.map_or(Index(0), |at| at.index));
        if config.level < ADAPTIVE_TIMEOUTS_LEVEL {
            raft.keep_fixed_timeouts();
        }

        let mut node = Self {
            raft,
            state: recovered.snapshot.map(|snapshot| snapshot.state).unwrap_or_default(),
            identity,
            histories,
            lead: None,
            leadership: Leadership::new(config.level),
            waiting: Waiting::new(seed),
            held_heartbeats: forwarding::HeldHeartbeats::default(),
            repeats,
            values: values::ValueAccounting::default(),
            snapshots: Snapshots::default(),
            peers: Peers::new(now.time),
            upgrade: application::Upgrade::default(),
            turn: Turn::default(),
            health: Health::default(),
            news: News::new(held),
            outputs: Outputs::default(),
            now,
            config,
        };
        node.values.checkpoint_bytes = checkpoint_bytes.map(|bytes| bytes.max(1));
        node.start_from_snapshot(snapshot.map_or(Index(0), |at| at.index));
        node.plan_collection();
        node.keep_off_disk();

        if let DirectoryStatus::Denied(message) = node.identity.standing().clone() {
            node.stop_serving(message);
        }
        node.stops_at(node.state.feature_level());
        node.state.host(application);
        if let Some(why) = node.state.application_mismatch() {
            node.stop_for_application(node.state.index(), why);
        }
        let verdict = node.identity.decide();
        node.apply_verdict(verdict);
        node.tell_members();
        node.follow_members(node.state.index());
        node.finish();
        node.end_step();
        node
    }

    /// Takes one *step*: handles an input, and does everything that follows from it. Drain
    /// [`next_output`](Self::next_output) before the next step.
    pub fn process(&mut self, now: Now, input: NodeInput) {
        if self.health.is_stopped() {
            return;
        }

        self.begin(now);
        self.take(input);
        self.finish();
        self.turn.end();
        self.end_step();
    }

    /// The first half of [`process`](Self::process): takes an input that is followed by others at once, and
    /// applies what it has committed. A batch must end with a step, which does the rest for all inputs
    /// together: their entries leave in one message to each peer, and in one write.
    pub fn process_batched(&mut self, now: Now, input: NodeInput) {
        self.feed_with(now, |node| node.take(input));
    }

    fn feed_with(&mut self, now: Now, take: impl FnOnce(&mut Self)) {
        if self.health.is_stopped() {
            return;
        }

        self.begin(now);
        take(self);
        self.drain_raft();
        self.apply_committed();
        self.end_step();
    }

    /// Advances the clocks. A leader that was stalled extends all leases by the stall, since nobody could renew them.
    fn begin(&mut self, now: Now) {
        self.outputs.forget_reasons();
        self.keep_off_disk();

        let late = self.stall_before(now.time);
        let previous = self.now.time;
        self.now = Now { time: now.time.max(self.now.time), wall_ms: now.wall_ms };
        self.track_service(previous);
        self.raft.begin_step(self.now.time);
        if let Some(lead) = &mut self.lead {
            lead.timestamps.pass(self.now.time);
        }

        if late > self.config.timing.heartbeat
            && let Some(lead) = &mut self.lead
        {
            lead.extend_leases(late);
            lead.spare_keys(self.now.time, late);
            self.values.open.excuse(late);
        }
    }

    /// How late a leader's step at this time is. Zero if it cannot be later than a heartbeat, which spares most steps the search
    /// for the deadline.
    fn stall_before(&self, now: Time) -> Duration {
        if self.lead.is_none() || now.since(self.now.time) <= self.config.timing.heartbeat {
            return Duration::ZERO;
        }

        // A pause counts only once, although the driver feeds all inputs that waited during it.
        now.since(self.next_deadline().map_or(Time::FAR, |(at, _)| at.max(self.now.time)))
    }

    /// Hands an input to the part of the node that it concerns.
    fn take(&mut self, input: NodeInput) {
        match input {
            NodeInput::Released(input) => self.take_basic(input),
            NodeInput::UncertainTail => self.raft.distrust_tail(),
            #[cfg(feature = "fault-points")]
            NodeInput::FaultPoint { point, one_in } => self.raft.points.set_rate(point, one_in),
            NodeInput::Peer(envelope) => self.peer_v2(*envelope),
            NodeInput::History(other) => self.meet(&other),
            NodeInput::Provenance(stored) => self.provenance_loaded(*stored),
            NodeInput::Request(key, caller, request) => {
                self.asked(Requester::Client(key), Caller(caller), Request::V2(request));
            }
        }
    }

    fn take_basic(&mut self, input: Input) {
        match input {
            Input::Deadline => {
                self.raft.deadline();
                self.waiting_due();
                self.hello_due();
                self.commit_news_due();
                self.collection_due();
                self.hand_over_for_reads();
            }
            Input::Peer(envelope) => self.peer(*envelope),
            Input::PeerConnected(peer) => {
                self.peers.connected(peer, self.now.time);
                self.share_ancestors(peer);
            }
            Input::PeerRefused { peer, message } => {
                if self.config.members.contains_key(&peer) {
                    self.peers.refused(peer, message);
                }
            }
            Input::PeerLost(peer) => {
                self.raft.peer_lost(peer);
                self.peers.forget_level(peer);
                self.forwarding_lost(peer);
            }
            Input::Request { key, request } => {
                self.asked(Requester::Client(key), Caller(None), Request::V1(*request));
            }
            Input::RequestAs { key, caller, request } => {
                self.asked(Requester::Client(key), Caller(Some(caller)), Request::V1(*request));
            }
            Input::RequestGone { key } => self.waiting.client_left(key),
            Input::WriteDone { io } => self.raft.write_done(io),
            Input::WriteFailed { message } => self.stop(StopReason::WriteFailed { message }),
            Input::DiskDamaged => self.snapshots.repair_through(self.raft.last_index()),
            Input::SnapshotSaved { at } => self.snapshot_saved(at),
            Input::SnapshotChunkStored { at, number, last } => self.raft.chunk_stored(at, number, last),
            Input::SnapshotChunkRefused { at, number } => self.raft.chunk_refused(at, number),
            Input::SnapshotChunkRead { peer, at, number, chunk } => {
                if self.raft.chunk_read(peer, at, number, chunk) {
                    self.save();
                }
            }
            Input::SnapshotLoaded { at, state } => self.snapshot_loaded(at, state),
            Input::SnapshotTooNew { level } => _ = self.stops_at(level),
            Input::CallDone { key, reply } => self.call_done(key, reply.as_deref()),
            #[cfg(feature = "fault-points")]
            Input::FaultPoint { point, one_in } => self.raft.points.set_rate(point.into(), one_in),
        }
    }

    /// Does everything that follows from the inputs, until nothing is left to do without another one.
    fn finish(&mut self) {
        // A restored cluster that has not begun yet has a state, but neither entries nor members.
        if self.raft.last_index() >= self.raft.first_index() || self.state.members().is_some() {
            self.identity.holds_entries();
        }

        self.drain_raft();
        self.apply_committed();
        if self.state.index() >= self.raft.commit() {
            let verdict = self.identity.caught_up();
            self.apply_verdict(verdict);
        }
        self.leadership.hasten_sole_voter(&mut self.raft);

        self.serve_confirmed();
        self.ask_for_index();
        self.forward_heartbeats();
        self.lead_due();
        self.raft.start_read_round();
        self.drain_raft();
        self.serve_confirmed();

        self.raft.replicate();
        self.compact_log();
        while let Some(write) = self.raft.take_write() {
            self.outputs.push_back(Output::Write(write));
        }
        self.drain_raft();

        // Tapes of lower levels must replay as they were recorded.
        if self.config.level >= PACED_RENEWALS_LEVEL {
            self.waiting.drop_answered_deadlines();
        }
    }

    /// Carries out the effects that Raft has queued.
    fn drain_raft(&mut self) {
        while let Some(effect) = self.raft.poll_effect() {
            match effect {
                Effect::Send(to, message) => self.send_raft(to, message),
                Effect::ReadConfirmed { token, index } => self.read_confirmed(token, index),
                Effect::Deposed => self.deposed(),
                Effect::MembershipConfirmed => self.changes_confirmed(),
                Effect::ReadSnapshotChunk { peer, at, number } => {
                    self.outputs.push_back(Output::ReadSnapshotChunk { peer, at, number });
                }
                Effect::StoreSnapshotChunk { at, number, data, last } => {
                    self.outputs.push_back(Output::StoreSnapshotChunk { at, number, data, last });
                }
                Effect::LoadSnapshot { at } => self.outputs.push_back(Output::LoadSnapshot { at }),
                Effect::Disagrees { index, with } => self.disagrees(index, with.as_deref()),
                Effect::Trace(event) => self.raft_event(event.into()),
            }
        }
    }

    /// Gives Raft its right to vote, or takes it away, as the identity has decided.
    fn apply_verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Nothing => {}
            Verdict::Bootstrap(voters) => {
                // Every vote waits for the write that stores them.
                self.raft.keep_voters(voters);
                self.raft.grant_vote_right();
                self.trace(ClusterEvent::Bootstrapped);
            }
            Verdict::Join => self.raft.grant_vote_right(),
            Verdict::Deny => {
                if let DirectoryStatus::Denied(message) = self.identity.standing().clone() {
                    self.stop_serving(message);
                }
            }
        }
    }

    fn trace(&mut self, event: ClusterEvent) {
        self.outputs.push_back(NodeOutput::of_event(event));
    }

    /// The next output, until there is none. Never fails, never blocks.
    pub fn next_output(&mut self) -> Option<NodeOutput> {
        self.outputs.pop_front()
    }

    /// When to step with `Input::Deadline`, and why. `None` only after a stop. Ask again after each step; to step too
    /// early is harmless.
    #[must_use]
    pub fn next_deadline(&self) -> Option<(Time, Reason)> {
        if self.health.is_stopped() {
            return None;
        }
        let raft = match self.raft.role() {
            Role::Leader => Reason::Heartbeat,
            Role::Follower | Role::PreCandidate | Role::Candidate => Reason::Election,
        };

        let can_apply = self.raft.commit() > self.state.index() && !self.values.fetches.hold_up_log();
        let apply = if can_apply { self.now.time } else { self.values.collect_at.unwrap_or(Time::FAR) };
        [
            (self.raft.next_deadline(), raft),
            (apply, Reason::Apply),
            (self.lead.as_ref().map_or(Time::FAR, |lead| lead.next_deadline(&self.state)), Reason::Lead),
            (self.waiting.next_deadline(), Reason::Request),
            (self.held_heartbeats.next_deadline(), Reason::Request),
            (self.peers.hello_at(), Reason::Hello),
            (self.leadership.next_deadline(), Reason::Heartbeat),
        ]
        .into_iter()
        .min()
        .filter(|(time, _)| *time < Time::FAR)
    }

    /// Equal for nodes that would behave alike from now on, whatever their clocks say. See [`Fingerprint`]. Take it when
    /// all outputs are drained.
    #[must_use]
    pub fn fingerprint(&self, now: Now) -> u64 {
        let mut print = Fingerprint::new(now.time);
        self.raft.fingerprint(&mut print);
        print.add((&self.identity, self.state.hash(), &self.health));
        self.snapshots.fingerprint(&mut print);
        self.peers.fingerprint(&mut print);
        if let Some(lead) = &self.lead {
            lead.fingerprint(now.time, &mut print);
        }
        self.waiting.fingerprint(&mut print);
        print.finish()
    }

    /// The node's consensus state.
    #[must_use]
    pub const fn raft(&self) -> &Raft {
        &self.raft
    }

    /// The node's replicated state, as of the last applied entry. Cloning it takes constant time.
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// What the node knows of its own data directory and of those of the others.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Tells the node's new events from those that a restart repeats.
    #[must_use]
    pub const fn news(&self) -> &News {
        &self.news
    }

    /// How many changes that this node has proposed wait for their answers.
    #[must_use]
    pub fn pending_proposals(&self) -> usize {
        self.waiting.proposed()
    }
}
