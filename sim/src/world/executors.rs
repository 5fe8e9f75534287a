//! Events of executors: steps of agents, and their requests.

use super::{World, describe, processes::SIGKILL};
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Event, Origin},
        random::{Purpose, draw},
        v1_form,
        wire::{self, Answer, Either},
    },
    machines::executor::{Asked, Executor, Process},
    metrics::marks::SimMark,
    oracle::{Invariant, reading::brief},
    plan::MessageKind,
};
use bytes::Bytes;
use quorate_core::{
    agent::{Agent, AgentInput, AgentOutput, ExecutorInput, ExecutorOutput},
    types::{AttemptId, CallKey, ExecutorId, Index, LeaseId, RequestKey, Time},
};
use quorate_models::Observation;
use quorate_proto::{
    v1::{self as pb, client_reply::Body, client_request::Body as Ask},
    v2,
    wire::Wire,
};
use std::{borrow::Cow, time::Duration};

const HELD_INPUTS: usize = 20_000;
/// An agent may be late by so much, milliseconds: its clock is looked at in whole steps.
const LATE_MS: u64 = 20;

impl World {
    pub(super) fn start_agent(&mut self, place: u8, run: u64) {
        let executor = &mut self.executors[usize::from(place)];
        if executor.agent.is_some() || executor.run != run || executor.outside {
            return;
        }
        executor.run += 1;
        let seed = draw(self.plan.seed, Purpose::AgentSeed, &[u64::from(place), executor.run]);
        executor.target = (seed % self.plan.masters.clocks.len() as u64) as u8;
        let now = executor.clock.now(self.time);
        let program = if executor.reads_tails { Agent::start } else { Agent::new };
        let mut config = executor.config(&self.plan.executors);
        if self.plan.recovery.is_none() && place % 2 == 1 {
            config.cluster = crate::plan::founders::CLUSTER;
        }
        crate::metrics::option_coverage::note_settings("executor", &config);
        let (mut agent, run) = (program(config, seed, now), executor.run);
        self.recover_agent(usize::from(place), &mut agent);
        self.executors[usize::from(place)].agent = Some(agent);
        self.mark(20, place, run, &[]);
        self.line(Endpoint::Executor(place), "start", || format!("run {run}"));
        self.agent_stepped(usize::from(place));
    }

    /// Ends the process of an agent. Its guards notice that their pipes are closed, and kill its tasks.
    pub(super) fn stop_agent(&mut self, place: u8) -> bool {
        let executor = &mut self.executors[usize::from(place)];
        if executor.agent.is_none() {
            return false;
        }
        executor.stop();
        self.mark(21, place, 0, &[]);
        self.kill_orphans(place);
        true
    }

    /// Kills the processes of a machine without an agent, except those that may survive it.
    pub(super) fn kill_orphans(&mut self, place: u8) {
        let executor = &self.executors[usize::from(place)];
        let serials =
            Vec::from_iter(executor.processes.keys().copied().filter(|it| !executor.may_survive(*it)));

        self.line(Endpoint::Executor(place), "stop", || format!("{} processes die with it", serials.len()));
        for serial in serials {
            self.kill(place, serial, SIGKILL);
        }
    }

