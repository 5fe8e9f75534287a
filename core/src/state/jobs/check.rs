//! The invariants of jobs, tasks and executors, for oracles.

use super::{
    facts::Task,
    states::{is_ended, is_held, is_terminal},
    tables::Tables,
};
use crate::{
    level::IDENTITY_LEVEL,
    state::{RecordId, shared::View},
    types::{ExecutorId, JobId, LeaseId, TaskKey},
};
use pb::{JobState, TaskState, lease::Holder};
use quorate_proto::v1 as pb;

/// Checks the invariants of one record.
pub(crate) fn record(tables: &Tables, view: &View<'_>, key: &RecordId) -> Result<(), String> {
    match key {
        RecordId::Executor(id) => check_executor(tables, view, *id),
        RecordId::Holdover((_, id)) => check_executor(tables, view, *id),
        RecordId::Job(id) => check_job(tables, id),
        RecordId::Lease(id) => check_lease(tables, view, *id),
        RecordId::Task(key) | RecordId::Readiness(key) => check_task(tables, key),
        RecordId::Reservation(key) => check_reservation(tables, view, key),
        RecordId::Ports(key) | RecordId::Published(key) => check_ports(tables, key),
        RecordId::Restart(id) | RecordId::Deadline(id) => check_job(tables, id),
        _ => Ok(()),
    }
}

/// Checks the counts against the records, and that only registered executors hold tasks.
pub(crate) fn all(tables: &Tables, view: &View<'_>) -> Result<(), String> {
    let (jobs, tasks) = tables.jobs.sizes();
    for (kind, counted) in [("executors/", tables.fleet.len()), ("jobs/", jobs), ("tasks/", tasks)] {
        let kind_bytes = kind.as_bytes();
        let stored =
            view.records.from(kind_bytes).take_while(|item| item.key().starts_with(kind_bytes)).count();
        if counted != stored {
            return Err(format!("{counted} records are counted in {kind}: there are {stored}"));
        }
    }

    let has_identities = !tables.fleet.identities.is_empty()
        || !tables.holdovers.all.is_empty()
        || !tables.resources.stranded.is_empty();
    if has_identities && view.level < IDENTITY_LEVEL {
        return Err(format!("feature level {} has records of executors' identities", view.level));
    }

    if let Some(executor) = tables.scheduler.hosts.levels.keys().find(|id| tables.fleet.get(**id).is_none()) {
        return Err(format!("executor {executor} has a level, and is not registered"));
    }
    match tables.jobs.slots.holders().find(|id| tables.fleet.get(*id).is_none()) {
        Some(executor) => Err(format!("executor {executor} holds tasks, and is not registered")),
        None => Ok(()),
    }
}

/// Checks that the executor which holds a lease names that lease.
fn check_lease(tables: &Tables, view: &View<'_>, id: LeaseId) -> Result<(), String> {
    if let Some(Holder::Executor(executor)) = view.shared.leases.holder(id)
        && tables.fleet.get(ExecutorId(executor)).is_none_or(|it| it.lease != id.0)
    {
        return Err(format!("lease {id}: executor {executor} does not know it"));
    }
    Ok(())
}

/// Checks an executor's slots against its tasks and reservations, and that its lease exists.
fn check_executor(tables: &Tables, view: &View<'_>, id: ExecutorId) -> Result<(), String> {
    let ledger = &tables.jobs.slots;
    let Some(executor) = tables.fleet.get(id) else {
        let holds = ledger.held(id).next().is_some()
            || tables.holdovers.on(id).next().is_some()
            || tables.fleet.identities.contains_key(&id);
        return if holds { Err(format!("executor {id} is gone, and holds tasks")) } else { Ok(()) };
    };

    let held = ledger.held(id).filter_map(|key| Some(tables.jobs.need_of(key, tables.jobs.task(key)?).slots));
    let claimed = tables.service_claims.on(id).map(|(_, it)| it.slots);
    let claimed = claimed.chain(tables.holdovers.on(id).filter_map(|(_, it)| Some(it.room.as_ref()?.slots)));
    let used = held.chain(tables.jobs.reservations.on(id).map(|(_, it)| it.slots)).chain(claimed).sum();
    if !ledger.slots_agree(executor, used) {
        return Err(format!(
            "executor {id}: {used} of {} slots are used, and its room is not known so",
            executor.slots
        ));
    }

    match view.shared.leases.get(LeaseId(executor.lease)) {
        Some(lease) if lease.holder == Some(Holder::Executor(id.0)) => Ok(()),
        _ => Err(format!("executor {id}: its lease {} is not there", executor.lease)),
    }
}

