//! A simulated executor: its agent, guards, processes and clock. The oracles treat these processes as the
//! ground truth.

use crate::{
    common::{
        event::{Event, Origin},
        fixtures::SPOT,
        random::{Purpose, again, draw, within},
    },
    machines::{
        clock::Clock, data_directory::DataDirectory, input_buffer::InputBuffer, process_options::Hosted,
    },
    plan::{Behaviour, ExecutorsPlan},
};
use bytes::Bytes;
use quorate_core::{
    agent::{Agent, AgentConfig, AgentInput, ExecutorInput, Survivor},
    limits::HEARTBEATS_INFLIGHT,
    offer,
    types::{AttemptId, CallKey, ClusterId, ExecutorId, RequestKey, Time},
};
use quorate_proto::v1::{self as pb, client_request::Body as Ask};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The processes of one attempt, and their guard.
#[derive(Clone, Debug)]
pub struct Process {
    /// The attempt.
    pub attempt: AttemptId,
    /// The number of the agent's run that started it.
    pub run: u64,
    /// Whether it runs; false while it is being started.
    pub up: bool,
    /// Whether it is being killed.
    pub killed: bool,
    /// Whether it was asked to end.
    pub asked: bool,
    /// When its guard kills it, by the clock of the machine.
    pub deadline: Time,
    /// What the task does by itself.
    pub behaviour: Behaviour,
    /// What it does besides, if its job has options.
    pub hosted: Option<Hosted>,
}

impl Process {
    /// A process that is being started, and the milliseconds until it runs.
    pub(crate) fn new(
        seed: u64,
        attempt: AttemptId,
        job: &pb::JobSpecification,
        run: u64,
        deadline: Time,
    ) -> (Self, u64) {
        let name = attempt.task.job.as_str().bytes().fold(0, |hash, byte| again(hash, u64::from(byte)));
        let luck = draw(seed, Purpose::Process, &[name, u64::from(attempt.task.number), attempt.epoch.0]);
        let (behaviour, hosted) = (Behaviour::of(&job.argv, luck), Hosted::of(job, attempt.task.number));

        let (up, killed, asked) = (false, false, false);
        (Self { attempt, run, up, killed, asked, deadline, behaviour, hosted }, within(again(luck, 4), 1, 20))
    }

    /// Another run of the agent takes the process over.
    pub(crate) fn adopt(&mut self, run: u64) {
        self.run = run;
        if let Some(hosted) = &mut self.hosted {
            (hosted.has_served, hosted.stopping_since) = (false, None);
        }
    }
}

/// The time that a process may take to end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grace {
    pub(crate) stop_timeout: Duration,
    /// When that time is over, by the clock of the machine, once the process was asked to end.
    pub(crate) ends: Option<Time>,
    /// Whether a shutdown may wait for a surge task before it asks the process to end.
    pub(crate) starts_first: bool,
}

/// A request that waits for its answer.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The request. Of one of `quorate.v2`, it is the closest of `quorate.v1`.
    pub request: Box<pb::ClientRequest>,
    /// When it was sent, by the clock of the machine.
    pub sent: Time,
}

