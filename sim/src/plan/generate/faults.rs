//! Chooses which faults occur, and when. Each seed uses only some kinds of faults (swarm testing), because many kinds
//! together can hide an error that few of them reveal.

use super::{PART_FAULTS, kinds, percent, pick};
use crate::plan::{Damageable, Fault, FaultKind, Plan};
use quorate_core::random::Rng;

pub(super) fn faults(plan: &Plan, damageable: &Damageable) -> (Vec<Fault>, Vec<u8>) {
    let mut draws = Rng::new(plan.seed, PART_FAULTS);
    if percent(&mut draws, 8) {
        return (Vec::new(), Vec::new());
    }
    let mut faults = Vec::new();
    let share = *pick(&mut draws, &[6, 15, 30, 60]);
    let mix: Vec<&kinds::GenerateFault> = kinds::ALL.iter().filter(|_| percent(&mut draws, share)).collect();
    if !mix.is_empty() {
        let shape = kinds::Shape::of(plan, damageable);
        let gap = *pick(&mut draws, &[400, 1_200, 3_000, 6_000]);
        let mut at_ms = draws.range(300, 3_000);
        while at_ms < plan.duration_ms {
            if let Some((for_ms, kind)) = pick(&mut draws, &mix)(&mut draws, &shape) {
                // A false sync only has an effect if a power loss follows.
                if let (FaultKind::LyingSync { master }, true) = (&kind, percent(&mut draws, 70)) {
                    let kind = FaultKind::PowerLoss { master: *master };
                    let (begins_ms, for_down_ms) = (at_ms + draws.range(1, for_ms), draws.range(5, 600));
                    faults.push(Fault { at_ms: begins_ms, for_ms: for_down_ms, kind });
                }
                faults.push(Fault { at_ms, for_ms, kind });
            }
            at_ms += draws.range(1, 2 * gap);
        }
        standing(&mut draws, plan, &mix, &shape, &mut faults);
    }
    let left_out = gone_for_good(&mut draws, plan.duration_ms, damageable, &mut faults);
    faults.sort_by_key(|fault| fault.at_ms);
    (faults, left_out)
}

/// Faults that are active when the settle phase begins, and stay active forever outside the core.
fn standing(
    draws: &mut Rng,
    plan: &Plan,
    mix: &[&kinds::GenerateFault],
    shape: &kinds::Shape,
    faults: &mut Vec<Fault>,
) {
    const BEFORE_MS: u64 = 1_500;
    for _ in 0..*pick(draws, &[0, 1, 2, 4]) {
        if let Some((_, kind)) = pick(draws, mix)(draws, shape) {
            let at_ms = plan.duration_ms.saturating_sub(draws.range(1, BEFORE_MS));
            faults.push(Fault { at_ms, for_ms: BEFORE_MS + draws.range(1, BEFORE_MS), kind });
        }
    }
}

/// Masters whose directories may be damaged are wiped, break for good, or are stopped at the end.
fn gone_for_good(
    draws: &mut Rng,
    duration_ms: u64,
    damageable: &Damageable,
    faults: &mut Vec<Fault>,
) -> Vec<u8> {
    let mut left_out = Vec::new();
    for &master in &damageable.masters {
        let at_ms = draws.range(duration_ms.min(3_000), duration_ms);
        let kind = match draws.range(0, 11) {
            0 => FaultKind::Wipe { master },
            1 => FaultKind::SyncError { master, restart: false },
            2..=3 => {
                left_out.push(master);
                continue;
            }
            _ => continue,
        };
        faults.push(Fault { at_ms, for_ms: draws.range(10, 3_000), kind });
    }
    left_out
}
