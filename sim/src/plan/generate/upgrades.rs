//! Scenes in which the masters' programs are upgraded and downgraded during everything else.

use super::{
    percent, pick,
    staging::{client, planned, sometime},
};
use crate::{
    common::random::again,
    plan::{Fault, FaultKind, Operation, Plan},
};
use quorate_core::{
    level::{FEATURE_LEVEL, FIRST_LEVEL, SHIPPED_LEVEL, V2_LEVEL},
    random::Rng,
};

/// All masters run the next program from the beginning, so that everything else uses its formats.
pub(super) fn next_format(_: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    plan.masters.programs = vec![FEATURE_LEVEL; plan.masters.clocks.len()];
    Vec::new()
}

/// All masters run the shipped program from the beginning, unless the plan says otherwise.
pub(super) fn shipped(_: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    if plan.masters.programs.is_empty() {
        plan.masters.programs = vec![SHIPPED_LEVEL; plan.masters.clocks.len()];
    }
    Vec::new()
}

/// Upgrades one master after the other. The level may then be held, the programs downgraded, and upgraded again.
pub(super) fn upgrades(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    // Most real upgrades go from the last release to this one.
    if again(plan.seed, 0x01D).is_multiple_of(3) {
        return between(draws, plan, SHIPPED_LEVEL - 1, SHIPPED_LEVEL);
    }
    from_level(draws, plan, FIRST_LEVEL)
}

/// The same with old programs of this level.
pub(super) fn from_level(draws: &mut Rng, plan: &mut Plan, old: u32) -> Vec<Fault> {
    between(draws, plan, old, FEATURE_LEVEL)
}

/// Whether a program of the plan knows `quorate.v2`.
pub(super) fn has_v2(plan: &Plan) -> bool {
    let is_new = |fault: &Fault| matches!(fault.kind, FaultKind::NewProgram { level: V2_LEVEL.., .. });
    plan.masters.programs.iter().any(|level| *level >= V2_LEVEL) || plan.faults.iter().any(is_new)
}

/// Lets some plans that have no upgrade yet go back and forth between the levels with and without `quorate.v2`: with programs of both,
/// or only by holding the level.
pub(super) fn around_v2(draws: &mut Rng, plan: &mut Plan) {
    let mut operations = plan.clients.iter().flat_map(|client| &client.operations);
    let is_held = operations.any(|it| matches!(it.operation, Operation::HoldLevel { .. }));
    let is_replaced = plan.faults.iter().any(|it| matches!(it.kind, FaultKind::NewProgram { .. }));
    if is_held || is_replaced || plan.masters.programs.iter().any(|level| *level < V2_LEVEL) {
        return;
    }

    if percent(draws, 25) {
        let faults = between(draws, plan, V2_LEVEL - 1, SHIPPED_LEVEL);
        plan.faults.extend(faults);
    } else if percent(draws, 50) {
        for _ in 0..draws.range(1, 3) {
            let at_ms = sometime(draws, plan);
            let release_ms = at_ms + draws.range(20, 1_500);
            let operations = &mut client(draws, plan).operations;
            operations.push(planned(at_ms, Operation::HoldLevel { most: V2_LEVEL - 1 }));
            operations.push(planned(release_ms, Operation::HoldLevel { most: 0 }));
        }
    }
}

/// Upgrades and downgrades between the programs of two levels.
fn between(draws: &mut Rng, plan: &mut Plan, old: u32, new: u32) -> Vec<Fault> {
    let masters = plan.masters.clocks.len();
    let begins = draws.range(0, 9);
    let mut first = |_| match begins {
        0..=5 => old,
        6 | 7 => new,
        _ => *pick(draws, &[old, new]),
    };
    plan.masters.programs = (0..masters).map(&mut first).collect();
    let mut faults = Vec::new();
    let mut at_ms = draws.range(300, 2_000.max(plan.duration_ms / 4));
    at_ms = each(draws, plan, &mut faults, new, at_ms);
    if percent(draws, 70) {
        // Sometimes the level is held before the last master is upgraded.
        let held_at = if percent(draws, 30) { sometime(draws, plan) } else { at_ms };
        at_ms = at_ms.max(held_at);
        let place = draws.range(0, plan.clients.len() as u64 - 1) as usize;
        let hold = Operation::HoldLevel { most: old };
        plan.clients[place].operations.push(planned(held_at, hold));
        at_ms += draws.range(50, 1_500);
        at_ms = each(draws, plan, &mut faults, old, at_ms);
        if percent(draws, 60) {
            at_ms = each(draws, plan, &mut faults, new, at_ms);
            let release = Operation::HoldLevel { most: 0 };
            plan.clients[place].operations.push(planned(at_ms + draws.range(0, 500), release));
        }
    }
    // These writes use one level or the other.
    for number in 0..draws.range(0, 30) {
        let (time, put) = (sometime(draws, plan), Operation::Put { key: format!("level-{}", number % 3) });
        client(draws, plan).operations.push(planned(time, put));
    }
    faults
}

/// Gives each master a program of this level, usually in a random order. Returns the time when the last one has it.
fn each(draws: &mut Rng, plan: &Plan, faults: &mut Vec<Fault>, level: u32, from_ms: u64) -> u64 {
    let masters = plan.masters.clocks.len() as u64;
    let (begin, gap) = (draws.range(0, masters - 1), *pick(draws, &[100, 300, 800, 1_500]));
    let mut at_ms = from_ms;
    for step in 0..masters {
        if percent(draws, 8) {
            continue;
        }
        let master = ((begin + step) % masters) as u8;
        let for_ms = draws.range(5, 600);
        faults.push(Fault { at_ms, for_ms, kind: FaultKind::NewProgram { master, level } });
        at_ms += for_ms + draws.range(0, gap);
    }
    at_ms
}
