//! Scenes that are added last, so that the rest of the plan does not change: replicas whose states seem to differ, and
//! masters without disk space.

use super::{
    PART_STATES,
    leader_changes::{USUAL, add, some_place},
    percent, pick,
    staging::quick,
};
use crate::{
    common::endpoint::PLACES,
    plan::{
        ClientPlan, Expectation, Fault, FaultKind, JobPlan, MemberAction, MemberStep, Operation, Plan, Way,
    },
};
use quorate_core::random::Rng;

/// How many seeds in a thousand have masters whose state seems to differ, and how many a master without disk space.
const DIFFERING: u64 = 40;
const SHORT_OF_ROOM: u64 = 50;
/// How often each occurs in one plan, however long that is.
const ROUNDS: usize = 8;

/// Adds these scenes to the plan of a seed.
pub(super) fn states(plan: &mut Plan) {
    let mut draws = Rng::new(plan.seed, PART_STATES);
    for (number, (cases, scene)) in
        (1..).zip([(DIFFERING, differing as fn(&mut Rng, &mut Plan)), (SHORT_OF_ROOM, short_of_room)])
    {
        let mut own = Rng::new(draws.any(), number);
        if own.range(0, 999) < cases {
            scene(&mut own, plan);
        }
    }
    for client in &mut plan.clients {
        client.operations.sort_by_key(|planned| planned.at_ms);
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
}

/// Removes all other faults from most of these plans, because a rare situation becomes even rarer among many faults.
fn alone(draws: &mut Rng, plan: &mut Plan, cases: u64) {
    if percent(draws, cases) {
        plan.faults.clear();
        plan.left_out.clear();
    }
}

/// Adds clients without other operations, as far as there may be more. Returns the first of them.
pub(super) fn more_clients(plan: &mut Plan, count: usize) -> usize {
    let first = plan.clients.len().min(PLACES - count);
    let idle = ClientPlan { operations: Vec::new(), hoards: false, ..plan.clients[0].clone() };
    plan.clients.resize(plan.clients.len().max(first + count), idle);
    first
}

/// The times of the rounds, with a gap between them.
pub(super) fn rounds(draws: &mut Rng, plan: &Plan, gap_ms: (u64, u64)) -> Vec<u64> {
    let mut times = Vec::new();
    let mut at_ms = draws.range(600, 2_000);
    while at_ms < plan.duration_ms && times.len() < ROUNDS {
        times.push(at_ms);
        at_ms += draws.range(gap_ms.0, gap_ms.1);
    }
    times
}

/// Many writes in a short time, so that states are compared, while some masters compute a wrong hash, often the leader.
/// Sometimes the others are unreachable at that moment, or another master takes over.
pub(super) fn differing(draws: &mut Rng, plan: &mut Plan) {
    const WRITERS: usize = 6;
    let masters = plan.masters.clocks.len() as u64;
    if masters < 2 {
        return;
    }
    alone(draws, plan, 60);
    quick(plan);
    plan.masters.timing_ms = USUAL;
    plan.masters.flow.clear();
    let first = more_clients(plan, WRITERS);
    let mut times = rounds(draws, plan, (600, 2_500));
    if percent(draws, 40) {
        // One at the very end, so that it is found only after the faults.
        times.push(plan.duration_ms.saturating_sub(draws.range(50, 500)).max(600));
    }
    for at_ms in times {
        for number in 0..draws.range(100, 360) {
            let key = format!("state-{}", number % 3);
            add(plan, first + number as usize % WRITERS, at_ms, Operation::Put { key });
        }
        if !percent(draws, 70) {
            continue;
        }
        let most = *pick(draws, &[1, 1, 1, 1, 2, masters]);
        let wrong: Vec<u8> = (0..most).map(|_| some_place(draws, plan)).collect();
        if percent(draws, 50) {
            // Makes the master with the wrong hash the leader.
            let to = wrong.first().copied();
            add(plan, first, at_ms - draws.range(250, 500), Operation::TransferLeader { to });
        }
        for master in wrong {
            let before = draws.range(0, 200);
            let for_ms = draws.range(300, 3_000);
            let kind = FaultKind::WrongState { master };
            plan.faults.push(Fault { at_ms: at_ms - before, for_ms, kind });
            if percent(draws, 20) {
                let after = draws.range(50, 600);
                let for_ms = draws.range(300, 2_500);
                let kind = FaultKind::Isolate { master, way: Way::Both };
                plan.faults.push(Fault { at_ms: at_ms + after, for_ms, kind });
            }
        }
        let after = draws.range(0, 600);
        let for_ms = draws.range(20, 1_500);
        let master = some_place(draws, plan);
        let kind = match draws.range(0, 7) {
            0 => FaultKind::Crash { master },
            1 => FaultKind::Pause { master },
            2 => FaultKind::IsolateLeader { one_way: false, deaf: false },
            3 => {
                add(plan, first, at_ms + after, Operation::TransferLeader { to: Some(master) });
                continue;
            }
            _ => continue,
        };
        plan.faults.push(Fault { at_ms: at_ms + after, for_ms, kind });
    }
}

/// Masters lack disk space, some of them are not members or are removed meanwhile, and later there is space again.
pub(super) fn short_of_room(draws: &mut Rng, plan: &mut Plan) {
    const ASKING: usize = 3;
    let masters = plan.masters.clocks.len() as u8;
    alone(draws, plan, 50);
    if plan.masters.founders == 0 && masters >= 3 && percent(draws, 60) {
        plan.masters.founders = masters;
    }
    let first = more_clients(plan, ASKING + 1);
    let operator = first + ASKING;
    for at_ms in rounds(draws, plan, (1_200, 3_500)) {
        let room_ms = draws.range(200, 1_500);
        let master = some_place(draws, plan);
        add(plan, operator, at_ms, Operation::RaiseAlarm { master });
        if percent(draws, 40) {
            let master = some_place(draws, plan);
            add(plan, operator, at_ms, Operation::RaiseAlarm { master });
        }
        if plan.masters.founders > 0 && percent(draws, 50) {
            for (later, what) in
                [(50, MemberAction::Remove), (room_ms, MemberAction::Add), (room_ms, MemberAction::Promote)]
            {
                let steps = vec![MemberStep { what, master }];
                add(plan, operator, at_ms + later, Operation::ChangeMembers { steps });
            }
        }
        for number in 0..draws.range(8, 24) {
            let operation = asked(draws, plan, at_ms + number);
            let later = draws.range(0, room_ms + 600);
            add(plan, first + number as usize % ASKING, at_ms + later, operation);
        }
        let all = percent(draws, 70);
        if all || percent(draws, 50) {
            let master = if all { None } else { Some(master) };
            add(plan, operator, at_ms + room_ms, Operation::DisarmAlarm { master });
        }
    }
}

/// Requests that need disk space, and some that do not. `number` is unique.
fn asked(draws: &mut Rng, plan: &Plan, number: u64) -> Operation {
    let key = format!("room-{}", draws.range(0, 2));
    match draws.range(0, 9) {
        0..=3 => Operation::Put { key },
        4 | 5 => Operation::CompareAndSet {
            key,
            expect: *pick(draws, &[Expectation::Absent, Expectation::LastValue]),
        },
        6 | 7 => {
            let id = format!("room-{number}");
            let run_ms = [5, draws.range(20, 300)];
            let slots = draws.range(1, u64::from(plan.executors.slots)) as u32;
            Operation::Submit { job: JobPlan { id, tasks: 1, slots, run_ms, ..JobPlan::default() } }
        }
        8 => Operation::Delete { key },
        _ => Operation::Get { key, stale: false },
    }
}
