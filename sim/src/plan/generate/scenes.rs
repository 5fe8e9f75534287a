//! Scenes: situations that random plans seldom reach. Each seed contains some of them, most seeds none.

use super::{
    PART_DAMAGEABLE, PART_SCENES, TIME_MOST_MS, client_scenes, directories, leader_changes, members,
    participants, percent, pick,
    settings::{Pace, least_grace},
    staging::{client, planned, quick, sometime},
    upgrades,
};
use crate::plan::{
    ClientPlan, Damageable, DiskPlan, Fault, FaultKind, InvalidRequest, JobPlan, LogPlan, Look, MessageKind,
    Operation, Plan, PlannedOperation, SeldomPlan, Way,
};
use quorate_core::{limits, random::Rng};

/// Adds one scene to a plan.
type Scene = fn(&mut Rng, &mut Plan) -> Vec<Fault>;

/// All scenes, each with the number of seeds in a thousand that have it.
const SCENES: &[(u64, Scene)] = &[
    (60, wrong),
    (60, pages),
    (150, looks),
    (20, edges),
    (15, large),
    (8, concurrent_large_writes),
    (8, flood),
    (250, failing_processes),
    (15, many_tasks),
    (60, made_ids),
    (70, again),
    (35, overtaken),
    (100, late_calls),
    (20, isolated_executor),
    (25, leaving),
    (50, short_sessions),
    (30, transfers),
    (30, old_calls),
    (30, overtaken_loads),
    (200, members::come_and_go),
    (80, members::churn),
    (60, upgrades::next_format),
    (150, upgrades::upgrades),
    (120, leader_changes::handovers),
    (60, leader_changes::read_leases),
    (150, scrubbed),
    (30, leader_changes::first_reads),
    (40, leader_changes::promises),
    (30, leader_changes::behind),
    (40, directories::founder_replaced),
    (45, directories::founders_gone),
    (40, directories::two_replaced),
    (120, operated),
    (650, upgrades::shipped),
    (250, client_scenes::timestamps),
    (60, client_scenes::unanswered),
    (300, client_scenes::rows),
    (200, participants::participants),
    (200, super::etcd::etcd),
    (150, super::users::users),
    (330, super::declared::declared),
];

/// Adds scenes to the plan of a seed. Returns their faults, and whether the plan must have no others, which would make a
/// rare situation even rarer.
pub(super) fn add(plan: &mut Plan) -> (Vec<Fault>, bool) {
    let mut draws = Rng::new(plan.seed, PART_SCENES);
    let mut faults = Vec::new();
    for (number, (cases, scene)) in (1..).zip(SCENES) {
        let mut own = Rng::new(draws.any(), number);
        if own.range(0, 999) < *cases {
            faults.extend(scene(&mut own, plan));
        }
    }
    for client in &mut plan.clients {
        for planned in &mut client.operations {
            planned.at_ms = planned.at_ms.min(TIME_MOST_MS);
        }
        client.operations.sort_by_key(|planned| planned.at_ms);
    }
    send_history_in_time(plan);
    let alone = !faults.is_empty() && percent(&mut draws, 60);
    (faults, alone)
}

fn executor(draws: &mut Rng, plan: &Plan) -> u8 {
    draws.range(0, plan.executors.clocks.len() as u64 - 1) as u8
}

/// A job of one task with this run time.
fn job(id: String, run_ms: [u64; 2]) -> JobPlan {
    JobPlan { id, tasks: 1, slots: 1, run_ms, stop_timeout_ms: 1_000, ..JobPlan::default() }
}

/// Requests that must be refused.
pub(super) fn wrong(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for _ in 0..draws.range(2, 14) {
        let at_ms = sometime(draws, plan);
        let which = *pick(draws, &InvalidRequest::ALL);
        client(draws, plan).operations.push(planned(at_ms, Operation::Invalid { which }));
    }
    Vec::new()
}

