//! Decides who answers a request: this node from its own state, this node as the leader, or the leader that it forwards to.

use super::{
    Node, Refused,
    callers::Caller,
    cold::Unproposed,
    keep_alives,
    question::Question,
    refuse::{refusal, refused},
    ticket::Ticket,
    ticks, transfers,
    waiting::{Read, Requester, WaitsFor},
    wire::{Request, is_unrepeatable},
};
use crate::{
    codec,
    command::{LogCommand, LogProposal, RequestId},
    contract::Entry,
    lead::LeaderState,
    level::PACED_RENEWALS_LEVEL,
    limits,
    mark::{self, CodePath},
    point::FaultPoint,
    query::{Query, Response},
    raft::{ProposeError, Role},
    types::{Index, Time},
};
use quorate_proto::{
    v1::{self as pb, client_reply},
    v2::catalog_answer::Answer,
};
use std::sync::Arc;

/// Refuses a request that has more bytes than its limit.
fn check_size(bytes: usize, limit: usize) -> Result<(), pb::Refusal> {
    if bytes <= limit {
        return Ok(());
    }

    mark::reach(CodePath::RequestTooLarge);
    let message = format!("the request has {bytes} bytes; at most {limit} are taken");
    Err(refusal(pb::RefusalCode::Exhausted, message))
}

impl Node {
    pub(super) fn asked(&mut self, requester: Requester, caller: Caller, request: Request) {
        if let Err(why) = self.route(requester, caller, request) {
            self.refuse_unproposed(requester, why);
        }
    }

    /// Answers a request here, forwards it to the leader, or takes it on as the leader.
    fn route(&mut self, requester: Requester, caller: Caller, request: Request) -> Result<(), Refused> {
        check_size(request.encoded_len(), request.size_limit(self.state.write_level()))?;

        let query = request.query();
        if let Some(response) = self.answer_locally(&caller, query)? {
            match self.denial(&caller, query) {
                Some(denial) => self.answer(requester, denial),
                None => self.answer_query(requester, response, (caller, request, self.state.time())),
            }
            return Ok(());
        }

        let mut command = request.command(&self.config.executor_lease)?;
        if let Some(translated) = self.fallback(&request, command.is_some())? {
            return self.route(requester, caller, translated);
        }
        if let Some((_, LogCommand::CancelJob { id, timeout_ms })) = &mut command
            && request.omits_cancel_timeout()
        {
            *timeout_ms = self.state().cancel_timeout_ms(id);
        }

        self.check_room(matches!(query, Query::Keys(call) if call.is_keep_alive()))?;
        if self.raft.role() != Role::Leader {
            return self.read_or_forward(requester, caller, request);
        }

        let knows_level = self.lead.as_ref().is_some_and(LeaderState::is_active);
        match (command, query) {
            // The command cannot wait for the level, because its request may then have to be translated.
            (Some(_), _) if !knows_level && matches!(request, Request::V2(_)) => {
                Err(self.unavailable("this node has just been elected").into())
            }
            (Some((id, command)), _) => {
                let request = id.map(|id| Ticket::new(id, request));
                self.change_if_allowed(requester, Unproposed { caller, request, command })
            }
            (None, Query::TransferLeader(&ask)) => self.transfer_for(requester, caller, request, ask),
            (None, _) => self.read_for(requester, caller, Question::Request(request)),
        }
    }

