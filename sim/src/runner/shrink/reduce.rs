//! Removes items from lists: all of them, then halves, quarters, and single ones.

use super::{machines::without_clients, search::Search};
use crate::plan::RunPlan;
use core::ops::Range;

/// Removes items where possible, and returns whether it did. `count` returns the number of items in a plan, `without` a
/// plan without a range of them.
pub(super) fn reduce(
    search: &mut Search<'_>,
    count: impl Fn(&RunPlan) -> usize,
    without: impl Fn(&RunPlan, Range<usize>) -> Option<RunPlan> + Sync,
) -> bool {
    let mut changed = false;
    let mut chunk = count(&search.best);
    while chunk > 0 {
        let mut from = 0;
        loop {
            let left = count(&search.best);
            let candidates = left.saturating_sub(from).div_ceil(chunk);
            let range = |number: usize| {
                let begin = from + number * chunk;
                begin..(begin + chunk).min(left)
            };
            let Some(taken) = search.first(candidates, |plan, number| without(plan, range(number))) else {
                break;
            };
            changed = true;
            // Items that only became milder are still there and must be skipped.
            let gone = left.saturating_sub(count(&search.best)).min(range(taken).len());
            let range = range(taken);
            from = if gone >= range.len() { range.start } else { range.end - gone };
        }
        chunk = (chunk / 2).min(count(&search.best));
    }
    changed
}

/// Removes faults, and masters that are stopped at the end.
pub(super) fn faults(search: &mut Search<'_>) -> bool {
    let kept = search.one(|plan| {
        let mut plan = plan.clone();
        plan.base.recovery.take()?;
        Some(plan)
    });
    let changed = kept
        | reduce(
            search,
            |plan| plan.base.faults.len(),
            |plan, range| {
                let mut plan = plan.clone();
                plan.base.faults.drain(range);
                Some(plan)
            },
        );
    changed
        | reduce(
            search,
            |plan| plan.base.left_out.len(),
            |plan, range| {
                let mut plan = plan.clone();
                plan.base.left_out.drain(range);
                Some(plan)
            },
        )
}

/// Removes actions.
pub(super) fn actions(search: &mut Search<'_>) -> bool {
    reduce(
        search,
        |plan| plan.actions.len(),
        |plan, range| {
            let mut plan = plan.clone();
            plan.actions.drain(range);
            Some(plan)
        },
    )
}

/// Removes whole clients.
pub(super) fn clients(search: &mut Search<'_>) -> bool {
    reduce(search, |plan| plan.base.clients.len(), |plan, range| Some(without_clients(plan, range)))
}

/// Removes operations of clients. They form one list in the order of the clients, because the operations of one client belong together.
pub(super) fn operations(search: &mut Search<'_>) -> bool {
    reduce(
        search,
        |plan| super::operations(&plan.base),
        |plan, range| {
            let mut plan = plan.clone();
            let mut first = 0;
            for client in &mut plan.base.clients {
                let length = client.operations.len();
                let within = |place: usize| place.clamp(first, first + length) - first;
                client.operations.drain(within(range.start)..within(range.end));
                first += length;
            }
            Some(plan)
        },
    )
}
