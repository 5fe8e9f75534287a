//! The types and methods with which release 0.4.0 ran plans.

use super::rules::FullViolation;
use crate::{
    machines::tapes::Tapes,
    plan::{Limits, RunPlan},
    record::outcome::Outcome,
    runner::run::Level,
};

/// An [`Outcome`] with the violation under its own invariant. New code uses
/// [`RunOutcome`](crate::run::RunOutcome).
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FullOutcome {
    /// The outcome, whose violation names the closest released rule.
    pub released: Outcome,
    /// The violation, under its own invariant.
    pub violation: Option<FullViolation>,
}

impl From<Outcome> for FullOutcome {
    fn from(released: Outcome) -> Self {
        Self { violation: released.violation.clone().map(Into::into), released }
    }
}

impl Level {
    /// The former name of [`plan_of`](Self::plan_of).
    #[must_use]
    pub fn full_plan(self, seed: u64, limits: &Limits) -> RunPlan {
        self.plan_of(seed, limits)
    }

    /// Like [`execute`](Self::execute), with a [`FullOutcome`].
    #[must_use]
    pub fn run_full(self, plan: &RunPlan, oracles: bool, tapes: Option<Tapes>) -> FullOutcome {
        let outcome = self.execute(plan, oracles, tapes);
        FullOutcome {
            violation: outcome.violation.clone().map(FullViolation::narrow),
            released: outcome.into(),
        }
    }
}
