//! The summary of a search over many seeds.

use crate::{
    metrics::{latency::Samples, reached_marks::Marks},
    oracle::{Invariant, InvariantViolation, Rule, Violation},
    plan::FaultKind,
    record::outcome::{Outcome, RunOutcome},
};
use quorate_core::random::mix;
use std::{collections::BTreeMap, time::Duration};

/// The violated rule if a seed does not give the same run twice.
pub const DIVERGED: &str = "same seed, same run";
/// The option of `run` that checks this.
pub const CHECK_DETERMINISM: &str = "--check-determinism";
/// The violated rule if the core gives other outputs for a tape.
pub const TAPES_DIFFER: &str = "same tape, same outputs";
/// The option of `run` that checks this.
pub const CHECK_TAPES: &str = "--check-tapes";
/// The violated rule if a generated plan leaves a cluster that could not recover.
pub const EXCUSED: &str = "a generated plan can be survived";

/// Each rule should have something to judge in one of so many seeds.
pub(crate) const SEEDS_FOR_A_RULE: u64 = 50;

/// The failure of a seed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The violation.
    pub violation: Violation,
    /// How many events there were until then.
    pub events: u64,
    /// The state of each machine as a line.
    pub machines: Vec<String>,
}

/// Failures with the same signature.
#[derive(Clone, Debug)]
pub struct Group<'a> {
    /// The violated rule.
    pub rule: Rule,
    /// The seeds, in order.
    pub seeds: Vec<u64>,
    /// The seed with the fewest events until its failure.
    pub fastest: u64,
    /// The failure of that seed.
    pub failure: &'a Failure,
}

/// How many faults had an effect.
#[must_use]
pub fn faults(counts: &BTreeMap<&'static str, u64>) -> u64 {
    FaultKind::NAMES.iter().filter_map(|name| counts.get(name)).sum()
}

/// The summary. It does not depend on the order in which runs finished.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// How many seeds were run.
    pub seeds: u64,
    /// The simulated time, in nanoseconds.
    pub simulated: u128,
    /// How many events there were.
    pub events: u64,
    /// The real time.
    pub wall: Duration,
    /// The failing seeds.
    pub failures: BTreeMap<u64, Failure>,
    /// Seeds that gave different runs, with both hashes.
    pub diverged: BTreeMap<u64, (u64, u64)>,
    /// How many tapes were replayed on the core, and how many inputs they had.
    pub tapes: (u64, u64),
    /// Seeds with a tape for which the core gave other outputs, and the difference.
    pub tapes_differ: BTreeMap<u64, String>,
    /// How many states each oracle has checked.
    pub looked: BTreeMap<&'static str, u64>,
    /// Counters of what happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// Seeds whose cluster did not recover and could not have, and why. Generated plans leave a majority, so there should be none.
    pub excused: BTreeMap<u64, String>,
    /// Measured times.
    pub samples: Samples,
    /// The marks that were reached, with their seeds.
    pub marks: Marks,
    /// A hash over the hashes of all seeds.
    pub hash: u64,
}

impl Summary {
    /// Adds a run. `second`: the hash of its repetition.
    pub fn add(&mut self, seed: u64, outcome: Outcome, second: Option<u64>) {
        self.seeds += 1;
        self.simulated += u128::from(outcome.time);
        self.events += outcome.events;
        self.marks.add(seed, &outcome.marks);
        self.hash = self.hash.wrapping_add(mix(outcome.hash ^ seed));
        for (name, count) in outcome.looked {
            *self.looked.entry(name).or_default() += count;
        }
        for (name, count) in outcome.counts {
            *self.counts.entry(name).or_default() += count;
        }
        if let Some(reason) = outcome.excused {
            self.excused.insert(seed, reason);
        }
        self.samples.extend(outcome.samples);
        if let Some(second) = second.filter(|&second| second != outcome.hash) {
            self.diverged.insert(seed, (outcome.hash, second));
        }
        if let Some(violation) = outcome.violation {
            let events = outcome.events;
            let machines = outcome.machines;
            self.failures.insert(seed, Failure { violation, events, machines });
        }
    }

    /// Adds the result of replaying the tapes of a seed.
    pub fn add_tapes(&mut self, seed: u64, checked: Result<(u64, u64), String>) {
        match checked {
            Ok((tapes, inputs)) => self.tapes = (self.tapes.0 + tapes, self.tapes.1 + inputs),
            Err(why) => _ = self.tapes_differ.insert(seed, why),
        }
    }

    /// The simulated time, in seconds.
    #[must_use]
    pub fn simulated_seconds(&self) -> f64 {
        self.simulated as f64 / 1e9
    }

    /// How many faults had an effect.
    #[must_use]
    pub fn faults(&self) -> u64 {
        faults(&self.counts)
    }

    /// How many seeds failed.
    #[must_use]
    pub fn failing(&self) -> usize {
        self.failures.len() + self.diverged.len() + self.tapes_differ.len() + self.excused.len()
    }

    /// Whether no seed failed.
    #[must_use]
    pub fn clean(&self) -> bool {
        self.failing() == 0
    }

    /// The failures by signature, in the order of the rules.
    #[must_use]
    pub fn groups(&self) -> Vec<Group<'_>> {
        let mut groups =
            Vec::from_iter(self.grouped(|_, failure| failure.violation.rule.widen()).into_values());
        groups.sort_by_key(|group| group.rule);
        groups
    }

    /// The failures by the rule that `rule_of` names for a seed.
    fn grouped(&self, rule_of: impl Fn(u64, &Failure) -> Invariant) -> BTreeMap<Invariant, Group<'_>> {
        let mut groups = BTreeMap::new();
        for (&seed, failure) in &self.failures {
            let first = Group { rule: failure.violation.rule, seeds: Vec::new(), fastest: seed, failure };
            let group = groups.entry(rule_of(seed, failure)).or_insert(first);
            group.seeds.push(seed);
            if failure.events < group.failure.events {
                group.fastest = seed;
                group.failure = failure;
            }
        }
        groups
    }
}