    pub(super) fn step_agent(&mut self, at: usize, input: impl Into<ExecutorInput>) {
        let input = input.into();
        self.executors[at].woke = matches!(input, ExecutorInput::Released(AgentInput::Deadline));
        let executor = &mut self.executors[at];
        let Some(agent) = &mut executor.agent else { return };
        if executor.pauses > 0 {
            if executor.held_count() < HELD_INPUTS {
                executor.hold(input);
            }
            return;
        }
        if matches!(input, ExecutorInput::Released(AgentInput::Shutdown) | ExecutorInput::ShutdownForRestart)
        {
            agent.attempts().for_each(|(attempt, _)| self.availability.doom(&attempt));
        }
        if let Some(oracles) = &mut self.oracles {
            // The jobs model checks a shutdown that need not stop all tasks at once.
            let spares = match input {
                ExecutorInput::ShutdownForRestart if !executor.survivors.is_empty() => true,
                ExecutorInput::ShutdownForRestart | ExecutorInput::Released(AgentInput::Shutdown) => {
                    executor.directory.is_some() && executor.graces.values().any(|it| it.starts_first)
                }
                _ => false,
            };
            let seen =
                if spares { Cow::Owned(AgentInput::Deadline) } else { v1_form::of_agent_input(&input) };
            oracles.agent_rules.takes((at as u8, executor.run), agent, &seen);
        }
        agent.process(executor.clock.now(self.time), input);
        self.agent_stepped(at);
    }

    pub(super) fn agent_stepped(&mut self, at: usize) {
        let mut answers = Vec::new();
        self.ledger.step += 1;
        while let Some(output) = self.executors[at].agent.as_mut().and_then(Agent::next_output) {
            answers.extend(self.handle_agent_output(at, output));
        }
        let executor = &self.executors[at];
        if let (Some(oracles), Some(agent)) = (&mut self.oracles, &executor.agent) {
            oracles.agent_rules.stepped(&mut self.ledger, (at as u8, executor.run), agent);
        }
        self.own_lease(at);
        self.follow_stop_delays(at);
        self.watch_cut_off(at);
        self.arm_agent(at);
        answers.into_iter().for_each(|input| self.step_agent(at, input));
    }

    /// Checks that an agent whose lease has expired has no running tasks.
    fn own_lease(&mut self, at: usize) {
        let executor = &self.executors[at];
        let local = executor.clock.local(self.time);
        let Some(agent) = &executor.agent else { return };
        if local < executor.lease_until || agent.attempts().next().is_none() {
            return;
        }

        // An agent without a deadline has given its lease up, and is killing what still runs.
        let serves = agent.deadline().is_some();
        let runs = agent
            .attempts()
            .find(|(id, phase)| serves && *phase == pb::AttemptPhase::Running && !self.unleased.contains(id));
        let until = executor.lease_until;
        self.ledger.check(Invariant::OwnLease, runs.is_none(), || {
            format!("machine {at} keeps {runs:?} at {local:?}; its lease lasted until {until:?}")
        });
    }

    pub(super) fn arm_agent(&mut self, at: usize) {
        self.caused_by_input();
        let executor = &mut self.executors[at];
        let Some(deadline) = executor.agent.as_ref().and_then(Agent::next_deadline) else { return };
        let wake = executor.clock.true_time(deadline).max(self.time);
        if wake < executor.wake {
            executor.wake = wake;
            self.queue.push(wake, Event::AgentWake { executor: at as u8 });
        }
    }

    pub(super) fn agent_wakes(&mut self, place: u8) {
        let at = usize::from(place);
        let executor = &mut self.executors[at];
        if executor.wake > self.time {
            return;
        }
        executor.wake = u64::MAX;
        if executor.pauses > 0 {
            return;
        }

        let Some(agent) = executor.agent.as_ref() else { return };
        if agent.next_deadline().is_some_and(|time| time <= executor.clock.local(self.time)) {
            self.mark(22, place, 0, &[]);
            self.line(Endpoint::Executor(place), "deadline", String::new);
            self.step_agent(at, AgentInput::Deadline);
        } else {
            self.arm_agent(at);
        }
    }

    /// Continues a stopped agent.
    pub(super) fn resume_agent(&mut self, at: usize) {
        // An upgrade that has not ended by now is given up.
        self.executors[at].handover = None;
        self.executors[at].beat_at = Time(0);
        let now = self.executors[at].clock.local(self.time);
        for (attempt, _) in self.executors[at].agent.iter().flat_map(Agent::attempts) {
            self.availability.resumed(attempt, now);
        }
        for input in self.executors[at].take_held() {
            self.step_agent(at, input);
        }
        self.step_agent(at, AgentInput::Deadline);
    }

