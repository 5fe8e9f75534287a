//! Masters with other programs than the shipped one, and feature levels that rise and fall.

use crate::plan::{
    FaultKind, Operation,
    generate::{
        Draft,
        draft::{OPERATOR, READY_MS, put},
    },
};
use quorate_core::level::{FEATURE_LEVEL, FIRST_LEVEL, SHIPPED_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL};

/// Most real clusters that are behind run the last release.
fn old_level(draft: &Draft) -> u32 {
    let any = draft.range(FIRST_LEVEL.into(), u64::from(SHIPPED_LEVEL) - 1) as u32;
    draft.pick(&[FIRST_LEVEL, SHIPPED_LEVEL - 1, TIMESTAMPS_LEVEL, any, any, any])
}

pub(crate) fn old_programs(draft: &mut Draft) {
    let level = old_level(draft);
    draft.plan.masters.programs.fill(level);
}

/// The founders run the next program, so that everything else uses its formats. A machine that joins is too old at first.
pub(crate) fn next_programs(draft: &mut Draft) {
    let founders = draft.plan.masters.founding();
    draft.plan.masters.programs[..founders].fill(FEATURE_LEVEL);
}

/// Upgrades one master after the other. The level may then be held, the programs downgraded, and upgraded again.
pub(crate) fn upgrades(draft: &mut Draft) {
    let (old, new) = (old_level(draft), draft.pick(&[SHIPPED_LEVEL, FEATURE_LEVEL]));
    let first = draft.pick(&[[old, old], [old, old], [old, old], [new, new], [old, new]]);
    draft.plan.masters.programs = draft.masters().map(|_| draft.pick(&first)).collect();
    draft.steady_writes(1, 500);

    let upgraded_ms = roll_out(draft, new, draft.range(300, 2_000.max(draft.plan.duration_ms / 4)));
    if draft.percent(30) {
        return;
    }

    // Sometimes the level is held before the last master is upgraded.
    let held_ms = if draft.percent(30) { draft.sometime() } else { upgraded_ms };
    draft.ask(OPERATOR, held_ms, Operation::HoldLevel { most: old });
    let downgraded_ms = roll_out(draft, old, upgraded_ms.max(held_ms) + draft.range(50, 1_500));
    if draft.percent(60) {
        let upgraded_ms = roll_out(draft, new, downgraded_ms);
        draft.ask(OPERATOR, upgraded_ms + draft.range(0, 500), Operation::HoldLevel { most: 0 });
    }
}

/// Gives nearly every master a program of this level. Returns the time when the last one has it.
fn roll_out(draft: &mut Draft, level: u32, mut at_ms: u64) -> u64 {
    let gap_ms = draft.pick(&[100, 300, 800, 1_500]);

    for master in draft.shuffled(draft.masters()) {
        if draft.percent(92) {
            let for_ms = draft.range(5, 600);
            draft.fault(at_ms, for_ms, FaultKind::NewProgram { master, level });
            at_ms += for_ms + draft.range(0, gap_ms);
        }
    }
    at_ms
}

/// An operator lowers the level and lets it rise again and again, while clients write.
pub(crate) fn held_levels(draft: &mut Draft) {
    let mut from_ms = READY_MS;
    if draft.percent(60) {
        next_programs(draft);
        from_ms = last_upgrade(draft);
    }
    if draft.percent(40) {
        // Only the way back then makes a master cut its log.
        draft.plan.masters.snapshot_entries = 100_000;
    }

    // A collection leaves messages in a feed, which a downgrade below the level of feeds must delete.
    let lowest = draft.pick(&[TICKS_LEVEL, TIMESTAMPS_LEVEL, old_level(draft)]);
    if lowest < TICKS_LEVEL {
        draft.ask(OPERATOR, READY_MS, Operation::CreateCollection { name: "levels".into() });
    }

    let writers = draft.clients(4);
    let mut times = draft.times(400, draft.pick(&[1_200, 5_000]));
    times.retain(|at_ms| *at_ms > from_ms);
    // The level is held at the end, when all logs must have left the higher one.
    times.truncate(times.len().saturating_sub(1) | 1);

    for (round, at_ms) in times.into_iter().enumerate() {
        let most = if round % 2 == 0 { draft.pick(&[SHIPPED_LEVEL, SHIPPED_LEVEL - 1, lowest]) } else { 0 };
        draft.ask(OPERATOR, at_ms, Operation::HoldLevel { most });
        for &writer in writers.iter().cycle().take(24) {
            draft.ask(writer, at_ms - 3, put(format!("level-{writer}")));
        }
    }
}

/// One master has an older program, and is down while leaders change, so these have never heard its level. Returns the
/// time of its upgrade.
fn last_upgrade(draft: &mut Draft) -> u64 {
    const UPGRADED_MS: u64 = 3_000;

    let master = draft.master();
    draft.plan.masters.programs[usize::from(master)] = draft.pick(&[FIRST_LEVEL, SHIPPED_LEVEL]);
    draft.fault(READY_MS, 1_000, FaultKind::Crash { master });
    draft.transfer(READY_MS + 600, None);
    draft.fault(UPGRADED_MS, 50, FaultKind::NewProgram { master, level: FEATURE_LEVEL });
    UPGRADED_MS
}
