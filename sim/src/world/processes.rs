//! The processes of tasks and their guards, and frozen machines.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::Event,
        random::{Purpose, again, chance, draw, within},
        time::MILLISECOND,
    },
    machines::executor::{Grace, Process, labels},
    metrics::marks::SimMark,
    oracle::{Invariant, launches::Machine, processes::ProcessReport},
    plan::Behaviour,
    workloads::website,
};
use quorate_core::{
    agent::{Agent, AgentInput, ProcessEvent},
    types::{AttemptId, Index, Time},
};
use quorate_models::ProcessEvent as Observed;
use quorate_proto::{v1 as pb, v2};
use std::time::Duration;

const SIGTERM: i32 = 15;
/// The share of processes that end with exit code 0 when they are asked to, in parts per million.
const POLITE_PPM: u64 = 400_000;
pub(super) const SIGKILL: i32 = 9;

fn stopped(code: i32) -> ProcessEvent {
    ProcessEvent::Ended { end: pb::AttemptEnd::Stopped, code, message: String::new() }
}

impl World {
    pub(super) fn start_process(
        &mut self,
        at: usize,
        attempt: AttemptId,
        (specification, tail): (&pb::JobSpecification, Option<&v2::JobDefinition>),
        deadline: Time,
    ) {
        let place = at as u8;
        self.executors[at].unforgotten.insert(attempt.clone());
        self.serial += 1;
        let serial = self.serial;
        self.unleased.extend(tail.and_then(|tail| tail.disconnect).map(|_| attempt.clone()));
        self.watch_start(at, &attempt, specification);
        if let Some(oracles) = &mut self.oracles {
            let slots = specification.slots_per_task.max(1);
            if self.unleased.contains(&attempt) {
                // It may have several processes in a row, of which the masters hear of any one's end.
                oracles.process_rules.ordered(&attempt);
                if specification.options().health.is_none() {
                    oracles.process_rules.passed(&attempt);
                }
            } else {
                oracles.process_rules.start(&mut self.ledger, place, &attempt, slots);
                oracles.process_rules.deadline(
                    &mut self.ledger,
                    place,
                    deadline,
                    self.executors[at].lease_until,
                );
            }
            oracles.reference.launched(&mut self.ledger, &attempt, specification);
            let machine = Machine { labels: &labels(place), reads_tails: self.executors[at].reads_tails };
            oracles.reference.launches.started_with_tail(&mut self.ledger, &attempt, tail, machine);
            if specification.options().health.is_some() {
                oracles.process_rules.awaits_check(&attempt);
            }
        }
        if tail.is_some() {
            self.count("attempt started with a tail");
        }
        self.check_machine(place, &attempt, specification);
        let run = self.executors[at].run;
        let older = |process: &&Process| {
            process.run == run && process.attempt.task == attempt.task && process.attempt < attempt
        };
        let older = self.executors[at].processes.values().find(older);
        self.ledger.check(Invariant::OldEndsFirst, older.is_none(), || {
            format!("machine {at} starts {attempt} beside {:?}", older.map(|older| &older.attempt))
        });
        self.mark(27, place, serial, attempt.to_string().as_bytes());
        self.line(Endpoint::Executor(place), "spawn", || format!("{attempt} until {deadline:?}"));
        let (process, start_ms) =
            Process::new(self.plan.seed, attempt, specification, self.executors[at].run, deadline);
        let executor = &mut self.executors[at];
        executor.processes.insert(serial, process);
        let stop_timeout = Duration::from_millis(specification.stop_timeout_ms);
        let starts_first = tail.is_some_and(v2::JobDefinition::starts_first);
        executor.graces.insert(serial, Grace { stop_timeout, ends: None, starts_first });
        let guard = (deadline != Time::FAR).then(|| executor.clock.true_time(deadline).max(self.time));
        let starts = self.time + (start_ms + website::start_ms(specification)) * MILLISECOND;
        self.queue.push(starts, Event::ProcessUp { executor: place, serial });
        if let Some(guard) = guard {
            self.queue.push(guard, Event::Guard { executor: place, serial });
        }
        self.prepare_process(at, serial, (specification, tail));
        self.observe_process(place, serial, Observed::Launched);
    }

    /// Shows the models what happens to a process, if it exists.
    pub(super) fn observe_process(&mut self, place: u8, serial: u64, event: Observed) {
        let process = self.executors[usize::from(place)].processes.get(&serial);
        if let Some((process, oracles)) = process.zip(self.oracles.as_mut()) {
            oracles.reference.observe_process(&mut self.ledger, place, &process.attempt, event);
        }
    }

    pub(super) fn extend(&mut self, at: usize, deadline: Time) {
        let executor = &mut self.executors[at];
        if let Some(oracles) = &mut self.oracles {
            oracles.process_rules.deadline(&mut self.ledger, at as u8, deadline, executor.lease_until);
        }
        for process in executor
            .processes
            .values_mut()
            .filter(|process| process.run == executor.run && process.deadline != Time::FAR)
        {
            process.deadline = deadline;
        }
    }

