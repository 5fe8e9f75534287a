//! The scene of jobs with options: rolling changes, schedules while wall clocks jump, JobMasters that crash, quotas and drains.

use super::{
    leader_changes::{add, some_place},
    percent, pick,
    staging::sometime,
    states::more_clients,
    upgrades,
};
use crate::plan::{Fault, FaultKind, JobStep as Step, Look, Operation, Plan};
use quorate_core::{level::USERS_LEVEL, limits::CLOCK_CORRECTION_MS, random::Rng};

const STEPS: usize = 60;
/// Each plan has one of these, so that it gets far with something.
const MIXES: [&[Step]; 12] = [
    &[Step::System, Step::System, Step::System, Step::Batch, Step::Listening],
    &[
        Step::Competing,
        Step::Competing,
        Step::Competing,
        Step::Competing,
        Step::Policy,
        Step::Roomy,
        Step::Control,
    ],
    &[
        Step::Competing,
        Step::Competing,
        Step::System,
        Step::Policy,
        Step::Project,
        Step::Cancel,
        Step::Delete,
    ],
    &[Step::Listening, Step::Listening, Step::Operate, Step::Control],
    &[Step::Limited, Step::Limited, Step::Listening, Step::Operate, Step::Cancel, Step::Delete],
    &[Step::Service, Step::Batch, Step::Engine, Step::Schedule],
    &[Step::Service, Step::Engine, Step::Engine, Step::Control, Step::Delete],
    &[Step::Service, Step::Service, Step::Service, Step::Control],
    &[Step::Batch, Step::Batch, Step::Batch, Step::Project, Step::Delete, Step::Cancel],
    &[Step::Schedule, Step::Control],
    &[Step::Type, Step::Engine, Step::Engine, Step::Delete, Step::Delete, Step::Cancel],
    &[
        Step::Project,
        Step::Service,
        Step::Batch,
        Step::Schedule,
        Step::Engine,
        Step::Control,
        Step::Cancel,
        Step::Delete,
    ],
];

pub(super) fn declared(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let user = plan.clients.len();
    if more_clients(plan, 1) != user {
        return Vec::new();
    }
    plan.executors.offers = true;
    plan.executors.slots = plan.executors.slots.max(3);
    let (mut at_ms, mix, gap_ms) =
        (draws.range(800, 1_500), *pick(draws, &MIXES), *pick(draws, &[200, 600, 2_000]));
    for (step, luck) in [(Step::Project, 0), (Step::Project, 1), (Step::Type, 0)] {
        add(plan, user, at_ms, Operation::Declare { step, luck });
    }
    for luck in (0..2).filter(|_| mix.contains(&Step::Policy)) {
        add(
            plan,
            user,
            at_ms,
            Operation::Declare { step: Step::Roomy, luck: (draws.any() as u32) << 1 | luck },
        );
        add(plan, user, at_ms, Operation::Declare { step: Step::Policy, luck });
    }
    let mut last = (Step::Type, 0);
    for _ in 0..STEPS {
        last =
            if percent(draws, 15) { (last.0, last.1 ^ 1) } else { (*pick(draws, mix), draws.any() as u32) };
        if at_ms < plan.duration_ms {
            add(plan, user, at_ms, Operation::Declare { step: last.0, luck: last.1 });
        }
        at_ms += draws.range(1, gap_ms);
    }
    for _ in 0..draws.range(0, 3) {
        let at_ms = sometime(draws, plan);
        add(plan, user, at_ms, Operation::Put { key: crate::common::fixtures::SECRET_KEY.to_owned() });
    }
    if percent(draws, 30) {
        let at_ms = sometime(draws, plan);
        add(plan, user, at_ms.saturating_sub(2_000), Operation::Declare { step: Step::Steady, luck: 0 });
        add(plan, user, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });
        (0..2).for_each(|which| {
            add(plan, user, at_ms, Operation::DrainExecutor { which, drain: 2, deadline_ms: 5_000 });
        });
    }
    let mut faults = if plan.masters.programs.is_empty() {
        upgrades::from_level(draws, plan, USERS_LEVEL)
    } else {
        Vec::new()
    };
    for _ in 0..if mix.contains(&Step::Schedule) { draws.range(0, 5) } else { 0 } {
        let by_ms = pick(draws, &[1_500, 5_000, 60_000, 2 * CLOCK_CORRECTION_MS.cast_signed()])
            * pick(draws, &[1, -1]);
        let kind = FaultKind::WallStep { master: some_place(draws, plan), by_ms };
        faults.push(Fault { at_ms: sometime(draws, plan), for_ms: draws.range(500, 4_000), kind });
    }
    faults
}
