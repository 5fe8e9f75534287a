//! Many clients read and write one key without a pause, just when the leader changes. A read that is a moment too old
//! shows only then. Each round has another key, because the search for an order grows with a key's history.

use super::{LEADER_CUT_OFF, LEADER_MUTED, isolated, point};
use crate::plan::{
    EtcdStep, Expectation,
    FaultKind::*,
    MessageKind as Message, Operation,
    generate::{
        Draft,
        draft::{OPERATOR, get, put},
    },
};

/// The time from a transfer until none of its messages is on the way, in milliseconds.
const TRANSFER_MS: u64 = 350;

/// The first client writes and the others read, each about once in `gap_ms`.
fn readers(draft: &mut Draft, clients: &[u8], from_ms: u64, for_ms: u64, gap_ms: u64) {
    let key = format!("read-{from_ms}");

    for at_ms in (from_ms..from_ms + for_ms).step_by(gap_ms as usize) {
        for (place, &client) in clients.iter().enumerate() {
            let operation = if place == 0 { put(&key) } else { get(&key) };
            draft.ask(client, at_ms + draft.range(0, gap_ms - 1), operation);
        }
    }
}

/// Bursts of requests, each while the leader changes or a follower is behind.
pub(crate) fn hot_keys(draft: &mut Draft) {
    /// The requests of one client in one burst.
    const BURST: u64 = 18;

    draft.set_syncs(200, draft.pick(&[15_000, 3_000, 500]));
    let clients = draft.clients(8);
    for at_ms in draft.times(1_000, 2_000) {
        for &client in &clients {
            (0..BURST).for_each(|_| draft.ask(client, at_ms, hot_request(draft, format!("hot-{at_ms}"))));
        }

        let begins_ms = at_ms + draft.range(0, 30);
        let master = draft.master();
        let kind = match draft.range(0, 8) {
            0 | 1 => {
                (0..4).for_each(|turn| draft.transfer(begins_ms + 40 * turn, None));
                continue;
            }
            2 => {
                (0..4).for_each(|turn| {
                    draft.fault(begins_ms + 15 * turn, 1, ResetPeers { master: draft.master() });
                });
                continue;
            }
            3 => IsolateLeader { one_way: draft.percent(30), deaf: false },
            4 => Crash { master },
            5 => Pause { master },
            6 => SlowLink { from: draft.other_master(master), to: master, by_ms: draft.range(5, 60) },
            7 => {
                draft.fault(at_ms, 500, point(master, "apply-one"));
                SlowProcessor { master, step_us: 500 }
            }
            _ => {
                let what = draft.pick(&[Message::Forward, Message::Append]);
                LateKind { from: draft.masters().collect(), what, ppm: 400_000, most_ms: 40 }
            }
        };
        draft.fault(begins_ms, draft.range(300, 800), kind);
    }
}

fn hot_request(draft: &Draft, key: String) -> Operation {
    match draft.range(0, 19) {
        0..4 => get(key),
        4..12 => Operation::Etcd { step: EtcdStep::Read, luck: draft.luck() },
        12..15 => put(key),
        15..17 => Operation::Etcd { step: EtcdStep::Update, luck: draft.luck() },
        17 => Operation::CompareAndSet { key, expect: Expectation::LastValue },
        18 => Operation::CompareAndSet { key, expect: Expectation::LastRevision },
        _ => Operation::Delete { key },
    }
}

/// A leader hears old answers of its followers when these have long elected another.
pub(crate) fn deposed_leaders(draft: &mut Draft) {
    // The leader waits long before it steps down, and the others do not.
    draft.plan.masters.timing_ms = [50, 150, 600, 400, 5_000];
    draft.new_client.timeout_ms = 40;
    draft.client_plan(OPERATOR).timeout_ms = 40;
    let clients = draft.clients(6);

    for at_ms in draft.times(1_800, 2_500) {
        if draft.percent(50) {
            // All answers to the leader's last round arrive just before it would step down.
            let leader = draft.master();
            draft.transfer(at_ms, leader);
            let held = Clog { from: draft.masters_except(&[leader]), to: vec![leader] };
            draft.fault(at_ms + 200, draft.range(450, 580), held);
        } else {
            let what = Message::HeartbeatAnswer;
            let most_ms = draft.pick(&[300, 700, 1_200]);
            draft.fault(
                at_ms,
                350,
                LateKind { from: draft.masters().collect(), what, ppm: 900_000, most_ms },
            );
        }
        draft.fault(at_ms + 250, 900, LEADER_MUTED);
        readers(draft, &clients, at_ms + 200, 800, 40);
    }
}

