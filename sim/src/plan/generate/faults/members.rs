//! Changes of the members, and directories that replace others.

use super::{deaf, isolated, lost, point};
use crate::plan::{
    FaultKind::*,
    Look,
    MemberAction::{self, *},
    MessageKind as Message, Operation, ServiceStep,
    generate::{
        Draft,
        draft::{OPERATOR, READY_MS},
        workloads::services::{busy_client, one_of},
    },
};

const STEPS: [(usize, MemberAction); 9] = [
    (5, Add),
    (6, Promote),
    (2, Demote),
    (4, Remove),
    (4, Replace),
    (1, Update),
    (2, Prefer),
    (1, Avoid),
    (1, Neither),
];

/// Up to four steps, each for another master.
fn some_steps(draft: &Draft) -> Vec<(MemberAction, u8)> {
    let mix = draft.mix(&STEPS);
    let masters = draft.shuffled(draft.masters()).into_iter().take(draft.pick(&[1, 1, 1, 2, 3, 4]));
    masters.map(|master| (draft.pick(&mix), master)).collect()
}

/// Some masters start outside the cluster and are added. Others are removed, replaced, promoted and demoted.
pub(crate) fn come_and_go(draft: &mut Draft) {
    let founders = draft.masters().end;
    draft.add_spares(draft.range(1, 3));
    let client = draft.client();

    for master in draft.masters() {
        if master < founders && draft.percent(70) {
            continue;
        }
        let mut at_ms = draft.sometime() * 2 / 3;
        draft.change_members(client, at_ms, &[(if master < founders { Replace } else { Add }, master)]);

        // A promotion is refused until the learner has most of the log. It may remove a founder at the same time.
        let steps = [(Promote, master), (Remove, draft.range(0, u64::from(founders) - 1) as u8)];
        let count = if master >= founders && draft.percent(30) { 2 } else { 1 };
        for _ in 0..draft.range(1, 4) {
            at_ms += draft.range(50, 1_500);
            draft.change_members(client, at_ms, &steps[..count]);
        }
    }

    for _ in 0..draft.range(0, 10) {
        let (at_ms, steps) = (draft.sometime(), some_steps(draft));
        draft.change_members(OPERATOR, at_ms, &steps);

        // A master may miss the change that concerns it.
        if draft.percent(35) {
            let master = steps[0].1;
            let kind = if draft.percent(50) { isolated(master) } else { Crash { master } };
            draft.fault(at_ms - draft.range(0, 100), draft.range(300, 2_000), kind);
        }
    }
    draft.keep_asking(client, 4_000, |_| Operation::Look { at: Look::Members {} });
}

/// Changes follow each other closely, two at a time, while masters are cut off, lose power and elect leaders. A master
/// that still uses old members must not be able to decide anything.
pub(crate) fn churn(draft: &mut Draft) {
    // So slow that many changes are interrupted.
    draft.set_syncs(500, draft.pick(&[800, 8_000, 20_000]));
    let founders = draft.masters().end;
    draft.add_spares(2);
    draft.steady_writes(2, 150);
    (founders..draft.masters().end)
        .for_each(|spare| draft.change_members(OPERATOR, READY_MS, &[(Add, spare)]));

    let clients = draft.clients(2);
    for at_ms in draft.times(200, 1_200).into_iter().map(|at_ms| at_ms + 500) {
        let mut side = Vec::new();
        for &client in clients.iter().cycle().take(draft.range(2, 4) as usize) {
            let one = draft.master();
            let steps = match draft.range(0, 9) {
                0..5 => vec![(draft.pick(&[Promote, Promote, Demote]), one)],
                5..8 => vec![
                    (Promote, one),
                    (draft.pick(&[Demote, Demote, Promote, Replace]), draft.other_master(one)),
                ],
                _ => some_steps(draft),
            };
            draft.change_members(client, at_ms, &steps);
            if side.is_empty() {
                side = steps.iter().map(|step| step.1).collect();
            }
        }

        let (for_ms, kind) = match draft.range(0, 8) {
            0 | 1 => (500, Cut { side }),
            2 | 3 => (
                draft.range(400, 1_500),
                Cut { side: draft.subset(&draft.masters_except(&[draft.master()]), 40) },
            ),
            4 => (draft.range(400, 1_500), IsolateLeader { one_way: draft.percent(30), deaf: false }),
            5 => (draft.range(5, 900), PowerLoss { master: draft.master() }),
            6 => (draft.range(5, 200), PowerLossAll {}),
            _ => continue,
        };
        draft.fault(at_ms + draft.range(0, draft.pick(&[8, 25])), for_ms, kind);
    }

    for master in draft.masters() {
        if draft.percent(25) {
            draft.fault(draft.sometime(), draft.plan.duration_ms, point(master, "apply-one"));
            draft.fault(
                draft.sometime(),
                2_000,
                SlowProcessor { master, step_us: draft.pick(&[2_000, 10_000]) },
            );
        }
    }
    // While the first founder is down, the others can meet a stray master with its name. This comes last, because a
    // missing master would make the cluster refuse many changes.
    for before_ms in [2_400, 1_600, 800] {
        draft.fault(draft.before_end(before_ms), 600, Crash { master: 0 });
    }
}

