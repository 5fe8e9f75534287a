//! The scene of an election on the cluster's keys: members that are paused, killed and deposed.

use super::{
    PART_ELECTION, percent, pick,
    staging::{planned, sometime},
    states::more_clients,
};
use crate::plan::{ElectionStep as Step, Fault, FaultKind, Operation, Plan};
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

pub(super) fn add_to(plan: &mut Plan) {
    let (draws, first) = (&mut Rng::new(plan.seed, PART_ELECTION), plan.clients.len());
    let reaches_level = plan.masters.programs.iter().any(|level| *level >= KEYS_LEVEL);
    if !percent(draws, CASES) || !reaches_level || first + MEMBERS > crate::endpoint::PLACES {
        return;
    }
    let (members, (mix, one_in)) = (draws.range(2, MEMBERS as u64) as usize, *pick(draws, &MIXES));
    more_clients(plan, members);
    for client in first..first + members {
        let mut at_ms = draws.range(600, 1_500);
        for _ in 0..STEPS {
            let step = match if draws.range(1, one_in) == 1 { *pick(draws, mix) } else { Step::Work } {
                PAUSE => Step::Pause { ms: draws.range(200, 4_500), stops_clock: percent(draws, 30) },
                step => step,
            };
            if at_ms < plan.duration_ms {
                plan.clients[client]
                    .operations
                    .push(planned(at_ms, Operation::Elect { step, luck: draws.any() as u32 }));
            }
            at_ms += draws.range(10, 90);
        }
        for _ in 0..draws.range(0, 2) {
            let kind = FaultKind::ClientStall { client: client as u8 };
            plan.faults.push(Fault { at_ms: sometime(draws, plan), for_ms: draws.range(300, 4_500), kind });
        }
    }
}
