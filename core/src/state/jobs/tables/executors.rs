//! Executors by id, and by the deadlines that concern them.

use super::{Tables, machine::Machine};
use crate::{
    level::OPERATED_LEVEL,
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::facts::Task,
        records::{Delta, Record, Stamp, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, ExecutorId},
};
use imbl::OrdMap;
use pb::ExecutorDrain;
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// Executors by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) executors: OrdMap<ExecutorId, Arc<pb::Executor>>,
    /// Executors that are away, and must be drained or kept out when they come back.
    pub(crate) drained: BoxedMap<ExecutorId, Arc<pb::DrainedExecutor>>,
    /// Executors that are removed as soon as they hold no task.
    pub(crate) leaving: BoxedSet<ExecutorId>,
    /// When the remaining tasks of drained executors are stopped.
    deadlines: BoxedSet<(ClusterTime, ExecutorId)>,
    /// Executors by their data directories; 0 = unknown.
    directories: BoxedSet<(u64, ExecutorId)>,
    /// Until when executors are set aside.
    pub(crate) asides: BoxedSet<(ClusterTime, ExecutorId)>,
    /// Since when executors are cut off that are kept for their tasks.
    pub(crate) absences: BoxedMap<ExecutorId, ClusterTime>,
    pub(crate) lost: BoxedMap<ExecutorId, Arc<v2::LostExecutor>>,
    /// Until when the lost ones are listed.
    pub(crate) lost_until: BoxedSet<(ClusterTime, ExecutorId)>,
    /// The registrations whose data directory is their identity.
    pub(crate) identities: BoxedMap<ExecutorId, Arc<v2::ExecutorIdentity>>,
    /// The executors that have said that they are shutting down.
    pub(crate) shutting_down: BoxedSet<ExecutorId>,
}

impl Table {
    /// Follows an executor's record that was put or deleted.
    fn changed(&mut self, id: ExecutorId, new: Option<Arc<pb::Executor>>) {
        let old = self.executors.get(&id).cloned();
        for (executor, delta) in replacement(old.as_deref(), new.as_deref()) {
            if executor.drain() == ExecutorDrain::Leaving && !executor.removing {
                index(&mut self.leaving, id, delta);
            }
            index(&mut self.directories, (executor.directory, id), delta);
            if executor.drain_deadline_ms != 0 {
                index(&mut self.deadlines, (ClusterTime(executor.drain_deadline_ms), id), delta);
            }
            if executor.aside_until_ms != 0 {
                index(&mut self.asides, (ClusterTime(executor.aside_until_ms), id), delta);
            }
        }

        match new {
            Some(executor) => self.executors.insert(id, executor),
            None => self.executors.remove(&id),
        };
    }

    /// One executor.
    pub(crate) fn get(&self, id: ExecutorId) -> Option<&pb::Executor> {
        self.executors.get(&id).map(Arc::as_ref)
    }

    /// All executors, in order of their ids.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &pb::Executor> {
        self.executors.values().map(Arc::as_ref)
    }

    /// The executors with an id above `id`, in order.
    pub(crate) fn after(&self, id: ExecutorId) -> impl Iterator<Item = &pb::Executor> {
        self.executors.range(id.next()..).map(|(_, executor)| executor.as_ref())
    }

    /// The executors with this data directory, the oldest registration first.
    pub(crate) fn with_directory(&self, directory: u64) -> impl DoubleEndedIterator<Item = &pb::Executor> {
        self.directories
            .range((directory, ExecutorId(0))..=(directory, ExecutorId(u64::MAX)))
            .filter_map(|(_, id)| self.get(*id))
    }

    /// The registration that may use the volumes and local resources in a data directory.
    pub(crate) fn owner(&self, directory: u64) -> Option<&pb::Executor> {
        self.with_directory(directory).next().filter(|first| directory != 0 && self.has_identity(first))
    }

    pub(crate) fn has_identity(&self, executor: &pb::Executor) -> bool {
        self.identities.contains_key(&ExecutorId(executor.id))
    }

    /// The other registrations of an executor's machine, the oldest first. Only one of all can be alive.
    pub(crate) fn twins<'a>(&'a self, executor: &'a pb::Executor) -> impl Iterator<Item = &'a pb::Executor> {
        let all = (executor.directory != 0).then(|| self.with_directory(executor.directory));
        let machine = Machine::from(executor);
        all.into_iter().flatten().filter(move |&other| {
            let have_identities = self.has_identity(executor) && self.has_identity(other);
            other.id != executor.id && (have_identities || machine.is_twin(other.into()))
        })
    }

    /// See [`State::original_of`](crate::state::State::original_of).
    pub(crate) fn original_of(&self, executor: &pb::Executor) -> Option<&pb::Executor> {
        let copy_of = self.identities.get(&ExecutorId(executor.id)).map(|it| ExecutorId(it.copy_of));
        let first = self.with_directory(executor.directory).next();
        let is_another_machine = |first: &&pb::Executor| {
            first.directory != 0
                && first.id != executor.id
                && self.twins(first).all(|it| it.id != executor.id)
        };
        copy_of.and_then(|id| self.get(id)).or_else(|| first.filter(is_another_machine))
    }

    /// The executor that now has what an earlier registration wrote into this directory.
    pub(crate) fn keeper(&self, writer: ExecutorId, directory: u64) -> Option<&pb::Executor> {
        let own = self.get(self.successor(writer).unwrap_or(writer));
        own.or_else(|| self.with_directory(directory).next_back().filter(|_| directory != 0))
    }

    /// As what an executor has registered again since.
    pub(crate) fn successor(&self, executor: ExecutorId) -> Option<ExecutorId> {
        self.twins(self.get(executor)?).map(|twin| ExecutorId(twin.id)).last().filter(|twin| *twin > executor)
    }

    /// The registered executors that an operator has drained, the earliest deadline first.
    pub(crate) fn draining(&self) -> impl Iterator<Item = &pb::Executor> {
        self.deadlines.iter().filter_map(|(_, id)| self.get(*id))
    }

    /// Follows the record of an executor that is away, which was put or deleted.
    fn drained_changed(&mut self, id: ExecutorId, new: Option<pb::DrainedExecutor>) {
        match new {
            Some(drained) => self.drained.insert(id, Arc::new(drained)),
            None => self.drained.remove(&id),
        };
    }

    /// How an operator has drained an executor that is away.
    pub(crate) fn drained(&self, id: ExecutorId) -> Option<&pb::DrainedExecutor> {
        self.drained.get(&id).map(Arc::as_ref)
    }

    /// All executors that are away, in order of their last ids.
    pub(crate) fn all_drained(&self) -> impl Iterator<Item = &pb::DrainedExecutor> {
        self.drained.values().map(Arc::as_ref)
    }

    /// When the next drain deadline after `time` passes, or the next executor is no longer set aside or listed as lost.
    pub(crate) fn next_wake(&self, time: ClusterTime) -> Option<ClusterTime> {
        // Search no range unless a deadline is ahead: a leader asks at every step, and a range allocates.
        let ahead = self.deadlines.get_max().filter(|(last, _)| *last > time);
        let deadline = ahead.and_then(|_| self.deadlines.range((time.next(), ExecutorId(0))..).next());
        [deadline, self.asides.get_min(), self.lost_until.get_min()]
            .into_iter()
            .flatten()
            .map(|(at, _)| *at)
            .min()
    }

    /// How many executors are set aside.
    pub(crate) fn set_aside(&self) -> usize {
        self.asides.len()
    }

    /// How many executors are registered.
    pub(crate) fn len(&self) -> usize {
        self.executors.len()
    }
}