/// After writes were acknowledged, another master becomes leader. Its first entry takes long to reach the disks.
pub(crate) fn first_reads(draft: &mut Draft) {
    draft.set_syncs(3_000, draft.pick(&[8_000, 20_000, 40_000]));
    let clients = draft.clients(5);

    for at_ms in draft.times(1_200, 2_500) {
        match draft.range(0, 3) {
            0 => draft.fault(at_ms, draft.range(600, 1_500), LEADER_CUT_OFF),
            1 => draft.fault(at_ms, draft.range(5, 900), Crash { master: draft.master() }),
            _ => draft.transfer(at_ms, None),
        }
        readers(draft, &clients, at_ms - 60, 560, 20);
    }
}

/// Leaders read under a lease, while the promises of their followers are put to the test.
pub(crate) fn read_leases(draft: &mut Draft) {
    draft.read_under_lease();
    let trouble = draft.pick(&[forgotten_promises, forgotten_promises, late_transfer, lost_followers]);
    if draft.percent(40) {
        draft.plan.masters.timing_ms = [50, 1_200, 2_000, 1_500, 5_000];
    }

    let clients = draft.clients(4);
    let gap_ms = 2_000 + draft.plan.masters.timing_ms[2];
    for at_ms in draft.times(gap_ms, gap_ms + 1_000) {
        let leader = draft.master();
        draft.transfer(at_ms, leader);
        let (from_ms, for_ms) = trouble(draft, leader, at_ms + TRANSFER_MS);
        readers(draft, &clients, from_ms, for_ms, for_ms / 40);
    }
}

/// One follower receives nothing, and asks for votes again and again. When the leader is cut off, the others restart, and
/// are asked at once. Returns when and for how long reads may be stale.
fn forgotten_promises(draft: &mut Draft, leader: u8, at_ms: u64) -> (u64, u64) {
    let candidate = draft.other_master(leader);
    let cut_ms = at_ms + draft.plan.masters.timing_ms[2] + draft.range(150, 450);

    draft.fault(at_ms, cut_ms - at_ms + 1_000, Clog { from: vec![leader], to: vec![candidate] });
    draft.fault(cut_ms, 1_000, isolated(leader));
    for master in draft.masters_except(&[leader, candidate]) {
        draft.fault(cut_ms + draft.range(0, 5), draft.range(1, 10), Crash { master });
    }
    (cut_ms, 400)
}

/// The leader hands over, and its message arrives when it has given that up.
fn late_transfer(draft: &mut Draft, leader: u8, at_ms: u64) -> (u64, u64) {
    let to = draft.other_master(leader);
    let by_ms = draft.plan.masters.timing_ms[2] + draft.pick(&[50, 250, 1_000]);

    draft.fault(at_ms - 5, draft.range(10, 60), SlowLink { from: leader, to, by_ms });
    draft.transfer(at_ms, to);
    (at_ms + by_ms - 200, 800)
}

/// The leader is cut off, and at that moment followers lose their connections or restart.
fn lost_followers(draft: &mut Draft, leader: u8, at_ms: u64) -> (u64, u64) {
    draft.fault(at_ms, draft.range(800, 3_000), IsolateLeader { one_way: false, deaf: draft.percent(20) });

    let restarts = draft.percent(50);
    for master in draft.subset(&draft.masters_except(&[leader]), 70) {
        let (at_ms, kind) =
            if restarts { (at_ms, Crash { master }) } else { (at_ms - 1, ResetPeers { master }) };
        draft.fault(at_ms, draft.range(1, 15), kind);
    }
    (at_ms, 1_000)
}
