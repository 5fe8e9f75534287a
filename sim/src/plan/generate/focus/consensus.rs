//! Subjects among the masters: their members, disks, snapshots and feature levels.

use super::{
    super::{directories, etcd, leader_changes, members, scenes, single_fault_scenes, states},
    Stage, disks,
    stage::READY_MS,
};
use crate::plan::{FaultKind, MemberAction, MemberStep, MessageKind, Operation, RecoveryPlan, Way};

pub(super) fn change(stage: &mut Stage, client: usize, at_ms: u64, steps: &[(MemberAction, u8)]) {
    let steps = steps.iter().map(|&(what, master)| MemberStep { what, master }).collect();
    stage.ask(client, at_ms, Operation::ChangeMembers { steps });
}

/// Changes of several members at once, while masters are cut off.
pub(super) fn members(stage: &mut Stage) {
    use MemberAction::{Demote, Promote, Replace};

    stage.play(members::churn);
    let operator = stage.clients(1).start;
    stage.steady_writes(2, 150);

    for at_ms in stage.times(300, 900) {
        let one = stage.master();
        let other = stage.other_master(one);
        let second = stage.pick(&[Demote, Demote, Promote, Replace]);
        change(stage, operator, at_ms, &[(Promote, one), (second, other)]);

        if stage.percent(40) {
            let later_ms = stage.range(1, 25);
            stage.fault(at_ms + later_ms, 500, FaultKind::Cut { side: vec![one, other] });
        }
    }
    founder_down_alone(stage);
}

/// The first founder is down several times while the others run, so that they can meet its stray (`world/stray.rs`). That
/// comes last, because a missing master would make the cluster refuse many of the changes.
fn founder_down_alone(stage: &mut Stage) {
    for before_end_ms in [2_400, 1_600, 800] {
        if let Some(at_ms) = stage.plan.duration_ms.checked_sub(before_end_ms) {
            stage.fault(at_ms, 600, FaultKind::Crash { master: 0 });
        }
    }
}

/// A leader falls whose last entries only one follower has. That one stands for election, but another one without them wins the
/// same term, and its heartbeats come before its entries.
pub(super) fn split_votes(stage: &mut Stage) {
    stage.plan.masters.timing_ms = [25, 100, 130, 400, 2_000];
    stage.plan.clients[0].timeout_ms = 100;
    let writers = stage.clients(3);

    for at_ms in stage.times(900, 1_200) {
        let leader = stage.master();
        let ahead = stage.other_master(leader);
        let others = Vec::from_iter(stage.masters().filter(|master| ![leader, ahead].contains(master)));
        stage.ask(0, at_ms, Operation::TransferLeader { to: Some(leader) });

        let appends = |from, to| FaultKind::Filter { from, to, what: MessageKind::Append };
        stage.fault(at_ms + 100, 100, appends(vec![leader], others.clone()));
        for writer in writers.clone() {
            stage.ask(writer, at_ms + 110, Operation::Put { key: format!("split-{writer}") });
        }

        let falls_ms = at_ms + 150;
        stage.fault(falls_ms, 550, FaultKind::Isolate { master: leader, way: Way::Both });
        stage.fault(falls_ms, 450, appends(others.clone(), vec![ahead]));

        // Only its pre-vote is heard, because it asks for votes when its slow disk has the new term.
        let votes = |from| FaultKind::Filter { from, to: Vec::new(), what: MessageKind::Vote };
        stage.fault(falls_ms, 135, votes(others));
        stage.fault(falls_ms + 60, 80, FaultKind::SlowDisk { master: ahead, sync_ms: 70 });
        stage.fault(falls_ms + 135, 300, votes(vec![ahead]));
    }
}

/// Masters that are to lead, and masters that are not, while leaders fall. Or one that is asked to lead before it has caught up.
pub(super) fn priorities(stage: &mut Stage) {
    use MemberAction::{Avoid, Neither, Prefer, Update};

    if stage.in_turn(&[false, true]) {
        return stage.play(leader_changes::behind);
    }

    stage.plan.masters.founders = stage.masters().end;
    stage.steady_writes(1, 150);
    for at_ms in stage.times(700, 1_500) {
        let master = stage.master();
        let what = stage.pick(&[Prefer, Prefer, Avoid, Update, Update, Neither]);
        change(stage, 0, at_ms, &[(what, master)]);

        let later_ms = stage.range(0, 600);
        let for_ms = stage.range(400, 1_000);
        let kind = match stage.range(0, 3) {
            0 => FaultKind::IsolateLeader { one_way: false, deaf: false },
            1 => FaultKind::Isolate { master, way: Way::In },
            _ => {
                stage.ask(0, at_ms + later_ms, Operation::TransferLeader { to: None });
                continue;
            }
        };
        stage.fault(at_ms + later_ms, for_ms, kind);
    }
}

/// A preferred master never hears that it is to lead, so its leader tries again and again.
pub(super) fn deaf_favourite(stage: &mut Stage) {
    stage.plan.masters.founders = stage.masters().end;
    stage.ask(0, READY_MS - 200, Operation::TransferLeader { to: Some(0) });
    change(stage, 0, READY_MS, &[(MemberAction::Prefer, 1)]);
    stage.throughout(FaultKind::Filter { from: vec![0, 2], to: vec![1], what: MessageKind::Other });
}

