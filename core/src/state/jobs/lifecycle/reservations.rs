//! Room on an executor that is taken although no task is held there. There are three kinds:
//!
//! * A failed task of a service keeps its place through its backoff, so that it does not queue behind batch tasks.
//! * An attempt whose job has ended keeps its place until its executor reports its end, or is gone. Until then the job's id is
//!   not free: the tasks of a new job with that id wait.
//! * A task that has preempted others has a claim to their room; see `preemption`.

use super::ports;
use crate::{
    level::SAFEGUARDS_LEVEL,
    limits::{EXPIRIES, piece},
    state::{
        RecordId,
        jobs::{
            facts::{Kill, ReservationKind, Start, Task},
            states::{is_closed, may_run},
            tables::{Tables, Txn, reservations::keys_of},
        },
    },
    types::{ClusterTime, Epoch, ExecutorId, JobId, TaskKey},
};
use pb::{AttemptPhase, JobType, TaskState};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Reserves the room of a task that has just failed, if it belongs to a service and waits for its next attempt.
pub(crate) fn keep_through_backoff(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    let Some(task) = tables.jobs.task(key).filter(|_| txn.level() >= SAFEGUARDS_LEVEL) else { return };

    let kind = ReservationKind::Backoff { until: ClusterTime(task.not_before_ms) };
    let reservation = kind.reserving(room_of(tables, key, task, task.last_executor));
    if is_of_use(tables, key, &reservation) {
        txn.put(key, reservation);
    }
}

/// Ends the backoff of a task now. It keeps its place until it is placed, later in this entry.
pub(crate) fn end_backoff(txn: &mut Txn<'_>, key: &TaskKey, mut task: Task) {
    let now = txn.time;
    task.set_start(Start::NotBefore(now));
    txn.put(key, task);

    if let Some(kept) = txn.tables().jobs.reservations.get(key).filter(|it| it.is_backoff()).cloned() {
        txn.put(key, ReservationKind::Backoff { until: now }.reserving(kept));
    }
}

/// Ends the backoff of a task, if it is in one.
pub(crate) fn end_any_backoff(txn: &mut Txn<'_>, key: &TaskKey) {
    let task = txn.tables().jobs.task(key).filter(|task| task.start().time().is_some_and(|it| it > txn.time));
    if let Some(task) = task.cloned() {
        end_backoff(txn, key, task);
    }
}

/// Reserves the room of an attempt that its job has just given up. `task` is the record as it was while it was held.
pub(crate) fn keep_while_ending(txn: &mut Txn<'_>, key: &TaskKey, task: &pb::Task, forced: bool) {
    if txn.level() >= SAFEGUARDS_LEVEL {
        let room = room_of(txn.tables(), key, task, task.executor);
        let kill = if forced { Kill::Now } else { Kill::Never };
        txn.put(key, ReservationKind::Ending { epoch: Epoch(task.epoch), kill }.reserving(room));
    }
}

/// The tasks of a job and its descendants whose attempts may still run although their jobs have ended.
pub(crate) fn ending_below(tables: &Tables, id: &JobId) -> Vec<TaskKey> {
    let ending = &tables.jobs.reservations.ending;
    if ending.is_empty() {
        return Vec::new();
    }

    let of_children = tables.relations.children(id).flat_map(|child| ending_below(tables, child));
    ending.range(keys_of(id)).cloned().chain(of_children).collect()
}

/// Has the attempts of [`ending_below`] killed at `at`, unless they are to be killed sooner already.
pub(crate) fn kill_ending(txn: &mut Txn<'_>, id: &JobId, at: ClusterTime) {
    for key in ending_below(txn.tables(), id) {
        set_kill(txn, &key, |planned| match planned {
            Kill::Never => Some(Kill::At(at)),
            Kill::At(later) if later > at => Some(Kill::At(at)),
            Kill::At(_) | Kill::Now => None,
        });
    }
}

/// Changes when an attempt of an ended job is killed, unless `change` returns `None`.
fn set_kill(txn: &mut Txn<'_>, key: &TaskKey, change: impl FnOnce(Kill) -> Option<Kill>) {
    if let Some(reservation) = txn.tables().jobs.reservations.get(key)
        && let ReservationKind::Ending { epoch, kill } = ReservationKind::of(reservation)
        && let Some(kill) = change(kill)
    {
        txn.put(key, ReservationKind::Ending { epoch, kill }.reserving(reservation.clone()));
    }
}

