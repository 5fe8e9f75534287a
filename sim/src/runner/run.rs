//! Runs single plans, and many seeds on several threads. The result does not depend on the order in which threads finish.

pub use crate::{
    common::panics::keep_panics,
    record::outcome::{Outcome, RunOutcome, Sink},
    released::runs::FullOutcome,
};

use crate::{
    bugs::planted::{current, plant},
    machines::tapes::Tapes,
    metrics::reached_marks,
    plan::{Limits, Plan, RunPlan, generate},
    record::outcome::crashed,
    runner::summary::{SearchResult, Summary},
    world::World,
};
use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// Which parts of the product run in the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// The cores, in a plain event loop.
    Core,
    /// Also driver, storage, services and client library, on a simulated runtime.
    #[cfg(madsim)]
    Stack,
}

impl Level {
    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Core => "core",
            #[cfg(madsim)]
            Self::Stack => "stack",
        }
    }

    /// The plan of a seed on this level.
    #[must_use]
    pub fn plan(self, seed: u64, limits: &Limits) -> Plan {
        match self {
            Self::Core => generate(seed, limits),
            #[cfg(madsim)]
            Self::Stack => crate::plan::generate_with_services(seed, limits),
        }
    }

    /// The whole plan of a seed on this level, with its settings and actions.
    #[must_use]
    pub fn plan_of(self, seed: u64, limits: &Limits) -> RunPlan {
        RunPlan::generate(seed, limits, self != Self::Core)
    }

    /// Runs a plan on this level. `oracles`: the stack level ignores this and always uses them. `tapes`: records the masters.
    #[must_use]
    pub fn run(self, plan: &Plan, oracles: bool, tapes: Option<Tapes>) -> Outcome {
        self.execute(&plan.clone().into(), oracles, tapes).into()
    }

    /// Like [`run`](Self::run), for a whole plan. New code uses this method.
    #[must_use]
    pub fn execute(self, plan: &RunPlan, oracles: bool, tapes: Option<Tapes>) -> RunOutcome {
        match self {
            Self::Core => execute(plan, oracles, None, tapes),
            #[cfg(madsim)]
            Self::Stack => crate::stack::run::run_bounded(plan, None, false, tapes, u64::MAX).0,
        }
    }

    /// Runs a plan with oracles, and passes each line of its event log to `sink`.
    pub(crate) fn execute_logged(self, plan: &RunPlan, sink: Sink) -> RunOutcome {
        match self {
            Self::Core => execute(plan, true, Some(sink), None),
            #[cfg(madsim)]
            Self::Stack => crate::stack::run::run_bounded(plan, Some(sink), false, None, u64::MAX).0,
        }
    }

    /// Runs a plan with oracles. `None`: it has more events than this.
    #[must_use]
    pub fn run_within(self, plan: &Plan, events_max: u64) -> Option<Outcome> {
        self.execute_within(&plan.clone().into(), events_max).map(Outcome::from)
    }

    /// Like [`run_within`](Self::run_within), for a [`RunPlan`].
    pub(crate) fn execute_within(self, plan: &RunPlan, events_max: u64) -> Option<RunOutcome> {
        match self {
            Self::Core => {
                let run = AssertUnwindSafe(|| World::of(plan.clone(), true, None).execute_within(events_max));
                catch_unwind(run).unwrap_or_else(|panic| Some(crashed(panic)))
            }
            #[cfg(madsim)]
            Self::Stack => {
                let (outcome, over_bound) =
                    crate::stack::run::run_bounded(plan, None, false, None, events_max);
                (!over_bound).then_some(outcome)
            }
        }
    }

    /// The command that runs this level.
    #[must_use]
    pub fn command(self) -> &'static str {
        match self {
            Self::Core if current().is_some() => "cargo planted sim",
            Self::Core => "cargo sim",
            #[cfg(madsim)]
            Self::Stack if current().is_some() => "cargo planted sim-stack",
            #[cfg(madsim)]
            Self::Stack => "cargo sim-stack",
        }
    }
}

/// Runs a plan on the core level. A panic is reported as a violation.
#[must_use]
pub fn run_plan(plan: &Plan, oracles: bool, log: Option<Sink>) -> Outcome {
    run_taped(plan, oracles, log, None)
}

