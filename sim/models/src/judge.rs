//! Records verdicts, and has the arithmetic of time that all models share.

pub(crate) use crate::promise::Promise;

use crate::{calm::Calm, observation::Settings};
use core::time::Duration;
use quorate_core::{limits::HEARTBEATS_INFLIGHT, types::Time};

/// Masters and executors round their times to milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// Receives the result of each check.
pub trait Verdicts {
    /// `message` explains a broken promise, and names the task, job, executor or segment concerned.
    fn record(&mut self, promise: Promise, is_kept: bool, message: &dyn Fn() -> String);
}

/// What a model needs to judge one moment of a run.
pub(crate) struct Judge<'a> {
    pub(crate) now: Time,
    pub(crate) settings: &'a Settings,
    pub(crate) calm: &'a Calm,
    /// While a log entry is being judged: when a leader first had an entry at that index, if that is known.
    pub(crate) proposed_at: Option<Time>,
    pub(crate) verdicts: &'a mut dyn Verdicts,
}

impl Judge<'_> {
    pub(crate) fn check(&mut self, promise: Promise, is_kept: bool, message: impl Fn() -> String) {
        self.verdicts.record(promise, is_kept, &message);
    }

    /// Checks a promise that was made at `since` and is still open. The cluster has `allowed` and its reaction
    /// time to keep the promise, counted from `calm` at the earliest.
    pub(crate) fn check_deadline(
        &mut self,
        promise: Promise,
        calm: Time,
        (since, allowed): (Time, Duration),
        message: impl Fn() -> String,
    ) {
        self.check_wait(promise, since.max(calm), self.longest(allowed) + self.reaction_time(), message);
    }

    /// How long an executor may stay silent after a fault. It leaves only a few heartbeats unanswered, each for a quarter
    /// of its lease, which matters only if its heartbeats are far more frequent than the defaults make them.
    pub(crate) fn heartbeat_backlog(&self) -> Duration {
        let filled_in = self.settings.executor_heartbeat * (HEARTBEATS_INFLIGHT / 2) as u32;
        (self.settings.lease / 4).saturating_sub(filled_in)
    }

    /// Like [`check_deadline`](Self::check_deadline), for a decision for which the masters need no executor.
    pub(crate) fn check_masters_deadline(
        &mut self,
        promise: Promise,
        (since, allowed): (Time, Duration),
        message: impl Fn() -> String,
    ) {
        let longest = self.longest(allowed) + 3 * self.commit_time();
        self.check_wait(promise, since.max(self.calm.of_masters()), longest, message);
    }

    fn check_wait(&mut self, promise: Promise, since: Time, longest: Duration, message: impl Fn() -> String) {
        if since > self.now {
            return;
        }

        let waited = self.now.since(since);
        let is_kept = waited <= longest;
        self.check(promise, is_kept, || format!("{}, after {} ms of calm", message(), waited.as_millis()));
    }

    /// Whether the fastest clock may have measured `duration` since a true time.
    pub(crate) fn may_have_elapsed(&self, since: Time, duration: Duration) -> bool {
        self.now.since(since) >= self.shortest(duration)
    }

    /// The true time in which the fastest clock measures `duration`.
    pub(crate) fn shortest(&self, duration: Duration) -> Duration {
        duration.saturating_sub(self.drift(duration))
    }

    /// The true time in which the slowest clock measures `duration`.
    pub(crate) fn longest(&self, duration: Duration) -> Duration {
        duration + self.drift(duration)
    }

    fn drift(&self, duration: Duration) -> Duration {
        // The factor 2 covers the difference between a clock's rate and its inverse.
        duration / 500_000 * self.settings.drift_ppm + ROUNDING
    }

    /// The longest time that calm masters take to commit a request.
    pub(crate) fn commit_time(&self) -> Duration {
        2 * self.settings.master_heartbeat + 6 * self.settings.round_trip
    }

    /// The longest time that a calm cluster takes to notice something, decide, and tell an executor.
    pub(crate) fn reaction_time(&self) -> Duration {
        2 * self.settings.executor_heartbeat + 3 * self.commit_time()
    }

    /// The earliest time at which the leader may have accepted the request that is being committed now. Time
    /// limits count from that moment, which lies far back if a fault has delayed the commit.
    pub(crate) fn earliest_acceptance(&self) -> Time {
        if let Some(proposed_at) = self.proposed_at {
            return proposed_at;
        }

        let commit_time = self.commit_time();
        let mut long_periods = self.calm.periods().filter(|(start, end)| end.since(*start) >= commit_time);

        long_periods.next().map_or(Time(0), |(start, end)| start + (end.since(start) - commit_time))
    }
}
