//! Executors that fail, leave, are drained, or hear of their work too late.

use super::LEADER_CUT_OFF;
use crate::plan::{
    ActionKind,
    FaultKind::*,
    Look, Operation,
    generate::{
        Draft,
        draft::{MOVING, OPEN},
        workloads::submitted_jobs::batch,
    },
};
use quorate_core::{level::FIRST_LEVEL, limits::PARKED_MS};

/// Now and then an executor restarts or is cut off, for less or more than its lease.
pub(crate) fn failures(draft: &mut Draft) {
    let gap_ms = draft.pick(&[700, 2_000, 2_000]);

    for at_ms in draft.times(gap_ms, 4 * gap_ms) {
        let executor = draft.executor();
        let for_ms = draft.pick(&[30, draft.range(100, 2 * draft.lost_after_ms())]);
        draft.fault(
            at_ms,
            for_ms,
            if draft.percent(55) { AgentCrash { executor } } else { CutExecutor { executor } },
        );
    }

    // All lose their leases in the end, and must come back by themselves.
    if draft.percent(15) {
        let for_ms = draft.plan.executors.lease_ms[0] + 50;
        draft.executors().for_each(|executor| {
            draft.fault(draft.before_end(for_ms + 10), for_ms, CutExecutor { executor });
        });
    }
}

/// Executors with a durable identity end in every way, and return before or after the end of their short leases.
pub(crate) fn restarts(draft: &mut Draft) {
    draft.give_identities();
    if draft.percent(70) {
        draft.set_lease(draft.range(600, 1_200));
    }

    let gap_ms = draft.pick(&[400, 1_200, 2_500]);
    for at_ms in draft.times(gap_ms, 3 * gap_ms) {
        let executor = draft.executor();
        let for_ms = draft.pick(&[50, 300, draft.range(100, 3 * draft.lost_after_ms())]);

        match draft.range(0, 9) {
            0..2 => draft.act(at_ms, for_ms, ActionKind::RestartExecutor { executor }),
            2..4 => draft.fault(at_ms, for_ms, AgentCrash { executor }),
            4 => draft.act(at_ms, for_ms, ActionKind::Reboot { executor }),
            5 => draft.fault(at_ms, for_ms, AgentShutdown { executor }),
            6 => draft.act(at_ms, draft.range(1, 150), ActionKind::Upgrade { executor }),
            7 => draft.executors().for_each(|executor| draft.fault(at_ms, for_ms, CutExecutor { executor })),
            _ => draft.fault(at_ms, for_ms, CutExecutor { executor }),
        }
    }
}

/// An operator drains executors, often two at once, and mostly lets them return. Some are removed.
pub(crate) fn drains(draft: &mut Draft) {
    let operator = draft.client();
    let gap_ms = draft.pick(&[2_000, 2_500, 3_000]);
    let drains: &[u8] = draft.pick(&[&[MOVING][..], &[MOVING], &[1, MOVING, MOVING, 3]]);

    for at_ms in draft.times(gap_ms, 2 * gap_ms) {
        draft.ask(operator, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });

        let first = draft.executor();
        if draft.percent(12) {
            // At the first level, a removed executor stays listed until its lease ends, and so can be removed again.
            for _ in 0..=u8::from(draft.plan.masters.programs.contains(&FIRST_LEVEL)) {
                draft.ask(operator, at_ms, Operation::RemoveExecutor { which: first });
            }
            continue;
        }
        for which in first..=first + u8::from(draft.percent(60)) {
            let deadline_ms = draft.pick(&[50, 300, 5_000, 5_000, 5_000, 0]);
            draft.ask(
                operator,
                at_ms,
                Operation::DrainExecutor { which, drain: draft.pick(drains), deadline_ms },
            );
            if drains.len() == 1 || draft.percent(60) {
                draft.ask(
                    operator,
                    at_ms + gap_ms - 50,
                    Operation::DrainExecutor { which, drain: OPEN, deadline_ms: 0 },
                );
            }
        }
    }
}

