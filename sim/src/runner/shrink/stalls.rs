//! Shrinks a stall with a shorter recovery phase.
//!
//! A stalled run lasts until its time limit, which is minutes of simulated time, and so does every candidate
//! that still fails. A short limit makes the search many times faster, but a correct cluster may exceed it too.
//! The result therefore counts only if it also stalls with the original limit.

use super::{
    Options, minimize,
    search::{Search, is_same},
};
use crate::{
    oracle::{Invariant, InvariantViolation},
    plan::RunPlan,
};
use std::time::Instant;

/// The limits that are tried, in milliseconds.
const SHORT_LIMITS_MS: [u64; 2] = [5_000, 20_000];

/// Returns the finished search, whose best plan has the original limit, and whether nothing more can be
/// removed. `None`: the violation is no stall, or no short limit leads to a plan that really stalls.
pub(super) fn shrink<'a>(
    plan: &RunPlan,
    violation: &InvariantViolation,
    options: Options<'a>,
    start: Instant,
) -> Option<(Search<'a>, bool)> {
    if violation.rule != Invariant::Liveness || options.budget.is_zero() {
        return None;
    }

    let stalls_within = |plan: &RunPlan, limit_ms: u64| {
        let mut plan = plan.clone();
        plan.base.settle_ms = limit_ms;
        let outcome = options.level.execute(&plan, true, None);
        let found = outcome.violation.filter(|found| is_same(found, violation))?;
        Some((plan, found, outcome.events))
    };

    let original_ms = plan.base.settle_ms;
    SHORT_LIMITS_MS.into_iter().filter(|limit_ms| 2 * limit_ms <= original_ms).find_map(|limit_ms| {
        let (short, found, events) = stalls_within(plan, limit_ms)?;
        // If this attempt leads nowhere, the later ones still have time.
        let spent = start.elapsed();
        let budget = spent + options.budget.saturating_sub(spent) * 2 / 3;
        let mut search = Search::new(short, found, events, Options { budget, ..options }, start);
        let is_finished = minimize(&mut search);

        (search.best, search.violation, _) = stalls_within(&search.best, original_ms)?;
        Some((search, is_finished))
    })
}
