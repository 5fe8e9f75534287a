//! Requests for a transfer of leadership, which are answered when there is a new leader.

use super::{
    Node, Refused,
    callers::Caller,
    question::Question,
    refuse::refusal,
    waiting::{Requester, WaitsFor},
    wire::Request,
};
use crate::{
    mark::{self, CodePath},
    raft::transfer::TransferError,
    types::NodeId,
};
use quorate_proto::v1::{self as pb, client_reply};

/// The answer that names the new leader. It has no index, because the new leader's state may be newer than this one.
pub(super) const fn leads(leader: NodeId) -> pb::ClientReply {
    let body = client_reply::Body::TransferLeader(pb::TransferLeaderReply { leader: leader.0 });
    pb::ClientReply { index: 0, body: Some(body) }
}

impl Node {
    /// Begins the transfer of leadership that a client asks for.
    pub(super) fn transfer_for(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: Request,
        ask: pb::TransferLeaderRequest,
    ) -> Result<(), Refused> {
        self.may_transfer(&caller, ask)?;

        // If this is a retry, and leadership has already moved to this node, it must not move again.
        let over = ask.to == 0 && ask.from != 0 && NodeId(ask.from) != self.config.node;
        mark::reach_if(over, CodePath::TransferOver);
        let to = if over { self.config.node.0 } else { ask.to };

        // No write is accepted during a transfer, so the retries of one client would stop the cluster.
        if self.raft.is_too_far_behind(NodeId(to)) {
            return Err(self.unavailable(&format!("node {to} has not caught up with the log")).into());
        }

        let to =
            self.raft.transfer(Some(NodeId(to)).filter(|to| to.0 != 0)).map_err(|error| match error {
                TransferError::NotLeader | TransferError::Silent(_) | TransferError::Nobody => {
                    self.unavailable(&error.to_string())
                }
                TransferError::Alone
                | TransferError::NoVote(_)
                | TransferError::NotEligible(_)
                | TransferError::Differs(_)
                | TransferError::UnderWay(_) => refusal(pb::RefusalCode::Precondition, error.to_string()),
            })?;

        // Nothing has to move, unless this node has been deposed without noticing. A quorum rules that out.
        if to == self.config.node {
            return self.read_for(requester, caller, Question::Request(request));
        }

        let token = self.waiting.token();
        self.waiting.transfers.insert(token, (to, requester));
        self.wait(WaitsFor::Transfer(token), requester);
        Ok(())
    }

    /// There is a new leader: the requests that waited for one are answered.
    pub(super) fn transferred(&mut self, leader: NodeId) {
        for (to, requester) in core::mem::take(&mut self.waiting.transfers).into_values() {
            let message = || format!("node {leader} leads, and not node {to}");
            let other = || client_reply::Body::Refusal(refusal(pb::RefusalCode::Precondition, message()));
            let reply = match to == leader {
                true => leads(leader),
                false => pb::ClientReply { index: 0, body: Some(other()) },
            };
            self.answer(requester, reply);
        }
    }

    /// Fails the waiting transfers, because the successor did not lead in time.
    pub(super) fn transfer_given_up(&mut self, to: NodeId) {
        for token in self.waiting.transfers.keys().copied().collect::<Vec<_>>() {
            self.fail(
                WaitsFor::Transfer(token),
                &format!("node {to} did not lead within an election timeout"),
            );
        }
    }
}