/// Operators drain and remove executors and let them return, and some executors cannot start tasks.
pub(super) fn operated(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for _ in 0..draws.range(1, 6) {
        let at_ms = sometime(draws, plan);
        let which = draws.range(0, 5) as u8;
        let drain = *pick(draws, &[0, 1, 2, 2, 2, 3]);
        let deadline_ms = *pick(draws, &[50, 1_000, 5_000, 0]);
        let operations = &mut client(draws, plan).operations;
        operations
            .push(planned(at_ms.saturating_sub(100), Operation::Look { at: Look::Executors { limit: 0 } }));
        operations.push(planned(at_ms, Operation::DrainExecutor { which, drain, deadline_ms }));
    }
    for planned in plan.clients.iter_mut().flat_map(|client| &mut client.operations) {
        if let Operation::Submit { job } = &mut planned.operation {
            job.seldom.keep_ms = *pick(draws, &[0, 0, 1, 500, 2_000]);
        }
    }
    // A full disk counts as the failure of one master.
    for _ in 0..draws.range(0, 2) {
        let at_ms = sometime(draws, plan);
        let master = leader_changes::some_place(draws, plan);
        let later = at_ms + draws.range(100, 3_000);
        let operations = &mut client(draws, plan).operations;
        operations.push(planned(at_ms, Operation::RaiseAlarm { master }));
        operations.push(planned(later, Operation::ClearAlarm { master }));
    }
    let many = draws.range(0, 2);
    let unable = |_| {
        let at_ms = sometime(draws, plan);
        let for_ms = draws.range(200, 6_000);
        Fault { at_ms, for_ms, kind: FaultKind::Unable { executor: executor(draws, plan) } }
    };
    (0..many).map(unable).collect()
}

/// Several short pages in a row, including pages of Quorate's own records.
pub(super) fn pages(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for _ in 0..draws.range(1, 4) {
        let at_ms = sometime(draws, plan);
        let prefix = (*pick(draws, &["", "k", "k1", "/_frame/", "/_frame/jobs/"])).to_owned();
        let limit = draws.range(1, 2) as u32;
        let count = draws.range(2, 8);
        let records = prefix.starts_with('/');
        let operations = &mut client(draws, plan).operations;
        for _ in 0..count {
            operations.push(planned(at_ms, Operation::ListPage { prefix: prefix.clone(), limit }));
        }
        if records {
            let key = format!("/_frame/jobs/job-{}", draws.range(0, 12));
            operations.push(planned(at_ms, Operation::Get { key, stale: false }));
        }
    }
    Vec::new()
}

/// Reads executors, jobs, tasks and keys, in short and long pages.
pub(super) fn looks(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for _ in 0..draws.range(1, 4) {
        let at_ms = sometime(draws, plan);
        let limit = *pick(draws, &[0, 1, 1, 2, 3, limits::PAGE_ITEMS as u32]);
        let at = match draws.range(0, 4) {
            0 => Look::Executor { which: draws.range(0, 4) as u8 },
            1 => Look::Executors { limit },
            2 => Look::Jobs { state: draws.range(0, 5) as i32, kind: draws.range(0, 2) as i32, limit },
            3 => {
                let jobs: Vec<String> = job_ids(plan);
                let id = if jobs.is_empty() { "none".to_owned() } else { pick(draws, &jobs).clone() };
                Look::Tasks { id, from: draws.range(0, 3) as u32, limit }
            }
            _ => Look::Keys { prefix: (*pick(draws, &["", "k", "k1"])).to_owned(), limit },
        };
        let count = draws.range(1, 4);
        let operations = &mut client(draws, plan).operations;
        for _ in 0..count {
            operations.push(planned(at_ms, Operation::Look { at: at.clone() }));
        }
    }
    Vec::new()
}

fn job_ids(plan: &Plan) -> Vec<String> {
    let operations = plan.clients.iter().flat_map(|client| &client.operations);
    let id = |planned: &PlannedOperation| match &planned.operation {
        Operation::Submit { job } if !job.id.is_empty() => Some(job.id.clone()),
        _ => None,
    };
    operations.filter_map(id).collect()
}

/// Requests that are just within the limits: the longest key, and the longest page.
pub(super) fn edges(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let at_ms = sometime(draws, plan);
    let key = "e".repeat(limits::KEY_BYTES);
    let get = || Operation::Get { key: key.clone(), stale: false };
    let page = Operation::ListPage { prefix: "e".to_owned(), limit: limits::PAGE_ITEMS as u32 };
    let operations = &mut client(draws, plan).operations;
    let put = Operation::Put { key: key.clone() };
    let delete = Operation::Delete { key: key.clone() };
    for (later, operation) in (0..).zip([put, get(), page, delete, get()]) {
        operations.push(planned(at_ms + later, operation));
    }
    Vec::new()
}

