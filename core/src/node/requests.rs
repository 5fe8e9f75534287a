//! Decides who answers a request: this node from its own state, this node as the leader, or the leader that it forwards to.

use super::{
    Node, Refused,
    callers::Caller,
    cold::Unproposed,
    compat::{Forward, reason_in_text},
    question::Question,
    refuse::{refusal, refused},
    waiting::{Forwarded, Read, Requester, WaitsFor},
};
use crate::{
    codec,
    command::{Command, FullCommand, FullProposal, RequestId, request_limit},
    contract::{Entry, Lane, Output},
    lead::{LeaderState, ProposalKind},
    level::LARGE_REQUESTS_LEVEL,
    limits,
    mark::{self, CoverageMark},
    point::Failpoint,
    raft::{ProposeError, Role},
    types::{Index, NodeId, RequestKey},
};
use prost::Message as _;
use quorate_proto::{
    v1::{self as pb, RefusalReason, client_reply, client_request::Body, envelope},
    v2,
};

/// Whether a call without a request id may do harm if it is applied twice.
fn is_unrepeatable(call: &pb::KeysRequest) -> bool {
    !call.only_reads() && !call.is_keep_alive()
}

impl Node {
    pub(super) fn client_asked(&mut self, key: RequestKey, caller: Caller, request: pb::ClientRequest) {
        self.asked(Requester::Client(key), caller, request);
    }

    pub(super) fn forward_asked(&mut self, from: NodeId, forward: pb::ForwardRequest) {
        let requester = Requester::Peer { node: from, id: forward.id };
        match Forward::of(forward.request) {
            Forward::Request(request) => {
                self.asked(requester, Caller(forward.caller.map(Into::into)), request)
            }
            Forward::ReadIndex => self.index_asked(requester),
        }
    }

