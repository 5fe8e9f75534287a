//! The scene of users whose rights, roles and passwords change while they work. Everybody else in such a plan is root.

use super::{leader_changes::add, percent, pick, states::more_clients, upgrades};
use crate::{
    common::fixtures::GUESTS,
    plan::{EtcdStep, Expectation, Fault, JobPlan, Operation, Plan, UserStep as Step},
};
use quorate_core::{level::KEYS_LEVEL, random::Rng};

/// Steps of one client in a plan.
const STEPS: usize = 90;

/// Both users get both roles, whose ranges meet. With the luck that does so.
const FIRST: [(Step, &[u32]); 7] = [
    (Step::AddRoot, &[0]),
    (Step::GrantRoot, &[0]),
    (Step::AddUser, &[0, 1]),
    (Step::AddRole, &[0, 2]),
    (Step::GrantRole, &[0, 1, 2, 3]),
    (Step::Grant, &[0, 6]),
    (Step::Enable, &[0]),
];

/// The later steps, each with its weight.
const MIX: [(Step, usize); 13] = [
    (Step::Grant, 30),
    (Step::Revoke, 20),
    (Step::GrantRole, 16),
    (Step::RevokeRole, 6),
    (Step::AddUser, 6),
    (Step::AddRole, 6),
    (Step::Enable, 6),
    (Step::SetPassword, 3),
    (Step::AddRoot, 2),
    (Step::GrantRoot, 2),
    (Step::DeleteUser, 1),
    (Step::DeleteRole, 1),
    (Step::Disable, 1),
];

pub(super) fn users(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let admin = plan.clients.len();
    if more_clients(plan, 1 + GUESTS.len()) != admin {
        return Vec::new();
    }
    let (begin_ms, steps) =
        (draws.range(1_000, 2_000), MIX.map(|(step, weight)| vec![step; weight]).concat());
    for (step, lucks) in FIRST {
        lucks.iter().for_each(|&luck| add(plan, admin, begin_ms, Operation::ChangeUsers { step, luck }));
    }
    for (guest, user) in (admin + 1..).zip(GUESTS) {
        add(
            plan,
            guest,
            begin_ms,
            Operation::LogIn { user: user.to_owned(), password: false, keeps_session: false },
        );
    }
    let mut at_ms = begin_ms;
    for _ in 0..STEPS {
        // All at one time, so that a right goes while a change that needs it is on its way.
        at_ms += draws.range(1, 200);
        if at_ms < plan.duration_ms {
            add(
                plan,
                admin,
                at_ms,
                Operation::ChangeUsers { step: *pick(draws, &steps), luck: draws.any() as u32 },
            );
            (1..=GUESTS.len()).for_each(|guest| add(plan, admin + guest, at_ms, work(draws)));
        }
    }
    if !plan.masters.programs.is_empty() {
        return Vec::new();
    }
    // Only root holds the level.
    let guests = plan.clients.split_off(admin + 1);
    let faults = upgrades::from_level(draws, plan, KEYS_LEVEL);
    plan.clients.extend(guests);
    faults
}

fn work(draws: &mut Rng) -> Operation {
    let (key, id) = ("guest/key".to_owned(), format!("guest-{}", draws.range(0, 1)));
    let step = match draws.range(0, 39) {
        0..4 => {
            let user = if percent(draws, 10) { "" } else { *pick(draws, &GUESTS) }.to_owned();
            return Operation::LogIn {
                user,
                password: percent(draws, 50),
                keeps_session: percent(draws, 15),
            };
        }
        4 | 5 => return Operation::Put { key },
        6 | 7 => return Operation::Get { key, stale: percent(draws, 50) },
        8 => return Operation::CompareAndSet { key, expect: Expectation::LastValue },
        9 => {
            return Operation::Submit {
                job: JobPlan { id, tasks: 1, slots: 1, run_ms: [5, 50], ..JobPlan::default() },
            };
        }
        10 => return Operation::GetJob { id },
        11 => return Operation::ListJobs {},
        12 => return Operation::ChangeUsers { step: Step::Grant, luck: 0 },
        13 => EtcdStep::Compact,
        14 => EtcdStep::Revoke,
        15 | 16 => EtcdStep::TimeToLive,
        17..22 => EtcdStep::KeepAlive,
        22..27 => EtcdStep::Read,
        _ => EtcdStep::Transact,
    };
    Operation::Etcd { step, luck: draws.any() as u32 }
}
