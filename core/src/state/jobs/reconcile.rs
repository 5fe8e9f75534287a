//! Draws the consequences of an entry: brings applied jobs closer to what was asked for, and places tasks.

use super::{
    controller::{dependencies, hold, pace, rollout, runs, stand_ins, system, time_limits},
    engine,
    facts::{Job, Start},
    fleet::{absence, aside, lost, moving, shunning, shutdown},
    lifecycle::{holdovers, job, ports, progress::edit, reservations, resources, volumes},
    placement,
    preemption::{claims, round},
    service_room,
    states::is_active,
    tables::Txn,
};
use crate::{
    level::{EXTENDED_LEVEL, JOBS_LEVEL, SAFEGUARDS_LEVEL, V2_LEVEL},
    limits::{EXPIRIES, piece},
    state::RecordId,
    types::JobId,
};
use pb::JobType;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Ends every entry that changes jobs or executors: does what follows from that, and places tasks that are due and fit.
pub(crate) fn run(txn: &mut Txn<'_>) {
    aside::end_aside(txn);
    lost::forget_old(txn);
    if txn.level() >= JOBS_LEVEL {
        reconcile_jobs(txn);
    }

    reservations::force_due(txn);
    reservations::release_useless(txn);
    round::run_if_due(txn);
    claims::settle(txn);

    if placement::place_due(txn) && (txn.level() < V2_LEVEL || serve_services(txn)) {
        placement::run(txn);
    } else {
        placement::postpone(txn);
    }
    holdovers::stop_useless(txn);
    shutdown::stop_replaced(txn);
    round::plan(txn);
}

/// Returns false if some tasks of services are left to the next entry.
fn serve_services(txn: &mut Txn<'_>) -> bool {
    let is_done = service_room::serve(txn);
    moving::begin_moves(txn);
    shunning::end_if_nothing_is_left(txn);
    is_done
}

/// Reconciles the applied jobs that this entry has changed or whose wake time has come, and the jobs that those affect.
pub(crate) fn reconcile_jobs(txn: &mut Txn<'_>) {
    resources::lose_with_executors(txn);
    system::follow_executors(txn);
    stand_ins::follow_executors(txn);

    let tables = txn.tables();
    let changed = txn.touched().iter().filter_map(|key| match key {
        RecordId::Job(id) => Some(id),
        RecordId::Task(task) => Some(&task.job),
        _ => None,
    });
    let woken =
        tables.relations.wakes.iter().take_while(|(wake, _)| *wake <= txn.time.0).take(piece(EXPIRIES));
    // The tasks of a job are neighbours, so each job is looked up only once for them.
    let mut last = None;
    let changed = changed.filter(|id| last.replace(*id) != Some(id) && tables.jobs.demand(id).is_some());
    let dirty = BTreeSet::from_iter(changed.chain(woken.map(|(_, id)| id)).cloned());
    dirty.into_iter().for_each(|id| txn.mark_dirty(id));

    while let Some(id) = txn.next_dirty() {
        time_limits::fail_if_overdue(txn, &id);
        if txn.tables().jobs.job(&id).is_some_and(|job| is_active(job)) {
            let is_done = dependencies::check_dependencies(txn, &id);
            hold::reconcile(txn, &id);
            runs::forget_old(txn, &id);
            stand_ins::create(txn, &id);
            rollout::stop_surplus(txn, &id);
            dependencies::release_dependents(txn, &id);
            let wake_ms = if is_done { pace::review(txn, &id, advance) } else { Some(txn.time.next().0) };
            edit(txn, &id, None, |progress| progress.wake_ms = wake_ms.unwrap_or(0));
            rollout::delete_surplus(txn, &id);
            system::delete_unwanted(txn, &id);
            engine::follow(txn, &id);
        }

        job::settle(txn, &id);
    }

    resources::lose_with_attempts(txn);
    ports::release_ended(txn);
}

/// Takes the next step of a job's change or trial, and keeps its time limits. Returns when to look again, if not only when
/// a task changes.
fn advance(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let absence_ms = absence::replace_overdue(txn, id);
    let rollout_ms =
        if system::cover_in_turn(txn, id) { rollout::advance(txn, id) } else { Some(txn.time.0.max(1)) };
    let limit_ms = time_limits::stop_overdue(txn, id);
    let waits = volumes::abandon_overdue(txn, id);
    if waits.has_abandoned {
        placement::postpone(txn);
    }

    // A drain waits for the time at which the tasks have settled, and cluster time passes only with entries.
    let tables = txn.tables();
    let is_system = tables.jobs.is_system(id);
    let is_fully_online = |job: &Job| {
        job.specification().r#type() == JobType::Service
            && !is_system
            && tables.jobs.counts(id).online >= job.specification().tasks
    };
    let settles_ms = if txn.level() >= SAFEGUARDS_LEVEL && tables.jobs.job(id).is_some_and(is_fully_online) {
        moving::settles_ms(tables, id)
    } else {
        0
    };

    // Placement wakes only for a job's first waiting task, which may wait for its port or executor while a later one could start.
    let has_own_ports =
        txn.level() >= EXTENDED_LEVEL && tables.jobs.job(id).is_some_and(|it| it.options().first_port != 0);
    let has_volumes = tables.jobs.demand(id).is_some_and(|demand| !demand.volumes().is_empty());
    let is_mixed = tables.jobs.job(id).is_some_and(|job| job.hold().is_some());
    let next_task = (has_own_ports || is_system || has_volumes || is_mixed)
        .then(|| tables.scheduler.queue.next_of(id, txn.time))
        .flatten();

    let wakes = [
        rollout_ms,
        Some(settles_ms).filter(|ms| *ms > txn.time.0),
        limit_ms,
        absence_ms,
        waits.next_ms,
        next_task.and_then(|due| Start::of(due).time()).map(|due| due.0),
    ];
    wakes.into_iter().flatten().min()
}