    fn asked(&mut self, requester: Requester, caller: Caller, request: pb::ClientRequest) {
        if let Err(why) = self.route(requester, caller, request) {
            self.refuse_unproposed(requester, why);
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

    /// Answers a request here, forwards it to the leader, or takes it on as the leader.
    pub(super) fn route(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: pb::ClientRequest,
    ) -> Result<(), Refused> {
        let bytes = request.encoded_len();
        // Masters of a lower level would not even read a large request that is forwarded to them.
        let takes_large = self.state.write_level() >= LARGE_REQUESTS_LEVEL;
        let limit = if takes_large { request_limit(&request) } else { limits::REQUEST_BYTES };
        if bytes > limit {
            mark::hit(CoverageMark::RequestTooLarge);
            let message = format!("the request has {bytes} bytes; at most {limit} are taken");
            return Err(refusal(pb::RefusalCode::Exhausted, message).into());
        }

        if let Some(reply) = self.answer_locally(&caller, &request)? {
            match request.body.as_ref().and_then(|body| self.denial(&caller, body)) {
                Some(denial) => self.answer(requester, denial),
                None => self.answer_query(requester, reply, (caller, request, self.state.time())),
            }
            return Ok(());
        }

        let mut command = Command::from_request(&request, &self.config.executor_lease)?;
        if let Some((_, Command::CancelJob { id, timeout_ms })) = &mut command
            && matches!(&request.body, Some(Body::CancelJob(cancel)) if cancel.timeout_ms == 0)
        {
            *timeout_ms = self.state().cancel_timeout_ms(id);
        }

        self.check_room(matches!(&request.body, Some(Body::Keys(call)) if call.is_keep_alive()))?;
        if self.raft.role() != Role::Leader {
            return self.read_or_forward(requester, caller, request);
        }
        match (command, request.body) {
            (Some((request, command)), _) => {
                self.change_if_allowed(requester, Unproposed { caller, request, command: command.into() })
            }
            (None, Some(Body::TransferLeader(ask))) => {
                self.may_transfer(&caller, ask)?;
                Ok(self.transfer_for(requester, ask)?)
            }
            (None, Some(body)) => self.read_for(requester, caller, Question::Request(body)),
            (None, None) => {
                Err(refusal(pb::RefusalCode::Invalid, "the request is empty: its body must be set").into())
            }
        }
    }

    /// Refuses a request that would have to wait, if too many do. Keep-alives have spare room (`renews`), so that leases survive an
    /// overload.
    pub(super) fn check_room(&mut self, renews: bool) -> Result<(), Refused> {
        if self.raft.points.fires(Failpoint::RequestRefused) {
            return Err(self.unavailable("this node takes no request at the moment").into());
        }

        if self.waiting.count()
            >= limits::PENDING_REQUESTS + usize::from(renews) * limits::PENDING_KEEP_ALIVES
        {
            let message = format!("{} requests wait here already; try again later", limits::PENDING_REQUESTS);
            return Err(Refused::busy(message));
        }
        Ok(())
    }

    /// Takes on a change as the leader. One that the caller seems to lack the right to waits until that is certain.
    pub(super) fn change_if_allowed(
        &mut self,
        requester: Requester,
        change: Unproposed,
    ) -> Result<(), Refused> {
        if self.may_propose(&change.caller, change.request, &change.command).is_err() {
            let question = Question::Right(change.request, Box::new(change.command));
            return self.read_for(requester, change.caller, question);
        }
        self.probe_and_change(requester, change)
    }

    /// The client whose request is forwarded, and the leader that gets it.
    pub(super) fn forwarding_target(&self, requester: Requester) -> Result<(RequestKey, NodeId), Refused> {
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

    /// Notes that a client's request goes to the leader, and returns its id. `released`: its body, if it is of `quorate.v1`.
    pub(super) fn note_forwarded(&mut self, key: RequestKey, leader: NodeId, released: Option<&Body>) -> u64 {
        let id = self.waiting.token();
        let opens_session = matches!(released, Some(Body::OpenSession(_)));
        let is_unrepeatable = matches!(released, Some(Body::Keys(call)) if is_unrepeatable(call));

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
        // A change over etcd's API has no id and cannot be retried, so it is not sent where it would probably be lost.
        if matches!(request.body, Some(Body::Keys(_))) && self.raft.has_lost_leader() {
            return Err(self
                .unavailable("this node does not lead, and has lost its connection to the leader")
                .into());
        }

        let id = self.note_forwarded(key, leader, request.body.as_ref());
        let body = envelope::Body::Forward(pb::ForwardRequest {
            id,
            request: Some(request),
            caller: caller.0.as_deref().cloned(),
        });
        self.send(leader, Lane::Data, body);
        Ok(())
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

    /// Proposes a requester's change as the leader. The answer is sent when the entry is applied.
    pub(super) fn change_for(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: Option<RequestId>,
        command: FullCommand,
    ) -> Result<(), Refused> {
        if let Some(question) = self.lacks_space(request, &command) {
            return self.read_for(requester, caller, question);
        }
        if let Some(refusal) = self.is_too_new(&command) {
            return Err(refusal.into());
        }

        self.check_unstored(&command)?;

        let command = match command {
            FullCommand::Released(command) => self.prepare(request, command)?.into(),
            added @ FullCommand::Added(..) => added,
        };

        let is_unrepeatable = matches!(command.released(), Some(Command::Keys { request, once: false }) if is_unrepeatable(request));
        let command = self.with_caller(caller, command)?;
        let index = self.propose(request, command).map_err(|error| self.not_taken(error))?;
        self.waiting.proposals.insert(index, (self.raft.term(), requester));
        self.waiting.unrepeatable.extend(is_unrepeatable.then_some(index));
        self.wait(WaitsFor::Proposal(index), requester);
        Ok(())
    }

    /// Adds to a client's command what only the leader knows, and makes room for a session.
    fn prepare(&mut self, request: Option<RequestId>, command: Command) -> Result<Command, pb::Refusal> {
        let mut command = self.command_to_propose(request, command)?;
        match &mut command {
            Command::OpenSession { .. } => self.close_idle_session(),
            Command::Catalog { at, .. } => {
                *at = self.lead.as_mut().map_or(*at, |lead| lead.timestamps.now(self.now.wall_ms));
            }
            _ => {}
        }
        Ok(command)
    }

    /// Stamps a command with the time, encodes it, and appends it to the log.
    pub(super) fn propose(
        &mut self,
        request: Option<RequestId>,
        command: impl Into<FullCommand>,
    ) -> Result<Index, ProposeError> {
        let command = command.into();
        let time = self.lead.as_ref().map_or_else(|| self.state.time(), |lead| lead.time(self.now.time));
        let changes = command.released().is_some_and(Command::changes_membership);
        let data = codec::encode_full(
            &FullProposal { time, wall_ms: self.now.wall_ms, request, command },
            self.write_level(),
        );
        if changes { self.raft.propose_change(data) } else { self.raft.propose(data) }
    }

    /// Proposes a command of the leader itself. If Raft refuses it, it becomes due again.
    pub(super) fn propose_internal(&mut self, command: Command) {
        let _ = self.propose(None, command);
    }

    /// Proposes a command of the leader itself, and notes it under its kind, so that no second one is proposed meanwhile.
    pub(super) fn propose_tracked(&mut self, kind: ProposalKind, command: Command) {
        let proposed = self.propose(None, command.clone());
        mark::hit_if(matches!(proposed, Err(ProposeError::Full)), CoverageMark::ErrandNotTaken);
        let Ok(index) = proposed else {
            if let Some(lead) = &mut self.lead {
                lead.not_taken(self.now.time);
            }
            return;
        };

        let events = self.lead.as_mut().map(|lead| lead.proposed(kind, &command, index)).unwrap_or_default();
        for event in events {
            self.trace(event);
        }
    }

    /// Queues a question until a majority has confirmed that this node still leads.
    pub(super) fn read_for(
        &mut self,
        requester: Requester,
        caller: Caller,
        question: Question,
    ) -> Result<(), Refused> {
        let token = self.waiting.token();
        self.raft.read(token).map_err(|error| self.not_taken(error))?;
        self.waiting.reads.insert(token, Read { requester, caller, question, heard: self.now.time });
        self.wait(WaitsFor::Read(token), requester);
        Ok(())
    }

    /// A majority has confirmed a read, which is answered when the state has applied `index`. But leases are renewed at once while
    /// the log waits for a disk, because they would end meanwhile.
    pub(super) fn read_confirmed(&mut self, token: u64, index: Index) {
        let Some(read) = self.waiting.reads.remove(&token) else { return };

        let is_held_up =
            self.values.fetching.is_some() && self.lead.as_ref().is_some_and(LeaderState::is_active);
        let index = if is_held_up && read.question.renews_lease() { self.state.index() } else { index };
        self.waiting.confirmed.insert((index, token), read);
    }

    /// Answers the confirmed reads that the state has caught up with.
    pub(super) fn serve_confirmed(&mut self) {
        while let Some(entry) = self.waiting.confirmed.first_entry()
            && entry.key().0 <= self.state.index()
        {
            let (index, token) = *entry.key();
            let read = entry.remove();
            if let Some(denial) = self.denial_of_question(&read.caller, &read.question) {
                self.answer(read.requester, denial);
                continue;
            }

            if let Question::Request(Body::AllocateTimestamps(request)) = &read.question {
                match self.allocate_timestamps(request.count) {
                    Some(reply) => self.answer(read.requester, reply.unwrap_or_else(refused)),
                    // The bound of timestamps must rise first: try again after the next entry.
                    None => _ = self.waiting.confirmed.insert((self.state.index().next(), token), read),
                }
                continue;
            }

            let reply = match read.question {
                Question::Right(request, command) => {
                    if let Err(why) = self.change_for(read.requester, read.caller, request, *command) {
                        self.refuse_unproposed(read.requester, why);
                    }
                    continue;
                }
                Question::Added(request) => match self.serve_added(read.requester, &request, read.heard) {
                    Ok(()) => continue,
                    Err(refusal) => Err(refusal),
                },
                Question::Index => Ok(self.read_index_for(read.requester, index)),
                Question::Space(request) => self.answer_on_space(request.as_ref()),
                Question::Request(Body::Heartbeat(request)) => {
                    match self.heartbeat(read.requester, request, None, read.heard) {
                        Ok(()) => continue,
                        Err(refusal) => Err(refusal),
                    }
                }
                Question::Request(Body::WorkerHeartbeat(beat)) => {
                    self.worker_heartbeat(beat, Vec::new(), read.heard)
                }
                Question::Request(Body::KeepSession(request)) => self.keep_session(&request, read.heard),
                Question::Request(Body::ListMembers(_)) => {
                    let body = Some(client_reply::Body::ListMembers(self.list_members()));
                    Ok(pb::ClientReply { index: self.state.index().0, body })
                }
                Question::Request(body) => {
                    let time =
                        self.lead.as_ref().map_or_else(|| self.state.time(), |lead| lead.time(self.now.time));
                    let request = pb::ClientRequest { body: Some(body) };
                    let reply = self.with_positions(self.state.query_as(&read.caller, &request, time));
                    self.answer_query(read.requester, reply, (read.caller, request, time));
                    continue;
                }
            };

            match reply {
                Ok(reply) => self.answer(read.requester, reply),
                Err(refusal) => self.refuse_unproposed(read.requester, refusal.into()),
            }
        }
    }

    /// An entry was applied: the request that waits for it here gets its answer. If the entry has another term, it has replaced
    /// the proposal, which is lost.
    pub(super) fn entry_applied(&mut self, entry: &Entry, reply: Option<pb::ClientReply>) {
        let Entry { index, term, .. } = *entry;
        self.waiting.unrepeatable.remove(&index);
        let Some((proposed_in, requester)) = self.waiting.proposals.remove(&index) else {
            // A leader has proposed every entry of its term itself: so the client of this one has left, or its request has
            // timed out.
            if self.raft.role() == Role::Leader && self.raft.term() == term {
                reply.iter().for_each(|reply| self.close_unclaimed(reply));
            }
            return;
        };

        match reply {
            Some(reply) if proposed_in == term => {
                let changed = matches!(reply.body, Some(client_reply::Body::ChangeMembers(_)));
                if changed && !self.members_are_settled() {
                    self.waiting.changes.insert(index, (requester, reply));
                } else {
                    self.answer_change(requester, reply, entry);
                }
            }
            Some(_) | None => {
                let refusal = self.unavailable("another leader took over before the request was committed");
                self.answer(requester, refused(refusal));
            }
        }
    }

    /// Whether the newest change of the members is complete.
    fn members_are_settled(&self) -> bool {
        let leaves = self.state.members().is_some_and(|members| members.membership().leaves_itself());
        !leaves && !self.raft.is_confirming()
    }

    /// A majority of the new members has confirmed the change: its request is answered.
    pub(super) fn changes_confirmed(&mut self) {
        if self.members_are_settled() {
            for (requester, reply) in core::mem::take(&mut self.waiting.changes).into_values() {
                self.answer(requester, reply);
            }
        }
    }

    /// This node no longer leads: requests that need a leader fail. After a hand-over its successor has all its entries, so changes
    /// that cannot be retried wait until they are applied.
    pub(super) fn fail_leader_waits(&mut self) {
        mark::hit_if(!self.waiting.proposals.is_empty(), CoverageMark::DeposedWithProposals);
        mark::hit_if(!self.waiting.reads.is_empty(), CoverageMark::DeposedWithReads);
        mark::hit_if(!self.waiting.confirmed.is_empty(), CoverageMark::DeposedWithConfirmed);

        let proposals = self.waiting.proposals.keys().chain(self.waiting.changes.keys());
        let has_handed_over = core::mem::take(&mut self.hands_over);
        let proposals =
            proposals.filter(|index| !(has_handed_over && self.waiting.unrepeatable.contains(index)));
        let proposals = proposals.map(|&index| WaitsFor::Proposal(index));
        let reads = self.waiting.reads.keys().map(|&token| WaitsFor::Read(token));
        // Confirmed reads fail as well: they may be heartbeats, which only a leader may acknowledge.
        let confirmed = self.waiting.confirmed.keys().map(|&(_, token)| WaitsFor::Read(token));

        for waits_for in proposals.chain(reads).chain(confirmed).collect::<Vec<_>>() {
            self.fail(waits_for, "this node was deposed; the request may have been applied");
        }
    }

    /// This node leads again: proposals that still wait since its hand-over fail, because their indexes may be used again.
    pub(super) fn fail_earlier_proposals(&mut self) {
        for index in self.waiting.unrepeatable.clone() {
            self.fail(WaitsFor::Proposal(index), "the leader changed; the request may have been applied");
        }
    }

    /// Fails the requests that have timed out.
    pub(super) fn waiting_due(&mut self) {
        while let Some(&(deadline, waits_for)) = self.waiting.deadlines.front()
            && deadline <= self.now.time
        {
            self.waiting.deadlines.pop_front();
            let waited = self.waiting.count();
            self.fail(
                waits_for,
                "no majority or no leader answered in time; the request may have been applied",
            );
            mark::hit_if(self.waiting.count() < waited, CoverageMark::RequestTimedOut);
        }
    }

    /// Answers a request with UNAVAILABLE, if it still waits.
    pub(super) fn fail(&mut self, waits_for: WaitsFor, why: &str) {
        if let Some(requester) = self.waiting.take(waits_for) {
            let refusal = self.unavailable(why);
            self.answer(requester, refused(refusal));
        }

        if let WaitsFor::Forwarded(id) = waits_for {
            for token in self.waiting.sharing.remove(&id).unwrap_or_default() {
                self.fail(WaitsFor::Read(token), why);
            }
        }
    }

    /// Starts the timeout of a request that was just queued.
    pub(super) fn wait(&mut self, waits_for: WaitsFor, requester: Requester) {
        let deadline = self.now.time + self.config.timing.request_timeout;
        self.waiting.add(deadline, waits_for, requester);
    }

    pub(super) fn answer(&mut self, requester: Requester, reply: pb::ClientReply) {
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
                    self.refusal_reasons.insert(key, reason);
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
