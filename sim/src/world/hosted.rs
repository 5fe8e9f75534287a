//! What executors do for tasks with options: health checks, ports, the calls of JobMasters and workers, and the deletion of garbage.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::{Event, Origin},
        fixtures::SYSTEM_JOBS,
        random::{Purpose, again, chance, draw, within},
        time::MILLISECOND,
        wire::Answer,
    },
    machines::{
        executor::{Executor, labels},
        process_options::Hosted,
    },
    metrics::situation::Situation,
    oracle::{Invariant, declared::suits, pages::records},
    plan::MessageKind,
    workloads::jobs::engine_call,
};
use bytes::Bytes;
use pb::{client_reply::Body, engine_request::Call};
use quorate_core::{
    agent::ProcessEvent,
    offer,
    types::{AttemptId, ClusterTime, RequestKey},
};
use quorate_proto::{v1 as pb, wire::Wire};
use std::collections::BTreeSet;

/// The keys of the broker's requests begin here, above those of the agent.
const BROKER: u64 = 1 << 60;
/// The share of its requests of which a copy comes much later, in parts per million.
const LATE_PPM: u64 = 200_000;

fn garbage_of(executor: &Executor, call: Call) -> pb::EngineRequest {
    pb::EngineRequest { executor: executor.id.unwrap_or_default().0, call: Some(call), ..Default::default() }
}

impl World {
    pub(super) fn check(&mut self, place: u8, serial: u64) {
        let takes = within(draw(self.plan.seed, Purpose::Process, &[serial, self.time]), 1, 30) * MILLISECOND;
        self.queue.push(self.time + takes, Event::Checked { executor: place, serial });
    }

    pub(super) fn checked(&mut self, place: u8, serial: u64) {
        let Some(process) = self.executors[usize::from(place)].processes.get_mut(&serial) else { return };
        let Some(hosted) = process.hosted.as_mut().filter(|it| it.health.is_some()) else { return };

        let failure = hosted.check_health();
        if let (None, Some(oracles)) = (&failure, &mut self.oracles) {
            oracles.process_rules.passed(&process.attempt);
            if !process.asked && !process.killed {
                self.availability.passed_check(&process.attempt, place);
            }
        }

        let result = ProcessEvent::Checked { failure };
        self.observe_process(place, serial, (&result).into());
        self.tell_process(place, serial, result);
    }

    /// Checks a process that is about to start against what its machine really is and runs.
    pub(super) fn check_machine(
        &mut self,
        place: u8,
        attempt: &AttemptId,
        specification: &pb::JobSpecification,
    ) {
        if specification.options.is_none() {
            return;
        }

        let Some(oracles) = self.oracles.as_ref() else { return };
        let executor = &self.executors[usize::from(place)];
        let machine = pb::Executor { labels: labels(place), ..Default::default() };

        let id = executor.agent.as_ref().and_then(|agent| agent.executor());
        // A restarted executor restarts the failed tasks that it has adopted, even before it is registered again.
        let is_adopting = id.is_none() && executor.directory.is_some();
        let is_own = !SYSTEM_JOBS.contains(&attempt.task.job.as_str())
            || is_adopting
            || id.is_some_and(|id| id.0 == u64::from(attempt.task.number));
        // An attempt that was placed before its submitted job was first changed has only the options that every
        // executor follows anyway.
        let adopted = pb::JobOptions {
            placement: Some(pb::PlacementRules::default()),
            inherit_environment: true,
            update: specification.options().update,
            ..Default::default()
        };
        let is_suitable = *specification.options() == adopted || suits(specification, &machine);
        self.ledger.check(Invariant::RightMachine, is_own && is_suitable, || {
            format!("{attempt} starts on machine {place}, executor {id:?}, with {specification:?}")
        });

        // Below the feature level of ports, a cluster may give away the room of attempts that still end.
        let counts = |attempt| oracles.reference.launches.has_own_ports(attempt);
        if !counts(attempt) {
            return;
        }

        let living = executor
            .processes
            .values()
            .filter(|it| it.run == executor.run && !it.killed && counts(&it.attempt));
        let taken = living.filter_map(|it| it.hosted.as_ref()).flat_map(|it| &it.resources);
        let taken = taken.chain(&specification.options().placement().resources);
        for (name, total) in offer::amounts(&machine) {
            let used: u64 = taken.clone().filter(|it| it.name == name).map(|it| it.amount).sum();
            self.ledger.check(Invariant::RightMachine, used <= total, || {
                format!("with {attempt}, the processes of machine {place} take {used} of {total} {name}")
            });
        }
    }

