//! Brings the tasks of a service to its current version, a few at a time.
//!
//! A task is *available* while it is online and not asked to stop; a task of the new version only after `healthy_for`. An old
//! task is stopped only while fewer than `parallel` are missing: of all that have had room, and below feature level 10 of the most
//! that were available since the change began.

use super::{
    census::{self, Census},
    hold, images, restart, stand_ins, system, trial,
};
use crate::{
    level::{SAFEGUARDS_LEVEL, UPDATED_DEADLINES_LEVEL},
    state::jobs::{
        compat,
        facts::{Job, Specification, SpecificationRef, StopCause, Task},
        lifecycle::{progress::edit, reservations, task, versions},
        states::is_held,
        tables::{Tables, Txn},
    },
    types::{JobId, TaskKey},
};
use quorate_proto::v1 as pb;

/// The deadline of an update that waits for another job, or for its promotion.
const NO_DEADLINE: u64 = u64::MAX;

/// Gives a job another specification, and begins to replace the tasks of other versions.
pub(crate) fn begin(
    txn: &mut Txn<'_>,
    id: &JobId,
    change: &pb::JobChange,
    specification: Specification,
    event: String,
) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let old = job.progress().clone();
    let old_limit_ms = job.options().update.unwrap_or_default().deadline_ms;
    let limit_ms = specification.options().update.unwrap_or_default().deadline_ms;
    let deadline_ms = txn.time.plus_ms(limit_ms).0;
    let moves_deadline = txn.level() >= UPDATED_DEADLINES_LEVEL;
    let version = change.version;
    let mut numbers = Vec::from_iter(0..specification.own_tasks());

    if version != old.version {
        hold::forget(txn, id);
    }
    images::end_fetches(txn, id);
    versions::switch(txn, id, version, specification);
    if txn.tables().jobs.is_system(id) {
        system::cover_fleet(txn, id);
        numbers.extend(txn.tables().jobs.tasks(id, 0).map(|(key, _)| key.number));
    }

    if txn.tables().jobs.job(id).is_some_and(|job| job.specification().starts_first()) {
        numbers.extend(txn.tables().jobs.tasks(id, numbers.len() as u32).map(|(key, _)| key.number));
    }
    for key in numbers.into_iter().map(|number| TaskKey { job: id.clone(), number }) {
        if txn.tables().jobs.task(&key).is_none() {
            task::create(txn, &key);
        } else if version != old.version {
            // The task backs off because another version has failed, which is no reason to delay this one.
            reservations::end_any_backoff(txn, &key);
        }
    }

    edit(txn, id, Some(event), |progress| {
        if change.effect() == pb::JobEffect::Rolling {
            if old.trial().is_some() {
                compat::suspend_trial(progress, old.version);
            }

            // A later version that has not been rolled out is nothing to go back to.
            let proven = compat::fallback(&old).unwrap_or(old.version);
            let fallback = Some(proven).filter(|proven| *proven != version);
            let available = old.change().map_or(0, |earlier| earlier.available);
            progress.rollout = Some(pb::Rollout { available, deadline_ms, ..compat::new_rollout(fallback) });
            return;
        }

        if version != old.version {
            progress.previous = old.version;
        }
        if old.trial().is_some() {
            progress.rollout = Some(compat::new_trial(version));
        } else if moves_deadline
            && let Some(rollout) = progress.rollout.as_mut().filter(|it| it.deadline_ms != NO_DEADLINE)
        {
            // The new limit counts from the update's last progress, as the old one did.
            rollout.deadline_ms = rollout.deadline_ms.saturating_sub(old_limit_ms).saturating_add(limit_ms);
        }
    });
}

