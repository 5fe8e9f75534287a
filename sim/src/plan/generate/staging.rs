//! What all scenes are set up with.

use crate::plan::{ClientPlan, DiskPlan, Operation, Plan, PlannedOperation};
use quorate_core::random::Rng;

/// A time in the safety phase at which there should be a leader.
pub(super) fn sometime(draws: &mut Rng, plan: &Plan) -> u64 {
    draws.range(1_000.min(plan.duration_ms), plan.duration_ms)
}

pub(super) fn client<'plan>(draws: &mut Rng, plan: &'plan mut Plan) -> &'plan mut ClientPlan {
    let place = draws.range(0, plan.clients.len() as u64 - 1) as usize;
    &mut plan.clients[place]
}

pub(super) fn planned(at_ms: u64, operation: Operation) -> PlannedOperation {
    PlannedOperation { at_ms, operation }
}

/// A fast network and fast disks.
pub(super) fn quick(plan: &mut Plan) {
    (plan.network.latency_min_us, plan.network.latency_max_us) = (100, 500);
    plan.disk = DiskPlan { sync_min_us: 50, sync_max_us: 400, load_us: 0 };
}
