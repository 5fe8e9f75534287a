//! Consensus over opaque bytes (Ongaro and Ousterhout, "In search of an understandable consensus algorithm", 2014).
//!
//! This crate knows no command. It decides who leads, what is in the log, what of it is committed, and whether a read is
//! current. Each rule has its file: [`election`], [`append`](mod@append), [`replicate`], [`read`], [`snapshot`], [`durable`].
//!
//! A write may take long, and several may be in flight. Every promise that must survive a crash (a granted vote, an
//! acknowledged append, a node's own vote and its own copy of an entry) waits for its write.
//!
//! # Driving a node
//!
//! Inputs, [`Raft::take_write`] and [`Raft::poll_effect`] are safe in any order. To make progress, call
//! [`Raft::grant_vote_right`] once, and then repeat these steps:
//!
//! 1. Call [`Raft::begin_step`], and give the node any number of inputs.
//! 2. Apply the entries up to [`Raft::commit`], and report that with [`Raft::applied`]. Any entry may change
//!    the membership, so a node with unapplied entries does not stand for election. If a driver has never
//!    reported, each election timeout yields a [`TraceEvent::NoVote`] that says so.
//! 3. Call [`Raft::start_read_round`] and [`Raft::replicate`], and take all writes and all effects.
//!
//! `examples/replicated_counter.rs` is a complete driver for a replicated counter.

mod accounting;
pub mod agreement;
pub mod append;
pub mod change;
pub mod durable;
pub mod election;
mod leading;
mod lease;
pub mod log;
mod lost_entries;
pub mod membership;
pub mod message;
mod pace;
mod preference;
pub mod progress;
pub mod quorum;
pub mod read;
pub mod replicate;
mod sending;
pub mod snapshot;
pub mod transfer;
pub mod wire;

#[cfg(test)]
mod tests;

// The types in a driver's calls, so that a driver needs no other crate.
pub use bytes::Bytes;
pub use membership::Membership;
pub use message::Message;
pub use quorate_base::{
    config::{FlowControl, Timing},
    entry::{Entry, HardState, LogPosition, Write},
    trace::TraceEvent,
    types::{Index, NodeId, StateHash, Term, Time, WriteId},
};

use crate::{
    fingerprint::Fingerprint,
    mark::CodePath,
    point::{FaultPoint, Points},
    random::Rng,
    trace::StepDown,
};
use durable::Durability;
use leading::Leading;
use log::Log;
use progress::Progress;
use quorate_base::{config, entry, fingerprint, limits, mark, point, random, trace, types};
use snapshot::Receiving;
use std::collections::{BTreeMap, VecDeque};

/// What a node is in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks the other voters whether it could win, before it starts a new term.
    PreCandidate,
    /// Has started a term, and asks for votes.
    Candidate,
    /// Leads.
    Leader,
}

/// What Raft asks of the node around it, besides messages and writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send this message, in the term that the node has when the effect is polled. A node that enters a new
    /// term drops the messages that were not polled yet.
    Send(NodeId, Message),
    /// A read is confirmed: answer it from a state that has applied everything up to the index.
    ReadConfirmed {
        /// As given to [`Raft::read`].
        token: u64,
        /// What the state must have applied.
        index: Index,
    },
    /// The node no longer leads: it will not confirm the reads and proposals that still wait.
    Deposed,
    /// A majority of the new members holds the entry that confirms the membership: see [`Raft::confirm_membership`].
    MembershipConfirmed,
    /// Read a chunk of the newest snapshot for a peer.
    ReadSnapshotChunk {
        /// The peer that the chunk is for.
        peer: NodeId,
        /// The snapshot.
        at: LogPosition,
        /// The chunk.
        number: u64,
    },
    /// Store a chunk of the leader's snapshot.
    StoreSnapshotChunk {
        /// The snapshot.
        at: LogPosition,
        /// The chunk.
        number: u64,
        /// The chunk's bytes.
        data: Bytes,
        /// Whether the chunk is the last.
        last: bool,
    },
    /// Load the snapshot that was stored.
    LoadSnapshot {
        /// The snapshot.
        at: LogPosition,
    },
    /// This node's state has diverged, or no majority agrees on a state: the node must stop serving.
    Disagrees {
        /// The agreed index at which states differ.
        index: Index,
        /// The members whose state is right, as far as this node knows; `None`: no majority agrees, so no state is known to be
        /// right.
        with: Option<Vec<NodeId>>,
    },
    /// An event for the log that operators read.
    Trace(TraceEvent),
}

