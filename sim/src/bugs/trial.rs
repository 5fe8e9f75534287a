//! Runs seeds with one planted bug until enough of them have noticed it, or its time is used up.

use super::statistics::{Share, Z95, Z999, difference, quantile, tries_until, wilson};
use crate::oracle::{Invariant, Rule};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// From this many detections on, quantiles are taken from the data, otherwise from the geometric distribution.
pub const DETECTIONS_MANY: u64 = 40;
/// The least number of seeds with a fault, and without it, for a comparison.
const GROUP_LEAST: u64 = 10;

/// The conditions that end a trial.
#[derive(Clone, Copy, Debug)]
pub struct Stop {
    /// The most seeds.
    pub seeds_max: u64,
    /// The least number of seeds, if there is time.
    pub seeds_min: u64,
    /// How many detections are enough.
    pub detections: u64,
    /// The most processor time.
    pub budget: Duration,
}

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct Seed {
    /// The seed.
    pub seed: u64,
    /// The rule that noticed the bug, if one did.
    pub rule: Option<Rule>,
    /// How many events the run had until then.
    pub events: u64,
    /// The processor time of the run.
    pub cost: Duration,
    /// The kinds of faults in its plan.
    pub faults: BTreeSet<&'static str>,
}

/// The effort until a bug is noticed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Found {
    /// The median.
    pub median: f64,
    /// The 95th percentile.
    pub late: f64,
}

/// A kind of fault that influences whether a bug is noticed.
#[derive(Clone, Debug, PartialEq)]
pub struct Influence {
    /// Its kind.
    pub fault: &'static str,
    /// Of the seeds with this fault, how many noticed the bug.
    pub with: Share,
    /// Of the seeds without it, how many noticed the bug.
    pub without: Share,
}

/// The results of all seeds that were run with one bug.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    seeds: Vec<Seed>,
    /// How many seeds each rule has noticed the bug in.
    rules: BTreeMap<Invariant, u64>,
}

impl Trial {
    /// Adds a result.
    pub fn add(&mut self, seed: Seed) {
        let rule = seed.rule.map(Rule::widen);
        self.add_result(seed, rule);
    }

    /// Like [`add`](Self::add), with any rule that has noticed the bug.
    pub(crate) fn add_result(&mut self, seed: Seed, rule: Option<Invariant>) {
        debug_assert_eq!(seed.rule, rule.map(Invariant::closest_rule));
        self.seeds.push(seed);

        if let Some(rule) = rule {
            *self.rules.entry(rule).or_default() += 1;
        }
    }

    /// Like [`oracles`](Self::oracles), with each invariant under its own name.
    pub(crate) fn rules(&self) -> Vec<(Invariant, u64)> {
        let mut counts = Vec::from_iter(self.rules.iter().map(|(rule, count)| (*rule, *count)));
        counts.sort_by_key(|(_, count)| core::cmp::Reverse(*count));
        counts
    }

    /// How many seeds noticed the bug.
    #[must_use]
    pub fn share(&self) -> Share {
        let hits = self.seeds.iter().filter(|seed| seed.rule.is_some()).count();
        Share { hits: hits as u64, tries: self.seeds.len() as u64 }
    }

    /// The 95 % interval of this share.
    #[must_use]
    pub fn interval(&self) -> (f64, f64) {
        let Share { hits, tries } = self.share();
        wilson(hits, tries, Z95)
    }

    /// The processor time of all seeds.
    #[must_use]
    pub fn cost(&self) -> Duration {
        self.seeds.iter().map(|seed| seed.cost).sum()
    }

    /// The first seed that noticed it.
    #[must_use]
    pub fn first(&self) -> Option<u64> {
        self.seeds.iter().find(|seed| seed.rule.is_some()).map(|seed| seed.seed)
    }

    /// The run of the [first](Self::first) seed, and the rule that has noticed the bug most often.
    pub(crate) fn first_detection(&self) -> Option<(&Seed, Invariant)> {
        let seed = self.seeds.iter().find(|seed| seed.rule.is_some())?;
        Some((seed, self.rules().first()?.0))
    }

    /// The rules that noticed it, with their counts, the most frequent first.
    #[must_use]
    pub fn oracles(&self) -> Vec<(Rule, u64)> {
        let mut counts: BTreeMap<Rule, u64> = BTreeMap::new();
        for rule in self.seeds.iter().filter_map(|seed| seed.rule) {
            *counts.entry(rule).or_default() += 1;
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| core::cmp::Reverse(*count));
        counts
    }

    /// How many seeds it takes to notice the bug.
    #[must_use]
    pub fn seeds_needed(&self) -> Found {
        self.found(|_| 1.0)
    }

    /// How much processor time it takes, in seconds.
    #[must_use]
    pub fn seconds_needed(&self) -> Found {
        self.found(|seed| seed.cost.as_secs_f64())
    }

    /// How many events it takes. Unlike time, this is the same on every machine.
    #[must_use]
    pub fn events_needed(&self) -> Found {
        self.found(|seed| seed.events as f64)
    }

