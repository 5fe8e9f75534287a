//! Users whose permissions, roles and passwords change while they work. Everybody else in such a plan is root.

use crate::{
    common::fixtures::GUESTS,
    plan::{
        EtcdStep, Expectation, JobPlan, Operation, RareRequest, UserStep as Step,
        generate::{Draft, draft::put},
    },
};

const KEY: &str = "guest/key";

/// Both users get both roles, whose ranges overlap. Each step has the luck that does so.
const FIRST: [(Step, &[u32]); 7] = [
    (Step::AddRoot, &[0]),
    (Step::GrantRoot, &[0]),
    (Step::AddUser, &[0, 1]),
    (Step::AddRole, &[0, 2]),
    (Step::GrantRole, &[0, 1, 2, 3]),
    (Step::Grant, &[0, 6]),
    (Step::Enable, &[0]),
];

/// Both roles are deleted. They are created again with a permission for [`KEY`], and granted only later.
const NEW_ROLES: [(u64, Step, &[u32]); 4] = [
    (0, Step::DeleteRole, &[0, 2]),
    (100, Step::AddRole, &[0, 2]),
    (100, Step::Grant, &[12, 14]),
    (400, Step::GrantRole, &[0, 1, 2, 3]),
];

const LATER: [(usize, Step); 13] = [
    (30, Step::Grant),
    (20, Step::Revoke),
    (16, Step::GrantRole),
    (6, Step::RevokeRole),
    (6, Step::AddUser),
    (6, Step::AddRole),
    (6, Step::Enable),
    (3, Step::SetPassword),
    (2, Step::AddRoot),
    (2, Step::GrantRoot),
    (1, Step::DeleteUser),
    (1, Step::DeleteRole),
    (1, Step::Disable),
];

pub(crate) fn users(draft: &mut Draft) {
    let admin = draft.client();
    let change = |draft: &mut Draft, at_ms, step, lucks: &[u32]| {
        lucks.iter().for_each(|&luck| draft.ask(admin, at_ms, Operation::ChangeUsers { step, luck }));
    };

    let begin_ms = draft.range(1_000, 2_000);
    for (step, lucks) in FIRST {
        change(draft, begin_ms, step, lucks);
    }
    let guests = GUESTS.map(|user| {
        let guest = draft.own_client();
        draft.ask(
            guest,
            begin_ms,
            Operation::LogIn { user: user.into(), password: false, keeps_session: false },
        );
        guest
    });

    // All act at the same time, so that a permission ends while a change that needs it is on its way.
    let mix = draft.mix(&LATER);
    for at_ms in draft.paced(100).into_iter().take(100).map(|at_ms| at_ms + 1_000) {
        change(draft, at_ms, draft.pick(&mix), &[draft.luck()]);
        for guest in guests {
            draft.ask(guest, at_ms, work(draft));
        }
    }

    for at_ms in if draft.percent(50) { draft.times(4_000, 5_000) } else { Vec::new() } {
        for (later_ms, step, lucks) in NEW_ROLES {
            change(draft, at_ms + later_ms, step, lucks);
        }
        for later_ms in [1, 2, 3, 4, 300] {
            guests.iter().for_each(|&guest| draft.ask(guest, at_ms + later_ms, put(KEY)));
        }
    }
    draft.rare_requests(&[RareRequest::Users], 1_500);
    draft.rare_requests(&[RareRequest::Enrollment], 60);
}

fn work(draft: &Draft) -> Operation {
    let key = KEY.to_owned();
    let id = format!("guest-{}", draft.range(0, 1));
    let etcd = |step| Operation::Etcd { step, luck: draft.luck() };

    match draft.range(0, 39) {
        0..4 => Operation::LogIn {
            user: if draft.percent(10) { "" } else { draft.pick(&GUESTS) }.to_owned(),
            password: draft.percent(50),
            keeps_session: draft.percent(15),
        },
        4 | 5 => put(key),
        6 | 7 => Operation::Get { key, stale: draft.percent(50) },
        8 => Operation::CompareAndSet { key, expect: Expectation::LastValue },
        9 => Operation::Submit {
            job: JobPlan { id, tasks: 1, slots: 1, run_ms: [5, 50], ..JobPlan::default() },
        },
        10 => Operation::GetJob { id },
        11 => Operation::ListJobs {},
        12 => Operation::ChangeUsers { step: Step::Grant, luck: 0 },
        13 => etcd(EtcdStep::Compact),
        14 => etcd(EtcdStep::Revoke),
        15 | 16 => etcd(EtcdStep::TimeToLive),
        17..22 => etcd(EtcdStep::KeepAlive),
        22..27 => etcd(EtcdStep::Read),
        _ => etcd(EtcdStep::Transact),
    }
}