/// An operator drains one executor at a time for several seconds, with a deadline that never arrives.
pub(crate) fn maintenance(draft: &mut Draft) {
    const DEADLINE_MS: u64 = 3_600_000;

    let operator = draft.client();
    let for_ms = draft.range(4_000, 9_000);

    for at_ms in draft.times(for_ms, for_ms + 2_000) {
        let which = draft.executor();
        draft.ask(operator, at_ms, Operation::Look { at: Look::Executors { limit: 0 } });
        draft.ask(
            operator,
            at_ms,
            Operation::DrainExecutor { which, drain: MOVING, deadline_ms: DEADLINE_MS },
        );
        draft.ask(
            operator,
            at_ms + for_ms - 50,
            Operation::DrainExecutor { which, drain: OPEN, deadline_ms: 0 },
        );
    }
}

/// Agents are asked to end while they cannot reach any master, for less or more than their lease.
pub(crate) fn leaving(draft: &mut Draft) {
    for _ in 0..draft.range(2, 5) {
        let (executor, at_ms) = (draft.executor(), draft.sometime());
        let for_ms = draft.range(500, 12_000);
        draft.fault(at_ms - draft.range(0, 100), for_ms, CutExecutor { executor });
        draft.fault(at_ms, for_ms + 6_000, AgentShutdown { executor });
    }
}

/// Executors are cut off for less than their long lease, but for longer than their parked tasks may wait.
pub(crate) fn long_isolation(draft: &mut Draft) {
    draft.set_lease(draft.range(16_000, 20_000));
    draft.plan.executors.slots = draft.plan.executors.slots.max(4);
    draft.plan.network.call_ppm = 1_000_000;
    draft.plan.network.call_late_ms = draft.pick(&[100, 1_000]);

    let client = draft.client();
    let at_ms = draft.range(2_000, draft.before_end(PARKED_MS + 2_000).max(2_000));
    for number in 0..draft.range(6, 16) {
        let job = batch(format!("parked-{number}"), 1, [5, draft.range(100, 3_000)]);
        draft.ask(client, at_ms - draft.range(0, 1_000), Operation::Submit { job });
    }

    for executor in draft.subset(&Vec::from_iter(draft.executors()), 50) {
        draft.fault(at_ms, PARKED_MS + draft.range(500, 4_000), CutExecutor { executor });
        if draft.percent(25) {
            draft.fault(at_ms + draft.range(0, 1_500), 12_000, AgentShutdown { executor });
        }
    }
}

/// Calls of an old leader arrive after those of the new one. Or one master is behind, and gives out old desired sets.
pub(crate) fn outdated_orders(draft: &mut Draft) {
    draft.set_lease(6_000);
    draft.plan.executors.heartbeat_ms = draft.pick(&[40, 100]);
    draft.plan.network.call_ppm = 600_000;
    draft.plan.network.call_late_ms = draft.pick(&[1_500, 2_500]);

    if draft.percent(40) {
        let to = draft.master();
        return draft
            .masters_except(&[to])
            .into_iter()
            .for_each(|from| draft.throughout(SlowLink { from, to, by_ms: 400 }));
    }

    draft.plan.executors.slots = draft.plan.executors.slots.max(8);
    let client = draft.client();
    for at_ms in draft.times(700, 2_000) {
        let job = batch(format!("old-{at_ms}"), 6, [200, draft.range(300, 3_000)]);
        draft.ask(client, at_ms, Operation::Submit { job });
        draft.fault(at_ms + draft.range(50, 500), draft.range(600, 1_200), LEADER_CUT_OFF);
    }
}

/// An executor restarts, misses the answer to its registration, and asks again. None of its heartbeats arrives, so its
/// tasks run on the lease of that registration alone.
pub(crate) fn unheard_registrations(draft: &mut Draft) {
    const DOWN_MS: u64 = 50;
    /// By then the executor has asked again, and its lease still lasts.
    const REGISTERED_MS: u64 = 2_500;

    draft.set_lease(4_000);
    let (executor, client) = (draft.executor(), draft.client());
    draft.throughout(HeartbeatLoss { executor, ppm: 1_000_000 });

    for at_ms in draft.times(3_000, 3_200) {
        // It is to hear that its session is open, and nothing after that.
        let deaf_ms = at_ms + DOWN_MS + draft.range(1, 1 + draft.round_ms());
        draft.fault(at_ms, DOWN_MS, AgentCrash { executor });
        draft.fault(deaf_ms, 200, CutExecutorOneWay { executor, deaf: true });
        draft.ask(
            client,
            at_ms + REGISTERED_MS,
            Operation::Submit { job: batch(format!("unheard-{at_ms}"), 4, [100; 2]) },
        );
    }
}
