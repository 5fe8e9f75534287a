//! What a leader has sent to each of its peers, and what it has counted for them.

use quorate_core::types::{Index, NodeId, Time};

/// One peer of a leader.
#[derive(Clone, Copy, Default)]
pub(super) struct Follower {
    /// The index that the leader assumed it to have, as of the last check.
    pub(super) counted: Option<Index>,
    /// When it was last sent entries or lacked none; and whether it was a part of a snapshot.
    pub(super) fed: Option<(Time, bool)>,
    /// Since when it has answered heartbeats without being sent entries.
    pub(super) beats_since: Option<Time>,
    /// The end of the snapshot that it was to get, as of the last check.
    pub(super) snapshot: Option<Index>,
}

/// The peers of a leader. They are few and every step goes through them, for which a list is faster than a map.
#[derive(Default)]
pub(super) struct Followers(Vec<(NodeId, Follower)>);

impl Followers {
    /// A peer, which is added if it is new.
    pub(super) fn of(&mut self, peer: NodeId) -> &mut Follower {
        let place = self.0.iter().position(|(known, _)| *known == peer).unwrap_or_else(|| {
            self.0.push((peer, Follower::default()));
            self.0.len() - 1
        });
        &mut self.0[place].1
    }

    /// Forgets all peers but these.
    pub(super) fn retain(&mut self, keeps: impl Fn(NodeId) -> bool) {
        self.0.retain(|(peer, _)| keeps(*peer));
    }
}
