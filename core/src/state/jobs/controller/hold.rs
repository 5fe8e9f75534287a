//! A *hold* keeps a rolling update from replacing all tasks. It has up to two phases:
//!
//! 1. No task runs the new version while a job in `after` is not ready.
//! 2. Only the canaries run it until the version is promoted.
//!
//! The other tasks keep the previous version, even if they start again. So a rollback replaces only the canaries.

use super::{dependencies, trial};
use crate::{
    level::JOB_ACTIONS_LEVEL,
    mark::{self, CodePath},
    refuse::precondition,
    state::jobs::{
        facts::{Job, Task},
        lifecycle::{
            progress::{edit, find},
            reservations,
        },
        states::{is_active, is_terminal},
        tables::{Tables, Txn},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{message, v1 as pb, v2};
use std::sync::Arc;

fn set(txn: &mut Txn<'_>, id: &JobId, hold: Option<v2::UpdateHold>) {
    txn.edit(id, |job: &mut Job| job.facts.hold = hold.map(Arc::new));
}

fn note(txn: &mut Txn<'_>, id: &JobId, event: String) {
    edit(txn, id, Some(event), |_| {});
}

/// Ends the hold of an update that another version has superseded.
pub(super) fn forget(txn: &mut Txn<'_>, id: &JobId) {
    set(txn, id, None);
}

/// Holds the update that a user has just begun, if its job has dependencies or canaries.
pub(super) fn begin(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let Some(job) = tables.jobs.job(id).filter(|_| txn.level() >= JOB_ACTIONS_LEVEL) else { return };
    if job.progress().rollout_kind() != v2::RolloutKind::Change {
        return;
    }

    // A dependency of an earlier version may have finished and been deleted. It may then have been created again with
    // this job in its own `after`, and earlier levels have accepted such cycles too.
    let is_awaited = |name: &&String| {
        let Ok((_, other)) = find(tables, name) else { return false };
        let may_wait =
            other.specification().r#type() == pb::JobType::Service || !other.progress().awaits.is_empty();
        !(dependencies::is_settled(tables, name) || (may_wait && dependencies::comes_after(tables, name, id)))
    };
    let awaits = Vec::from_iter(job.options().after.iter().filter(is_awaited).cloned());
    if awaits.is_empty() && job.specification().newer_update().canaries == 0 {
        return;
    }

    if !awaits.is_empty() {
        mark::reach(CodePath::UpdateAwaitsJob);
        note(txn, id, format!("version {} waits for {}", job.progress().version, awaits.join(", ")));
    }
    set(txn, id, Some(message!(v2::UpdateHold { awaits: awaits })));
}

/// Follows a change of `after` that has created no version.
pub(super) fn follow_after(txn: &mut Txn<'_>, id: &JobId, added: &[String]) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let Some(mut hold) = job.hold().cloned() else { return };

    hold.awaits.retain(|name| job.options().after.contains(name));
    hold.awaits.extend_from_slice(added);
    set(txn, id, Some(hold));
}

/// Takes a hold from its first phase to its second, and ends one that has no purpose left.
pub(crate) fn reconcile(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let Some((job, old)) = tables.jobs.job(id).and_then(|job| Some((job, job.hold()?.clone()))) else {
        return;
    };
    let (version, tasks) = (job.progress().version, job.specification().own_tasks());
    let has_failed = job.progress().change().is_some_and(|it| !it.failure.is_empty());

    let mut hold = old.clone();
    hold.awaits.retain(|name| !dependencies::is_settled(tables, name));
    let is_lost = |name: &&String| !find(tables, name).is_ok_and(|(_, other)| !is_terminal(other.state()));
    let lost = hold.awaits.iter().find(is_lost).cloned();

    let wanted = job.specification().newer_update().canaries.min(tasks) as usize;
    hold.canaries.retain(|number| *number < tasks);
    hold.canaries.truncate(wanted);
    if hold.awaits.is_empty() && !has_failed {
        add_canaries(tables, id, &mut hold.canaries, wanted);
    }
    if !hold.awaits.is_empty() || hold.canaries != old.canaries {
        hold.healthy_since_ms = 0;
    }

    if hold.awaits.is_empty() && !old.awaits.is_empty() {
        note(txn, id, format!("no longer waits for {}", old.awaits.join(", ")));
    }
    if hold.awaits.is_empty() && wanted == 0 && !has_failed {
        return release(txn, id);
    }

    let new =
        Vec::from_iter(hold.canaries.iter().copied().filter(|it| old.canaries.binary_search(it).is_err()));
    set(txn, id, Some(hold));
    if !new.is_empty() {
        note(txn, id, format!("version {version} starts on {wanted} of {tasks} tasks"));
        end_backoffs(txn, id, new);
    }
    if let Some(name) = lost {
        mark::reach(CodePath::UpdateLosesJob);
        trial::fail(txn, id, || format!("it comes after {name}, which will not finish"));
    }
}

/// Chooses further canaries, so that the service loses as little as possible.
fn add_canaries(tables: &Tables, id: &JobId, canaries: &mut Vec<u32>, wanted: usize) {
    let Some(job) = tables.jobs.job(id).filter(|_| canaries.len() < wanted) else { return };

    let rank = |key: &TaskKey, task: &Task| {
        let is_cut_off = tables.fleet.absences.contains_key(&ExecutorId(task.executor));
        if task.executor != 0 && task.version == job.progress().version {
            0
        } else if task.epoch == 0 || is_cut_off || tables.is_tied_to_drained(key) {
            // It may be unable to start for a reason that says nothing about the version.
            3
        } else {
            1 + u8::from(tables.is_up(task))
        }
    };
    let own = tables.jobs.tasks(id, 0).take(job.specification().own_tasks() as usize);
    let others = own.filter(|(key, _)| canaries.binary_search(&key.number).is_err());
    let mut ranked = Vec::from_iter(others.map(|(key, task)| (rank(key, task), key.number)));

    ranked.sort_unstable();
    let missing = wanted - canaries.len();
    canaries.extend(ranked.into_iter().take(missing).map(|(_, number)| number));
    canaries.sort_unstable();
}

/// A task backs off because the previous version has failed, which is no reason to delay the new one.
fn end_backoffs(txn: &mut Txn<'_>, id: &JobId, numbers: Vec<u32>) {
    let version = txn.tables().jobs.job(id).map_or(0, |job| job.progress().version);
    for key in numbers.into_iter().map(|number| TaskKey { job: id.clone(), number }) {
        if txn.tables().jobs.task(&key).is_some_and(|task| task.version != version) {
            reservations::end_any_backoff(txn, &key);
        }
    }
}

/// Lets the update replace all tasks.
fn release(txn: &mut Txn<'_>, id: &JobId) {
    set(txn, id, None);
    let numbers = Vec::from_iter(txn.tables().jobs.tasks(id, 0).map(|(key, _)| key.number));
    end_backoffs(txn, id, numbers);
    txn.mark_dirty(id.clone());
}

/// Notes how many canaries are healthy, and promotes them when their time has come. Returns that time, if it lies ahead.
pub(super) fn judge_canaries(txn: &mut Txn<'_>, id: &JobId, proven: u32) -> Option<u64> {
    let job = txn.tables().jobs.job(id)?;
    let mut hold = job.hold().filter(|hold| hold.awaits.is_empty())?.clone();
    let (version, promote_after_ms) =
        (job.progress().version, job.specification().newer_update().promote_after_ms);

    if (proven as usize) < hold.canaries.len() {
        hold.healthy_since_ms = 0;
        set(txn, id, Some(hold));
        return None;
    }
    if hold.healthy_since_ms == 0 {
        hold.healthy_since_ms = txn.time.0.max(1);
        set(txn, id, Some(hold.clone()));
        note(txn, id, format!("the canaries of version {version} are healthy"));
    }

    let due_ms = (promote_after_ms != 0).then(|| hold.healthy_since_ms.saturating_add(promote_after_ms))?;
    if due_ms > txn.time.0 {
        return Some(due_ms);
    }
    mark::reach(CodePath::CanariesPromotedByTime);
    note(txn, id, format!("version {version} is promoted, because its canaries have stayed healthy"));
    release(txn, id);
    None
}

/// Promotes a version, as a user has asked. Returns its number.
pub(crate) fn promote(txn: &mut Txn<'_>, id: &JobId) -> Result<u32, pb::Refusal> {
    let (_, job) = find(txn.tables(), id.as_str())?;
    let version = job.progress().version;

    let why = match job.hold().filter(|_| is_active(job)).zip(job.progress().change()) {
        None => format!("it is at version {version}, and has no canaries"),
        Some((_, change)) if !change.failure.is_empty() => {
            "its update has halted: resume it, or roll it back".to_owned()
        }
        Some(_) if job.progress().paused => "it is paused".to_owned(),
        Some((hold, _)) if !hold.awaits.is_empty() => {
            format!("its update waits for {}", hold.awaits.join(", "))
        }
        Some((hold, _)) if hold.healthy_since_ms == 0 => {
            "its canaries have not all been healthy for `update.healthy_for` yet".to_owned()
        }
        Some(_) => {
            mark::reach(CodePath::CanariesPromoted);
            note(txn, id, format!("version {version} is promoted, as asked"));
            release(txn, id);
            return Ok(version);
        }
    };
    Err(precondition(format!("job {id} cannot be promoted: {why}")))
}
