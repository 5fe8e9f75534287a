//! How a node follows elections and transfers of leadership, and how a leader announces commits.

use super::Node;
use crate::{
    lead::LeaderState,
    level::V2_LEVEL,
    limits::COMMIT_NEWS,
    raft::Raft,
    trace::ClusterEvent,
    types::{CallKey, Index, Term, Time},
};

/// The facts about leadership that outlast a term. [`LeaderState`] has those that end with it.
#[derive(Clone, Debug)]
pub(super) struct Leadership {
    /// The node has not found out yet whether it has started as the sole voter.
    may_be_sole_voter: bool,
    /// Above the keys of all earlier terms, so that a late response cannot complete a new call.
    next_call: CallKey,
    /// This leader has begun a transfer, and has not given it up.
    is_transferring: bool,
    commit_news: Option<CommitNews>,
}

/// Followers learn the commit index from the next append or heartbeat, but their watchers should not have to
/// wait for a heartbeat.
#[derive(Clone, Copy, Debug)]
struct CommitNews {
    due: Time,
    /// The last index of the log at the commit. Any later append has carried the commit index already.
    last: Index,
}

impl Leadership {
    /// `level` is the highest feature level that the node supports.
    pub(super) const fn new(level: u32) -> Self {
        Self {
            // Tapes of lower levels must replay as they were recorded.
            may_be_sole_voter: level >= V2_LEVEL,
            next_call: CallKey(1),
            is_transferring: false,
            commit_news: None,
        }
    }

    /// Lets a node that starts as the sole voter skip its first election timeout.
    pub(super) fn hasten_sole_voter(&mut self, raft: &mut Raft) {
        if self.may_be_sole_voter {
            self.may_be_sole_voter = !raft.hasten_sole_voter();
        }
    }

    /// Called when the node is deposed. Returns whether a transfer was the cause.
    pub(super) fn end_transfer(&mut self) -> bool {
        core::mem::take(&mut self.is_transferring)
    }

    pub(super) fn next_deadline(&self) -> Time {
        self.commit_news.map_or(Time::FAR, |news| news.due)
    }
}

impl Node {
    /// Acts on an event that Raft reports, and passes it on to the driver.
    pub(super) fn raft_event(&mut self, event: ClusterEvent) {
        match event {
            ClusterEvent::PreVoteStarted { .. } => self.expect_leader(),
            ClusterEvent::LeaderElected { term } => {
                self.elected(term);
                self.leader_changed();
                self.expect_leader();
            }
            ClusterEvent::Following { .. } => {
                self.leader_changed();
                self.expect_leader();
            }
            ClusterEvent::TransferBegun { .. } => self.leadership.is_transferring = true,
            ClusterEvent::TransferGivenUp { to } => {
                self.leadership.is_transferring = false;
                self.transfer_given_up(to);
            }
            _ => {}
        }
        self.trace(event);
    }

    /// If there is no leader after an election timeout, the node asks its peers whether it was removed.
    fn expect_leader(&mut self) {
        self.peers.greet_by(self.now.time + self.config.timing.election_max);
    }

    fn elected(&mut self, term: Term) {
        let next_call = self.leadership.next_call;
        let mut lead = LeaderState::new(&self.config, term, self.now.time, self.state.time(), next_call);
        lead.founders = self.founders();
        self.lead = Some(lead);
        self.fail_earlier_proposals();
    }

    /// This node no longer leads: requests that wait for their entry or their confirmation fail.
    pub(super) fn deposed(&mut self) {
        if let Some(lead) = self.lead.take() {
            self.leadership.next_call = lead.call_base();
        }
        self.fail_leader_waits();
    }

    /// A call of etcd's API, or the end of a lease, is committed: a leader schedules telling its followers.
    pub(super) fn keys_changed(&mut self) {
        if self.lead.is_some() {
            self.leadership.commit_news =
                Some(CommitNews { due: self.now.time + COMMIT_NEWS, last: self.raft.last_index() });
        }
    }

    /// Sends the commit index to all members, if that is due and no append has carried it meanwhile.
    pub(super) fn commit_news_due(&mut self) {
        let due = self.leadership.commit_news.take_if(|news| news.due <= self.now.time);
        if due.is_some_and(|news| news.last == self.raft.last_index()) {
            for peer in self.addresses().into_keys() {
                self.raft.tell_commit(peer);
            }
        }
    }
}