    pub(super) fn process_up(&mut self, place: u8, serial: u64) {
        let executor = &mut self.executors[usize::from(place)];
        let Some(process) = executor.processes.get_mut(&serial).filter(|process| !process.killed) else {
            return;
        };
        if executor.unable > 0 {
            return self.not_started(
                place,
                serial,
                |message| ProcessEvent::Unable { message },
                "no space left on device".into(),
            );
        }
        if executor.spoilers > 0 {
            process.behaviour.runs_ms = 1;
            process.behaviour.code = 1;
        }
        let Behaviour { unstartable, runs_ms, end, code, message, .. } = process.behaviour.clone();
        if unstartable {
            return self.not_started(place, serial, |message| ProcessEvent::NotStarted { message }, message);
        }
        process.up = true;
        self.marks.hit_if(code != 0, SimMark::ProcessFailed);
        self.marks.hit_if(end == pb::AttemptEnd::Signaled, SimMark::ProcessSignaled);
        let (attempt, ends) = (process.attempt.clone(), self.time + runs_ms * MILLISECOND);
        let id = executor.agent.as_ref().and_then(Agent::executor);
        self.mark(28, place, serial, &[]);
        self.mark_visible(Endpoint::Executor(place), || format!("{attempt} runs").into());
        self.line(Endpoint::Executor(place), "up", || attempt.to_string());
        self.count("process started");
        if let Some(oracles) = self.oracles.as_mut().filter(|_| !self.unleased.contains(&attempt)) {
            // An epoch is a log index, so it shows which job of this name the attempt belongs to.
            let created =
                oracles.reference.jobs.exclusive_since(attempt.task.job.as_str(), Index(attempt.epoch.0));
            let seen =
                ProcessReport { serial, machine: place, executor: id, slots: self.plan.executors.slots };
            oracles.process_rules.up(&mut self.ledger, seen, &attempt, created);
            oracles.process_rules.has_its_id(
                &mut self.ledger,
                serial,
                oracles.reference.jobs.safeguarded_since,
            );
        }
        self.observe_process(place, serial, Observed::Started);
        self.bind_ports(place, serial);
        let event = ProcessEvent::Ended { end, code, message };
        self.queue.push(ends, Event::ProcessEnd { executor: place, serial, event });
        self.tell_process(place, serial, ProcessEvent::Started);
        self.process_asks(place, serial);
    }

    fn not_started(&mut self, place: u8, serial: u64, event: fn(String) -> ProcessEvent, message: String) {
        let at = usize::from(place);
        let event = event(message);
        self.observe_process(place, serial, (&event).into());
        let Some(process) = self.executors[at].processes.remove(&serial) else { return };
        self.executors[at].graces.remove(&serial);
        self.executors[at].survivors.remove(&serial);
        let unable = matches!(event, ProcessEvent::Unable { .. });
        self.marks.hit(if unable { SimMark::ProcessUnable } else { SimMark::ProcessUnstartable });
        self.mark(31, place, serial, &[]);
        self.line(Endpoint::Executor(place), "not started", || process.attempt.to_string());
        if process.run == self.executors[at].run {
            self.step_agent(at, AgentInput::Process { attempt: process.attempt, event });
        }
    }

    pub(super) fn tell_process(&mut self, place: u8, serial: u64, event: ProcessEvent) {
        let at = usize::from(place);
        let executor = &self.executors[at];
        let Some(process) = executor.processes.get(&serial).filter(|process| process.run == executor.run)
        else {
            return;
        };
        let attempt = process.attempt.clone();
        self.step_agent(at, AgentInput::Process { attempt, event });
    }

