//! The scenes of the stack level that add actions, change settings, or must know the faults of all other scenes.

use super::{
    PART_SERVICES,
    leader_changes::{add, some_place},
    percent, pick,
    repaired::shuffled,
    states::more_clients,
};
use crate::{
    common::{endpoint::PLACES, random::again},
    plan::{
        Action, ActionKind, Damageable, Fault, FaultKind, LogPlan, MemberAction, MemberStep, Operation, Plan,
        RunPlan, Settings, TlsStep,
    },
};
use quorate_core::random::Rng;

/// Adds one scene to a plan.
type Scene = fn(&mut Rng, &mut RunPlan);

/// All scenes, each with the percentage of seeds that have it, and the most clients that it adds.
const SCENES: [(u64, usize, Scene); 5] =
    [(20, 2, tls), (15, 1, broken_streams), (8, 0, full_disks), (10, 0, rotten_log), (30, 1, moves)];

/// How long before the end of the faults the masters go away that miss the moves, in milliseconds.
const AWAY_MS: u64 = 4_000;

pub(super) fn add_to(plan: &mut RunPlan) {
    let mut draws = Rng::new(again(plan.seed(), 1), PART_SERVICES);

    for (number, (cases, clients, scene)) in (1..).zip(SCENES) {
        let own = &mut Rng::new(draws.any(), number);
        if percent(own, cases) && plan.base.clients.len() + clients < PLACES {
            scene(own, plan);
        }
    }
    plan.base.faults.sort_by_key(|fault| fault.at_ms);
}

/// Adds a client that takes some of these actions until the faults end, with pauses of at most `gap_ms`.
fn acting_client(
    draws: &mut Rng,
    plan: &mut RunPlan,
    gap_ms: u64,
    kind: impl Fn(&mut Rng, u8) -> ActionKind,
) {
    let client = more_clients(&mut plan.base, 1) as u8;

    let mut at_ms = draws.range(1_000, 2_000);
    while at_ms < plan.base.duration_ms {
        plan.actions.push(Action { at_ms, for_ms: 0, kind: kind(draws, client) });
        at_ms += draws.range(1, gap_ms);
    }
}

/// The masters speak TLS. An operator changes their files, while a user calls them with all kinds of certificates.
fn tls(draws: &mut Rng, plan: &mut RunPlan) {
    use TlsStep::{Call, ChangeAuthority, Misissue, Renew, Revoke};

    for (gap_ms, steps) in [(8_000, &[Renew, Revoke, Misissue, ChangeAuthority][..]), (250, &[Call][..])] {
        acting_client(draws, plan, gap_ms, |draws, client| ActionKind::Tls {
            client,
            step: *pick(draws, steps),
            luck: draws.any() as u32,
        });
    }
}

fn broken_streams(draws: &mut Rng, plan: &mut RunPlan) {
    acting_client(draws, plan, 8_000, |draws, client| ActionKind::BreakStreams {
        client,
        luck: draws.any() as u32,
    });
}

/// One disk after the other is full for a while, and snapshots are due all the time.
fn full_disks(draws: &mut Rng, plan: &mut RunPlan) {
    let plan = &mut plan.base;
    plan.masters.snapshot_entries = *pick(draws, &[3, 20]);
    plan.masters.trailing_entries = *pick(draws, &[0, 5]);

    let mut at_ms = draws.range(1_500, 3_000);
    while at_ms < plan.duration_ms {
        let for_ms = draws.range(500, 2_500);
        plan.faults.push(Fault {
            at_ms,
            for_ms,
            kind: FaultKind::FullDisk { master: some_place(draws, plan) },
        });
        at_ms += for_ms + draws.range(500, 3_000);
    }
}

/// A scrub finds damage in an old segment of the log. No snapshot is due that would replace the segment anyway.
fn rotten_log(draws: &mut Rng, plan: &mut RunPlan) {
    let base = &plan.base;
    let rot = |master, at_ms| Fault { at_ms, for_ms: 1, kind: FaultKind::Rot { master, snapshot: false } };
    let can_be_spared = |master: &u8| {
        let damaged = Plan { faults: [&base.faults[..], &[rot(*master, 0)]].concat(), ..base.clone() };
        damaged.survivable() && Damageable::of(&damaged).recoverable(base.masters.clocks.len())
    };
    if base.masters.founders > 0 {
        return;
    }
    let Some(master) = shuffled(draws, base.masters.clocks.len()).into_iter().find(can_be_spared) else {
        return;
    };

    plan.settings = Some(Settings { value_files: false, segment_bytes: 4 << 10, ..plan.settings() });
    let base = &mut plan.base;
    base.masters.snapshot_entries = 100_000;
    base.masters.log.snapshot_bytes = LogPlan::default().snapshot_bytes;

    // The pauses are longer than a master may take to mend its files.
    for at_ms in (draws.range(3_000, 4_000)..base.duration_ms).step_by(7_000) {
        base.faults.push(rot(master, at_ms));
        base.faults.push(Fault { at_ms: at_ms + 20, for_ms: 1, kind: FaultKind::Scrub { master } });
    }
}

/// Masters get new addresses while a minority is away, which returns with the old ones.
///
/// Of three masters, the two that stay move: the third can only answer them on their own streams. Of five, the two move that
/// are away, and two others end as they return: they need each other, and only the fifth knows where they are.
fn moves(draws: &mut Rng, plan: &mut RunPlan) {
    let plan = &mut plan.base;
    let is_whole = plan.masters.founders == 0 && Damageable::of(plan).masters.is_empty();
    if !is_whole || plan.duration_ms < AWAY_MS + 1_000 {
        return;
    }

    let places = shuffled(draws, plan.masters.clocks.len());
    let (away, moving, ending) = match places.len() {
        3 => (&places[..1], &places[1..], &[][..]),
        5 => (&places[..2], &places[..2], &places[3..]),
        _ => return,
    };
    plan.masters.founders = places.len() as u8;
    if let Some(core) = &mut plan.core {
        core.masters = places[..3].to_vec();
        core.masters.sort_unstable();
    }

    let leaves_ms = plan.duration_ms - AWAY_MS;
    let crash = |master, at_ms| Fault { at_ms, for_ms: 2 * AWAY_MS, kind: FaultKind::Crash { master } };
    plan.faults.extend(away.iter().map(|master| crash(*master, leaves_ms)));
    plan.faults.extend(ending.iter().map(|master| crash(*master, leaves_ms + AWAY_MS - 20)));

    let client = more_clients(plan, 1);
    for (master, later_ms) in moving.iter().zip([100, 1_000]) {
        let steps = vec![MemberStep { what: MemberAction::Update, master: *master }];
        add(plan, client, leaves_ms + later_ms, Operation::ChangeMembers { steps });
    }
}