/// The result of a search: its [`Summary`], and the invariant that each failing seed has violated.
#[derive(Clone, Debug, Default)]
pub(crate) struct SearchResult {
    pub(crate) totals: Summary,
    /// The rule that each failing seed has violated.
    rules: BTreeMap<u64, Invariant>,
    /// For each rule, in how many seeds it had something to judge.
    pub(crate) judged: BTreeMap<&'static str, u64>,
}

impl SearchResult {
    /// See [`Summary::add`].
    pub(crate) fn add(&mut self, seed: u64, outcome: RunOutcome, second: Option<u64>) {
        if let Some(violation) = &outcome.violation {
            self.rules.insert(seed, violation.rule);
        }
        for (name, count) in &outcome.looked {
            *self.judged.entry(name).or_default() += u64::from(*count > 0);
        }
        self.totals.add(seed, outcome.into(), second);
    }

    /// The rules of a level that had something to judge in fewer than one of [`SEEDS_FOR_A_RULE`] seeds.
    pub(crate) fn idle_rules(&self, is_core_level: bool) -> Vec<(Invariant, u64)> {
        let mut idle = Vec::new();
        for &rule in Invariant::ALL {
            let seeds = self.judged.get(rule.name()).copied().unwrap_or(0);
            let is_own = rule.is_of_the_stack() != is_core_level && rule.counts_its_checks();
            if is_own && seeds * SEEDS_FOR_A_RULE < self.totals.seeds {
                idle.push((rule, seeds));
            }
        }
        idle
    }

    /// The failing seeds, in order.
    pub(crate) fn violations(&self) -> impl Iterator<Item = (u64, InvariantViolation)> {
        let failures = self.totals.failures.iter();
        failures.map(|(seed, failure)| (*seed, failure.violation.widen_to(self.rules[seed])))
    }

    /// See [`Summary::groups`].
    pub(crate) fn groups(&self) -> BTreeMap<Invariant, Group<'_>> {
        self.totals.grouped(|seed, _| self.rules[&seed])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cli::ExitStatus, oracle::Invariant};

    fn failing(rule: Rule, events: u64) -> Outcome {
        let violation = Violation { rule, message: String::new(), time: 1, step: 1 };
        Outcome { violation: Some(violation), events, ..Outcome::default() }
    }

    #[test]
    fn failures_are_grouped_and_the_fastest_is_named() {
        let mut summary = Summary::default();
        for (seed, rule, events) in [
            (4, Rule::LogMatching, 50),
            (9, Rule::LogMatching, 20),
            (2, Rule::Panic, 7),
            (5, Rule::LogMatching, 20),
        ] {
            summary.add(seed, failing(rule, events), None);
        }
        summary.add(1, Outcome { hash: 3, ..Outcome::default() }, Some(3));
        let groups: Vec<_> =
            summary.groups().iter().map(|group| (group.rule, group.seeds.clone(), group.fastest)).collect();
        assert_eq!(groups, [(Rule::LogMatching, vec![4, 5, 9], 5), (Rule::Panic, vec![2], 2)]);
        assert!(summary.diverged.is_empty() && summary.failing() == 4);
    }

    #[test]
    fn an_invariant_that_is_no_released_rule_has_a_group_of_its_own() {
        let released = failing(Invariant::TailExact.closest_rule(), 9);
        let violation = released.violation.as_ref().map(|it| it.widen_to(Invariant::TailExact));

        let mut summary = SearchResult::default();
        summary.add(1, released.clone().into(), None);
        summary.add(2, RunOutcome { violation, ..released.into() }, None);

        let groups = Vec::from_iter(summary.groups().into_iter().map(|(rule, group)| (rule, group.seeds)));
        assert_eq!(groups, [(Invariant::RunsAsSent, vec![1]), (Invariant::TailExact, vec![2])]);
        assert_eq!(summary.totals.groups()[0].seeds, [1, 2]);
    }

    #[test]
    fn a_tape_that_differs_is_a_failure() {
        let mut summary = Summary::default();
        summary.add_tapes(1, Ok((3, 70)));
        summary.add_tapes(2, Ok((1, 5)));
        assert!(summary.clean() && summary.tapes == (4, 75));
        summary.add_tapes(3, Err("node 1".to_owned()));
        assert!(!summary.clean() && summary.failing() == 1);
    }

    #[test]
    fn a_seed_that_could_not_become_whole_is_a_stall() {
        let mut summary = Summary::default();
        summary.add(
            4,
            Outcome { excused: Some("one of three is left".to_owned()), ..Outcome::default() },
            None,
        );
        assert_eq!((summary.failing(), ExitStatus::of_all(&summary)), (1, ExitStatus::Stall));
        summary.add(5, failing(Rule::LogMatching, 9), None);
        assert_eq!((summary.failing(), ExitStatus::of_all(&summary)), (2, ExitStatus::Violation));
    }

    #[test]
    fn a_second_run_that_differs_is_kept() {
        let mut summary = Summary::default();
        summary.add(8, Outcome { hash: 3, ..Outcome::default() }, Some(4));
        assert_eq!(summary.diverged, BTreeMap::from([(8, (3, 4))]));
        assert!(!summary.clean());
    }
}
