//! The model of a task's process: it starts, serves or works, and ends, each in a stated time.

use super::{Cluster, Timer};
use crate::setup::family;
use quorate_core::{
    agent::{AgentInput, ProcessEvent},
    types::{AttemptId, Time},
};
use quorate_proto::v1::{self as pb, AttemptEnd};
use std::time::Duration;

/// How a process ends, with its exit code or signal.
type Exit = (AttemptEnd, i32);

const FINISHED: Exit = (AttemptEnd::Exited, 0);
const FAILED: Exit = (AttemptEnd::Exited, 1);
const KILLED: Exit = (AttemptEnd::Signaled, 9);
const TERMINATED: Exit = (AttemptEnd::Signaled, 15);

#[derive(Clone, Debug)]
pub(super) struct Process {
    /// From when on it serves; `None`: it fails, or was asked to end.
    ready: Option<Time>,
    is_counted: bool,
    has_check: bool,
    pub(super) has_named_ports: bool,
    is_batch: bool,
    /// When its startup is over.
    works_from: Time,
    pub(super) end: Option<(Time, Exit)>,
}

impl Process {
    /// Whether it has started up, has passed its health check if it has one, and has not received SIGTERM.
    pub(super) const fn is_healthy(&self) -> bool {
        self.is_counted && self.ready.is_some()
    }
}

impl Cluster {
    pub(super) fn start_process(
        &mut self,
        host: usize,
        attempt: AttemptId,
        specification: &pb::JobSpecification,
    ) {
        let job = attempt.task.job.as_str();
        let check = specification.options().health.as_ref();
        let is_batch = specification.r#type() == pb::JobType::Batch;
        let version = self.state().task(&attempt.task).map_or(0, |task| task.version);
        let fails = self.failing.contains(&(job.to_owned(), version));

        // What runs when the story begins has started long ago.
        let start = self.begun.map_or(Duration::ZERO, |_| self.setup.times_of(job).start);
        let ready = self.now.time + start;
        let process = Process {
            ready: (!fails).then_some(ready),
            is_counted: false,
            has_check: check.is_some(),
            has_named_ports: !is_batch && self.has_named_ports(&attempt.task, version),
            is_batch,
            works_from: ready,
            end: None,
        };
        self.hosts[host].executor.processes.insert(attempt.clone(), process);
        if is_batch {
            self.note_batch_start(&attempt.task);
        }
        self.set_timer(ready, Timer::Process(host, attempt.clone()));
        // The pauses between the first checks double.
        self.busy_for(
            start + check.map_or(Duration::ZERO, |check| start.min(Duration::from_millis(check.interval_ms))),
        );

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
        let Some(process) = self.hosts[host].executor.processes.get(attempt) else { return };

        if let Some((_, (end, code))) = process.end.filter(|(at, _)| *at <= self.now.time) {
            self.remove_process(host, attempt, (end, code) == FINISHED);

            let event = ProcessEvent::Ended { end, code, message: String::new() };
            self.tell_agent(host, AgentInput::Process { attempt: attempt.clone(), event });
        } else if !process.has_check {
            self.count_if_ready(host, attempt);
        }
    }

    pub(super) fn check_process(&mut self, host: usize, attempt: AttemptId) {
        let failure = (!self.count_if_ready(host, &attempt)).then(|| "it is still starting".to_owned());
        self.tell_agent(host, AgentInput::Process { attempt, event: ProcessEvent::Checked { failure } });
    }

    /// Counts a process as healthy from now on, if it serves. Returns whether it does.
    fn count_if_ready(&mut self, host: usize, attempt: &AttemptId) -> bool {
        let Some(process) = self.hosts[host].executor.processes.get_mut(attempt) else { return false };
        let is_ready = process.ready.is_some_and(|ready| ready <= self.now.time);

        if is_ready && !process.is_counted {
            process.is_counted = true;
            self.healthy.passed_check(attempt, host);
            self.touched.insert(attempt.task.job.clone());
        }
        is_ready
    }

    pub(super) fn terminate_process(&mut self, host: usize, attempt: &AttemptId) {
        let Some(process) = self.hosts[host].executor.processes.get_mut(attempt) else { return };
        process.ready = None;
        self.stop_serving(attempt);

        self.end_process(host, attempt, self.setup.times_of(attempt.task.job.as_str()).stop, TERMINATED);
    }

    pub(super) fn kill_process(&mut self, host: usize, attempt: &AttemptId) {
        self.end_process(host, attempt, Duration::ZERO, KILLED);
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

    /// A process is gone, whether it has ended or its machine has died.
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
