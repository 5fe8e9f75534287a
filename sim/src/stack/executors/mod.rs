//! The machine of an executor, which runs the real runtime: its loop, supervisors, services, broker and store of outputs.
//!
//! * [`host`]: what that runtime gets in place of a system. [`processes`]: guards and tasks. [`files`]: files and the bucket.
//! * [`output`]: what tasks print, and its readers. [`job_type`]: JobMasters and job workers, and their resources.

pub(super) mod files;
mod host;
pub(super) mod job_type;
mod launches;
pub(super) mod output;
pub(super) mod processes;

use super::{Simulation, World, etcd::logins::usual_login};
use crate::{
    common::random::{Purpose, draw},
    machines::{clock::Clock, data_directory::DataDirectory, executor::labels},
    oracle::{Invariant, models::Executors},
    plan::{ExecutorsPlan, Plan, Settings, founders::CLUSTER},
};
use files::MemoryFiles;
use host::{Host, WatchedLink};
use madsim::runtime::{Handle, NodeHandle as MachineHandle};
use quorate_core::{
    agent::AgentConfig,
    types::{ExecutorId, Time},
};
use quorate_net::{
    Client, ClientOptions, Credentials,
    agent::{
        ExecutorParts,
        machine::{Bucket, Files as _},
        run_executor,
    },
    rt::{Duration, Listener, Notify},
};
use quorate_proto::v1::{self as pb, client_reply::Body, client_request::Body as Ask};
use std::{future::pending, net::IpAddr, path::Path, sync::Arc};

/// The directory of local resources.
const RESOURCES: &str = "job-resources";

/// One preparation of a task in sixteen is slow, and takes up to this long.
const SLOW_PREPARATION_MS: u64 = 600;

pub(super) const fn for_models(cloned: u8) -> Executors {
    Executors {
        name,
        preparation_ms: SLOW_PREPARATION_MS,
        sees_requests: false,
        keeps_survivors: false,
        cloned,
    }
}

/// The state of a machine.
pub(super) struct Machine {
    /// `None` until it is built.
    pub(super) machine: Option<MachineHandle>,
    pub(super) clock: Clock,
    /// How often its agent was started.
    pub(super) run: u64,
    /// Whether the agent runs.
    pub(super) up: bool,
    /// How many faults pause the agent.
    pauses: u32,
    /// How many faults freeze the machine.
    pub(super) freezes: u32,
    /// Asks the running agent to end, as `SIGTERM` does.
    terminate: Option<Arc<Notify>>,
    /// Its outputs and local resources.
    pub(super) files: MemoryFiles,
    /// `None`: its program has no durable identity.
    pub(super) directory: Option<DataDirectory>,
    /// Its id from the last registration.
    pub(super) id: Option<ExecutorId>,
    /// The end of its lease, by its own clock, according to the masters' answers.
    pub(super) lease_until: Time,
}

/// The address of an executor's machine.
pub(super) fn ip(place: usize) -> IpAddr {
    IpAddr::from([10, 0, 1, place as u8 + 1])
}

fn name(place: usize) -> String {
    format!("executor-{}", place + 1)
}

impl Machine {
    pub(super) fn all(plan: &Plan, settings: &Settings) -> Vec<Self> {
        let machine = |(clock, place)| Self {
            machine: None,
            clock: Clock::new(clock),
            run: 0,
            up: false,
            pauses: 0,
            freezes: 0,
            terminate: None,
            files: MemoryFiles::default(),
            directory: DataDirectory::of(place, settings),
            id: None,
            lease_until: Time(0),
        };
        plan.executors.clocks.iter().zip(0..).map(machine).collect()
    }

    /// Whether its agent or the whole machine is stopped.
    pub(super) const fn stands_still(&self) -> bool {
        self.pauses > 0 || self.freezes > 0
    }
}

impl World {
    /// The name of an executor in events.
    pub(super) fn tell_executor(&mut self, place: usize, what: &str, text: impl FnOnce() -> String) {
        self.event(&format!("e{place}"), what, text);
    }

