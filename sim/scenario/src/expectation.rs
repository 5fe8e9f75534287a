//! What a user expects of a story.

use crate::{
    batch::BatchResult,
    outcome::{Gauge, Outcome, Point},
    setup::family,
    time::seconds,
};
use std::time::Duration;

/// What must hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bound {
    /// So many tasks serve at all times.
    Keeps(u32),
    /// All tasks serve at the end.
    #[default]
    Whole,
    /// The same, and it never takes longer than this to get there.
    WholeWithin(Duration),
    /// It ends in the version that was applied last.
    RolledOut,
    /// No task is preempted.
    NotPreempted,
    /// No task waits at the end.
    NotWaiting,
    /// A batch job, or each run of a schedule, succeeds. It thereby keeps its own time limit.
    Finishes,
    /// The same, and at most this long after its creation or the beginning of the story, whichever is later.
    FinishesWithin(Duration),
}

/// A bound for one job, or for all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expectation {
    /// The user's words.
    pub text: String,
    /// The name of a job or a gauge; `None` for all.
    pub subject: Option<String>,
    /// What must hold.
    pub bound: Bound,
}

impl Expectation {
    /// Whether its subject must be a [`Gauge`]. Otherwise it is any job.
    #[must_use]
    pub fn needs_gauge(&self) -> bool {
        !matches!(self.bound, Bound::NotPreempted | Bound::NotWaiting) && self.time_to_finish().is_none()
    }

    /// How long its batch jobs may take, which is [`Duration::MAX`] without a limit. `None` if it expects no job to finish.
    #[must_use]
    pub fn time_to_finish(&self) -> Option<Duration> {
        match self.bound {
            Bound::Finishes => Some(Duration::MAX),
            Bound::FinishesWithin(limit) => Some(limit),
            _ => None,
        }
    }

    /// How it was missed, if it was.
    #[must_use]
    pub fn miss(&self, outcome: &Outcome) -> Option<String> {
        let subject = self.subject.as_deref();
        let is_meant = |job: &str| subject.is_none_or(|subject| family(job).any(|id| id == subject));
        let mut gauges = outcome.gauges.iter().filter(|gauge| subject.is_none_or(|name| name == gauge.name));

        match self.bound {
            Bound::Keeps(least) => gauges.find_map(|gauge| self.too_few(gauge, least)),
            Bound::Whole => gauges.find_map(|gauge| too_slow(gauge, Duration::MAX)),
            Bound::WholeWithin(limit) => gauges.find_map(|gauge| too_slow(gauge, limit)),
            Bound::RolledOut => {
                let behind = gauges.find(|gauge| outcome.not_rolled_out.contains(&gauge.name))?;
                Some(format!("{} has not reached its new version", behind.name))
            }
            Bound::NotPreempted => {
                let first = outcome.preempted.iter().find(|victim| is_meant(&victim.job))?;
                Some(format!("{} is preempted by {} at {}", first.job, first.by, seconds(first.at)))
            }
            Bound::NotWaiting => {
                let first = outcome.waiting.iter().find(|waiting| is_meant(&waiting.job))?;
                Some(format!("{} waits: {}", first.job, first.reason))
            }
            Bound::Finishes => self.too_late(outcome, Duration::MAX),
            Bound::FinishesWithin(limit) => self.too_late(outcome, limit),
        }
    }

    fn too_late(&self, outcome: &Outcome, limit: Duration) -> Option<String> {
        let subject = self.subject.as_deref();
        let meant = || outcome.batch_jobs.iter().filter(|job| job.is_meant_by(subject));

        meant().find_map(|job| job.miss(limit, outcome.length)).or_else(|| {
            // An expectation must not be met merely because nothing has run.
            let advice = match meant().next() {
                None => "add a `run` event",
                Some(_) => "set a longer duration",
            };
            meant().all(|job| job.result != BatchResult::Finished).then(|| {
                format!("no run of {} finishes in the scenario: {advice}", subject.unwrap_or("any job"))
            })
        })
    }

    fn too_few(&self, gauge: &Gauge, least: u32) -> Option<String> {
        // A bound for all asks no service for more tasks than it has.
        let is_short =
            |point: &&Point| point.healthy < least && (self.subject.is_some() || !point.is_whole());

        let worst = gauge.judged().iter().filter(is_short).min_by_key(|point| point.healthy)?;
        Some(format!("{} has {} of {} at {}", gauge.name, worst.healthy, worst.wanted, seconds(worst.at)))
    }
}

fn too_slow(gauge: &Gauge, limit: Duration) -> Option<String> {
    let Some(taken) = gauge.whole_after() else {
        return Some(format!("{} ends with {} of {}", gauge.name, gauge.last().healthy, gauge.last().wanted));
    };
    (taken > limit).then(|| format!("{} is whole after {}", gauge.name, seconds(taken)))
}
