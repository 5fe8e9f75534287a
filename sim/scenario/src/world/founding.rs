//! Makes a cluster of a setup, and brings it to rest.

use super::{Cluster, Host, directory::DataDirectory, participants::Participant, workers::MigrationWorker};
use crate::{
    healthy::HealthyProcesses,
    master::LoneMaster,
    outcome::Outcome,
    setup::{Machine, Project, Setup},
};
use quorate_core::{
    Input,
    agent::AgentConfig,
    limits::{PARTICIPANT_TTL_MS, WORKER_TTL_MS},
    types::{Now, Term, Time},
};
use quorate_proto::{
    message,
    v1::{self as pb, ParticipantRole, change_registry_request::Change},
    v2,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::Arc,
    time::Duration,
};

/// By then a lone master leads, and has raised the feature level.
const ELECTION: Duration = Duration::from_secs(2);

impl Cluster {
    /// Starts the machines, applies the jobs, and waits until nothing changes any more. `progress` learns the simulated time.
    ///
    /// A job that changes a job of a real cluster, or preempts one, is instead applied at the beginning of each story.
    ///
    /// # Errors
    /// The cluster refuses a part of the setup, which the message names.
    pub fn new(mut setup: Setup, progress: impl Fn(Duration)) -> Result<Self, String> {
        let machines = mem::take(&mut setup.machines);
        let has_origin = setup.origin.is_some();
        let mut cluster = Self::without_machines(setup);
        cluster.exchange();
        cluster.adopt_origin();
        cluster.pass(ELECTION);

        cluster.create_things()?;
        cluster.start_fleet(machines)?;

        let setup = Arc::clone(&cluster.setup);
        if has_origin && !setup.jobs.is_empty() {
            cluster.warm_up_origin(&setup.jobs, &progress)?;
        } else {
            cluster.warm_up(&setup.jobs, &progress)?;
        }
        cluster.restart_time_limits();
        Ok(cluster)
    }

    fn without_machines(mut setup: Setup) -> Self {
        let now = Now { time: Time(0), wall_ms: setup.wall_ms };
        let master = match setup.origin.take() {
            Some(state) => LoneMaster::with_state(setup.lease, state, Term(1), now),
            None => LoneMaster::new(setup.lease, now),
        };

        Self {
            founded: master.node().state().index(),
            setup: Arc::new(setup),
            now,
            timers: BTreeMap::new(),
            last_number: 0,
            master,
            absences: 0,
            last_entry: now.time,
            to_master: vec![Input::Deadline.into()],
            to_agents: VecDeque::new(),
            asked: BTreeMap::new(),
            reply: None,
            hosts: Vec::new(),
            by_address: Arc::default(),
            by_executor: BTreeMap::new(),
            participants: Vec::new(),
            workers: Vec::new(),
            applied: BTreeMap::new(),
            failing: BTreeSet::new(),
            unready: BTreeMap::new(),
            unready_attempts: BTreeSet::new(),
            awaited: BTreeSet::new(),
            changes: Arc::default(),
            begun: None,
            busy_until: now.time,
            healthy: HealthyProcesses::default(),
            touched: BTreeSet::new(),
            holdings_changed: false,
            holdings: Default::default(),
            gauges: BTreeMap::new(),
            dead_entries: BTreeMap::new(),
            open_batch: BTreeMap::new(),
            noted: 0,
            outcome: Outcome::default(),
        }
    }

    /// Creates the projects, collections and sources.
    fn create_things(&mut self) -> Result<(), String> {
        let setup = Arc::clone(&self.setup);

        for project in &setup.projects {
            self.set_project(project).map_err(|refusal| format!("{}: {}", project.place, refusal.message))?;
        }
        for collection in &setup.collections {
            self.create_collection(collection)
                .map_err(|refusal| format!("{}: {}", collection.place, refusal.message))?;
        }
        for number in 0..setup.sources {
            self.create_source(number).map_err(|refusal| format!("sources: {}", refusal.message))?;
        }
        Ok(())
    }

    fn set_project(&mut self, wanted: &Project) -> Result<(), pb::Refusal> {
        let policy =
            pb::ProjectPolicy { project: wanted.project.name.clone(), preemptible: wanted.is_preemptible };

        for change in [Change::SetProject(wanted.project.clone()), Change::SetPolicy(policy)] {
            self.call(pb::ChangeRegistryRequest { request_id: None, change: Some(change) })?;
        }
        Ok(())
    }

    /// Starts the machines in their order, spread over one heartbeat: real executors do not beat in step.
    fn start_fleet(&mut self, machines: Vec<Machine>) -> Result<(), String> {
        let pause = self.setup.heartbeat / machines.len().max(1) as u32;
        let mut names = BTreeSet::from_iter(self.machines().iter().map(|machine| machine.name.clone()));

        for machine in machines {
            let place = format!("{}: machine {}", machine.place, machine.name);
            if !names.insert(machine.name.clone()) {
                return Err(format!("{place}: another one has this name"));
            }

            self.start_machine(machine).map_err(|why| format!("{place}: {why}"))?;
            self.pass(pause);
        }

        self.pass(self.setup.heartbeat);
        Ok(())
    }

    fn start_machine(&mut self, machine: Machine) -> Result<(), String> {
        let config = (machine.slots > 0).then(|| self.agent_config(&machine));
        let host = self.add_host(machine.clone(), config);

        let writer = machine.has_writer.then_some((ParticipantRole::Writer, 0));
        let node = (machine.query_bytes > 0).then_some((ParticipantRole::QueryNode, machine.query_bytes));
        for (role, memory_bytes) in writer.into_iter().chain(node) {
            let join = message!(v2::JoinRequest {
                role: role.into(),
                name: machine.name.clone(),
                ttl_ms: PARTICIPANT_TTL_MS.2,
                memory_bytes: memory_bytes,
            });
            self.add_participant(Participant { host, join, ..Participant::default() });
            if !machine.is_spare {
                self.take_part(self.participants.len() - 1).map_err(|refusal| refusal.message)?;
            }
        }

        if machine.has_worker {
            let registration = pb::RegisterWorkerRequest {
                name: machine.name,
                ttl_ms: WORKER_TTL_MS.2,
                ..Default::default()
            };
            self.add_worker(MigrationWorker { host, registration, ..MigrationWorker::default() });
        }

        if !machine.is_spare {
            self.start_executor(host);
            self.exchange();
        }
        self.hosts[host].executor.refusal.take().map_or(Ok(()), Err)
    }

    /// The settings of the next machine's executor.
    pub(super) fn agent_config(&self, machine: &Machine) -> AgentConfig {
        let number = self.hosts.len() as u64 + 1;

        AgentConfig {
            name: machine.name.clone(),
            address: format!("machine-{number}.invalid:7800"),
            slots: machine.slots,
            labels: machine.labels.clone(),
            directory: number,
            heartbeat: self.setup.heartbeat,
            lease: self.setup.lease,
            ..AgentConfig::default()
        }
    }

    /// Adds a machine on which nothing runs yet, and returns its index.
    pub(super) fn add_host(&mut self, machine: Machine, config: Option<AgentConfig>) -> usize {
        let at = self.hosts.len();
        let mut host = Host { losses: machine.is_spare.into(), ..Host::default() };

        if let Some(config) = config {
            Arc::make_mut(&mut self.by_address).insert(config.address.clone(), at);
            host.executor.config = Some(Arc::new(config));
            host.executor.directory = Some(DataDirectory::default());
        }
        Arc::make_mut(&mut self.setup).machines.push(machine);
        self.hosts.push(host);
        at
    }
}
