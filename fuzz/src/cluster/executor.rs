//! One executor: its agent, and the processes that really run.

use super::{Event, SERIAL, World, address_of, event::Call, master};
use crate::{CLUSTER, choices::Choices, requests::AnyRequest};
use prost::Message as _;
use quorate_core::{
    agent::{
        Agent, AgentConfig, AgentInput, AgentOutput, ExecutorInput, ExecutorOutput, Inventory, ProcessEvent,
    },
    offer,
    types::{AttemptId, CallKey, ExecutorId, Incarnation, Now, RequestKey, TaskKey, Time},
};
use quorate_models::{Observation, ProcessEvent as Observed, Scope};
use quorate_proto::{
    v1::{self as pb, client_reply::Body as Reply, client_request::Body as Request},
    v2,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// A group of processes and its guard.
#[derive(Clone, Debug)]
struct Process {
    /// The submission of the job that it belongs to.
    serial: String,
    /// When its guard begins to kill it. [`Time::FAR`]: its job has `disconnect`, and it needs no lease.
    guard: Time,
    /// When it was killed and is gone.
    killed: Option<Time>,
    started: bool,
    asked_to_end: bool,
}

impl Process {
    /// When it is gone at the latest, whatever its agent does.
    fn dies_at(&self) -> Time {
        let lease = master::lease_times();
        let at_guard = self.guard + lease.check + lease.kill;
        self.killed.map_or(at_guard, |killed| killed.min(at_guard))
    }
}

/// A machine with an agent.
#[derive(Clone, Debug)]
pub(crate) struct Executor {
    index: usize,
    agent: Option<Agent>,
    run: u64,
    /// The results that the agent has stored for its next run.
    results: Vec<pb::AttemptReport>,
    /// By the run of the agent that started them.
    processes: BTreeMap<(u64, AttemptId), Process>,
    /// Events that the agent has not received yet.
    unheard: VecDeque<(AttemptId, ProcessEvent)>,
    /// Unanswered requests, and when each times out.
    asked: BTreeMap<RequestKey, Time>,
    /// Unanswered calls, and the master's run and key that each came with.
    calls: BTreeMap<CallKey, (usize, u64, CallKey)>,
    last_call: u64,
    started: BTreeSet<(Incarnation, AttemptId)>,
    /// Unanswered heartbeats: the sender's registration, and when each was sent.
    heartbeats: BTreeMap<RequestKey, (ExecutorId, Time)>,
    /// What the models have not been shown yet.
    pub(super) observed: Vec<Observation>,
}

/// Whether an executor knows `quorate.v2` and has a durable identity. The second one runs the program of version 0.3.0.
const fn is_new(index: usize) -> bool {
    index == 0
}

pub(super) fn name_of(index: usize) -> String {
    format!("e{index}")
}

fn agent_of(index: usize, run: u64, results: &[pb::AttemptReport], now: Now) -> Agent {
    let mut labels = offer::labels(&[pb::Amount { name: offer::CPU.to_owned(), amount: 2_000 }]);
    labels.push(pb::Pair { name: "zone".to_owned(), value: ["a", "b"][index].to_owned() });
    labels.extend(
        is_new(index).then(|| pb::Pair { name: offer::CONTAINERS.to_owned(), value: "podman".to_owned() }),
    );
    labels.sort_by(|one, other| one.name.cmp(&other.name));

    let config = AgentConfig {
        cluster: CLUSTER,
        name: name_of(index),
        address: address_of(index),
        slots: 2,
        labels,
        heartbeat: Duration::from_millis(100),
        lease: master::lease_times(),
        directory: is_new(index).into(),
        ..AgentConfig::default()
    };
    let seed = 1_000 * (index as u64 + 1) + run;
    if !is_new(index) {
        return Agent::new(config, seed, now);
    }

    let mut inventory = Inventory::default();
    inventory.results = results.to_vec();
    let mut agent = Agent::start(config, seed, now);
    agent.recover(now, inventory);
    agent
}

impl Executor {
    pub(crate) fn new(index: usize, now: Now) -> Self {
        Self {
            index,
            agent: Some(agent_of(index, 1, &[], now)),
            run: 1,
            results: Vec::new(),
            processes: BTreeMap::new(),
            unheard: VecDeque::new(),
            asked: BTreeMap::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            started: BTreeSet::new(),
            heartbeats: BTreeMap::new(),
            observed: Vec::new(),
        }
    }

    fn observe(&mut self, attempt: &AttemptId, event: Observed) {
        self.observed.push(Observation::Process {
            machine: self.index as u8,
            attempt: attempt.clone(),
            event,
        });
    }

    /// Records what a process has done. If its agent still runs, the agent hears of it later.
    fn report(&mut self, (run, attempt): &(u64, AttemptId), event: ProcessEvent) {
        self.observe(attempt, (&event).into());
        if *run == self.run && self.agent.is_some() {
            self.unheard.push_back((attempt.clone(), event));
        }
    }

    pub(crate) const fn is_up(&self) -> bool {
        self.agent.is_some()
    }

    pub(crate) fn waits(&self, run: u64, key: RequestKey) -> bool {
        self.run == run && self.asked.contains_key(&key)
    }

    /// When its agent must be stepped, a process of it is gone, or a request of it times out.
    pub(crate) fn next_time(&self) -> Option<Time> {
        let agent = self.agent.as_ref().and_then(Agent::next_deadline);
        let deaths = self.processes.values().map(Process::dies_at);
        agent.into_iter().chain(deaths).chain(self.asked.values().copied()).min()
    }

    /// Requests that have timed out.
    pub(crate) fn overdue(&self, now: Time) -> Vec<RequestKey> {
        self.asked.iter().filter(|(_, due)| **due <= now).map(|(key, _)| *key).collect()
    }

    pub(crate) const fn run(&self) -> u64 {
        self.run
    }

    /// The agent's process has ended: every guard sees its pipe close.
    fn crash(&mut self, now: Time) {
        self.agent = None;
        let by = now + master::lease_times().kill;
        for process in self.processes.values_mut() {
            process.killed = Some(process.killed.map_or(by, |killed| killed.min(by)));
        }
        self.unheard.clear();
        self.asked.clear();
        self.heartbeats.clear();
        self.calls.clear();
    }

    /// Removes processes that are dead by now.
    pub(crate) fn bury(&mut self, now: Time) {
        let dead = self.processes.iter().filter(|(_, process)| process.dies_at() <= now);
        for key in dead.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.end(&key, stopped());
        }
    }

    fn end(&mut self, key: &(u64, AttemptId), event: ProcessEvent) {
        if self.processes.remove(key).is_some() {
            self.report(key, event);
        }
    }

    /// A process behaves normally: it starts, and ends when it is asked to.
    fn go_on(&mut self) -> bool {
        let run = self.run;
        let starting = self.processes.iter_mut().find(|((of, _), process)| *of == run && !process.started);
        if let Some((key, process)) = starting {
            process.started = true;
            let key = key.clone();
            self.report(&key, ProcessEvent::Started);
            return true;
        }
        let ending = self.processes.iter().find(|((of, _), process)| *of == run && process.asked_to_end);
        let Some(key) = ending.map(|(key, _)| key.clone()) else { return false };
        self.end(&key, stopped());
        true
    }
}