/// Large values lead to large snapshots. With the smallest chunks, sending one would take longer than the log takes to be
/// compacted again, and a follower would never catch up.
fn large_snapshots(plan: &mut Plan) {
    const CHUNK: u64 = 64 * 1_024;
    for flow in &mut plan.masters.flow {
        flow.snapshot_chunk_bytes = flow.snapshot_chunk_bytes.max(CHUNK);
    }
}

/// With the history of keys, a snapshot may hold every large value of the plan. Several followers must get it while the cluster settles.
pub(super) fn send_history_in_time(plan: &mut Plan) {
    const SECONDS: u64 = 30;
    let bytes =
        plan.clients.iter().flat_map(|client| &client.operations).map(|planned| match planned.operation {
            Operation::PutLarge { kib, .. } => kib * 1_024,
            _ => 0,
        });
    if plan.masters.log.snapshot_rate > 0 {
        plan.masters.log.snapshot_rate = plan.masters.log.snapshot_rate.max(bytes.sum::<u64>() / SECONDS);
    }
}

/// A few large values at about the same time.
fn large(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    large_snapshots(plan);
    let at_ms = sometime(draws, plan);
    for _ in 0..draws.range(3, 10) {
        let key = format!("large-{}", draws.range(1, 3));
        let kib = draws.range(50, 600);
        let at_ms = at_ms + draws.range(0, 300);
        client(draws, plan).operations.push(planned(at_ms, Operation::PutLarge { key, kib }));
    }
    Vec::new()
}

/// So many clients write values of the largest size at the same time that appends must wait.
fn concurrent_large_writes(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    const CLIENTS: usize = 14;
    large_snapshots(plan);
    // Slow syncs, so that all writes arrive before the first is acknowledged.
    plan.disk.sync_min_us = plan.disk.sync_min_us.max(8_000);
    plan.disk.sync_max_us = plan.disk.sync_max_us.max(12_000);
    let at_ms = sometime(draws, plan);
    let kib = limits::VALUE_BYTES as u64 / 1_024;
    while plan.clients.len() < CLIENTS {
        let operations = Vec::new();
        plan.clients.push(ClientPlan { operations, hoards: false, ..plan.clients[0].clone() });
    }
    for (place, client) in plan.clients.iter_mut().enumerate() {
        // The first change of a client also opens its session, so it is made earlier.
        let key = format!("crowd-{}", place % 2);
        client.operations.push(planned(at_ms.saturating_sub(800), Operation::Put { key: key.clone() }));
        client.operations.push(planned(at_ms, Operation::PutLarge { key, kib }));
    }
    Vec::new()
}

/// Many changes in a row, and a master that has to apply all of them again.
fn flood(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    const CHANGES: usize = 1_400;
    let each = (CHANGES / plan.clients.len()).max(limits::SESSION_REPLIES) + 10;
    quick(plan);
    let at_ms = draws.range(1_000, 3_000);
    for (place, client) in plan.clients.iter_mut().enumerate() {
        client.hoards = percent(draws, 60);
        client.session_ttl_ms = 3_600_000;
        for number in 0..each {
            let key = format!("flood-{place}-{}", number % 4);
            client.operations.push(planned(at_ms, Operation::Put { key }));
        }
    }
    plan.masters.snapshot_entries = plan.masters.snapshot_entries.max(20_000);
    let mut faults = Vec::new();
    for _ in 0..draws.range(1, 3) {
        let master = draws.range(0, plan.masters.clocks.len() as u64 - 1) as u8;
        let at_ms = draws.range(at_ms.max(plan.duration_ms / 2).min(plan.duration_ms), plan.duration_ms);
        faults.push(Fault { at_ms, for_ms: draws.range(100, 2_000), kind: FaultKind::Crash { master } });
    }
    faults
}

/// Jobs whose processes cannot start, are ended by signals, write long messages, or fail repeatedly.
pub(super) fn failing_processes(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    for planned in plan.clients.iter_mut().flat_map(|client| &mut client.operations) {
        let Operation::Submit { job } = &mut planned.operation else { continue };
        if percent(draws, 50) {
            continue;
        }
        job.seldom = SeldomPlan {
            backoff_max_ms: *pick(draws, &[0, 100, 150, 200]),
            reset_after_ms: *pick(draws, &[0, 200, 800]),
            unstartable_ppm: *pick(draws, &[0, 0, 100_000, 400_000]),
            signal_ppm: *pick(draws, &[0, 300_000, 1_000_000]),
            message_bytes: *pick(draws, &[0, 0, 30, 3_000]),
            keep_ms: 0,
        };
        job.fail_ppm = job.fail_ppm.max(*pick(draws, &[0, 300_000, 700_000]));
        job.max_failures = *pick(draws, &[0, 2, 8, 12]);
        if job.service && job.fail_ppm > 0 {
            job.run_ms = [100, draws.range(200, 2_000)];
        }
    }
    Vec::new()
}

