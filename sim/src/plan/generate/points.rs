//! Activates fault points. Only some seeds have any, and each point then fires once in a chosen number of times.

use super::{PART_POINTS, percent, pick};
use crate::plan::{Fault, FaultKind, Plan, validate::TIME_MOST_MS};
use quorate_core::{point::FaultPoint, random::Rng};

/// The percentage of seeds with fault points.
const SEEDS: u64 = 25;

pub(super) fn points(plan: &Plan) -> Vec<Fault> {
    let mut draws = Rng::new(plan.seed, PART_POINTS);
    if !percent(&mut draws, SEEDS) {
        return Vec::new();
    }
    let share = *pick(&mut draws, &[5, 15, 40]);
    let masters = plan.masters.clocks.len() as u8;
    let mut faults = Vec::new();
    for (number, point) in (1..).zip(FaultPoint::ALL.iter().filter(|point| point.is_permitted())) {
        let mut own = Rng::new(draws.any(), number);
        if !percent(&mut own, share) {
            continue;
        }
        let one_in = *pick(&mut own, &[2, 3, 10, 40, 200]);
        // Either on all masters all the time, or on each of them for a while.
        let always = percent(&mut own, 50);
        for master in 0..masters {
            let at_ms = if always { 0 } else { own.range(0, plan.duration_ms) };
            let for_ms = if always {
                (plan.duration_ms + 1).min(TIME_MOST_MS)
            } else {
                own.range(200, plan.duration_ms.max(200))
            };
            let for_ms = for_ms.min(TIME_MOST_MS);
            if always || percent(&mut own, 60) {
                let kind = FaultKind::Point { master, point: point.key().to_owned(), one_in };
                faults.push(Fault { at_ms, for_ms, kind });
            }
        }
    }
    faults
}
