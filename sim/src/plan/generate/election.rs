//! The scene of an election on the cluster's keys: members that are paused, killed and deposed.

use super::{PART_ELECTION, leader_changes::add, percent, pick, staging::sometime, states::more_clients};
use crate::{
    common::endpoint::PLACES,
    plan::{ElectionStep as Step, Fault, FaultKind, Operation, Plan},
};
use quorate_core::{level::KEYS_LEVEL, random::Rng};

/// Seeds in a hundred that have it.
const CASES: u64 = 16;
const MEMBERS: usize = 3;
/// Steps of one client.
const STEPS: usize = 250;
const PAUSE: Step = Step::Pause { ms: 0, stops_clock: false };
/// Each plan has one of these, with the number of steps in which one of them is made.
const MIXES: [(&[Step], u64); 5] = [
    (&[PAUSE, PAUSE, Step::Crash], 40),
    (&[Step::Resign, Step::Resign, Step::Resign, Step::Stop], 6),
    (&[Step::Prefer, Step::Prefer, Step::Resign, PAUSE], 15),
    (&[PAUSE, Step::Crash, Step::Resign, Step::Stop, Step::Prefer], 25),
    (&[PAUSE, Step::Delete, Step::Prefer], 40),
];

/// Adds the scene to some plans.
pub(super) fn add_to(plan: &mut Plan) {
    let draws = &mut Rng::new(plan.seed, PART_ELECTION);
    let reaches_level = plan.masters.programs.iter().any(|level| *level >= KEYS_LEVEL);

    if percent(draws, CASES) && reaches_level && plan.clients.len() + MEMBERS <= PLACES {
        election(draws, plan);
    }
}

pub(super) fn election(draws: &mut Rng, plan: &mut Plan) {
    let members = draws.range(2, MEMBERS as u64) as usize;
    let (mix, one_in) = *pick(draws, &MIXES);
    let first = more_clients(plan, members);

    for client in first..first + members {
        let mut at_ms = draws.range(600, 1_500);
        for _ in 0..STEPS {
            let mut step = if draws.range(1, one_in) == 1 { *pick(draws, mix) } else { Step::Work };
            if step == PAUSE {
                step = Step::Pause { ms: draws.range(200, 4_500), stops_clock: percent(draws, 30) };
            }
            if at_ms < plan.duration_ms {
                add(plan, client, at_ms, Operation::Elect { step, luck: draws.any() as u32 });
            }
            at_ms += draws.range(10, 90);
        }

        for _ in 0..draws.range(0, 2) {
            let kind = FaultKind::ClientStall { client: client as u8 };
            plan.faults.push(Fault { at_ms: sometime(draws, plan), for_ms: draws.range(300, 4_500), kind });
        }
    }
}