    pub(super) fn executor_line(&self, at: usize) -> String {
        let machine = &self.executors[at];
        let here = self.processes.values().filter(|process| process.machine == at && process.process.up);
        let runs: Vec<String> = here.map(|process| process.process.attempt.to_string()).collect();
        let id = machine.id.map_or_else(|| "none".to_owned(), |id| id.to_string());
        let state = |is: bool, text: &'static str| if is { text } else { "" };
        format!(
            "machine {at}: executor {id} run {}{}{}{} runs [{}]",
            machine.run,
            state(!machine.up, " down"),
            state(machine.pauses > 0, " paused"),
            state(machine.freezes > 0, " frozen"),
            runs.join(", ")
        )
    }

    /// Updates the lease from a master's answer to a request that was sent at this true time.
    fn learn(&mut self, place: usize, request: &pb::ClientRequest, sent: u64, reply: &pb::ClientReply) {
        let known = self.executors[place].id;
        let ttl = match (&request.body, &reply.body) {
            (Some(Ask::RegisterExecutor(_)), Some(Body::RegisterExecutor(registered))) => {
                self.count(if known.is_some() { "executor registered again" } else { "executor registered" });
                self.executors[place].id = Some(ExecutorId(registered.executor));
                self.executors[place].lease_until = Time(0);
                registered.ttl_ms
            }
            (Some(Ask::Heartbeat(beat)), Some(Body::Heartbeat(answer)))
                if Some(ExecutorId(beat.executor)) == known =>
            {
                self.lease_renewed(place, sent);
                answer.ttl_ms
            }
            (Some(Ask::RegisterExecutor(_)), Some(Body::Refusal(refusal)))
                if refusal.code() == pb::RefusalCode::Precondition
                    && !self.executors[place].files.names(Path::new(RESOURCES)).is_empty() =>
            {
                return self.count("executor kept out while it has local resources");
            }
            _ => return,
        };

        let machine = &mut self.executors[place];
        machine.lease_until = machine.lease_until.max(machine.clock.local(sent) + Duration::from_millis(ttl));
    }
}

fn config(place: usize, machine: &Machine, plan: &ExecutorsPlan) -> AgentConfig {
    AgentConfig {
        cluster: CLUSTER,
        name: name(place),
        address: format!("{}:7003", ip(place)),
        slots: plan.slots,
        labels: if plan.offers { labels(place as u8) } else { Vec::new() },
        directory: machine.directory.as_ref().map_or(place as u64 + 1, |directory| directory.id),
        heartbeat: Duration::from_millis(plan.heartbeat_ms),
        lease: plan.lease(),
        session_ms: plan.session_ms,
    }
}

impl Simulation {
    /// Builds the machine of an executor, and starts its agent.
    pub(super) fn build_executor(&self, place: usize) {
        let simulation = self.clone();
        let start = move || {
            let simulation = simulation.clone();
            async move { simulation.run_agent(place).await }
        };
        let name = format!("e{}", place + 1);
        let machine = Handle::current().create_node().name(name).ip(ip(place)).init(start).build();
        let mut world = self.world();
        world.executors[place].machine = Some(machine);
        world.executors[place].up = true;
    }

    /// Runs an agent like `quorate agent`, until the machine is killed.
    async fn run_agent(self, place: usize) {
        let Ok(listener) = Listener::bind(&format!("{}:7003", ip(place))).await else {
            return self.world().fail(Invariant::Contract, format!("executor {} has no address", place + 1));
        };
        let terminate = Arc::new(Notify::new());
        let (parts, masters) = self.begin_agent(place, listener, Arc::clone(&terminate));

        let ended = run_executor(parts, masters, terminate.notified()).await;
        {
            let mut world = self.world();
            world.executors[place].up = false;
            world.executors[place].terminate = None;
            world.tell_executor(place, "ended", || format!("{ended:?}"));
            world
                .ledger
                .check(Invariant::Stopped, ended.is_ok(), || format!("executor {}: {ended:?}", place + 1));
            world.agent_ended(place);
        }
        pending::<()>().await;
    }

