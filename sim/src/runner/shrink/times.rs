//! Makes a plan shorter: it removes everything after the violation, closes gaps, and shortens faults and rounds times.

use super::{reduce::reduce, search::Search};
use crate::plan::{Plan, RunPlan};

const MILLISECOND: u64 = 1_000_000;
/// The length to which a gap is reduced, in milliseconds.
const GAP: u64 = 50;
/// Times are rounded to multiples of one of these, in milliseconds.
const UNITS: [u64; 5] = [1_000, 500, 100, 50, 10];
/// The length of a plan is a multiple of this, in milliseconds.
const END: u64 = 100;
/// The shortest fault, in milliseconds.
const SHORTEST: u64 = 10;

/// Removes everything that is planned for after the violation.
pub(super) fn truncate(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    if search.before_settling() {
        let end_ms = (search.violation.time / MILLISECOND + 1).next_multiple_of(END);
        changed |= search.one(|plan| {
            let mut plan = plan.clone();
            plan.base.duration_ms = plan.base.duration_ms.min(end_ms);
            plan.base.faults.retain(|fault| fault.at_ms <= end_ms);
            plan.actions.retain(|action| action.at_ms <= end_ms);
            for client in &mut plan.base.clients {
                client.operations.retain(|operation| operation.at_ms <= end_ms);
            }
            plan.base.left_out.clear();
            plan.base.recovery = None;
            Some(plan)
        });
    }
    changed
}

/// The beginnings and ends of everything in the plan.
fn planned(plan: &RunPlan) -> Vec<u64> {
    let faults = plan.spans().flat_map(|(at_ms, for_ms)| [at_ms, at_ms + for_ms]);
    let operations = plan.base.clients.iter().flat_map(|client| &client.operations);
    let mut times: Vec<u64> = faults.chain(operations.map(|operation| operation.at_ms)).collect();
    times.extend([0, plan.base.duration_ms]);
    times.sort_unstable();
    times.dedup();
    times
}

/// Moves everything after a time forward.
fn earlier(plan: &RunPlan, after: u64, by: u64) -> RunPlan {
    let mut plan = plan.clone();
    let moved = |at: u64| if at > after { at - by } else { at };
    for (at_ms, for_ms) in plan.spans_mut() {
        let end = moved(*at_ms + *for_ms);
        *at_ms = moved(*at_ms);
        *for_ms = end.saturating_sub(*at_ms);
    }
    for client in &mut plan.base.clients {
        for operation in &mut client.operations {
            operation.at_ms = moved(operation.at_ms);
        }
    }
    plan.base.duration_ms = moved(plan.base.duration_ms);
    plan
}

/// Closes gaps, and shortens long faults.
pub(super) fn shorten(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    for part in [1, 2, 4] {
        changed |= close_gaps(search, part);
    }
    changed |= shorten_faults(search);
    changed | truncate(search)
}

/// Reduces each gap by one `part`th of the possible reduction.
fn close_gaps(search: &mut Search<'_>, part: u64) -> bool {
    let mut changed = false;
    loop {
        let times = planned(&search.best);
        let mut gaps: Vec<(u64, u64)> = times
            .windows(2)
            .map(|pair| ((pair[1] - pair[0]).saturating_sub(GAP) / part, pair[0]))
            .filter(|&(by, _)| by >= GAP)
            .collect();
        gaps.sort_unstable_by(|one, other| other.cmp(one));
        let shorter = |plan: &RunPlan, number: usize| {
            let (by, after) = *gaps.get(number)?;
            Some(earlier(plan, after, by))
        };
        if search.first(gaps.len(), shorter).is_none() {
            return changed;
        }
        changed = true;
    }
}

fn shorten_faults(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    let mut place = 0;
    loop {
        let Some((_, long)) = search.best.spans().nth(place) else { return changed };
        let lengths: Vec<u64> = [SHORTEST, long / 8, long / 4, long / 2]
            .into_iter()
            .filter(|&length| length < long && length >= SHORTEST)
            .collect();
        let with = |plan: &RunPlan, number: usize| {
            let mut plan = plan.clone();
            *plan.spans_mut().nth(place)?.1 = *lengths.get(number)?;
            Some(plan)
        };
        changed |= search.first(lengths.len(), with).is_some();
        place += 1;
    }
}

/// The times of a plan that are not multiples of a unit.
fn uneven(plan: &mut RunPlan, unit: u64) -> Vec<&mut u64> {
    let Plan { faults, clients, .. } = &mut plan.base;
    let actions = plan.actions.iter_mut().flat_map(|action| [&mut action.at_ms, &mut action.for_ms]);
    let faults = faults.iter_mut().flat_map(|fault| [&mut fault.at_ms, &mut fault.for_ms]);
    let operations = clients.iter_mut().flat_map(|client| &mut client.operations);
    let operations = operations.map(|operation| &mut operation.at_ms);
    let all = faults.chain(operations).chain(actions);
    all.filter(|time| **time % unit != 0).collect()
}

/// Rounds times, for better readability. It may open gaps, so it is the last stage.
pub(super) fn round(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    for unit in UNITS {
        changed |= reduce(
            search,
            |plan| uneven(&mut plan.clone(), unit).len(),
            |plan, range| {
                let mut plan = plan.clone();
                for time in uneven(&mut plan, unit).get_mut(range)? {
                    **time = (**time + unit / 2) / unit * unit;
                }
                let sorted = plan.base.faults.is_sorted_by_key(|fault| fault.at_ms);
                (sorted && plan.base.faults.iter().all(|fault| fault.for_ms > 0)).then_some(plan)
            },
        );
    }
    changed
}
