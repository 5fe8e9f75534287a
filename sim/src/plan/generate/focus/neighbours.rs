//! Workloads that have nothing to do with executors, and so can run beside any subject of jobs.

use super::{
    super::{client_scenes, election, etcd, orders, participants, sources, users},
    Stage,
    stage::READY_MS,
};
use crate::{
    common::fixtures::GUESTS,
    plan::{ElectionStep, FaultKind, MigrationStep, Operation, RareRequest as Rare, Step, UserStep},
};

pub(super) fn election(stage: &mut Stage) {
    stage.put(election::election);
}

/// Members race for a key that its holders keep giving up. Or one member, whom no watch warns, stands still for longer than its lease.
pub(super) fn contested_election(stage: &mut Stage) {
    let stands_still = ElectionStep::Pause { ms: 3_300, stops_clock: true };
    let (members, rare, one_in) = stage.in_turn(&[
        (5, [ElectionStep::Resign, ElectionStep::Stop], 6),
        (1, [stands_still, ElectionStep::Stop], 25),
        (2, [ElectionStep::Resign; 2], 6),
    ]);

    for client in stage.clients(members) {
        for at_ms in stage.times(10, 70) {
            let step = if stage.range(1, one_in) == 1 { stage.pick(&rare) } else { ElectionStep::Work };
            let luck = stage.luck();
            stage.ask(client, at_ms, Operation::Elect { step, luck });
        }
    }
}

/// Leaders whose wall clocks are far behind give out timestamps.
pub(super) fn timestamps(stage: &mut Stage) {
    for master in stage.masters() {
        let by_ms = stage.pick(&[0, -5_000, -60_000]);
        stage.throughout(FaultKind::WallStep { master, by_ms });
    }

    let client = stage.clients(1).start;
    for at_ms in stage.times(50, 400) {
        stage.ask(client, at_ms, Operation::AllocateTimestamps { count: 1 });
    }
}

/// Rows that are written late, and more definitions than a feed keeps for a slow reader.
pub(super) fn catalog(stage: &mut Stage) {
    stage.piece_items = Some(1);
    stage.play(participants::participants);
    stage.play(client_scenes::rows);

    let author = stage.clients(1).start;
    for at_ms in stage.times(30, 200) {
        for step in
            [Step::Tick { role: participants::PROXY, ttl_ms: 3_000 }, Step::Define(stage.luck() as u8)]
        {
            stage.ask(author, at_ms, Operation::Participate { step });
        }
    }
}

/// A proxy uses its room just before that expires. The writer has read all that came earlier. In turn, the segment is sealed by then,
/// or somebody has asked for more room than is left.
pub(super) fn last_moment_rows(stage: &mut Stage) {
    let proxy = stage.clients(2).start;
    let writer = proxy + 1;
    stage.ask(writer, READY_MS, Operation::CreateCollection { name: "rows".into() });

    for (round, at_ms) in stage.times(2_200, 3_000).into_iter().enumerate() {
        if round % 2 == 0 {
            stage.ask(proxy, at_ms, Operation::AssignRows { rows: 10 });
            stage.ask(writer, at_ms + 100, Operation::SealSegments { collection: "rows".into() });
        } else {
            stage.ask(proxy, at_ms, Operation::AssignRows { rows: 40 });
            stage.ask(writer, at_ms + 1_500, Operation::AssignRows { rows: 40 });
            stage.ask(writer, at_ms + 1_500, Operation::AllocateTimestamps { count: 1 });
        }

        stage.ask(writer, at_ms + 1_400, Operation::AllocateTimestamps { count: 1 });
        stage.ask(writer, at_ms + 1_400, Operation::ReportRows {});
        stage.ask(proxy, at_ms + 1_800, Operation::AllocateTimestamps { count: 1 });
    }
}

/// A proxy ticks so late that the leader proposes the end of its lease while the tick is on its way through the log. Another one
/// keeps the barrier moving.
pub(super) fn last_moment_ticks(stage: &mut Stage) {
    /// The leader ends a lease of one second so long after its renewal.
    const LEASE_MS: u64 = 1_250;
    /// The late proxy acts on its answer for longer than the barrier takes to move. Then it ticks or registers again.
    const AGAIN_MS: u64 = 700;

    let step = Step::Tick { role: participants::PROXY, ttl_ms: 1_000 };
    let late = stage.clients(2).start;
    let steady = late + 1;

    for at_ms in stage.times(AGAIN_MS + LEASE_MS, AGAIN_MS + LEASE_MS + 3) {
        stage.ask(late, at_ms, Operation::Participate { step });
        stage.ask(late, at_ms + AGAIN_MS, Operation::Participate { step });
    }
    for at_ms in stage.times(80, 120) {
        stage.ask(steady, at_ms, Operation::Participate { step });
    }
}

