//! The feature level rises and falls again and again, while clients write.

use super::{Stage, stage::READY_MS};
use crate::plan::{FaultKind, LogPlan, Operation};
use quorate_core::level::{FEATURE_LEVEL, FIRST_LEVEL, SHIPPED_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL};

/// Until then one master has an older program.
const UPGRADED_MS: u64 = 3_000;

pub(super) fn back_and_forth(stage: &mut Stage) {
    stage.plan.masters.programs = vec![FEATURE_LEVEL; stage.masters().len()];
    stage.plan.disk.sync_max_us = stage.pick(&[3_000, 15_000]);
    // Only the way back makes a master cut its log.
    stage.plan.masters.snapshot_entries = stage.in_turn(&[100_000, 50]);
    stage.plan.masters.log = LogPlan::default();
    stage.steady_writes(1, 100);
    last_upgrade(stage);

    let mut times = stage.times(400, 1_200);
    times.retain(|at_ms| *at_ms > UPGRADED_MS);
    // The level is held at the end, when all logs must have left the higher one.
    times.truncate(times.len().saturating_sub(1) | 1);

    // A collection leaves messages in a feed, which a downgrade below the level of feeds must delete.
    let lowest = stage.in_turn(&[TICKS_LEVEL, TIMESTAMPS_LEVEL, TICKS_LEVEL]);
    if lowest < TICKS_LEVEL {
        stage.ask(0, READY_MS, Operation::CreateCollection { name: "levels".to_owned() });
    }

    let writers = stage.clients(4);
    for (round, at_ms) in times.into_iter().enumerate() {
        let most = if round % 2 == 0 { stage.pick(&[SHIPPED_LEVEL, SHIPPED_LEVEL - 1, lowest]) } else { 0 };
        stage.ask(0, at_ms, Operation::HoldLevel { most });

        for writer in writers.clone() {
            for _ in 0..6 {
                stage.ask(writer, at_ms - 3, Operation::Put { key: format!("level-{writer}") });
            }
        }
    }
}

/// The master with the older program is down while leaders change, so these have never heard its level.
fn last_upgrade(stage: &mut Stage) {
    let master = stage.master();
    stage.plan.masters.programs[usize::from(master)] = stage.in_turn(&[FIRST_LEVEL, SHIPPED_LEVEL]);

    stage.fault(READY_MS, 1_000, FaultKind::Crash { master });
    stage.ask(0, READY_MS + 600, Operation::TransferLeader { to: None });
    stage.fault(UPGRADED_MS, 50, FaultKind::NewProgram { master, level: FEATURE_LEVEL });
}
