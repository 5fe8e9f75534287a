//! The readiness of attempts. An attempt that has no record is ready.

use super::Tables;
use crate::{
    state::{
        boxed::BoxedMap,
        records::{Record, require_own_id, set},
    },
    types::TaskKey,
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// By job and task number. A task's record has its job as text, which finds its readiness without an allocation.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table(BoxedMap<String, BoxedMap<u32, Arc<v2::TaskReadiness>>>);

impl Table {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, job: &str, number: u32) -> Option<&v2::TaskReadiness> {
        self.0.get(job)?.get(&number).map(Arc::as_ref)
    }

    /// The record about a task's current attempt.
    pub(crate) fn of(&self, task: &pb::Task) -> Option<&v2::TaskReadiness> {
        let is_current =
            |it: &&v2::TaskReadiness| it.attempt.as_ref().is_some_and(|it| it.epoch == task.epoch);
        self.get(&task.job, task.number).filter(|_| task.executor != 0).filter(is_current)
    }

    /// Why a task's attempt is not ready, if it is not.
    pub(crate) fn failure(&self, task: &pb::Task) -> Option<&str> {
        self.of(task).map(|it| it.failure.as_str()).filter(|failure| !failure.is_empty())
    }

    /// The cluster time since which an online task has been ready without a break.
    pub(crate) fn ready_since_ms(&self, task: &pb::Task) -> u64 {
        self.of(task).map_or(0, |it| it.since_ms).max(task.online_since_ms)
    }
}

impl Record for v2::TaskReadiness {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &TaskKey, new: Option<Self>) {
        let tasks = tables.readiness.0.get_or_default(key.job.as_str());
        set(tasks, &key.number, new.map(Arc::new));
        if tasks.is_empty() {
            tables.readiness.0.remove(key.job.as_str());
        }
    }

    fn stored(tables: &Tables, key: &TaskKey) -> Option<Self> {
        tables.readiness.get(key.job.as_str(), key.number).cloned()
    }

    fn validate(&self, _: &Tables, key: &TaskKey) -> Result<(), String> {
        require_own_id(
            self.attempt.as_ref().is_some_and(|it| it.job == key.job.as_str() && it.number == key.number),
        )
    }
}
