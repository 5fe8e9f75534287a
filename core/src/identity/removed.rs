//! A data directory whose master was removed or replaced learns that from its peers.
//!
//! Nobody sends it the log any more, so it would wait for a leader forever, and answer reads from an outdated state. The
//! members record which directories were given up, and none of these ever comes back: so it is enough that one peer has applied
//! the change and says so in a handshake. Earlier votes of the directory stay valid: nodes that still use the old membership
//! may need them.

use super::Identity;
use crate::{
    mark::{self, CodePath},
    types::{NodeId, StorageId},
};
use quorate_proto::v1::{self as pb, envelope::Body};

/// Whether these members have given up this data directory.
pub(super) fn gives_up(members: &pb::Membership, node: NodeId, storage: StorageId) -> bool {
    let former = members.former.iter().map(|it| (it.id, &it.given_up));
    let replaced = members.members.iter().map(|it| (it.id, &it.given_up));
    former.chain(replaced).any(|(id, given_up)| id == node.0 && given_up.contains(&storage.0))
}

impl Identity {
    /// Whether the master of this directory was removed or replaced.
    #[must_use]
    pub const fn is_removed(&self) -> bool {
        self.removed
    }

    /// Whether a peer's directory was that of a member, until it was removed or replaced.
    pub(crate) fn has_given_up(&self, peer: NodeId, storage: StorageId) -> bool {
        self.newest_members().is_some_and(|members| gives_up(members, peer, storage))
    }

    /// Why a directory that was given up serves nothing.
    #[must_use]
    pub fn removal(&self) -> Option<String> {
        self.removed.then(|| {
            format!(
                "node {} was removed from the cluster, or got another data directory: this one is given up and serves nothing; stop this \
                 master, and add it again with an empty directory if it is to come back",
                self.node
            )
        })
    }

    /// The answer to a peer whose directory was given up, if it asks for votes or greetings: it does not know that yet.
    #[must_use]
    pub fn farewell(&self, from: NodeId, storage: StorageId, body: &Body) -> Option<Body> {
        self.farewell_by(self.newest_members()?, (from, storage), body)
    }

    /// The same by these members. A master that was removed itself has applied newer ones than those that include it, and may be the
    /// only one that a peer which left with it still knows.
    pub(crate) fn farewell_by(
        &self,
        members: &pb::Membership,
        (from, storage): (NodeId, StorageId),
        body: &Body,
    ) -> Option<Body> {
        let asks = matches!(body, Body::PreVote(_) | Body::Hello(pb::Hello { ask: true, .. }));
        if !asks || !gives_up(members, from, storage) {
            return None;
        }

        mark::reach(CodePath::IdentityFarewell);
        Some(Body::Hello(pb::Hello { membership: Some(members.clone()), ..self.handshake(from, false) }))
    }
}
