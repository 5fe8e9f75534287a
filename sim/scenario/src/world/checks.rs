//! When a process can serve, and what its health and readiness checks find.
//!
//! A readiness check tests whether the process can serve, and the health check beside it only whether it is up. Without a
//! readiness check, the health check tests both.

use super::Cluster;
use quorate_core::{
    agent::{AgentInput, ExecutorInput, ProcessEvent},
    types::{AttemptId, JobId},
};
use quorate_proto::{v1 as pb, v2};
use std::time::Duration;

const STARTING: &str = "it is still starting";

/// The checks of one process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checks {
    /// Whether a health check has passed so far; `None` if the job has none.
    health: Option<bool>,
    /// Whether the last readiness check has passed; `None` if the job has none.
    readiness: Option<bool>,
    /// The longest time between two checks.
    pub(super) interval: Duration,
    /// The longest time until a check has failed often enough to have an effect.
    patience: Duration,
}

impl Checks {
    pub(super) fn new(health: Option<&pb::HealthCheck>, readiness: Option<&v2::HealthCheck>) -> Self {
        let interval_ms = health.map(|it| it.interval_ms).max(readiness.map(|it| it.interval_ms));
        let deciding = readiness
            .map(|it| (it.interval_ms, it.failures))
            .or(health.map(|it| (it.interval_ms, it.failures)));

        Self {
            health: health.map(|_| false),
            readiness: readiness.map(|_| false),
            interval: Duration::from_millis(interval_ms.unwrap_or(0)),
            patience: deciding.map_or(Duration::ZERO, |(ms, failures)| Duration::from_millis(ms) * failures),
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
        let now = self.now.time;

        if !process.is_some_and(|process| process.is_up(now) && process.ready_from <= now) {
            Some(STARTING)
        } else if self.unready.get(&attempt.task.job).is_some_and(|events| *events > 0) {
            Some("the scenario makes it unready")
        } else {
            self.unready_attempts.contains(attempt).then_some("its check fails in the real cluster")
        }
    }

    /// Counts the beginning (1) or the end (-1) of an event that makes the tasks of a service unready.
    pub(super) fn change_readiness(&mut self, id: &JobId, step: i32) {
        let events = self.unready.entry(id.clone()).or_default();
        *events = events.saturating_add_signed(step);

        for host in 0..self.hosts.len() {
            let own = self.hosts[host].executor.processes.iter().filter(|(it, _)| it.task.job == *id);

            for (attempt, checks) in Vec::from_iter(own.map(|(it, process)| (it.clone(), process.checks))) {
                self.update_serving(host, &attempt);
                self.busy_for(if step > 0 { checks.patience } else { checks.interval });
            }
        }
    }

    pub(super) fn check_health(&mut self, host: usize, attempt: AttemptId) {
        let mut failure = self.why_unready(host, &attempt);
        if let Some(process) = self.hosts[host].executor.processes.get_mut(&attempt)
            && (failure.is_none() || (process.checks.readiness.is_some() && process.is_up(self.now.time)))
        {
            failure = None;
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
