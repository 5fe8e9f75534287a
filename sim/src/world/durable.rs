//! What a machine does for an executor with a durable identity. It keeps results, volumes and guards while the agent is
//! down, and runs readiness checks.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::WorldEvent,
        random::{Purpose, again, draw, within},
        time::MILLISECOND,
    },
    machines::{
        data_directory::{FAILS_ONCE_IN, MISSING_VOLUME},
        executor::{Executor, Process},
    },
};
use quorate_core::{
    agent::{Agent, ExecutorInput, ExecutorOutput, ProcessEvent, Survivor},
    types::{AttemptId, Index},
};
use quorate_models::{Observation, ProcessEvent as Observed};
use quorate_proto::{v1 as pb, v2};

impl Executor {
    /// Whether the guard of a process would outlive its agent.
    pub(super) fn may_survive(&self, serial: u64) -> bool {
        let process = &self.processes[&serial];
        self.survivors.contains_key(&serial)
            && process.up
            && !process.killed
            && self.graces[&serial].ends.is_none()
    }
}

impl World {
    /// Gives an agent that has just started what its machine still has.
    pub(super) fn recover_agent(&mut self, at: usize, agent: &mut Agent) {
        let executor = &mut self.executors[at];
        let serials =
            Vec::from_iter(executor.survivors.keys().copied().filter(|it| executor.may_survive(*it)));
        let Some(directory) = &executor.directory else { return };

        let survivors = Vec::from_iter(serials.iter().map(|serial| executor.survivors[serial].clone()));
        executor.unadopted = survivors.iter().map(|survivor| survivor.attempt.clone()).collect();
        executor.unforgotten.extend(executor.unadopted.iter().cloned());
        agent.recover(executor.clock.now(self.time), directory.inventory(survivors));

        for serial in serials {
            let run = self.executors[at].run;
            self.executors[at].processes.entry(serial).and_modify(|process| process.adopt(run));
            self.count("process adopted after a restart");
            self.observe_process(at as u8, serial, Observed::Adopted);
        }
    }

    /// Prepares a process that is being started: its volumes, and what its guard needs to outlive the agent.
    pub(super) fn prepare_process(
        &mut self,
        at: usize,
        serial: u64,
        (specification, tail): (&pb::JobSpecification, Option<&v2::JobDefinition>),
    ) {
        let executor = &mut self.executors[at];
        let Some((directory, process)) = executor.directory.as_mut().zip(executor.processes.get_mut(&serial))
        else {
            return;
        };

        directory.has_files |= specification.options().engine.is_some();
        let Some(tail) = tail else { return };

        if !directory.provide(&process.attempt, specification, tail) {
            process.behaviour.unstartable = true;
            MISSING_VOLUME.clone_into(&mut process.behaviour.message);
        }
        if tail.disconnect.is_some() {
            let survivor = Survivor::new(process.attempt.clone(), specification.clone(), tail.clone());
            executor.survivors.insert(serial, survivor);
        }
    }