pub(super) fn keys(stage: &mut Stage) {
    let has_large_values = stage.in_turn(&[true, false]);
    etcd::clients(&mut stage.draws, &mut stage.plan, has_large_values);
}

/// Keys that only the leaders compact, each time under another setting.
pub(super) fn history(stage: &mut Stage) {
    stage.steady_writes(1, 200);
    stage.rare_requests(&[Rare::FreeKeys], 2_000);
}

/// The same, while an operator limits the keys for moments.
pub(super) fn limited_keys(stage: &mut Stage) {
    /// The last limit is lifted so long before the end, when every client must be able to write.
    const MARGIN_MS: u64 = 4_000;

    keys(stage);
    let operator = stage.clients(1).start;
    stage.ask(operator, READY_MS - 200, Operation::Put { key: "kept".into() });

    for at_ms in stage.times(500, 1_500) {
        if at_ms + MARGIN_MS < stage.plan.duration_ms {
            stage.ask_rare(operator, at_ms, Rare::LimitKeys);
            stage.ask_rare(operator, at_ms + 300, Rare::FreeKeys);
        }
        stage.ask_rare(operator, at_ms + 400, Rare::KeyCall);
    }
}

pub(super) fn migration(stage: &mut Stage) {
    stage.put(sources::migration);
    stage.rare_requests(&[Rare::Source, Rare::ReadSources, Rare::ReadSources], 300);
}

/// Two operators skip the lines that a database rejects. It needs the workers of [`migration`].
pub(super) fn skips(stage: &mut Stage) {
    let client = stage.clients(2).start as u8;
    let rounds = orders::rounds(&mut stage.draws, client, stage.plan.duration_ms);
    stage.actions.extend(rounds);
}

/// An operator stops and starts tasks faster than their workers hear of it. Or the tasks stay, and the workers stand still in turn, and may be removed meanwhile.
pub(super) fn restless_migration(stage: &mut Stage) {
    use MigrationStep::{Control, Remove, Source, Task, Work};

    let (mix, gap_ms, stalls_ms) = stage.in_turn(&[
        ([Task, Control], 30, 20_000),
        ([Task, Task], 1_000, 3_000),
        ([Task, Remove], 100, 1_500),
    ]);
    let operator = stage.clients(1).start;
    for (number, at_ms) in stage.times(1, 2 * gap_ms).into_iter().enumerate() {
        for step in if number < 4 { [Source, Task] } else { mix } {
            let luck = stage.luck();
            stage.ask(operator, at_ms + READY_MS, Operation::Migrate { step, luck });
        }
    }

    for (name, client) in (0..).zip(stage.clients(4)) {
        for at_ms in stage.times(30, 200) {
            let luck = stage.luck();
            stage.ask(client, at_ms, Operation::Migrate { step: Work { name, ttl_ms: 1_000 }, luck });
        }
        for at_ms in stage.times(stalls_ms, 2 * stalls_ms) {
            stage.fault(at_ms, 1_800, FaultKind::ClientStall { client: client as u8 });
        }
    }
}

pub(super) fn rows(stage: &mut Stage) {
    stage.play(participants::participants);
    stage.rare_requests(&[Rare::Catalog, Rare::ReadCatalog, Rare::ReadCatalog], 100);
}

pub(super) fn users(stage: &mut Stage) {
    // A right must be able to go while a change is on its way to the log.
    stage.plan.disk.sync_max_us = 15_000;
    stage.play(users::users);
    roles_come_and_go(stage);
    stage.rare_requests(&[Rare::Users], 1_000);
}

/// Both roles are deleted just as their users write. They are made anew with the right to those keys, and only later granted again.
fn roles_come_and_go(stage: &mut Stage) {
    use UserStep::{AddRole, DeleteRole, Grant, GrantRole};
    const ROUND: [(u64, UserStep, &[u32]); 4] = [
        (0, DeleteRole, &[0, 2]),
        (100, AddRole, &[0, 2]),
        (100, Grant, &[12, 14]),
        (400, GrantRole, &[0, 1, 2, 3]),
    ];

    let guests = stage.plan.clients.len() - GUESTS.len()..stage.plan.clients.len();
    let admin = stage.clients(1).start;
    for at_ms in stage.times(4_000, 5_000) {
        for (later_ms, step, lucks) in ROUND {
            for &luck in lucks {
                stage.ask(admin, at_ms + later_ms, Operation::ChangeUsers { step, luck });
            }
        }

        for guest in guests.clone() {
            for later_ms in [1, 2, 3, 4, 300] {
                stage.ask(guest, at_ms + later_ms, Operation::Put { key: "guest/key".into() });
            }
        }
    }
}
