//! When a process can serve, and what its health and readiness checks find.

use super::Cluster;
use quorate_core::{
    agent::{AgentInput, ExecutorInput, ProcessEvent},
    types::AttemptId,
};
use quorate_proto::{v1 as pb, v2};
use std::time::Duration;

const STARTING: &str = "it is still starting";

/// The checks of one process.
#[derive(Clone, Debug)]
pub(super) struct Checks {
    /// Whether a health check has passed so far; `None` if the job has none.
    health: Option<bool>,
    /// Whether the last readiness check has passed; `None` if the job has none.
    readiness: Option<bool>,
    /// The longest time between two checks.
    pub(super) interval: Duration,
}

impl Checks {
    pub(super) fn new(health: Option<&pb::HealthCheck>, readiness: Option<&v2::HealthCheck>) -> Self {
        let interval_ms = health.map(|it| it.interval_ms).max(readiness.map(|it| it.interval_ms));

        Self {
            health: health.map(|_| false),
            readiness: readiness.map(|_| false),
            interval: Duration::from_millis(interval_ms.unwrap_or(0)),
        }
    }

    fn have_passed(&self) -> bool {
        self.health != Some(false) && self.readiness != Some(false)
    }
}

impl Cluster {
    /// Why a process that has not ended fails its requests, if it does.
    fn why_unready(&self, host: usize, attempt: &AttemptId) -> Option<&'static str> {
        let process = self.hosts[host].executor.processes.get(attempt);
        (!process.is_some_and(|process| process.is_up(self.now.time))).then_some(STARTING)
    }

    pub(super) fn check_health(&mut self, host: usize, attempt: AttemptId) {
        let failure = self.why_unready(host, &attempt);
        if let Some(process) = self.hosts[host].executor.processes.get_mut(&attempt)
            && failure.is_none()
        {
            process.checks.health = Some(true);
        }
        self.update_serving(host, &attempt);

        let event = ProcessEvent::Checked { failure: failure.map(str::to_owned) };
        self.tell_agent(host, AgentInput::Process { attempt, event });
    }

    pub(super) fn check_readiness(&mut self, host: usize, attempt: AttemptId) {
        let failure = self.why_unready(host, &attempt);
        if let Some(process) = self.hosts[host].executor.processes.get_mut(&attempt) {
            process.checks.readiness = Some(failure.is_none());
        }
        self.update_serving(host, &attempt);

        let failure = failure.map(str::to_owned);
        self.tell_agent(host, ExecutorInput::ReadinessChecked { attempt, failure });
    }

    /// Counts a process as healthy exactly while it can serve and its checks have found that.
    pub(super) fn update_serving(&mut self, host: usize, attempt: &AttemptId) {
        let process = self.hosts[host].executor.processes.get(attempt);
        let serves = process.is_some_and(|process| process.checks.have_passed())
            && self.why_unready(host, attempt).is_none();
        if serves == self.healthy.machine(attempt).is_some() {
            return;
        }

        if serves {
            self.healthy.passed_check(attempt, host);
        } else {
            self.healthy.stopped(attempt);
        }
        self.touched.insert(attempt.task.job.clone());
    }
}
