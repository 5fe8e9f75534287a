//! Finds a seed that detects a planted bug, in as few runs as possible.
//!
//! A bug cannot affect a run that never reaches the bug's switch. Each seed therefore runs once without bugs,
//! and counts how often it reaches each switch. A bug is then tried only with the seeds that reached its
//! switch, starting with the highest count.

use crate::{
    bugs::{
        Seed, Trial,
        planted::{Bug, count_questions, plant},
    },
    oracle::Invariant,
    plan::Limits,
    runner::run::Level,
};
use rustix::time::{ClockId, clock_gettime};
use std::{
    ops::Range,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// So many seeds detect most bugs, so the others run only if necessary.
const EARLY_SEEDS: u64 = 300;

/// So many seeds are tried in the order of how often they ask for a bug.
const DENSEST: usize = 12;

/// A run without a bug.
struct Baseline {
    /// A seed that fails by itself says nothing about a bug.
    is_clean: bool,
    events: u64,
    visible_hash: u64,
    /// How often it has asked for each bug.
    questions: Vec<u32>,
}

/// The seeds from one on, with what is known of each. Threads share it.
pub(crate) struct Search {
    level: Level,
    limits: Limits,
    first: u64,
    baselines: Vec<OnceLock<Baseline>>,
    /// Whether a thread has begun the baseline of a seed.
    begun: Vec<AtomicBool>,
}

impl Search {
    /// A search in which no bug gets more than `count` seeds.
    pub(crate) fn new(level: Level, limits: Limits, first: u64, count: u64) -> Self {
        let baselines = (0..count).map(|_| OnceLock::new()).collect();
        let begun = (0..count).map(|_| AtomicBool::new(false)).collect();
        Self { level, limits, first, baselines, begun }
    }

    /// Those of the seeds that have run which break a rule without any bug.
    pub(crate) fn failing_seeds(&self) -> Vec<u64> {
        let fails = |baseline: &OnceLock<Baseline>| baseline.get().is_some_and(|run| !run.is_clean);
        (self.first..)
            .zip(&self.baselines)
            .filter(|(_, baseline)| fails(baseline))
            .map(|(seed, _)| seed)
            .collect()
    }

    /// Tries the first `count` seeds until one notices the bug. `hint`: a seed that has noticed it in another build.
    pub(crate) fn find(&self, bug: Bug, count: u64, hint: Option<u64>) -> Trial {
        let end = self.first + count;
        let early = self.first..end.min(self.first + EARLY_SEEDS);
        let late = early.end..end;
        let hinted = hint.filter(|seed| (self.first..end).contains(seed)).map(|seed| seed..seed + 1);

        let mut trial = Trial::default();
        let mut tried = Vec::new();
        for seeds in hinted.into_iter().chain([early, late]) {
            for seed in self.promising(bug, seeds) {
                if tried.contains(&seed) {
                    continue;
                }
                tried.push(seed);

                let (result, rule) = run_with(bug, self.level, seed, &self.limits);
                trial.add_result(result, rule);
                if rule.is_some() {
                    return trial;
                }
            }
        }
        trial
    }

    /// Those of the seeds that can notice a bug, the most promising first.
    pub(crate) fn promising(&self, bug: Bug, seeds: Range<u64>) -> Vec<u64> {
        // Threads share the work, where each would otherwise wait for the same run.
        for seed in seeds.clone() {
            if !self.begun[(seed - self.first) as usize].swap(true, Ordering::Relaxed) {
                self.baseline(seed);
            }
        }

        let place = Bug::ALL.binary_search(&bug).expect("the bugs are listed in order");
        let mut densities = Vec::new();
        for seed in seeds {
            let baseline = self.baseline(seed);
            if baseline.is_clean && baseline.questions[place] > 0 {
                densities.push((f64::from(baseline.questions[place]) / baseline.events as f64, seed));
            }
        }

        densities.sort_by(|one, other| other.0.total_cmp(&one.0));
        let mut seeds = Vec::from_iter(densities.into_iter().map(|(_, seed)| seed));

        // The densest seeds are often alike. In their own order, the others are varied.
        if let Some(others) = seeds.get_mut(DENSEST..) {
            others.sort_unstable();
        }
        seeds
    }

    /// The hash of what users see in a seed without a bug.
    pub(crate) fn visible_hash(&self, seed: u64) -> u64 {
        self.baseline(seed).visible_hash
    }

    fn baseline(&self, seed: u64) -> &Baseline {
        self.baselines[(seed - self.first) as usize].get_or_init(|| {
            let plan = self.level.plan_of(seed, &self.limits);
            let (outcome, questions) = count_questions(|| self.level.execute(&plan, true, None));
            Baseline {
                is_clean: outcome.violation.is_none(),
                events: outcome.events,
                visible_hash: outcome.visible_hash,
                questions,
            }
        })
    }
}

/// Runs a seed with a bug. Also returns the invariant that has noticed it.
pub(crate) fn run_with(bug: Bug, level: Level, seed: u64, limits: &Limits) -> (Seed, Option<Invariant>) {
    let begun = processor_time(level);
    let plan = level.plan_of(seed, limits);

    plant(Some(bug));
    let outcome = level.execute(&plan, true, None);
    plant(None);

    let rule = outcome.violation.map(|violation| violation.rule);
    let result = Seed {
        seed,
        rule: rule.map(Invariant::closest_rule),
        events: outcome.events,
        cost: processor_time(level).saturating_sub(begun),
        faults: plan.kinds().collect(),
    };
    (result, rule)
}

/// The processor time that this thread or process has used, which other load on the machine hardly affects.
pub(super) fn processor_time(level: Level) -> Duration {
    let own = if level == Level::Core { ClockId::ThreadCPUTime } else { ClockId::ProcessCPUTime };
    let time = clock_gettime(own);
    Duration::new(u64::try_from(time.tv_sec).unwrap_or(0), u32::try_from(time.tv_nsec).unwrap_or(0))
}