/// Why a proposal was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// The node does not lead.
    NotLeader,
    /// Too many bytes are uncommitted.
    Full,
    /// The previous change of the membership is not applied yet.
    ChangePending,
    /// The leader is handing over to this node.
    HandingOver(NodeId),
}

/// One node's consensus state.
#[derive(Clone, Debug)]
pub struct Raft {
    id: NodeId,
    membership: Membership,
    /// The entry that made this membership.
    membership_at: Index,
    /// Whether the membership names this node with its current data directory.
    known: bool,
    /// The membership includes all changes up to this entry.
    applied: Index,
    /// Whether the driver has ever said what it has applied.
    is_applied_reported: bool,
    timing: Timing,
    flow: FlowControl,
    snapshot_rate: u64,
    draws: Rng,
    hard_state: HardState,
    log: Log,
    durability: Durability,
    role: Role,
    leader: Option<NodeId>,
    /// False until it is confirmed that this data directory has forgotten nothing; stays false if the node must not vote.
    has_vote: bool,
    election_at: Time,
    /// When the leader of this term was last heard. A node that heard it recently does not answer pre-votes.
    leader_heard_at: Option<Time>,
    /// The end of a promise under a leader lease: the node votes for nobody before, unless the leader hands over.
    no_vote_until: Time,
    /// Up to this entry, the log equals that of this term's leader. Kept in memory only, and reset with each term.
    verified: Index,
    /// Answers to the current pre-vote or vote.
    votes: BTreeMap<NodeId, bool>,
    /// The votes of this term's election, after it has timed out. Late ones may still decide it.
    overdue_votes: Option<BTreeMap<NodeId, bool>>,
    pace: pace::Pace,
    uncertain_tail: Option<lost_entries::UncertainTail>,
    contradiction: Option<(NodeId, Index)>,
    leading: Option<Leading>,
    preference: preference::Preference,
    /// The newest snapshot on this node's disk.
    snapshot: Option<LogPosition>,
    receiving: Option<Receiving>,
    /// The hashes of the state at the newest checkpoints.
    checkpoints: VecDeque<(Index, StateHash)>,
    effects: VecDeque<Effect>,
    #[doc(hidden)]
    pub points: Points,
    /// The time of the current step.
    now: Time,
}

/// What a node starts from.
#[derive(Clone, Debug)]
pub struct RaftStart {
    /// The node's id.
    pub id: NodeId,
    /// The members, as of the newest durable snapshot.
    pub membership: Membership,
    /// Election and heartbeat periods.
    pub timing: Timing,
    /// How much data the node keeps in flight.
    pub flow: FlowControl,
    /// See [`Config::snapshot_rate`](crate::config::Config::snapshot_rate).
    pub snapshot_rate: u64,
    /// The seed of the node's random numbers.
    pub seed: u64,
    /// The term, vote and commit index that were on the disk.
    pub hard_state: HardState,
    /// Where the durable log begins.
    pub start: LogPosition,
    /// The durable log.
    pub entries: Vec<Entry>,
    /// The newest durable snapshot.
    pub snapshot: Option<LogPosition>,
    /// The node votes for nobody before this time, because it may have promised so before it restarted.
    pub no_vote_until: Time,
}

