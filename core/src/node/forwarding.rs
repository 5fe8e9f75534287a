//! A follower forwards a request to the leader, once, and passes the answer on to its client.

use super::{
    Node, Refused,
    callers::Caller,
    compat::reason_in_text,
    refuse::refused,
    repeats::Arrival,
    waiting::{Forwarded, Requester, WaitsFor},
    wire::Request,
};
use crate::{
    contract::Lane,
    limits::PACED_BATCHES,
    mark::{self, CodePath},
    query::{Query, Response},
    types::{NodeId, RequestKey, Term, Time},
};
use quorate_proto::{
    message,
    v1::{self as pb, RefusalReason, client_reply, envelope},
    v2,
};

/// The heartbeats of executors that a follower has yet to forward. It pauses briefly after each batch, so that a large
/// fleet does not wake the leader for every heartbeat.
#[derive(Clone, Debug, Default)]
pub(super) struct HeldHeartbeats {
    requests: Vec<v2::ForwardRequest>,
    until: Time,
}

impl HeldHeartbeats {
    pub(super) const fn next_deadline(&self) -> Time {
        if self.requests.is_empty() { Time::FAR } else { self.until }
    }
}

impl Node {
    /// The client whose request is forwarded, and the leader that gets it.
    fn forwarding_target(&self, requester: Requester) -> Result<(RequestKey, NodeId), Refused> {
        let leader = self.raft.leader();
        let (Requester::Client(key), Some(leader)) = (requester, leader) else {
            mark::reach_if(matches!(requester, Requester::Peer { .. }), CodePath::ForwardedTwice);
            mark::reach_if(matches!(requester, Requester::Client(_)), CodePath::LeaderUnknown);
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

    /// Sends a client's request on to the leader, in the package in which it arrived.
    pub(super) fn forward(
        &mut self,
        requester: Requester,
        caller: &Caller,
        request: Request,
    ) -> Result<(), Refused> {
        let (key, leader) = self.forwarding_target(requester)?;
        let is_unrepeatable = request.is_unrepeatable();
        if is_unrepeatable || matches!(request.query(), Query::Keys(_)) {
            self.require_connected_leader()?;
        }

        let id = self.waiting.token();
        let opens_session = request.opens_session();
        self.waiting
            .forwarded
            .insert(id, Forwarded { leader, key: Some(key), opens_session, is_unrepeatable });
        self.wait(WaitsFor::Forwarded(id), requester);

        let caller = caller.0.as_deref().cloned();
        let is_paced = self.paces(request.query());
        match request {
            Request::V1(request) => {
                let forward = pb::ForwardRequest { id, request: Some(request), caller };
                self.send(leader, Lane::Data, envelope::Body::Forward(forward));
            }
            Request::V2(request) => {
                let forward =
                    message!(v2::ForwardRequest { id: id, request: Some(*request), caller: caller });
                if is_paced {
                    self.held_heartbeats.requests.push(forward);
                } else {
                    self.send_v2(leader, v2::envelope::Body::Forward(forward));
                }
            }
        }
        Ok(())
    }

    /// Forwards the heartbeats that were held back and still wait, if their pause is over.
    pub(super) fn forward_heartbeats(&mut self) {
        if self.now.time < self.held_heartbeats.next_deadline() {
            return mark::reach_if(!self.held_heartbeats.requests.is_empty(), CodePath::HeartbeatHeld);
        }

        self.held_heartbeats.until = self.now.time + self.config.timing.heartbeat / PACED_BATCHES;
        for forward in core::mem::take(&mut self.held_heartbeats.requests) {
            // The leader may have been replaced or downgraded during the pause. The heartbeat is then as good as lost.
            if let Some(&Forwarded { leader, .. }) = self.waiting.forwarded.get(&forward.id)
                && self.shares_v2_with(leader)
            {
                self.send_v2(leader, v2::envelope::Body::Forward(forward));
            }
        }
    }

    /// Takes on a request that a follower has forwarded under this id.
    pub(super) fn forward_asked(
        &mut self,
        from: NodeId,
        term: Term,
        id: u64,
        caller: Option<pb::Caller>,
        request: Request,
    ) {
        if request.is_unrepeatable() && !self.is_first_arrival(from, term, id) {
            return;
        }
        self.asked(Requester::Peer { node: from, id }, Caller(caller.map(Into::into)), request);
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
        self.forward_answered(from, answer.id, reply.into(), reason);
    }

    /// Passes the answer to a forwarded request on to the client, if it comes from the node that was asked.
    pub(super) fn forward_answered(
        &mut self,
        from: NodeId,
        id: u64,
        response: Response,
        reason: RefusalReason,
    ) {
        let Some(&Forwarded { leader, key, .. }) = self.waiting.forwarded.get(&id) else {
            mark::reach(CodePath::ForwardAnswerLate);
            return;
        };

        if leader == from {
            mark::reach_if(self.raft.leader() != Some(leader), CodePath::ForwardAnswerOfFallen);
            self.waiting.forwarded.remove(&id);
            match key {
                Some(key) if response.tail.is_some() => self.respond(Requester::Client(key), response),
                Some(key) => self.answer_with(Requester::Client(key), response.reply, reason),
                None => match self.waiting.sharing.remove(&id) {
                    Some(reads) => self.index_answered(reads, &response.reply, reason),
                    None => self.close_unclaimed(&response.reply),
                },
            }
        }
    }

    /// The connection to the leader was lost, and with it the requests that were forwarded to it.
    pub(super) fn forwarding_lost(&mut self, peer: NodeId) {
        mark::reach_when(
            || self.waiting.forwarded.values().any(|it| it.leader == peer),
            CodePath::ForwardLost,
        );
        self.fail_forwarded(|it| it.leader == peer, "the connection to the leader was lost");
    }

    /// Another node leads, or none. Requests that were forwarded to the old leader fail now, so that clients retry without
    /// waiting for a timeout. But an old leader that was just heard has handed over, and will still answer: changes that cannot
    /// be retried wait for that.
    pub(super) fn leader_changed(&mut self) {
        let leads = self.raft.leader();
        let has_handed_over = self.now.time < self.peers.leader_heard_at() + self.config.timing.election_min;
        mark::reach_when(
            || self.waiting.forwarded.values().any(|it| Some(it.leader) != leads),
            CodePath::ForwardOutlived,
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