fn stopped() -> ProcessEvent {
    ProcessEvent::Ended { end: pb::AttemptEnd::Stopped, code: 0, message: String::new() }
}

fn exited(code: i32) -> ProcessEvent {
    ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code, message: String::new() }
}

impl World {
    /// The one mutation of an agent.
    pub(crate) fn step_executor(&mut self, index: usize, input: impl Into<ExecutorInput>) {
        let now = self.now;
        let Some(agent) = &mut self.executors[index].agent else { return };
        agent.process(now, input.into());
        self.drain_executor(index);
    }

    pub(crate) fn drain_executor(&mut self, index: usize) {
        while let Some(output) = self.executors[index].agent.as_mut().and_then(Agent::next_output) {
            self.obey(index, output);
        }
    }

    fn obey(&mut self, index: usize, output: ExecutorOutput) {
        match output {
            ExecutorOutput::Released(output) => self.obey_released(index, output),
            ExecutorOutput::Request { key, request, timeout, .. } => {
                self.executor_asks(index, key, AnyRequest::V2(request), timeout);
            }
            ExecutorOutput::Start { attempt, specification, deadline, .. } => {
                self.start_attempt(index, attempt, &specification, deadline);
            }
            ExecutorOutput::Fetch { attempt, order, .. } => {
                self.step_executor(
                    index,
                    ExecutorInput::Fetched { attempt, order, digest: Ok(format!("sha256:{order:064x}")) },
                );
            }
            ExecutorOutput::CheckReadiness { attempt, .. } => {
                self.executors[index].observe(&attempt, Observed::ReadinessChecked { has_passed: true });
                self.step_executor(index, ExecutorInput::ReadinessChecked { attempt, failure: None });
            }
            ExecutorOutput::StoreResults { results, .. } => self.executors[index].results = results,
            ExecutorOutput::DeleteVolume { volume, .. } => {
                let deletion = Observation::VolumeDeletion {
                    machine: index as u8,
                    volume: volume.clone(),
                    is_deleted: true,
                };
                self.executors[index].observed.push(deletion);
                self.step_executor(index, ExecutorInput::VolumeDeleted { volume, outcome: Ok(()) });
            }
            // The machine has no files, and its directory has a rival only if the input has made one up.
            ExecutorOutput::KeepFiles { .. } | ExecutorOutput::ChangeDirectory { .. } => {}
            other => unreachable!("this driver does not carry out {other:?}"),
        }
    }

