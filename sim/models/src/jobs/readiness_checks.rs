//! What the readiness checks of one process have found.

use crate::job_file::JobFile;
use quorate_core::types::Time;

#[derive(Clone, Copy)]
pub(super) struct Readiness {
    /// Whether any check has passed. Without a check, a process is ready from its start.
    pub(super) has_passed: bool,
    /// How many further checks must fail in a row before the process is unready, and how many after a check has passed.
    failures_left: u32,
    failure_limit: u32,
    /// Whether the process is ready, and since when.
    pub(super) verdict: (bool, Time),
    /// Whether there has been a cause to list the task as unready.
    pub(super) may_be_unready: bool,
    pub(super) checked_at: Option<Time>,
}

impl Readiness {
    pub(super) const NONE: Self = Self {
        has_passed: true,
        failures_left: 0,
        failure_limit: 0,
        verdict: (true, Time(0)),
        may_be_unready: false,
        checked_at: None,
    };

    pub(super) fn of(file: &JobFile, now: Time) -> Self {
        file.readiness.map_or(Self::NONE, |check| Self {
            has_passed: false,
            failure_limit: check.failures,
            verdict: (false, now),
            ..Self::NONE
        })
    }

    pub(super) const fn is_ready(self) -> bool {
        self.verdict.0
    }

    /// A restarted executor does not know the results of earlier checks.
    pub(super) const fn start_over(&mut self) {
        (self.failures_left, self.checked_at) = (0, None);
    }

    pub(super) fn checked(&mut self, now: Time, has_passed: bool) {
        self.has_passed |= has_passed;
        self.failures_left =
            if has_passed { self.failure_limit } else { self.failures_left.saturating_sub(1) };
        self.checked_at = Some(now);

        let is_ready = self.failures_left > 0;
        self.may_be_unready |= !is_ready;
        if is_ready != self.is_ready() {
            self.verdict = (is_ready, now);
        }
    }
}