    /// Refuses a request that would have to wait, if too many do. Keep-alives have spare room (`renews`), so that leases survive an
    /// overload.
    fn check_room(&mut self, renews: bool) -> Result<(), Refused> {
        if self.raft.points.should_fire(FaultPoint::RequestRefused) {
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
    fn change_if_allowed(&mut self, requester: Requester, change: Unproposed) -> Result<(), Refused> {
        let awaits_level = change.request.is_some() && self.may_omit_digests();
        let waits = awaits_level || self.tries_early_renewal(&change.command);
        if waits || self.may_propose(&change.caller, change.request, &change.command).is_err() {
            let question = Question::Right(change.request, Box::new(change.command));
            return self.read_for(requester, change.caller, question);
        }
        self.probe_and_change(requester, change)
    }

    /// Proposes a requester's change as the leader. The answer is sent when the entry is applied.
    pub(super) fn change_for(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: Option<Ticket>,
        command: LogCommand,
    ) -> Result<(), Refused> {
        if let Some(question) = self.lacks_space(request, &command) {
            return self.read_for(requester, caller, question);
        }
        if request.is_some() && self.may_omit_digests() {
            return Err(self.unavailable("this node has just been elected").into());
        }
        if let Some(refusal) = self.is_too_new(&command) {
            return Err(refusal.into());
        }

        self.check_unstored(&command)?;
        self.check_backlog(&command)?;

        let mut command = self.prepare(request.map(|ticket| ticket.id), command)?;
        if matches!(command, LogCommand::CallApplication { .. }) {
            self.try_application_call(&caller, &mut command)?;
        }
        let is_unrepeatable = match &command {
            LogCommand::Keys { request, once } => !once && is_unrepeatable(request),
            other => matches!(other, LogCommand::PutBatch { .. }),
        };
        let registration = ticks::registration(&command);
        let granted_ms = keep_alives::granted_ms(&command);
        let caller = self.logged_caller(caller, &command)?;
        let index = self.propose_for(caller, request, command).map_err(|error| self.not_taken(error))?;
        if let Some((lead, at)) = self.lead.as_mut().zip(registration) {
            lead.ticks.proposed_registration(index, at);
        }
        if let Some((lead, ms)) = self.lead.as_mut().zip(granted_ms) {
            let end = lead.time(self.now.time).plus_ms(ms);
            lead.early_renewals.grant_proposed(&self.state, index, end);
        }

        self.waiting.proposals.insert(index, (self.raft.term(), requester));
        self.waiting.unrepeatable.extend(is_unrepeatable.then_some(index));
        self.wait(WaitsFor::Proposal(index), requester);
        Ok(())
    }

    /// Refuses further work while entries are committed faster than they are applied.
    fn check_backlog(&self, command: &LogCommand) -> Result<(), Refused> {
        let waiting = self.raft.commit().0.saturating_sub(self.state.index().0);
        if self.turn.has_backlog() && waiting > limits::PENDING_REQUESTS as u64 && command.grows() {
            return Err(Refused::busy(format!("{waiting} entries wait to be applied; try again later")));
        }
        Ok(())
    }

    /// Adds to a client's command what only the leader knows, and makes room for a session.
    fn prepare(
        &mut self,
        request: Option<RequestId>,
        command: LogCommand,
    ) -> Result<LogCommand, pb::Refusal> {
        let mut command = self.command_to_propose(request, command)?;
        match &mut command {
            LogCommand::OpenSession { .. } => self.close_idle_session(),
            LogCommand::JoinExecutor { ttl_ms, grace_ms, .. } => {
                let lease = self.config.executor_lease;
                (*ttl_ms, *grace_ms) = (lease.ttl.as_millis() as u64, lease.grace.as_millis() as u64);
            }
            LogCommand::Skip { request, report, progress } => {
                (*report, *progress) = self.last_report(request)?;
            }
            LogCommand::Catalog { at, .. } | LogCommand::CatalogV2 { at, .. } => {
                *at = self.lead.as_mut().map_or(*at, |lead| lead.timestamps.now(self.now.wall_ms));
            }
            _ => {}
        }
        if let LogCommand::CatalogV2 { request, at } = &mut command {
            self.add_collection_tick(request, *at);
        }
        Ok(command)
    }

    /// Proposes a command of the leader itself.
    pub(super) fn propose(&mut self, command: LogCommand) -> Result<Index, ProposeError> {
        self.propose_for(None, None, command)
    }

    /// Stamps a command with the time, encodes it, and appends it to the log.
    fn propose_for(
        &mut self,
        caller: Option<Arc<pb::Caller>>,
        request: Option<Ticket>,
        command: LogCommand,
    ) -> Result<Index, ProposeError> {
        let time = self.lead.as_ref().map_or_else(|| self.state.time(), |lead| lead.time(self.now.time));
        let changes = command.changes_membership();

        let digest = request.and_then(|ticket| self.digest_of(ticket));
        let request = request.map(|ticket| ticket.id);
        let data = codec::encode_proposal(
            &LogProposal { time, wall_ms: self.now.wall_ms, request, digest, caller, command },
            self.write_level(),
        );
        if changes { self.raft.propose_change(data) } else { self.raft.propose(data) }
    }

    /// Whether a request may wait briefly for others of its kind. The heartbeats of participants are as frequent as those
    /// of executors, but readers wait for their ticks.
    pub(super) const fn paces(&self, query: Query<'_>) -> bool {
        matches!(query, Query::Heartbeat(..)) && self.config.level >= PACED_RENEWALS_LEVEL
    }

    /// Queues a question until a majority has confirmed that this node still leads.
    pub(super) fn read_for(
        &mut self,
        requester: Requester,
        caller: Caller,
        question: Question,
    ) -> Result<(), Refused> {
        let token = self.waiting.token();
        let is_paced = question.query().is_some_and(|query| self.paces(query));
        let started = if is_paced { self.raft.read_paced(token) } else { self.raft.read(token) };
        started.map_err(|error| self.not_taken(error))?;

        self.waiting.reads.insert(token, Read { requester, caller, question, heard: self.now.time });
        self.wait(WaitsFor::Read(token), requester);
        Ok(())
    }

    /// A majority has confirmed a read, which is answered when the state has applied `index`. But leases are renewed at once while
    /// the log waits for a disk or for heavy entries, because they would end meanwhile.
    pub(super) fn read_confirmed(&mut self, token: u64, index: Index) {
        let Some(read) = self.waiting.reads.remove(&token) else { return };

        let is_held_up = (self.values.fetches.hold_up_log() || self.turn.has_backlog())
            && self.lead.as_ref().is_some_and(LeaderState::is_active);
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

            if let Some(Query::AllocateTimestamps(request)) = read.question.query() {
                match self.allocate_timestamps(request.count) {
                    Some(reply) => self.answer(read.requester, reply.unwrap_or_else(refused)),
                    // The bound of timestamps must rise first: try again after the next entry.
                    None => _ = self.waiting.confirmed.insert((self.state.index().next(), token), read),
                }
                continue;
            }

            let reply = match read.question {
                Question::Right(_, command) if let Some(reply) = self.renew_early(&command) => Ok(reply),
                Question::Right(request, command) => {
                    let deadline = read.heard + self.config.timing.request_timeout;
                    match self.change_for(read.requester, read.caller, request, *command) {
                        Ok(()) => self.waiting.pass_deadline_on(token, deadline),
                        Err(why) => self.refuse_unproposed(read.requester, why),
                    }
                    continue;
                }
                Question::Index => Ok(self.read_index_for(read.requester, index)),
                Question::Space(request) => self.answer_on_space(request),
                Question::Request(request) => {
                    match self.serve_query(read.requester, read.caller, request, read.heard) {
                        Ok(()) => continue,
                        Err(refusal) => Err(refusal),
                    }
                }
            };

            match reply {
                Ok(reply) => self.answer(read.requester, reply),
                Err(refusal) => self.refuse_unproposed(read.requester, refusal.into()),
            }
        }
    }

    /// Answers a confirmed query, which arrived at `heard`.
    fn serve_query(
        &mut self,
        requester: Requester,
        caller: Caller,
        request: Request,
        heard: Time,
    ) -> Result<(), pb::Refusal> {
        let index = self.state.index().0;

        match request.query() {
            Query::Heartbeat(beat, extension) => self.heartbeat(requester, beat, extension, heard)?,
            Query::ParticipantHeartbeat(beat) => self.participant_heartbeat(requester, beat, heard)?,
            Query::WorkerHeartbeat(beat, progress) => {
                let reply = self.worker_heartbeat(beat, progress, heard)?;
                match request {
                    // Such a worker takes no orders, which are all that the tail would hold.
                    Request::V1(_) => self.answer(requester, reply),
                    Request::V2(_) => self.answer_from_state(requester, reply.into()),
                }
            }
            Query::KeepSession(session) => {
                let reply = self.keep_session(session, heard)?;
                self.answer(requester, reply);
            }
            Query::TransferLeader(_) => self.answer(requester, transfers::leads(self.config.node)),
            Query::ListMembers(_) => {
                let body = Some(client_reply::Body::ListMembers(self.list_members()));
                self.answer(requester, pb::ClientReply { index, body });
            }
            Query::GetTicks(_) => {
                let ticks =
                    self.ticks().ok_or_else(|| self.unavailable("this node has just been deposed"))?;
                let reply = pb::ClientReply { index, body: None };
                self.respond(requester, Response::new(reply, Answer::GetTicks(ticks).into()));
            }
            Query::ApplicationStatus(_) => self.respond(requester, self.application_status()),
            query => {
                if matches!(query, Query::QueryApplication(_)) {
                    self.require_application()?;
                }

                let time =
                    self.lead.as_ref().map_or_else(|| self.state.time(), |lead| lead.time(self.now.time));
                let Response { reply, tail } = self.state.query_as(&caller, query, time);
                let reply = self.with_ticks(self.with_positions(reply));
                let reply = self.with_early_renewals(reply);
                self.answer_query(requester, Response { reply, tail }, (caller, request, time));
            }
        }
        Ok(())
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
        mark::reach_if(!self.waiting.proposals.is_empty(), CodePath::DeposedWithProposals);
        mark::reach_if(!self.waiting.reads.is_empty(), CodePath::DeposedWithReads);
        mark::reach_if(!self.waiting.confirmed.is_empty(), CodePath::DeposedWithConfirmed);

        let proposals = self.waiting.proposals.keys().chain(self.waiting.changes.keys());
        let has_handed_over = self.leadership.end_transfer();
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
            mark::reach_if(self.waiting.count() < waited, CodePath::RequestTimedOut);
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
}