/// Checks a job's state against the counts of its tasks and its cancel deadline.
fn check_job(tables: &Tables, id: &JobId) -> Result<(), String> {
    let counts = tables.jobs.counts(id);
    let open = counts.pending + counts.assigned + counts.online;
    let all = counts.total();
    let is_open = tables.jobs.job(id).is_some_and(|job| !is_terminal(job.state()));
    let is_changing = tables.jobs.job(id).is_some_and(|job| job.progress().change().is_some());
    if (tables.relations.deadlines.contains_key(id) && !is_open)
        || (tables.relations.restarts.contains_key(id) && !is_changing)
    {
        return Err(format!("job {id} has a deadline or a restart that it no longer needs"));
    }

    let Some(job) = tables.jobs.job(id) else {
        return if all == 0 {
            Ok(())
        } else {
            Err(format!("job {id} is gone, and {all} tasks of it are left"))
        };
    };

    if job.hold().is_some() && (job.held_version().is_none() || !job.progress().awaits.is_empty()) {
        return Err(format!("job {id} has a hold, but no update that keeps an earlier version running"));
    }

    let tasks = job.specification().own_tasks();
    // A service that shrinks keeps tasks until they have stopped.
    if all < tasks || (all > tasks && job.progress.is_none()) {
        return Err(format!("job {id} has {all} tasks: its specification says {tasks}"));
    }

    let is_idle = open == 0 && tables.relations.open_children(id).next().is_none();
    let may_idle = job.options().schedule.is_some()
        || tables.jobs.is_system(id)
        || job.specification().is_scaled_to_zero();
    let contradicts_state = if is_terminal(job.state()) { !is_idle } else { is_idle && !may_idle };
    if contradicts_state {
        return Err(format!("job {id} is {:?}, and {open} tasks of it are open", job.state()));
    }

    let canceling = job.state() == JobState::Canceling;
    if canceling != (job.cancel_deadline_ms != 0) || !tables.jobs.deadline_agrees(id, job) {
        return Err(format!(
            "job {id} is {:?}, with a cancel due at {}",
            job.state(),
            job.cancel_deadline_ms
        ));
    }
    if canceling && counts.pending != 0 {
        return Err(format!("job {id} is being canceled, and {} tasks of it wait", counts.pending));
    }
    Ok(())
}

/// Checks a task against the indexes, its executor and its job.
fn check_task(tables: &Tables, key: &TaskKey) -> Result<(), String> {
    check_ports(tables, key)?;
    if tables.readiness.get(key.job.as_str(), key.number).is_some()
        && tables.jobs.task(key).is_none_or(|task| tables.readiness.of(task).is_none())
    {
        return Err(format!("task {key} has the readiness of an attempt that has ended"));
    }

    let Some(task) = tables.jobs.task(key) else { return Ok(()) };
    let Some(job) = tables.jobs.job(&key.job) else {
        return Err(format!("task {key}: its job is not there"));
    };

    if !tables.jobs.slots.agrees(key, task)
        || !tables.jobs.legacy.agrees(key, tables.jobs.need(&key.job), task)
    {
        return Err(format!("task {key} is {:?}, and stands in another queue or set", task.state()));
    }
    if is_held(task.state()) != (task.executor != 0) {
        return Err(format!("task {key} is {:?}, with executor {}", task.state(), task.executor));
    }

    if task.executor != 0 && tables.fleet.get(ExecutorId(task.executor)).is_none() {
        return Err(format!("task {key} is held by executor {}, which is not there", task.executor));
    }
    if (task.state() == TaskState::Online) != (task.online_since_ms != 0) {
        return Err(format!("task {key} is {:?}, online since {}", task.state(), task.online_since_ms));
    }
    if task.state() != TaskState::Pending && tables.jobs.reservations.claims.contains(key) {
        return Err(format!("task {key} is {:?}, and still has a claim", task.state()));
    }
    if is_terminal(job.state()) && !is_ended(task.state()) {
        return Err(format!("task {key} is {:?}, and its job has ended", task.state()));
    }
    Ok(())
}

/// Checks that a reservation's executor exists, and that a backoff's reservation matches its task.
fn check_reservation(tables: &Tables, view: &View<'_>, key: &TaskKey) -> Result<(), String> {
    let Some(reservation) = tables.jobs.reservations.get(key) else { return Ok(()) };
    if tables.fleet.get(ExecutorId(reservation.executor)).is_none() {
        return Err(format!("task {key} has room on executor {}, which is not there", reservation.executor));
    }

    let waits =
        |task: &Task| task.state() == TaskState::Pending && task.not_before_ms == reservation.until_ms;
    if reservation.is_backoff() && !tables.jobs.task(key).is_some_and(waits) {
        return Err(format!("task {key} has room for the end of a backoff, and is in none"));
    }
    check_executor(tables, view, ExecutorId(reservation.executor))
}

/// Checks that a task has ports only while it takes room, and published keys only while it serves.
fn check_ports(tables: &Tables, key: &TaskKey) -> Result<(), String> {
    if tables.ports.all.contains_key(key) && !tables.takes_room(key) {
        return Err(format!("task {key} has ports, and takes no room"));
    }
    if tables.ports.published.contains_key(key) && tables.serving_ports(key).is_none() {
        return Err(format!("task {key} is published, and does not serve"));
    }
    Ok(())
}
