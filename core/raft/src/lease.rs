//! Leader leases: a leader answers reads without asking the others, while no other node can lead (Ongaro's dissertation,
//! section 6.4.1).
//!
//! With each heartbeat, a leader may ask for a promise: a follower that answers votes for nobody, itself included, for the
//! shortest election timeout by its own clock. Counted from when a majority was asked, no other node can lead for that time,
//! less the possible drift between two clocks. Four things could break the promise, and are handled:
//!
//! * A higher term or a reset connection does not end the promise.
//! * A node that restarts keeps what it may have promised before.
//! * A node that its leader tells to stand for election may do so, and the others may vote for it. From then on, the old leader
//!   uses no lease for the rest of its term, because the message may arrive late.
//! * A data directory that replaces another one has promised nothing: the leader drops the old promise (`forget_peers`).

use super::Raft;
use crate::{
    mark::{self, CodePath},
    types::{NodeId, Time},
};
use core::time::Duration;

const MILLION: u32 = 1_000_000;

impl Raft {
    /// Whether this leader may answer a read now without asking the others.
    pub(crate) fn lease_holds(&self) -> bool {
        let (Some(leading), Some(drift)) = (&self.leading, self.timing.read_lease_drift_ppm) else {
            return false;
        };
        let told = leading.sent_timeout_now;
        if told || self.hard_state.commit < leading.first_of_term {
            return false;
        }

        let asked = |node: NodeId| match leading.progress.get(&node) {
            Some(peer) => peer.promised_at.map_or(0, |at| at.0),
            None if node == self.id => self.now.0,
            None => 0,
        };

        let asked = self.membership.reached(asked);
        let holds = asked > 0 && self.now.since(Time(asked)) < self.lease(drift);
        mark::reach_if(asked > 0 && !holds, CodePath::LeaseOver);
        holds
    }

    /// The length of a lease by the leader's clock, which may be slower than all others.
    fn lease(&self, drift_ppm: u32) -> Duration {
        self.timing.election_min / MILLION * MILLION.saturating_sub(drift_ppm)
    }

    /// The leader's clock, which a heartbeat carries and a follower returns with its promise; `None` without leases.
    pub(crate) fn lease_asked(&self) -> Option<Time> {
        self.timing.read_lease_drift_ppm.map(|_| self.now)
    }

    /// Promises this term's leader to vote for nobody for the shortest election timeout.
    pub(crate) fn promise_no_vote(&mut self) {
        mark::reach(CodePath::LeasePromised);
        self.no_vote_until = self.no_vote_until.max(self.now + self.timing.election_min);
    }

    /// Whether this node has promised to vote for nobody.
    pub(crate) fn is_promised(&self) -> bool {
        self.now < self.no_vote_until
    }

    /// Records a follower's promise, given in answer to a heartbeat that was sent at `asked`.
    pub(crate) fn lease_promised(&mut self, from: NodeId, asked: Time) {
        let now = self.now;
        if let Some(progress) = self.leading.as_mut().and_then(|leading| leading.progress.get_mut(&from)) {
            progress.promised_at = progress.promised_at.max(Some(asked.min(now)));
        }
    }
}
