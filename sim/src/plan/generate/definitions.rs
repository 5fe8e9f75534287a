//! The scene of jobs by their definitions: users of both packages read, plan and apply the same jobs, while the level may go back to 9.

use super::{PART_DEFINITIONS, leader_changes::add, percent, pick, states::more_clients, upgrades};
use crate::{
    common::endpoint::PLACES,
    plan::{Action, ActionKind, JobEdit as Edit, JobStep as Step, Operation, Plan},
};
use quorate_core::random::Rng;

/// Seeds in a hundred that have it, of those that can, and have no other applied jobs.
const CASES: u64 = 35;
/// The most steps of all users.
const STEPS: usize = 90;
/// Each plan defines jobs of one of these, so that it gets far with something.
const MIXES: [&[Step]; 4] = [
    &[Step::Service],
    &[Step::Service, Step::Listening, Step::System],
    &[Step::Service, Step::Batch, Step::Schedule, Step::Engine],
    &[Step::Service, Step::Competing, Step::Limited],
];
const EDITS: [Edit; 9] = [
    Edit::Keep,
    Edit::ScaleToZero,
    Edit::ScaleToZero,
    Edit::Scale,
    Edit::Scale,
    Edit::InV1,
    Edit::InV1,
    Edit::Remove,
    Edit::List,
];
/// What the user of `quorate.v1` does.
const RELEASED_STEPS: [Step; 6] =
    [Step::Service, Step::Service, Step::Control, Step::Control, Step::Operate, Step::Policy];

/// Adds the scene to some plans, and returns its actions.
pub(super) fn add_to(plan: &mut Plan) -> Vec<Action> {
    let draws = &mut Rng::new(plan.seed, PART_DEFINITIONS);
    if !percent(draws, CASES)
        || plan.executors.offers
        || !upgrades::has_v2(plan)
        || plan.clients.len() + 2 > PLACES
    {
        return Vec::new();
    }

    plan.executors.offers = true;
    plan.executors.slots = plan.executors.slots.max(3);
    upgrades::around_v2(draws, plan);

    let first = more_clients(plan, 2);
    let mut at_ms = draws.range(600, 1_200);
    for (step, luck) in [(Step::Roomy, 0), (Step::Roomy, 1), (Step::Type, 0)] {
        add(plan, first, at_ms, Operation::Declare { step, luck });
    }

    let mix = *pick(draws, &MIXES);
    let gap_ms = *pick(draws, &[100, 300, 800]);
    let mut actions = Vec::new();
    for _ in 0..STEPS {
        at_ms += draws.range(1, gap_ms);
        if at_ms >= plan.duration_ms {
            break;
        }

        let client = (first as u64 + draws.range(0, 1)) as u8;
        let luck = draws.any() as u32;
        let kind = match draws.range(0, 19) {
            0..7 => ActionKind::Define { client, step: *pick(draws, mix), luck },
            7..9 => ActionKind::PlanJob { client, step: *pick(draws, mix), luck },
            9..17 => ActionKind::EditJob { client, edit: *pick(draws, &EDITS), luck },
            _ => {
                add(plan, first, at_ms, Operation::Declare { step: *pick(draws, &RELEASED_STEPS), luck });
                continue;
            }
        };
        actions.push(Action { at_ms, for_ms: 0, kind });
    }
    actions
}
