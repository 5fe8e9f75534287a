//! Changes of the leader, and followers that fail under one leader.

use super::{LEADER_CUT_OFF, LEADER_MUTED, deaf, isolated, lost, point};
use crate::plan::{
    FaultKind::{self, *},
    MemberAction, MessageKind as Message, Operation, Way,
    generate::{
        Draft,
        draft::{OPERATOR, READY_MS, put},
        workloads::submitted_jobs::service,
    },
};

/// Timeouts under which several terms fit into a second.
const QUICK_ELECTIONS: [u64; 5] = [25, 100, 130, 400, 2_000];

/// Now and then another master leads, which must continue what the last one has begun.
pub(crate) fn failovers(draft: &mut Draft) {
    let gap_ms = draft.pick(&[700, 3_000, 3_000]);

    for at_ms in draft.times(gap_ms, 3 * gap_ms) {
        let for_ms = draft.range(50, 1_200);
        match draft.range(0, 2) {
            0 => draft.transfer(at_ms, None),
            1 => draft.fault(at_ms, for_ms, Crash { master: draft.master() }),
            _ => draft.fault(at_ms, for_ms, LEADER_CUT_OFF),
        }
    }
}

/// Leaders transfer their leadership during writes. Some masters are killed right afterwards.
pub(crate) fn handovers(draft: &mut Draft) {
    let writers = draft.clients(2);

    for at_ms in draft.times(100, 2_500) {
        let to = draft.percent(50).then(|| draft.master());
        draft.ask(draft.pick(&writers), at_ms, Operation::TransferLeader { to });
        for later_ms in 0..draft.range(0, 6) {
            draft.ask(draft.pick(&writers), at_ms + later_ms, put(format!("hand-{}", later_ms % 2)));
        }
        if draft.percent(30) {
            draft.fault(at_ms + draft.range(0, 60), draft.range(5, 900), Crash { master: draft.master() });
        }
    }
}

/// Leaders follow each other closely, with entries that they could not commit, while messages of old terms still arrive.
pub(crate) fn short_terms(draft: &mut Draft) {
    draft.plan.masters.timing_ms = QUICK_ELECTIONS;
    draft.set_syncs(500, draft.pick(&[2_000, 20_000]));
    draft.new_client.timeout_ms = 150;
    draft.steady_writes(4, 100);

    for (what, ppm) in [
        (Message::Append, 100_000),
        (Message::AppendReply, 100_000),
        (Message::Vote, 300_000),
        (Message::VoteReply, 300_000),
    ] {
        draft.throughout(LateKind { from: draft.masters().collect(), what, ppm, most_ms: 500 });
    }
    draft.throughout(Duplicate { ppm: 100_000, most_ms: 600 });

    for at_ms in draft.times(200, 500) {
        let kind = match draft.range(0, 3) {
            0 => PowerLoss { master: draft.master() },
            way => IsolateLeader { one_way: way == 1, deaf: way == 2 },
        };
        draft.fault(at_ms, draft.range(100, 350), kind);
    }
}

/// One leader stays, and its followers fail in turn. A new term would reset all that it keeps for them.
pub(crate) fn failing_followers(draft: &mut Draft) {
    const KINDS: [fn(u8) -> FaultKind; 9] = [
        |master| Crash { master },
        |master| PowerLoss { master },
        |master| Pause { master },
        |master| ResetPeers { master },
        |master| StallDisk { master },
        isolated,
        deaf,
        |master| Isolate { master, way: Way::Out },
        |master| lost(Message::AppendReply, &[master], &[]),
    ];

    draft.steady_writes(3, 60);
    draft.transfer(READY_MS - 200, 0);
    let kinds = draft.subset(&KINDS, 35);
    for at_ms in draft.times(150, 300) {
        draft.fault(at_ms, draft.range(10, 220), draft.pick(&kinds)(draft.other_master(0)));
    }
}

/// A leader is lost whose last entries only one follower has. That follower stands for election, but another one without
/// them wins the same term, and its heartbeats come before its entries.
pub(crate) fn split_votes(draft: &mut Draft) {
    draft.plan.masters.timing_ms = QUICK_ELECTIONS;
    draft.new_client.timeout_ms = 100;
    draft.client_plan(OPERATOR).timeout_ms = 100;
    let writers = draft.clients(3);

    for at_ms in draft.times(900, 1_200) {
        let leader = draft.master();
        let ahead = draft.other_master(leader);
        let others = draft.masters_except(&[leader, ahead]);
        draft.transfer(at_ms, leader);

        draft.fault(at_ms + 100, 100, lost(Message::Append, &[leader], &others));
        writers.iter().for_each(|&writer| draft.ask(writer, at_ms + 110, put(format!("split-{writer}"))));

        let lost_ms = at_ms + 150;
        draft.fault(lost_ms, 550, isolated(leader));
        draft.fault(lost_ms, 450, lost(Message::Append, &others, &[ahead]));

        // Only its pre-vote is heard, because it asks for votes when its slow disk has the new term.
        draft.fault(lost_ms, 135, lost(Message::Vote, &others, &[]));
        draft.fault(lost_ms + 60, 80, SlowDisk { master: ahead, sync_ms: 70 });
        draft.fault(lost_ms + 135, 300, lost(Message::Vote, &[ahead], &[]));
    }
}

