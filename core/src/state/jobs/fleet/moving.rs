//! When the tasks of a drained executor move.
//!
//! A service's tasks move one by one, each when the others are healthy and another executor has room, so that the service lacks
//! a task only for the time of a start. The tasks of system jobs stop when all others have left. Whatever is left at the
//! deadline is stopped.

use crate::{
    level::{SAFEGUARDS_LEVEL, V2_LEVEL},
    mark::{self, CodePath},
    state::{
        jobs::{
            facts::{StopCause, Task},
            lifecycle::{progress::edit, task},
            placement::{explain, projects, search::Search},
            states::{is_active, is_applied_service, is_emptied},
            tables::{Tables, Txn},
        },
        shared::View,
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use pb::JobType;
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// What keeps a task on an executor that is being emptied.
enum Hindrance {
    Batch,
    Volumes,
    System,
    OthersNotOnline,
    AnotherTaskFirst,
    AnotherJobFirst,
    Change,
    OthersNotSettled,
    NoRoom,
}

/// Whether a drained executor should stop this task, which it holds.
pub(crate) fn moves(tables: &Tables, view: &View<'_>, executor: ExecutorId, key: &TaskKey) -> bool {
    let Some(executor) = tables.fleet.get(executor).filter(|it| is_emptied(it)) else { return false };
    if ClusterTime(executor.drain_deadline_ms) <= view.time {
        mark::reach(CodePath::DrainOver);
        return true;
    }

    if is_moved_by_entry(tables, view, &key.job) {
        return false;
    }

    let moves = hindrance(tables, view, ExecutorId(executor.id), key).is_none();
    mark::reach_if(moves, CodePath::DrainMoves);
    moves
}

/// Whether an entry asks a job's tasks to leave. A change then knows of the move, and does not stop another task meanwhile.
fn is_moved_by_entry(tables: &Tables, view: &View<'_>, id: &JobId) -> bool {
    view.level >= V2_LEVEL
        && tables.jobs.job(id).is_some_and(|job| is_applied_service(job) && is_active(job))
        && !tables.jobs.is_system(id)
}

/// The first task of each such service on the executors that are being emptied.
fn firsts<'a>(tables: &'a Tables, view: &View<'_>) -> BTreeMap<&'a JobId, (ExecutorId, &'a TaskKey)> {
    let mut firsts = BTreeMap::new();
    for executor in tables.fleet.draining().filter(|it| is_emptied(it)).map(|it| ExecutorId(it.id)) {
        for key in tables.jobs.slots.held(executor).filter(|key| is_moved_by_entry(tables, view, &key.job)) {
            firsts.entry(&key.job).or_insert((executor, key));
        }
    }
    firsts
}

/// For each service, the task that needs room elsewhere, because it is leaving or is the next to leave.
pub(crate) fn next(tables: &Tables, view: &View<'_>) -> BTreeMap<JobId, TaskKey> {
    let next = firsts(tables, view).into_values().filter(|(executor, key)| {
        tables.jobs.task(key).is_some_and(Task::is_stopping)
            || matches!(
                hindrance(tables, view, *executor, key),
                None | Some(Hindrance::NoRoom | Hindrance::OthersNotSettled)
            )
    });
    next.map(|(_, key)| (key.job.clone(), key.clone())).collect()
}

/// Stops the tasks whose turn it is to leave, and for which room is claimed.
pub(crate) fn begin_moves(txn: &mut Txn<'_>) {
    let view = txn.view();
    let firsts = firsts(txn.tables(), &view).into_values();
    let ready = firsts.filter(|(executor, key)| hindrance(txn.tables(), &view, *executor, key).is_none());

    for key in Vec::from_iter(ready.map(|(_, key)| key.clone())) {
        mark::reach(CodePath::DrainMoves);
        task::stop(txn, &key, StopCause::Drained);
    }
}

/// Has the next entry look at the services on executors that are being emptied.
pub(crate) fn wake(txn: &mut Txn<'_>) {
    let now_ms = txn.time.0.max(1);
    for id in Vec::from_iter(firsts(txn.tables(), &txn.view()).into_keys().cloned()) {
        edit(txn, &id, None, |progress| progress.wake_ms = now_ms);
    }
}

/// Tells a user why a task does not leave its executor yet, if the executor is being emptied.
pub(crate) fn why_it_stays(
    tables: &Tables,
    view: &View<'_>,
    id: ExecutorId,
    key: &TaskKey,
) -> Option<String> {
    tables.fleet.get(id).filter(|it| is_emptied(it) && view.time.0 < it.drain_deadline_ms)?;

    let why = match hindrance(tables, view, id, key)? {
        Hindrance::Batch => "it may run to its end, until the drain's deadline".to_owned(),
        Hindrance::Volumes => {
            let names = tables.volumes.attached(key).map(|((.., name), _)| name.as_str());
            let names = Vec::from_iter(names).join(", ");
            format!("it stays with its volumes ({names}) until the drain's deadline")
        }
        Hindrance::System => "it stays until the other tasks there have left".to_owned(),
        Hindrance::OthersNotOnline => "it waits until all tasks of the job are online".to_owned(),
        Hindrance::AnotherTaskFirst => "it waits for another task of the job to move".to_owned(),
        // The other job is not named: not everybody who may read this job may know its id.
        Hindrance::AnotherJobFirst => "it waits for another job, whose drain_order is lower".to_owned(),
        Hindrance::Change => "it waits for the end of the job's change".to_owned(),
        Hindrance::OthersNotSettled => {
            "it waits until the job's other tasks have been healthy for long enough".to_owned()
        }
        Hindrance::NoRoom => match tables.jobs.next_demand(key) {
            Some(demand) => format!("it cannot move: {}", explain::why_not(tables, demand, key)),
            None => "it cannot move: no other executor has room".to_owned(),
        },
    };
    Some(format!("executor {id} is draining, and {why}"))
}

/// What keeps a task from moving now; `None` if nothing does.
fn hindrance(tables: &Tables, view: &View<'_>, executor: ExecutorId, key: &TaskKey) -> Option<Hindrance> {
    let jobs = &tables.jobs;
    let Some(job) = jobs.job(&key.job).filter(|job| job.specification().r#type() == JobType::Service) else {
        return Some(Hindrance::Batch);
    };

    let order = |job: &JobId| jobs.demand(job).map_or((false, 0), |it| (it.is_system, it.rules.drain_order));
    // A task that stays with its volumes holds up only the system tasks, which it may need.
    let stays =
        |other: &TaskKey| jobs.next_demand(other).is_some_and(|it| tables.home(it, other) == Some(executor));
    let is_behind = || {
        let mut earlier = jobs.slots.held(executor).filter(|other| order(&other.job) < order(&key.job));
        earlier.any(|other| jobs.is_system(&key.job) || !stays(other))
    };
    if jobs.is_system(&key.job) {
        return is_behind().then_some(Hindrance::System);
    }

    if stays(key) {
        return Some(Hindrance::Volumes);
    }

    let counts = jobs.counts(&key.job);
    if counts.pending + counts.assigned > 0 {
        return Some(Hindrance::OthersNotOnline);
    }
    if jobs.slots.held(executor).find(|held| held.job == key.job) != Some(key) {
        return Some(Hindrance::AnotherTaskFirst);
    }
    if is_behind() {
        return Some(Hindrance::AnotherJobFirst);
    }

    // A submitted job has no demand: it needs only free slots.
    let Some(demand) = jobs.next_demand(key) else {
        return (!jobs.slots.has_free_slots(jobs.need(&key.job).slots)).then_some(Hindrance::NoRoom);
    };

    // Of several drained executors with tasks of the job, the one with the earliest deadline goes first.
    let holds_it =
        |other: &&pb::Executor| is_emptied(other) && jobs.slots.held_of(ExecutorId(other.id), &key.job) > 0;
    if tables.fleet.draining().find(holds_it).is_none_or(|first| first.id != executor.0) {
        return Some(Hindrance::AnotherTaskFirst);
    }
    if job.progress().change().is_some() && !job.is_update_waiting() {
        return Some(Hindrance::Change);
    }
    let has_claims = view.level >= V2_LEVEL;
    if has_claims && jobs.tasks(&key.job, 0).any(|(other, task)| other != key && !tables.is_up(task)) {
        return Some(Hindrance::AnotherTaskFirst);
    }

    let search = Search::new(tables, demand, key);
    let has_room = if jobs.starts_first(&key.job) {
        counts.online > job.specification().tasks
    } else if has_claims {
        search.claimed().is_some()
    } else {
        search.choose().is_some()
    };
    if projects::is_overdrawn(tables, demand) || !has_room {
        return Some(Hindrance::NoRoom);
    }

    let is_careful = view.level >= SAFEGUARDS_LEVEL;
    (is_careful && settles_ms(tables, &key.job) > view.time.0).then_some(Hindrance::OthersNotSettled)
}

/// The time at which a service's tasks on executors that are not being emptied will all have been online for `healthy_for`.
pub(crate) fn settles_ms(tables: &Tables, id: &JobId) -> u64 {
    let policy = tables.jobs.job(id).and_then(|job| job.options().update).unwrap_or_default();
    let stays = |task: &&Task| tables.fleet.get(ExecutorId(task.executor)).is_some_and(|it| !is_emptied(it));

    let staying = tables.jobs.tasks(id, 0).map(|(_, task)| task).filter(stays);
    let newest = staying.map(|task| tables.readiness.ready_since_ms(task)).max();
    newest.map_or(0, |since| since.saturating_add(policy.healthy_for_ms))
}
