//! Masters that run on although their directory was removed or replaced. Each must learn that, if any master can tell it.

use super::World;
use crate::{
    common::endpoint::Endpoint, machines::master::Master, metrics::situation::Situation,
    oracle::directories::is_given_up,
};
use quorate_core::{Node, types::NodeId};

impl World {
    /// A master that still serves clients although its directory was given up. One that nobody can tell is like a master that is
    /// cut off: it may answer stale reads, and must say that it waits for a majority.
    pub(super) fn unaware(&mut self) -> Option<String> {
        let members = self.member_history.members()?;

        for master in self.masters.iter().filter(|it| !it.outside) {
            let Some(node) = &master.node else { continue };
            if node.snapshot().is_err() || !is_given_up(members, master.id, master.storage) {
                continue;
            }

            let can_be_told =
                self.masters.iter().any(|peer| knows(node, peer.id) && self.can_tell(peer, master));
            if can_be_told || !node.waits_for_majority() {
                return Some(format!(
                    "node {} serves what it held when its directory was given up",
                    master.id
                ));
            }
            self.ledger.reach(Situation::RemovedCannotBeTold);
        }
        None
    }

    /// Whether a peer runs, is within reach, and knows of the removal or is bound to learn of it.
    fn can_tell(&self, peer: &Master, removed: &Master) -> bool {
        let Some(node) = peer.node.as_ref().filter(|_| peer.id != removed.id && peer.pauses == 0) else {
            return false;
        };
        let there = Endpoint::Master(peer.place);
        let here = Endpoint::Master(removed.place);

        let is_in_core = !peer.outside && self.is_member(usize::from(peer.place));
        let has_applied =
            node.state().members().is_some_and(|it| is_given_up(it, removed.id, removed.storage));
        (is_in_core || has_applied) && self.network.open(here, there) && self.network.open(there, here)
    }
}

/// Whether a node has the address of a peer.
fn knows(node: &Node, peer: NodeId) -> bool {
    match node.identity().newest_members() {
        Some(newest) => newest.members.iter().any(|it| it.id == peer.0),
        None => node.raft().membership().members().any(|it| it == peer),
    }
}
