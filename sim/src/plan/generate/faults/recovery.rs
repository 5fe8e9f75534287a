//! A cluster permanently loses its quorum when the faults end, and is recovered from one master.

use crate::plan::{
    FaultKind::*,
    Operation, RecoveryPlan,
    generate::{
        Draft,
        draft::{READY_MS, put},
        workloads::submitted_jobs::batch,
    },
};

pub(crate) fn recovery(draft: &mut Draft) {
    let master = draft.master();
    let snapshot = draft.percent(45);
    draft.plan.recovery = Some(RecoveryPlan { master, snapshot });

    // The first ids are allocated just before the end, so a snapshot hardly knows of them.
    let client = draft.client();
    if draft.percent(45) {
        orphans(draft, client);
    } else if snapshot {
        // Otherwise there may be no snapshot to restore, and the client may not find the leader in time.
        draft.plan.masters.snapshot_entries = draft.plan.masters.snapshot_entries.min(30);
        (0..30).for_each(|_| draft.ask(client, draft.before_end(2_500), put("before-recovery")));
    }
    draft.ask(client, draft.before_end(draft.pick(&[40, 100, 200])), Operation::AllocateIds { count: 3 });
}

/// Executors with long leases are cut off permanently, and continue tasks that the new cluster gives to others.
fn orphans(draft: &mut Draft, client: u8) {
    draft.add_executors(3);
    draft.set_lease(draft.range(9_000, 20_000));
    // What they registered with is in every snapshot by then.
    draft.plan.masters.snapshot_entries = draft.pick(&[5, 20, 50]);

    let tasks = (u32::from(draft.executors().end) * draft.plan.executors.slots + 2).min(8);
    let job = batch("orphan", tasks, draft.pick(&[[20_000, 40_000], [20_000, 40_000], [500, 30_000]]));
    draft.ask(client, draft.before_end(draft.range(800, 3_000)), Operation::Submit { job });
    (0..40)
        .for_each(|number| draft.ask(client, draft.before_end(700), put(format!("orphan-{}", number % 3))));

    for executor in draft.executors() {
        if !draft.repaired().executors.contains(&executor) {
            draft.fault(draft.before_end(draft.range(10, 400)), 1_000, CutExecutor { executor });
        }
    }
}

/// Clocks that were a minute ahead are corrected. The master that survives has missed the last timestamps.
pub(crate) fn lost_timestamps(draft: &mut Draft) {
    const CORRECTED_MS: u64 = READY_MS + 500;
    let (survivor, end_ms) = (draft.master(), draft.plan.duration_ms);
    draft.plan.recovery = Some(RecoveryPlan { master: survivor, snapshot: draft.percent(85) });

    for master in draft.masters() {
        let clock = &mut draft.plan.masters.clocks[usize::from(master)];
        (clock.drift_ppb, clock.wall_error_ms) = (0, 0);
        draft.fault(0, CORRECTED_MS, WallStep { master, by_ms: 60_000 });

        // The others end while a request is on its way.
        draft.fault(
            if master == survivor { end_ms / 2 } else { draft.before_end(250) },
            end_ms,
            Crash { master },
        );
    }
    // Each new leader begins beyond the timestamps of the last.
    for at_ms in [CORRECTED_MS + 500, end_ms * 5 / 8, end_ms * 3 / 4] {
        draft.transfer(at_ms, None);
    }

    draft.plan.masters.snapshot_entries = 20;
    draft.steady_writes(1, 40);
    let client = draft.client();
    draft.keep_asking(client, 60, |_| Operation::AllocateTimestamps { count: 1 });
}
