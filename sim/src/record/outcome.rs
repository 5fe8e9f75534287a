//! The outcome of a run at either level, and the sink for its log.

use crate::{
    common::panics::panic_text,
    metrics::{latency::Samples, reached_marks::Hits},
    oracle::{FullViolation, Rule, Violation},
};
use std::{any::Any, collections::BTreeMap};

/// Receives the event log: the true time in nanoseconds, and a line.
pub type Sink = Box<dyn FnMut(u64, &str) + Send>;

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The violation, if there was one. For an added rule it names the closest released one: see [`FullOutcome`].
    pub violation: Option<Violation>,
    /// A hash over all events and outputs.
    pub hash: u64,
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
}

/// An [`Outcome`] with what came after its release.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FullOutcome {
    /// All that version 0.3.0 knows of a run.
    pub released: Outcome,
    /// The violation, under its own rule.
    pub violation: Option<FullViolation>,
}

impl From<Outcome> for FullOutcome {
    fn from(released: Outcome) -> Self {
        Self { violation: released.violation.clone().map(Into::into), released }
    }
}

/// The result of a run that panicked.
pub(crate) fn crashed(panic: Box<dyn Any + Send>) -> FullOutcome {
    let violation = Violation { rule: Rule::Panic, message: panic_text(panic), time: 0, step: 0 };
    Outcome { violation: Some(violation), ..Outcome::default() }.into()
}