    pub(super) fn process_end(&mut self, place: u8, serial: u64, event: ProcessEvent) {
        let at = usize::from(place);
        self.observe_process(place, serial, (&event).into());
        let Some(process) = self.executors[at].processes.remove(&serial) else { return };
        self.executors[at].graces.remove(&serial);
        self.record_end(at, serial, &process, &event);
        self.mark(29, place, serial, &[]);
        self.mark_visible(Endpoint::Executor(place), || format!("{} {event:?}", process.attempt).into());
        let failed_at =
            (!process.asked && !process.killed).then(|| self.executors[at].clock.local(self.time));
        self.availability.ended(&process.attempt, failed_at);
        self.line(Endpoint::Executor(place), "down", || format!("{} {event:?}", process.attempt));
        if let Some(oracles) = &mut self.oracles {
            oracles.process_rules.down(serial);
            oracles.process_rules.ended(&process.attempt, &event);
            // An exit code after the process was asked to end is no result.
            if let (ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code, .. }, false) =
                (&event, process.asked)
            {
                oracles.process_rules.exited(&process.attempt, *code);
            }
        }
        if process.run == self.executors[at].run {
            self.step_agent(at, AgentInput::Process { attempt: process.attempt, event });
        }
    }

    pub(super) fn terminate(&mut self, place: u8, serial: u64) {
        self.observe_process(place, serial, Observed::Terminated);
        let executor = &mut self.executors[usize::from(place)];
        let slow = executor.drains.iter().map(|(_, by_ms)| *by_ms).max();
        let Some(process) = executor.processes.get_mut(&serial) else { return };
        let grace = executor.graces.get_mut(&serial).expect("each process has one");
        grace.ends.get_or_insert(executor.clock.local(self.time) + grace.stop_timeout);
        self.marks.hit_if(process.behaviour.stubborn, SimMark::ProcessStubborn);
        if process.asked || process.behaviour.stubborn {
            return;
        }
        process.asked = true;
        self.marks.hit_if(slow.is_some(), SimMark::DrainSlow);
        let luck = draw(self.plan.seed, Purpose::KillTime, &[serial, 1]);
        let wait = (within(luck, 1, 100) + slow.unwrap_or(0)) * MILLISECOND;
        let polite = chance(again(luck, 1), POLITE_PPM);
        self.marks.hit_if(polite, SimMark::ProcessPolite);
        let exits = ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code: 0, message: String::new() };
        let event = if polite { exits } else { stopped(SIGTERM) };
        self.queue.push(self.time + wait, Event::ProcessEnd { executor: place, serial, event });
    }

    /// Kills everything below a guard. This takes some time, but no more than allowed.
    pub(super) fn kill(&mut self, place: u8, serial: u64, signal: i32) {
        self.observe_process(place, serial, Observed::Killed);
        let executor = &mut self.executors[usize::from(place)];
        let slow = !executor.drains.is_empty();
        let Some(process) = executor.processes.get_mut(&serial).filter(|process| !process.killed) else {
            return;
        };
        process.killed = true;
        let most = self.plan.executors.lease_ms[3] * MILLISECOND * 9 / 10;
        let least = if slow { most } else { 1 };
        let wait = within(draw(self.plan.seed, Purpose::KillTime, &[serial, 2]), least, most);
        let event = stopped(signal);
        self.queue.push(self.time + wait, Event::ProcessEnd { executor: place, serial, event });
    }

    pub(super) fn guard_looks(&mut self, place: u8, serial: u64) {
        let executor = &self.executors[usize::from(place)];
        let Some(process) = executor.processes.get(&serial) else { return };
        if process.deadline <= executor.clock.local(self.time) {
            let local = executor.clock.local(self.time);
            let own = process.run == executor.run && executor.pauses == 0;
            let until = executor.agent.as_ref().filter(|_| own).and_then(Agent::deadline);
            self.ledger.check(Invariant::GuardFed, until.is_none_or(|until| until <= local), || {
                format!("machine {place}: a guard kills process {serial} at {local:?}; its agent's lease lasts until {until:?}")
            });
            self.watch_kill(&process.attempt.clone());
            self.mark(30, place, serial, &[]);
            self.count("killed by its guard");
            self.marks.hit(SimMark::GuardKilled);
            self.line(Endpoint::Executor(place), "guard", || format!("kills process {serial}"));
            self.kill(place, serial, SIGKILL);
        } else {
            let again = executor.clock.true_time(process.deadline);
            self.queue.push(again.max(self.time + 1), Event::Guard { executor: place, serial });
        }
    }

    pub(super) fn freeze(&mut self, place: u8) {
        self.executors[usize::from(place)].freezes += 1;
        if let Some(oracles) = &mut self.oracles {
            oracles.process_rules.freeze(place);
        }
    }

    /// Continues a machine. Guards whose deadline has passed act before its processes count as running.
    pub(super) fn thaw(&mut self, place: u8) {
        let at = usize::from(place);
        self.executors[at].freezes = self.executors[at].freezes.saturating_sub(1);
        if self.executors[at].freezes > 0 {
            return;
        }
        let local = self.executors[at].clock.local(self.time);
        let late = |process: &Process| process.killed || process.deadline <= local;
        let ended: Vec<u64> = self.executors[at]
            .processes
            .iter()
            .filter(|(_, process)| late(process))
            .map(|(serial, _)| *serial)
            .collect();
        self.marks.hit_if(!ended.is_empty(), SimMark::FrozenOutlived);
        // The agent is told of their ends after the delayed events, but they do not run any more.
        for serial in ended {
            if let Some(oracles) = &mut self.oracles {
                oracles.process_rules.down(serial);
            }
            self.queue
                .push(self.time, Event::ProcessEnd { executor: place, serial, event: stopped(SIGKILL) });
            if let Some(process) = self.executors[at].processes.get_mut(&serial) {
                process.killed = true;
            }
        }
        if let Some(oracles) = &mut self.oracles {
            oracles.process_rules.thaw(&mut self.ledger, place);
        }
        for event in core::mem::take(&mut self.executors[at].frozen) {
            self.queue.push(self.time, event);
        }
        // The pause of the agent may have ended while the machine was frozen.
        if self.executors[at].pauses == 0 {
            self.resume_agent(at);
        }
    }
}
