//! One follower's disk is full, rotten or slow, just when that matters.

use super::{super::scenes, Stage, stage::READY_MS};
use crate::plan::{FaultKind, LogPlan, Way};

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

/// The leader keeps no entries for a slow follower, so it sends a snapshot that they then overtake.
pub(super) fn overtaken_loads(stage: &mut Stage) {
    stage.clients(3);
    stage.play(scenes::overtaken_loads);
    stage.plan.masters.log.held_bytes = 0;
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
