//! What must not happen twice: a batch of puts that the network repeats, and a timestamp after a restore.

use super::{Stage, stage::READY_MS};
use crate::plan::{EtcdStep, FaultKind, Operation, RecoveryPlan};

pub(super) fn batches(stage: &mut Stage) {
    stage.throughout(FaultKind::Duplicate { ppm: 200_000, most_ms: 50 });

    for client in stage.clients(3) {
        for at_ms in stage.times(100, 600) {
            let step = stage.pick(&[EtcdStep::AddMany, EtcdStep::AddMany, EtcdStep::Grant]);
            // With such luck the puts travel as a batch, and half of the batches have two leases.
            let luck = stage.luck() / 4 * 4;
            stage.ask(client, at_ms, Operation::Etcd { step, luck });
        }
    }

    // Clients stay with a former leader, which forwards.
    for at_ms in stage.times(500, 1_500) {
        stage.ask(0, at_ms, Operation::TransferLeader { to: None });
    }
}

/// Clocks that were a minute ahead are corrected. The cluster is later restored from a master that has missed the last timestamps.
pub(super) fn timestamps(stage: &mut Stage) {
    const CORRECTED_MS: u64 = READY_MS + 500;
    let end_ms = stage.plan.duration_ms;

    for master in stage.masters() {
        let clock = &mut stage.plan.masters.clocks[usize::from(master)];
        clock.drift_ppb = 0;
        clock.wall_error_ms = 0;
        stage.fault(0, CORRECTED_MS, FaultKind::WallStep { master, by_ms: 60_000 });
    }
    stage.ask(0, CORRECTED_MS + 500, Operation::TransferLeader { to: None });

    let client = stage.clients(1).start;
    for at_ms in stage.times(20, 100) {
        stage.ask(client, at_ms, Operation::AllocateTimestamps { count: 1 });
    }

    let master = stage.master();
    stage.plan.masters.snapshot_entries = 20;
    stage.steady_writes(1, 40);
    stage.fault(end_ms / 2, end_ms, FaultKind::Crash { master });

    // So a request is under way at the restore.
    for other in stage.masters().filter(|other| *other != master) {
        stage.fault(end_ms.saturating_sub(250), end_ms, FaultKind::Crash { master: other });
    }
    stage.plan.recovery = Some(RecoveryPlan { master, snapshot: true });
}
