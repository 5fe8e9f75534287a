//! The refusals of a node that cannot do what it is asked.

use super::{Node, requests::refusal};
use crate::{
    mark::{self, Mark},
    raft::ProposeError,
};
use quorate_proto::v1 as pb;

/// Whether a request was refused only for now, and before it reached a log: then a change without a request id may be sent again.
/// Refusals travel between programs of different versions, which share nothing but these texts.
#[must_use]
pub fn was_not_proposed(refusal: &pb::Refusal) -> bool {
    ["this node does not lead", "this node has just been elected", "leadership is being handed"]
        .iter()
        .any(|text| refusal.message.starts_with(text))
}

impl Node {
    pub(super) fn unavailable(&self, why: &str) -> pb::Refusal {
        let leader = self.raft.leader().filter(|&leader| leader != self.config.node);
        let hint = match (leader, &self.alarm) {
            (_, Some(alarm)) => format!("{why}: {alarm}"),
            (Some(leader), None) => format!("{why}; node {leader} leads in term {}", self.raft.term()),
            (None, None) => {
                let waits = self.identity.waits_for().or_else(|| self.lacks_majority());
                let waits = waits.map_or_else(String::new, |waits| format!("; it {waits}"));
                format!("{why}; no leader is known in term {}{waits}", self.raft.term())
            }
        };
        pb::Refusal {
            code: pb::RefusalCode::Unavailable.into(),
            message: hint,
            leader: leader.map_or(0, |leader| leader.0),
        }
    }

    pub(super) fn not_taken(&self, error: ProposeError) -> pb::Refusal {
        match error {
            ProposeError::NotLeader => self.unavailable("this node does not lead"),
            ProposeError::Full => {
                mark::hit(Mark::ProposalNotTaken);
                refusal(pb::RefusalCode::Exhausted, "too much waits to be committed; try again later")
            }
            ProposeError::HandingOver(to) => {
                self.unavailable(&format!("leadership is being handed to node {to}"))
            }
            ProposeError::ChangePending => self.unavailable("another change of the members is under way"),
        }
    }
}
