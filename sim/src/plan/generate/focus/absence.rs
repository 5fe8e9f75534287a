//! A subject of the stack level, where masters find each other by addresses: a founder is away while all others are exchanged.

use super::{super::members::add_spares, Stage, consensus::change, stage::READY_MS};
use crate::plan::{
    FaultKind,
    MemberAction::{Add, Promote, Remove},
};

/// When the other founders are switched off for good.
const EXCHANGED_MS: u64 = 5_000;
/// The shortest plan in which the first one comes back before the faults end.
pub(super) const LEAST_DURATION_MS: u64 = 6_000;

/// It knows no address that anybody still has, so it must answer on the connections that the new members open.
pub(super) fn all_others_exchanged(stage: &mut Stage) {
    add_spares(&mut stage.draws, &mut stage.plan, 2);
    stage.plan.masters.programs.resize(5, stage.plan.masters.programs[0]);
    if let Some(core) = &mut stage.plan.core {
        core.masters = vec![0, 3, 4];
    }
    stage.steady_writes(1, 300);

    let later_ms = stage.range(1, 500);
    stage.fault(READY_MS, EXCHANGED_MS - READY_MS + later_ms, FaultKind::Crash { master: 0 });
    for master in [3, 4] {
        change(stage, 0, READY_MS + 500, &[(Add, master)]);
    }

    // The leader refuses until the new ones have most of its log.
    for at_ms in (2 * READY_MS..EXCHANGED_MS).step_by(400) {
        change(stage, 0, at_ms, &[(Promote, 3), (Promote, 4), (Remove, 1), (Remove, 2)]);
    }
    for master in [1, 2] {
        stage.fault(EXCHANGED_MS, stage.plan.duration_ms, FaultKind::Crash { master });
    }
}
