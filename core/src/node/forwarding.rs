//! A follower forwards a request to the leader, once, and passes the answer on to its client.

use super::{
    Node, Refused,
    callers::Caller,
    compat::{Forward, reason_in_text},
    refuse::refused,
    repeats::Arrival,
    requests::is_unrepeatable,
    waiting::{Forwarded, Requester, WaitsFor},
};
use crate::{
    contract::Lane,
    mark::{self, CoverageMark},
    types::{NodeId, RequestKey, Term},
};
use quorate_proto::{
    v1::{self as pb, RefusalReason, client_reply, client_request::Body, envelope},
    v2,
};

/// A batch of puts has no request id, and does harm if it is applied twice.
const fn is_put_batch(request: &v2::AddedRequest) -> bool {
    matches!(request.body, Some(v2::added_request::Body::PutBatch(_)))
}

impl Node {
    /// The client whose request is forwarded, and the leader that gets it.
    fn forwarding_target(&self, requester: Requester) -> Result<(RequestKey, NodeId), Refused> {
        let leader = self.raft.leader();
        let (Requester::Client(key), Some(leader)) = (requester, leader) else {
            mark::hit_if(matches!(requester, Requester::Peer { .. }), CoverageMark::ForwardedTwice);
            mark::hit_if(matches!(requester, Requester::Client(_)), CoverageMark::LeaderUnknown);
            // A request is forwarded only once, and only to a known leader.
            return Err(self
                .unavailable("this node does not lead, and knows no leader that it could ask")
                .into());
        };
        Ok((key, leader))
    }

    /// A change over etcd's API has no id and cannot be retried, so it is not sent where it would probably be lost.
    fn require_connected_leader(&self) -> Result<(), pb::Refusal> {
        if self.raft.has_lost_leader() {
            return Err(
                self.unavailable("this node does not lead, and has lost its connection to the leader")
            );
        }
        Ok(())
    }

    /// Notes that a client's request goes to the leader, and returns its id.
    fn note_forwarded(
        &mut self,
        key: RequestKey,
        leader: NodeId,
        opens_session: bool,
        is_unrepeatable: bool,
    ) -> u64 {
        let id = self.waiting.token();
        self.waiting
            .forwarded
            .insert(id, Forwarded { leader, key: Some(key), opens_session, is_unrepeatable });
        self.wait(WaitsFor::Forwarded(id), Requester::Client(key));
        id
    }

    /// Sends a client's request on to the leader.
    pub(super) fn forward(
        &mut self,
        requester: Requester,
        caller: &Caller,
        request: pb::ClientRequest,
    ) -> Result<(), Refused> {
        let (key, leader) = self.forwarding_target(requester)?;
        if matches!(request.body, Some(Body::Keys(_))) {
            self.require_connected_leader()?;
        }

        let opens_session = matches!(request.body, Some(Body::OpenSession(_)));
        let is_unrepeatable = matches!(&request.body, Some(Body::Keys(call)) if is_unrepeatable(call));
        let id = self.note_forwarded(key, leader, opens_session, is_unrepeatable);
        let body = envelope::Body::Forward(pb::ForwardRequest {
            id,
            request: Some(request),
            caller: caller.0.as_deref().cloned(),
        });
        self.send(leader, Lane::Data, body);
        Ok(())
    }

    /// Like [`forward`](Self::forward), for a request of `quorate.v2`.
    pub(super) fn forward_added(
        &mut self,
        requester: Requester,
        caller: &Caller,
        request: v2::AddedRequest,
    ) -> Result<(), Refused> {
        let (key, leader) = self.forwarding_target(requester)?;

        let is_unrepeatable = is_put_batch(&request);
        if is_unrepeatable {
            self.require_connected_leader()?;
        }

        let mut forward = v2::ForwardRequest::default();
        forward.id = self.note_forwarded(key, leader, false, is_unrepeatable);
        forward.request = Some(request);
        forward.caller = caller.0.as_deref().cloned();
        self.send_added(leader, v2::envelope::Body::Forward(forward));
        Ok(())
    }

    /// Takes on what a follower asks for.
    pub(super) fn forward_asked(&mut self, from: NodeId, term: Term, forward: pb::ForwardRequest) {
        let requester = Requester::Peer { node: from, id: forward.id };

        let body = forward.request.as_ref().and_then(|request| request.body.as_ref());
        if matches!(body, Some(Body::Keys(call)) if is_unrepeatable(call))
            && !self.is_first_arrival(from, term, forward.id)
        {
            return;
        }

        match Forward::of(forward.request) {
            Forward::Request(request) => {
                self.asked(requester, Caller(forward.caller.map(Into::into)), request);
            }
            Forward::ReadIndex => self.index_asked(requester),
        }
    }

