//! When an attempt's readiness is checked, and what the results mean. No result stops the attempt.

use super::health::FIRST_PAUSE;
use crate::{limits::REPORT_TEXT_BYTES, types::Time};
use core::time::Duration;
use quorate_proto::v2;

#[derive(Clone, Debug)]
pub(super) struct Readiness {
    interval: Duration,
    failure_limit: u32,
    started: Time,
    /// When the next check is due; `None` before the start, and while a check is under way.
    pub(super) next: Option<Time>,
    /// Whether the attempt has ever been ready. Until then, it is not online.
    pub(super) was_ready: bool,
    /// How many checks have failed in a row.
    failures: u32,
    /// Why the attempt is not ready, or an empty text if it is. `None`: no check has ended yet.
    pub(super) verdict: Option<String>,
}

impl Readiness {
    pub(super) fn new(check: &v2::HealthCheck) -> Self {
        Self {
            interval: Duration::from_millis(check.interval_ms),
            failure_limit: check.failures,
            started: Time(0),
            next: None,
            was_ready: false,
            failures: 0,
            verdict: None,
        }
    }

    pub(super) fn start(&mut self, now: Time) {
        self.started = now;
        self.next = Some(now + FIRST_PAUSE.min(self.interval));
    }

    /// The attempt's process has failed, and a disconnected executor starts it again.
    pub(super) fn restart(&mut self) {
        self.next = None;
        self.verdict = Some("its executor has restarted it".to_owned());
    }

    /// Takes the result of a check. Returns whether the attempt has become ready or unready.
    pub(super) fn checked(&mut self, now: Time, failure: Option<&str>) -> bool {
        let was_ready_before = self.verdict.as_ref().map(String::is_empty);
        self.was_ready |= failure.is_none();
        self.failures = failure.map_or(0, |_| self.failures.saturating_add(1));

        // As with health checks, the pause doubles up to the interval until a check has passed.
        let age = now.since(self.started);
        self.next = Some(now + if self.was_ready { self.interval } else { age.min(self.interval) });

        if failure.is_none() || was_ready_before != Some(true) || self.failures >= self.failure_limit {
            self.verdict = Some(failure.map(report_text).unwrap_or_default());
        }
        was_ready_before != self.verdict.as_ref().map(String::is_empty)
    }
}

/// The reason for a failure as a report carries it: short, and never empty.
pub(super) fn report_text(why: &str) -> String {
    if why.is_empty() { "it has failed" } else { &why[..why.floor_char_boundary(REPORT_TEXT_BYTES)] }
        .to_owned()
}
