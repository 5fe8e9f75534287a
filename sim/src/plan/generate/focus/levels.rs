//! The feature level rises and falls again and again, while clients write.

use super::{Stage, stage::READY_MS};
use crate::plan::{FaultKind, Operation};
use quorate_core::level::{FEATURE_LEVEL, SHIPPED_LEVEL};

/// Until then one master has an older program.
const UPGRADED_MS: u64 = 3_000;

pub(super) fn back_and_forth(stage: &mut Stage) {
    stage.plan.masters.programs = vec![FEATURE_LEVEL; stage.masters().len()];
    stage.plan.disk.sync_max_us = stage.pick(&[3_000, 15_000]);
    // Only the way back makes a master cut its log.
    stage.plan.masters.snapshot_entries = stage.in_turn(&[100_000, 50]);
    last_upgrade(stage);

    let writers = stage.clients(4);
    let mut is_held = false;
    for at_ms in stage.times(400, 1_200).into_iter().map(|at_ms| at_ms + UPGRADED_MS) {
        is_held = !is_held;
        let most = if is_held { stage.pick(&[SHIPPED_LEVEL, SHIPPED_LEVEL - 1, 4, 1]) } else { 0 };
        stage.ask(0, at_ms, Operation::HoldLevel { most });

        for writer in writers.clone() {
            for _ in 0..6 {
                stage.ask(writer, at_ms - 3, Operation::Put { key: format!("level-{writer}") });
            }
        }
    }

    // The last rounds were shifted beyond the end.
    let ends_ms = stage.plan.duration_ms;
    stage.plan.clients[0].operations.retain(|planned| planned.at_ms < ends_ms);
    for writer in writers {
        stage.plan.clients[writer].operations.retain(|planned| planned.at_ms < ends_ms);
    }
}

/// The master with the older program is down while leaders change, so these have never heard its level.
fn last_upgrade(stage: &mut Stage) {
    let master = stage.master();
    stage.plan.masters.programs[usize::from(master)] = SHIPPED_LEVEL;

    stage.fault(READY_MS, 1_000, FaultKind::Crash { master });
    stage.ask(0, READY_MS + 600, Operation::TransferLeader { to: None });
    stage.fault(UPGRADED_MS, 50, FaultKind::NewProgram { master, level: FEATURE_LEVEL });
}
