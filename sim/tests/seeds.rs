//! Seeds with all oracles: fewer in a build that is not optimised. `cargo sim run` searches more.

mod common;

use common::{Scratch, error, json_line, out, sim};
use quorate_sim::{
    plan::{CorePlan, Fault, FaultKind, Limits, Plan, generate},
    run::{Job, run, run_plan},
};

#[test]
fn the_first_seeds_are_clean() {
    let limits = Limits { duration_min_ms: 3_000, duration_max_ms: 6_000, faults: true };
    let seeds = if cfg!(debug_assertions) { 12 } else { 40 };
    let summary = run(&Job { limits, ..Job::new(0..seeds, 2) }, |_| ());

    assert!(summary.clean(), "{:#?}", summary.failures);
    assert_eq!(summary.marks.ran.iter().count() as u64, seeds);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs an optimised build: cargo xtask sim")]
fn seeds_are_clean_and_every_oracle_looks() {
    let scratch = Scratch::new("rules");
    let run = sim(&scratch, &["run", "--seeds", "0..300", "--all-rules", "--no-shrink", "--output", "json"]);
    assert_eq!(run.status.code(), Some(0), "{}{}", out(&run), error(&run));

    let summary = json_line(&run);
    for what in [
        "leader elected",
        "task moved",
        "killed by its guard",
        "snapshot installed",
        "power_loss_all",
        "attempt started with a tail",
        "skip acknowledged",
        "skip refused",
        "level lowered to 9",
    ] {
        assert!(summary["counts"][what].as_u64() > Some(0), "{what} never happened");
    }

    let [reached, marks] = [0, 1].map(|at| summary["marks_reached"][at].as_u64().unwrap());
    assert!(reached * 4 > marks * 3, "{reached} of {marks} marks");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs an optimised build: cargo xtask sim")]
fn seeds_use_every_option_and_vary_every_setting() {
    let scratch = Scratch::new("options");
    let listed = sim(&scratch, &["options", "--seeds", "0..200"]);
    assert_eq!(listed.status.code(), Some(0), "{}{}", out(&listed), error(&listed));
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs an optimised build: cargo xtask sim")]
fn what_few_seeds_leave_out_is_listed() {
    let scratch = Scratch::new("left-out");
    let listed = sim(&scratch, &["options", "--seeds", "0..1"]);
    assert_eq!(listed.status.code(), Some(1));
    assert!(out(&listed).contains("quorate.v1.ClientRequest.get_statistics"), "{}", out(&listed));

    let run = sim(&scratch, &["run", "--seeds", "0..2", "--duration", "1..2", "--all-rules"]);
    assert_eq!(run.status.code(), Some(1));
    assert!(error(&run).contains("0 of 2  DS16 a skip changes no other subtask"), "{}", error(&run));
}

#[test]
fn a_search_ends_with_the_last_seed_that_there_is() {
    let limits = Limits { duration_min_ms: 1_000, duration_max_ms: 1_000, faults: true };
    // With more threads than seeds, one thread asks for the seed after the last.
    let summary = run(&Job { limits, ..Job::new(u64::MAX - 2..u64::MAX, 4) }, |_| ());
    assert_eq!(summary.marks.ran.iter().collect::<Vec<_>>(), [u64::MAX - 2, u64::MAX - 1]);
}

#[test]
fn a_plan_of_the_first_generator_still_runs() {
    // Its hash is not compared, because every change of the core's messages changes it.
    let plan = Plan::read(include_str!("plans/generator-1.json")).unwrap();
    let outcome = run_plan(&plan, true, None);
    assert_eq!((outcome.violation, outcome.excused), (None, None));
    assert!(outcome.events > 1_000, "{} events", outcome.events);
    for what in plan.faults.iter().map(|fault| fault.kind.name()) {
        assert!(outcome.counts.contains_key(what), "{what} never happened");
    }
}

#[test]
fn a_stall_that_nobody_could_prevent_is_excused_and_says_why() {
    let limits = Limits { duration_min_ms: 4_000, duration_max_ms: 4_000, faults: true };
    let of_three = |plan: &Plan| plan.masters.clocks.len() == 3;
    let mut plan = (0..).map(|seed| generate(seed, &limits)).find(of_three).unwrap();
    plan.settle_ms = 5_000;
    let cut = |master, at_ms| Fault { at_ms, for_ms: 60_000, kind: FaultKind::Crash { master } };
    // One of three masters is healed, and the others stay down.
    plan.faults = vec![cut(1, 3_000), cut(2, 3_000)];
    plan.left_out = vec![];
    plan.core = Some(CorePlan { masters: vec![0], executors: vec![0] });
    let outcome = run_plan(&plan, true, None);
    assert_eq!(outcome.violation, None);
    assert!(outcome.excused.unwrap().contains("2 are needed"));
    // With a second master there is a majority, and nothing to excuse.
    plan.settle_ms = 200_000;
    plan.core = Some(CorePlan { masters: vec![0, 1], executors: vec![0] });
    let outcome = run_plan(&plan, true, None);
    assert_eq!((outcome.violation, outcome.excused), (None, None));
}

#[test]
fn without_faults_no_leader_falls_and_no_answer_is_lost() {
    let limits = Limits { duration_min_ms: 5_000, duration_max_ms: 8_000, faults: false };
    let seeds = if cfg!(debug_assertions) { 4 } else { 20 };
    let job = Job { limits, ..Job::new(0..seeds, 2) };
    let summary = run(&job, |_| ());
    assert!(summary.failures.is_empty(), "{:#?}", summary.failures);
    assert_eq!(summary.counts.get("unknown"), None, "{:?}", summary.counts);
    assert_eq!(summary.counts.get("stepped down"), None, "{:?}", summary.counts);
}

/// Stands for `stack.rs` and net's `simulated.rs`, which this build cannot compile, so that they are not left out without a word.
#[cfg(not(madsim))]
#[test]
#[ignore = "needs a build for madsim: cargo xtask sim-stack"]
fn the_tests_of_the_stack_level() {
    panic!("this build has no stack level");
}
