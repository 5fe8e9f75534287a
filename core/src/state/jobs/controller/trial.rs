//! The verdict on the first version of a service.
//!
//! A first version is judged like a later one: all its tasks must stay healthy for `healthy_for`, none may fail, and the
//! `deadline` holds.
//! But there is nothing to go back to. So a failed first version goes on under its retry policy, and may still pass.

use super::census;
use crate::{
    level::SAFEGUARDS_LEVEL,
    limits::EVENT_BYTES,
    state::jobs::{
        compat::new_trial,
        lifecycle::progress::edit,
        states::{end_description, shortened},
        tables::Txn,
    },
    types::{JobId, TaskKey},
};
use pb::JobType;
use quorate_proto::{v1 as pb, v2::RolloutKind};

/// The trial with which a new job begins, if it has one.
pub(crate) fn of_new(txn: &Txn<'_>, specification: &pb::JobSpecification) -> Option<pb::Rollout> {
    let is_service = specification.r#type() == JobType::Service;
    (is_service && txn.level() >= SAFEGUARDS_LEVEL).then(|| new_trial(1))
}

/// Takes the next step of a trial. Returns when to look again, if not only when a task changes.
pub(crate) fn advance(txn: &mut Txn<'_>, id: &JobId, mut trial: pb::Rollout) -> Option<u64> {
    let job = txn.tables().jobs.job(id)?;
    let policy = job.options().update.unwrap_or_default();
    let version = job.progress().version;

    // The clock of the trial starts only when the tasks may.
    if !job.progress().awaits.is_empty() {
        edit(txn, id, None, |progress| progress.rollout = Some(new_trial(version)));
        return None;
    }

    let census = census::count(txn, id, version, policy.healthy_for_ms);
    if census.proven >= txn.tables().jobs.full_size(id) {
        edit(txn, id, Some(format!("version {version} is rolled out")), |progress| progress.rollout = None);
        return None;
    }
    // A trial that has failed has no deadline any more, but may still pass.
    if !trial.failure.is_empty() {
        return census.next_ms;
    }

    if trial.deadline_ms == 0 || census.proven > trial.proven {
        trial.proven = census.proven;
        trial.deadline_ms = txn.time.plus_ms(policy.deadline_ms).0;
    }
    let deadline_ms = trial.deadline_ms;
    edit(txn, id, None, |progress| progress.rollout = Some(trial));

    if deadline_ms <= txn.time.0 {
        miss_deadline(txn, id, &policy);
    }
    Some(census.next_ms.map_or(deadline_ms, |next| next.min(deadline_ms)))
}

/// Ends all trials, because the feature level is lowered to one at which first versions are not judged.
pub(crate) fn end_all(txn: &mut Txn<'_>) {
    let on_trial = txn.tables().jobs.jobs().filter(|(_, job)| job.progress().trial().is_some());
    for id in Vec::from_iter(on_trial.map(|(id, _)| id.clone())) {
        edit(txn, &id, None, |progress| progress.rollout = None);
    }
}

/// Fails the rollout if the failed task is of the current version: one failure is enough.
pub(crate) fn task_failed(txn: &mut Txn<'_>, key: &TaskKey, task: &pb::Task) {
    if txn.tables().jobs.job(&key.job).is_some_and(|job| job.progress().version == task.version) {
        fail(txn, &key.job, || format!("task {}: {}", key.number, end_description(task)));
    }
}

/// Fails the rollout, because no further task has become healthy before its deadline.
pub(crate) fn miss_deadline(txn: &mut Txn<'_>, id: &JobId, policy: &pb::UpdatePolicy) {
    fail(txn, id, || {
        format!("no further task has become healthy within {} s", policy.deadline_ms.div_ceil(1_000))
    });
}

/// Records the first failure of a rollout or trial. A rollback and a restart cannot fail.
pub(super) fn fail(txn: &mut Txn<'_>, id: &JobId, why: impl FnOnce() -> String) {
    let Some(progress) = txn.tables().jobs.job(id).map(|job| job.progress()) else { return };
    let can_fail = matches!(progress.rollout_kind(), RolloutKind::Trial | RolloutKind::Change);
    let Some(rollout) = progress.rollout.as_ref().filter(|it| can_fail && it.failure.is_empty()) else {
        return;
    };

    let failed = pb::Rollout { failure: shortened(why(), EVENT_BYTES), ..rollout.clone() };
    let event = format!("version {} has failed: {}", progress.version, failed.failure);
    edit(txn, id, Some(event), |progress| progress.rollout = Some(failed));
    txn.mark_dirty(id.clone());
}
