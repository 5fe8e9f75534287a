//! Explains to clients why tasks of a job wait.

use super::{
    facts::{Start, Task},
    fleet::{absence, moving},
    placement::{explain, has_own_ties, room},
    preemption,
    states::{end_description, is_closed, system_task},
    tables::Tables,
};
use crate::{
    level::V2_LEVEL,
    limits::JOB_TASKS,
    state::shared::View,
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use pb::TaskState;
use quorate_proto::v1 as pb;

/// Explains which of these tasks wait, to be placed or to leave a drained executor: why, since when, and when they are tried
/// next. Tasks with the same reason are listed together.
pub(crate) fn explain(
    tables: &Tables,
    view: &View<'_>,
    id: &JobId,
    tasks: &[&Task],
    time: ClusterTime,
) -> Vec<pb::WaitingTasks> {
    let created = tables.jobs.job(id).map_or(0, |job| job.created_wall_ms);
    let mut all: Vec<pb::WaitingTasks> = Vec::new();
    let mut room = None;

    for task in tasks {
        let key = TaskKey { job: id.clone(), number: task.number };
        let (mut reason, next_ms) = match task.start() {
            _ if let Some(since) = tables.fleet.absences.get(&ExecutorId(task.executor)) => {
                let left_ms =
                    absence::replaced_at(tables, &key, *since).map_or(0, |at| at.0.saturating_sub(time.0));
                (format!("executor {} is cut off, and it may run on there", task.executor), left_ms)
            }
            _ if let Some(failure) = tables.readiness.failure(task) => {
                (format!("it is not ready: {failure}"), 0)
            }
            _ if task.state() != TaskState::Pending => {
                let Some(reason) = moving::why_it_stays(tables, view, ExecutorId(task.executor), &key) else {
                    continue;
                };
                (reason, 0)
            }
            Start::WhenIdIsFree => (earlier_job(tables, id), 0),
            Start::NotBefore(due) if due > time => (why_delayed(task), due.0 - time.0),
            _ if let Some(claim) = tables.jobs.reservations.get(&key).filter(|it| it.is_claim()) => {
                (format!("tasks of lower priority are stopping for it on executor {}", claim.executor), 0)
            }
            _ if view.level >= V2_LEVEL && is_held_back(tables, &key) => {
                ("the last room is kept for the workers of the JobMasters that run".to_owned(), 0)
            }
            _ if tables
                .jobs
                .demand(id)
                .is_some_and(|it| it.is_system || it.mixed.is_some() || has_own_ties(tables, &key, it)) =>
            {
                why_not_placed(tables, &key, time)
            }
            _ => room.get_or_insert_with(|| why_not_placed(tables, &key, time)).clone(),
        };
        if task.facts.was_preempted {
            reason = format!("it was preempted on executor {}; {reason}", task.last_executor);
        }

        let since_wall_ms = if task.since_wall_ms == 0 { created } else { task.since_wall_ms };
        match all.iter_mut().find(|it| (&it.reason, it.next_ms) == (&reason, next_ms)) {
            Some(same) => same.tasks.push(task.number),
            None => all.push(pb::WaitingTasks { tasks: vec![task.number], reason, next_ms, since_wall_ms }),
        }
    }

    let uncovered = why_uncovered(tables, id);
    all.extend(uncovered.map(|reason| pb::WaitingTasks {
        reason,
        since_wall_ms: created,
        ..Default::default()
    }));
    all
}

fn is_held_back(tables: &Tables, key: &TaskKey) -> bool {
    let demand = tables.jobs.demand(&key.job).filter(|_| tables.scheduler.queue.is_admitted(&key.job));
    demand.is_some_and(|demand| room::would_starve_workers(tables, key, demand))
}

/// Why a system job has no task at all, or gets none for further executors.
fn why_uncovered(tables: &Tables, id: &JobId) -> Option<String> {
    let demand = tables.jobs.demand(id).filter(|_| tables.relations.system_jobs.contains(id))?;

    match tables.jobs.counts(id).total() {
        _ if let Some((last, _)) = tables.fleet.executors.get_max()
            && system_task(id, *last).is_none() =>
        {
            Some(format!(
                "executor {last} gets no task: the number of a task, which is its executor's id, has 32 bits"
            ))
        }
        // No executor has the id 0, so all are looked at.
        0 => Some(explain::why_not(tables, demand, &TaskKey { job: id.clone(), number: 0 })),
        JOB_TASKS.. => Some(format!("further executors get no task: a job has at most {JOB_TASKS} tasks")),
        _ => None,
    }
}

/// Why a task waits for its job's id to be free.
fn earlier_job(tables: &Tables, id: &JobId) -> String {
    let executor = tables.jobs.reservations.first_ending(id).map_or(0, |it| it.executor);
    let is_own = |it: &pb::Reservation| tables.jobs.job(id).is_some_and(|job| job.created_index <= it.epoch);
    if tables.jobs.reservations.first_ending(id).is_some_and(is_own) {
        return format!("an attempt from before the retry may still run on executor {executor}");
    }
    format!("a task of an earlier job {id} may still run on executor {executor}")
}

/// Why a task is not tried before some time.
fn why_delayed(task: &pb::Task) -> String {
    let times = task.failures;
    let message = end_description(task);
    match times {
        0 if task.last_end() == pb::AttemptEnd::Lost => {
            format!("it may still run on executor {}, which is lost", task.last_executor)
        }
        0 => format!("executor {} gave it back: {message}", task.last_executor),
        1 => format!("it failed: {message}"),
        _ => format!("it failed {times} times, lately: {message}"),
    }
}

/// Why a task that may run now is not placed, and in how many milliseconds that may change by itself; 0 = unknown.
fn why_not_placed(tables: &Tables, key: &TaskKey, time: ClusterTime) -> (String, u64) {
    let id = &key.job;
    if let Some((job, demand)) = tables.jobs.job(id).zip(tables.jobs.next_demand(key)) {
        let restored_ms = tables.scheduler.cursor.not_before_ms.saturating_sub(time.0);
        return match job.progress() {
            pb::JobProgress { paused: true, .. } => ("the job is paused".to_owned(), 0),
            pb::JobProgress { awaits, .. } if !awaits.is_empty() => {
                (format!("it comes after {}", awaits.join(", ")), 0)
            }
            _ if restored_ms > 0 => {
                ("the cluster was restored, and old tasks may still run".to_owned(), restored_ms)
            }
            _ if let Some(outlook) = preemption::outlook(tables, demand) => {
                (format!("{}; {outlook}", explain::why_not(tables, demand, key)), 0)
            }
            _ => (explain::why_not(tables, demand, key), 0),
        };
    }

    // A submitted job needs only slots.
    let slots = tables.jobs.need(id).slots;
    let Some(largest) = tables.fleet.iter().max_by_key(|executor| executor.slots) else {
        return ("no executor is registered".to_owned(), 0);
    };
    if largest.slots < slots {
        let name = &largest.name;
        let most = largest.slots;
        return (format!("it takes {slots} slots, and the largest executor, {name}, has {most}"), 0);
    }

    let fitting = || tables.fleet.iter().filter(|executor| executor.slots >= slots);
    let aside = || fitting().filter(|executor| executor.aside_until_ms != 0);
    let first = aside().min_by_key(|executor| executor.aside_until_ms);
    let closed = fitting().filter(|executor| is_closed(executor)).count();
    let next_ms = first.map_or(0, |executor| executor.aside_until_ms.saturating_sub(time.0).max(1));
    let aside_note = first.map_or_else(String::new, |executor| {
        format!("; {} is set aside: {}", executor.name, executor.unable_message)
    });

    if closed == fitting().count() {
        let drained = closed - aside().count();
        return (format!("no executor takes tasks: {drained} are drained or leave{aside_note}"), next_ms);
    }

    let waiting = match tables.jobs.legacy.waiting() {
        1 => "no other task waits".to_owned(),
        tasks => format!("{tasks} tasks wait in all"),
    };
    let room = if slots == 1 { "a free slot".to_owned() } else { format!("{slots} free slots") };
    (format!("no executor has {room}; {waiting}{aside_note}"), next_ms)
}
