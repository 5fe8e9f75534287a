//! A hundred short faults of a few kinds in one run. What each of them leaks adds up, until a window, a queue or a table is full.

use super::{
    super::{client_scenes, scenes},
    Stage,
    stage::READY_MS,
};
use crate::plan::{
    DiskPlan, Expectation, FaultKind, FlowPlan, JobPlan, MessageKind, Operation, RareRequest, Way,
};

/// Generates a fault of one machine.
type Strike = fn(&mut Stage, u8) -> FaultKind;

/// Some of these kinds, and at least two: a run with all of them would have few of each.
fn some_kinds(stage: &mut Stage, all: &[Strike]) -> Vec<Strike> {
    let mut kinds = vec![stage.pick(all), stage.pick(all)];
    for kind in all {
        if stage.percent(30) {
            kinds.push(*kind);
        }
    }
    kinds
}

/// Windows that a few lost messages fill.
fn small_windows(stage: &mut Stage) {
    let flow = FlowPlan {
        uncommitted_bytes: stage.pick(&[300, 2_000]),
        inflight_messages: stage.pick(&[2, 5]),
        inflight_bytes: stage.pick(&[400, 5_000]),
        append_entries: stage.pick(&[2, 7, 100]),
        ..FlowPlan::default()
    };
    stage.plan.masters.flow = vec![flow; stage.masters().len()];
}

/// One leader stays, and its followers fail in turn. A new term would reset all that it keeps for them.
pub(super) fn followers(stage: &mut Stage) {
    const STRIKES: [Strike; 7] = [
        |_, master| FaultKind::Crash { master },
        |_, master| FaultKind::PowerLoss { master },
        |_, master| FaultKind::Pause { master },
        |_, master| FaultKind::ResetPeers { master },
        |_, master| FaultKind::StallDisk { master },
        |stage, master| FaultKind::Isolate { master, way: stage.pick(&[Way::Both, Way::In, Way::Out]) },
        |_, master| FaultKind::Filter { from: vec![master], to: Vec::new(), what: MessageKind::AppendReply },
    ];

    small_windows(stage);
    stage.steady_writes(3, 60);
    stage.ask(0, READY_MS - 200, Operation::TransferLeader { to: Some(0) });

    let kinds = some_kinds(stage, &STRIKES);
    for at_ms in stage.times(150, 300) {
        let master = stage.other_master(0);
        let for_ms = stage.range(10, 220);
        let kind = stage.pick(&kinds)(stage, master);
        stage.fault(at_ms, for_ms, kind);
    }
}

/// Leaders follow each other closely, with entries that they could not commit, while messages of old terms still arrive.
pub(super) fn terms(stage: &mut Stage) {
    use MessageKind::{Append, AppendReply, Vote, VoteReply};
    const STRIKES: [Strike; 4] = [
        |_, _| FaultKind::IsolateLeader { one_way: false, deaf: false },
        |_, _| FaultKind::IsolateLeader { one_way: true, deaf: false },
        |_, _| FaultKind::IsolateLeader { one_way: false, deaf: true },
        |_, master| FaultKind::PowerLoss { master },
    ];

    stage.plan.masters.timing_ms = [25, 100, 130, 400, 2_000];
    stage.plan.disk = DiskPlan { sync_min_us: 500, sync_max_us: stage.pick(&[2_000, 20_000]), load_us: 0 };
    if stage.in_turn(&[true, false]) {
        small_windows(stage);
    }
    stage.plan.clients[0].timeout_ms = 150;
    stage.steady_writes(4, 100);

    for what in [Append, AppendReply, Vote, VoteReply] {
        let from = stage.masters().collect();
        let ppm = if matches!(what, Vote | VoteReply) { 300_000 } else { 100_000 };
        stage.throughout(FaultKind::LateKind { from, what, ppm, most_ms: 500 });
    }
    stage.throughout(FaultKind::Duplicate { ppm: 100_000, most_ms: 600 });

    for at_ms in stage.times(200, 500) {
        let master = stage.master();
        let for_ms = stage.range(100, 350);
        let kind = stage.pick(&STRIKES)(stage, master);
        stage.fault(at_ms, for_ms, kind);
    }
}

/// One leader stands still again and again, but never for long enough to fall. All leases must outlast the sum of these pauses. At
/// the end, its disk hangs.
pub(super) fn stalls(stage: &mut Stage) {
    const HANGS_MS: u64 = 2_500;

    stage.plan.masters.timing_ms = [50, 1_200, 1_500, 800, 5_000];
    stage.executors(3, 2_500);
    stage.ask(0, 2 * READY_MS, Operation::TransferLeader { to: Some(0) });

    let job = JobPlan {
        id: "stays".into(),
        service: true,
        tasks: 3,
        slots: 1,
        run_ms: [600_000; 2],
        ..JobPlan::default()
    };
    stage.ask(0, 2 * READY_MS, Operation::Submit { job });

    let hangs_at_ms = stage.plan.duration_ms.saturating_sub(HANGS_MS);
    for at_ms in (3 * READY_MS..hangs_at_ms / 2 + 2 * READY_MS).step_by(900) {
        let for_ms = stage.range(400, 750);
        stage.fault(at_ms, for_ms, FaultKind::Pause { master: 0 });
    }
    for at_ms in stage.times(3_000, 5_000) {
        let executor = stage.executor();
        stage.fault(at_ms + 2 * READY_MS, 3_000, FaultKind::CutExecutor { executor });
    }

    stage.fault(hangs_at_ms, HANGS_MS, FaultKind::StallDisk { master: 0 });
    stage.ask(0, hangs_at_ms + 1, Operation::Put { key: "hangs".into() });
}

