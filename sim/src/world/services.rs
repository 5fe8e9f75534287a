//! What keeps services up on a machine, and what gets in the way: restarts in place, images, and processes that fail.

use super::World;
use crate::{
    common::{event::Event, fixtures::BACKLOG},
    oracle::Invariant,
    plan::ActionKind,
    workloads::website::MISSING_IMAGE,
};
use quorate_core::{
    agent::{Agent, ExecutorInput, ProcessEvent},
    types::{AttemptId, Time},
};
use quorate_proto::{v1 as pb, v2};

/// More requests than an agent makes in any run.
const KEYS_OF_A_PROGRAM: u64 = 1 << 24;

impl World {
    /// Returns whether the agent has handed over.
    pub(super) fn begin_upgrade(&mut self, place: u8) -> bool {
        let executor = &mut self.executors[usize::from(place)];
        let is_awake = executor.reads_tails && executor.pauses == 0 && executor.freezes == 0;
        let agent = executor.agent.as_ref().filter(|_| is_awake);
        let Some(handover) = agent.and_then(|agent| agent.hand_over(executor.clock.now(self.time), |_| true))
        else {
            return false;
        };

        executor.handover = Some(handover);
        executor.pauses += 1;
        true
    }

    pub(super) fn end_upgrade(&mut self, place: u8) {
        let at = usize::from(place);
        let executor = &mut self.executors[at];
        executor.pauses = executor.pauses.saturating_sub(1);

        if let Some(handover) = executor.handover.take() {
            let now = executor.clock.now(self.time);
            let mut agent = Agent::resume(executor.config(&self.plan.executors), self.time, now, &handover)
                .expect("a program reads its own handover");
            if let Some(directory) = &executor.directory {
                // After a restart in place, the driver does not read the results again.
                let mut inventory = directory.inventory(Vec::new());
                inventory.results.clear();
                agent.recover(now, inventory);
            }

            let before = Vec::from_iter(executor.agent.iter().flat_map(Agent::attempts));
            // The broker of a JobMaster or a worker ends with the program.
            let has_broker = |id: &AttemptId| {
                let mut own = executor.processes.values().filter(|it| it.attempt == *id);
                own.any(|it| it.hosted.as_ref().is_some_and(|hosted| hosted.is_master.is_some()))
            };
            // A process may also exit during the handover. The new program then reports its end.
            let has_exited = |id: &AttemptId| {
                executor.processes.values().all(|it| it.attempt != *id)
                    && agent.attempts().any(|new| new.0 == *id)
            };
            let lost = before
                .iter()
                .filter(|old| !has_broker(&old.0) && !has_exited(&old.0))
                .find(|old| old.1 != pb::AttemptPhase::Parked && !agent.attempts().any(|new| new == **old));
            let is_late = executor.lease_until <= now.time;
            self.ledger.check(Invariant::RunsOn, lost.is_none() || is_late, || {
                format!("machine {place} loses {lost:?} in its upgrade")
            });

            // Answers have ended with the connections of the last program.
            let held =
                executor.take_held().into_iter().filter(|it| !matches!(it, ExecutorInput::Reply { .. }));
            Vec::from_iter(held).into_iter().for_each(|input| executor.hold(input));
            executor.asked.clear();
            if handover.is_empty() {
                executor.key_offset += KEYS_OF_A_PROGRAM;
            }
            executor.beat_at = Time(0);
            executor.agent = Some(agent);
            self.agent_stepped(at);
        }
        if self.executors[at].pauses == 0 {
            self.resume_agent(at);
        }
    }

    pub(super) fn spoil(&mut self, place: u8) {
        let executor = &mut self.executors[usize::from(place)];
        executor.spoilers += 1;

        for (serial, _) in executor.processes.iter().filter(|(_, process)| process.up && !process.killed) {
            let event = ProcessEvent::Ended { end: pb::AttemptEnd::Exited, code: 1, message: String::new() };
            self.queue.push(self.time, Event::ProcessEnd { executor: place, serial: *serial, event });
        }
    }

    /// Whether the only trouble of the plan is one machine on which all processes fail.
    fn has_one_bad_machine(&self) -> bool {
        let spoils =
            Vec::from_iter(self.actions.iter().filter(|it| matches!(it.kind, ActionKind::Spoil { .. })));
        matches!(spoils[..], [one] if one.at_ms == 0)
            && self.plan.faults.is_empty()
            && self.executors.len() > 2
            && !self.settling
    }

    pub(super) fn watch_start(
        &mut self,
        at: usize,
        attempt: &AttemptId,
        specification: &pb::JobSpecification,
    ) {
        let clocks = Vec::from_iter(self.executors.iter().map(|it| it.clock.local(self.time)));
        let is_spoiled = self.executors[at].spoilers > 0 && self.has_one_bad_machine();
        self.availability.started(&mut self.ledger, (attempt, specification), &clocks, is_spoiled);

        if let Some(oracles) =
            self.oracles.as_ref().filter(|_| is_spoiled && attempt.task.job.as_str() == BACKLOG)
        {
            let failures = oracles.reference.state.task(&attempt.task).map_or(0, |task| task.failures);
            self.ledger.check(Invariant::RoomFirst, failures < 2, || {
                format!("{attempt} has its last try where it always fails")
            });
        }
    }

    pub(super) fn watch_kill(&mut self, attempt: &AttemptId) {
        if let Some(oracles) = &self.oracles {
            self.availability.killed(&mut self.ledger, &oracles.reference.state, attempt);
        }
    }

    /// Looks at the attempts of an agent that has stepped without a lease.
    pub(super) fn watch_cut_off(&mut self, at: usize) {
        let executor = &self.executors[at];
        let now = executor.clock.local(self.time);

        for (attempt, _) in executor
            .agent
            .iter()
            .filter(|agent| agent.deadline().is_some() && now >= executor.lease_until)
            .flat_map(Agent::attempts)
        {
            self.availability.cut_off(&mut self.ledger, &attempt, executor.lease_until, now);
        }
    }

    /// Pulls an image from a registry whose tags move all the time.
    pub(super) fn fetch_image(
        &mut self,
        at: usize,
        attempt: AttemptId,
        order: u64,
        image: &str,
    ) -> ExecutorInput {
        let moved = format!("sha256:{:064x}", self.time);
        let (tag, digest) = image.split_once('@').unwrap_or((image, &moved));

        let digest = if tag.starts_with(MISSING_IMAGE) {
            Err("it is unknown".to_owned())
        } else {
            self.availability.has_fetched(at as u8, tag);
            Ok(digest.to_owned())
        };
        ExecutorInput::Fetched { attempt, order, digest }
    }

    /// Tells an agent what an attempt that it has taken over uses.
    pub(super) fn measured(attempt: &AttemptId) -> ExecutorInput {
        let mut usage = v2::Usage::default();
        usage.cpu = 250;
        usage.memory_bytes = 1 << 20;

        // What an executor says of `asked` is not passed on.
        let mut task = v2::TaskUsage::default();
        task.attempt = Some(pb::AttemptKey {
            job: attempt.task.job.to_string(),
            number: attempt.task.number,
            epoch: attempt.epoch.0,
        });
        task.used = Some(usage);
        task.asked = Some(usage);

        let mut measured = v2::Measurement::default();
        measured.used = Some(usage);
        measured.asked = Some(usage);
        measured.tasks.push(task);
        ExecutorInput::Measured(Box::new(measured))
    }
}
