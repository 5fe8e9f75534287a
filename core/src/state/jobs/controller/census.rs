//! Counts the tasks of a service by what they mean to a rollout.

use crate::{
    level::V2_LEVEL,
    state::jobs::{states::is_held, tables::Txn},
    types::{JobId, TaskKey},
};
use pb::TaskState;
use quorate_proto::v1 as pb;

/// The held tasks of a service, by what they mean to a rollout. An attempt from before a restart counts as of another version.
#[derive(Default)]
pub(crate) struct Census {
    /// Tasks of other versions that are available.
    pub(crate) serving: Vec<TaskKey>,
    /// Tasks of other versions that are not online yet, or are stopping.
    pub(crate) unready: Vec<TaskKey>,
    /// Tasks of other versions that may serve again at any moment: their executors are cut off, or they are unready.
    pub(crate) unheard: Vec<TaskKey>,
    /// How many tasks of other versions are held: those of the three lists together.
    pub(crate) outdated: u32,
    /// How many tasks of the current version are available.
    pub(crate) proven: u32,
    /// How many tasks are available that a hold leaves on an earlier version.
    pub(crate) held_back: u32,
    /// How many tasks have had room, and were not preempted.
    pub(crate) placed: u32,
    /// Whether a task waits because it has failed.
    pub(crate) has_failing: bool,
    /// How many tasks of the current version are held, but not available.
    pub(crate) on_trial: u32,
    /// The cluster time at which the next task of the current version becomes available.
    pub(crate) next_ms: Option<u64>,
}

/// Takes the census of a service whose current version is `version`.
pub(crate) fn count(txn: &Txn<'_>, id: &JobId, version: u32, healthy_for_ms: u64) -> Census {
    let mut census = Census::default();
    let Some(job) = txn.tables().jobs.job(id) else { return census };
    let restarted_at = txn.tables().relations.restarts.get(id).copied().unwrap_or(0);

    for (key, task) in txn.tables().jobs.tasks(id, 0).filter(|(_, task)| is_held(task.state())) {
        let is_up = txn.tables().is_up(task);
        let counts_from = txn.tables().readiness.ready_since_ms(task).saturating_add(healthy_for_ms);

        if job.is_outdated(task) || task.epoch < restarted_at {
            census.outdated += 1;
            if !is_up && task.state() == TaskState::Online && !task.is_stopping() {
                census.unheard.push(key.clone());
                continue;
            }
            if is_up { &mut census.serving } else { &mut census.unready }.push(key.clone());
        } else if task.version != version {
            // A restart stops the next task only when this one has proven itself.
            let is_settled = restarted_at == 0 || counts_from <= txn.time.0;
            census.held_back += u32::from(is_up && is_settled);
            census.next_ms =
                census.next_ms.into_iter().chain((is_up && !is_settled).then_some(counts_from)).min();
        } else if is_up && counts_from <= txn.time.0 {
            census.proven += 1;
        } else {
            census.on_trial += 1;
            census.next_ms = census.next_ms.into_iter().chain(is_up.then_some(counts_from)).min();
        }
    }

    if txn.level() >= V2_LEVEL {
        let jobs = &txn.tables().jobs;
        let starts_first = jobs.starts_first(id);
        for (key, task) in jobs.tasks(id, 0).filter(|(_, task)| task.epoch != 0 && !task.facts.was_preempted)
        {
            census.placed += 1;
            // A stand-in does not make up for a task that has yet to start.
            census.on_trial +=
                u32::from(starts_first && task.executor == 0 && key.number < jobs.full_size(id));
            census.has_failing |= task.state() == TaskState::Pending && task.failures > 0;
        }

        // A task that has just come online may be of a version that is about to fail, so it goes first.
        let settled_ms = txn.time.0.saturating_sub(healthy_for_ms);
        census
            .serving
            .sort_by_key(|key| jobs.task(key).is_some_and(|task| task.online_since_ms <= settled_ms));
    }
    census
}
