//! Subjects among the masters: their members, disks, snapshots and feature levels.

use super::{
    super::{directories, etcd, leader_changes, members, scenes, single_fault_scenes, states},
    Stage,
};
use crate::plan::{FaultKind, MemberAction, MemberStep, Operation, Way};

fn change(stage: &mut Stage, client: usize, at_ms: u64, steps: &[(MemberAction, u8)]) {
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

/// Directories that replace others.
pub(super) fn directories(stage: &mut Stage) {
    let scene = stage.in_turn(&[directories::two_replaced, directories::founders_gone, members::come_and_go]);
    stage.play(scene);
    stage.steady_writes(1, 200);
}

/// Followers that need snapshots again and again, on disks that rot and fill.
pub(super) fn snapshots(stage: &mut Stage) {
    stage.steady_writes(2, 80);
    let scene = stage.in_turn(&[scenes::transfers, scenes::overtaken_loads, scenes::scrubbed]);
    stage.play(scene);

    for at_ms in stage.times(1_500, 3_000) {
        let master = stage.master();
        let for_ms = stage.range(100, 900);
        let kind =
            if stage.percent(50) { FaultKind::ReadError { master } } else { FaultKind::FullDisk { master } };
        stage.fault(at_ms, for_ms, kind);
    }
}

/// Entries that take several writes.
pub(super) fn writes(stage: &mut Stage) {
    stage.put(single_fault_scenes::pieces);
}

pub(super) fn differing_states(stage: &mut Stage) {
    stage.put(states::differing);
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
}
