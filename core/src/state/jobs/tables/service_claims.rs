//! The room that services have claimed, and the tasks that they lack.

use super::Tables;
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet, Key},
        jobs::facts::Task,
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<(JobId, ExecutorId), Arc<pb::Reservation>>,
    by_executor: BoxedMap<ExecutorId, BoxedSet<JobId>>,
    /// The pending tasks of applied services, but for preempted ones: whether each is new, and its number.
    pub(crate) pending: BoxedMap<JobId, BoxedSet<(bool, u32)>>,
}

/// Adds an item to one of several sets, or removes it. No set is empty.
fn group<K: Key + Clone, T: Key + Clone>(
    sets: &mut BoxedMap<K, BoxedSet<T>>,
    key: &K,
    item: T,
    delta: Delta,
) {
    let items = sets.get_or_default(key);
    index(items, item, delta);
    if items.is_empty() {
        sets.remove(key);
    }
}

impl Table {
    /// Follows a task of an applied service. None of a system job is new: it can go nowhere else.
    pub(super) fn list(&mut self, key: &TaskKey, task: &Task, is_system: bool, delta: Delta) {
        if task.state() == pb::TaskState::Pending && !task.facts.was_preempted {
            group(&mut self.pending, &key.job, (task.epoch == 0 && !is_system, key.number), delta);
        }
    }

    pub(crate) fn get(&self, job: &JobId, executor: ExecutorId) -> Option<&pb::Reservation> {
        self.all.get(&(job.clone(), executor)).map(Arc::as_ref)
    }

    /// The executors on which a service has claims.
    pub(crate) fn of(&self, job: &JobId) -> impl Iterator<Item = ExecutorId> + use<'_> {
        let all = (job.clone(), ExecutorId(0))..=(job.clone(), ExecutorId(u64::MAX));
        self.all.range(all).map(|((_, executor), _)| *executor)
    }

    /// The claims on an executor, with their services.
    pub(crate) fn on(&self, executor: ExecutorId) -> impl Iterator<Item = (&JobId, &pb::Reservation)> {
        let jobs = self.by_executor.get(&executor).into_iter().flatten();
        jobs.filter_map(move |job| Some((job, self.get(job, executor)?)))
    }
}

impl Tables {
    /// The pending tasks of a service that go before other work, because they have had room and lost it, or stand in for one
    /// that is to stop.
    pub(crate) fn missing<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = TaskKey> + 'a {
        let pending = self.service_claims.pending.get(job).into_iter();
        let numbers = pending
            .flat_map(|all| all.range(..(true, 0)).chain(all.range((true, self.jobs.full_size(job))..)));
        numbers.map(|(_, number)| TaskKey { job: job.clone(), number: *number })
    }

    /// Whether a task is among the [`missing`](Self::missing).
    pub(crate) fn is_missing(&self, key: &TaskKey) -> bool {
        self.service_claims.pending.get(&key.job).is_some_and(|all| {
            all.contains(&(false, key.number))
                || (key.number >= self.jobs.full_size(&key.job) && all.contains(&(true, key.number)))
        })
    }
}

impl Record for v2::ServiceClaim {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &(JobId, ExecutorId), new: Option<Self>) {
        let (job, executor) = id;
        let old = tables.service_claims.all.get(id).cloned();
        let new = new.and_then(|claim| claim.room);

        for (room, delta) in replacement(old.as_deref(), new.as_ref()) {
            group(&mut tables.service_claims.by_executor, executor, job.clone(), delta);
            tables.jobs.slots.reserve(*executor, room.slots, delta);
            tables.scheduler.reserve(room, delta);
        }
        set(&mut tables.service_claims.all, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, (job, executor): &(JobId, ExecutorId)) -> Option<Self> {
        let mut claim = Self::default();
        claim.room = Some(tables.service_claims.get(job, *executor)?.clone());
        Some(claim)
    }

    fn validate(&self, tables: &Tables, (job, executor): &(JobId, ExecutorId)) -> Result<(), String> {
        require_own_id(
            self.room.as_ref().is_some_and(|room| room.job == job.as_str() && room.executor == executor.0),
        )?;
        tables.fleet.get(*executor).map(|_| ()).ok_or_else(|| "there is no such executor".to_owned())
    }
}