    /// Checks the ports of a process that has come up against those of the others on its machine.
    pub(super) fn bind_ports(&mut self, place: u8, serial: u64) {
        let Some(oracles) = &self.oracles else { return };
        let processes = &self.executors[usize::from(place)].processes;
        let ports = |serial: &u64| {
            let process = &processes[serial];
            let hosted = process.hosted.as_ref().filter(|it| process.up && !it.ports.is_empty())?;
            oracles
                .reference
                .launches
                .has_own_ports(&process.attempt)
                .then_some((&process.attempt, &hosted.ports))
        };
        let Some((attempt, own)) = ports(&serial) else { return };

        let mut others = processes.keys().filter(|other| **other != serial).filter_map(ports);
        let other = others.find(|(_, ports)| ports.iter().any(|port| own.contains(port)));
        let is_distinct = BTreeSet::from_iter(own).len() == own.len();
        self.ledger.check(Invariant::PortsApart, other.is_none() && is_distinct, || {
            format!("{attempt} binds {own:?} beside {other:?}")
        });
    }

    /// Notes which processes with a stop delay their agent counts as running, and since when as stopping.
    pub(super) fn follow_stop_delays(&mut self, at: usize) {
        let Executor { processes, agent: Some(agent), clock, run, .. } = &mut self.executors[at] else {
            return;
        };

        for process in processes.values_mut().filter(|it| it.run == *run) {
            let Some(hosted) = process.hosted.as_mut().filter(|it| !it.stop_delay.is_zero()) else {
                continue;
            };
            let phase = agent.attempts().find(|(id, _)| *id == process.attempt).map(|(_, phase)| phase);

            hosted.has_served |= phase == Some(pb::AttemptPhase::Running);
            if phase == Some(pb::AttemptPhase::Stopping) {
                hosted.stopping_since.get_or_insert_with(|| clock.local(self.time));
                self.oracles.iter_mut().for_each(|oracles| oracles.process_rules.ordered(&process.attempt));
            }
        }
    }

    /// Checks that a process which gets SIGTERM has had its stop delay.
    pub(super) fn check_stop_delay(&mut self, at: usize, serial: u64) {
        let executor = &self.executors[at];
        // A task of an executor whose registration has ended has left service discovery long ago.
        let is_registered = executor.agent.as_ref().is_some_and(|agent| agent.deadline().is_some());
        let Some(process) = executor.processes.get(&serial).filter(|_| is_registered) else { return };
        let is_healthy = |it: &Hosted| it.health.is_none_or(|(_, most)| it.checks < most);
        let Some(hosted) = process.hosted.as_ref().filter(|it| it.has_served && is_healthy(it)) else {
            return;
        };

        let now = executor.clock.local(self.time);
        let has_waited = hosted.stopping_since.is_some_and(|since| since + hosted.stop_delay <= now);
        self.ledger.check(Invariant::StopDelayed, has_waited, || {
            format!("{} gets SIGTERM at {now:?}: {hosted:?}", process.attempt)
        });
    }

    pub(super) fn process_asks(&mut self, place: u8, serial: u64) {
        let machine = &mut self.executors[usize::from(place)];
        let Some(process) = machine.processes.get_mut(&serial).filter(|it| it.run == machine.run) else {
            return;
        };
        let Some(Hosted { is_master: Some(is_master), sequence, .. }) = &mut process.hosted else { return };
        *sequence += 1;

        let luck = draw(self.plan.seed, Purpose::Process, &[serial, *sequence]);
        let task = &process.attempt.task;
        let request = pb::EngineRequest {
            executor: machine.id.unwrap_or_default().0,
            attempt: Some(pb::AttemptKey {
                job: task.job.to_string(),
                number: task.number,
                epoch: process.attempt.epoch.0,
            }),
            sequence: *sequence,
            call: Some(engine_call(luck, *is_master)),
        };
        if chance(again(luck, 1), LATE_PPM) {
            self.broker_asks(place, request.clone(), within(again(luck, 2), 50, 1_500));
            self.ask_for_garbage(place);
        }
        self.broker_asks(place, request, 0);
        self.queue.push(
            self.time + within(again(luck, 3), 20, 200) * MILLISECOND,
            Event::ProcessAsks { executor: place, serial },
        );
    }