/// Executors fail and come back all the time, while jobs come and go.
pub(super) fn executors(stage: &mut Stage) {
    const STRIKES: [Strike; 10] = [
        |_, executor| FaultKind::AgentCrash { executor },
        |_, executor| FaultKind::AgentShutdown { executor },
        |_, executor| FaultKind::AgentPause { executor },
        |_, executor| FaultKind::MachineFreeze { executor },
        |_, executor| FaultKind::CutExecutor { executor },
        |stage, executor| FaultKind::CutExecutorOneWay { executor, deaf: stage.percent(70) },
        |_, executor| FaultKind::HeartbeatLoss { executor, ppm: 700_000 },
        |_, executor| FaultKind::LateOrders { executor, ppm: 700_000, most_ms: 400 },
        |_, executor| FaultKind::LateReports { executor, ppm: 700_000, most_ms: 1_000 },
        |_, executor| FaultKind::RepeatReports { executor, ppm: 700_000, most_ms: 1_500 },
    ];

    let lease_ms = stage.range(500, 900);
    stage.executors(3, lease_ms);
    let last_ms = stage.plan.duration_ms.saturating_sub(lease_ms + 60);
    stage.plan.network.call_ppm = 400_000;
    stage.plan.network.call_late_ms = stage.pick(&[100, 1_200]);
    stage.some_failovers();

    for (number, at_ms) in stage.times(200, 800).into_iter().enumerate() {
        let id = format!("short-{number}");
        let job = JobPlan {
            id: id.clone(),
            tasks: stage.range(1, 4) as u32,
            slots: 1,
            run_ms: [20, stage.pick(&[300, 2_000])],
            fail_ppm: stage.pick(&[0, 300_000]),
            stubborn_ppm: 500_000,
            max_failures: 3,
            stop_timeout_ms: 600,
            ..JobPlan::default()
        };
        stage.ask(0, at_ms, Operation::Submit { job });

        if stage.percent(30) {
            let later_ms = stage.range(0, 200);
            let timeout_ms = stage.pick(&[1, 300]);
            stage.ask(0, at_ms + later_ms, Operation::Cancel { id, timeout_ms });
        }
    }
    stage.play(scenes::again);

    let kinds = some_kinds(stage, &STRIKES);
    for at_ms in stage.times(150, 500) {
        let executor = stage.executor();
        let for_ms = stage.range(20, 2 * lease_ms);
        let kind = stage.pick(&kinds)(stage, executor);
        if at_ms + for_ms < last_ms {
            stage.fault(at_ms, for_ms, kind);
        }
    }

    // Whichever kinds were drawn, all lose their leases in the end, and must come back by themselves.
    for executor in 0..3 {
        stage.fault(last_ms, lease_ms + 50, FaultKind::CutExecutor { executor });
    }
}

/// Clients lose answers, connections and sessions, and repeat their changes at leaders that know of them only from a snapshot.
pub(super) fn clients(stage: &mut Stage) {
    const STRIKES: [Strike; 5] = [
        |stage, client| FaultKind::CutClientOneWay { client, deaf: stage.percent(80) },
        |_, client| FaultKind::LateAnswers { client, by_ms: 400 },
        |_, client| FaultKind::DoubleRequests { client, ppm: 900_000 },
        |_, client| FaultKind::Disconnect { client, period_ms: 20 },
        |_, client| FaultKind::ClientStall { client },
    ];

    stage.plan.masters.snapshot_entries = stage.pick(&[5, 20]);
    stage.plan.masters.trailing_entries = 0;
    let clients = stage.clients(4);
    for client in clients.clone() {
        stage.plan.clients[client].session_ttl_ms = stage.pick(&[1_000, 1_500, 3_600_000]);
        stage.plan.clients[client].hoards = client == clients.start;

        for at_ms in stage.times(1, 200) {
            let operation = repeatable(stage);
            stage.ask(client, at_ms, operation);
        }
    }
    for scene in [scenes::wrong, scenes::edges, scenes::pages, scenes::looks, client_scenes::unanswered] {
        stage.play(scene);
    }
    stage.rare_requests(&[RareRequest::ReadMaster, RareRequest::StaleAlarm], 500);

    for at_ms in stage.times(100, 400) {
        let client = stage.range(clients.start as u64, clients.end as u64 - 1) as u8;
        let for_ms = stage.pick(&[50, 200, 400, 1_600]);
        let kind = stage.pick(&STRIKES)(stage, client);
        stage.fault(at_ms, for_ms, kind);
    }
    for at_ms in stage.times(700, 2_000) {
        let master = stage.master();
        let for_ms = stage.range(20, 500);
        stage.fault(at_ms, for_ms, FaultKind::Crash { master });
    }
}

/// A request that would show if it were carried out twice, or one that keeps or ends a session.
fn repeatable(stage: &mut Stage) -> Operation {
    let key = format!("once-{}", stage.range(0, 2));
    match stage.range(0, 19) {
        0..7 => Operation::Put { key },
        7..11 => Operation::CompareAndSet { key, expect: Expectation::LastRevision },
        11 => Operation::Delete { key },
        12..14 => Operation::Get { key, stale: false },
        14..17 => Operation::AllocateTimestamps { count: 1 },
        17 => Operation::AllocateIds { count: 3 },
        _ if stage.percent(80) => Operation::KeepSession {},
        _ => Operation::CloseSession {},
    }
}
