//! Shrinks a failing plan by delta debugging: it removes faults, operations and machines, and reduces times, numbers
//! and settings, until nothing more can be removed. A smaller plan is accepted only if it violates the same rule.
//!
//! Candidates run in parallel, and the first failing one in their order is taken, so that the result does not depend on
//! the number of threads. Random draws are independent of each other, so removing one part does not change the rest.

mod benign;
mod bugs;
mod machines;
mod reduce;
mod search;
mod stalls;
mod times;

pub(crate) use bugs::shrink_each_bug;
pub use bugs::{Row, table};

use crate::{
    oracle::{InvariantViolation, Violation},
    plan::{ActionKind, Plan, RunPlan},
    runner::run::Level,
};
use search::Search;
pub(crate) use search::events_bound;
use std::{
    fmt,
    time::{Duration, Instant},
};

/// How many other seeds are tried when the plan's own seed gives no smaller plan: they lead to other latencies.
const OTHER_SEEDS: u64 = 4;

/// How to shrink.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    /// The level on which plans run.
    pub level: Level,
    /// The time after which no more candidates are started.
    pub budget: Duration,
    /// The number of threads.
    pub threads: usize,
    /// Called regularly.
    pub progress: &'a (dyn Fn(&Progress) + Sync),
}

/// The progress of shrinking.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The present stage.
    pub stage: &'static str,
    /// The remaining faults.
    pub faults: usize,
    /// The remaining operations of clients.
    pub operations: usize,
    /// How many plans were run.
    pub runs: u64,
    /// The time since the start.
    pub wall: Duration,
}

impl fmt::Display for Progress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stage, faults, operations, runs, wall } = self;
        let wall = wall.as_secs_f64();
        write!(
            formatter,
            "{wall:5.1} s  {faults:3} faults  {operations:4} operations  {runs:5} runs  {stage}"
        )
    }
}

/// A plan after shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The plan.
    pub plan: Plan,
    /// The violation in its run.
    pub violation: Violation,
    /// The hash of its run.
    pub hash: u64,
    /// The number of events in its run.
    pub events: u64,
    /// How many faults the original plan had.
    pub faults_before: usize,
    /// How many are left.
    pub faults: usize,
    /// How many operations of clients the original plan had.
    pub operations_before: usize,
    /// How many are left.
    pub operations: usize,
    /// How many plans were run.
    pub runs: u64,
    /// The duration.
    pub wall: Duration,
    /// Whether nothing more can be removed; otherwise, time ran out.
    pub finished: bool,
}

/// A shrunk run: its whole plan, the violation, and the figures of the search.
#[derive(Clone, Debug)]
pub(crate) struct ShrunkRun {
    pub(crate) figures: Shrunk,
    pub(crate) plan: RunPlan,
    pub(crate) violation: InvariantViolation,
}

impl From<Shrunk> for ShrunkRun {
    fn from(figures: Shrunk) -> Self {
        Self { plan: figures.plan.clone().into(), violation: figures.violation.clone().into(), figures }
    }
}

/// How many operations the clients of a plan have.
#[must_use]
pub fn operations(plan: &Plan) -> usize {
    plan.clients.iter().map(|client| client.operations.len()).sum()
}

/// How many turns the clients of a user's application take. They are actions, but to that user they are no faults.
fn turns(plan: &RunPlan) -> usize {
    let turns = plan.actions.iter().filter(|it| matches!(it.kind, ActionKind::UseApplication { .. }));
    plan.application.as_ref().map_or(0, |_| turns.count())
}

/// Shrinks a failing plan. `None`: the plan does not fail.
#[must_use]
pub fn shrink(plan: &Plan, options: Options<'_>) -> Option<Shrunk> {
    shrink_run(&plan.clone().into(), options).map(|shrunk| shrunk.figures)
}

/// Like [`shrink`], for a [`RunPlan`].
pub(crate) fn shrink_run(plan: &RunPlan, options: Options<'_>) -> Option<ShrunkRun> {
    let start = Instant::now();
    let outcome = options.level.execute(plan, true, None);
    let violation = outcome.violation.clone()?;
    let (search, finished) = stalls::shrink(plan, &violation, options, start).unwrap_or_else(|| {
        let mut search = Search::new(plan.clone(), violation.clone(), outcome.events, options, start);
        let finished = minimize(&mut search);
        (search, finished)
    });
    let (best, runs, cut) = (search.best, search.runs, search.cut);
    let outcome = options.level.execute(&best, true, None);
    let violation = outcome.violation.unwrap_or(violation);
    let figures = Shrunk {
        violation: violation.narrow(),
        hash: outcome.hash,
        events: outcome.events,
        faults_before: plan.spans().count() - turns(plan),
        faults: best.spans().count() - turns(&best),
        operations_before: operations(&plan.base) + turns(plan),
        operations: operations(&best.base) + turns(&best),
        runs: runs + 2,
        wall: start.elapsed(),
        finished: finished && !cut,
        plan: best.base.clone(),
    };
    Some(ShrunkRun { figures, plan: best, violation })
}

/// Runs the stages until they remove nothing, or time runs out. Returns whether they came to an end.
fn minimize(search: &mut Search<'_>) -> bool {
    let mut finished = false;
    for others in [0, OTHER_SEEDS] {
        search.others = others;
        // Terminates, because each round but the last removes something.
        while !search.over() {
            if !round(search) {
                finished = true;
                break;
            }
        }
    }
    search.stage = "round numbers";
    if times::round(search) {
        times::truncate(search);
    }
    finished
}

/// Runs all stages once. Returns whether anything was removed.
fn round(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    for (stage, pass) in STAGES {
        search.stage = stage;
        changed |= pass(search);
    }
    changed
}

type Pass = fn(&mut Search<'_>) -> bool;

/// The most effective stages come first, because they make all later runs shorter.
const STAGES: [(&str, Pass); 10] = [
    ("what comes after the violation", times::truncate),
    ("faults", reduce::faults),
    ("actions", reduce::actions),
    ("clients", reduce::clients),
    ("operations", reduce::operations),
    ("masters", machines::masters),
    ("executors", machines::executors),
    ("knobs and magnitudes", benign::knobs),
    ("strength of faults", benign::faults),
    ("time", times::shorten),
];

#[cfg(test)]
mod tests;