impl Raft {
    /// A follower without a vote; see [`grant_vote_right`](Self::grant_vote_right).
    #[must_use]
    pub fn new(start: RaftStart, now: Time) -> Self {
        let mut hard_state = start.hard_state;
        let log = Log::new(start.start, start.entries);
        let covered = start.snapshot.map_or(Index(0), |at| at.index).max(log.start().index);
        hard_state.commit = hard_state.commit.clamp(covered, log.last().index.max(covered));

        let mut raft = Self {
            id: start.id,
            membership: start.membership,
            membership_at: Index(0),
            known: true,
            applied: start.snapshot.map_or(Index(0), |at| at.index),
            is_applied_reported: false,
            timing: start.timing,
            flow: start.flow,
            snapshot_rate: start.snapshot_rate,
            points: Points::new(start.seed),
            draws: Rng::new(start.seed, start.id.0),
            durability: Durability::new(hard_state, log.last().index),
            hard_state,
            log,
            role: Role::Follower,
            leader: None,
            has_vote: false,
            election_at: Time::FAR,
            leader_heard_at: None,
            no_vote_until: start.no_vote_until,
            verified: Index(0),
            votes: BTreeMap::new(),
            overdue_votes: None,
            pace: pace::Pace::default(),
            uncertain_tail: None,
            contradiction: None,
            leading: None,
            preference: preference::Preference::new(),
            snapshot: start.snapshot,
            receiving: None,
            checkpoints: VecDeque::new(),
            effects: VecDeque::new(),
            now,
        };

        // A snapshot that was saved just before a crash may be newer than the durable start of the log.
        if let Some(at) = start.snapshot
            && !raft.log.holds(at)
            && at.index > raft.log.start().index
        {
            mark::reach(CodePath::StartBehindSnapshot);
            raft.restart_log(at);
            // The snapshot's term may even be newer than the hard state's. The snapshot covers committed entries, so that term
            // has begun; and this node has promised nothing in it, or the term would be durable.
            if at.term > raft.hard_state.term {
                mark::reach(CodePath::StartInSnapshotTerm);
                raft.hard_state.term = at.term;
                raft.hard_state.vote = None;
            }
        }

        raft
    }

    /// The next effect, until there is none.
    #[inline]
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Sets the time of the step that begins. Time in which this node did not run is not counted against its disk and its
    /// peers.
    pub fn begin_step(&mut self, now: Time) {
        let late = now.since(self.next_deadline().max(self.now));
        self.now = now.max(self.now);
        if late <= self.timing.heartbeat {
            return;
        }

        mark::reach(CodePath::GapForgiven);
        self.durability.extend_deadline(late);
        if let Some(leading) = &mut self.leading {
            mark::reach(CodePath::GapForgivenLeader);
            for progress in leading.progress.values_mut() {
                progress.active_at = progress.active_at + late;
            }
        }

        // Messages that arrived during the pause are still queued: the leader's heartbeat may be among them.
        self.election_at = self.election_at.max(now + self.timing.heartbeat);
    }

    /// When the node must act even if no input arrives.
    #[must_use]
    pub fn next_deadline(&self) -> Time {
        match &self.leading {
            Some(leading) => leading.heartbeat_at.min(leading.chunks.due()).min(leading.reads.pause_end()),
            None => self.election_at,
        }
    }

    /// Does what is due.
    pub fn deadline(&mut self) {
        match &self.leading {
            Some(leading) if self.now >= leading.heartbeat_at => self.heartbeat_due(),
            Some(leading) if self.now >= leading.chunks.due() => self.read_chunks(),
            None if self.now >= self.election_at => self.election_due(),
            Some(_) | None => {}
        }
    }

    /// Handles a message of another node, even if this node's membership does not name it: either side may know a newer
    /// membership. `term` is the sender's.
    pub fn receive(&mut self, from: NodeId, term: Term, message: Message) {
        if from == self.id || self.contradiction.is_some() {
            return;
        }
        if matches!(message, Message::PreVote { .. }) && self.ignores_pre_votes() {
            return;
        }

        if term > self.hard_state.term {
            // A node with a working leader ignores a vote request that this leader did not ask for, whatever its term: a
            // leader that a majority has confirmed stays in office for an election timeout.
            if is_unasked(&message) && self.is_led() {
                return;
            }
            self.become_follower(term, None, StepDown::HigherTerm);
        } else if term < self.hard_state.term {
            self.answer_stale(from, message);
            return;
        }

        if is_unasked(&message) && self.is_promised() && self.hard_state.vote != Some(from) {
            mark::reach(CodePath::LeaseKept);
            return;
        }

        // Only the leader of a term sends these, so a leader ignores them in its own term.
        let of_leader = matches!(
            message,
            Message::Append { .. } | Message::Heartbeat { .. } | Message::SnapshotChunk { .. }
        );
        if of_leader && self.role == Role::Leader {
            return;
        }

        match message {
            Message::PreVote { next_term, last } => self.pre_vote_asked(from, next_term, last),
            Message::PreVoteReply { next_term, granted, commit } => {
                self.hear_commit(commit);
                self.pre_vote_answered(from, next_term, granted);
            }
            Message::Vote { last, .. } => self.vote_asked(from, last),
            Message::TimeoutNow => self.timeout_now_heard(from),
            Message::VoteReply { granted, commit } => {
                self.hear_commit(commit);
                self.vote_answered(from, granted);
            }
            Message::Append { previous, entries, commit } => {
                self.append_asked(from, previous, entries, commit);
            }
            Message::Appended { index } => self.append_answered(from, index),
            Message::AppendRefused { previous, hint } => self.append_refused(from, previous, hint),
            Message::Heartbeat { commit, position, checkpoint, judged, lease } => {
                self.heartbeat_heard(from, commit, position, (checkpoint, judged), lease);
            }
            Message::HeartbeatReply { position, verified, state, lease } => {
                if let Some(asked) = lease {
                    self.lease_promised(from, asked);
                }
                self.heartbeat_answered(from, position, verified);
                if let Some(state) = state {
                    self.agreement_answered(from, state);
                }
            }
            Message::SnapshotChunk { at, number, data, last } => {
                self.chunk_heard(from, at, number, data, last);
            }
            Message::SnapshotReply { index, next, installed } => {
                self.chunk_answered(from, index, next, installed);
            }
        }
    }

