//! The scene of a data migration: workers that crash, stand still and leave, and an operator who changes everything meanwhile.

use super::{
    PART_SOURCES, percent, pick,
    staging::{planned, sometime},
    states::more_clients,
};
use crate::{
    common::endpoint::PLACES,
    plan::{Fault, FaultKind, MigrationStep as Step, Operation, Plan},
};
use quorate_core::{level::SOURCES_LEVEL, random::Rng};

/// Seeds in a hundred that have it.
const CASES: u64 = 30;
const WORKERS: usize = 5;
/// Steps of one client.
const STEPS: usize = 200;
/// Each plan has one of these, so that it gets far with something.
const MIXES: [&[Step]; 4] = [
    &[Step::Transfer, Step::Transfer, Step::Transfer, Step::Control, Step::Remove],
    &[Step::Task, Step::Task, Step::Control, Step::Control, Step::Control, Step::Configure, Step::Source],
    &[Step::Relay, Step::Relay, Step::Relay, Step::Transfer, Step::Configure, Step::Source, Step::Remove],
    &[Step::Source, Step::Configure, Step::Task, Step::Control, Step::Relay, Step::Transfer, Step::Remove],
];

/// Adds the scene to some plans.
pub(super) fn add_to(plan: &mut Plan) {
    let draws = &mut Rng::new(plan.seed, PART_SOURCES);
    let reaches_level = plan.masters.programs.iter().any(|level| *level >= SOURCES_LEVEL);

    if percent(draws, CASES) && reaches_level && plan.clients.len() + 1 + WORKERS <= PLACES {
        migration(draws, plan);
    }
}

pub(super) fn migration(draws: &mut Rng, plan: &mut Plan) {
    let workers = draws.range(2, WORKERS as u64) as usize;
    let operator = more_clients(plan, 1 + workers);

    // The first steps may come before the cluster is at its level.
    let mix = *pick(draws, &MIXES);
    let basics = &[Step::Source, Step::Task, Step::Task][..];
    let steps = (0..STEPS)
        .map(|number| *pick(draws, if number < 8 || number % 4 == 0 { basics } else { mix }))
        .collect();
    let gap_ms = *pick(draws, &[100, 200, 600]);
    add(draws, plan, operator, steps, (1, gap_ms));

    for worker in 0..workers {
        let client = operator + 1 + worker;
        // The fifth process has the name of the first.
        let work = Step::Work { name: worker as u8 % 4, ttl_ms: *pick(draws, &[1_000, 1_000, 2_000]) };
        let calm = *pick(draws, &[20, 60, 1_000]);
        let steps = (0..STEPS)
            .map(|_| *[Step::Crash, Step::Leave].get(draws.range(0, calm) as usize).unwrap_or(&work))
            .collect();
        add(draws, plan, client, steps, (30, 200));

        for _ in 0..draws.range(0, 4) {
            let kind = FaultKind::ClientStall { client: client as u8 };
            plan.faults.push(Fault { at_ms: sometime(draws, plan), for_ms: draws.range(300, 4_500), kind });
        }
    }
}

fn add(draws: &mut Rng, plan: &mut Plan, client: usize, steps: Vec<Step>, gap_ms: (u64, u64)) {
    let mut at_ms = draws.range(600, 1_500);
    for step in steps {
        if at_ms < plan.duration_ms {
            plan.clients[client]
                .operations
                .push(planned(at_ms, Operation::Migrate { step, luck: draws.any() as u32 }));
        }
        at_ms += draws.range(gap_ms.0, gap_ms.1);
    }
}
