//! Linearizable reads that write nothing to the log.
//!
//! A leader numbers reads with positions that only grow in its term. It sends the highest position with its heartbeats
//! and keeps the highest that each voter has sent back; what a majority has reached is confirmed. An answer that is
//! repeated or late carries a position that is already covered, so it cannot confirm anything that came after it.
//!
//! A round costs every member a wake-up and two messages. Reads that nobody is blocked on can therefore be *paced*:
//! they wait briefly, so that many of them share one round.

use super::{Effect, ProposeError, Raft};
use crate::{
    fingerprint::Fingerprint,
    limits,
    mark::{self, CodePath},
    point::FaultPoint,
    types::{Index, NodeId, Time},
};
use std::collections::VecDeque;

/// The reads of one leadership.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    /// The highest position given to a read.
    given: u64,
    /// The highest position that must be sent without a pause.
    urgent: u64,
    /// Paced reads start no round before this time.
    paused_until: Time,
    /// The highest position sent.
    sent: u64,
    /// The highest position confirmed.
    confirmed: u64,
    waiting: VecDeque<Waiting>,
}

#[derive(Clone, Debug, Hash)]
struct Waiting {
    position: u64,
    token: u64,
    index: Index,
}

impl Reads {
    /// The position for the next round of heartbeats. It covers all reads so far, unless some of them need a round of their
    /// own.
    pub(crate) const fn send_round(&mut self) -> u64 {
        debug_assert!(
            self.confirmed <= self.sent && self.sent <= self.given,
            "a position is given, then sent, then confirmed"
        );

        if self.sent < self.given {
            self.sent += 1;
        }
        self.sent
    }

    /// Whether reads wait.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether reads wait for a round, and no earlier round is in flight.
    const fn wants_round(&self) -> bool {
        self.given > self.sent && self.confirmed == self.sent
    }

    /// Whether all reads that wait for the next round are paced.
    const fn are_paced(&self) -> bool {
        self.urgent <= self.sent
    }

    /// When the pause ends for which reads are waiting.
    pub(crate) const fn pause_end(&self) -> Time {
        if self.wants_round() && self.are_paced() { self.paused_until } else { Time::FAR }
    }

    pub(crate) fn fingerprint(&self, now: Time, print: &mut Fingerprint) {
        print.add((self.given, self.sent, self.confirmed, self.are_paced(), &self.waiting));
        print.add_time(self.paused_until.max(now));
    }
}

impl Raft {
    /// Starts a read. [`Effect::ReadConfirmed`] with this token follows when a majority has confirmed, after this call, that
    /// this node leads; otherwise `Deposed`.
    ///
    /// # Errors
    /// `NotLeader`, or `Full` while too many wait.
    pub fn read(&mut self, token: u64) -> Result<(), ProposeError> {
        self.read_paced(token)?;
        if let Some(leading) = &mut self.leading {
            leading.reads.urgent = leading.reads.given;
        }
        Ok(())
    }

    /// Like [`read`](Self::read), but may wait for up to a tenth of the heartbeat interval, so that frequent reads
    /// share their rounds. [`next_deadline`](Self::next_deadline) includes the end of that pause.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn read_paced(&mut self, token: u64) -> Result<(), ProposeError> {
        let commit = self.hard_state.commit;
        let Some(leading) = &mut self.leading else { return Err(ProposeError::NotLeader) };
        if leading.reads.waiting.len() >= limits::PENDING_READS {
            return Err(ProposeError::Full);
        }

        // Before its first entry is committed, a leader's commit index may be lower than that of an earlier leader's answers.
        let index = commit.max(leading.first_of_term);
        mark::reach_if(commit < leading.first_of_term, CodePath::ReadEarly);
        if self.lease_holds() {
            mark::reach(CodePath::LeaseRead);
            self.effects.push_back(Effect::ReadConfirmed { token, index });
            return Ok(());
        }

        let Some(leading) = &mut self.leading else { return Err(ProposeError::NotLeader) };
        let reads = &mut leading.reads;
        mark::reach_if(reads.given > reads.sent, CodePath::ReadShares);
        mark::reach_if(reads.confirmed < reads.sent, CodePath::ReadWaitsForRound);
        // Reads between two rounds share the next one.
        let shared = reads.given > reads.sent;
        let alone = shared && self.points.should_fire(FaultPoint::ReadAlone);
        if !shared || alone {
            reads.given += 1;
        }
        reads.waiting.push_back(Waiting { position: reads.given, token, index });
        Ok(())
    }

    /// Sends a round of heartbeats for the waiting reads. Only one round is in flight at a time; a lost one is repeated with
    /// the next heartbeat. Call it when the step's changes are complete.
    pub fn start_read_round(&mut self) {
        let Some(leading) = self.leading.as_mut().filter(|leading| leading.reads.wants_round()) else {
            return;
        };

        // Without peers, a round costs nothing.
        if leading.reads.are_paced() && !leading.progress.is_empty() {
            if self.now < leading.reads.paused_until {
                return mark::reach(CodePath::ReadPaced);
            }
            leading.reads.paused_until = self.now + self.timing.heartbeat / limits::PACED_BATCHES;
        }

        self.send_heartbeats();
        self.confirm_reads();
    }

    /// Confirms the reads whose positions a majority has reached.
    pub(crate) fn confirm_reads(&mut self) {
        let Some(leading) = &mut self.leading else { return };
        let sent = leading.reads.sent;
        let position = |node: NodeId| match leading.progress.get(&node) {
            Some(progress) => progress.position,
            None if node == self.id => sent,
            None => 0,
        };
        let reached = self.membership.reached(position);
        let reached = reached.min(leading.reads.sent);
        leading.reads.confirmed = leading.reads.confirmed.max(reached);

        while let Some(read) = leading.reads.waiting.front()
            && read.position <= leading.reads.confirmed
        {
            self.effects.push_back(Effect::ReadConfirmed { token: read.token, index: read.index });
            leading.reads.waiting.pop_front();
        }
    }
}
