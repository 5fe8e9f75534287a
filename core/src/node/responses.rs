//! Sends a response to a client, or to the follower that has forwarded the request.

use super::{Node, Refused, refuse::refused, waiting::Requester};
use crate::{
    contract::{Lane, NodeOutput, Output},
    level::V2_LEVEL,
    query::Response,
};
use quorate_proto::{
    v1::{self as pb, RefusalReason, client_reply, envelope},
    v2,
};

impl Node {
    /// Sends a response that was just read from the state, after the state and the leader complete its tail.
    pub(super) fn answer_from_state(&mut self, requester: Requester, mut response: Response) {
        response.extend_tail(|reply, tail| {
            self.state.add_tail(reply, tail);
            tail.progress = self.progress_in(reply);
            tail.measured = self.measured_in(reply);
            self.add_channel_ticks(tail);
        });
        self.respond(requester, response);
    }

    /// Sends a complete response.
    pub(super) fn respond(&mut self, requester: Requester, Response { reply, tail }: Response) {
        let Some(tail) = tail else { return self.answer(requester, reply) };

        match requester {
            Requester::Client(key) => {
                self.waiting.clients.remove(&key);
                self.outputs.push_back(NodeOutput::Reply { key, reply: Box::new(reply), tail });
            }
            Requester::Peer { node, id } if self.shares_v2_with(node) => {
                let mut answer = v2::ForwardReply::default();
                answer.id = id;
                answer.reply = Some(v2::Reply::new(reply, *tail));
                self.send_v2(node, v2::envelope::Body::ForwardReply(answer));
            }
            // Below this level, a tail has only the progress of subtasks, which the reply says in words as
            // well.
            Requester::Peer { .. } if self.state.feature_level() < V2_LEVEL && tail.catalog.is_none() => {
                self.answer(requester, reply);
            }
            Requester::Peer { .. } => {
                // Its client would take the missing tail for a fact, and might apply the job without it.
                let refusal = self.unavailable("the master that was asked cannot pass the whole answer on");
                self.refuse_unproposed(requester, refusal.into());
            }
        }
    }

    /// Refuses a request that this node has neither proposed nor forwarded.
    pub(super) fn refuse_unproposed(&mut self, requester: Requester, Refused { refusal, reason }: Refused) {
        match (reason, refusal.code()) {
            (RefusalReason::Unspecified, pb::RefusalCode::Unavailable) => {
                self.answer_with(requester, refused(refusal), RefusalReason::NotProposed);
            }
            (RefusalReason::Unspecified, _) => self.answer(requester, refused(refusal)),
            _ => self.answer_with(requester, refused(refusal), reason),
        }
    }

    /// Sends a response that has no tail.
    pub(super) fn answer(&mut self, requester: Requester, reply: pb::ClientReply) {
        if matches!(&reply.body, Some(client_reply::Body::Refusal(refusal)) if self.is_premature(refusal)) {
            let refusal = self.unavailable("the cluster is still starting, or completing an upgrade");
            return self.answer_with(requester, refused(refusal), RefusalReason::Unspecified);
        }

        let reason = self.reason_in_state(&reply);
        self.answer_with(requester, reply, reason);
    }

    pub(super) fn answer_with(
        &mut self,
        requester: Requester,
        reply: pb::ClientReply,
        reason: RefusalReason,
    ) {
        let has_reason = reason != RefusalReason::Unspecified;

        match requester {
            Requester::Client(key) => {
                if has_reason {
                    self.outputs.note_reason(key, reason);
                }
                self.waiting.clients.remove(&key);
                self.outputs.push_back(Output::Reply { key, reply: Box::new(reply) });
            }
            Requester::Peer { node, id } => {
                let reply = Some(reply);
                let body = if has_reason && self.shares_reasons_with(node) {
                    envelope::Body::ForwardRefusal(pb::ForwardRefusal { id, reply, reason: reason.into() })
                } else {
                    envelope::Body::ForwardReply(pb::ForwardReply { id, reply })
                };
                self.send(node, Lane::Data, body);
            }
        }
    }
}
