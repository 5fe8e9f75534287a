//! The simulated processes of tasks and their guards. They are not part of the machine that madsim kills and pauses,
//! because a guard outlives its agent.

use crate::{
    common::random::{Purpose, within},
    machines::executor::Process,
    oracle::{Invariant, processes::ProcessReport, results::Claim},
    plan::Behaviour,
    stack::{MILLISECOND, Simulation, World},
};
use quorate_core::{
    agent::ProcessEvent,
    types::{AttemptId, Index, Time},
};
use quorate_models::ProcessEvent as Observed;
use quorate_net::{
    agent::machine::{Attempt, Order},
    rt::{Notify, mpsc, select},
};
use quorate_proto::v1 as pb;
use std::sync::Arc;

const SIGTERM: i32 = 15;
const SIGKILL: i32 = 9;
/// A renewed lease reaches the guards of a running agent within this time.
const FED_WITHIN: u64 = 50 * MILLISECOND;

/// A process with its guard.
pub(in crate::stack) struct Running {
    pub(in crate::stack) machine: usize,
    pub(in crate::stack) process: Process,
    /// When it starts to run.
    starts: u64,
    /// When and how it ends. The earliest end counts.
    ends: Option<(u64, ProcessEvent)>,
    /// Notified when one of these times changes.
    changed: Arc<Notify>,
    /// The pipe from its guard to its agent.
    reports: mpsc::UnboundedSender<ProcessEvent>,
    /// When its guard has last got a deadline.
    fed: u64,
    /// Since when its agent knows of a later deadline, and has not been paused.
    unfed_since: Option<u64>,
}

fn stopped(code: i32) -> ProcessEvent {
    ProcessEvent::Ended { end: pb::AttemptEnd::Stopped, code, message: String::new() }
}

impl Running {
    fn end(&mut self, at: u64, event: ProcessEvent) {
        if self.ends.as_ref().is_none_or(|(ends, _)| at < *ends) {
            self.ends = Some((at, event));
        }
        self.changed.notify_one();
    }
}

impl Simulation {
    /// Starts an attempt under a guard. Returns the serial number of its process.
    pub(super) fn start_process(
        &self,
        place: usize,
        attempt: &Attempt,
        deadline: Time,
        reports: mpsc::UnboundedSender<ProcessEvent>,
    ) -> u64 {
        let Attempt { id: attempt, specification, .. } = attempt.clone();
        let mut guard = self.world();
        let world = &mut *guard;
        world.process_rules.start(
            &mut world.ledger,
            place as u8,
            &attempt,
            specification.slots_per_task.max(1),
        );
        world.process_rules.deadline(
            &mut world.ledger,
            place as u8,
            deadline,
            world.executors[place].lease_until,
        );
        world.commits.reference.launched(&mut world.ledger, &attempt, &specification);
        if specification.options().health.is_some() {
            world.process_rules.awaits_check(&attempt);
        }
        world.tell_executor(place, "spawn", || format!("{attempt} until {deadline:?}"));
        world.serial += 1;
        let serial = world.serial;
        let (process, start_ms) =
            Process::new(world.plan.seed, attempt, &specification, world.executors[place].run, deadline);
        let starts = world.time() + start_ms * MILLISECOND;
        let running = Running {
            machine: place,
            process,
            starts,
            ends: None,
            changed: Arc::default(),
            reports,
            fed: world.time(),
            unfed_since: None,
        };
        world.processes.insert(serial, running);
        world.observe_process(serial, Observed::Launched);
        let reality = world.reality.clone();
        drop(guard);
        if let Some(reality) = reality {
            reality.spawn(self.clone().live(serial));
        }
        serial
    }

    async fn live(self, serial: u64) {
        loop {
            let (next, changed) = {
                let world = self.world();
                let Some(running) = world.processes.get(&serial) else { return };
                (world.next_turn(running), Arc::clone(&running.changed))
            };
            match next {
                Some(next) => select! {
                    biased;
                    () = changed.notified() => {}
                    () = self.until(next) => {}
                },
                None => changed.notified().await,
            }
            self.world().turn(serial);
        }
    }
}

impl World {
    /// Shows the models what happens to a process, if it exists.
    fn observe_process(&mut self, serial: u64, event: Observed) {
        if let Some(Running { machine, process, .. }) = self.processes.get(&serial) {
            self.commits.reference.observe_process(&mut self.ledger, *machine as u8, &process.attempt, event);
        }
    }

