//! One follower's disk is full, rotten or slow, just when that matters.

use super::{Stage, stage::READY_MS};
use crate::plan::{DiskPlan, FaultKind, LogPlan, Operation, Way};

/// The master whose log rots. The others work at the end.
const VICTIM: u8 = 2;

/// A scrub finds damage, and no snapshot is due that would replace it anyway.
pub(super) fn rotten_log(stage: &mut Stage) {
    if let Some(core) = &mut stage.plan.core {
        core.masters = (0..VICTIM).collect();
    }

    stage.plan.masters.snapshot_entries = 100_000;
    stage.plan.masters.log = LogPlan::default();
    stage.steady_writes(1, 200);

    // The pauses are longer than a master may take to mend its files.
    for at_ms in (2 * READY_MS..stage.plan.duration_ms).step_by(7_000) {
        stage.fault(at_ms, 1, FaultKind::Rot { master: VICTIM, snapshot: false });
        stage.fault(at_ms + 20, 1, FaultKind::Scrub { master: VICTIM });
    }
}

/// Appends are so late that the leader sends a snapshot. They arrive while that is loaded, and are not durable when it is done.
pub(super) fn overtaken_loads(stage: &mut Stage) {
    stage.plan.masters.timing_ms = [50, 1_000, 2_000, 3_000, 5_000];
    stage.plan.masters.snapshot_entries = 5;
    stage.plan.masters.trailing_entries = 0;
    stage.plan.masters.log = LogPlan { held_bytes: 0, ..LogPlan::default() };
    stage.plan.disk = DiskPlan { sync_min_us: 200, sync_max_us: 1_000, load_us: 400_000 };
    stage.plan.clients[0].timeout_ms = 20;

    for at_ms in stage.times(1_500, 2_000) {
        let to = stage.master();
        let by_ms = stage.range(300, 600);
        for from in stage.masters().filter(|from| *from != to) {
            stage.fault(at_ms, 60, FaultKind::SlowLink { from, to, by_ms });
        }
        let master = stage.other_master(to);
        stage.fault(at_ms, 60, FaultKind::CutClients { master });
        stage.fault(at_ms + by_ms - 10, 400, FaultKind::SlowDisk { master: to, sync_ms: 500 });

        for _ in 0..7 {
            stage.ask(0, at_ms + 1, Operation::Put { key: "overtakes".into() });
        }
    }
}

/// A follower misses an election. It saves the new leader's snapshot, and loses power before the new term is in its log.
pub(super) fn snapshot_before_term(stage: &mut Stage) {
    stage.plan.masters.snapshot_entries = 5;
    stage.plan.masters.trailing_entries = 0;
    stage.plan.masters.log.held_bytes = 0;
    stage.steady_writes(2, 80);

    for at_ms in stage.times(2_400, 2_800) {
        let master = stage.master();
        stage.fault(at_ms, 1_500, FaultKind::Isolate { master, way: Way::Both });
        stage.ask(0, at_ms + 600, Operation::TransferLeader { to: None });
        stage.fault(at_ms + 1_400, 500, FaultKind::SlowDisk { master, sync_ms: 2_000 });
        stage.fault(at_ms + 1_900, 100, FaultKind::PowerLoss { master });
    }
}

/// A follower falls behind, and its disk fills before the snapshot arrives.
pub(super) fn no_room_for_snapshots(stage: &mut Stage) {
    stage.plan.masters.snapshot_entries = stage.plan.masters.snapshot_entries.min(5);
    stage.plan.masters.trailing_entries = 0;
    stage.plan.masters.log.held_bytes = 0;

    for at_ms in stage.times(3_000, 5_000) {
        let master = stage.master();
        stage.fault(at_ms, 700, FaultKind::Isolate { master, way: Way::In });
        stage.fault(at_ms + 600, 500, FaultKind::FullDisk { master });
    }
}