    /// Returns what the machine answers at once.
    fn handle_agent_output(&mut self, at: usize, output: ExecutorOutput) -> Option<ExecutorInput> {
        match output {
            ExecutorOutput::Released(output) => self.agent_output(at, output),
            ExecutorOutput::Request { key, request, timeout, .. } => {
                let left = &self.executors[at].unadopted;
                self.ledger.check_at_stake(Invariant::RunsOn, !left.is_empty(), left.is_empty(), || {
                    format!(
                        "machine {at} talks to the masters, and has not taken over the guards of {left:?}"
                    )
                });
                self.agent_asks(at, (key, timeout), Box::new(v1_form::of_request(&request)), Some(&request));
            }
            ExecutorOutput::Start { attempt, specification, tail, deadline, .. } => {
                self.start_process(at, attempt, (&specification, Some(&tail)), deadline);
            }
            ExecutorOutput::Fetch { attempt, order, container, .. } => {
                return Some(self.fetch_image(at, attempt, order, &container.image));
            }
            ExecutorOutput::Adopt { attempt, deadline, .. } => {
                self.executors[at].unadopted.remove(&attempt);
                if deadline != Time::FAR {
                    self.ledger.check(Invariant::RunsOn, !self.unleased.contains(&attempt), || {
                        format!("{attempt} needs no lease, and its guard gets a deadline")
                    });
                    self.extend(at, deadline);
                }
                return Some(Self::measured(&attempt));
            }
            ExecutorOutput::CheckReadiness { attempt, .. } => {
                self.serials_of(at, &attempt).into_iter().for_each(|serial| self.check_readiness(at, serial));
            }
            other => self.carry_out_durable(at, other),
        }
        None
    }

    fn agent_output(&mut self, at: usize, output: AgentOutput) {
        let place = at as u8;
        match output {
            AgentOutput::Request { key, request, timeout } => {
                self.agent_asks(at, (key, timeout), request, None);
            }
            AgentOutput::CallReply { key: own, reply } => {
                let Some((to, run, key)) = self.executors[at].calls.remove(&own) else {
                    return self
                        .ledger
                        .report(Invariant::Contract, format!("machine {at}: call {own} is answered twice"));
                };
                if let Some(oracles) = &mut self.oracles {
                    let who = (place, self.executors[at].run);
                    oracles.process_rules.call_answered(&mut self.ledger, who, own, &reply);
                    oracles.agent_rules.answers(&mut self.ledger, who, &reply);
                }
                let bytes = Bytes::from(reply.encode_to_vec());
                self.mark(23, place, key.0, &bytes);
                self.line(Endpoint::Executor(place), "reply", || {
                    format!("-> {} {}", to + 1, describe::call_reply(&reply))
                });
                let times = self.network.send(
                    self.time,
                    Endpoint::Executor(place),
                    Endpoint::Master(to),
                    1,
                    MessageKind::Other,
                );
                if let Some(time) = times[0] {
                    self.queue.push(time, Event::CallAnswer { to, run, key, reply: Some(bytes) });
                }
            }
            AgentOutput::Start { attempt, specification, deadline } => {
                self.start_process(at, attempt, (&specification, None), deadline);
            }
            AgentOutput::Check { attempt } => {
                self.serials_of(at, &attempt).into_iter().for_each(|serial| self.check(place, serial));
            }
            AgentOutput::Terminate { attempt } => {
                self.line(Endpoint::Executor(place), "terminate", || attempt.to_string());
                self.availability.terminated(&mut self.ledger, &attempt);
                self.oracles.iter_mut().for_each(|oracles| oracles.process_rules.ordered(&attempt));
                for serial in self.serials_of(at, &attempt) {
                    self.check_stop_delay(at, serial);
                    self.terminate(place, serial);
                }
            }
            AgentOutput::Kill { attempt } => {
                self.line(Endpoint::Executor(place), "kill", || attempt.to_string());
                self.watch_kill(&attempt);
                self.oracles.iter_mut().for_each(|oracles| oracles.process_rules.ordered(&attempt));
                for serial in self.serials_of(at, &attempt) {
                    self.check_grace(at, serial);
                    self.kill(place, serial, SIGKILL);
                }
            }
            AgentOutput::Forget { attempt } => {
                self.executors[at].unforgotten.remove(&attempt);
                let left = self.serials_of(at, &attempt);
                self.ledger.check(Invariant::Contract, left.is_empty(), || {
                    format!("machine {at} forgets {attempt}, which still runs")
                });
            }
            AgentOutput::Extend { deadline } => self.extend(at, deadline),
            AgentOutput::Trace(event) => {
                self.line(Endpoint::Executor(place), "trace", || format!("{event:?}"));
                match event {
                    quorate_core::agent::AgentTrace::Registered { .. } => self.note_registration(place),
                    quorate_core::agent::AgentTrace::Fenced { .. } => self.check_lease_kept(place),
                    _ => {}
                }
            }
            AgentOutput::Stop => {
                self.stop_agent(place);
            }
        }
    }