    fn broker_asks(&mut self, place: u8, request: pb::EngineRequest, delay_ms: u64) {
        self.serial += 1;
        self.line(Endpoint::Executor(place), "ask", || format!("{request:?}"));
        let Executor { run, target: to, .. } = self.executors[usize::from(place)];
        let origin = Origin::Agent { executor: place, run, key: RequestKey(BROKER + self.serial) };
        let bytes = pb::ClientRequest { body: Some(request.into()) }.encode_to_vec().into();
        if let Some(time) =
            self.network.send(self.time, origin.endpoint(), Endpoint::Master(to), 1, MessageKind::Other)[0]
        {
            self.queue.push(time + delay_ms * MILLISECOND, Event::Request { to, origin, bytes });
        }
    }

    pub(super) fn ask_for_garbage(&mut self, place: u8) {
        let executor = &self.executors[usize::from(place)];
        if self.plan.executors.offers && executor.agent.is_some() {
            self.broker_asks(place, garbage_of(executor, Call::GarbageAfter(0)), 0);
        }
    }

    /// Deletes what an answer names as garbage.
    pub(super) fn broker_answered(&mut self, place: u8, key: RequestKey, reply: Option<Bytes>) {
        if key.0 <= BROKER {
            return;
        }

        let reply = reply.and_then(|bytes| Answer::decode(bytes).ok()?.reply.body);
        let Some(Body::Engine(reply)) = reply else { return };
        if self.has_due_garbage_in_use() {
            self.ledger.reach(Situation::GarbageWaitsForCreator);
        }

        for garbage in reply.resources.into_iter().filter(|it| it.garbage_from_ms != 0) {
            if self.oracles.is_some() {
                let holds = !self.is_in_use(&garbage);
                self.ledger.check(Invariant::ResourceKept, holds, || {
                    format!("machine {place} deletes {garbage:?}, whose creator runs")
                });
            }
            self.broker_asks(
                place,
                garbage_of(&self.executors[usize::from(place)], Call::Cleaned(garbage.serial)),
                0,
            );
        }
    }

    /// Whether the process that has created a resource still runs, and has not given it up.
    fn is_in_use(&self, resource: &pb::Resource) -> bool {
        let (Some(oracles), Some(creator)) = (&self.oracles, &resource.creator) else { return false };
        let awake = self.executors.iter().filter(|it| it.freezes == 0);
        let mut running = awake.flat_map(|it| it.processes.values()).filter(|it| !it.killed);

        running.any(|it| it.attempt.epoch.0 == creator.epoch && it.attempt.task.job.as_str() == creator.job)
            && !oracles.reference.declared.was_removed(resource.serial)
    }

    fn has_due_garbage_in_use(&self) -> bool {
        let Some(state) = self.oracles.as_ref().map(|it| &it.reference.state) else { return false };
        let resources: Vec<pb::Resource> = records(state, b"/_frame/resources/");
        resources.iter().any(|it| (1..=state.time().0).contains(&it.garbage_from_ms) && self.is_in_use(it))
    }

    /// Garbage that a repaired executor can reach.
    pub(super) fn uncollected(&self) -> Option<String> {
        if !self.plan.executors.offers {
            return None;
        }

        let state = self.newest()?.state();
        self.executors.iter().filter(|it| !it.outside).find_map(|executor| {
            let request =
                pb::ClientRequest { body: Some(garbage_of(executor, Call::GarbageAfter(0)).into()) };
            let Body::Engine(reply) = state.query_at(&request, ClusterTime(u64::MAX)).body? else {
                return None;
            };
            reply.resources.first().map(|garbage| format!("nobody deletes {garbage:?}"))
        })
    }
}