    /// Like [`forward_asked`](Self::forward_asked), for a request of `quorate.v2`.
    pub(super) fn added_forward_asked(&mut self, from: NodeId, term: Term, forward: v2::ForwardRequest) {
        let request = forward.request.unwrap_or_default();
        if is_put_batch(&request) && !self.is_first_arrival(from, term, forward.id) {
            return;
        }

        let caller = Caller(forward.caller.map(Into::into));
        self.added_asked(Requester::Peer { node: from, id: forward.id }, caller, request);
    }

    /// Whether a forwarded change without a request id is certain to be new here. One that may not be is refused.
    fn is_first_arrival(&mut self, from: NodeId, term: Term, id: u64) -> bool {
        match self.repeats.note(from, term, id) {
            Arrival::First => true,
            // The first one is answered.
            Arrival::Repeated => false,
            Arrival::Unknown => {
                let why = self.unavailable("the leader changed; the request may have been applied");
                self.answer(Requester::Peer { node: from, id }, refused(why));
                false
            }
        }
    }

    /// Handles a forwarded answer without a typed reason. An older peer's reason is read from the text of its refusal.
    pub(super) fn forward_replied(&mut self, from: NodeId, answer: pb::ForwardReply) {
        let reply = answer.reply.unwrap_or_default();
        let reason = match &reply.body {
            Some(client_reply::Body::Refusal(refusal)) if !self.shares_reasons_with(from) => {
                reason_in_text(refusal)
            }
            _ => RefusalReason::Unspecified,
        };
        self.forward_answered(from, answer.id, reply, reason);
    }

    /// Passes the answer to a forwarded request on to the client, if it comes from the node that was asked.
    pub(super) fn forward_answered(
        &mut self,
        from: NodeId,
        id: u64,
        reply: pb::ClientReply,
        reason: RefusalReason,
    ) {
        self.forward_answered_with(from, id, (reply, v2::ReplyTail::default()), reason);
    }

    /// The same for an answer that may have a tail.
    pub(super) fn forward_answered_with(
        &mut self,
        from: NodeId,
        id: u64,
        (reply, tail): (pb::ClientReply, v2::ReplyTail),
        reason: RefusalReason,
    ) {
        let Some(&Forwarded { leader, key, .. }) = self.waiting.forwarded.get(&id) else {
            mark::hit(CoverageMark::ForwardAnswerLate);
            return;
        };

        if leader == from {
            mark::hit_if(self.raft.leader() != Some(leader), CoverageMark::ForwardAnswerOfFallen);
            self.waiting.forwarded.remove(&id);
            match key {
                Some(key) if !tail.is_empty() => self.answer_with_tail(Requester::Client(key), reply, tail),
                Some(key) => self.answer_with(Requester::Client(key), reply, reason),
                None => match self.waiting.sharing.remove(&id) {
                    Some(reads) => self.index_answered(reads, &reply, reason),
                    None => self.close_unclaimed(&reply),
                },
            }
        }
    }

    /// The connection to the leader was lost, and with it the requests that were forwarded to it.
    pub(super) fn forwarding_lost(&mut self, peer: NodeId) {
        mark::hit_when(
            || self.waiting.forwarded.values().any(|it| it.leader == peer),
            CoverageMark::ForwardLost,
        );
        self.fail_forwarded(|it| it.leader == peer, "the connection to the leader was lost");
    }

    /// Another node leads, or none. Requests that were forwarded to the old leader fail now, so that clients retry without
    /// waiting for a timeout. But an old leader that was just heard has handed over, and will still answer: changes that cannot
    /// be retried wait for that.
    pub(super) fn leader_changed(&mut self) {
        let leads = self.raft.leader();
        let has_handed_over = self.now.time < self.leader_heard_at + self.config.timing.election_min;
        mark::hit_when(
            || self.waiting.forwarded.values().any(|it| Some(it.leader) != leads),
            CoverageMark::ForwardOutlived,
        );
        self.fail_forwarded(
            |it| Some(it.leader) != leads && !(has_handed_over && it.is_unrepeatable),
            "the leader changed; the request may have been applied",
        );

        if let Some(leader) = leads {
            self.transferred(leader);
        }
    }

    fn fail_forwarded(&mut self, lost: impl Fn(&Forwarded) -> bool, why: &str) {
        let lost: Vec<u64> =
            self.waiting.forwarded.iter().filter(|(_, it)| lost(it)).map(|(id, _)| *id).collect();
        for id in lost {
            self.fail(WaitsFor::Forwarded(id), why);
        }
    }
}