    /// Checks a kill that only the passing of time has brought, by an agent that still has its lease.
    fn check_grace(&mut self, at: usize, serial: u64) {
        let executor = &self.executors[at];
        let has_lease = executor
            .agent
            .as_ref()
            .is_some_and(|agent| agent.deadline() > Some(executor.clock.local(self.time)));
        let Some(kill_from) = executor.graces[&serial].ends else { return };
        if !executor.woke || !has_lease {
            return;
        }

        let now = executor.clock.local(self.time);
        self.ledger.check(Invariant::GraceKept, now >= kill_from, || {
            format!("machine {at} kills process {serial} at {now:?}; it has time until {kill_from:?}")
        });
    }

    fn serials_of(&self, at: usize, attempt: &AttemptId) -> Vec<u64> {
        let executor = &self.executors[at];
        let own = |process: &Process| process.run == executor.run && process.attempt == *attempt;
        executor.processes.iter().filter(|(_, process)| own(process)).map(|(serial, _)| *serial).collect()
    }

    /// With `in_v2`, that is what is sent, and `request` is its form in `quorate.v1`.
    fn agent_asks(
        &mut self,
        at: usize,
        (key, timeout): (RequestKey, Duration),
        request: Box<pb::ClientRequest>,
        in_v2: Option<&v2::Request>,
    ) {
        let place = at as u8;
        let executor = &mut self.executors[at];
        let run = executor.run;
        let to = executor.target;
        let bytes = wire::encode(&*request, in_v2);
        let sent = executor.clock.local(self.time);
        let limit = executor.clock.true_time(sent + timeout).max(self.time + 1);
        self.mark(24, place, key.0, &bytes);
        self.line(Endpoint::Executor(place), "ask", || format!("-> {} {}", to + 1, brief(&request)));
        let kind = match &request.body {
            Some(Ask::Heartbeat(_)) => MessageKind::AgentHeartbeat,
            _ => MessageKind::Other,
        };
        if kind == MessageKind::AgentHeartbeat {
            self.executors[at].heartbeats_sent.insert(key, Time(self.time));
            let waited = self.executors[at].beats(sent);
            let most = self.plan.executors.heartbeat_ms + LATE_MS;
            self.ledger.check(Invariant::BeatsOn, waited <= Duration::from_millis(most), || {
                format!("machine {at} sends a heartbeat {waited:?} after the last one; {most} ms is the most")
            });
        }
        self.watch_asking(at, key, &request);
        self.executors[at].asked.insert(key, Asked { request, sent });
        let key = RequestKey(key.0 + self.executors[at].key_offset);
        let origin = Origin::Agent { executor: place, run, key };
        self.queue.push(limit, Event::AgentTimeout { executor: place, run, key });
        if kind == MessageKind::AgentHeartbeat && self.executors[at].heartbeat_holds > 0 {
            return self.executors[at].held_heartbeats.push((origin, bytes));
        }
        let from = Endpoint::Executor(place);
        let to_end = Endpoint::Master(to);
        for time in self.network.send(self.time, from, to_end, 1, kind).into_iter().flatten() {
            self.queue.push(time, Event::Request { to, origin, bytes: bytes.clone() });
        }
    }