/// Some masters are preferred as leaders and others avoided, while leaders are lost. Or the preferred master never hears
/// that it is to lead, so that its leader tries again and again.
pub(crate) fn priorities(draft: &mut Draft) {
    use MemberAction::{Avoid, Neither, Prefer, Update};

    draft.add_spares(0);
    draft.steady_writes(1, 150);
    if draft.percent(25) {
        for at_ms in draft.times(1_000, 8_000) {
            let (master, what) = (draft.master(), draft.pick(&[Prefer, Avoid]));
            draft.change_members(OPERATOR, at_ms, &[(what, master)]);
            draft.change_members(OPERATOR, at_ms + draft.range(100, 9_000), &[(Neither, master)]);
        }
        return;
    }
    if draft.percent(70) {
        draft.transfer(READY_MS - 200, 0);
        draft.change_members(OPERATOR, READY_MS, &[(Prefer, 1)]);
        return draft.throughout(lost(Message::Other, &draft.masters_except(&[1]), &[1]));
    }

    for at_ms in draft.times(700, 1_500) {
        let master = draft.master();
        let what = draft.pick(&[Prefer, Prefer, Avoid, Update, Update, Neither]);
        draft.change_members(OPERATOR, at_ms, &[(what, master)]);

        let at_ms = at_ms + draft.range(0, 600);
        match draft.range(0, 3) {
            0 => draft.fault(at_ms, draft.range(400, 1_000), LEADER_CUT_OFF),
            1 => draft.fault(at_ms, draft.range(400, 1_000), deaf(master)),
            _ => draft.transfer(at_ms, None),
        }
    }
}

/// A master that was away receives many entries at once, with changes of the members at their end. It applies them
/// slowly, and is asked to lead as soon as it has them.
pub(crate) fn lagging_successor(draft: &mut Draft) {
    use MemberAction::{Demote, Neither, Promote, Update};

    draft.add_spares(0);
    (draft.plan.masters.snapshot_entries, draft.plan.masters.trailing_entries) = (1_000, 1_000);
    let [writer, changer, asker] = [(); 3].map(|()| draft.client());

    for at_ms in draft.times(3_000, 4_000) {
        let master = draft.master();
        let back_ms = at_ms + draft.range(500, 900);
        draft.fault(at_ms, back_ms - at_ms, isolated(master));
        draft.fault(at_ms, 3_000, point(master, "apply-one"));
        draft.fault(
            back_ms - 50,
            2_000,
            SlowProcessor { master, step_us: draft.pick(&[1_000, 3_000, 8_000]) },
        );

        (0..draft.range(20, 80)).for_each(|_| draft.ask(writer, at_ms, put("behind")));
        let other = draft.other_master(master);
        for turn in 0..draft.range(2, 4) {
            let what = draft.pick(&[Update, Neither, Demote, Promote]);
            draft.change_members(changer, back_ms - 300 + 60 * turn, &[(what, other)]);
        }
        for turn in 0..12 {
            let transfer = Operation::TransferLeader { to: Some(master) };
            draft.ask([OPERATOR, asker][turn as usize % 2], back_ms + 40 + 60 * turn, transfer);
        }
    }
}

/// One leader is paused again and again, but never for long enough to be deposed. All leases must outlast the sum of these
/// pauses. At the end, its disk hangs.
pub(crate) fn paused_leader(draft: &mut Draft) {
    const HANGS_MS: u64 = 2_500;

    draft.plan.masters.timing_ms = [50, 1_200, 1_500, 800, 5_000];
    draft.add_executors(3);
    draft.set_lease(2_500);
    draft.transfer(2 * READY_MS, 0);
    draft.ask(OPERATOR, 2 * READY_MS, service("stays", 3));

    let hangs_at_ms = draft.before_end(HANGS_MS);
    for at_ms in (3 * READY_MS..hangs_at_ms / 2 + 2 * READY_MS).step_by(900) {
        draft.fault(at_ms, draft.range(400, 750), Pause { master: 0 });
    }
    for at_ms in draft.times(3_000, 5_000) {
        draft.fault(at_ms + 2 * READY_MS, 3_000, CutExecutor { executor: draft.executor() });
    }

    draft.fault(
        hangs_at_ms,
        HANGS_MS,
        if draft.percent(80) { StallDisk { master: 0 } } else { LEADER_MUTED },
    );
    draft.ask(OPERATOR, hangs_at_ms + 1, put("hangs"));
}
