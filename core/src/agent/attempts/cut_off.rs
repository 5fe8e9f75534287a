//! The attempts that run on while their executor has no lease, and are started again in place if they fail.

use super::{Attempt, AttemptState, Attempts, Launch, Outputs};
use crate::{
    agent::{health::Health, readiness::Readiness},
    backoff,
    mark::{self, CodePath},
    types::{AttemptId, Time},
};
use core::time::Duration;
use quorate_proto::v1 as pb;

/// How often an attempt has failed here, and when it may start again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Restarts {
    failures: u32,
    /// While it runs, this is when it was last due.
    due: Time,
}

impl Restarts {
    pub(super) fn ended(&mut self, now: Time, launch: Option<&Launch>) {
        let retry = launch.and_then(|launch| launch.specification.retry).unwrap_or_default();
        let has_recovered = now.since(self.due) >= Duration::from_millis(retry.reset_after_ms);

        self.failures = if has_recovered { 1 } else { self.failures.saturating_add(1) };
        self.due = now + Duration::from_millis(backoff::wait_ms(&retry, self.failures).max(1));
    }
}

impl Attempt {
    /// Whether it is to run without a lease. One that is stopped for its health is.
    pub(super) fn runs_on(&self) -> bool {
        let is_wanted = self.named && (!self.stopped || self.health_failure.is_some());
        self.started && is_wanted && self.launch.as_ref().is_some_and(Launch::outlives_lease)
    }

    /// Whether the executor starts it again if it fails. The failure of a batch task is a result, which the masters count.
    pub(super) fn restarts_locally(&self) -> bool {
        self.runs_on() && !self.is_batch()
    }
}

impl Attempts {
    pub(in crate::agent) fn any_runs_on(&self) -> bool {
        self.all.values().any(Attempt::runs_on)
    }

    /// Kills the attempts that need the lease. They are reported as stopped, in case the masters have kept them.
    pub(in crate::agent) fn kill_leased(&mut self, outputs: &mut Outputs) {
        let leased = self.all.iter().filter(|(_, attempt)| !attempt.runs_on());
        for id in Vec::from_iter(leased.map(|(id, _)| id.clone())) {
            self.fence(&id, outputs);
        }
    }

    /// The reports of an executor that is cut off. They leave out the failures that it mends itself: a heartbeat may arrive after the
    /// restart, and the masters would then replace a healthy process.
    pub(in crate::agent) fn reports_while_cut_off(&self) -> Vec<pb::AttemptReport> {
        let report = |(id, attempt): (&AttemptId, &Attempt)| {
            let report = attempt.report(id);
            if !attempt.restarts_locally() || attempt.is_healthy() {
                return report;
            }
            pb::AttemptReport {
                attempt: report.attempt,
                phase: pb::AttemptPhase::Starting.into(),
                ..Default::default()
            }
        };
        self.all.iter().map(report).collect()
    }

    /// Stops the attempts that were started again, and are not healthy yet. The masters would count them as online.
    pub(in crate::agent) fn stop_unproven(&mut self, now: Time, outputs: &mut Outputs) {
        let unproven =
            self.all.iter().filter(|(_, attempt)| attempt.restarts.failures > 0 && !attempt.is_healthy());
        for id in Vec::from_iter(unproven.map(|(id, _)| id.clone())) {
            mark::reach(CodePath::LocalRestartStopped);
            self.stop(&id, now, outputs);
        }
    }

    /// The failed attempts that are to start again. One whose slots the masters have given away is not.
    fn failed(&self, slots: u32) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.all.iter().filter(move |(id, attempt)| {
            attempt.is_ended()
                && attempt.restarts_locally()
                && self.newest(&id.task) == Some(id.epoch)
                && self.slots_used() + u64::from(attempt.slots) <= slots.into()
        })
    }

    /// When [`restart_failed`](Self::restart_failed) next has something to do.
    pub(in crate::agent) fn restart_due(&self, slots: u32) -> Option<Time> {
        self.failed(slots).map(|(_, attempt)| attempt.restarts.due).min()
    }

    /// Starts the first failed attempt whose backoff is over, under its old epoch.
    pub(in crate::agent) fn restart_failed(&mut self, now: Time, slots: u32, outputs: &mut Outputs) {
        let due =
            self.failed(slots).find(|(_, attempt)| attempt.restarts.due <= now).map(|(id, _)| id.clone());
        let Some(id) = due else { return };
        let attempt = self.all.get_mut(&id).expect("the attempt was just found");
        let launch = attempt.launch.clone().expect("an attempt that runs on has its launch");

        attempt.health = launch.specification.options().health.as_ref().map(Health::new);
        attempt.readiness.iter_mut().for_each(Readiness::restart);
        attempt.state = AttemptState::Starting;
        outputs.push_back(launch.start(id, Time::FAR));
    }
}
