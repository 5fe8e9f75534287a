//! Gives pending tasks to executors.
//!
//! Tasks of applied jobs wait in one queue for each [`Demand`], and [`search`] finds their executors. Tasks of submitted jobs
//! are left to the frozen placer in `legacy`. [`run`] takes from both in one order.

mod agenda;
pub(crate) mod explain;
pub(crate) mod projects;
pub(crate) mod room;
pub(crate) mod search;
mod shortlists;

pub(crate) use shortlists::Shortlists;

use super::{
    lifecycle::{reservations, task},
    states::avoided,
    tables::{Txn, demand::Demand},
};
use crate::{
    level::{SAFEGUARDS_LEVEL, V2_LEVEL, searched_placements},
    limits::{ENTRY_PLACEMENTS, PLACEMENTS, piece},
    mark::{self, CodePath},
    state::jobs::{states::failed_twice_on, tables::Tables},
    types::{ClusterTime, ExecutorId, TaskKey},
};
use agenda::ranked;
use core::cmp::Reverse;
use quorate_proto::v1 as pb;
use search::Search;
use std::collections::BTreeMap;

/// Places the tasks of submitted and applied jobs that are due and fit, up to [`PLACEMENTS`] tasks.
pub(crate) fn run(txn: &mut Txn<'_>) {
    let cursor = txn.tables().scheduler.cursor;
    let is_open = txn.time.0 >= cursor.not_before_ms;
    let mut queues = if is_open { agenda::of_entry(txn) } else { BTreeMap::new() };

    let search_cost = piece(PLACEMENTS) / searched_placements(txn.level());
    let mut placed = 0;
    let mut placed_submitted = 0;
    let known = &mut Shortlists::default();
    while placed < piece(PLACEMENTS) {
        let tables = txn.tables();
        let submitted = tables.jobs.legacy.next(&tables.jobs.slots, txn.time);
        let rank_of = |key: &TaskKey| {
            let due = ClusterTime(tables.jobs.task(key).map_or(0, |task| task.not_before_ms));
            (Reverse((false, (0, 0))), (due, tables.jobs.need(&key.job).created, key.clone()))
        };

        if let Some(first) = queues
            .first_entry()
            .filter(|first| submitted.as_ref().is_none_or(|(key, _)| *first.key() < rank_of(key)))
        {
            let ((_, (.., key)), demand) = first.remove_entry();
            let claims = tables.jobs.reservations.claims.len();

            // If a queue's first task does not fit, none of its tasks does, so the queue stays out for this entry.
            if place(txn, &key, &demand, known) {
                queues.extend(ranked(txn, demand).filter(|(_, demand)| !demand.is_system));
                placed += search_cost;
            } else if (demand.mixed.is_some() && !demand.is_system) || is_kept_out_alone(txn, &key, &demand) {
                let most = (piece(PLACEMENTS) - placed).div_ceil(search_cost);
                let count = place_others(txn, &demand, most);
                queues.extend(ranked(txn, demand).filter(|_| count == most));
                placed += count * search_cost;
            }

            // A task that has found other room has left that of its claim to all queues.
            if txn.tables().jobs.reservations.claims.len() < claims {
                queues = agenda::of_entry(txn);
            }
        } else if submitted.is_some_and(|(key, slots)| place_submitted(txn, &key, slots)) {
            placed += 1;
            placed_submitted += 1;
        } else {
            break;
        }
    }

    // The agenda has only the first tasks of a system job, and these may have taken the room of them all.
    let is_unfinished = !queues.is_empty()
        || (txn.level() >= V2_LEVEL
            && placed_submitted >= ENTRY_PLACEMENTS
            && !txn.tables().relations.system_jobs.is_empty());

    // Record what was tried, so that the leader proposes another entry only if that can place something.
    let has_failed = txn.tables().scheduler.next_due().is_some_and(|due| due <= txn.time);
    if is_open && (has_failed || cursor.unfinished || is_unfinished) {
        txn.put(
            &(),
            pb::PlacementCursor { tried_before_ms: txn.time.next().0, unfinished: is_unfinished, ..cursor },
        );
    }
}

/// Places the tasks whose backoff is over, before any other can take their room. Returns false if some are left to the next
/// entry.
pub(crate) fn place_due(txn: &mut Txn<'_>) -> bool {
    let due = |txn: &Txn<'_>| {
        let (until, key) = txn.tables().jobs.reservations.backoffs.get_min()?;
        (*until <= txn.time).then(|| key.clone())
    };

    for _ in 0..searched_placements(txn.level()) {
        let Some(key) = due(txn) else { break };
        reservations::release(txn, &key);

        // A task that a lowered quota or a new neighbour keeps out waits like any other.
        let jobs = &txn.tables().jobs;
        match jobs.demand(&key.job).cloned() {
            Some(demand) => place(txn, &key, &demand, &mut Shortlists::default()),
            None => place_submitted(txn, &key, jobs.need(&key.job).slots),
        };
    }
    due(txn).is_none()
}

/// Places a task of an applied job, whose current version has `demand`. Returns whether it fitted.
pub(crate) fn place(txn: &mut Txn<'_>, key: &TaskKey, demand: &Demand, known: &mut Shortlists) -> bool {
    let own = demand.mixed.as_ref().and_then(|_| txn.tables().jobs.next_demand(key));
    if let Some(held_back) = own.filter(|own| own.mixed.is_none()).cloned() {
        // What was found for a canary says nothing about this task, and this task may take that room.
        *known = Shortlists::default();
        return place(txn, key, &held_back, &mut Shortlists::default());
    }

    if txn.level() < V2_LEVEL {
        return place_outside(txn, key, demand, &[], &mut Shortlists::default());
    }
    if room::would_starve_workers(txn.tables(), key, demand) {
        return false;
    }

    let excluded = excluded(txn.tables(), key);
    (!excluded.is_empty() && place_outside(txn, key, demand, &excluded, known))
        || place_outside(txn, key, demand, &[], known)
}