    fn watch_asking(&mut self, at: usize, key: RequestKey, request: &pb::ClientRequest) {
        let (executor, Some(oracles)) = (&self.executors[at], &mut self.oracles) else { return };
        match &request.body {
            Some(Ask::Heartbeat(beat)) => {
                oracles.agent_rules.asks((at as u8, executor.run), key, beat.executor);
            }
            Some(Ask::RegisterExecutor(ask)) => {
                let now = self.executors[at].clock.local(self.time);
                self.executors[at].registers.entry(ask.incarnation).or_insert(now);
            }
            Some(Ask::DeregisterExecutor(_)) => {
                let own = |process: &&Process| process.run == executor.run;
                let left = executor.processes.values().find(own);
                self.ledger.check(Invariant::LeavesIdle, left.is_none(), || {
                    format!("machine {at} leaves the cluster, and runs {:?}", left.map(|left| &left.attempt))
                });
            }
            _ => {}
        }
    }

    /// A leader proposes the end of an executor's lease: heartbeats that were held back arrive at this moment.
    pub(super) fn deliver_held_heartbeats(&mut self, place: u8, lease: LeaseId) {
        let Some(node) = &self.masters[usize::from(place)].node else { return };
        let lost = |id: Option<ExecutorId>| {
            id.and_then(|id| node.state().executor(id)).is_some_and(|executor| executor.lease == lease.0)
        };
        let executor = self
            .executors
            .iter_mut()
            .find(|executor| !executor.held_heartbeats.is_empty() && lost(executor.id));
        let Some(executor) = executor else { return };
        for (origin, bytes) in core::mem::take(&mut executor.held_heartbeats) {
            self.marks.hit(SimMark::LastWordHeard);
            self.queue.push(self.time, Event::Request { to: place, origin, bytes });
        }
    }

    /// An answer, or `None`: then the next request goes to another master.
    pub(super) fn agent_answered(&mut self, place: u8, run: u64, key: RequestKey, reply: Option<Bytes>) {
        let at = usize::from(place);
        let executor = &mut self.executors[at];
        if executor.run != run {
            return;
        }
        let own = key.0.checked_sub(executor.key_offset);
        let Some((key, asked)) = own.and_then(|own| executor.asked.remove_entry(&RequestKey(own))) else {
            return self.broker_answered(place, key, reply);
        };
        let Ok(answer) = reply.map(Answer::decode).transpose() else {
            return self.ledger.report(Invariant::Contract, "an answer does not decode".to_owned());
        };
        let reply = answer.as_ref().map(|answer| &answer.reply);
        let masters = self.plan.masters.clocks.len() as u64;
        match reply.map(|reply| &reply.body) {
            None => executor.target = (u64::from(executor.target) + 1).wrapping_rem(masters) as u8,
            Some(Some(Body::Refusal(refusal))) if refusal.code() == pb::RefusalCode::Unavailable => {
                let next =
                    if refusal.leader > 0 { refusal.leader - 1 } else { u64::from(executor.target) + 1 };
                executor.target = (next % masters) as u8;
            }
            Some(_) => {}
        }
        if let Some(reply) = reply {
            executor.learn(&asked, reply);
        }
        if let Some(Ask::Heartbeat(beat)) = &asked.request.body {
            let sent = self.executors[at].heartbeats_sent.remove(&key).unwrap_or_default();
            // A paused agent may never read the answer.
            let is_acknowledged = self.executors[at].pauses == 0
                && reply.is_some_and(|reply| matches!(reply.body, Some(Body::Heartbeat(_))));
            let executor = ExecutorId(beat.executor);
            self.observe(Observation::Heartbeat { machine: place, executor, sent, is_acknowledged });
        }
        self.mark(25, place, key.0, &[u8::from(reply.is_some())]);
        if let (Some(oracles), Some(answer)) = (&mut self.oracles, &answer) {
            // The requests of an agent overlap, so answers have no order.
            oracles.answers.check_answer(
                &mut self.ledger,
                &oracles.consensus,
                &oracles.reference,
                (&*asked.request).into(),
                Index(0),
                (&answer.reply, answer.reason),
            );
        }
        self.line(Endpoint::Executor(place), "answered", || {
            answer.as_ref().map_or_else(|| "nothing".to_owned(), describe::answer)
        });

        if self.executors[at].reads_tails {
            self.step_agent(
                at,
                ExecutorInput::Reply { key, reply: answer.map(|it| Box::new(it.into_reply())) },
            );
        } else {
            self.step_agent(at, AgentInput::Reply { key, reply: answer.map(|it| Box::new(it.reply)) });
        }
    }

