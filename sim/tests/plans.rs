//! Saved plans of known bugs. The plan of a planted bug breaks its rule, and is clean without the bug. The plan of a real bug that was
//! fixed is clean, and still reaches the situation in which the rule was broken. One that is still open breaks its rule.
//!
//! `QUORATE_WRITE_PLANS=1` writes the hashes of the index anew. They tell with which core a plan was made. No test fails if they differ,
//! because every change of the core's messages changes them.
#![cfg_attr(
    not(feature = "planted-bugs"),
    allow(unreachable_code, unused, reason = "`Bug` has no value here")
)]

use quorate_sim::{
    oracle::Invariant,
    plan::RunPlan,
    run::{Level, RunOutcome},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fs, path::PathBuf};

/// A change of the core shifts the times in a run, so that a plan may miss its bug or its situation. It is still good if one of so many
/// seeds gets there.
const SEEDS: u64 = 200;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Known {
    /// The file, beside the index.
    plan: String,
    /// The planted bug, which may be a real one that was fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    bug: Option<String>,
    /// What was wrong, for a real bug that is not planted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    about: Option<String>,
    /// For a real bug that was fixed, the mark or the situation (`sim/src/metrics/situation.rs`) in which it showed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reaches: Option<String>,
    /// Whether a real bug is not fixed yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    open: bool,
    /// The rule that the bug breaks.
    rule: String,
    /// The hash of the run that breaks the rule.
    hash: String,
}

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/plans/known")
}

fn index() -> Vec<Known> {
    let text = fs::read_to_string(folder().join("index.json")).expect("there is an index");
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("index.json: {error}"))
}

fn plan(known: &Known) -> RunPlan {
    let text = fs::read_to_string(folder().join(&known.plan)).unwrap_or_default();
    RunPlan::read(&text).unwrap_or_else(|error| panic!("{}: {error}", known.plan))
}

fn reseeded(plan: &RunPlan, number: u64) -> RunPlan {
    plan.clone().with_seed(plan.seed().wrapping_add(number))
}

fn clean(known: &Known, plan: &RunPlan) -> RunOutcome {
    let outcome = Level::Core.execute(plan, true, None);
    assert_eq!(outcome.violation, None, "{} with seed {} and without its bug", known.plan, plan.seed());
    assert_eq!(outcome.excused, None, "{} with seed {} and without its bug", known.plan, plan.seed());
    outcome
}

fn breaks_its_rule(known: &Known, outcome: &RunOutcome) -> bool {
    outcome.violation.as_ref().is_some_and(|violation| violation.rule.name() == known.rule)
}

/// Whether a run of a real bug's plan gets to where the bug showed. That of a fixed one must be clean.
fn gets_there(known: &Known, plan: &RunPlan) -> bool {
    let Some(situation) = known.reaches.as_deref() else {
        return breaks_its_rule(known, &Level::Core.execute(plan, true, None));
    };

    let outcome = clean(known, plan);
    outcome.counts.contains_key(situation) || outcome.marks.contains_key(situation)
}

#[test]
fn every_plan_is_in_the_index_once_and_holds_a_rule_of_the_simulator() {
    let index = index();
    let named: BTreeSet<String> = index.iter().map(|known| known.plan.clone()).collect();
    assert_eq!(named.len(), index.len());
    let files = fs::read_dir(folder()).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    assert_eq!(named, files.filter(|file| file != "index.json").collect());
    for known in &index {
        assert!(
            Invariant::ALL.iter().copied().any(|rule| rule.name() == known.rule),
            "{}: there is no such rule",
            known.rule
        );
        assert!(
            known.bug.is_some() != known.about.is_some(),
            "{}: it has a bug, or a text about it",
            known.plan
        );

        assert!(
            known.about.is_none() || known.reaches.is_some() != known.open,
            "{}: the plan of a real bug `reaches` a situation, or is `open`",
            known.plan
        );
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs an optimised build: cargo xtask sim")]
fn without_their_bugs_all_plans_are_clean() {
    for known in index().iter().filter(|known| known.bug.is_some()) {
        clean(known, &plan(known));
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs an optimised build: cargo xtask sim")]
fn the_plan_of_each_real_bug_still_gets_to_where_it_showed() {
    for known in index().iter().filter(|known| known.reaches.is_some() || known.open) {
        let plan = plan(known);
        let number = (0..SEEDS).find(|number| gets_there(known, &reseeded(&plan, *number)));

        let aim = known.reaches.as_ref().unwrap_or(&known.rule);
        let number = number.unwrap_or_else(|| {
            panic!(
                "none of {SEEDS} seeds of {} gets to \"{aim}\": change the plan until one does",
                known.plan
            )
        });
        if number > 0 {
            println!("{}: the seed {} gets there at once", known.plan, reseeded(&plan, number).seed());
        }
    }
}

#[test]
#[ignore = "needs every known failure mended: cargo xtask seeds"]
fn no_real_bug_is_open() {
    let open = Vec::from_iter(index().into_iter().filter(|known| known.open).map(|known| known.plan));
    assert!(open.is_empty(), "these plans break a rule: {open:?}");
}

mod planted {
    use super::*;
    use quorate_sim::bugs::planted::{Bug, plant};

    /// Tries seeds for the plan until one breaks its rule.
    fn found(known: &Known, bug: Bug) -> Option<(u64, RunOutcome)> {
        let plan = plan(known);
        (0..SEEDS).find_map(|number| {
            let plan = reseeded(&plan, number);
            plant(Some(bug));
            let outcome = Level::Core.execute(&plan, true, None);
            plant(None);
            if number > 0 {
                clean(known, &plan);
            }
            breaks_its_rule(known, &outcome).then_some((number, outcome))
        })
    }

    #[test]
    #[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
    fn each_plan_finds_its_bug_by_its_rule() {
        let mut index = index();
        for known in &mut index {
            let Some(key) = &known.bug else { continue };
            let bug = Bug::named(key).unwrap_or_else(|| panic!("there is no bug {key}"));
            let (number, outcome) = found(known, bug).unwrap_or_else(|| {
                panic!("{key}: none of {SEEDS} seeds of {} breaks {}", known.plan, known.rule)
            });
            let hash = format!("{:016x}", outcome.hash);
            if hash != known.hash {
                println!("{key}: seed {number} after its own, hash {hash}; it was made with {}", known.hash);
            }
            known.hash = hash;
        }
        if std::env::var_os("QUORATE_WRITE_PLANS").is_some() {
            let text = serde_json::to_string_pretty(&index).unwrap() + "\n";
            fs::write(folder().join("index.json"), text).unwrap();
        }
    }

    #[test]
    #[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
    fn the_set_has_a_plan_of_each_layer() {
        let layers = |keys: &mut dyn Iterator<Item = &str>| -> BTreeSet<String> {
            keys.map(|key| key.split('-').next().unwrap_or_default().to_owned()).collect()
        };
        let index = index();
        let mut there = layers(&mut index.iter().filter_map(|known| known.bug.as_deref()));
        // The core level runs neither `net` nor the rules of `core/migration`, so no plan can find their bugs.
        there.extend(["net", "migration"].map(str::to_owned));
        assert_eq!(there, layers(&mut Bug::ALL.iter().map(|bug| bug.key())));
        assert!(index.iter().filter(|known| known.bug.is_some()).count() >= 12);
    }
}