/// More tasks at once than the limit of concurrent calls, on executors with enough slots.
fn many_tasks(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let executors = plan.executors.clocks.len() as u64;
    let tasks = limits::CALLS_INFLIGHT as u64 + draws.range(20, 120);
    plan.executors.slots = (2 * tasks / executors + 1) as u32;
    let at_ms = draws.range(1_500, plan.duration_ms.max(4_000) - 2_000);
    let job = JobPlan { tasks: tasks as u32, ..job("wide".to_owned(), [5, draws.range(50, 800)]) };
    client(draws, plan).operations.push(planned(at_ms, Operation::Submit { job }));
    Vec::new()
}

/// Jobs with ids that the cluster is about to generate itself.
fn made_ids(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let times: Vec<u64> = (0..draws.range(2, 6)).map(|_| sometime(draws, plan)).collect();
    let operations = &mut client(draws, plan).operations;
    for at_ms in times {
        let entries = draws.range(2, 3);
        let some = |id: &str| job(id.to_owned(), [5, 300]);
        // So that the client knows the end of the log.
        operations.push(planned(at_ms, Operation::Get { key: "k1".to_owned(), stale: false }));
        operations.push(planned(at_ms, Operation::SubmitAhead { entries, job: some("") }));
        for _ in 1..entries {
            operations.push(planned(at_ms, Operation::Submit { job: some("") }));
        }
    }
    Vec::new()
}

/// A job is canceled by force, deleted, and submitted again while its old processes are still ending.
pub(super) fn again(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    plan.executors.slots = plan.executors.slots.max(draws.range(2, 4) as u32);
    if percent(draws, 50) {
        plan.executors.heartbeat_ms = plan.executors.lease_ms[0] / 4;
    }
    if percent(draws, 50) {
        late_calls(draws, plan);
    }
    let mut at_ms = draws.range(1_500, plan.duration_ms.max(6_000) - 4_000);
    let tasks = draws.range(1, 6) as u32;
    let operations = &mut client(draws, plan).operations;
    for _ in 0..draws.range(2, 6) {
        let id = "again".to_owned();
        let stubborn_ppm = *pick(draws, &[0, 1_000_000]);
        let job = JobPlan {
            service: percent(draws, 50),
            tasks,
            stubborn_ppm,
            stop_timeout_ms: 5_000,
            ..job(id.clone(), [5_000, 20_000])
        };
        operations.push(planned(at_ms, Operation::Submit { job }));
        at_ms += *pick(draws, &[0, 20, 100, 500]);
        operations.push(planned(at_ms, Operation::Cancel { id: id.clone(), timeout_ms: 1 }));
        for wait in [20, 20, 50] {
            at_ms += draws.range(0, wait);
            operations.push(planned(at_ms, Operation::DeleteJob { id: id.clone() }));
        }
    }
    Vec::new()
}

/// The same while one master receives messages late. An executor that asks it gets an old desired set, possibly after
/// newer calls.
pub(super) fn overtaken(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    quick(plan);
    again(draws, plan);
    plan.masters.timing_ms = [50, 250, 450, 400, 5_000];
    plan.executors.lease_ms[0] = plan.executors.lease_ms[0].max(4_000);
    least_grace(&mut plan.executors);
    plan.executors.heartbeat_ms = 20;
    plan.network.call_ppm = 400_000;
    plan.network.call_late_ms = 1_500;
    let masters = plan.masters.clocks.len() as u8;
    let to = draws.range(0, u64::from(masters) - 1) as u8;
    let slow = |from| FaultKind::SlowLink { from, to, by_ms: 400 };
    let others = (0..masters).filter(|from| *from != to);
    others.map(|from| Fault { at_ms: 1_000, for_ms: plan.duration_ms, kind: slow(from) }).collect()
}

/// Calls to executors that arrive late, possibly when another master leads.
pub(super) fn late_calls(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    plan.network.call_ppm = *pick(draws, &[100_000, 400_000, 1_000_000]);
    plan.network.call_late_ms = *pick(draws, &[200, 1_500, 6_000]);
    Vec::new()
}