/// Forces the attempts whose time to be killed has come.
pub(crate) fn force_due(txn: &mut Txn<'_>) {
    let table = &txn.tables().jobs.reservations;
    let due = table.cancels.iter().take_while(|(at, _)| *at <= txn.time).take(piece(EXPIRIES));

    for key in Vec::from_iter(due.map(|(_, key)| key.clone())) {
        set_kill(txn, &key, |_| Some(Kill::Now));
    }
}

/// The reservation that a report ends: that of an attempt which has ended on this executor.
pub(crate) fn ended_by(tables: &Tables, executor: ExecutorId, report: &pb::AttemptReport) -> Option<TaskKey> {
    let attempt =
        report.attempt.as_ref().filter(|it| report.phase() == AttemptPhase::Ended && it.epoch != 0)?;
    let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };

    let reservation = tables.jobs.reservations.get(&key)?;
    (reservation.executor == executor.0 && reservation.epoch == attempt.epoch).then_some(key)
}

/// Deletes a reservation. With the last attempt of an ended job, its id becomes free.
pub(crate) fn release(txn: &mut Txn<'_>, key: &TaskKey) {
    debug_assert!(txn.tables().jobs.reservations.get(key).is_some(), "task {key} has a reservation");
    let was_ending = txn.tables().jobs.reservations.ending.contains(key);
    txn.delete::<pb::Reservation>(key);
    ports::release(txn, key);

    let jobs = &txn.tables().jobs;
    if !was_ending || jobs.reservations.first_ending(&key.job).is_some() {
        return;
    }

    let waiting = jobs.tasks(&key.job, 0).filter(|(_, task)| task.start() == Start::WhenIdIsFree);
    let now = Start::NotBefore(txn.time);
    for key in Vec::from_iter(waiting.map(|(key, _)| key.clone())) {
        txn.edit(&key, |task: &mut Task| task.set_start(now));
    }
}

/// Releases all that is reserved on an executor that is gone.
pub(crate) fn release_on(txn: &mut Txn<'_>, executor: ExecutorId) {
    let keys = txn.tables().jobs.reservations.on(executor).map(|(key, _)| key.clone());
    Vec::from_iter(keys).iter().for_each(|key| release(txn, key));
}

/// Releases all reservations, because the feature level is lowered to one without them.
pub(crate) fn release_all(txn: &mut Txn<'_>) {
    let keys = Vec::from_iter(txn.tables().jobs.reservations.all.keys().cloned());
    keys.iter().for_each(|key| release(txn, key));
}

/// Releases the reservations of backoffs that this entry has made useless.
pub(crate) fn release_useless(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let table = &tables.jobs.reservations;
    if table.backoffs.is_empty() {
        return;
    }

    let mut affected = BTreeSet::new();
    for changed in txn.touched() {
        match changed {
            RecordId::Executor(id) => affected.extend(table.on(*id).map(|(key, _)| key)),
            RecordId::Job(id) => affected.extend(table.all.range(keys_of(id)).map(|(key, _)| key)),
            RecordId::Task(key) => _ = affected.insert(key),
            _ => {}
        }
    }

    let is_useless =
        |key: &&TaskKey| table.get(key).is_some_and(|it| it.is_backoff() && !is_of_use(tables, key, it));
    let useless = Vec::from_iter(affected.into_iter().filter(is_useless).cloned());
    useless.iter().for_each(|key| release(txn, key));
}

/// Whether a backoff's reservation is still useful: its task could start in that room when the backoff ends.
fn is_of_use(tables: &Tables, key: &TaskKey, reservation: &pb::Reservation) -> bool {
    let Some((job, task)) = tables.jobs.job(&key.job).zip(tables.jobs.task(key)) else { return false };
    let executor = tables.fleet.get(ExecutorId(reservation.executor));
    let demand = tables.jobs.demand(&key.job);
    let is_shut_out = |executor| demand.map_or_else(|| is_closed(executor), |it| it.is_shut_out(executor));

    job.specification().r#type() == JobType::Service
        && may_run(job)
        && task.state() == TaskState::Pending
        && task.not_before_ms == reservation.until_ms
        && executor.is_some_and(|executor| !is_shut_out(executor))
}

/// A reservation of the room that a task's attempt takes, or took last.
pub(super) fn room_of(tables: &Tables, key: &TaskKey, task: &pb::Task, executor: u64) -> pb::Reservation {
    let rules = tables.jobs.demand_of(key, task).map(|demand| &demand.rules);
    pb::Reservation {
        job: task.job.clone(),
        number: task.number,
        executor,
        slots: tables.jobs.need_of(key, task).slots,
        resources: rules.map(|it| it.resources.clone()).unwrap_or_default(),
        project: rules.map(|it| it.project.clone()).unwrap_or_default(),
        ..Default::default()
    }
}