    /// When the next event of this process is due. `None`: the machine is frozen.
    fn next_turn(&self, running: &Running) -> Option<u64> {
        let machine = &self.executors[running.machine];
        if machine.freezes > 0 {
            return None;
        }
        let process = &running.process;
        let guard = if process.killed { u64::MAX } else { machine.clock.true_time(process.deadline) };
        let starts = if process.up || process.killed { u64::MAX } else { running.starts };
        let ends = running.ends.as_ref().map_or(u64::MAX, |(at, _)| *at);
        Some(guard.min(starts).min(ends))
    }

    fn turn(&mut self, serial: u64) {
        let now = self.time();
        let Some(running) = self.processes.get(&serial) else { return };
        let machine = &self.executors[running.machine];
        if machine.freezes > 0 {
            return;
        }
        let process = &running.process;
        let late = machine.clock.local(now) >= process.deadline && !process.killed;
        let starts = !process.up && !process.killed && running.starts <= now;
        if let Some((_, event)) = running.ends.clone().filter(|(at, _)| *at <= now) {
            self.down(serial, event);
        } else if late {
            let is_starved = running.unfed_since.is_some_and(|since| since + FED_WITHIN < now);
            self.ledger.check(Invariant::GuardFed, !is_starved, || {
                format!("the guard of {} is not told of a renewed lease", process.attempt)
            });
            self.count("killed by its guard");
            self.kill(serial);
        } else if starts {
            self.up(serial);
        }
    }

    fn up(&mut self, serial: u64) {
        let now = self.time();
        let Some(running) = self.processes.get_mut(&serial) else { return };
        let Behaviour { unstartable, runs_ms, end, code, message, .. } = running.process.behaviour.clone();
        if unstartable {
            self.tell_agent(serial, ProcessEvent::NotStarted { message });
            self.processes.remove(&serial);
            return;
        }
        running.process.up = true;
        let (at, ends) = (running.machine, now + runs_ms * MILLISECOND);
        running.end(ends, ProcessEvent::Ended { end, code, message });
        let attempt = running.process.attempt.clone();
        self.count("process started");
        self.tell_executor(at, "up", || attempt.to_string());
        // An epoch is a log index, so it shows which job of this name the attempt belongs to.
        let created =
            self.commits.reference.jobs.exclusive_since(attempt.task.job.as_str(), Index(attempt.epoch.0));
        let (executor, slots) = (self.executors[at].id, self.plan.executors.slots);
        let seen = ProcessReport { serial, machine: at as u8, executor, slots };
        self.process_rules.up(&mut self.ledger, seen, &attempt, created);
        self.process_rules.has_its_id(
            &mut self.ledger,
            serial,
            self.commits.reference.jobs.safeguarded_since,
        );
        self.tell_agent(serial, ProcessEvent::Started);
    }

    fn down(&mut self, serial: u64, event: ProcessEvent) {
        let Some(running) = self.processes.get(&serial) else { return };
        let (at, attempt) = (running.machine, running.process.attempt.clone());
        self.tell_executor(at, "down", || format!("{attempt} {event:?}"));
        if let ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code, .. } = &event {
            self.process_rules.exited(&attempt, *code);
        }
        self.process_rules.down(serial);

