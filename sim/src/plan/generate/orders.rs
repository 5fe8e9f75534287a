//! The scene of migrations into databases that reject lines: two operators order skips at once, while leaders and workers change.

use super::{
    PART_ORDERS, leader_changes::add, percent, pick, staging::sometime, states::more_clients, upgrades,
};
use crate::{
    common::endpoint::PLACES,
    plan::{Action, ActionKind, Operation, Plan},
};
use quorate_core::random::Rng;

/// Seeds in a hundred that have it, of those with a migration and with programs that know `quorate.v2`.
const CASES: u64 = 80;
/// The most rounds of the operators.
const ROUNDS: usize = 50;

/// Adds the scene to some plans, and returns its actions.
pub(super) fn add_to(plan: &mut Plan) -> Vec<Action> {
    let draws = &mut Rng::new(plan.seed, PART_ORDERS);
    let mut operations = plan.clients.iter().flat_map(|client| &client.operations);
    let migrates = operations.any(|it| matches!(it.operation, Operation::Migrate { .. }));
    if !percent(draws, CASES) || !migrates || !upgrades::has_v2(plan) || plan.clients.len() + 2 > PLACES {
        return Vec::new();
    }

    upgrades::around_v2(draws, plan);
    let first = more_clients(plan, 2);
    for _ in 0..*pick(draws, &[0, 0, 1, 4]) {
        let at_ms = sometime(draws, plan);
        add(plan, first, at_ms, Operation::TransferLeader { to: None });
    }

    rounds(draws, first as u8, plan.duration_ms)
}

/// What two operators do: this client, and the next one.
pub(super) fn rounds(draws: &mut Rng, client: u8, duration_ms: u64) -> Vec<Action> {
    let mut actions = Vec::new();
    let mut at_ms = draws.range(700, 1_500);
    for round in 0..ROUNDS {
        at_ms += draws.range(100, 500);
        if at_ms >= duration_ms {
            break;
        }

        let luck = draws.any() as u32;
        if round < 3 || percent(draws, 20) {
            actions.push(Action { at_ms, for_ms: 0, kind: ActionKind::DatabaseTask { client, luck } });
            continue;
        }

        // Both operators see the same pause, and order something else.
        actions.push(Action { at_ms, for_ms: 0, kind: ActionKind::Skip { client, luck } });
        let rival = ActionKind::Skip { client: client + 1, luck: luck ^ 1 };
        actions.push(Action { at_ms: at_ms + *pick(draws, &[0, 0, 5, 60]), for_ms: 0, kind: rival });
    }
    actions
}
