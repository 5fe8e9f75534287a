//! Requests to masters, their answers, and calls to executors.

use super::{World, describe, masters::fingerprint_of};
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Event, Origin},
        random::{Purpose, again, chance, draw, within},
        schema,
        time::MILLISECOND,
        v1_form,
        wire::{self, Answer, Either},
    },
    machines::{executor::place_of, master::Waiting},
    metrics::{marks::SimMark, option_coverage},
    oracle::{
        Invariant, answers, limit_refusals,
        reading::{RequestView, brief},
    },
    plan::MessageKind,
};
use bytes::Bytes;
use quorate_core::{
    Input, NodeInput,
    command::LogCommand,
    level::V2_LEVEL,
    raft::Role,
    types::{CallKey, ExecutorId, Index, JobId, LeaseId, ParticipantId, RequestKey, SessionId, TaskKey},
};
use quorate_models::Observation;
use quorate_proto::{
    v1::{self as pb, client_reply::Body, client_request::Body as Ask, executor_call::Body as Call},
    v2::{self, request::Body as AskV2},
    wire::Wire,
};

/// The time limit for the answer to a call.
const CALL_TIMEOUT: u64 = 1_000 * MILLISECOND;

impl World {
    pub(super) fn request_arrives(&mut self, to: u8, origin: Origin, bytes: &Bytes) {
        let at = usize::from(to);
        if self.masters[at].node.is_none() {
            return self.answer(to, origin, None);
        }
        let (request, in_v2) = match Either::<pb::ClientRequest, v2::Request>::decode(bytes.clone()) {
            Ok(Either::V1(request)) => {
                option_coverage::note_request(schema::V1_REQUEST, &request);
                (request, None)
            }
            Ok(Either::V2(in_v2)) => {
                option_coverage::note_request(schema::V2_REQUEST, &in_v2);
                (v1_form::of_request(&in_v2), Some(in_v2))
            }
            Err(error) => {
                return self
                    .ledger
                    .report(Invariant::Contract, format!("a request does not decode: {error}"));
            }
        };
        self.mark(9, to, 0, bytes);
        let view = RequestView { v1: &request, v2: in_v2.as_ref() };
        self.line(Endpoint::Master(to), "asked", || format!("{} by {origin:?}", view.brief()));
        let known_as = fingerprint_of(view);
        if let (Some(oracles), Some(Ask::Keys(call))) = (&mut self.oracles, &request.body) {
            oracles.reference.unrepeated.sent(call);
        }

        if let (_, Some(&AskV2::ParticipantHeartbeat(v2::ParticipantHeartbeatRequest { participant, .. })))
        | (Some(&Ask::Tick(pb::TickRequest { participant, .. })), _) = (view.body(), view.v2_body())
        {
            self.observe(Observation::ParticipantHeard(ParticipantId(participant)));
        }

        let (quorum_term, asked) = self.asked_now(at);
        let master = &mut self.masters[at];
        let key = master.request_key();
        let request = Box::new(request);
        *master.direct.entry(known_as).or_default() += 1;
        master.requests.insert(key, Waiting { origin, request: request.clone(), quorum_term, asked });
        master.v2_requests.extend(in_v2.clone().map(|request| (key, request)));
        let logged_in = match origin {
            Origin::Client { client, attempt } => self.clients[usize::from(client)].caller(attempt),
            Origin::Agent { .. } => None,
        };
        match (in_v2, logged_in.or(self.root.as_ref()).cloned()) {
            (Some(in_v2), caller) => self.step_master(at, NodeInput::Request(key, caller, Box::new(in_v2))),
            (None, Some(caller)) => self.step_master(at, Input::RequestAs { key, caller, request }),
            (None, None) => self.step_master(at, Input::Request { key, request }),
        }
    }

    pub(super) fn request_gone(&mut self, to: u8, origin: Origin) {
        let at = usize::from(to);
        let master = &mut self.masters[at];
        let waiting = &mut master.requests;
        let found = waiting.iter().find(|(_, waiting)| waiting.origin == origin).map(|(key, _)| *key);
        if let Some(key) = found {
            waiting.remove(&key);
            master.v2_requests.remove(&key);
            master.left.insert(key);
            self.mark(10, to, key.0, &[]);
            self.step_master(at, Input::RequestGone { key });
        }
    }

