//! The refusals of a node that cannot do what it is asked, and their reasons.

use super::{Node, compat::reason_in_text};
use crate::{
    key_error::KeyError,
    level::SAFEGUARDS_LEVEL,
    mark::{self, CodePath},
    raft::ProposeError,
    types::{NodeId, RequestKey},
};
use quorate_proto::v1::{self as pb, RefusalCode, RefusalReason, client_reply::Body};

/// A refusal with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// What the client is told.
    pub refusal: pb::Refusal,
    /// The typed reason, for programs to act on.
    pub reason: RefusalReason,
}

impl Refused {
    /// The refusal of a request that may be accepted a moment later.
    #[must_use]
    pub fn busy(message: impl Into<String>) -> Self {
        Self { refusal: refusal(RefusalCode::Exhausted, message), reason: RefusalReason::Busy }
    }
}

impl From<pb::Refusal> for Refused {
    fn from(refusal: pb::Refusal) -> Self {
        Self { refusal, reason: RefusalReason::Unspecified }
    }
}

impl From<KeyError> for Refused {
    fn from(error: KeyError) -> Self {
        pb::Refusal::from(error).into()
    }
}

/// A refusal that names no leader.
pub(super) fn refusal(code: RefusalCode, message: impl Into<String>) -> pb::Refusal {
    pb::Refusal { code: code.into(), message: message.into(), leader: 0 }
}

/// The reply that carries a refusal.
pub(super) fn refused(refusal: pb::Refusal) -> pb::ClientReply {
    pb::ClientReply { index: 0, body: Some(Body::Refusal(refusal)) }
}

/// Whether the text of a refusal says that its request has reached no log. Prefer [`Node::refusal_reason`].
#[must_use]
pub fn was_not_proposed(refusal: &pb::Refusal) -> bool {
    reason_in_text(refusal) == RefusalReason::NotProposed
}

impl Node {
    /// The reason of the refusal that the last step has answered this request with.
    #[must_use]
    pub fn refusal_reason(&self, key: RequestKey) -> RefusalReason {
        self.outputs.reason(key)
    }

    /// Whether both this program and a peer's know [`pb::ForwardRefusal`].
    pub(super) fn shares_reasons_with(&self, peer: NodeId) -> bool {
        self.peers.level(peer).is_some_and(|level| self.config.level.min(level) >= SAFEGUARDS_LEVEL)
    }

    /// The reason of a refusal that follows from the state, before or after the entry of its request.
    pub(super) fn reason_in_state(&self, reply: &pb::ClientReply) -> RefusalReason {
        match &reply.body {
            Some(Body::Refusal(refusal))
                if refusal.code() == RefusalCode::Exhausted
                    && self.state.out_of_space().as_ref() == Some(refusal) =>
            {
                RefusalReason::NoSpace
            }
            _ => RefusalReason::Unspecified,
        }
    }

    /// An UNAVAILABLE refusal. It adds this node's alarm, the known leader, or what the node waits for.
    pub(super) fn unavailable(&self, why: &str) -> pb::Refusal {
        let leader = self.raft.leader().filter(|&leader| leader != self.config.node);
        let hint = match (leader, self.health.alarm()) {
            (_, Some(alarm)) => format!("{why}: {alarm}"),
            (Some(leader), None) => format!("{why}; node {leader} leads in term {}", self.raft.term()),
            (None, None) => {
                let waits = self.identity.waits_for().or_else(|| self.lacks_majority());
                let waits = waits.map_or_else(String::new, |waits| format!("; it {waits}"));
                format!("{why}; no leader is known in term {}{waits}", self.raft.term())
            }
        };

        pb::Refusal {
            code: RefusalCode::Unavailable.into(),
            message: hint,
            leader: leader.map_or(0, |leader| leader.0),
        }
    }

    /// The refusal of a proposal or a read that Raft has not accepted.
    pub(super) fn not_taken(&self, error: ProposeError) -> Refused {
        let why = match error {
            ProposeError::Full => {
                mark::reach(CodePath::ProposalNotTaken);
                return Refused::busy("too much waits to be committed; try again later");
            }
            ProposeError::NotLeader => "this node does not lead",
            ProposeError::HandingOver(to) => &format!("leadership is being handed to node {to}"),
            ProposeError::ChangePending => "another change of the members is under way",
        };
        self.unavailable(why).into()
    }
}