/// One executor.
pub struct Executor {
    /// The executor's number, from 0 on.
    pub place: u8,
    /// The agent; `None`: it is not running.
    pub agent: Option<Agent>,
    /// How often the agent was started.
    pub run: u64,
    /// Its clock.
    pub clock: Clock,
    /// How many faults pause the agent.
    pub pauses: u32,
    /// How many faults freeze the machine.
    pub freezes: u32,
    /// Faults that delay the end of processes, with the time in milliseconds.
    pub drains: Vec<(usize, u64)>,
    /// How many faults prevent starts.
    pub unable: u32,
    /// How many faults hold back its heartbeats until the leader proposes the end of its lease.
    pub heartbeat_holds: u32,
    /// The heartbeats that are held back.
    pub held_heartbeats: Vec<(Origin, Bytes)>,
    /// Whether it is excluded when the faults are repaired at the end.
    pub outside: bool,
    /// Inputs that arrived while the agent was paused.
    pub held: Vec<AgentInput>,
    /// Events that were due while the machine was frozen.
    pub frozen: Vec<Event>,
    /// The true time of the next planned deadline event; `u64::MAX` = none.
    pub wake: u64,
    /// The master that it asks.
    pub target: u8,
    /// Requests that wait for their answers.
    pub asked: BTreeMap<RequestKey, Asked>,
    /// Calls from masters, each with the master, its run and its key.
    pub calls: BTreeMap<CallKey, (u8, u64, CallKey)>,
    /// The processes by serial number.
    pub processes: BTreeMap<u64, Process>,
    /// The end of its lease, by its own clock, according to the masters' answers.
    pub lease_until: Time,
    /// When its agent sent the last heartbeat, by its clock; 0 = it was stopped since then.
    pub beat_at: Time,
    /// For each incarnation, when its agent first asked to register: the cluster may have registered it from then on.
    pub registers: BTreeMap<u64, Time>,
    /// Whether the last input of its agent was only that time has passed.
    pub woke: bool,
    /// The attempts that this run of its agent has started, and has yet to forget.
    pub unforgotten: BTreeSet<AttemptId>,
    /// The survivors that a restarted agent has been told of, and whose guards it has not taken over yet.
    pub(crate) unadopted: BTreeSet<AttemptId>,
    /// Its id from the last registration.
    pub id: Option<ExecutorId>,
    /// The true time at which each unanswered heartbeat was sent.
    pub(crate) heartbeats_sent: BTreeMap<RequestKey, Time>,
    /// The grace of each process, by its serial number.
    pub(crate) graces: BTreeMap<u64, Grace>,
    /// Whether its program knows `quorate.v2`. Otherwise it is that of version 0.3.0 or older.
    pub(crate) reads_tails: bool,
    /// How many actions make its processes fail.
    pub(crate) spoilers: u32,
    /// While its agent restarts in place: what that has handed over.
    pub(crate) handover: Option<Vec<u8>>,
    /// Added to the keys of its requests on the network. An agent that restarts in place before it is registered counts
    /// its keys again, and the answers to the last program must not reach it.
    pub(crate) key_offset: u64,
    /// `None`: its program has no durable identity.
    pub(crate) directory: Option<DataDirectory>,
    /// What the guards of attempts with `disconnect` keep for the next agent, by serial number.
    pub(crate) survivors: BTreeMap<u64, Survivor>,
    /// How many actions make its readiness checks fail.
    pub(crate) dependency_outages: u32,
    input_buffer: InputBuffer<ExecutorInput>,
    next_call: u64,
}

impl Executor {
    /// A machine that is switched off.
    #[must_use]
    pub fn new(place: u8, plan: &ExecutorsPlan) -> Self {
        Self {
            place,
            agent: None,
            run: 0,
            clock: Clock::new(&plan.clocks[usize::from(place)]),
            pauses: 0,
            freezes: 0,
            drains: Vec::new(),
            unable: 0,
            heartbeat_holds: 0,
            held_heartbeats: Vec::new(),
            outside: false,
            held: Vec::new(),
            frozen: Vec::new(),
            wake: u64::MAX,
            target: 0,
            asked: BTreeMap::new(),
            calls: BTreeMap::new(),
            processes: BTreeMap::new(),
            lease_until: Time(0),
            beat_at: Time(0),
            registers: BTreeMap::new(),
            woke: false,
            unforgotten: BTreeSet::new(),
            unadopted: BTreeSet::new(),
            id: None,
            heartbeats_sent: BTreeMap::new(),
            graces: BTreeMap::new(),
            reads_tails: false,
            spoilers: 0,
            handover: None,
            key_offset: 0,
            directory: None,
            survivors: BTreeMap::new(),
            dependency_outages: 0,
            input_buffer: InputBuffer::new(),
            next_call: 0,
        }
    }

    /// The configuration of the agent.
    #[must_use]
    pub fn config(&self, plan: &ExecutorsPlan) -> AgentConfig {
        AgentConfig {
            // No fixed cluster, because another one may take over the state of the present one.
            cluster: ClusterId(0),
            name: name(self.place.into()),
            address: address(self.place),
            slots: plan.slots,
            labels: if plan.offers { labels(self.place) } else { Vec::new() },
            directory: match &self.directory {
                Some(directory) => directory.id,
                // Some agents send no directory id, like those of earlier releases.
                None if self.place % 3 == 2 => 0,
                None => u64::from(self.place) + 1,
            },
            heartbeat: Duration::from_millis(plan.heartbeat_ms),
            lease: plan.lease(),
            session_ms: plan.session_ms,
        }
    }

