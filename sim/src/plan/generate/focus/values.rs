//! Values that are in files, and disks that are slow to give them back, or have lost them.

use super::{Stage, neighbours};
use crate::plan::{Action, ActionKind, Expectation, FaultKind, Operation, RareRequest};

/// Clients compare the values of many keys at the same moments, so that several entries in a row need files.
pub(super) fn comparisons(stage: &mut Stage) {
    stage.has_value_files = true;
    stage.plan.masters.snapshot_entries = 20;
    let all = Vec::from_iter(stage.masters());
    if let Some(core) = &mut stage.plan.core {
        core.masters = all;
    }

    let clients = stage.clients(3);
    for at_ms in stage.times(20, 200) {
        for client in clients.clone() {
            let key = format!("cold-{}", stage.range(0, 15));
            let expect = Expectation::LastValue;
            let operation = if stage.percent(40) {
                Operation::Put { key }
            } else {
                Operation::CompareAndSet { key, expect }
            };
            stage.ask(client, at_ms, operation);
        }
    }
}

pub(super) fn hanging_reads(stage: &mut Stage) {
    for at_ms in stage.times(2_200, 3_000) {
        stage.actions.push(Action { at_ms, for_ms: 2_000, kind: ActionKind::HangReads });
    }
}

/// Reads end after compactions, new leaders and snapshots.
pub(super) fn slow_reads(stage: &mut Stage) {
    neighbours::keys(stage);
    stage.rare_requests(&[RareRequest::Defragment], 500);
    stage.some_failovers();
    stage.throughout(FaultKind::Reorder { ppm: 50_000, most_ms: 30 });

    for at_ms in stage.times(300, 1_500) {
        let kind = ActionKind::SlowReads { master: stage.master(), most_ms: stage.pick(&[10, 100, 1_000]) };
        stage.actions.push(Action { at_ms, for_ms: 1_000, kind });
    }
}

pub(super) fn decay(stage: &mut Stage) {
    for at_ms in stage.times(1_000, 4_000) {
        let kind = ActionKind::Defragment { client: 0, master: stage.master() };
        stage.actions.push(Action { at_ms, for_ms: 0, kind });
    }

    for at_ms in stage.times(500, 1_500) {
        let kind = ActionKind::Decay { master: stage.master(), luck: stage.luck() };
        let for_ms = stage.pick(&[15, 50, 600]);
        stage.actions.push(Action { at_ms, for_ms, kind });
    }
}