    pub(super) fn reply(
        &mut self,
        at: usize,
        key: RequestKey,
        waiting: &Waiting,
        (reply, tail): (pb::ClientReply, v2::ReplyTail),
    ) {
        let v2_request = self.masters[at].v2_requests.remove(&key);
        let request = RequestView { v1: &waiting.request, v2: v2_request.as_ref() };
        let master = &self.masters[at];
        let reason = master.node.as_ref().map(|node| node.refusal_reason(key)).unwrap_or_default();

        // An older master passes no tail on, so a job that it answers with must be whole without one.
        let has_job = matches!(reply.body, Some(Body::Job(_) | Body::ListJobs(_) | Body::PlanJob(_)));
        let tail = (master.program >= V2_LEVEL || has_job).then_some(tail);
        let answer = Answer { reply, tail, reason };

        let reply = &answer.reply;
        if answers::needs_confirmation(request) {
            self.deposed(at, (waiting.quorum_term, waiting.asked), reply);
        }
        // A leader may pass on the late refusal of a predecessor, to which it had forwarded the request.
        if self.masters[at].node.as_ref().is_some_and(|node| node.raft().term() <= waiting.quorum_term) {
            let flow = self.plan.masters.flow(at);
            limit_refusals::check_answer(
                &mut self.ledger,
                &self.masters[at],
                request,
                (reply, reason),
                &flow,
            );
        }
        if reason == pb::RefusalReason::NotProposed
            && let (Some(oracles), Some(Ask::Keys(call))) = (&mut self.oracles, &waiting.request.body)
        {
            oracles.reference.unrepeated.settled(&mut self.ledger, call);
        }

        self.lost_leases_stay_lost(at, &waiting.request, reply);
        self.check_diverged_answers(at, &waiting.request, reply);
        if let (Some(Ask::Heartbeat(beat)), Some(Body::Heartbeat(_))) = (&waiting.request.body, &reply.body) {
            self.latency.heard(ExecutorId(beat.executor), self.time);
        }
        if let (Some(oracles), Some(Body::Heartbeat(beat))) = (&self.oracles, &reply.body) {
            oracles.reference.launches.told(&mut self.ledger, beat);
        }
        self.line(Endpoint::Master(at as u8), "answer", || {
            format!("{} to {:?}: {}", request.brief(), waiting.origin, describe::answer(&answer))
        });
        self.answer(at as u8, waiting.origin, Some(Bytes::from(answer.encode_to_vec())));
    }

    /// Checks an acknowledged keep-alive: the leader's log must not contain the end of the lease, except after the
    /// acknowledgement in the same step.
    fn lost_leases_stay_lost(&mut self, at: usize, request: &pb::ClientRequest, reply: &pb::ClientReply) {
        if self.oracles.is_none() {
            return;
        }

        let Some(node) = self.masters[at].node.as_ref() else { return };
        let state = node.state();
        let lease = match (&request.body, &reply.body) {
            (Some(Ask::Heartbeat(beat)), Some(Body::Heartbeat(_))) => {
                state.executor(ExecutorId(beat.executor)).map(|executor| LeaseId(executor.lease))
            }
            (Some(Ask::KeepSession(ask)), Some(Body::KeepSession(_))) => {
                state.session_lease(SessionId(ask.session))
            }
            _ => return,
        };
        let (Some(lease), raft) = (lease, node.raft()) else { return };
        if raft.role() != Role::Leader {
            return;
        }
        let ends = |index: &u64| {
            let entry = raft.entry(Index(*index)).and_then(|entry| wire::proposal(&entry.data));
            entry.is_some_and(
                |entry| matches!(&entry.command, LogCommand::ExpireLeases { leases } if leases.contains(&lease)),
            )
        };
        let ended = (state.index().0 + 1..=self.masters[at].ended_at.0).find(ends);
        self.ledger.check(Invariant::LeaseStaysLost, ended.is_none(), || {
            format!(
                "leader {} acknowledges {}, whose lease {lease} entry {ended:?} ends",
                at + 1,
                brief(request)
            )
        });
    }