/// An executor is cut off for less than its long lease. Its parked tasks wait longer than allowed, and when it leaves, no master receives
/// that.
fn isolated_executor(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let Some(latest) = plan.duration_ms.checked_sub(limits::PARKED_MS + 2_000) else { return Vec::new() };
    let cut_ms = limits::PARKED_MS + draws.range(500, 4_000);
    let executors = &mut plan.executors;
    executors.lease_ms[0] = draws.range(16_000, 20_000);
    executors.heartbeat_ms = executors.lease_ms[0] / 4;
    executors.slots = executors.slots.max(4);
    least_grace(executors);
    plan.network.call_ppm = 1_000_000;
    plan.network.call_late_ms = *pick(draws, &[100, 1_000]);
    let at_ms = draws.range(2_000.min(latest), latest);
    for number in 0..draws.range(6, 16) {
        let at_ms = at_ms.saturating_sub(draws.range(0, 1_000));
        let job = job(format!("lonely-{number}"), [5, draws.range(100, 3_000)]);
        client(draws, plan).operations.push(planned(at_ms, Operation::Submit { job }));
    }
    let mut faults = Vec::new();
    for executor in 0..plan.executors.clocks.len() as u8 {
        if percent(draws, 60) {
            faults.push(Fault { at_ms, for_ms: cut_ms, kind: FaultKind::CutExecutor { executor } });
        }
        if percent(draws, 20) {
            let at_ms = at_ms + draws.range(0, 1_500);
            faults.push(Fault { at_ms, for_ms: 12_000, kind: FaultKind::AgentShutdown { executor } });
        }
    }
    faults
}

/// Agents that end while they cannot reach any master, for less or more than their lease.
pub(super) fn leaving(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let mut faults = Vec::new();
    for _ in 0..draws.range(2, 5) {
        let executor = executor(draws, plan);
        let at_ms = sometime(draws, plan);
        let before = draws.range(0, 100);
        let for_ms = draws.range(500, 12_000);
        let cut = FaultKind::CutExecutor { executor };
        faults.push(Fault { at_ms: at_ms.saturating_sub(before), for_ms, kind: cut });
        faults.push(Fault { at_ms, for_ms: for_ms + 6_000, kind: FaultKind::AgentShutdown { executor } });
    }
    faults
}

/// Agents whose sessions expire before they stop waiting for an answer.
pub(super) fn short_sessions(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    // The change after the opening of the session must arrive in time if there are no faults.
    let least = limits::SESSION_TTL_MS
        .0
        .max(10 * Pace::of(&plan.network, &plan.disk, &plan.masters.batch_us).round_ms);
    plan.executors.session_ms = draws.range(least, 2 * least);
    Vec::new()
}

/// Masters need snapshots again and again. Each is soon replaced by a newer one, while its chunks arrive late or twice.
pub(super) fn transfers(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    quick(plan);
    plan.masters.timing_ms = [50, 250, 450, 400, 5_000];
    plan.masters.snapshot_entries = *pick(draws, &[1, 3, 10]);
    plan.masters.trailing_entries = 0;
    plan.masters.log.held_bytes = *pick(draws, &[0, 0, 20_000, limits::HELD_BYTES]);
    let masters: Vec<u8> = (0..plan.masters.clocks.len() as u8).collect();
    let most_ms = *pick(draws, &[20, 100, 400]);
    let late = |what| FaultKind::LateKind { from: masters.clone(), what, ppm: 600_000, most_ms };
    let whole = |kind| Fault { at_ms: 500, for_ms: plan.duration_ms, kind };
    let mut faults = vec![
        whole(late(MessageKind::Snapshot)),
        whole(late(MessageKind::SnapshotReply)),
        whole(FaultKind::Duplicate { ppm: 300_000, most_ms: 2 * most_ms }),
    ];
    let crashes = *pick(draws, &[0, 30, 90]);
    let mut at_ms = 1_500;
    while at_ms < plan.duration_ms {
        let master = *pick(draws, &masters);
        let for_ms = draws.range(300, 1_500);
        faults.push(Fault { at_ms, for_ms, kind: FaultKind::Isolate { master, way: Way::Both } });
        at_ms += for_ms;
        // The follower restarts while it receives a snapshot, and answers messages that were sent before.
        if percent(draws, crashes) {
            let after = draws.range(20, 300);
            let for_ms = draws.range(10, 60);
            faults.push(Fault { at_ms: at_ms + after, for_ms, kind: FaultKind::Crash { master } });
        }
        at_ms += draws.range(300, 1_500);
    }
    faults
}

