//! The model of a task's process: it starts, serves or works, and ends, each in a stated time.

use super::{Cluster, Timer, checks::Checks};
use crate::setup::family;
use quorate_core::{
    agent::{AgentInput, ProcessEvent, Survivor},
    types::{AttemptId, Time},
};
use quorate_proto::{
    v1::{self as pb, AttemptEnd},
    v2,
};
use std::{sync::Arc, time::Duration};

/// How a process ends, with its exit code or signal.
type Exit = (AttemptEnd, i32);

const FINISHED: Exit = (AttemptEnd::Exited, 0);
const FAILED: Exit = (AttemptEnd::Exited, 1);
const KILLED: Exit = (AttemptEnd::Signaled, 9);
const TERMINATED: Exit = (AttemptEnd::Signaled, 15);

#[derive(Clone, Debug)]
pub(super) struct Process {
    /// It fails, or was asked to end.
    is_down: bool,
    pub(super) checks: Checks,
    pub(super) has_named_ports: bool,
    is_batch: bool,
    /// When its startup is over.
    works_from: Time,
    /// From when on it can serve.
    pub(super) ready_from: Time,
    pub(super) end: Option<(Time, Exit)>,
    /// What the next process of its executor adopts; `None`: it dies with its executor.
    pub(super) survivor: Option<Arc<Survivor>>,
}

impl Process {
    /// Whether it has started up, and has not received SIGTERM.
    pub(super) fn is_up(&self, now: Time) -> bool {
        !self.is_down && self.works_from <= now
    }
}

impl Cluster {
    pub(super) fn start_process(
        &mut self,
        host: usize,
        attempt: AttemptId,
        specification: &pb::JobSpecification,
        tail: Option<&v2::JobDefinition>,
    ) {
        let job = attempt.task.job.as_str();
        let readiness = tail.and_then(|tail| tail.readiness.as_deref());
        let checks = Checks::new(specification.options().health.as_ref(), readiness);
        let is_batch = specification.r#type() == pb::JobType::Batch;
        let version = self.state().task(&attempt.task).map_or(0, |task| task.version);
        let fails = self.failing.contains(&(job.to_owned(), version));

        // What runs when the story begins has started long ago.
        let times = self.begun.map(|_| self.setup.times_of(job));
        let start = times.map_or(Duration::ZERO, |times| times.start);
        let ready = start + times.filter(|_| !is_batch && !fails).map_or(Duration::ZERO, |times| times.ready);
        // The pauses between the first checks double.
        self.busy_for(ready + ready.min(checks.interval));

        let mut survivor = None;
        if let Some((directory, tail)) = self.hosts[host].executor.directory.as_mut().zip(tail) {
            directory.create_volumes(&attempt, specification, &tail.volumes);
            survivor = tail
                .disconnect
                .map(|_| Arc::new(Survivor::new(attempt.clone(), specification.clone(), tail.clone())));
        }

        let process = Process {
            is_down: fails,
            checks,
            has_named_ports: !is_batch && self.has_named_ports(&attempt.task, version),
            is_batch,
            works_from: self.now.time + start,
            ready_from: self.now.time + ready,
            end: None,
            survivor,
        };
        self.hosts[host].executor.processes.insert(attempt.clone(), process);
        if is_batch {
            self.note_batch_start(&attempt.task);
        }
        self.set_timer(self.now.time + ready, Timer::Process(host, attempt.clone()));

        if fails {
            self.end_process(host, &attempt, start, FAILED);
        } else if let Some(run) = self.run_time(job).filter(|_| is_batch) {
            self.end_process(host, &attempt, start + run, FINISHED);
        }
        self.tell_agent(host, AgentInput::Process { attempt, event: ProcessEvent::Started });
    }

    /// How long a batch task works from now on. Before the story, only those end that others wait for.
    fn run_time(&self, job: &str) -> Option<Duration> {
        let is_awaited = family(job).any(|id| self.awaited.contains(id));
        self.begun.and(self.setup.times_of(job).run).or(is_awaited.then_some(Duration::ZERO))
    }

    /// Lets the time of the batch tasks count that run when the story begins.
    pub(super) fn begin_batch_work(&mut self) {
        for host in 0..self.hosts.len() {
            let batch = self.hosts[host].executor.processes.iter().filter(|(_, process)| process.is_batch);

            for attempt in Vec::from_iter(batch.map(|(attempt, _)| attempt.clone())) {
                if let Some(run) = self.run_time(attempt.task.job.as_str()) {
                    self.end_process(host, &attempt, run, FINISHED);
                }
            }
        }
    }

    pub(super) fn wake_process(&mut self, host: usize, attempt: &AttemptId) {
        let executor = &mut self.hosts[host].executor;
        let Some(process) = executor.processes.get(attempt) else { return };

        if let Some((_, (end, code))) = process.end.filter(|(at, _)| *at <= self.now.time) {
            if let Some(directory) = &mut executor.directory
                && process.is_batch
                && process.survivor.is_some()
            {
                directory.store_guard_result(attempt, end, code);
            }
            self.remove_process(host, attempt, (end, code) == FINISHED);

            let event = ProcessEvent::Ended { end, code, message: String::new() };
            self.tell_agent(host, AgentInput::Process { attempt: attempt.clone(), event });
        } else {
            self.update_serving(host, attempt);
        }
    }

    pub(super) fn terminate_process(&mut self, host: usize, attempt: &AttemptId) {
        self.stop_process(host, attempt, self.setup.times_of(attempt.task.job.as_str()).stop, TERMINATED);
    }

    pub(super) fn kill_process(&mut self, host: usize, attempt: &AttemptId) {
        self.stop_process(host, attempt, Duration::ZERO, KILLED);
    }

    fn stop_process(&mut self, host: usize, attempt: &AttemptId, after: Duration, exit: Exit) {
        let Some(process) = self.hosts[host].executor.processes.get_mut(attempt) else { return };
        process.is_down = true;
        process.survivor = None;

        self.stop_serving(attempt);
        self.end_process(host, attempt, after, exit);
    }

    /// Lets a process end after some time, unless it does sooner.
    fn end_process(&mut self, host: usize, attempt: &AttemptId, after: Duration, exit: Exit) {
        let Some(process) = self.hosts[host].executor.processes.get_mut(attempt) else { return };
        let at = self.now.time + after;

        if process.end.is_none_or(|(planned, _)| at < planned) {
            process.end = Some((at, exit));
            self.set_timer(at, Timer::Process(host, attempt.clone()));
        }
    }

    /// A process is gone, whether it has ended or has died with its executor or its machine.
    pub(super) fn remove_process(&mut self, host: usize, attempt: &AttemptId, has_succeeded: bool) {
        let Some(process) = self.hosts[host].executor.processes.remove(attempt) else { return };
        self.stop_serving(attempt);

        if let Some(begun) = self.begun.filter(|_| process.is_batch) {
            let from = process.works_from.max(begun);
            self.note_batch_end(&attempt.task, self.now.time.max(from).since(from), has_succeeded);
        }
    }

    fn stop_serving(&mut self, attempt: &AttemptId) {
        self.healthy.stopped(attempt);
        self.touched.insert(attempt.task.job.clone());
    }
}
