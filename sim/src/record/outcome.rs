//! The outcome of a run at either level, and the sink for its log.

use crate::{
    common::panics::panic_text,
    metrics::{latency::Samples, reached_marks::Hits},
    oracle::{Invariant, InvariantViolation, Violation},
};
use std::{any::Any, collections::BTreeMap};

/// Receives the event log: the true time in nanoseconds, and a line.
pub type Sink = Box<dyn FnMut(u64, &str) + Send>;

/// The result of a run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RunOutcome {
    /// The violation, if there was one.
    pub violation: Option<InvariantViolation>,
    /// A hash over all events and outputs.
    pub hash: u64,
    /// A hash of the responses to clients and of the starts and ends of processes, without their times and
    /// order. Only the core level computes it, and only in a build with planted bugs or mutants.
    pub(crate) visible_hash: u64,
    /// The simulated time, in nanoseconds.
    pub time: u64,
    /// How many events there were.
    pub events: u64,
    /// How many steps masters and agents made.
    pub steps: u64,
    /// The final state of each machine, as a line.
    pub machines: Vec<String>,
    /// How many states each oracle has checked.
    pub looked: BTreeMap<&'static str, u64>,
    /// Counters of faults with an effect, messages, and outcomes.
    pub counts: BTreeMap<&'static str, u64>,
    /// If the cluster did not recover, and could not have: why.
    pub excused: Option<String>,
    /// Measured times.
    pub samples: Samples,
    /// The marks that were reached, with their counts.
    pub marks: Hits,
    /// The last requests and entries of the run's application, with their true times.
    pub(crate) journal: Vec<(core::time::Duration, String)>,
}

/// The result of a run that panicked.
pub(crate) fn crashed(panic: Box<dyn Any + Send>) -> RunOutcome {
    let violation =
        InvariantViolation { rule: Invariant::Panic, message: panic_text(panic), time: 0, step: 0 };
    RunOutcome { violation: Some(violation), ..RunOutcome::default() }
}

/// The result of a run, whose violation names the closest released rule. New code uses [`RunOutcome`].
#[derive(Clone, Debug, Default)]
#[allow(missing_docs, reason = "`RunOutcome` documents the same fields")]
pub struct Outcome {
    pub violation: Option<Violation>,
    pub hash: u64,
    pub time: u64,
    pub events: u64,
    pub steps: u64,
    pub machines: Vec<String>,
    pub looked: BTreeMap<&'static str, u64>,
    pub counts: BTreeMap<&'static str, u64>,
    pub excused: Option<String>,
    pub samples: Samples,
    pub marks: Hits,
}

impl From<Outcome> for RunOutcome {
    fn from(outcome: Outcome) -> Self {
        let Outcome {
            violation,
            hash,
            time,
            events,
            steps,
            machines,
            looked,
            counts,
            excused,
            samples,
            marks,
        } = outcome;
        let violation = violation.map(Into::into);
        Self {
            violation,
            visible_hash: 0,
            journal: Vec::new(),
            hash,
            time,
            events,
            steps,
            machines,
            looked,
            counts,
            excused,
            samples,
            marks,
        }
    }
}

impl From<RunOutcome> for Outcome {
    fn from(outcome: RunOutcome) -> Self {
        let RunOutcome {
            violation,
            hash,
            time,
            events,
            steps,
            machines,
            looked,
            counts,
            excused,
            samples,
            marks,
            ..
        } = outcome;
        let violation = violation.as_ref().map(InvariantViolation::narrow);
        Self { violation, hash, time, events, steps, machines, looked, counts, excused, samples, marks }
    }
}
