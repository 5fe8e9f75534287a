//! Slow disks, distant masters and a troubled etcd under the default settings. Other plans stretch their timeouts to fit.

use crate::{
    common::fixtures::HOLDER_LUCK,
    plan::{
        ActionKind, EtcdStep,
        EtcdTrouble::{FollowerHangs, LeaderHangs, Outage, Restore, Slow, TokensEnd},
        FaultKind, Operation,
        generate::{
            Draft,
            draft::{OPERATOR, READY_MS},
            workloads::submitted_jobs::{batch, service},
        },
    },
};
use quorate_core::limits::TRAILING_ENTRIES;

/// Varies which disks are slow, by how much, how evenly and since when; the distance; the load; and how leaders end.
pub(crate) fn slow_hardware(draft: &mut Draft) {
    // Little happens in a second of such a cluster.
    draft.plan.duration_ms = (draft.plan.duration_ms + 20_000.min(4 * draft.plan.duration_ms)).min(60_000);
    draft.setting_changes.push(|settings| settings.serial_syncs = true);
    // With less, a short restart needs a snapshot, and a failover may have to wait for that.
    draft.plan.masters.trailing_entries = TRAILING_ENTRIES;
    default_leases(draft, 500);
    draft.new_client.timeout_ms = 5_000;
    draft.client_plan(OPERATOR).timeout_ms = 5_000;

    let is_distant = draft.percent(30);
    if is_distant {
        let by_ms = draft.pick(&[40, 100, 100]);
        for from in draft.masters() {
            draft
                .masters_except(&[from])
                .into_iter()
                .for_each(|to| draft.throughout(FaultKind::SlowLink { from, to, by_ms }));
        }
    }
    if !is_distant || draft.percent(40) {
        slow_disks(draft);
    }

    draft.ask(OPERATOR, READY_MS, service("web", 2));
    draft.steady_writes(draft.pick(&[0, 1, 4]), 1_500);
    for at_ms in draft.times(10_000, 14_000) {
        draft.act(at_ms, draft.range(100, 9_000), ActionKind::LoseLeader { power: draft.percent(50) });
    }
    lease_holders(draft);
}

fn default_leases(draft: &mut Draft, heartbeat_ms: u64) {
    draft.keeps_timeouts = true;
    draft.set_lease(5_000);
    draft.plan.executors.heartbeat_ms = heartbeat_ms;
}

fn slow_disks(draft: &mut Draft) {
    let sync_ms = draft.pick(&[100, 250, 500, 750, 1_000, 1_000]);
    if draft.percent(50) {
        return draft.set_syncs(sync_ms * draft.pick(&[50, 200, 1_000]), sync_ms * 1_000);
    }

    let at_ms = draft.range(0, draft.plan.duration_ms / 2);
    for master in draft.subset(&draft.masters_except(&[]), draft.pick(&[30, 100])) {
        draft.fault(at_ms, draft.before_end(at_ms), FaultKind::SlowDisk { master, sync_ms });
    }
}

/// Clients that renew a lease three times in its TTL, as etcd's do. Each falls silent for a while, often just before a
/// leader is lost: only then does it matter whether its last keep-alive has survived.
fn lease_holders(draft: &mut Draft) {
    for client in draft.clients(4) {
        let ttl = draft.pick(&[2, 2, 3, 5, 8, 10]);
        let period_ms = u64::from(ttl) * 1_000 / 3;

        let moments =
            Vec::from_iter(draft.actions.iter().map(|action| action.at_ms).chain([draft.sometime()]));
        let last_ms = draft.pick(&moments).saturating_sub(draft.range(0, 500));
        let silence = last_ms + 1..last_ms + draft.range(1_000, 25_000);

        let times = (last_ms % period_ms..draft.plan.duration_ms).step_by(period_ms as usize);
        for at_ms in times.filter(|at_ms| *at_ms >= READY_MS && !silence.contains(at_ms)) {
            draft.ask(client, at_ms, Operation::Etcd { step: EtcdStep::KeepAlive, luck: HOLDER_LUCK + ttl });
        }
    }
}

/// On the stack level, the masters keep their files in an etcd. That has one trouble after the other, none of which takes
/// its quorum away. Or it is away, at times for longer than its leases.
pub(crate) fn metastore(draft: &mut Draft) {
    /// Longer than a lease in the etcd, in milliseconds.
    const LONG_MS: u64 = 11_000;

    default_leases(draft, 1_000);
    // A master that was killed waits for its own lease.
    draft.plan.settle_ms += 3 * LONG_MS;
    // Few writes are as hard as many: one may be the first for all masters to meet a trouble.
    draft.steady_writes(1, draft.pick(&[150, 1_500]));
    for at_ms in draft.times(2_000, 6_000) {
        draft.ask(
            OPERATOR,
            at_ms,
            Operation::Submit { job: batch(format!("job-{at_ms}"), 2, [2_000, 6_000]) },
        );
    }

    let has_outages = draft.percent(33);
    let mut at_ms = READY_MS + draft.range(0, 1_000);
    while at_ms < draft.plan.duration_ms {
        let (trouble, for_ms, pause_ms) = if has_outages {
            (draft.pick(&[Outage, Restore]), draft.pick(&[500, 3_000, LONG_MS]), LONG_MS)
        } else {
            let trouble = draft.pick(&[FollowerHangs, LeaderHangs, LeaderHangs, Slow, TokensEnd]);
            (trouble, if trouble == TokensEnd { 1 } else { draft.range(3_000, 6_000) }, 2_000)
        };
        draft.act(at_ms, for_ms, ActionKind::Metastore { trouble, luck: draft.luck() });
        at_ms += for_ms + draft.range(1_000, pause_ms);
    }

    if has_outages || draft.masters().len() > 1 && draft.percent(50) {
        draft.fault(draft.sometime(), 100, FaultKind::Crash { master: draft.master() });
    }
}