    fn executor_asks(&mut self, index: usize, key: RequestKey, request: AnyRequest, timeout: Duration) {
        let executor = &mut self.executors[index];
        executor.asked.insert(key, self.now.time + timeout);

        let heartbeat = match &request {
            AnyRequest::V1(request) if let Some(Request::Heartbeat(beat)) = &request.body => Some(beat),
            AnyRequest::V2(request) if let Some(v2::request::Body::Heartbeat(beat)) = &request.body => {
                beat.released.as_ref()
            }
            _ => None,
        };
        executor.heartbeats.extend(heartbeat.map(|beat| (key, (ExecutorId(beat.executor), self.now.time))));
        self.events.push_back(Event::Ask { executor: index, run: executor.run, key, request });
    }

    fn obey_released(&mut self, index: usize, output: AgentOutput) {
        let (now, hostile) = (self.now.time, self.hostile);
        let executor = &mut self.executors[index];
        let run = executor.run;
        match output {
            AgentOutput::Request { key, request, timeout } => {
                self.executor_asks(index, key, AnyRequest::V1(request), timeout);
            }
            AgentOutput::CallReply { key, reply } => {
                if let Some((master, run, key)) = executor.calls.remove(&key) {
                    self.events.push_back(Event::Called { master, run, key, reply: Some(reply) });
                }
            }
            AgentOutput::Start { attempt, specification, deadline } => {
                self.start_attempt(index, attempt, &specification, deadline);
            }
            AgentOutput::Terminate { attempt } => {
                executor.observe(&attempt, Observed::Terminated);
                if let Some(process) = executor.processes.get_mut(&(run, attempt)) {
                    process.asked_to_end = true;
                }
            }
            AgentOutput::Kill { attempt } => {
                executor.observe(&attempt, Observed::Killed);
                let by = now + master::lease_times().kill;
                if let Some(process) = executor.processes.get_mut(&(run, attempt)) {
                    process.killed.get_or_insert(by);
                }
            }
            AgentOutput::Forget { attempt } => {
                let lives = executor.processes.contains_key(&(run, attempt.clone()));
                assert!(hostile || !lives, "{attempt} was forgotten, and runs");
            }
            AgentOutput::Extend { deadline } => {
                let own = executor.agent.as_ref().and_then(Agent::deadline);
                assert!(
                    hostile || own.is_none_or(|own| own == deadline),
                    "guards are told {deadline:?}: it is {own:?}"
                );
                for ((of, _), process) in &mut executor.processes {
                    if *of == run && process.guard != Time::FAR {
                        process.guard = deadline;
                    }
                }
            }
            AgentOutput::Check { attempt } => {
                if executor.processes.contains_key(&(run, attempt.clone())) {
                    executor.report(&(run, attempt), ProcessEvent::Checked { failure: None });
                }
            }
            AgentOutput::Trace(_) => {}
            AgentOutput::Stop => {
                let idle = executor.processes.keys().all(|(of, _)| *of != run);
                assert!(hostile || idle, "an agent stopped, and work of it runs");
                executor.crash(now);
            }
        }
    }

