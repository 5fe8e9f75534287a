//! The subjects of the stack level in which the masters keep their files in an etcd.

use super::{Stage, stage::READY_MS};
use crate::plan::{
    Action, ActionKind,
    EtcdTrouble::{self, FollowerHangs, LeaderHangs, Outage, Restore, Slow, TokensEnd},
    FaultKind, JobPlan, Operation,
};

/// Longer than a lease in the etcd, in milliseconds.
const LONG_MS: u64 = 11_000;

fn trouble(stage: &mut Stage, at_ms: u64, for_ms: u64, trouble: EtcdTrouble) {
    let kind = ActionKind::Metastore { trouble, luck: stage.luck() };
    stage.actions.push(Action { at_ms, for_ms, kind });
}

/// Writes and jobs, with the default leases.
pub(super) fn workload(stage: &mut Stage) {
    stage.executors(2, 5_000);
    stage.plan.executors.heartbeat_ms = 1_000;
    // A master that was killed waits for its own lease.
    stage.plan.settle_ms += 3 * LONG_MS;

    // Few writes are as hard as many: one may be the first for all masters to meet a trouble.
    let gap_ms = stage.pick(&[150, 1_500]);
    stage.steady_writes(1, gap_ms);

    for (number, at_ms) in stage.times(2_000, 6_000).into_iter().enumerate() {
        let job = JobPlan {
            id: format!("job-{number}"),
            tasks: 2,
            slots: 1,
            run_ms: [2_000, 6_000],
            ..JobPlan::default()
        };
        stage.ask(0, at_ms, Operation::Submit { job });
    }
}

/// One trouble after the other, none of which takes a majority away.
pub(super) fn troubles(stage: &mut Stage) {
    let mut at_ms = READY_MS + stage.range(0, 1_000);

    while at_ms < stage.plan.duration_ms {
        let kind = stage.pick(&[FollowerHangs, LeaderHangs, LeaderHangs, Slow, TokensEnd]);
        let for_ms = if kind == TokensEnd { 1 } else { stage.range(3_000, 6_000) };
        trouble(stage, at_ms, for_ms, kind);
        at_ms += for_ms + stage.range(1_000, 2_000);
    }

    if stage.masters().len() > 1 && stage.percent(50) {
        crash(stage);
    }
}

/// The etcd is away, at times for longer than its leases, and a master is killed.
pub(super) fn outages(stage: &mut Stage) {
    for at_ms in stage.times(3_000, 2 * LONG_MS) {
        let kind = stage.pick(&[Outage, Restore]);
        let for_ms = stage.pick(&[500, 3_000, LONG_MS]);
        trouble(stage, at_ms, for_ms, kind);
    }
    crash(stage);
}

fn crash(stage: &mut Stage) {
    let master = stage.master();
    let at_ms = READY_MS + stage.range(0, stage.plan.duration_ms);
    stage.fault(at_ms, 100, FaultKind::Crash { master });
}