/// Like [`run_plan`], and records a tape of each run of each master.
#[must_use]
pub fn run_taped(plan: &Plan, oracles: bool, log: Option<Sink>, tapes: Option<Tapes>) -> Outcome {
    execute(&plan.clone().into(), oracles, log, tapes).into()
}

/// Like [`run_taped`], for a [`RunPlan`].
pub(crate) fn execute(plan: &RunPlan, oracles: bool, log: Option<Sink>, tapes: Option<Tapes>) -> RunOutcome {
    let plan = plan.clone();
    let run = AssertUnwindSafe(|| World::of(plan, oracles, log).taped(tapes).execute());
    reached_marks::clear();
    let mut outcome = catch_unwind(run).unwrap_or_else(crashed);
    outcome.marks.extend(reached_marks::take());
    outcome
}

/// Runs a plan on the core level with oracles. `None`: it has more events than this.
#[must_use]
pub fn run_within(plan: &Plan, events_max: u64) -> Option<Outcome> {
    Level::Core.run_within(plan, events_max)
}

/// A search: seeds and how to run them.
#[derive(Clone, Debug)]
pub struct Job {
    /// The seeds.
    pub seeds: Range<u64>,
    /// The number of threads.
    pub threads: usize,
    /// The level.
    pub level: Level,
    /// Whether to use oracles.
    pub oracles: bool,
    /// The limits of generated plans.
    pub limits: Limits,
    /// Whether to run every seed twice, and compare the hashes.
    pub twice: bool,
    /// Whether to record every master, replay its tape on the core, and compare the outputs.
    pub check_tapes: bool,
    /// The time after which no more seeds are started.
    pub budget: Option<Duration>,
    /// The number of failing seeds after which no more are started.
    pub failures_max: usize,
}

impl Job {
    /// A search over these seeds on the core level, with oracles.
    #[must_use]
    pub fn new(seeds: Range<u64>, threads: usize) -> Self {
        Self {
            seeds,
            threads,
            level: Level::Core,
            oracles: true,
            limits: Limits::default(),
            twice: false,
            check_tapes: false,
            budget: None,
            failures_max: usize::MAX,
        }
    }
}

/// Runs all seeds, with the bug that is planted in this thread. Calls `progress` regularly.
pub fn run(job: &Job, progress: impl Fn(&Summary) + Sync) -> Summary {
    search(job, progress).totals
}

/// Like [`run`], with the whole summary.
pub(crate) fn search(job: &Job, progress: impl Fn(&Summary) + Sync) -> SearchResult {
    const TELL: Duration = Duration::from_millis(200);
    let start = Instant::now();
    let next = AtomicU64::new(job.seeds.start);
    let stop = AtomicBool::new(false);
    let shared = Mutex::new((SearchResult::default(), start));
    let bug = current();
    let one = || {
        plant(bug);
        while !stop.load(Ordering::Relaxed) && job.budget.is_none_or(|budget| start.elapsed() < budget) {
            // Stops at the end, which may be the highest possible number.
            let more = |seed| (seed < job.seeds.end).then(|| seed + 1);
            let Ok(seed) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, more) else { return };
            let plan = job.level.plan_of(seed, &job.limits);
            let tapes = job.check_tapes.then(Tapes::default);
            let outcome = job.level.execute(&plan, job.oracles, tapes.clone());
            // The stack level has run on another thread.
            quorate_core::limits::shrink_pieces(plan.settings().piece_items);
            let checked = tapes.map(|tapes| tapes.check());
            let second = job.twice.then(|| job.level.execute(&plan, job.oracles, None).hash);
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let (full, last) = &mut *shared;
            full.add(seed, outcome, second);

            let summary = &mut full.totals;
            if let Some(checked) = checked {
                summary.add_tapes(seed, checked);
            }
            summary.wall = start.elapsed();
            if summary.failing() >= job.failures_max {
                stop.store(true, Ordering::Relaxed);
            }
            if last.elapsed() > TELL {
                *last = Instant::now();
                progress(summary);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..job.threads.max(1) {
            scope.spawn(one);
        }
    });
    let (mut summary, _) = shared.into_inner().unwrap_or_else(PoisonError::into_inner);
    summary.totals.wall = start.elapsed();
    summary
}
