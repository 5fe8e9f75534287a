//! Runs a seed, and keeps its committed logs.

use quorate_sim::{
    plan::{Limits, Plan},
    run::Level,
    world::{CommittedLog, World},
};

/// Runs the plan of a seed after a change. Returns that plan, and the log of each of its clusters.
pub(crate) fn logs_of(
    seed: u64,
    limits: &Limits,
    change: impl FnOnce(&mut Plan),
) -> (Plan, Vec<CommittedLog>) {
    let mut plan = Level::Core.plan_of(seed, limits);
    change(plan.base_mut());

    (plan.base().clone(), World::of(plan, true, None).run_keeping_logs().1)
}