    // Uses the distances between detections, or the hit rate if there are few detections.
    fn found(&self, cost: impl Fn(&Seed) -> f64) -> Found {
        let share = self.share();
        let mean = self.seeds.iter().map(&cost).sum::<f64>() / share.tries.max(1) as f64;
        if share.hits < DETECTIONS_MANY {
            let needed = |probability| mean * tries_until(share.value(), probability);
            return Found { median: needed(0.5), late: needed(0.95) };
        }
        let mut gaps = Vec::new();
        let mut since = 0.0;
        for seed in &self.seeds {
            since += cost(seed);
            if seed.rule.is_some() {
                gaps.push(core::mem::take(&mut since));
            }
        }
        let part = |gaps: &mut [f64], part| quantile(gaps, part).unwrap_or(f64::INFINITY);
        Found { median: part(&mut gaps, 0.5), late: part(&mut gaps, 0.95) }
    }

    /// The kinds of faults that help to notice the bug, and those that hinder it, the strongest first. Only significant
    /// differences count.
    #[must_use]
    pub fn influences(&self) -> (Vec<Influence>, Vec<Influence>) {
        let kinds: BTreeSet<&'static str> =
            self.seeds.iter().flat_map(|seed| seed.faults.iter().copied()).collect();
        let mut triggers = Vec::new();
        let mut suppressors = Vec::new();
        for fault in kinds {
            let mut with = Share::default();
            let mut without = Share::default();
            for seed in &self.seeds {
                let group = if seed.faults.contains(fault) { &mut with } else { &mut without };
                group.add(seed.rule.is_some());
            }
            if with.tries < GROUP_LEAST || without.tries < GROUP_LEAST {
                continue;
            }
            let (low, high) = difference(with, without, Z999);
            let influence = Influence { fault, with, without };
            if low > 0.0 {
                triggers.push(influence);
            } else if high < 0.0 {
                suppressors.push(influence);
            }
        }
        let strength = |one: &Influence| (one.with.value() - one.without.value()).abs();
        triggers.sort_by(|one, other| strength(other).total_cmp(&strength(one)));
        suppressors.sort_by(|one, other| strength(other).total_cmp(&strength(one)));
        (triggers, suppressors)
    }

    fn over(&self, stop: &Stop) -> bool {
        let Share { hits, tries } = self.share();
        let enough = hits >= stop.detections && tries >= stop.seeds_min;
        enough || tries >= stop.seeds_max || self.cost() >= stop.budget
    }
}

/// Runs seeds from `first` on until the trial is over.
pub fn measure(first: u64, stop: &Stop, mut run: impl FnMut(u64) -> Seed) -> Trial {
    measure_invariants(first, stop, |seed| {
        let result = run(seed);
        let rule = result.rule.map(Rule::widen);
        (result, rule)
    })
}

/// Like [`measure`]. `run` also returns the invariant that has noticed the bug.
pub(crate) fn measure_invariants(
    first: u64,
    stop: &Stop,
    mut run: impl FnMut(u64) -> (Seed, Option<Invariant>),
) -> Trial {
    let mut trial = Trial::default();
    let mut seed = first;
    while !trial.over(stop) {
        let (result, rule) = run(seed);
        trial.add_result(result, rule);
        seed += 1;
    }
    trial
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(count: u64, hit: impl Fn(u64) -> bool, fault: impl Fn(u64) -> bool) -> Trial {
        let stop = Stop {
            seeds_max: count,
            seeds_min: 0,
            detections: u64::MAX,
            budget: Duration::from_secs(1_000_000),
        };
        measure(0, &stop, |seed| Seed {
            seed,
            rule: hit(seed).then_some(Rule::OneVote),
            events: 100,
            cost: Duration::from_millis(10),
            faults: if fault(seed) { BTreeSet::from(["crash"]) } else { BTreeSet::new() },
        })
    }

    #[test]
    fn a_trial_ends_with_enough_detections_or_at_its_bounds() {
        let mut stop =
            Stop { seeds_max: 50, seeds_min: 0, detections: 3, budget: Duration::from_secs(1_000) };
        let run = |seed: u64| Seed {
            seed,
            rule: seed.is_multiple_of(4).then_some(Rule::OneVote),
            events: 1,
            cost: Duration::from_secs(1),
            faults: BTreeSet::new(),
        };
        assert_eq!(measure(0, &stop, run).share(), Share { hits: 3, tries: 9 });
        stop.seeds_min = 20;
        assert_eq!(measure(0, &stop, run).share().tries, 20);
        stop.budget = Duration::from_secs(5);
        assert_eq!(measure(0, &stop, run).share().tries, 5);
    }

    #[test]
    fn few_detections_are_read_as_a_rate_and_many_as_they_came() {
        let few = trial(100, |seed| seed == 50, |_| false).seeds_needed();
        assert!((few.median - 68.97).abs() < 0.1 && (few.late - 298.07).abs() < 0.1, "{few:?}");
        let many = trial(1_000, |seed| seed % 10 == 9, |_| false);
        assert_eq!(many.seeds_needed(), Found { median: 10.0, late: 10.0 });
        assert_eq!(many.events_needed(), Found { median: 1_000.0, late: 1_000.0 });
    }

    #[test]
    fn a_fault_that_matters_is_named_and_one_that_does_not_is_not() {
        let (triggers, suppressors) = trial(400, |seed| seed % 2 == 0, |seed| seed % 2 == 0).influences();
        assert_eq!((triggers.len(), suppressors.len()), (1, 0));
        let (triggers, suppressors) = trial(400, |seed| seed % 2 == 0, |seed| seed % 2 == 1).influences();
        assert_eq!((triggers.len(), suppressors.len()), (0, 1));
        let (triggers, suppressors) = trial(400, |seed| seed % 2 == 0, |seed| seed % 3 == 0).influences();
        assert_eq!((triggers.len(), suppressors.len()), (0, 0));
    }
}