    /// Keeps an input until the agent continues.
    pub(crate) fn hold(&mut self, input: ExecutorInput) {
        match input {
            ExecutorInput::Released(input) => self.held.push(input),
            added => self.input_buffer.push(&self.held, added),
        }
    }

    /// How many inputs have arrived while the agent was paused.
    pub(crate) const fn held_count(&self) -> usize {
        self.held.len() + self.input_buffer.count()
    }

    /// Takes those inputs.
    pub(crate) fn take_held(&mut self) -> Vec<ExecutorInput> {
        self.input_buffer.take_with(&mut self.held)
    }

    /// A new key for a master's call.
    pub fn call_key(&mut self) -> CallKey {
        self.next_call += 1;
        CallKey(self.next_call)
    }

    /// Ends the agent, and drops everything that was only in its memory.
    pub fn stop(&mut self) {
        self.agent = None;
        self.handover = None;
        self.take_held();
        self.wake = u64::MAX;
        self.asked.clear();
        self.held_heartbeats.clear();
        self.calls.clear();
        self.registers.clear();
        self.unforgotten.clear();
        self.beat_at = Time(0);
        self.id = None;
        self.lease_until = Time(0);
    }

    /// Its agent sends a heartbeat. Returns the time since the last one; 0 if it could not send one earlier.
    pub fn beats(&mut self, now: Time) -> Duration {
        let waiting =
            self.asked.values().filter(|asked| matches!(asked.request.body, Some(Ask::Heartbeat(_))));
        // One of those that waited may just have been answered.
        let full = waiting.count() + 1 >= HEARTBEATS_INFLIGHT;
        let last = core::mem::replace(&mut self.beat_at, if full { Time(0) } else { now });
        if last == Time(0) { Duration::ZERO } else { now.since(last) }
    }

    /// Ends a fault that held back heartbeats. These are lost.
    pub fn drop_held_heartbeats(&mut self) {
        self.heartbeat_holds = self.heartbeat_holds.saturating_sub(1);
        self.held_heartbeats.clear();
    }

    /// The state as one line for reports.
    #[must_use]
    pub fn line(&self) -> String {
        let runs: Vec<String> = self
            .processes
            .values()
            .filter(|process| process.up)
            .map(|process| process.attempt.to_string())
            .collect();
        let id = self.agent.as_ref().and_then(Agent::executor);
        format!(
            "machine {}: executor {id:?} run {}{}{}{} runs [{}]",
            self.place,
            self.run,
            if self.agent.is_none() { " down" } else { "" },
            if self.pauses > 0 { " paused" } else { "" },
            if self.freezes > 0 { " frozen" } else { "" },
            runs.join(", ")
        )
    }
}

/// The name of the executor with this number.
pub(crate) fn name(place: usize) -> String {
    format!("executor-{place}")
}

/// The address of the executor with this number.
#[must_use]
pub fn address(place: u8) -> String {
    format!("e{place}:1")
}

/// The number of the executor with this address.
#[must_use]
pub fn place_of(address: &str) -> Option<u8> {
    address.strip_prefix('e')?.strip_suffix(":1")?.parse().ok()
}

/// The labels of the executor at `place`. The first two executors run containers, the fourth and fifth run
/// earlier releases, and every second executor is a spot instance.
pub(crate) fn labels(place: u8) -> Vec<pb::Pair> {
    let mut all = offer::labels(&[
        pb::Amount { name: offer::CPU.to_owned(), amount: 2_000 + 1_000 * u64::from(place % 3) },
        pb::Amount { name: "gpu".to_owned(), amount: (place % 2).into() },
    ]);
    all.retain(|it| place != 4 || it.name != offer::OPTIONS);
    all.extend((place < 3).then(|| pb::Pair { name: offer::DELAYS_STOPS.into(), value: "1".into() }));
    all.extend((place < 2).then(|| pb::Pair { name: offer::CONTAINERS.into(), value: "podman".into() }));
    all.extend((place % 2 == 1).then(|| pb::Pair { name: SPOT.into(), value: "yes".into() }));
    let zone = ["east-1", "west-1", "east-1", "east-2"][usize::from(place % 4)];
    all.extend(
        [("zone", zone), (offer::STORE, "bucket")]
            .map(|(name, value)| pb::Pair { name: name.into(), value: value.into() }),
    );
    all
}
