//! Plans that fail for a planted bug are made small.
#![cfg_attr(
    not(feature = "planted-bugs"),
    allow(unreachable_code, unused, reason = "`Bug` has no value here")
)]

use quorate_sim::{
    bugs::planted::{Bug, current, plant},
    plan::{Limits, Plan, generate},
    run::{Level, run_plan},
    shrink::{Options, shrink},
};
use std::time::Duration;

/// The first failing plan for a bug, which stays planted.
fn failing(bug: Bug) -> Plan {
    plant(Some(bug));
    let limits = Limits { duration_min_ms: 5_000, duration_max_ms: 10_000, faults: true };
    let mut plans = (0..500).map(|seed| generate(seed, &limits));
    plans.find(|plan| run_plan(plan, true, None).violation.is_some()).expect("a seed finds it")
}

fn options(threads: usize) -> Options<'static> {
    // Long enough that it is never reached.
    Options { level: Level::Core, budget: Duration::from_secs(600), threads, progress: &|_| () }
}

#[test]
#[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
fn the_same_rule_breaks_in_a_smaller_plan_on_any_number_of_threads() {
    let plan = failing(Bug::named("raft-commits-old-term").unwrap());
    let rule = run_plan(&plan, true, None).violation.unwrap().rule;
    let one = shrink(&plan, options(1)).unwrap();
    assert_eq!(one.violation.rule, rule);
    assert!(one.finished && one.faults <= 3 && one.faults < one.faults_before, "{one:?}");
    assert!(one.operations < one.operations_before, "{one:?}");
    let again = run_plan(&one.plan, true, None);
    assert_eq!((again.hash, again.violation), (one.hash, Some(one.violation.clone())));
    assert_eq!(current(), Some(Bug::named("raft-commits-old-term").unwrap()));
    let three = shrink(&plan, options(3)).unwrap();
    assert_eq!((one.plan, one.hash), (three.plan, three.hash));
    plant(None);
}

#[test]
#[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
fn parts_that_a_failure_does_not_need_are_made_benign() {
    let plan = failing(Bug::named("raft-vote-not-persisted").unwrap());
    let shrunk = shrink(&plan, options(2)).unwrap();
    plant(None);
    assert_eq!((shrunk.faults, shrunk.operations, shrunk.plan.executors.clocks.len()), (0, 0, 1));
    assert_eq!(shrunk.plan.masters.clocks.len(), 3);
    assert_eq!(shrunk.plan.masters.timing_ms, [50, 250, 450, 400, 5_000]);
    assert_eq!((shrunk.plan.network.loss_ppm, shrunk.plan.network.tail_ppm), (0, 0));
    assert!(shrunk.plan.masters.clocks.iter().all(|clock| clock.drift_ppb == 0));
    assert!(run_plan(&shrunk.plan, true, None).violation.is_none(), "it fails without the bug as well");
}

#[test]
#[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
fn a_budget_is_kept() {
    let plan = failing(Bug::named("raft-commits-old-term").unwrap());
    let none = Options { budget: Duration::ZERO, ..options(1) };
    let shrunk = shrink(&plan, none).unwrap();
    plant(None);
    assert!(!shrunk.finished && shrunk.plan == plan, "{shrunk:?}");
}

#[test]
#[cfg_attr(not(feature = "planted-bugs"), ignore = "needs planted bugs: cargo xtask bugs")]
fn a_shrunk_stall_keeps_its_time_limit_and_needs_its_bug() {
    let plan = failing(Bug::named("collection-never-cleaned").unwrap());
    let shrunk = shrink(&plan, options(2)).unwrap();
    plant(None);

    assert!(shrunk.finished && shrunk.faults == 0 && shrunk.operations <= 6, "{shrunk:?}");
    assert_eq!(shrunk.plan.settle_ms, plan.settle_ms);
    assert!(run_plan(&shrunk.plan, true, None).violation.is_none(), "it fails without the bug as well");
}