        self.tell_agent(serial, event);
        self.processes.remove(&serial);
    }

    fn tell_agent(&mut self, serial: u64, event: ProcessEvent) {
        self.observe_process(serial, (&event).into());
        let Some(running) = self.processes.get(&serial) else { return };
        // The agent may have ended.
        let _ = running.reports.send(event);
    }

    /// Kills everything below a guard. This takes some time, but no more than allowed.
    fn kill(&mut self, serial: u64) {
        self.observe_process(serial, Observed::Killed);
        let now = self.time();
        let most = self.plan.executors.lease_ms[3] * MILLISECOND;
        let wait = within(self.draw(Purpose::KillTime, &[serial, 2]), 1, most * 9 / 10);
        let Some(running) = self.processes.get_mut(&serial).filter(|running| !running.process.killed) else {
            return;
        };
        running.process.killed = true;
        running.end(now + wait, stopped(SIGKILL));
    }

    /// Carries out an order to a guard.
    pub(super) fn order(&mut self, serial: u64, order: Order) {
        if matches!(order, Order::Terminate) {
            self.observe_process(serial, Observed::Terminated);
        }
        let now = self.time();
        let takes = within(self.draw(Purpose::KillTime, &[serial, 1]), 1, 100) * MILLISECOND;
        let Some(running) = self.processes.get_mut(&serial) else { return };
        let place = running.machine;
        let attempt = running.process.attempt.clone();

        match order {
            Order::Deadline(deadline) => {
                running.process.deadline = deadline;
                running.fed = now;
                running.unfed_since = None;
                running.changed.notify_one();

                let lease = self.executors[place].lease_until;
                return self.process_rules.deadline(&mut self.ledger, place as u8, deadline, lease);
            }
            Order::Terminate if running.process.asked || running.process.behaviour.stubborn => {}
            Order::Terminate => {
                running.process.asked = true;
                running.end(now + takes, stopped(SIGTERM));
            }
            Order::Kill => self.kill(serial),
        }
        self.tell_executor(place, "order", || format!("{order:?} {attempt}"));
    }

    /// The processes that the present run of an agent has started.
    fn processes_of(&mut self, place: usize) -> impl Iterator<Item = (&u64, &mut Running)> {
        let run = self.executors[place].run;
        self.processes.iter_mut().filter(move |(_, it)| it.machine == place && it.process.run == run)
    }

    /// An agent has got the answer to a heartbeat that it sent at this true time.
    pub(super) fn lease_renewed(&mut self, place: usize, sent: u64) {
        let now = self.time();
        for (_, running) in self.processes_of(place).filter(|(_, it)| it.fed < sent) {
            running.unfed_since.get_or_insert(now);
        }
    }

    /// A paused agent tells its guards nothing.
    pub(super) fn agent_paused(&mut self, place: usize) {
        self.processes_of(place).for_each(|(_, running)| running.unfed_since = None);
    }

    /// The outcome of a health check: why it has failed.
    pub(super) fn check_health(&mut self, attempt: &AttemptId) -> Option<String> {
        let running = self.processes.iter_mut().find(|(_, it)| it.process.attempt == *attempt);
        let Some((serial, hosted)) =
            running.and_then(|(serial, it)| Some((*serial, it.process.hosted.as_mut()?)))
        else {
            return Some("it has ended".to_owned());
        };
        let failure = hosted.check_health();
        if failure.is_none() {
            self.process_rules.passed(attempt);
        }
        self.observe_process(
            serial,
            if failure.is_none() { Observed::CheckPassed } else { Observed::CheckFailed },
        );
        failure
    }

    /// Checks an attempt that an agent forgets: nothing of it may run.
    pub(super) fn forget(&mut self, place: usize, attempt: &AttemptId) {
        let runs = self.processes_of(place).any(|(_, it)| it.process.attempt == *attempt);
        self.ledger.check(Invariant::Contract, !runs, || {
            format!("machine {place} forgets {attempt}, which still runs")
        });
    }

    /// The process of an agent has ended. Its guards notice that, and kill its tasks.
    pub(super) fn agent_ended(&mut self, place: usize) {
        let serials: Vec<u64> = self.processes_of(place).map(|(serial, _)| *serial).collect();
        serials.into_iter().for_each(|serial| self.kill(serial));
    }

    /// Continues a machine. Processes that their guards kill at once do not count as running.
    pub(in crate::stack) fn thaw(&mut self, place: usize) {
        let local = self.executors[place].clock.local(self.time());
        let here = self.processes.iter().filter(|(_, running)| running.machine == place);
        let late = here.filter(|(_, running)| running.process.killed || running.process.deadline <= local);
        let serials: Vec<u64> = late.map(|(serial, _)| *serial).collect();
        for serial in serials {
            self.down(serial, stopped(SIGKILL));
        }
        self.process_rules.thaw(&mut self.ledger, place as u8);
        self.tell_executor(place, "thaws", String::new);
        for running in self.processes.values().filter(|running| running.machine == place) {
            running.changed.notify_one();
        }
    }

    /// Holds what the log has said since the last call against what runs: executors that are lost, tasks that have finished, and
    /// jobs whose cancellation is complete.
    pub(in crate::stack) fn check_claims(&mut self) {
        let jobs = &mut self.commits.reference.jobs;
        for executor in jobs.departed.drain(..) {
            self.process_rules.departed(&mut self.ledger, executor);
        }

        // This level does not see which calls an executor refuses, nor which attempts its agent wants to end.
        for claim in
            jobs.claims.drain(..).filter(|claim| !matches!(claim, Claim::Refused(..) | Claim::Ended(..)))
        {
            self.process_rules.claimed(&mut self.ledger, &claim);
        }
    }
}
