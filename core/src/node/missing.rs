//! Names the masters that are missing when no leader can be elected.

use super::Node;
use crate::{identity::DirectoryStatus, raft::quorum::Decision, types::NodeId};

impl Node {
    /// Whether one of this node's [alarms](Self::alarms) says that it waits for a majority of the masters: to confirm its data
    /// directory, or to elect a leader.
    #[must_use]
    pub fn waits_for_majority(&self) -> bool {
        let is_unconfirmed = *self.identity.standing() == DirectoryStatus::Greeting;
        let is_alone = self.is_serving() && self.lacks_majority().is_some();

        is_unconfirmed || is_alone
    }

    /// The masters that are missing, if too few are reachable to elect a leader. `None`: there is a leader or may soon be one,
    /// or something else keeps this node from taking part.
    pub(super) fn lacks_majority(&self) -> Option<String> {
        if self.raft.leader().is_some() || *self.identity.standing() != DirectoryStatus::Member {
            return None;
        }

        let membership = self.raft.membership();
        let there = |node: &NodeId| *node == self.config.node || self.peers.level(*node).is_some();
        let (here, away): (Vec<_>, Vec<_>) = membership.all_voters().partition(there);
        if away.is_empty()
            || membership.decide(&here.iter().map(|node| (*node, true)).collect()) == Decision::Won
        {
            return None;
        }

        let away: Vec<_> = away.iter().map(ToString::to_string).collect();
        let all = here.len() + away.len();
        Some(format!(
            "waits until a majority of the {all} masters that vote is there; not heard of: nodes {}",
            away.join(", ")
        ))
    }
}
