//! Removes machines: two masters at a time, so that their number stays odd, and executors one by one.

use super::search::Search;
use crate::plan::{
    Operation, RunPlan,
    places::{Moves, moved},
};
use core::ops::Range;

/// Removes masters: from five to three, and from three to one.
pub(super) fn masters(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    loop {
        let count = search.best.base.masters.clocks.len() as u8;
        let pairs: Vec<[u8; 2]> = (0..count).flat_map(|a| (0..a).map(move |b| [a, b])).collect();
        let fewer = |plan: &RunPlan, number: usize| without_masters(plan, pairs.get(number)?);
        if count < 3 || search.first(pairs.len(), fewer).is_none() {
            return changed;
        }
        changed = true;
    }
}

/// Removes executors, down to one.
pub(super) fn executors(search: &mut Search<'_>) -> bool {
    let mut changed = false;
    loop {
        let count = search.best.base.executors.clocks.len();
        if count < 2 || search.first(count, |plan, number| Some(without_executor(plan, number))).is_none() {
            return changed;
        }
        changed = true;
    }
}

/// The new number of a machine after others were removed.
fn place_without(gone: &[u8]) -> impl Fn(u8) -> Option<u8> {
    move |place| {
        let before = gone.iter().filter(|&&gone| gone < place).count();
        (!gone.contains(&place)).then(|| place - before as u8)
    }
}

fn without_masters(plan: &RunPlan, gone: &[u8]) -> Option<RunPlan> {
    let mut plan = plan.clone();
    let place = place_without(gone);
    let mut number = 0..;
    plan.base.masters.clocks.retain(|_| number.next().and_then(&place).is_some());
    let founders = plan.base.masters.founders;
    plan.base.masters.founders -= gone.iter().filter(|&&gone| gone < founders).count() as u8;
    let mut number = 0..;
    plan.base.masters.flow.retain(|_| number.next().and_then(&place).is_some());
    let mut number = 0..;
    plan.base.masters.programs.retain(|_| number.next().and_then(&place).is_some());
    let mut number = 0..;
    plan.base.masters.batch_us.retain(|_| number.next().and_then(&place).is_some());
    follow(&mut plan, Moves { master: &place, ..Moves::NONE });
    // At least one founder must be left.
    let founded = founders == 0 || plan.base.masters.founders > 0;
    (founded && !plan.base.masters.clocks.is_empty()).then_some(plan)
}

fn without_executor(plan: &RunPlan, gone: usize) -> RunPlan {
    let mut plan = plan.clone();
    plan.base.executors.clocks.remove(gone);
    follow(&mut plan, Moves { executor: &place_without(&[gone as u8]), ..Moves::NONE });
    plan
}

/// The plan without some of its clients.
pub(super) fn without_clients(plan: &RunPlan, gone: Range<usize>) -> RunPlan {
    let mut plan = plan.clone();
    let places: Vec<u8> = gone.clone().map(|place| place as u8).collect();
    plan.base.clients.drain(gone);
    follow(&mut plan, Moves { client: &place_without(&places), ..Moves::NONE });
    plan
}

/// Renumbers machines in faults and in the core, and removes faults whose machine is gone.
fn follow(plan: &mut RunPlan, moves: Moves<'_>) {
    if let Some(recovery) = &mut plan.base.recovery {
        recovery.master = (moves.master)(recovery.master).unwrap_or(0);
    }
    plan.base.left_out = plan.base.left_out.iter().filter_map(|&place| (moves.master)(place)).collect();
    if let Some(core) = &mut plan.base.core {
        core.masters = core.masters.iter().filter_map(|&place| (moves.master)(place)).collect();
        core.executors = core.executors.iter().filter_map(|&place| (moves.executor)(place)).collect();
    }
    for client in &mut plan.base.clients {
        client.operations.retain_mut(|planned| {
            if let Operation::TransferLeader { to: Some(to) }
            | Operation::RaiseAlarm { master: to }
            | Operation::ClearAlarm { master: to }
            | Operation::DisarmAlarm { master: Some(to) } = &mut planned.operation
            {
                return (moves.master)(*to).map(|place| *to = place).is_some();
            }
            let Operation::ChangeMembers { steps } = &mut planned.operation else { return true };
            steps.retain_mut(|step| (moves.master)(step.master).map(|place| step.master = place).is_some());
            !steps.is_empty()
        });
    }
    plan.base.faults = core::mem::take(&mut plan.base.faults)
        .into_iter()
        .filter_map(|mut fault| {
            fault.kind = moved(&fault.kind, moves)?;
            Some(fault)
        })
        .collect();
    plan.actions = core::mem::take(&mut plan.actions)
        .into_iter()
        .filter_map(|mut action| {
            action.kind = moved(&action.kind, moves)?;
            Some(action)
        })
        .collect();
}