    /// Checks that a call matches the present assignment of its task.
    fn call_current(&mut self, at: usize, call: &pb::ExecutorCall) {
        let Some(state) = self.masters[at].node.as_ref().map(|node| node.state()) else { return };
        let (header, key) = match &call.body {
            Some(Call::PreDispatch(call)) => (call.header, &call.attempt),
            Some(Call::Confirm(call)) => (call.header, &call.attempt),
            Some(Call::Stop(call)) => (call.header, &call.attempt),
            None => return,
        };
        let (Some(header), Some(key)) = (header, key) else { return };
        if header.index != state.index().0 {
            return;
        }

        let Some(job) = JobId::parse(&key.job) else { return };
        let task = state.task(&TaskKey { job, number: key.number });
        let holds = task.is_some_and(|task| task.epoch == key.epoch && task.executor == header.executor);
        self.ledger.check(Invariant::CallCurrent, holds, || {
            format!("node {} sends {}; the task is {task:?}", at + 1, describe::call(call))
        });
    }

    /// Sends an answer to the sender of the request; `None`: the connection is refused or reset.
    pub(super) fn answer(&mut self, from: u8, origin: Origin, reply: Option<Bytes>) {
        self.mark(11, from, 0, reply.as_ref().map_or(&[], |reply| &reply[..]));
        let times =
            self.network.send(self.time, Endpoint::Master(from), origin.endpoint(), 1, MessageKind::Other);
        if let Some(time) = times[0] {
            self.queue.push(time, Event::Answer { origin, from, recoveries: self.recoveries, reply });
        }
    }

    /// With `in_v2`, that is what is sent, and `call` is its form in `quorate.v1`.
    pub(super) fn call(
        &mut self,
        at: usize,
        (key, address): (CallKey, &str),
        call: &pb::ExecutorCall,
        in_v2: Option<&v2::PreDispatchRequest>,
    ) {
        let place = at as u8;
        self.call_current(at, call);
        let master = &mut self.masters[at];
        let run = master.run;
        let fresh = master.calls.insert(key);
        self.ledger
            .check(Invariant::Contract, fresh, || format!("node {}: call key {key} is used twice", at + 1));
        let bytes = wire::encode(call, in_v2);
        self.mark(12, place, key.0, &bytes);
        self.line(Endpoint::Master(place), "call", || format!("{address} {}", describe::call(call)));
        if let Some(to) = place_of(address).filter(|to| usize::from(*to) < self.executors.len()) {
            let from = Endpoint::Master(place);
            let to_end = Endpoint::Executor(to);
            let times = self.network.send(self.time, from, to_end, 1, MessageKind::Other);
            let late = self.call_late(place, run, key);
            for time in times.into_iter().flatten().map(|time| time + late) {
                self.queue.push(time, Event::Call { to, from: place, run, key, bytes: bytes.clone() });
            }
        }
        self.queue.push(self.time + CALL_TIMEOUT, Event::CallAnswer { to: place, run, key, reply: None });
    }

    /// The additional delay of a call. Calls need not arrive in order.
    fn call_late(&mut self, place: u8, run: u64, key: CallKey) -> u64 {
        let network = &self.plan.network;
        let luck = draw(self.plan.seed, Purpose::Call, &[u64::from(place), run, key.0]);
        if !chance(luck, network.call_ppm) {
            return 0;
        }
        self.marks.hit(SimMark::CallLate);
        within(again(luck, 1), 0, network.call_late_ms) * MILLISECOND
    }

    pub(super) fn call_answered(&mut self, to: u8, run: u64, key: CallKey, reply: Option<&Bytes>) {
        let at = usize::from(to);
        let master = &mut self.masters[at];
        if master.node.is_none() || master.run != run || !master.calls.remove(&key) {
            return;
        }
        let reply = match reply.map(|reply| pb::ExecutorCallReply::decode(reply.clone())).transpose() {
            Ok(reply) => reply.map(Box::new),
            Err(error) => {
                return self
                    .ledger
                    .report(Invariant::Contract, format!("a call's answer does not decode: {error}"));
            }
        };
        self.mark(13, to, key.0, &[u8::from(reply.is_some())]);
        self.line(Endpoint::Master(to), "call done", || format!("{key}: {reply:?}"));
        self.step_master(at, Input::CallDone { key, reply });
    }
}
