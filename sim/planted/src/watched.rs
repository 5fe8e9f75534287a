//! A bug that nothing looks for can get lost: seeds stop finding it, and no check fails. These tests refuse such a bug.

use crate::{Places, all_bugs};
use std::{collections::BTreeMap, fs};

/// The lists of the core level and of the stack level.
const GATES: [&str; 2] = ["sim/src/bugs/gate.txt", "sim/src/bugs/gate-stack.txt"];
const SAVED_PLANS: &str = "sim/tests/plans/known/index.json";
/// No line of a gate gives its bug more seeds.
const SEEDS_MOST: u64 = 1_000;

fn read(path: &str) -> String {
    fs::read_to_string(Places::find().root.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The bugs of both gates, each with its number of seeds.
fn gated() -> BTreeMap<String, u64> {
    let text = GATES.map(read).join("\n");

    let mut seeds = BTreeMap::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, count) = line.split_once(' ').unwrap();
        assert!(seeds.insert(name.to_owned(), count.parse().unwrap()).is_none(), "{name} has two lines");
    }
    seeds
}

#[test]
fn every_bug_is_in_a_gate_or_has_its_test_or_its_plan() {
    let gated = gated();
    let plans = read(SAVED_PLANS);

    let mut unwatched = Vec::new();
    for bug in all_bugs(&Places::find().root).unwrap() {
        let has_plan = plans.contains(&format!("\"bug\": \"{}\"", bug.name));
        if !gated.contains_key(&bug.name) && bug.test.is_none() && !has_plan {
            unwatched.push(bug.name);
        }
    }
    assert!(
        unwatched.is_empty(),
        "give each a line in {GATES:?}, or a line `test BINARY NAME`: {unwatched:?}"
    );
}

#[test]
fn a_gate_names_only_bugs_and_gives_none_too_many_seeds() {
    let bugs = all_bugs(&Places::find().root).unwrap();

    for (name, seeds) in gated() {
        assert!(bugs.iter().any(|bug| bug.name == name), "there is no bug {name}");
        assert!(seeds <= SEEDS_MOST, "{name} has {seeds} seeds: write a scene that reaches it");
    }
}