/// The first founder gets one new directory after the other. Its operator may start it as if it founded the cluster.
pub(crate) fn founder_replaced(draft: &mut Draft) {
    draft.add_spares(0);
    draft.steady_writes(1, 200);

    for at_ms in draft.times(900, 1_300) {
        draft.change_members(OPERATOR, at_ms, &[(Replace, 0)]);
        draft.change_members(OPERATOR, at_ms + 700, &[(Promote, 0)]);

        // The cluster then records the new directory before that hears any answer, so the first answer already names it.
        if draft.percent(50) {
            draft.fault(at_ms, 250, deaf(0));
        }
    }
}

/// Masters with new directories can reach only masters that have not heard of them.
pub(crate) fn missed_replacement(draft: &mut Draft) {
    draft.steady_writes(1, 200);
    match draft.masters().end {
        3 if draft.percent(50) => learner_misses_replacement(draft),
        3 => founders_return(draft),
        _ => unheard_directories(draft),
    }
}

/// A master is removed while it is away, and returns with its directory.
pub(crate) fn missed_removal(draft: &mut Draft) {
    draft.add_spares(0);
    draft.spare_all_directories();
    draft.repairs_everything = true;

    let (master, at_ms) = (draft.master(), draft.sometime());
    let kind = if draft.percent(50) { isolated(master) } else { Crash { master } };
    draft.fault(at_ms - draft.range(0, 600), draft.range(1_000, 3_000), kind);
    draft.change_members(OPERATOR, at_ms, &[(Remove, master)]);
}

/// The learner rejects the new directory, which starts again without a log that would correct it.
fn learner_misses_replacement(draft: &mut Draft) {
    draft.add_spares(0);
    draft.change_members(OPERATOR, READY_MS, &[(Demote, 1), (Demote, 2)]);

    draft.fault(READY_MS + 500, 1_000, Crash { master: 2 });
    for what in [Message::Append, Message::Snapshot] {
        draft.fault(READY_MS + 550, 1_500, lost(what, &[0], &[1]));
    }
    draft.change_members(OPERATOR, READY_MS + 600, &[(Replace, 1)]);

    draft.fault(READY_MS + 1_400, 800, Crash { master: 0 });
    draft.fault(READY_MS + 1_400, 200, Crash { master: 1 });
    draft.change_members(OPERATOR, READY_MS + 3_500, &[(Promote, 1), (Promote, 2)]);
}

/// Two of three founders were removed, and return with empty directories just when that of the third is replaced.
fn founders_return(draft: &mut Draft) {
    draft.add_spares(2);
    let mut at_ms = READY_MS;
    for step in
        [(Add, 3), (Add, 4), (Promote, 3), (Promote, 4), (Promote, 3), (Promote, 4), (Remove, 1), (Remove, 2)]
    {
        draft.change_members(OPERATOR, at_ms, &[step]);
        at_ms += 300;
    }
    draft.transfer(at_ms, draft.pick(&[3, 4]));

    at_ms += draft.range(500, 1_000);
    draft.fault(at_ms - 100, draft.range(1_500, 3_000), Cut { side: vec![0, 1, 2] });
    for (later_ms, step) in [(0, (Add, 1)), (300, (Add, 2)), (600, (Replace, 0))] {
        draft.change_members(OPERATOR, at_ms + later_ms, &[step]);
    }
}