    fn start_attempt(
        &mut self,
        index: usize,
        attempt: AttemptId,
        spec: &pb::JobSpecification,
        deadline: Time,
    ) {
        let now = self.now.time;
        let serial = spec.environment.iter().find(|pair| pair.name == SERIAL);
        let serial = serial.map(|pair| pair.value.clone()).unwrap_or_default();
        if !self.hostile && deadline != Time::FAR {
            let agent = self.executors[index].agent.as_ref();
            let own = agent.and_then(Agent::deadline);
            assert!(
                own == Some(deadline) && now < deadline,
                "{attempt} starts at {now:?}: the lease ends {own:?}"
            );
            let incarnation = agent.and_then(Agent::incarnation).unwrap_or_default();
            let first = self.executors[index].started.insert((incarnation, attempt.clone()));
            assert!(first, "{attempt} starts a second time in one incarnation");
            self.nothing_runs_of(&attempt.task, &serial);
        }
        let executor = &mut self.executors[index];
        let process = Process { serial, guard: deadline, killed: None, started: false, asked_to_end: false };
        executor.observe(&attempt, Observed::Launched);
        executor.processes.insert((executor.run, attempt), process);
    }

    /// No other attempt of this task that needs a lease may have live processes.
    fn nothing_runs_of(&self, task: &TaskKey, serial: &str) {
        for executor in &self.executors {
            for ((_, other), process) in &executor.processes {
                let same = other.task == *task && process.serial == serial && process.guard != Time::FAR;
                assert!(!same, "{task} starts, and {other} runs on executor {}: {process:?}", executor.index);
            }
        }
    }

    pub(crate) fn answer_executor(
        &mut self,
        index: usize,
        run: u64,
        key: RequestKey,
        reply: Option<Box<v2::Reply>>,
    ) {
        if !self.executors[index].waits(run, key) {
            return;
        }
        self.executors[index].asked.remove(&key);

        if let Some((executor, sent)) = self.executors[index].heartbeats.remove(&key) {
            let body = reply.as_ref().and_then(|reply| reply.released.as_ref()?.body.as_ref());
            let is_acknowledged = matches!(body, Some(Reply::Heartbeat(_)));
            let heartbeat = Observation::Heartbeat { machine: index as u8, executor, sent, is_acknowledged };
            self.executors[index].observed.push(heartbeat);
        }

        if is_new(index) {
            self.step_executor(index, ExecutorInput::Reply { key, reply });
        } else {
            let reply = reply.map(|reply| Box::new(reply.into_parts().0));
            self.step_executor(index, AgentInput::Reply { key, reply });
        }
    }