/// The executors to which a task of a service goes back only if no other has room, whatever its preferences say.
pub(crate) fn excluded(tables: &Tables, key: &TaskKey) -> Vec<ExecutorId> {
    let task = tables.jobs.task(key).filter(|task| task.failures > 1 && tables.is_missing(key));
    task.map(|task| failed_twice_on(task)).unwrap_or_default()
}

fn place_outside(
    txn: &mut Txn<'_>,
    key: &TaskKey,
    demand: &Demand,
    excluded: &[ExecutorId],
    known: &mut Shortlists,
) -> bool {
    // A claim that ends frees room of which earlier searches know nothing.
    let has_claim = txn.tables().service_claims.of(&key.job).next().is_some()
        || txn.tables().jobs.reservations.get(key).is_some();
    room::redeem(txn, key, demand, excluded);

    let tables = txn.tables();
    if projects::exceeded(tables, demand).is_some() {
        return false;
    }

    let task = tables.jobs.task(key);
    let mut search = Search { avoid: task.and_then(avoided), excluded, ..Search::new(tables, demand, key) };
    if let Some(task) = task.filter(|task| task.epoch != 0 && txn.level() >= V2_LEVEL) {
        // A new version starts where the old one has worked, so that a bad executor fails no change.
        let last = ExecutorId(task.last_executor);
        let is_replaced =
            tables.jobs.job(&key.job).is_some_and(|job| job.next_version(key.number) != task.version);

        search.home = (is_replaced && task.attempts.last().is_some_and(|it| it.replaced)).then_some(last);
        search.avoid = search.avoid.or((task.failures > 0 && !is_replaced).then_some(last));
    }

    let avoids_any = !excluded.is_empty() || search.avoid.is_some_and(|it| tables.fleet.get(it).is_some());
    let is_like_others =
        !has_claim && !avoids_any && search.own_port.is_none() && !has_own_ties(tables, key, demand);
    known.turn_to(is_like_others.then_some(&key.job));

    let chosen = search
        .choose_with(known)
        .or_else(|| search.choose_draining(txn.time).filter(|_| txn.level() >= SAFEGUARDS_LEVEL));
    chosen.map(|(executor, reasons)| task::assign(txn, key, executor, reasons)).is_some()
}

/// Whether volumes or holdovers may give a task other executors than the rest of its queue.
pub(crate) fn has_own_ties(tables: &Tables, key: &TaskKey, demand: &Demand) -> bool {
    !demand.volumes().is_empty()
        || (!tables.holdovers.all.is_empty() && tables.holdovers.of_job(&key.job).next().is_some())
}

/// Whether a task that did not fit is kept out by what is its own, so that others of its queue may fit: by the port that it has by
/// `first_port`, by its volumes or a holdover, or as a JobMaster.
fn is_kept_out_alone(txn: &Txn<'_>, key: &TaskKey, demand: &Demand) -> bool {
    let tables = txn.tables();
    // The agenda has each task of a system job by itself.
    if !demand.is_system && has_own_ties(tables, key, demand) {
        return projects::exceeded(tables, demand).is_none();
    }

    let is_held_back = txn.level() >= V2_LEVEL && room::would_starve_workers(tables, key, demand);

    (tables.own_port(key).is_some() || is_held_back)
        && projects::exceeded(tables, demand).is_none()
        && Search { own_port: None, ..Search::new(tables, demand, key) }.choose().is_some()
}

/// Places at most `most` tasks of a queue whose first task is kept out alone. Returns how many it has placed.
fn place_others(txn: &mut Txn<'_>, demand: &Demand, most: usize) -> usize {
    let mut count = 0;
    // The queue of a job whose update is held has the demands of two versions.
    let demands = 1 + usize::from(demand.mixed.is_some());
    let mut unfit = Vec::new();

    for key in Vec::from_iter(txn.tables().scheduler.queue.due(demand, txn.time)) {
        if count == most || unfit.len() == demands {
            break;
        }
        let Some(own) = txn.tables().jobs.next_demand(&key).filter(|it| !unfit.contains(*it)).cloned() else {
            continue;
        };

        if place(txn, &key, &own, &mut Shortlists::default()) {
            count += 1;
        } else if !is_kept_out_alone(txn, &key, &own) {
            unfit.push(own);
        }
    }
    count
}

/// Places a task of a submitted job. Returns whether it fitted.
fn place_submitted(txn: &mut Txn<'_>, key: &TaskKey, slots: u32) -> bool {
    let jobs = &txn.tables().jobs;
    let avoid = jobs.task(key).and_then(avoided);
    let Some(executor) = jobs.slots.choose(slots, &key.job, avoid) else { return false };

    mark::reach_when(|| jobs.legacy.has_larger_than_room(&jobs.slots), CodePath::SmallPassesLarge);
    task::assign(txn, key, executor, String::new());
    true
}

/// Leaves all placing to the next entry, which searches for every queue.
pub(crate) fn postpone(txn: &mut Txn<'_>) {
    let cursor = txn.tables().scheduler.cursor;
    txn.put(&(), pb::PlacementCursor { unfinished: true, ..cursor });
}

/// Keeps a restored cluster from placing any task of an applied job before `until`, even one that is created later.
pub(crate) fn hold_back(txn: &mut Txn<'_>, until: ClusterTime) {
    txn.put(&(), pb::PlacementCursor { tried_before_ms: 0, unfinished: true, not_before_ms: until.0 });
}
