//! Guards against disks that lose acknowledged entries (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", 2018).
//!
//! After a power loss, an unreadable end of the log is either a torn write, which nobody relied on, or
//! corruption of acknowledged entries. A node that cannot tell has an *uncertain tail*. It follows a leader as
//! usual, and the uncertainty ends when it has caught up. Until then it votes only for a candidate that must
//! have whatever was committed. Voters without a leader name the ends of their logs in their pre-votes, so a
//! cluster in which all tails are uncertain elects a leader as soon as all voters are running.
//!
//! If committed entries are lost all the same, a node that still has them notices that its leader contradicts
//! them, and stops following it.

use super::Raft;
use crate::{
    entry::LogPosition,
    types::{Index, NodeId, Term},
};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Hash)]
pub(crate) struct UncertainTail {
    /// No lost entry has a higher term.
    term: Term,
    /// Where the logs of the other nodes end, as they have said since.
    ends: BTreeMap<NodeId, LogPosition>,
}

impl Raft {
    /// Declares that the log may have lost acknowledged entries at its end. The term and the vote must be
    /// intact. Call this before the first message, and at every start until an entry of the node's current
    /// term has been written.
    pub fn distrust_tail(&mut self) {
        self.uncertain_tail = Some(UncertainTail { term: self.term(), ends: BTreeMap::new() });
    }

    /// The voters that this node must hear from before it votes, after [`distrust_tail`](Self::distrust_tail).
    pub fn awaited_voters(&self) -> impl Iterator<Item = NodeId> {
        self.uncertain_tail.iter().flat_map(|tail| {
            self.membership.all_voters().filter(|voter| *voter != self.id && !tail.ends.contains_key(voter))
        })
    }

    /// Notes where the log of a node ends that asks for a vote or a pre-vote.
    pub(crate) fn hear_log_end(&mut self, from: NodeId, last: LogPosition) {
        if let Some(tail) = &mut self.uncertain_tail {
            tail.ends.insert(from, last);
        }
    }

    /// Whether a log that ends at `last` has every committed entry that this node may have lost.
    pub(crate) fn covers_lost_entries(&self, last: LogPosition) -> bool {
        let Some(tail) = &self.uncertain_tail else { return true };
        let covers = |voter| voter == self.id || tail.ends.get(&voter).is_some_and(|end| last >= *end);

        last.term > tail.term || self.membership.all_voters().all(covers)
    }

    /// Called after an accepted append. A leader never appends before what it has counted, so this log has
    /// all of that. With an entry of the leader's term, it also has all that earlier leaders have committed.
    pub(crate) fn trust_tail_if_verified(&mut self) {
        if self.uncertain_tail.is_some() && self.log.term_at(self.verified) == Some(self.term()) {
            self.uncertain_tail = None;
        }
    }

    /// Whether a leader's log that holds this position lacks an entry that this node knows to be committed.
    pub(crate) fn contradicts_commit(&self, at: LogPosition) -> bool {
        // Of a compacted entry, only an upper bound of its term is known.
        at.index <= self.commit()
            && self.log.term_at(at.index).map_or(at.term > self.log.start().term, |term| term != at.term)
    }

    /// The leader whose log has contradicted a committed entry, and the index of that entry. The node has
    /// reported [`Effect::Disagrees`](crate::Effect::Disagrees), and ignores all messages.
    #[must_use]
    pub fn contradiction(&self) -> Option<(NodeId, Index)> {
        self.contradiction
    }
}
