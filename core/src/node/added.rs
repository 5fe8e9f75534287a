//! The requests and the peer messages of `quorate.v2`. They take the same ways as those of `quorate.v1` (see
//! [`requests`](super::requests)), or become such where a master or the cluster is below feature level 10.

use super::{
    Node, Refused, callers::Caller, cold::Unproposed, question::Question, requests::check_size,
    ticket::Ticket, waiting::Requester,
};
use crate::{
    command::LogCommand,
    contract::{FullOutput, Lane},
    lead::LeaderState,
    level::V2_LEVEL,
    limits::REQUEST_BYTES,
    raft::Role,
    refuse::lacks_level,
    types::{NodeId, Term, Time},
};
use prost::Message as _;
use quorate_proto::{
    v1::{self as pb, RefusalReason},
    v2::{self, added_request::Body, catalog_answer::Answer, envelope},
};

impl Node {
    pub(super) fn added_asked(&mut self, requester: Requester, caller: Caller, request: v2::AddedRequest) {
        if let Err(why) = self.route_added(requester, caller, request) {
            self.refuse_unproposed(requester, why);
        }
    }

    fn route_added(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: v2::AddedRequest,
    ) -> Result<(), Refused> {
        check_size(request.encoded_len(), REQUEST_BYTES)?;
        let command = LogCommand::from_v2(&request)?;

        // Below the level, the heartbeat of a participant is a change.
        let is_change = command.is_some() || matches!(request.body, Some(Body::ParticipantHeartbeat(_)));
        if !self.takes_added(is_change)? {
            let released = request.to_released()?.ok_or_else(|| self.lacks_added_level())?;
            return self.route(requester, caller, released);
        }

        self.check_room(false)?;
        if self.raft.role() != Role::Leader {
            return self.forward_added(requester, &caller, request);
        }

        let Some((request_id, command)) = command else {
            return self.read_for(requester, caller, Question::Added(Box::new(request)));
        };
        if !self.lead.as_ref().is_some_and(LeaderState::is_active) {
            // The command cannot wait for the level here: below level 10, it would have to become one of `quorate.v1`.
            return Err(self.unavailable("this node has just been elected").into());
        }
        let request = request_id.map(|id| Ticket::of_added(id, request));
        self.change_if_allowed(requester, Unproposed { caller, request, command })
    }

    /// Whether a request stays one of `quorate.v2` here. A follower leaves that to a leader that can tell, because its own state
    /// may be behind.
    fn takes_added(&self, is_change: bool) -> Result<bool, pb::Refusal> {
        if self.config.level < V2_LEVEL {
            return Ok(false);
        }

        match self.raft.leader() {
            Some(leader) if leader == self.config.node => {
                // A new leader does not know the level yet, and asks its client to try again.
                let knows_level = self.lead.as_ref().is_some_and(LeaderState::is_active);
                Ok(!is_change || !knows_level || self.write_level() >= V2_LEVEL)
            }
            Some(leader) if self.peer_levels.contains_key(&leader) => Ok(self.shares_v2_with(leader)),
            // A leader of level 10 would answer the request of `quorate.v1` without a worker's orders, or refuse to drop a tail.
            Some(_) => Err(self.unavailable("this node does not lead, and has not heard from the leader")),
            // Nobody takes the request, in either package.
            None => Ok(true),
        }
    }

    /// The refusal of a request that no request of `quorate.v1` can stand for.
    fn lacks_added_level(&self) -> pb::Refusal {
        let level = self.state.write_level();
        if level >= V2_LEVEL {
            // The leader runs an older program, so this state lacks the entry that has lowered the level.
            return self.unavailable("this node does not lead, and is behind the leader");
        }
        lacks_level(level, V2_LEVEL)
    }

    /// Whether both this program and a peer's know the messages of `quorate.v2`.
    pub(super) fn shares_v2_with(&self, peer: NodeId) -> bool {
        self.peer_levels.get(&peer).is_some_and(|level| self.config.level.min(*level) >= V2_LEVEL)
    }

