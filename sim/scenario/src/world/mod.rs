//! A simulated cluster, and its event loop.

mod batch;
mod catalog;
mod changes;
mod checks;
mod clients;
mod directory;
mod events;
mod executors;
mod founding;
mod masters;
mod origin;
mod outlook;
mod participants;
mod processes;
mod recording;
mod rest;
mod time_limits;
mod workers;

use crate::{
    healthy::HealthyProcesses,
    master::LoneMaster,
    outcome::{Gauge, Outcome},
    setup::{Machine, Setup},
};
use batch::OpenBatch;
use changes::Changes;
use executors::Executor;
use participants::Participant;
use quorate_core::{
    Input, NodeInput,
    agent::{AgentInput, ExecutorInput},
    state::State,
    types::{AttemptId, CallKey, ExecutorId, Index, JobId, Now, RequestKey, Time},
};
use quorate_proto::{v1 as pb, v2};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};
use workers::MigrationWorker;

/// A master and its fleet.
#[derive(Clone, Debug)]
pub struct Cluster {
    setup: Arc<Setup>,
    now: Now,
    timers: BTreeMap<Time, Vec<Timer>>,
    /// Keys, seeds and serials all come from this counter.
    last_number: u64,

    master: LoneMaster,
    /// How many events keep the masters away.
    absences: u32,
    /// When the master has last advanced the time of its state.
    last_entry: Time,
    to_master: Vec<NodeInput>,
    to_agents: VecDeque<(usize, ExecutorInput)>,
    /// The agents' open requests, by the keys that the master knows.
    asked: BTreeMap<RequestKey, (usize, RequestKey)>,
    /// The last reply that was not for an agent.
    reply: Option<(RequestKey, v2::Reply)>,

    /// One for each machine of the setup.
    hosts: Vec<Host>,
    by_address: Arc<BTreeMap<String, usize>>,
    /// The machine of each registration so far.
    by_executor: BTreeMap<ExecutorId, usize>,
    participants: Vec<Participant>,
    workers: Vec<MigrationWorker>,
    /// The version that was last applied of each job.
    applied: BTreeMap<String, u32>,
    /// The versions of jobs whose processes fail.
    failing: BTreeSet<(String, u32)>,
    /// How many events make the tasks of a service unready.
    unready: BTreeMap<JobId, u32>,
    /// The attempts that fail their readiness checks in a real cluster.
    unready_attempts: BTreeSet<AttemptId>,
    /// The jobs that others wait for.
    awaited: BTreeSet<String>,
    changes: Arc<Changes>,

    /// The last entry before the simulation. All older jobs and events are those of a real cluster.
    founded: Index,
    /// When the story has begun; `None` while the cluster is set up.
    begun: Option<Time>,
    /// Until this time something is under way, or has happened too recently to have had all its effects.
    busy_until: Time,
    healthy: HealthyProcesses<usize>,
    /// The jobs whose gauges may be out of date.
    touched: BTreeSet<JobId>,
    /// The same for the gauges of channels, segments and sources.
    holdings_changed: bool,
    /// The names of those three, and how many there are of each. No event changes that.
    holdings: [(&'static str, usize); 3],
    gauges: BTreeMap<String, Gauge>,
    /// The services of which discovery lists dead tasks now: since when, and how many.
    dead_entries: BTreeMap<JobId, (Duration, u32)>,
    open_batch: BTreeMap<JobId, OpenBatch>,
    /// The index of the last entry whose events of jobs are noted.
    noted: u64,
    outcome: Outcome,
}

/// The condition of a machine. Events may overlap, so each kind is counted.
#[derive(Clone, Debug, Default)]
struct Host {
    losses: u32,
    /// Of its executor alone.
    crashes: u32,
    cuts: u32,
    isolations: u32,
    drains: u32,
    executor: Executor,
}

/// Something that is due. One that is out of date by then has no effect.
#[derive(Clone, Debug)]
enum Timer {
    Agent(usize),
    Participant(usize),
    Worker(usize),
    /// A request of the agent with this serial has found no master.
    Unanswered {
        host: usize,
        serial: u64,
        key: RequestKey,
    },
    /// A call has found no executor.
    CallFailed(CallKey),
    /// A process may be ready, or at its end.
    Process(usize, AttemptId),
}

impl Cluster {
    /// All machines: those of a real cluster, and then those that the setup adds.
    #[must_use]
    pub fn machines(&self) -> &[Machine] {
        &self.setup.machines
    }

    /// What it was made of.
    #[must_use]
    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    /// Its wall clock, in Unix milliseconds.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.now.wall_ms
    }

    /// What its masters know.
    #[must_use]
    pub fn state(&self) -> &State {
        self.master.node().state()
    }

    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn set_timer(&mut self, at: Time, timer: Timer) {
        self.timers.entry(at.max(self.now.time)).or_default().push(timer);
    }

    fn reaches_masters(&self, host: usize) -> bool {
        let Host { losses, cuts, isolations, .. } = self.hosts[host];
        self.absences == 0 && losses == 0 && cuts == 0 && isolations == 0
    }

    /// Lets time pass.
    fn pass(&mut self, time: Duration) {
        let end = self.now.time + time;

        loop {
            self.exchange();
            self.sample();

            let deadline =
                self.master.node().next_deadline().filter(|_| self.absences == 0).map(|(at, _)| at);
            let next = self.timers.keys().next().copied().into_iter().chain(deadline).min();
            let Some(next) = next.filter(|next| *next <= end) else { return self.set_clock(end) };

            self.set_clock(next.max(self.now.time));
            if deadline == Some(next) {
                self.to_master.push(Input::Deadline.into());
            }
            for timer in self.timers.remove(&next).unwrap_or_default() {
                self.fire(timer);
            }
        }
    }

    fn set_clock(&mut self, time: Time) {
        self.now = Now { time, wall_ms: self.setup.wall_ms + time.since(Time(0)).as_millis() as u64 };
    }

    fn fire(&mut self, timer: Timer) {
        match timer {
            Timer::Agent(host) => self.wake_agent(host),
            Timer::Participant(at) => self.wake_participant(at),
            Timer::Worker(at) => self.wake_worker(at),
            Timer::Unanswered { host, serial, key } => {
                if self.hosts[host].executor.serial == serial {
                    self.tell_agent(host, AgentInput::Reply { key, reply: None });
                }
            }
            Timer::CallFailed(key) => self.to_master.push(Input::CallDone { key, reply: None }.into()),
            Timer::Process(host, attempt) => self.wake_process(host, &attempt),
        }
    }

    /// Delivers messages until there are no more. They take no time.
    fn exchange(&mut self) {
        while !self.to_master.is_empty() || !self.to_agents.is_empty() {
            while let Some((host, input)) = self.to_agents.pop_front() {
                self.step_agent(host, input);
            }
            self.turn_master();
        }
    }
}

/// Whether a job is a service or a system job that is meant to run.
fn is_running_service(job: &pb::Job) -> bool {
    job.specification().r#type() == pb::JobType::Service
        && !job.state().is_terminal()
        && !job.progress().paused
}
