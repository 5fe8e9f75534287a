//! Puts a simulated process in the place of each one that a real cluster knows.

use super::{
    Cluster, directory::DataDirectory, is_running_service, participants::Participant,
    workers::MigrationWorker,
};
use crate::setup::Machine;
use quorate_core::{
    agent::{Agent, AgentConfig, AgentInput, worker::Worker},
    level::IDENTITY_LEVEL,
    types::{AttemptId, Epoch, ExecutorId, LeaseId, ParticipantId, TaskKey},
};
use quorate_proto::{message, v1 as pb, v2};
use std::{collections::BTreeMap, time::Duration};

/// A task that has failed is taken to be well again after so many milliseconds online.
const RECOVERED_MS: u64 = 10_000;

impl Cluster {
    pub(super) fn adopt_origin(&mut self) {
        self.adopt_failures();
        self.adopt_executors();
        self.adopt_participants();
        self.adopt_workers();
    }

    /// The services of a real cluster that are taken to go on failing.
    pub fn failing_services(&self) -> impl Iterator<Item = &str> {
        self.failing.iter().map(|(id, _)| id.as_str())
    }

    /// The tasks of a real cluster that are taken to stay unready until they are restarted.
    pub fn unready_tasks(&self) -> impl Iterator<Item = &TaskKey> {
        self.unready_attempts.iter().map(|attempt| &attempt.task)
    }

    /// A version of a service goes on failing if it has failed, and none of its tasks is well. An attempt that has been
    /// ready and is not any more stays unready.
    fn adopt_failures(&mut self) {
        let state = self.master.node().state();
        let is_well = |task: &pb::Task| {
            task.state() == pb::TaskState::Online
                && (task.failures == 0 || task.online_since_ms + RECOVERED_MS <= state.time().0)
        };

        for (id, job) in state.jobs().filter(|(_, job)| is_running_service(job)) {
            let version = job.progress().version;
            let tasks = || state.tasks(id).map(|(_, task)| task).filter(|task| task.version == version);

            if tasks().any(|task| task.failures > 0) && !tasks().any(is_well) {
                self.failing.insert((id.to_string(), version));
            }

            for (key, task) in state.tasks(id) {
                if task.state() == pb::TaskState::Online && state.readiness_failure(task).is_some() {
                    self.unready_attempts.insert(AttemptId { task: key.clone(), epoch: Epoch(task.epoch) });
                }
            }
        }
    }

    fn adopt_executors(&mut self) {
        let state = self.state().clone();
        let mut namesakes = BTreeMap::<&str, u32>::new();
        // An executor that has just started again is registered twice, and only its newest registration lives.
        let newest = BTreeMap::from_iter(state.executors().map(|executor| (&executor.address, executor.id)));
        let living =
            Vec::from_iter(state.executors().filter(|executor| newest[&executor.address] == executor.id));
        for executor in &living {
            *namesakes.entry(&executor.name).or_default() += 1;
        }

        let mut volumes = BTreeMap::<u64, Vec<v2::VolumeName>>::new();
        for volume in state.volumes() {
            volumes.entry(volume.directory).or_default().extend(volume.id.clone());
        }

        for executor in living {
            let pb::Executor { id, name, address, slots, labels, directory, .. } = executor.clone();
            let is_silent = executor.removing || state.is_cut_off(ExecutorId(id));
            let machine = Machine {
                name: if namesakes[name.as_str()] > 1 { format!("{name}#{id}") } else { name.clone() },
                group: name.clone(),
                labels,
                slots,
                is_spare: is_silent,
                ..Machine::default()
            };

            let mut config = AgentConfig { name, address, ..self.agent_config(&machine) };
            // A registration from feature level 1 names no directory.
            if directory != 0 {
                config.directory = directory;
            }
            config.lease.ttl = Duration::from_millis(self.ttl_ms(executor.lease));
            let agent = (!is_silent)
                .then(|| Agent::in_place_of(executor, config.clone(), self.next_number(), self.now));

            let host = self.add_host(machine, Some(config));
            // Below that level, the records do not tell which executors are too old for an identity.
            let has_identity = self.setup.origin_level < Some(IDENTITY_LEVEL)
                || state.executor_identity(ExecutorId(id)).is_some();
            let own_volumes = volumes.get(&directory).cloned().unwrap_or_default();

            let simulated = &mut self.hosts[host].executor;
            simulated.id = Some(ExecutorId(id));
            simulated.directory = has_identity.then(|| DataDirectory::with_volumes(own_volumes));
            if let Some(agent) = agent {
                simulated.run(agent, self.now);
            }
            self.tell_agent(host, AgentInput::Deadline);
        }
    }

    fn adopt_participants(&mut self) {
        let mut held = BTreeMap::<u64, Vec<u64>>::new();
        for place in self.records::<v2::Place>("places/") {
            for copy in place.copies.iter().filter(|copy| copy.state() != v2::CopyState::Loading) {
                held.entry(copy.node).or_default().push(place.segment);
            }
        }

        let writers =
            self.records::<v2::Writer>("writers/").into_iter().map(|writer| (writer.participant, 0));
        let nodes = self.records::<v2::QueryNode>("query-nodes/").into_iter();
        for (id, memory_bytes) in writers.chain(nodes.map(|node| (node.participant, node.memory_bytes))) {
            let Some(known) = self.state().participant(ParticipantId(id)).filter(|it| !it.removing).cloned()
            else {
                continue;
            };

            let host = self.host_of(&known.name, &known.address);
            let join = message!(v2::JoinRequest {
                role: known.role,
                name: known.name,
                ttl_ms: known.ttl_ms,
                memory_bytes: memory_bytes
            });
            let segments = held.remove(&id).into_iter().flatten().collect();
            self.add_participant(Participant {
                host,
                join,
                id: Some(id),
                segments,
                ..Participant::default()
            });
        }
    }

    fn adopt_workers(&mut self) {
        for known in self.records::<pb::Worker>("workers/").into_iter().filter(|worker| worker.lease != 0) {
            let pb::Worker { name, address, incarnation, relay_ttl_ms, lease, .. } = known;
            let host = self.host_of(&name, &address);

            let registration = pb::RegisterWorkerRequest {
                name,
                address,
                incarnation,
                ttl_ms: self.ttl_ms(lease),
                relay_ttl_ms,
            };
            let worker = Some(Worker::new(registration.clone(), self.now.time));
            self.add_worker(MigrationWorker { host, registration, worker, source: None });
        }
    }

    fn ttl_ms(&self, lease: u64) -> u64 {
        self.state().lease(LeaseId(lease)).expect("a holder's record ends with its lease").ttl_ms
    }

    /// The machine of a process that is no executor: the one of its name, else the only one at its address, else one of its own.
    fn host_of(&mut self, name: &str, address: &str) -> usize {
        if let Some(named) = self.machines().iter().position(|machine| machine.name == name) {
            return named;
        }

        let prefix = format!("{}:", address.rsplit_once(':').map_or(address, |(host, _)| host));
        let there =
            self.by_address.range(prefix.clone()..).take_while(|(other, _)| other.starts_with(&prefix));
        if let [(_, &only)] = Vec::from_iter(there)[..] {
            return only;
        }
        self.add_host(Machine { name: name.to_owned(), ..Machine::default() }, None)
    }
}