    /// Notes who has seen the end of a process: a running agent, or a guard that has outlived its agent.
    pub(super) fn record_end(&mut self, at: usize, serial: u64, process: &Process, event: &ProcessEvent) {
        let executor = &mut self.executors[at];
        let survivor = executor.survivors.remove(&serial);
        let (Some(directory), ProcessEvent::Ended { end, code, message }) = (&mut executor.directory, event)
        else {
            return;
        };

        let is_batch = survivor.is_some_and(|it| it.specification.r#type() == pb::JobType::Batch);
        if executor.agent.is_none() && is_batch && !process.killed {
            let AttemptId { task, epoch } = &process.attempt;
            directory.results.push(pb::AttemptReport {
                attempt: Some(pb::AttemptKey {
                    job: task.job.to_string(),
                    number: task.number,
                    epoch: epoch.0,
                }),
                phase: pb::AttemptPhase::Ended.into(),
                end: (*end).into(),
                code: *code,
                message: message.clone(),
            });
        } else if executor.agent.is_none() || executor.pauses > 0 || executor.run != process.run {
            return;
        }

        let (machine, attempt) = (at as u8, process.attempt.clone());
        self.observe(Observation::Process { machine, attempt, event: Observed::ExitRecorded });
    }

    /// Carries out an output that only an agent with a durable identity has.
    pub(super) fn carry_out_durable(&mut self, at: usize, output: ExecutorOutput) {
        let place = at as u8;
        self.line(Endpoint::Executor(place), "disk", || format!("{output:?}"));
        let directory = self.executors[at].directory.as_mut().expect("only such an agent has this output");

        match output {
            ExecutorOutput::StoreResults { results, .. } => directory.results = results,
            ExecutorOutput::ChangeDirectory { directory: id, .. } => directory.id = id,
            ExecutorOutput::KeepFiles { serials, .. } => {
                let serials = serials.into_iter().map(Index).collect();
                self.observe(Observation::FilesKept { machine: place, serials });
            }
            ExecutorOutput::DeleteVolume { volume, .. } => {
                let luck = draw(self.plan.seed, Purpose::Process, &[at as u64, self.time]);
                let is_deleted = !luck.is_multiple_of(FAILS_ONCE_IN);
                if is_deleted {
                    directory.delete(&volume);
                }
                self.observe(Observation::VolumeDeletion {
                    machine: place,
                    volume: volume.clone(),
                    is_deleted,
                });

                let outcome = if is_deleted { Ok(()) } else { Err("the device is busy".to_owned()) };
                self.answer_later(at, luck, ExecutorInput::VolumeDeleted { volume, outcome });
            }
            other => unreachable!("the simulator does not carry out {other:?}"),
        }
    }

    pub(super) fn check_readiness(&mut self, at: usize, serial: u64) {
        let executor = &self.executors[at];
        let luck = draw(self.plan.seed, Purpose::Process, &[serial, self.time, 1]);
        let is_ready = executor.dependency_outages == 0 && !luck.is_multiple_of(FAILS_ONCE_IN);

        let attempt = executor.processes[&serial].attempt.clone();
        let failure = (!is_ready).then(|| "its database does not answer".to_owned());
        self.answer_later(at, luck, ExecutorInput::ReadinessChecked { attempt, failure });
    }

    fn answer_later(&mut self, at: usize, luck: u64, input: ExecutorInput) {
        let (executor, run) = (at as u8, self.executors[at].run);
        let done = self.time + within(again(luck, 1), 1, 30) * MILLISECOND;
        self.queue.push(done, WorldEvent::MachineAnswers { executor, run, input: Box::new(input) });
    }

    pub(super) fn machine_answers(&mut self, place: u8, run: u64, input: ExecutorInput) {
        let at = usize::from(place);
        if self.executors[at].run != run || self.executors[at].agent.is_none() {
            return;
        }

        self.mark(32, place, run, &[]);
        self.line(Endpoint::Executor(place), "done", || format!("{input:?}"));
        if let ExecutorInput::ReadinessChecked { attempt, failure } = &input {
            let event = Observed::ReadinessChecked { has_passed: failure.is_none() };
            self.observe(Observation::Process { machine: place, attempt: attempt.clone(), event });
        }

        if self.executors[at].freezes > 0 {
            self.executors[at].hold(input);
        } else {
            self.step_agent(at, input);
        }
    }

    /// Asks an agent to end for a restart. Returns whether it has heard that.
    pub(super) fn begin_restart(&mut self, place: u8) -> bool {
        let executor = &self.executors[usize::from(place)];
        let is_up = executor.agent.is_some() && executor.freezes == 0 && executor.directory.is_some();
        if is_up {
            self.step_agent(usize::from(place), ExecutorInput::ShutdownForRestart);
        }
        is_up
    }

    /// Ends the agent and all processes of a machine. Returns false if the machine is frozen.
    pub(super) fn switch_off(&mut self, place: u8) -> bool {
        let executor = &mut self.executors[usize::from(place)];
        if executor.freezes > 0 {
            return false;
        }

        executor.survivors.clear();
        self.stop_agent(place);
        self.kill_orphans(place);
        true
    }
}