    pub(super) fn call_arrives(&mut self, to: u8, from: u8, run: u64, key: CallKey, bytes: &Bytes) {
        let at = usize::from(to);
        let (call, in_v2) = match Either::<pb::ExecutorCall, v2::PreDispatchRequest>::decode(bytes.clone()) {
            Ok(Either::V1(call)) => (call, None),
            Ok(Either::V2(in_v2)) => (v1_form::of_call(&in_v2), Some(in_v2)),
            Err(error) => {
                return self.ledger.report(Invariant::Contract, format!("a call does not decode: {error}"));
            }
        };

        // An old program has no service for an added call, which then fails as if nobody listened.
        let executor = &mut self.executors[at];
        if executor.agent.is_none() || (in_v2.is_some() && !executor.reads_tails) {
            let times = self.network.send(
                self.time,
                Endpoint::Executor(to),
                Endpoint::Master(from),
                1,
                MessageKind::Other,
            );
            if let Some(time) = times[0] {
                self.queue.push(time, Event::CallAnswer { to: from, run, key, reply: None });
            }
            return;
        }

        let own = executor.call_key();
        executor.calls.insert(own, (from, run, key));
        if let Some(oracles) = &mut self.oracles {
            oracles.process_rules.called(to, own, &call);
        }
        self.mark(26, to, own.0, bytes);
        self.line(Endpoint::Executor(to), "called", || describe::call(&call));
        match in_v2 {
            Some(in_v2) => {
                self.step_agent(at, ExecutorInput::PreDispatch { key: own, request: Box::new(in_v2) });
            }
            None => self.step_agent(at, AgentInput::Call { key: own, call: Box::new(call) }),
        }
    }
}

impl Executor {
    /// Updates the lease from a master's answer.
    fn learn(&mut self, asked: &Asked, reply: &pb::ClientReply) {
        let (sent, ttl) = match (&asked.request.body, &reply.body) {
            (Some(Ask::RegisterExecutor(ask)), Some(Body::RegisterExecutor(registered))) => {
                self.id = Some(ExecutorId(registered.executor));
                self.beat_at = Time(0);
                self.lease_until = Time(0);
                // Of several tries, the first may be the one that was carried out.
                (self.registers.get(&ask.incarnation).copied().unwrap_or(asked.sent), registered.ttl_ms)
            }
            (Some(Ask::Heartbeat(beat)), Some(Body::Heartbeat(answer)))
                if Some(ExecutorId(beat.executor)) == self.id =>
            {
                (asked.sent, answer.ttl_ms)
            }
            _ => return,
        };
        self.lease_until = self.lease_until.max(sent + Duration::from_millis(ttl));
    }
}