/// Followers have slow disks, and links are slow for a while in which much is written. So older appends arrive while a
/// newer snapshot is being loaded, and are not durable when that is done.
fn overtaken_loads(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    /// A leader considers appends lost after three to four heartbeats. It then takes about this long until a snapshot arrives.
    const SENT_MS: u64 = 300;
    // A single slow link must not cost the leader its position.
    plan.masters.timing_ms = [50, 1_000, 2_000, 3_000, 5_000];
    plan.masters.snapshot_entries = draws.range(2, 8);
    plan.masters.trailing_entries = 0;
    plan.masters.log = LogPlan::default();
    plan.masters.flow.clear();
    plan.network.latency_min_us = 100;
    plan.network.latency_max_us = 500;
    let load_ms = *pick(draws, &[200, 300, 500]);
    plan.disk = DiskPlan { sync_min_us: 500, sync_max_us: 5_000, load_us: load_ms * 1_000 };
    let masters = plan.masters.clocks.len() as u64;
    let mut faults = Vec::new();
    let mut at_ms = 2_000;
    while at_ms < plan.duration_ms && masters > 1 {
        let to = draws.range(0, masters - 1) as u8;
        let by_ms = draws.range(SENT_MS - 100, SENT_MS + load_ms);
        let for_ms = draws.range(60, 140);
        for from in (0..masters as u8).filter(|from| *from != to) {
            faults.push(Fault { at_ms, for_ms, kind: FaultKind::SlowLink { from, to, by_ms } });
        }
        let slow = FaultKind::SlowDisk { master: to, sync_ms: draws.range(400, 1_000) };
        faults.push(Fault { at_ms, for_ms: for_ms + by_ms + 300, kind: slow });
        for client in &mut plan.clients {
            for number in 0..draws.range(4, 12) {
                let key = format!("load-{}", number % 3);
                client.operations.push(planned(at_ms + number, Operation::Put { key }));
            }
        }
        at_ms += for_ms + by_ms + draws.range(1_000, 2_000);
    }
    faults
}

/// Data on a disk is damaged repeatedly, and the background check finds it.
pub(super) fn scrubbed(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    let damageable = Damageable::choose(&mut Rng::new(plan.seed, PART_DAMAGEABLE), plan.masters.clocks.len());
    let Some(master) = damageable.one(draws) else { return Vec::new() };
    if plan.masters.founders > 0 {
        return Vec::new();
    }

    let mut faults = Vec::new();
    let mut at_ms = draws.range(1_000, 3_000);
    for _ in 0..draws.range(3, 10) {
        let rot = FaultKind::Rot { master, snapshot: percent(draws, 40) };
        faults.push(Fault { at_ms, for_ms: 1, kind: rot });
        let after = draws.range(1, 1_500);
        faults.push(Fault { at_ms: at_ms + after, for_ms: 1, kind: FaultKind::Scrub { master } });
        at_ms += draws.range(500, 4_000);
        if at_ms >= plan.duration_ms {
            break;
        }
    }
    faults
}

/// Leaders change quickly, and calls of the old one arrive after those of the new one.
pub(super) fn old_calls(draws: &mut Rng, plan: &mut Plan) -> Vec<Fault> {
    quick(plan);
    plan.masters.timing_ms = [50, 250, 450, 400, 5_000];
    plan.executors.lease_ms[0] = plan.executors.lease_ms[0].max(6_000);
    least_grace(&mut plan.executors);
    plan.executors.heartbeat_ms = 100;
    plan.executors.slots = plan.executors.slots.max(8);
    plan.network.call_ppm = 600_000;
    plan.network.call_late_ms = 2_500;
    let mut faults = Vec::new();
    let mut at_ms = 1_500;
    let mut number = 0;
    while at_ms < plan.duration_ms {
        number += 1;
        let job = JobPlan { tasks: 6, ..job(format!("old-{number}"), [200, draws.range(300, 3_000)]) };
        client(draws, plan).operations.push(planned(at_ms, Operation::Submit { job }));
        let for_ms = draws.range(600, 1_200);
        let cut = FaultKind::IsolateLeader { one_way: false, deaf: false };
        faults.push(Fault { at_ms: at_ms + draws.range(50, 500), for_ms, kind: cut });
        at_ms += draws.range(700, 2_000);
    }
    faults
}