/// Takes the next step of a change. Returns when to look again, if not only when a task changes.
pub(crate) fn advance(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let job = txn.tables().jobs.job(id).filter(|job| !job.progress().paused)?;
    let mut rollout = job.progress().rollout.clone()?;
    if job.progress().trial().is_some() {
        return trial::advance(txn, id, rollout);
    }

    let policy = job.options().update.unwrap_or_default();
    let version = job.progress().version;
    let fallback = compat::fallback(job.progress());
    let tasks = most_available(txn.tables(), id);
    let is_scaled_to_zero = job.specification().is_scaled_to_zero();
    let is_held = job.hold().is_some();

    // A change that has failed replaces no more tasks.
    if !rollout.failure.is_empty() {
        if let Some(fallback) = fallback.filter(|_| !policy.halt_on_failure) {
            go_back(txn, id, fallback);
        }
        return None;
    }

    let census = census::count(txn, id, version, policy.healthy_for_ms);
    let promotion_ms = hold::judge_canaries(txn, id, census.proven);
    let job = txn.tables().jobs.job(id)?;
    if is_held && job.hold().is_none() {
        // The census is outdated, and the promotion has the job reconciled again.
        return None;
    }

    let is_waiting = job.is_update_waiting();
    let available = census.proven + census.held_back + census.serving.len() as u32;
    let is_change = fallback.is_some();
    rollout.available = rollout.available.max(available).min(tasks);

    // A restart lasts until its last task is available, so that the next change knows how many may be missing.
    let needed = if is_scaled_to_zero {
        // No task could show that the version works.
        None
    } else if is_change {
        Some(rollout.available.max(1))
    } else {
        let least = if census.has_failing { tasks } else { census.placed.min(1) };
        txn.tables().relations.restarts.contains_key(id).then_some(rollout.available.max(least))
    };
    if !is_held
        && census.outdated == 0
        && needed.is_none_or(|needed| census.on_trial == 0 && census.proven >= needed)
    {
        complete(txn, id, version, fallback);
        return None;
    }

    // Each further task that becomes available renews the deadline. A change to no tasks never misses it, however long the old ones
    // take to stop: the way back would start them again.
    if is_waiting {
        rollout.deadline_ms = NO_DEADLINE;
    } else if census.proven > rollout.proven || is_scaled_to_zero || rollout.deadline_ms == NO_DEADLINE {
        rollout.proven = census.proven;
        rollout.deadline_ms = txn.time.plus_ms(policy.deadline_ms).0;
    }
    let deadline = (is_change && !is_waiting).then_some(rollout.deadline_ms);
    if deadline.is_some_and(|deadline| deadline <= txn.time.0) {
        trial::miss_deadline(txn, id, &policy);
        return None;
    }

    let next_ms = census.next_ms.into_iter().chain(deadline).chain(promotion_ms).min();
    let whole = rollout.available.max(census.placed).min(tasks);
    stop_outdated(txn, id, census, (available, whole));

    edit(txn, id, None, |progress| progress.rollout = Some(rollout));
    next_ms
}

/// Stops as many outdated tasks as a service can spare that has `available` of its `whole` number of tasks.
fn stop_outdated(txn: &mut Txn<'_>, id: &JobId, mut census: Census, (available, whole): (u32, u32)) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let policy = job.options().update.unwrap_or_default();
    let may_lack = if txn.tables().jobs.starts_first(id) { 0 } else { policy.parallel };
    let is_change = compat::fallback(job.progress()).is_some();
    // A job in `after` may have yet to build the image.
    let needs_image = is_change && job.hold().is_none_or(|hold| hold.awaits.is_empty());

    // A task that would get no successor stays until the new version works somewhere.
    if is_change && census.proven == 0 {
        census.serving.retain(|key| !system::is_unwanted(txn.tables(), key));
    }

    // A task with volumes could not start again on its drained executor.
    census.serving.retain(|key| !txn.tables().is_tied_to_drained(key));
    census.unheard.retain(|key| !txn.tables().is_tied_to_drained(key));

    // Unready tasks serve nobody, so all of them are stopped; serving ones only as far as `parallel` allows.
    let spare = available.saturating_sub(whole.saturating_sub(may_lack));
    if needs_image {
        images::fetch_ahead(txn, id, &mut census.serving, policy.parallel);
    }
    // One that is cut off counts as serving when it is to stop, and as missing when another is.
    let unheard = (available + census.unheard.len() as u32).saturating_sub(whole.saturating_sub(may_lack));
    census.unready.extend(census.unheard.into_iter().take(unheard as usize));

    for key in census.unready.iter().chain(census.serving.iter().take(spare as usize)) {
        let Some((job, task)) = txn.tables().jobs.job(id).zip(txn.tables().jobs.task(key)) else { continue };
        let replaced = StopCause::Replaced(job.next_version(key.number));
        task::stop(txn, key, if job.is_outdated(task) { replaced } else { StopCause::Restart });
    }
}

