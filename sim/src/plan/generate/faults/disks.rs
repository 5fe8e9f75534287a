//! Logs, snapshots and states: disks that are full, rotten, slow or without power, just when that matters.

use super::{LEADER_CUT_OFF, deaf, isolated, lost};
use crate::plan::{
    Expectation,
    FaultKind::*,
    LogPlan, MemberAction, MessageKind as Message, Operation,
    generate::{
        Draft,
        draft::{OPERATOR, READY_MS, get, put},
        workloads::submitted_jobs::batch,
    },
};
use quorate_core::limits::{HELD_BYTES, TRAILING_ENTRIES};

/// Followers need snapshots again and again. Something goes wrong with most of them.
pub(crate) fn snapshot_transfers(draft: &mut Draft) {
    draft.snapshot_every(draft.pick(&[1, 3, 5, 10]));
    draft.plan.masters.log.snapshot_rate = draft.pick(&[0, 100_000]);
    draft.plan.masters.log.held_bytes = draft.pick(&[0, 0, 2_000, 20_000, HELD_BYTES]);
    draft.steady_writes(2, 80);
    if draft.percent(50) {
        let most_ms = draft.pick(&[20, 100, 400]);
        for what in [Message::Snapshot, Message::SnapshotReply] {
            draft.throughout(LateKind { from: draft.masters().collect(), what, ppm: 600_000, most_ms });
        }
        draft.throughout(Duplicate { ppm: 300_000, most_ms: 2 * most_ms });
    }

    let troubles = draft.subset(&[0, 1, 1, 2, 3, 4], 30);
    for at_ms in draft.times(1_500, 2_800) {
        let master = draft.master();
        let back_ms = at_ms + draft.range(700, 1_400);
        draft.fault(at_ms, back_ms - at_ms, if draft.percent(70) { isolated(master) } else { deaf(master) });

        match if draft.percent(30) { 1 } else { draft.pick(&troubles) } {
            0 => draft.fault(back_ms + draft.range(20, 300), draft.range(10, 60), Crash { master }),
            1 => draft.fault(back_ms - 100, 900, FullDisk { master }),
            2 => draft.fault(back_ms - 100, draft.range(200, 900), ReadError { master: draft.master() }),
            // It saves the snapshot of a new leader, and loses power before the new term is in its log.
            3 => {
                draft.transfer(back_ms - 400, None);
                draft.fault(back_ms - 100, 500, SlowDisk { master, sync_ms: 2_000 });
                draft.fault(back_ms + 400, 100, PowerLoss { master });
            }
            _ => {}
        }
    }

    // The chunks of the last snapshot are lost, and no new leader begins its transfer again.
    if draft.percent(50) {
        let master = draft.repaired().masters[0];
        draft.fault(draft.before_end(1_200), 700, deaf(master));
        draft.fault(draft.before_end(1_200), 1_190, lost(Message::Snapshot, &draft.masters_except(&[]), &[]));
    }
}

/// Appends are so late that the leader sends a snapshot. They arrive while that is loaded, and are not durable when it is done.
pub(crate) fn overtaken_loads(draft: &mut Draft) {
    // A single slow link must not depose the leader.
    draft.plan.masters.timing_ms = [50, 1_000, 2_000, 3_000, 5_000];
    let (entries, writers) = draft.pick(&[(5, 1), (20, 5)]);
    draft.snapshot_every(entries);
    draft.set_syncs(200, 1_000);
    draft.plan.disk.load_us = 400_000;
    draft.new_client.timeout_ms = 20;
    let writers = draft.clients(writers);

    for at_ms in draft.times(1_500, 2_000) {
        let to = draft.master();
        let (for_ms, by_ms) = (draft.pick(&[60, 130, 130]), draft.range(300, 520));
        for from in draft.masters_except(&[to]) {
            draft.fault(at_ms, for_ms, SlowLink { from, to, by_ms });
        }
        if draft.percent(20) {
            draft.fault(at_ms, for_ms, CutClients { master: draft.other_master(to) });
        }
        draft.fault(at_ms + by_ms - 10, 400, SlowDisk { master: to, sync_ms: 500 });
        writers
            .repeat(7)
            .into_iter()
            .for_each(|writer| draft.ask(writer, at_ms + 1, put(format!("overtakes-{writer}"))));
    }
}

/// Many entries come at once, and reach the disks in several writes, while masters lose power and are cut off.
pub(crate) fn split_writes(draft: &mut Draft) {
    draft.set_syncs(500, draft.pick(&[2_000, 8_000, 20_000]));
    draft.plan.masters.batch_us = vec![draft.pick(&[500, 2_000]); draft.masters().len()];
    for master in draft.masters() {
        draft.throughout(Point { master, point: "write-one".into(), one_in: draft.pick(&[1, 1, 2, 5]) });
        if draft.percent(60) {
            draft.throughout(JoinedSyncs { master });
        }
    }

    let writers = draft.clients(6);
    for at_ms in draft.times(500, 1_500).into_iter().take(12) {
        for (number, &writer) in (0..draft.range(30, 90)).zip(writers.iter().cycle()) {
            draft.ask(writer, at_ms, put(format!("piece-{}", number % 3)));
        }
        // The leader is deposed, and its log is cut while many of those writes are still pending.
        if draft.percent(40) {
            let master = draft.master();
            draft.transfer(at_ms - 200, master);
            draft.fault(at_ms, 1_200, SlowDisk { master, sync_ms: draft.range(100, 400) });
            draft.fault(at_ms, draft.range(450, 700), isolated(master));
            continue;
        }
        for _ in 0..draft.range(1, 2) {
            let (for_ms, kind) = match draft.range(0, 6) {
                0 => (draft.range(5, 200), PowerLossAll {}),
                1 | 2 => (draft.range(5, 600), PowerLoss { master: draft.master() }),
                3 => (draft.range(300, 1_200), isolated(draft.master())),
                _ => (draft.range(300, 1_200), LEADER_CUT_OFF),
            };
            draft.fault(at_ms + draft.range(0, 60), for_ms, kind);
        }
    }
}

