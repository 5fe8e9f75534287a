//! The scene of services that keep keys, leases and a lock through etcd's API, while the history is compacted all the time.

use super::{leader_changes::add, percent, pick, states::more_clients, upgrades};
use crate::plan::{EtcdStep, Fault, Operation, Plan};
use quorate_core::{level::TICKS_LEVEL, random::Rng};

/// Steps of one client in a plan.
const STEPS: usize = 80;

/// The steps, each with its weight.
const MIX: [(EtcdStep, usize); 13] = [
    (EtcdStep::Transact, 50),
    (EtcdStep::Read, 36),
    (EtcdStep::KeepAlive, 20),
    (EtcdStep::Update, 16),
    (EtcdStep::WriteFenced, 16),
    (EtcdStep::Lock, 14),
    (EtcdStep::Compact, 14),
    (EtcdStep::Grant, 6),
    (EtcdStep::TimeToLive, 6),
    (EtcdStep::Revoke, 4),
    (EtcdStep::AddMany, 2),
    (EtcdStep::Retain, 2),
    (EtcdStep::AddLarge, 2),
];

pub(super) fn etcd(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let faults = if plan.masters.programs.is_empty() {
        upgrades::from_level(draws, plan, TICKS_LEVEL)
    } else {
        Vec::new()
    };
    // Large values make a run slow.
    let has_large_values = !percent(draws, 80);
    clients(draws, plan, has_large_values);
    faults
}

pub(super) fn clients(draws: &mut Rng, plan: &mut Plan, has_large_values: bool) {
    let mix = &MIX[..MIX.len() - usize::from(!has_large_values)];
    let steps: Vec<_> = mix.iter().flat_map(|&(step, weight)| std::iter::repeat_n(step, weight)).collect();
    let count = draws.range(2, 3) as usize;
    let first = more_clients(plan, count);

    for client in first..first + count {
        let mut at_ms = draws.range(600, 2_000);
        for _ in 0..STEPS {
            if at_ms < plan.duration_ms {
                let operation = Operation::Etcd { step: *pick(draws, &steps), luck: draws.any() as u32 };
                add(plan, client, at_ms, operation);
            }
            // Some pauses are about as long as a lease.
            at_ms += if percent(draws, 2) { draws.range(1_500, 3_000) } else { draws.range(1, 200) };
        }
    }
}