/// Ends the rollout of `version`, all of whose tasks are there. `fallback` is that of a change.
fn complete(txn: &mut Txn<'_>, id: &JobId, version: u32, fallback: Option<u32>) {
    images::end_fetches(txn, id);
    let has_restarted = restart::end(txn, id);
    let event = if fallback.is_some() {
        format!("version {version} is rolled out")
    } else if has_restarted {
        format!("all tasks are restarted, in version {version}")
    } else {
        format!("back at version {version}")
    };

    let has_trials = txn.level() >= SAFEGUARDS_LEVEL;
    edit(txn, id, Some(event), |progress| {
        progress.rollout = None;
        if let Some(fallback) = fallback {
            progress.previous = fallback;
        } else if has_trials {
            compat::resume_trial(progress);
        }
    });
    if has_trials {
        txn.mark_dirty(id.clone());
    }
}

/// The most tasks that a change may count on. Of a system job, those that never had room or were preempted do not count:
/// they would seem to make up for the tasks of executors that have left.
fn most_available(tables: &Tables, id: &JobId) -> u32 {
    if tables.jobs.is_system(id) {
        tables.jobs.tasks(id, 0).filter(|(_, task)| task.epoch != 0 && !task.facts.was_preempted).count()
            as u32
    } else {
        tables.jobs.full_size(id)
    }
}

/// Begins the rollback to `version` after a failed change.
fn go_back(txn: &mut Txn<'_>, id: &JobId, version: u32) {
    let tables = txn.tables();
    let Some((job, earlier)) = tables.jobs.job(id).zip(versions::get(tables, id, version)) else { return };

    // Fewer tasks may be part of what has failed; more may be needed whichever version runs. Who has asked for none wants none.
    let mut specification = at_scale_of(job, earlier);
    if !job.specification().is_scaled_to_zero() {
        specification.tasks = specification.tasks.max(earlier.tasks);
    }

    // Whoever applies the failed version again has mended something, perhaps its image.
    images::unpin(txn, id);

    let change = pb::JobChange { version, effect: pb::JobEffect::Rolling.into(), ..Default::default() };
    begin(txn, id, &change, specification, format!("going back to version {version}"));
    txn.mark_dirty(id.clone());
}

/// An earlier version of a job, with the number of tasks that the service has now.
pub(crate) fn at_scale_of(job: &Job, earlier: SpecificationRef<'_>) -> Specification {
    let tasks = job.specification().tasks;
    let scales = earlier.r#type() == pb::JobType::Service
        && earlier.options().first_port.saturating_add(tasks) <= 1 << 16;

    let mut specification = earlier.owned();
    specification.tasks = if scales { tasks } else { earlier.tasks };
    specification
}

/// Stops the running tasks that a service no longer has since it shrank.
pub(crate) fn stop_surplus(txn: &mut Txn<'_>, id: &JobId) {
    // A dependency may have failed before the update was applied. The rollback that follows keeps these tasks.
    let rolls_back = |job: &Job| {
        job.hold().is_some()
            && job.progress().change().is_some_and(|it| !it.failure.is_empty())
            && !job.options().update.unwrap_or_default().halt_on_failure
    };
    if !txn.tables().jobs.job(id).is_some_and(rolls_back) {
        surplus(txn, id, true).iter().for_each(|key| task::stop(txn, key, StopCause::Surplus));
    }
}

/// Deletes surplus tasks that have stopped. Keeps them while the job is dirty: this entry may still roll back to a version
/// that has them.
pub(crate) fn delete_surplus(txn: &mut Txn<'_>, id: &JobId) {
    if !txn.is_dirty(id) {
        for key in surplus(txn, id, false) {
            stand_ins::remember_if_failed(txn, &key);
            txn.delete::<Task>(&key);
        }
    }
}

/// The tasks beyond the service's size that are not stopping: the held ones if `held`, otherwise the rest.
fn surplus(txn: &Txn<'_>, id: &JobId, held: bool) -> Vec<TaskKey> {
    let jobs = &txn.tables().jobs;
    if jobs.is_system(id) {
        return Vec::new();
    }

    let wanted = stand_ins::size(txn, id);
    let tasks =
        jobs.tasks(id, wanted).filter(|(_, task)| !task.is_stopping() && is_held(task.state()) == held);
    tasks.map(|(key, _)| key.clone()).collect()
}