    /// Answers a message of an older term, so that its sender learns the newer term. Answers are not answered.
    fn answer_stale(&mut self, from: NodeId, message: Message) {
        match message {
            Message::PreVote { next_term, .. } => {
                mark::reach(CodePath::StalePreVote);
                let commit = self.committed();
                self.send(from, Message::PreVoteReply { next_term, granted: false, commit });
            }
            Message::Vote { .. } => {
                mark::reach(CodePath::StaleVote);
                let commit = self.committed();
                self.send(from, Message::VoteReply { granted: false, commit });
            }
            Message::Append { previous, .. } => {
                mark::reach(CodePath::StaleAppend);
                let hint = LogPosition::default();
                self.send(from, Message::AppendRefused { previous: previous.index, hint });
            }
            Message::Heartbeat { .. } | Message::SnapshotChunk { .. } => {
                mark::reach(CodePath::StaleHeartbeat);
                let verified = Index(0);
                self.send(from, Message::HeartbeatReply { position: 0, verified, state: None, lease: None });
            }
            Message::TimeoutNow
            | Message::PreVoteReply { .. }
            | Message::VoteReply { .. }
            | Message::Appended { .. }
            | Message::AppendRefused { .. }
            | Message::HeartbeatReply { .. }
            | Message::SnapshotReply { .. } => mark::reach(CodePath::StaleAnswer),
        }
    }

    /// Adds an entry to a leader's log. The entry is committed when a majority holds it durably.
    ///
    /// # Errors
    /// `NotLeader`, `HandingOver`, or `Full` while too much is uncommitted.
    pub fn propose(&mut self, data: Bytes) -> Result<Index, ProposeError> {
        let term = self.hard_state.term;
        let Some(leading) = &mut self.leading else { return Err(ProposeError::NotLeader) };
        if let Some(to) = leading.transfer.map(|transfer| transfer.to()) {
            return Err(ProposeError::HandingOver(to));
        }

        let bytes = leading.uncommitted_bytes;
        let full = bytes > 0 && bytes.saturating_add(data.len()) > self.flow.uncommitted_bytes;
        if full || self.points.should_fire(FaultPoint::ProposalRefused) {
            return Err(ProposeError::Full);
        }

        leading.uncommitted_bytes += data.len();
        let index = self.log.last().index.next();
        self.log.push(Entry { term, index, data });
        Ok(index)
    }

    /// The node may vote and be voted for from now on.
    pub fn grant_vote_right(&mut self) {
        if !self.has_vote {
            self.has_vote = true;
            self.reset_election_timer();
        }
    }

    /// The node may not vote from now on.
    pub fn withdraw_vote_right(&mut self) {
        let term = self.hard_state.term;
        self.has_vote = false;
        self.withdraw_votes();
        self.become_follower(term, None, StepDown::NoVote);
        self.election_at = Time::FAR;
    }