impl Tables {
    /// Whether a task is known to serve, and is to go on.
    pub(crate) fn is_up(&self, task: &Task) -> bool {
        task.state() == pb::TaskState::Online
            && !task.is_stopping()
            && !self.fleet.absences.contains_key(&ExecutorId(task.executor))
            && self.readiness.failure(task).is_none()
    }
}

impl Record for pb::Executor {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        tables.jobs.slots.executor_changed(*id, new.as_ref());
        let new = new.map(Arc::new);
        tables.scheduler.hosts.executor_changed(*id, new.as_ref());
        tables.fleet.changed(*id, new);
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        tables.fleet.get(*id).cloned()
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.id == id.0)
    }

    fn written_in(self, _: &Tables, _: &ExecutorId, stamp: &Stamp<'_>) -> Self {
        if stamp.level >= OPERATED_LEVEL { self } else { without_operators(self) }
    }
}

impl Record for pb::DrainedExecutor {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        tables.fleet.drained_changed(*id, new);
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        tables.fleet.drained(*id).cloned()
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.executor == id.0)
    }
}

impl Record for v2::LostExecutor {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        let Table { lost, lost_until, .. } = &mut tables.fleet;
        for (record, delta) in replacement(lost.get(id).map(Arc::as_ref), new.as_ref()) {
            index(lost_until, (ClusterTime(record.listed_until_ms), *id), delta);
        }
        set(lost, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        tables.fleet.lost.get(id).map(|lost| lost.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.executor == id.0)
    }
}

impl Record for v2::ExecutorLevel {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        tables.scheduler.hosts.level_changed(*id, new.map(|it| it.level));
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        let mut record = Self::default();
        record.executor = id.0;
        record.level = *tables.scheduler.hosts.levels.get(id)?;
        Some(record)
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.executor == id.0)
    }
}

impl Record for v2::ExecutorIdentity {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        let is_shutting_down =
            new.as_ref().is_some_and(|it| it.shutdown() != v2::ExecutorShutdown::Unspecified);
        index(&mut tables.fleet.shutting_down, *id, Delta::add_if(is_shutting_down));
        tables.scheduler.hosts.identity_changed(*id, new.is_some());
        set(&mut tables.fleet.identities, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        tables.fleet.identities.get(id).map(|identity| identity.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.executor == id.0)
    }
}

impl Record for v2::ExecutorAbsence {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ExecutorId, new: Option<Self>) {
        set(&mut tables.fleet.absences, id, new.map(|it| ClusterTime(it.since_ms)));
    }

    fn stored(tables: &Tables, id: &ExecutorId) -> Option<Self> {
        let mut record = Self::default();
        record.executor = id.0;
        record.since_ms = tables.fleet.absences.get(id)?.0;
        Some(record)
    }

    fn validate(&self, _: &Tables, id: &ExecutorId) -> Result<(), String> {
        require_own_id(self.executor == id.0)
    }
}

/// The record as it is at feature level 1. An executor that is to be removed is removed in the way of that level.
pub(crate) fn without_operators(executor: pb::Executor) -> pb::Executor {
    let removing = executor.removing || executor.drain() == ExecutorDrain::Leaving;
    pb::Executor {
        removing,
        drain: 0,
        drain_deadline_ms: 0,
        directory: 0,
        unable: 0,
        aside_until_ms: 0,
        unable_message: String::new(),
        ..executor
    }
}
