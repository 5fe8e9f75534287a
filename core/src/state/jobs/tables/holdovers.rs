//! Attempts that have lost their tasks and may still run, with the capacity and the ports that they use.

use super::Tables;
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Record, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use quorate_proto::v2;
use std::sync::Arc;

pub(crate) type HoldoverId = (TaskKey, ExecutorId);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<HoldoverId, Arc<v2::Holdover>>,
    by_executor: BoxedSet<(ExecutorId, Option<TaskKey>)>,
    /// Each port with its host, and the executor on which a holdover uses it.
    ports: BoxedSet<(u32, String, ExecutorId)>,
    /// When the holdovers that are still wanted expire.
    pub(crate) deadlines: BoxedSet<(ClusterTime, HoldoverId)>,
}

impl Table {
    pub(crate) fn get(&self, task: &TaskKey, executor: ExecutorId) -> Option<&v2::Holdover> {
        if self.all.is_empty() { None } else { self.all.get(&(task.clone(), executor)).map(Arc::as_ref) }
    }

    /// The holdovers on an executor, in order of their tasks.
    pub(crate) fn on(&self, executor: ExecutorId) -> impl Iterator<Item = (&TaskKey, &v2::Holdover)> {
        // Every heartbeat asks, and a range allocates.
        let range = (!self.all.is_empty()).then(|| self.by_executor.range((executor, None)..));
        let own = range.into_iter().flatten().take_while(move |(other, _)| *other == executor);
        own.filter_map(move |(_, task)| Some((task.as_ref()?, self.get(task.as_ref()?, executor)?)))
    }

    pub(crate) fn of_job(&self, job: &JobId) -> impl Iterator<Item = &HoldoverId> {
        let at = |number, executor| (TaskKey { job: job.clone(), number }, ExecutorId(executor));
        self.all.range(at(0, 0)..=at(u32::MAX, u64::MAX)).map(|(id, _)| id)
    }

    /// Whether an executor has a holdover that is still wanted.
    pub(crate) fn any_wanted_on(&self, executor: ExecutorId) -> bool {
        self.on(executor).any(|(_, holdover)| holdover.until_ms != 0)
    }
}

impl Tables {
    /// Whether a holdover on a connected executor uses a port. The ports of a disconnected executor do not count,
    /// because a new executor may have replaced it on that host.
    pub(crate) fn has_holdover_at(&self, host: &str, port: u32) -> bool {
        if self.holdovers.ports.is_empty() {
            return false;
        }

        let at = |executor| (port, host.to_owned(), ExecutorId(executor));
        let mut users = self.holdovers.ports.range(at(0)..=at(u64::MAX));
        users.any(|(.., executor)| !self.fleet.absences.contains_key(executor))
    }

    /// Whether the cluster keeps a disconnected executor only because of its holdovers.
    pub(crate) fn has_only_holdovers(&self, executor: ExecutorId) -> bool {
        self.holdovers.on(executor).next().is_some()
            && self.fleet.absences.contains_key(&executor)
            && self.jobs.slots.held(executor).next().is_none()
    }
}

impl Record for v2::Holdover {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &HoldoverId, new: Option<Self>) {
        let (task, executor) = id;
        let old = tables.holdovers.all.get(id).cloned();

        for (holdover, delta) in replacement(old.as_deref(), new.as_ref()) {
            let table = &mut tables.holdovers;
            index(&mut table.by_executor, (*executor, Some(task.clone())), delta);
            if holdover.until_ms != 0 {
                index(&mut table.deadlines, (ClusterTime(holdover.until_ms), id.clone()), delta);
            }
            if let Some(ports) = &holdover.ports {
                for port in &ports.ports {
                    index(&mut table.ports, (port.number, ports.host.clone(), *executor), delta);
                }
            }
            if let Some(room) = &holdover.room {
                tables.jobs.slots.reserve(*executor, room.slots, delta);
                tables.scheduler.reserve(room, delta);
            }
        }
        set(&mut tables.holdovers.all, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, (task, executor): &HoldoverId) -> Option<Self> {
        tables.holdovers.get(task, *executor).cloned()
    }

    fn validate(&self, tables: &Tables, (task, executor): &HoldoverId) -> Result<(), String> {
        require_own_id(self.room.as_ref().is_some_and(|room| {
            (room.job.as_str(), room.number, room.executor) == (task.job.as_str(), task.number, executor.0)
        }))?;
        tables.fleet.get(*executor).map(|_| ()).ok_or_else(|| "there is no such executor".to_owned())
    }
}