/// Two directories are replaced in one change. They receive nothing of the log, and the voter takes them for the old ones.
pub(crate) fn unheard_directories(draft: &mut Draft) {
    draft.steady_writes(1, 200);
    draft.add_spares(0);
    let masters = draft.shuffled(draft.masters());
    let (voter, replaced, informed) = (masters[0], &masters[1..3], &masters[3..]);

    let at_ms = draft.range(1_500, 2_500);
    draft.transfer(at_ms - 400, informed[0]);
    draft.change_members(OPERATOR, at_ms, &[(Replace, replaced[0]), (Replace, replaced[1])]);
    draft.fault(at_ms - draft.range(0, 20), 4_000, Clog { from: informed.to_vec(), to: vec![voter] });

    let lost_ms = at_ms + draft.range(5, 80);
    for (later_ms, what) in
        [(0, Message::Append), (0, Message::Snapshot), (draft.range(0, 100), Message::Heartbeat)]
    {
        draft.fault(lost_ms + later_ms, 3_000, lost(what, informed, replaced));
    }
}

/// On the stack level, masters change the members by themselves: as pods, or after `etcdctl member add`. An operator cannot
/// know then which directories the cluster can spare, so none is damaged, and all machines are repaired.
pub(crate) fn joining_masters(draft: &mut Draft) {
    use ServiceStep::{AddMember, PromoteMember, Scale};

    draft.spare_all_directories();
    draft.repairs_everything = true;
    if draft.percent(50) {
        draft.add_spares(2);
        let client = busy_client(draft, 6_000, |draft| one_of(draft, &[Scale]));
        // Before the cluster has begun, nobody would follow the first number.
        return draft.client_plan(client).operations.iter_mut().for_each(|planned| planned.at_ms += 1_500);
    }

    draft.add_spares(3);
    // Only a learner that nobody promotes shows whether it stays one.
    let steps = [AddMember, AddMember, AddMember, draft.pick(&[AddMember, PromoteMember])];
    let client = draft.own_client();
    for at_ms in draft.times(1, 2_500) {
        draft.ask(client, at_ms, one_of(draft, &steps));
        if draft.percent(30) {
            draft.fault(at_ms + draft.range(0, 20), draft.range(50, 800), Crash { master: draft.master() });
        }
    }
}

/// On the stack level, masters get new addresses while a minority is away, which returns with the old ones.
///
/// Of three masters, the two that stay move: the third can only answer them on their own streams. Of five, the two move
/// that are away, and two others end as they return: they need each other, and only the fifth knows where they are.
pub(crate) fn moves(draft: &mut Draft) {
    const AWAY_MS: u64 = 4_000;

    draft.add_spares(0);
    draft.spare_all_directories();
    let masters = draft.shuffled(draft.masters());
    let (away, moving) =
        if masters.len() == 3 { masters.split_at(1) } else { (&masters[..2], &masters[..2]) };
    draft.repaired().masters = masters[..3].to_vec();

    let leaves_ms = draft.before_end(AWAY_MS);
    away.iter().for_each(|&master| draft.fault(leaves_ms, 2 * AWAY_MS, Crash { master }));
    masters[3..].iter().for_each(|&master| draft.fault(draft.before_end(20), 2 * AWAY_MS, Crash { master }));

    let client = draft.client();
    for (&master, later_ms) in moving.iter().zip([100, 1_000]) {
        draft.change_members(client, leaves_ms + later_ms, &[(Update, master)]);
    }
}

/// On the stack level, a founder is away while all others are exchanged. It then knows no address that anybody still has,
/// so it must answer on the connections that the new members open.
pub(crate) fn all_others_exchanged(draft: &mut Draft) {
    /// When the other founders are switched off permanently.
    const EXCHANGED_MS: u64 = 5_000;

    draft.add_spares(2);
    draft.repaired().masters = vec![0, 3, 4];
    draft.steady_writes(1, 300);

    draft.fault(READY_MS, EXCHANGED_MS - READY_MS + draft.range(1, 500), Crash { master: 0 });
    for master in [3, 4] {
        draft.change_members(OPERATOR, READY_MS + 500, &[(Add, master)]);
    }
    // The leader refuses until the new ones have most of its log.
    for at_ms in (2 * READY_MS..EXCHANGED_MS).step_by(400) {
        draft.change_members(OPERATOR, at_ms, &[(Promote, 3), (Promote, 4), (Remove, 1), (Remove, 2)]);
    }
    for master in [1, 2] {
        draft.fault(EXCHANGED_MS, draft.plan.duration_ms, Crash { master });
    }
}