    pub(crate) fn call(&mut self, index: usize, from: (usize, u64, CallKey), call: Call) {
        let executor = &mut self.executors[index];
        executor.last_call += 1;
        let key = CallKey(executor.last_call);
        executor.calls.insert(key, from);

        match call {
            Call::V1(call) => self.step_executor(index, AgentInput::Call { key, call }),
            Call::PreDispatch(request) => {
                self.step_executor(index, ExecutorInput::PreDispatch { key, request });
            }
        }
    }

    /// Lets one event happen to a process, or reach an agent. False: there is none left.
    pub(crate) fn hear_processes(&mut self) -> bool {
        for index in 0..self.executors.len() {
            if let Some((attempt, event)) = self.executors[index].unheard.pop_front() {
                self.step_executor(index, AgentInput::Process { attempt, event });
                return true;
            }
            if self.executors[index].go_on() {
                return true;
            }
        }
        false
    }

    /// Something happens to a process, as the bytes choose.
    pub(crate) fn process(&mut self, choices: &mut Choices<'_>) {
        let index = choices.pick(self.executors.len());
        let kind = choices.pick(6);
        let executor = &mut self.executors[index];
        if kind == 0 {
            if let Some((attempt, event)) = executor.unheard.pop_front() {
                self.step_executor(index, AgentInput::Process { attempt, event });
            }
            return;
        }
        let chosen = choices.pick(executor.processes.len());
        let Some((key, process)) = executor.processes.iter_mut().nth(chosen) else { return };
        let (key, was_started) = (key.clone(), std::mem::replace(&mut process.started, true));
        if !was_started && kind != 2 {
            executor.report(&key, ProcessEvent::Started);
        }
        match kind {
            1 => {}
            2 if was_started => executor.end(&key, exited(2)),
            2 => executor.end(&key, ProcessEvent::NotStarted { message: "told to".to_owned() }),
            3 => executor.end(&key, exited(1)),
            _ => executor.end(&key, exited(0)),
        }
    }

    pub(crate) fn restart_executor(&mut self, choices: &mut Choices<'_>) {
        let (index, kind) = (choices.pick(self.executors.len()), choices.pick(4));
        // A shutdown lasts until the agent has stopped all its processes, which the bytes may delay.
        let (from, until) = (self.now.time, if kind == 0 { Time::FAR } else { self.now.time });
        self.executors[index].observed.push(Observation::Fault {
            scope: Scope::Executor(index as u8),
            from,
            until,
        });

        if kind == 0 {
            return self.step_executor(index, AgentInput::Shutdown);
        }
        let now = self.now;
        let executor = &mut self.executors[index];
        let was_up = executor.is_up();
        executor.crash(now.time);
        if kind != 1 || !was_up {
            executor.run += 1;
            executor.agent = Some(agent_of(index, executor.run, &executor.results, now));
            self.drain_executor(index);
        }
    }

    /// An executor receives something that no correct master sends.
    pub(crate) fn attack_executor(&mut self, choices: &mut Choices<'_>) {
        let index = choices.pick(self.executors.len());
        let kind = choices.pick(2);
        let length = choices.pick(128);
        let bytes = choices.take(length);
        if kind == 0 {
            let released = pb::ExecutorCall::decode(bytes).map(Box::new).map(Call::V1);
            let added = v2::PreDispatchRequest::decode(bytes).map(Box::new).map(Call::PreDispatch);
            for call in [released, added].into_iter().flatten() {
                self.call(index, (0, 0, CallKey(0)), call);
            }
        } else if let Some(key) = self.executors[index].asked.keys().next_back().copied() {
            let reply = pb::ClientReply::decode(bytes).map(Into::into).or_else(|_| v2::Reply::decode(bytes));
            let Ok(reply) = reply else { return };
            let run = self.executors[index].run;
            self.answer_executor(index, run, key, Some(Box::new(reply)));
        }
    }
}