    /// Notes a new run of an agent, and returns what it runs with.
    fn begin_agent(
        &self,
        place: usize,
        listener: Listener,
        terminate: Arc<Notify>,
    ) -> (ExecutorParts<Host>, WatchedLink) {
        let mut world = self.world();
        let reads_tails = place < world.settings.new_executors.into();
        let machine = &mut world.executors[place];
        machine.run += 1;
        machine.terminate = Some(terminate);
        machine.id = None;
        machine.lease_until = Time(0);

        let run = machine.run;
        let files = machine.files.clone();
        let host = Host {
            simulation: self.clone(),
            place,
            clock: machine.clock.clone(),
            reads_tails,
            tokens: Default::default(),
            launches: launches::Launches::new(place).into(),
        };
        world.tell_executor(place, "start", || format!("run {run}"));

        let seed = draw(world.plan.seed, Purpose::AgentSeed, &[place as u64, run]);
        let options = ClientOptions { seed: Some(seed), ..Default::default() };
        let credentials = Credentials { tls: None, login: usual_login(&world.plan) };
        let client = Client::with_credentials(&world.endpoints(), options, credentials)
            .map(Client::staying_with_any_master);

        let parts = ExecutorParts {
            config: config(place, &world.executors[place], &world.plan.executors),
            seed,
            listener,
            machine: Arc::new(host),
            files: Arc::new(files),
            outputs: "attempt-output".into(),
            resources: RESOURCES.into(),
            bucket: world.plan.executors.offers.then(|| Box::new(world.bucket.clone()) as Box<dyn Bucket>),
        };
        (
            parts,
            WatchedLink { simulation: self.clone(), place, client: client.expect("the addresses are valid") },
        )
    }

    /// Kills the process of an agent. Its guards notice that their pipes are closed.
    pub(super) fn crash_agent(&self, place: usize) -> bool {
        let mut world = self.world();
        let machine = &mut world.executors[place];
        if !machine.up || machine.freezes > 0 {
            return false;
        }
        machine.up = false;
        machine.terminate = None;
        machine.pauses = 0;

        let id = machine.machine.clone();
        world.tell_executor(place, "kill", String::new);
        if let Some(id) = id {
            Handle::current().kill(id.id());
        }
        world.agent_ended(place);
        true
    }

    /// Asks an agent to end.
    pub(super) fn shut_agent_down(&self, place: usize) -> bool {
        let mut world = self.world();
        let terminate = world.executors[place].terminate.clone();
        world.tell_executor(place, "shut down", String::new);
        terminate.inspect(|it| it.notify_one()).is_some()
    }

    /// Kills what is left of an agent, and starts it again.
    pub(super) fn restart_agent(&self, place: usize) {
        {
            let world = self.world();
            if world.executors[place].freezes > 0 {
                return;
            }
        }
        self.crash_agent(place);
        self.start_agent(place);
    }

    /// Starts an agent, unless it is running.
    pub(super) fn start_agent(&self, place: usize) {
        let machine = {
            let mut world = self.world();
            let machine = &mut world.executors[place];
            if machine.up {
                return;
            }
            machine.up = true;
            machine.machine.clone()
        };
        if let Some(machine) = machine {
            // Only a kill frees the port of an agent that has ended by itself.
            Handle::current().kill(machine.id());
            Handle::current().restart(machine.id());
        }
    }

    /// Stops an agent, or its whole machine.
    pub(super) fn pause_agent(&self, place: usize, freeze: bool) -> bool {
        let mut world = self.world();
        let world = &mut *world;
        let machine = &mut world.executors[place];
        let Some(handle) = machine.machine.clone() else { return false };
        if freeze {
            machine.freezes += 1;
            world.process_rules.freeze(place as u8);
        } else {
            machine.pauses += u32::from(machine.up);
        }
        world.agent_paused(place);
        Handle::current().pause(handle.id());
        true
    }

    /// Continues an agent, or its whole machine.
    pub(super) fn resume_agent(&self, place: usize, freeze: bool) {
        let mut world = self.world();
        let machine = &mut world.executors[place];
        if freeze {
            machine.freezes = machine.freezes.saturating_sub(1);
        } else {
            machine.pauses = machine.pauses.saturating_sub(1);
        }
        let thawed = freeze && machine.freezes == 0;
        let goes_on = machine.freezes == 0 && machine.pauses == 0;
        let handle = machine.machine.clone();
        if thawed {
            world.thaw(place);
        }
        if let Some(handle) = handle.filter(|_| goes_on) {
            Handle::current().resume(handle.id());
        }
    }

    /// Continues and restarts an executor.
    pub(super) fn mend_executor(&self, place: usize) {
        while self.world().executors[place].freezes > 0 {
            self.resume_agent(place, true);
        }
        while self.world().executors[place].pauses > 0 {
            self.resume_agent(place, false);
        }
        self.start_agent(place);
    }
}
