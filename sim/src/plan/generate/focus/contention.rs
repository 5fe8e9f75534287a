//! Many clients that read and write one key without a pause, at all masters. A read that is a moment too old shows only then.

use super::{
    super::{leader_changes, single_fault_scenes},
    Stage,
};
use crate::plan::{DiskPlan, EtcdStep, Expectation, FaultKind, MessageKind, Operation};
use core::ops::Range;

/// The requests of one client in one burst.
const BURST: u64 = 18;

/// What goes wrong during a burst.
#[derive(Clone, Copy)]
enum Trouble {
    Transfer,
    LeaderCutOff,
    Crash,
    Pause,
    SlowLink,
    SlowApply,
    LateForwards,
    Resets,
}

/// Bursts of requests, each while the leader changes or a follower is behind.
pub(super) fn hot_keys(stage: &mut Stage) {
    use Trouble::{Crash, LateForwards, LeaderCutOff, Pause, Resets, SlowApply, SlowLink, Transfer};

    stage.plan.network.latency_max_us = stage.pick(&[500, 2_000, 5_000]);
    stage.plan.disk =
        DiskPlan { sync_min_us: 200, sync_max_us: stage.in_turn(&[15_000, 3_000, 500]), load_us: 0 };
    let clients = stage.clients(8);

    for (round, at_ms) in stage.times(1_000, 2_000).into_iter().enumerate() {
        burst(stage, clients.clone(), at_ms, round);

        let begins_ms = at_ms + stage.range(0, 30);
        let master = stage.master();
        let for_ms = stage.range(300, 800);
        match stage.pick(&[
            Transfer,
            Transfer,
            LeaderCutOff,
            Crash,
            Pause,
            SlowLink,
            SlowApply,
            LateForwards,
            Resets,
        ]) {
            Transfer => {
                for later_ms in [0, 40, 80, 120] {
                    stage.ask(0, begins_ms + later_ms, Operation::TransferLeader { to: None });
                }
            }
            LeaderCutOff => {
                let one_way = stage.percent(30);
                stage.fault(begins_ms, for_ms, FaultKind::IsolateLeader { one_way, deaf: false });
            }
            Crash => stage.fault(begins_ms, for_ms, FaultKind::Crash { master }),
            Pause => stage.fault(begins_ms, for_ms, FaultKind::Pause { master }),
            SlowLink => {
                let from = stage.other_master(master);
                let by_ms = stage.range(5, 60);
                stage.fault(begins_ms, for_ms, FaultKind::SlowLink { from, to: master, by_ms });
            }
            Resets => {
                for later_ms in [0, 15, 30, 45] {
                    let master = stage.master();
                    stage.fault(begins_ms + later_ms, 1, FaultKind::ResetPeers { master });
                }
            }
            SlowApply => {
                stage.fault(at_ms, for_ms, FaultKind::Point { master, point: "apply-one".into(), one_in: 1 });
                stage.fault(at_ms, for_ms, FaultKind::SlowProcessor { master, step_us: 500 });
            }
            LateForwards => {
                let from = stage.masters().collect();
                let what = stage.pick(&[MessageKind::Forward, MessageKind::Append]);
                stage.fault(at_ms, for_ms, FaultKind::LateKind { from, what, ppm: 400_000, most_ms: 40 });
            }
        }
    }
}

/// Each client makes its requests one behind the other. Each round has another key, because the search for an order grows with a key's history.
fn burst(stage: &mut Stage, clients: Range<usize>, at_ms: u64, round: usize) {
    for client in clients {
        for _ in 0..BURST {
            let key = format!("hot-{round}");
            let luck = stage.luck();

            let operation = match stage.range(0, 19) {
                0..4 => Operation::Get { key, stale: false },
                4..12 => Operation::Etcd { step: EtcdStep::Read, luck },
                12..15 => Operation::Put { key },
                15..17 => Operation::Etcd { step: EtcdStep::Update, luck },
                17 => Operation::CompareAndSet { key, expect: Expectation::LastValue },
                18 => Operation::CompareAndSet { key, expect: Expectation::LastRevision },
                _ => Operation::Delete { key },
            };
            stage.ask(client, at_ms, operation);
        }
    }
}

/// A leader hears old answers of its followers when these have long elected another, and is asked to read all the while.
pub(super) fn deposed_leaders(stage: &mut Stage) {
    // The leader waits long before it steps down, and the others do not.
    stage.plan.masters.timing_ms = [50, 150, 600, 400, 5_000];
    stage.plan.masters.read_lease_drift_ppm = stage.in_turn(&[0, 2 * stage.plan.executors.drift_ppm + 1]);
    stage.plan.clients[0].timeout_ms = 40;
    let clients = stage.clients(6);

    for (round, at_ms) in stage.times(1_800, 2_500).into_iter().enumerate() {
        if round % 2 == 0 {
            held_answers(stage, at_ms);
        } else {
            let from = stage.masters().collect();
            let what = MessageKind::HeartbeatAnswer;
            stage.fault(at_ms, 350, FaultKind::LateKind { from, what, ppm: 900_000, most_ms: 700 });
        }
        stage.fault(at_ms + 250, 900, FaultKind::IsolateLeader { one_way: true, deaf: false });

        for client in clients.clone() {
            for step in 0..20 {
                let key = format!("late-{round}");
                let operation = if client == clients.start {
                    Operation::Put { key }
                } else {
                    Operation::Get { key, stale: false }
                };
                let later_ms = 200 + 40 * step + stage.range(0, 39);
                stage.ask(client, at_ms + later_ms, operation);
            }
        }
    }
}

/// All answers to the leader's last round wait, and arrive just before it would step down.
fn held_answers(stage: &mut Stage, at_ms: u64) {
    let leader = stage.master();
    stage.ask(0, at_ms, Operation::TransferLeader { to: Some(leader) });

    let from = stage.masters().filter(|master| *master != leader).collect();
    let for_ms = stage.range(450, 580);
    stage.fault(at_ms + 200, for_ms, FaultKind::Clog { from, to: vec![leader] });
}

/// Leaders that read under a lease, while the promises behind it are put to the test.
pub(super) fn read_leases(stage: &mut Stage) {
    let variant: fn(&mut Stage) = stage.in_turn(&[
        |stage| stage.play(leader_changes::promises),
        |stage| stage.put(single_fault_scenes::given_up),
        |stage| stage.put(single_fault_scenes::late_promises),
        |stage| {
            stage.clients(4);
            stage.play(leader_changes::read_leases);
        },
    ]);
    variant(stage);
}
