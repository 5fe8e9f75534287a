//! Scenes in which only one thing goes wrong, so that no other fault hides it: promises that are answered late, entries that take
//! several writes, and tasks that outlive their cluster. They are added last, so that the other parts of a seed's plan stay as they are.

use super::{
    PART_SINGLE_FAULT,
    leader_changes::{USUAL, add, some_place},
    percent, pick,
    staging::quick,
    states::{more_clients, rounds},
};
use crate::plan::{
    DiskPlan, Fault, FaultKind, JobPlan, MessageKind, Operation, Plan, RecoveryPlan, SeldomPlan, Way,
    validate::TIME_MOST_MS,
};
use quorate_core::random::Rng;

/// Puts one scene into a plan.
type Scene = fn(&mut Rng, &mut Plan);

/// Each scene, and in how many seeds of a thousand it is. Nothing else is broken in them.
const SCENES: &[(u64, Scene)] = &[(25, late_promises), (25, given_up), (30, pieces), (30, orphans)];

/// Adds them to the plan of a seed.
pub(super) fn add_to(plan: &mut Plan) {
    let mut draws = Rng::new(plan.seed, PART_SINGLE_FAULT);
    for (number, (cases, scene)) in (1..).zip(SCENES) {
        let mut own = Rng::new(draws.any(), number);
        if own.range(0, 999) < *cases {
            plan.faults.clear();
            plan.left_out.clear();
            scene(&mut own, plan);
        }
    }
    for client in &mut plan.clients {
        client.operations.sort_by_key(|planned| planned.at_ms);
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
}

/// A fault that begins at once lasts for the whole run.
fn to_the_end(plan: &Plan) -> u64 {
    (plan.duration_ms + 1).min(TIME_MOST_MS)
}

fn fault(plan: &mut Plan, at_ms: u64, for_ms: u64, kind: FaultKind) {
    plan.faults.push(Fault { at_ms, for_ms, kind });
}

/// Masters read by lease, on a network that keeps nobody waiting.
fn read_by_lease(plan: &mut Plan) {
    quick(plan);
    plan.masters.timing_ms = USUAL;
    plan.masters.read_lease_drift_ppm = 2 * plan.executors.drift_ppm + 1;
}

/// Some write, and more read, one behind the other.
fn asks(draws: &mut Rng, plan: &mut Plan, first: usize, (from_ms, for_ms): (u64, u64)) {
    for number in 0..for_ms / 10 {
        let key = "late".to_owned();
        let reads = percent(draws, 80);
        let operation = if reads { Operation::Get { key, stale: false } } else { Operation::Put { key } };
        add(plan, first + number as usize % 4, from_ms + 10 * number, operation);
    }
}

/// What a leader says comes no more, and what it was answered before comes late: it hears of promises that are over.
pub(super) fn late_promises(draws: &mut Rng, plan: &mut Plan) {
    read_by_lease(plan);
    let first = more_clients(plan, 4);
    let masters: Vec<u8> = (0..plan.masters.clocks.len() as u8).collect();
    for at_ms in rounds(draws, plan, (2_500, 4_000)) {
        let late = FaultKind::LateKind {
            from: masters.clone(),
            what: MessageKind::HeartbeatAnswer,
            ppm: *pick(draws, &[500_000, 1_000_000]),
            most_ms: *pick(draws, &[300, 600, 1_200]),
        };
        fault(plan, at_ms - 500, 1_500, late);
        let cut = FaultKind::IsolateLeader { one_way: true, deaf: false };
        fault(plan, at_ms, draws.range(500, 1_500), cut);
        asks(draws, plan, first, (at_ms, 1_500));
    }
}

/// A leader hands over, and its word arrives when it has given that up.
pub(super) fn given_up(draws: &mut Rng, plan: &mut Plan) {
    /// From a transfer until nothing of it is on its way.
    const LEADS_MS: u64 = 400;
    read_by_lease(plan);
    let masters = plan.masters.clocks.len() as u64;
    let first = more_clients(plan, 5);
    if masters < 2 {
        return;
    }

    for at_ms in rounds(draws, plan, (2_500, 4_000)) {
        let from = some_place(draws, plan);
        let to = (u64::from(from) + draws.range(1, masters - 1)) as u8 % masters as u8;
        add(plan, first + 4, at_ms, Operation::TransferLeader { to: Some(from) });
        let told_ms = at_ms + LEADS_MS;
        let slow = FaultKind::SlowLink { from, to, by_ms: *pick(draws, &[500, 700, 1_500]) };
        fault(plan, told_ms - 5, draws.range(10, 60), slow);
        add(plan, first + 4, told_ms, Operation::TransferLeader { to: Some(to) });
        asks(draws, plan, first, (told_ms + 100, 1_500));
    }
}

/// Many entries come at once, and go onto disks in several writes, of which two may be done together, while masters lose power and
/// are cut off.
pub(super) fn pieces(draws: &mut Rng, plan: &mut Plan) {
    const WRITERS: usize = 6;
    quick(plan);
    plan.masters.timing_ms = USUAL;
    plan.masters.flow.clear();
    plan.disk = DiskPlan { sync_min_us: 500, sync_max_us: *pick(draws, &[2_000, 8_000, 20_000]), load_us: 0 };
    let masters = plan.masters.clocks.len();
    plan.masters.batch_us = vec![*pick(draws, &[500, 2_000]); masters];
    for master in 0..masters as u8 {
        let one_in = *pick(draws, &[1, 1, 2, 5]);
        let point = FaultKind::Point { master, point: "write-one".to_owned(), one_in };
        let all = to_the_end(plan);
        fault(plan, 0, all, point);
        if percent(draws, 60) {
            let all = to_the_end(plan);
            fault(plan, 0, all, FaultKind::JoinedSyncs { master });
        }
    }
    let first = more_clients(plan, WRITERS);
    for at_ms in rounds(draws, plan, (500, 1_500)) {
        for number in 0..draws.range(30, 90) as usize {
            let key = format!("piece-{}", number % 3);
            add(plan, first + number % WRITERS, at_ms, Operation::Put { key });
        }
        for _ in 0..draws.range(1, 2) {
            let begins_ms = at_ms + draws.range(0, 60);
            let master = some_place(draws, plan);
            let (kind, for_ms) = match draws.range(0, 6) {
                0 => (FaultKind::PowerLossAll {}, draws.range(5, 200)),
                1 | 2 => (FaultKind::PowerLoss { master }, draws.range(5, 600)),
                3 => (FaultKind::Isolate { master, way: Way::Both }, draws.range(300, 1_200)),
                _ => (FaultKind::IsolateLeader { one_way: false, deaf: false }, draws.range(300, 1_200)),
            };
            fault(plan, begins_ms, for_ms, kind);
        }
    }
}

/// Executors with long leases are cut off for ever just before their cluster is given up, and go on with tasks that the next one
/// gives to others.
pub(super) fn orphans(draws: &mut Rng, plan: &mut Plan) {
    const JOBS: u64 = 2;
    const TASKS: u32 = 8;
    const RUNS_MS: u64 = 40_000;
    quick(plan);
    plan.masters.timing_ms = USUAL;
    let Some(core) = &mut plan.core else { return };
    if core.executors.len() > 1 && core.executors.len() == plan.executors.clocks.len() {
        core.executors.pop();
    }
    let healed = core.executors.clone();
    let executors = &mut plan.executors;
    executors.lease_ms[0] = draws.range(9_000, 20_000);
    executors.heartbeat_ms = executors.lease_ms[0] / draws.range(5, 20);
    super::settings::least_grace(executors);
    // What they registered with is in every snapshot by then.
    plan.masters.snapshot_entries = *pick(draws, &[5, 20, 50]);
    let master = some_place(draws, plan);
    plan.recovery = Some(RecoveryPlan { master, snapshot: percent(draws, 40) });
    let ends_ms = plan.duration_ms;
    let usable = healed.len() as u64 * u64::from(plan.executors.slots);
    let first = more_clients(plan, 1);
    let many = plan.executors.clocks.len() as u32 * plan.executors.slots;
    for number in 0..draws.range(1, JOBS) {
        let run_ms = if percent(draws, 70) { [20_000, RUNS_MS] } else { [500, 30_000] };
        let job = JobPlan {
            id: format!("orphan-{number}"),
            tasks: (many + 2).min(TASKS),
            slots: 1,
            run_ms,
            stop_timeout_ms: 1_000,
            seldom: SeldomPlan::default(),
            ..JobPlan::default()
        };
        let at_ms = ends_ms.saturating_sub(draws.range(800, 3_000));
        add(plan, first, at_ms, Operation::Submit { job });
    }
    // More is written, so that there is a snapshot of it.
    for number in 0..40 {
        add(
            plan,
            first,
            ends_ms.saturating_sub(700),
            Operation::Put { key: format!("orphan-{}", number % 3) },
        );
    }
    for executor in (0..plan.executors.clocks.len() as u8).filter(|place| !healed.contains(place)) {
        let at_ms = ends_ms.saturating_sub(draws.range(10, 400));
        fault(plan, at_ms, 1_000, FaultKind::CutExecutor { executor });
    }
    // All of them may have to run one after the other.
    plan.settle_ms += JOBS * u64::from(TASKS) * RUNS_MS / usable.max(1) + RUNS_MS;
}