    /// Handles a message of `quorate.v2` from the network. Nothing about it is trusted.
    pub(super) fn added_peer(&mut self, envelope: v2::Envelope) {
        let (Some(head), Some(body)) = (envelope.head, envelope.body) else { return };
        if let envelope::Body::History(other) = &body {
            return self.history_received(&head, other);
        }

        // A program of a lower level would not read the message at all.
        if self.config.level < V2_LEVEL || !self.admits_added(&head) {
            return;
        }

        let from = NodeId(head.from);
        match body {
            envelope::Body::Forward(forward) => self.added_forward_asked(from, Term(head.term), forward),
            envelope::Body::ForwardReply(answer) => {
                let (reply, tail) = answer.reply.unwrap_or_default().into_parts();
                self.forward_answered_with(from, answer.id, (reply, tail), RefusalReason::Unspecified);
            }
            other => unreachable!("the node does not handle {other:?}"),
        }
    }

    /// Answers a request that a majority has confirmed this leader for.
    pub(super) fn serve_added(
        &mut self,
        requester: Requester,
        request: &v2::AddedRequest,
        heard: Time,
    ) -> Result<(), pb::Refusal> {
        match &request.body {
            Some(Body::Heartbeat(beat)) => {
                let released = beat.released.clone().unwrap_or_default();
                self.heartbeat(requester, released, Some(beat), heard)
            }
            Some(Body::WorkerHeartbeat(beat)) => {
                let released = beat.released.clone().unwrap_or_default();
                let reply = self.worker_heartbeat(released, beat.progress.clone(), heard)?;
                self.answer_from_state(requester, reply);
                Ok(())
            }
            Some(Body::ParticipantHeartbeat(beat)) => self.participant_heartbeat(requester, beat, heard),
            Some(Body::GetTicks(_)) => {
                let status =
                    self.ticks().ok_or_else(|| self.unavailable("this node has just been deposed"))?;
                let reply = pb::ClientReply { index: self.state.index().0, body: None };
                self.answer_with_tail(requester, reply, Answer::GetTicks(status).into());
                Ok(())
            }
            _ => {
                let (reply, mut tail) = self.state.query_added(request);
                self.add_channel_ticks(&mut tail);
                self.answer_with_tail(requester, reply, tail);
                Ok(())
            }
        }
    }

    /// Sends an answer that was just read from the state, with what the state and the leader know beyond its fields.
    pub(super) fn answer_from_state(&mut self, requester: Requester, reply: pb::ClientReply) {
        let mut tail = self.state.tail_of(&reply);
        tail.progress = self.progress_in(&reply);
        tail.measured = self.measured_in(&reply);
        self.answer_with_tail(requester, reply, tail);
    }

    pub(super) fn answer_with_tail(
        &mut self,
        requester: Requester,
        reply: pb::ClientReply,
        tail: v2::ReplyTail,
    ) {
        match requester {
            _ if tail.is_empty() => self.answer(requester, reply),
            Requester::Client(key) => {
                self.waiting.clients.remove(&key);
                self.outputs.push_back(FullOutput::Reply {
                    key,
                    reply: Box::new(reply),
                    tail: Box::new(tail),
                });
            }
            Requester::Peer { node, id } if self.shares_v2_with(node) => {
                let mut answer = v2::ForwardReply::default();
                answer.id = id;
                answer.reply = Some(v2::FullReply::new(reply, tail));
                self.send_added(node, envelope::Body::ForwardReply(answer));
            }
            // Below this level, a tail has only the progress of subtasks, which the reply says in words as well.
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

    pub(super) fn send_added(&mut self, to: NodeId, body: envelope::Body) {
        debug_assert!(self.shares_v2_with(to), "node {to} reads messages of quorate.v2");

        let mut envelope = Box::<v2::Envelope>::default();
        envelope.head = Some(self.envelope_for(to));
        envelope.body = Some(body);
        self.outputs.push_back(FullOutput::Send { to, lane: Lane::Data, envelope });
    }
}