/// A scrub finds damage in an old segment of the log, and no snapshot is due that would replace the segment anyway.
pub(crate) fn rotten_log(draft: &mut Draft) {
    let Some(master) = draft.damageable_master() else { return };
    draft.plan.masters.snapshot_entries = 100_000;
    draft.plan.masters.trailing_entries = TRAILING_ENTRIES;
    draft.plan.masters.log = LogPlan::default();
    draft.setting_changes.push(|settings| settings.segment_bytes = 4 << 10);
    if draft.percent(60) {
        draft.setting_changes.push(|settings| settings.value_files = false);
    }
    draft.steady_writes(1, 200);
    // Only entries before the last batch can rot, so the log needs some length from the start.
    for writer in draft.clients(2).repeat(30) {
        draft.ask(writer, READY_MS, put("early"));
    }

    // The pauses are longer than a master may take to repair its files.
    for at_ms in (draft.range(2_000, 4_000)..draft.before_end(6_000).max(4_001)).step_by(7_000) {
        draft.fault(at_ms, 1, Rot { master, snapshot: false });
        draft.fault(at_ms + 20, 1, Scrub { master });
    }
}

/// One disk after the other is full for a while, and snapshots are due all the time.
pub(crate) fn full_disks(draft: &mut Draft) {
    draft.snapshot_every(draft.pick(&[3, 20]));
    draft.steady_writes(1, 200);

    for at_ms in draft.times(2_600, 5_000) {
        draft.fault(at_ms, draft.range(500, 2_500), FullDisk { master: draft.master() });
    }
}

/// Masters raise the alarm that they lack disk space, and may be removed meanwhile. Later there is space again.
pub(crate) fn space_alarms(draft: &mut Draft) {
    let removes = draft.plan.masters.founders > 0 || draft.masters().len() >= 3 && draft.percent(40);
    if removes && draft.plan.masters.founders == 0 {
        draft.add_spares(0);
    }
    let clients = draft.clients(2);

    for at_ms in draft.times(1_200, 3_500).into_iter().take(8) {
        let for_ms = draft.range(200, 1_500);
        // The cluster rejects writes only if the masters with free space are no quorum.
        let masters = draft.shuffled(draft.masters());
        let master = masters[0];
        for &master in &masters[..draft.pick(&[1, masters.len() / 2 + 1])] {
            draft.ask(OPERATOR, at_ms, Operation::RaiseAlarm { master });
        }
        if removes && draft.percent(50) {
            for (later_ms, what) in
                [(50, MemberAction::Remove), (for_ms, MemberAction::Add), (for_ms, MemberAction::Promote)]
            {
                draft.change_members(OPERATOR, at_ms + later_ms, &[(what, master)]);
            }
        }

        for number in 0..draft.range(8, 24) {
            let key = format!("room-{}", draft.range(0, 2));
            let operation = match draft.range(0, 9) {
                0..4 => put(key),
                4 | 5 => Operation::CompareAndSet {
                    key,
                    expect: draft.pick(&[Expectation::Absent, Expectation::LastValue]),
                },
                6 | 7 => Operation::Submit { job: batch(format!("room-{}", at_ms + number), 1, [5, 300]) },
                8 => Operation::Delete { key },
                _ => get(key),
            };
            draft.ask(draft.pick(&clients), at_ms + draft.range(0, for_ms + 600), operation);
        }

        let end = match draft.range(0, 9) {
            0..6 => Operation::DisarmAlarm { master: None },
            6 | 7 => Operation::DisarmAlarm { master: Some(master) },
            8 => Operation::ClearAlarm { master },
            _ => continue,
        };
        draft.ask(OPERATOR, at_ms + for_ms, end);
    }
}

/// Some masters compute a wrong hash of their state, often the leader, while so much is written that states are compared.
pub(crate) fn differing_states(draft: &mut Draft) {
    let writers = draft.clients(6);
    let is_troubled = draft.percent(50);
    let mut times = draft.times(2_500, 4_000);
    times.truncate(4);
    // A difference at the very end is found only after the faults.
    times.extend(draft.percent(30).then(|| draft.before_end(draft.range(50, 500)).max(READY_MS)));

    for at_ms in times {
        for &writer in writers.iter().cycle().take(270) {
            draft.ask(writer, at_ms, put(format!("state-{writer}")));
        }

        let count = if is_troubled { draft.pick(&[1, 1, 2, draft.masters().len()]) } else { 1 };
        let wrong = draft.shuffled(draft.masters());
        draft.transfer(at_ms - 300, wrong[draft.pick(&[0, 1])]);
        wrong[..count].iter().for_each(|&master| draft.fault(at_ms - 100, 2_000, WrongState { master }));

        let (later_ms, master) = (at_ms + draft.range(0, 600), draft.master());
        let for_ms = draft.range(20, 2_000);
        match if is_troubled { draft.range(0, 6) } else { continue } {
            0 => draft.fault(later_ms, for_ms, Crash { master }),
            1 => draft.fault(later_ms, for_ms, Pause { master }),
            2 => draft.fault(later_ms, for_ms, LEADER_CUT_OFF),
            3 => draft.fault(later_ms, for_ms, isolated(wrong[0])),
            4 => draft.transfer(later_ms, master),
            _ => {}
        }
    }
}