    /// See [`Fingerprint`].
    pub fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((self.hard_state, &self.log, self.role, self.leader, self.has_vote, self.verified));
        print.add((&self.votes, self.snapshot, &self.receiving, &self.checkpoints));
        print.add((&self.membership, self.membership_at, self.known, self.applied));
        print.add_time(self.election_at).add_time(self.leader_heard_at.unwrap_or(Time::FAR));
        print.add_time(self.no_vote_until.max(self.now));
        self.durability.fingerprint(print);
        self.preference.fingerprint(print);
        self.points.fingerprint(print);
        self.pace.fingerprint(self.now, print);
        if self.overdue_votes.is_some() || self.uncertain_tail.is_some() {
            print.add((&self.overdue_votes, &self.uncertain_tail));
        }

        if let Some(leading) = &self.leading {
            print.add((leading.first_of_term, leading.changes_until, leading.confirms));
            leading.reads.fingerprint(self.now, print);
            print.add((leading.sent_timeout_now, leading.given_up_on, &leading.agreement));
            print.add_time(leading.heartbeat_at);
            leading.chunks.fingerprint(self.now, print);
            for (peer, progress) in &leading.progress {
                print.add(peer);
                progress.fingerprint(print);
            }
        }
    }

    fn send(&mut self, to: NodeId, message: Message) {
        self.effects.push_back(Effect::Send(to, message));
    }

    fn trace(&mut self, event: TraceEvent) {
        self.effects.push_back(Effect::Trace(event));
    }

    /// All other voters.
    fn other_voters(&self) -> Vec<NodeId> {
        self.membership.all_voters().filter(|&voter| voter != self.id).collect()
    }

    /// All other members, voters and learners.
    fn peers(&self) -> Vec<NodeId> {
        self.membership.members().filter(|&member| member != self.id).collect()
    }

    /// The newest hard state, which may not be on the disk yet.
    #[must_use]
    #[inline]
    pub const fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// This node's term.
    #[must_use]
    #[inline]
    pub const fn term(&self) -> Term {
        self.hard_state.term
    }

    /// This node's role.
    #[must_use]
    #[inline]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// The leader of this node's term, as far as the node knows.
    #[must_use]
    #[inline]
    pub const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The commit index.
    #[must_use]
    #[inline]
    pub const fn commit(&self) -> Index {
        self.hard_state.commit
    }

    /// The first entry that is still in the log (may be last + 1).
    #[must_use]
    #[inline]
    pub const fn first_index(&self) -> Index {
        self.log.start().index.next()
    }

    /// The last entry.
    #[must_use]
    #[inline]
    pub fn last_index(&self) -> Index {
        self.log.last().index
    }

    /// The index up to which the log is on the disk.
    #[must_use]
    #[inline]
    pub const fn durable_index(&self) -> Index {
        self.durability.durable()
    }

    /// The index up to which everything is on the disk, in the log or in a snapshot.
    #[must_use]
    #[inline]
    pub fn held_index(&self) -> Index {
        self.snapshot.map_or(self.durable_index(), |at| at.index.max(self.durable_index()))
    }

    /// The size of the log, in bytes; see [`LogBytes`](crate::config::LogBytes).
    #[must_use]
    #[inline]
    pub const fn log_bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// One entry, unless it was compacted.
    #[must_use]
    #[inline]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.entry(index)
    }

    /// The term of an entry, or of the place just before the first.
    #[must_use]
    #[inline]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Whether the node may vote.
    #[must_use]
    #[inline]
    pub const fn has_vote(&self) -> bool {
        self.has_vote
    }

    /// The first entry of the term in which this node leads.
    #[must_use]
    #[inline]
    pub fn first_of_term(&self) -> Option<Index> {
        self.leading.as_ref().map(|leading| leading.first_of_term)
    }

    /// The last entry that a follower has acknowledged as durable. Only a leader knows it.
    #[must_use]
    #[inline]
    pub fn matched(&self, peer: NodeId) -> Option<Index> {
        self.leading.as_ref()?.progress.get(&peer).map(|progress| progress.matched)
    }

    /// What a leader knows of a follower.
    #[must_use]
    #[inline]
    pub fn progress(&self, peer: NodeId) -> Option<&Progress> {
        self.leading.as_ref()?.progress.get(&peer)
    }
}

/// Whether this is a vote request that the leader did not ask for.
const fn is_unasked(message: &Message) -> bool {
    matches!(message, Message::Vote { handed: false, .. })
}