/// Directories that replace others.
pub(super) fn directories(stage: &mut Stage) {
    let variant: fn(&mut Stage) = stage.in_turn(&[
        |stage| stage.play(directories::two_replaced),
        |stage| stage.play(directories::founders_gone),
        founder_replaced,
        |stage| stage.play(members::come_and_go),
        replacement_missed,
    ]);
    variant(stage);
    stage.steady_writes(1, 200);
}

/// The first founder gets one new directory after the other. Its operator may start it as if it founded the cluster.
fn founder_replaced(stage: &mut Stage) {
    stage.plan.masters.founders = stage.masters().end;

    for (round, at_ms) in stage.times(900, 1_300).into_iter().enumerate() {
        change(stage, 0, at_ms, &[(MemberAction::Replace, 0)]);
        change(stage, 0, at_ms + 700, &[(MemberAction::Promote, 0)]);

        // The cluster then records the new directory before that hears any answer, so the first answer already names it.
        if round.is_multiple_of(2) {
            stage.fault(at_ms, 250, FaultKind::Isolate { master: 0, way: Way::In });
        }
    }
}

/// A learner misses the replacement of another. It rejects the new directory, which starts again without a log that would correct it.
fn replacement_missed(stage: &mut Stage) {
    stage.plan.masters.founders = stage.masters().end;
    change(stage, 0, READY_MS, &[(MemberAction::Demote, 1), (MemberAction::Demote, 2)]);

    stage.fault(READY_MS + 500, 1_000, FaultKind::Crash { master: 2 });
    for what in [MessageKind::Append, MessageKind::Snapshot] {
        stage.fault(READY_MS + 550, 1_500, FaultKind::Filter { from: vec![0], to: vec![1], what });
    }
    change(stage, 0, READY_MS + 600, &[(MemberAction::Replace, 1)]);

    stage.fault(READY_MS + 1_400, 800, FaultKind::Crash { master: 0 });
    stage.fault(READY_MS + 1_400, 200, FaultKind::Crash { master: 1 });
    change(stage, 0, READY_MS + 3_500, &[(MemberAction::Promote, 1), (MemberAction::Promote, 2)]);
}

/// Followers that need snapshots again and again, on disks that rot and fill.
pub(super) fn snapshots(stage: &mut Stage) {
    if stage.in_turn(&[false, true, false]) {
        return disks::overtaken_loads(stage);
    }

    stage.steady_writes(2, 80);
    let scene = stage.in_turn(&[scenes::transfers, scenes::transfers, scenes::scrubbed]);
    stage.play(scene);
    disks::no_room_for_snapshots(stage);

    for at_ms in stage.times(1_500, 3_000) {
        let master = stage.master();
        let for_ms = stage.range(100, 900);
        let kind =
            if stage.percent(50) { FaultKind::ReadError { master } } else { FaultKind::FullDisk { master } };
        stage.fault(at_ms, for_ms, kind);
    }
}

/// A follower falls behind, and the chunks of its snapshot are lost. It is the last fault, so no new leader begins the transfer again.
pub(super) fn lost_chunks(stage: &mut Stage) {
    let Some(at_ms) = stage.plan.duration_ms.checked_sub(1_200) else { return };
    let master = stage.plan.core.as_ref().map_or(0, |core| core.masters[0]);
    let from = stage.masters().collect();

    stage.fault(at_ms, 700, FaultKind::Isolate { master, way: Way::In });
    stage.fault(at_ms, 1_190, FaultKind::Filter { from, to: Vec::new(), what: MessageKind::Snapshot });
}

/// Entries that take several writes.
pub(super) fn writes(stage: &mut Stage) {
    stage.put(single_fault_scenes::pieces);
}

pub(super) fn differing_states(stage: &mut Stage) {
    if stage.in_turn(&[true, false]) {
        return one_state_differs(stage);
    }
    stage.put(states::differing);
}

/// One master has a wrong hash, in turn as a follower and as the leader. Nothing else fails, so a majority always knows better.
fn one_state_differs(stage: &mut Stage) {
    /// Enough for one comparison of the states.
    const PUTS: usize = 270;

    let writers = stage.clients(6);
    for (round, at_ms) in stage.times(3_000, 4_000).into_iter().enumerate() {
        stage.ask(0, at_ms, Operation::TransferLeader { to: Some(1 - round as u8 % 2) });
        stage.fault(at_ms + 100, 2_000, FaultKind::WrongState { master: 0 });

        for writer in writers.clone().cycle().take(PUTS) {
            stage.ask(writer, at_ms + 200, Operation::Put { key: format!("state-{writer}") });
        }
    }
}

/// Upgrades and downgrades while keys have leases, and masters without disk space.
pub(super) fn levels_and_alarms(stage: &mut Stage) {
    stage.put(states::short_of_room);

    stage.plan.masters.programs.clear();
    stage.play(etcd::etcd);
}

/// A cluster is given up while its executors still work.
pub(super) fn recovery(stage: &mut Stage) {
    stage.executors(3, 4_000);
    stage.put(single_fault_scenes::orphans);
    let snapshot = stage.in_turn(&[true, false]);
    stage.plan.recovery = stage.plan.recovery.map(|recovery| RecoveryPlan { snapshot, ..recovery });

    // The first ids are given just before the end, so a snapshot hardly knows of them.
    let client = stage.clients(1).start;
    stage.ask(client, stage.plan.duration_ms.saturating_sub(40), Operation::AllocateIds { count: 3 });
}
