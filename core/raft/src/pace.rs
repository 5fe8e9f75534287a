//! Adapts elections to slow disks and slow links.
//!
//! Heartbeats never wait for a disk, so the configured timeouts detect a failed leader however slow the disks
//! are. An election does wait: for the candidate's write, and then for each voter's. These rules let one
//! election finish before the next one begins:
//!
//! * While a node writes a new term or a vote, it neither starts a pre-vote nor answers one.
//! * After that write, and after a lost election, it backs off by an *allowance*, which follows from its own
//!   recent writes. On a fast disk the allowance is zero.
//! * A node that grants a pre-vote lets that candidate go first, so that votes rarely split.
//! * A candidate still counts votes that arrive after its timeout (`election.rs`).
//!
//! A leader with a slow disk steps down only if the other voters are much faster, or if its disk hangs.
//!
//! Safety depends on none of this. In particular, a leader lease always has the configured length.

use super::{Raft, Role};
use crate::{
    entry::LogPosition,
    fingerprint::Fingerprint,
    limits::{DISK_ALLOWANCE, FASTER_PEERS},
    mark::{self, CodePath},
    types::{Index, NodeId, Term, Time},
};
use core::{cmp::Reverse, time::Duration};

/// The longest of some recent durations. It fades with new samples, so an idle cluster keeps what it knows.
#[derive(Clone, Copy, Debug, Default)]
struct Peak(Duration);

impl Peak {
    fn raise(&mut self, sample: Duration) {
        self.0 = self.0.max(sample.min(DISK_ALLOWANCE / 2));
    }

    fn fade(&mut self) {
        self.0 -= self.0 / 16;
    }
}

/// What a node has learned about its own disk, and how it currently backs off.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pace {
    /// See [`Raft::keep_fixed_timeouts`].
    pub(crate) is_fixed: bool,
    writes: Peak,
    faded_at: Time,
    /// The node answers no pre-vote before this time, because the winner's first heartbeat may be under way.
    quiet_until: Time,
    /// The term in which the node has let another candidate go first, since it last heard a leader.
    pub(crate) yielded_in: Option<Term>,
}

impl Pace {
    pub(crate) fn fingerprint(&self, now: Time, print: &mut Fingerprint) {
        if !self.is_fixed {
            print.add((self.writes.0, self.yielded_in)).add_time(self.quiet_until.max(now));
        }
    }
}

/// How long a quorum that excludes the leader takes to store an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerLatency {
    peak: Peak,
    /// The entry that is being timed, and since when.
    timed: Option<(Index, Time)>,
}

impl PeerLatency {
    /// A new leader assumes that the other disks are like its own.
    pub(crate) const fn like(own: &Pace) -> Self {
        Self { peak: own.writes, timed: None }
    }
}

impl Raft {
    /// Makes this node behave like version 0.4.0, whose recorded tapes must still replay.
    #[doc(hidden)]
    pub fn keep_fixed_timeouts(&mut self) {
        self.pace.is_fixed = true;
    }

    /// The extra time that a peer gets for a write: it may have to finish another one first.
    #[doc(hidden)]
    #[inline]
    pub fn allowance(&self) -> Duration {
        let Peak(write) = self.pace.writes;
        if write > self.timing.heartbeat { write * 2 } else { Duration::ZERO }
    }

    /// Notes how long the oldest write has taken.
    pub(crate) fn measure_write(&mut self) {
        if self.pace.is_fixed {
            return;
        }

        // Many writes can complete together, which says no more about the disk than one does.
        if self.now.since(self.pace.faded_at) >= self.timing.heartbeat {
            self.pace.faded_at = self.now;
            self.pace.writes.fade();
        }
        self.pace.writes.raise(self.oldest_write());
    }

    /// Whether an election is waiting for this node's disk.
    pub(crate) fn is_writing_ballot(&self) -> bool {
        !self.pace.is_fixed && !self.is_ballot_durable()
    }

    pub(crate) fn ignores_pre_votes(&self) -> bool {
        let awaits_slow_votes = self.role == Role::Candidate && !self.allowance().is_zero();
        awaits_slow_votes || self.is_writing_ballot() || self.now < self.pace.quiet_until
    }

    /// Gives the other nodes time to complete an election, if this node's disk is slow.
    pub(crate) fn back_off(&mut self) {
        let allowance = self.allowance();
        if self.leader.is_none() && self.has_vote && !allowance.is_zero() {
            mark::reach(CodePath::ElectionBackOff);
            self.reset_election_timer();
            self.election_at = self.election_at + allowance;
            self.pace.quiet_until = self.now + allowance.min(self.timing.election_min);
        }
    }

    /// Lets a candidate go first that this node has just granted a pre-vote. Of two that ask each other, the
    /// one with the newer log goes first, or else the one with the lower id.
    pub(crate) fn yield_to(&mut self, candidate: NodeId, last: LogPosition) {
        let is_rival = self.role == Role::PreCandidate;
        let goes_first = is_rival && (self.log.last(), Reverse(self.id)) > (last, Reverse(candidate));
        // Only once, because a candidate that receives nothing keeps asking.
        if self.pace.is_fixed || goes_first || self.pace.yielded_in == Some(self.term()) {
            return;
        }

        self.pace.yielded_in = Some(self.term());
        self.election_at = self.election_at.max(self.now + self.timing.election_min + self.allowance());
        if is_rival {
            mark::reach(CodePath::PreCandidateYields);
            self.role = Role::Follower;
        }
    }

    /// Samples the latency of a leader's peers. This runs with each heartbeat, so proposals pay nothing for it.
    pub(crate) fn measure_peers(&mut self) {
        let stored = Index(self.membership.reached(|node| self.matched(node).map_or(0, |index| index.0)));
        let last = self.log.last().index;
        let is_writing = self.durability.is_writing();
        let Some(latency) = self.leading.as_mut().map(|leading| &mut leading.peer_latency) else { return };

        match latency.timed {
            // The entry may be a heartbeat older than its sample.
            Some((index, since)) if stored < index => {
                latency.peak.raise(self.now.since(since) + self.timing.heartbeat);
            }
            timed => {
                if timed.is_some() || is_writing {
                    latency.peak.fade();
                }
                latency.timed = (stored < last).then_some((last, self.now));
            }
        }
    }

    /// Whether the cluster would be better off with another leader, because of this one's disk.
    pub(crate) fn is_too_slow_to_lead(&self) -> bool {
        let Some(leading) = &self.leading else { return false };
        let write = self.oldest_write();
        let are_peers_faster = write > leading.peer_latency.peak.0 * FASTER_PEERS;
        // Voters that this leader cannot reach may form a quorum with those that follow it.
        let hangs = write > self.timing.disk_stall + DISK_ALLOWANCE;

        mark::reach_if(
            write > self.timing.disk_stall && !self.pace.is_fixed && !are_peers_faster && !hangs,
            CodePath::SlowLeaderStays,
        );
        write > self.timing.disk_stall && (self.pace.is_fixed || are_peers_faster || hangs)
    }
}
