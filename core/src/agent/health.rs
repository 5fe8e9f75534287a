//! When an attempt is checked, and what the results mean.

use crate::types::Time;
use core::time::Duration;
use quorate_proto::v1 as pb;

/// The first checks come sooner than the job says, so that a quick task is soon online.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// The schedule and the results of one attempt's health checks.
#[derive(Clone, Debug)]
pub(super) struct Health {
    interval: Duration,
    start_within: Duration,
    failure_limit: u32,
    pub(super) started: Time,
    /// When the next check is due; `None` before the start, and while a check is under way.
    pub(super) next: Option<Time>,
    /// Whether any check has passed so far.
    pub(super) has_passed: bool,
    /// How many checks have failed in a row.
    pub(super) failures: u32,
}

impl Health {
    pub(super) const fn new(check: &pb::HealthCheck) -> Self {
        Self {
            interval: Duration::from_millis(check.interval_ms),
            start_within: Duration::from_millis(check.start_within_ms),
            failure_limit: check.failures,
            started: Time(0),
            next: None,
            has_passed: false,
            failures: 0,
        }
    }

    pub(super) fn start(&mut self, now: Time) {
        self.started = now;
        self.next = Some(now + FIRST_PAUSE.min(self.interval));
    }

    /// Takes the result of a check. Returns why the attempt has failed, if it has.
    pub(super) fn checked(&mut self, now: Time, failure: Option<String>) -> Option<String> {
        self.has_passed |= failure.is_none();
        self.failures = failure.as_ref().map_or(0, |_| self.failures.saturating_add(1));

        // Until a check has passed, the pause equals the attempt's age, so it doubles up to the interval.
        let age = now.since(self.started);
        self.next = Some(now + if self.has_passed { self.interval } else { age.min(self.interval) });

        let why = failure?;
        if self.has_passed {
            (self.failures >= self.failure_limit)
                .then(|| format!("{} health checks failed in a row: {why}", self.failures))
        } else {
            (age >= self.start_within)
                .then(|| format!("no health check passed within {:?}: {why}", self.start_within))
        }
    }
}
