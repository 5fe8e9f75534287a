//! The scene of a vector database whose proxies, writers and query nodes register, tick, stand still, crash and come back.

use super::{
    percent, pick,
    staging::{planned, sometime},
    states::more_clients,
    upgrades,
};
use crate::plan::{Fault, FaultKind, Operation, Plan, Step};
use quorate_core::{level::TIMESTAMPS_LEVEL, random::Rng};

pub(super) const PROXY: u8 = 1;
const WRITER: u8 = 2;
const QUERY_NODE: u8 = 3;
/// Ticks of one participant in a plan.
const ROUNDS: usize = 200;

pub(super) fn participants(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let mut faults = Vec::new();
    // A cluster with no other programs planned begins with a release that has collections and no ticks.
    if plan.masters.programs.is_empty() {
        faults = upgrades::from_level(draws, plan, TIMESTAMPS_LEVEL);
    }
    let roles = &[PROXY, WRITER, PROXY, QUERY_NODE, WRITER, WRITER][..draws.range(3, 6) as usize];
    let first = more_clients(plan, roles.len());
    for (place, &role) in (first..).zip(roles) {
        let ttl_ms = *pick(draws, &[1_000, 1_000, 2_000, 3_000]);
        let mut at_ms = draws.range(800, 2_000);
        for _ in 0..ROUNDS {
            if at_ms >= plan.duration_ms {
                break;
            }
            let steps = round(draws, role).into_iter().chain([Step::Tick { role, ttl_ms }]);
            plan.clients[place]
                .operations
                .extend(steps.map(|step| planned(at_ms, Operation::Participate { step })));
            // Some ticks come just when the leader gives up waiting for them.
            at_ms += if percent(draws, 6) {
                ttl_ms * 5 / 4 - 10 + draws.range(0, 40)
            } else {
                draws.range(100, 500)
            };
        }
        if percent(draws, 30) {
            let kind = FaultKind::ClientStall { client: place as u8 };
            faults.push(Fault { at_ms: sometime(draws, plan), for_ms: draws.range(300, 2 * ttl_ms), kind });
        }
    }
    faults
}

/// What a participant does between two ticks.
fn round(draws: &mut Rng, role: u8) -> Vec<Step> {
    let any = draws.range(0, 255) as u8;
    let mut steps = match (role, draws.range(0, 9)) {
        // A segment has room for 65 rows. Some wait for several ticks before they are written.
        (PROXY, 0..4) => vec![Step::Assign(*pick(draws, &[1, 20, 30, 65, 140])), Step::Stamp],
        (PROXY, 4..8) => vec![Step::Write, Step::Write],
        (PROXY, _) => vec![Step::Define(any)],
        (WRITER, 0..7) => vec![Step::Read],
        (QUERY_NODE, 0..3) => vec![Step::Measure(*pick(draws, &[10, 75, 76]))],
        (QUERY_NODE, 3..7) => vec![Step::Configure(any)],
        _ => vec![Step::Follow(any)],
    };
    steps.extend(match draws.range(0, 59) {
        0 => Some(Step::Crash),
        1 => Some(Step::Leave),
        2 => Some(Step::Evict(any)),
        3 => Some(Step::Tenant(percent(draws, 50))),
        4 | 5 => Some(Step::WrongTick { ahead: percent(draws, 50) }),
        _ => None,
    });
    steps
}
