//! Slow disks and distant masters under the default settings. Other plans stretch their timeouts to fit.

use super::{Stage, stage::READY_MS};
use crate::{
    common::fixtures::HOLDER_LUCK,
    plan::{Action, ActionKind, EtcdStep, FaultKind, JobPlan, Operation},
};
use quorate_core::limits::TRAILING_ENTRIES;

/// Varies which disks are slow, by how much, how evenly and since when; the distance; the load; and how leaders end.
pub(super) fn slow(stage: &mut Stage) {
    // Little happens in a second of such a cluster.
    stage.plan.duration_ms += 20_000.min(4 * stage.plan.duration_ms);
    stage.plan.duration_ms = stage.plan.duration_ms.min(60_000);
    stage.serial_syncs = true;
    // With less, a short restart needs a snapshot, and a failover may have to wait for that.
    stage.plan.masters.trailing_entries = TRAILING_ENTRIES;
    stage.executors(2, 5_000);
    stage.plan.executors.heartbeat_ms = 500;
    stage.plan.clients[0].timeout_ms = 5_000;
    // Masters use TCP.
    stage.plan.network.reorder_ppm = 0;

    let is_distant = stage.percent(30);
    if is_distant {
        let by_ms = stage.pick(&[40, 100, 100]);
        for from in stage.masters() {
            for to in stage.masters().filter(|to| *to != from) {
                stage.throughout(FaultKind::SlowLink { from, to, by_ms });
            }
        }
    }
    if !is_distant || stage.percent(40) {
        slow_disks(stage);
    }

    let job = JobPlan {
        id: "web".into(),
        service: true,
        tasks: 2,
        slots: 1,
        run_ms: [600_000; 2],
        ..JobPlan::default()
    };
    stage.ask(0, READY_MS, Operation::Submit { job });
    let writers = stage.pick(&[0, 1, 4]);
    stage.steady_writes(writers, 1_500);

    for at_ms in stage.times(10_000, 14_000) {
        let kind = ActionKind::LoseLeader { power: stage.percent(50) };
        let for_ms = stage.range(100, 9_000);
        stage.actions.push(Action { at_ms, for_ms, kind });
    }
    lease_holders(stage);
}

/// Clients that renew a lease three times in its TTL, as etcd's do. Each falls silent for a while, often just
/// before a leader is lost: only then does it matter whether its last keep-alive has survived.
fn lease_holders(stage: &mut Stage) {
    for client in stage.clients(4) {
        stage.plan.clients[client].timeout_ms = 5_000;
        let ttl = stage.pick(&[2, 2, 3, 5, 8, 10]);
        let period_ms = u64::from(ttl) * 1_000 / 3;

        let mut moments = Vec::from_iter(stage.actions.iter().map(|action| action.at_ms));
        moments.push(stage.range(0, stage.plan.duration_ms));
        let last_ms = stage.pick(&moments).saturating_sub(stage.range(0, 500));
        let silence = last_ms + 1..last_ms + stage.range(1_000, 25_000);

        let times = (last_ms % period_ms..stage.plan.duration_ms).step_by(period_ms as usize);
        for at_ms in times.filter(|at_ms| *at_ms >= READY_MS && !silence.contains(at_ms)) {
            stage.ask(client, at_ms, Operation::Etcd { step: EtcdStep::KeepAlive, luck: HOLDER_LUCK + ttl });
        }
    }
}

fn slow_disks(stage: &mut Stage) {
    let sync_ms = stage.pick(&[100, 250, 500, 750, 1_000]);
    if stage.percent(50) {
        stage.plan.disk.sync_max_us = sync_ms * 1_000;
        stage.plan.disk.sync_min_us = sync_ms * stage.pick(&[50, 200, 1_000]);
        return;
    }

    let at_ms = stage.range(0, stage.plan.duration_ms / 2);
    let are_all_slow = stage.percent(50);
    for master in stage.masters() {
        if are_all_slow || stage.percent(50) {
            stage.fault(at_ms, stage.plan.duration_ms - at_ms, FaultKind::SlowDisk { master, sync_ms });
        }
    }
}
