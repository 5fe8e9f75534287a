//! Reservations by task, by executor, and by their ends.

use super::Tables;
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::facts::{Kill, ReservationKind},
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use imbl::{OrdMap, OrdSet};
use quorate_proto::v1 as pb;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<TaskKey, Arc<pb::Reservation>>,
    by_executor: OrdMap<ExecutorId, OrdSet<TaskKey>>,
    /// The reservations of backoffs, by the time at which the backoff ends.
    pub(crate) backoffs: BoxedSet<(ClusterTime, TaskKey)>,
    /// The reservations of attempts that may still run although their jobs have ended.
    pub(crate) ending: OrdSet<TaskKey>,
    /// The reservations of tasks that wait for those that they have preempted.
    pub(crate) claims: OrdSet<TaskKey>,
    /// The `ending` reservations that a cancel will force, by the time at which it does.
    pub(crate) cancels: BoxedSet<(ClusterTime, TaskKey)>,
}

impl Table {
    /// Adds a reservation to the indexes, or removes it.
    fn list(&mut self, key: &TaskKey, reservation: &pb::Reservation, delta: Delta) {
        let executor = ExecutorId(reservation.executor);
        let keys = self.by_executor.entry(executor).or_default();
        index(keys, key.clone(), delta);
        if keys.is_empty() {
            self.by_executor.remove(&executor);
        }

        match ReservationKind::of(reservation) {
            ReservationKind::Claim => index(&mut self.claims, key.clone(), delta),
            ReservationKind::Backoff { until } => index(&mut self.backoffs, (until, key.clone()), delta),
            ReservationKind::Ending { kill, .. } => {
                index(&mut self.ending, key.clone(), delta);
                if let Kill::At(at) = kill {
                    index(&mut self.cancels, (at, key.clone()), delta);
                }
            }
        }
    }

    pub(crate) fn get(&self, key: &TaskKey) -> Option<&pb::Reservation> {
        self.all.get(key).map(Arc::as_ref)
    }

    /// The reservations on an executor.
    pub(crate) fn on(&self, executor: ExecutorId) -> impl Iterator<Item = (&TaskKey, &pb::Reservation)> {
        let keys = self.by_executor.get(&executor).into_iter().flatten();
        keys.filter_map(|key| Some((key, self.get(key)?)))
    }

    /// The first attempt of an ended job with this id that may still run.
    pub(crate) fn first_ending(&self, job: &JobId) -> Option<&pb::Reservation> {
        self.get(self.ending.range(keys_of(job)).next()?)
    }

    /// Whether a job has a reservation on an executor.
    fn has_any(&self, executor: ExecutorId, job: &JobId) -> bool {
        self.by_executor.get(&executor).is_some_and(|keys| keys.range(keys_of(job)).next().is_some())
    }

    /// When the next backoff ends, or the next attempt is to be killed.
    pub(crate) fn next_due(&self) -> Option<ClusterTime> {
        [&self.backoffs, &self.cancels].into_iter().filter_map(|due| Some(due.get_min()?.0)).min()
    }
}

impl Tables {
    /// Whether a job has a task, a reservation or a holdover on an executor.
    pub(crate) fn takes_room_on(&self, executor: ExecutorId, job: &JobId) -> bool {
        self.jobs.slots.held_of(executor, job) > 0
            || self.jobs.reservations.has_any(executor, job)
            || self.holdovers.on(executor).any(|(key, _)| key.job == *job)
    }

    /// Whether a task is held, or has a reservation.
    pub(crate) fn takes_room(&self, key: &TaskKey) -> bool {
        self.jobs.task(key).is_some_and(|task| task.executor != 0)
            || self.jobs.reservations.get(key).is_some()
    }
}

impl Record for pb::Reservation {
    type Tables = Tables;

    fn changed(tables: &mut Tables, key: &TaskKey, new: Option<Self>) {
        let old = tables.jobs.reservations.all.get(key).cloned();

        for (reservation, delta) in replacement(old.as_deref(), new.as_ref()) {
            tables.jobs.reservations.list(key, reservation, delta);
            tables.jobs.slots.reserve(ExecutorId(reservation.executor), reservation.slots, delta);
            tables.scheduler.reserve(reservation, delta);
        }
        set(&mut tables.jobs.reservations.all, key, new.map(Arc::new));
    }

    fn stored(tables: &Tables, key: &TaskKey) -> Option<Self> {
        tables.jobs.reservations.get(key).cloned()
    }

    fn validate(&self, tables: &Tables, key: &TaskKey) -> Result<(), String> {
        require_own_id(self.job == key.job.as_str() && self.number == key.number)?;
        let executor = tables.fleet.get(ExecutorId(self.executor));
        executor.map(|_| ()).ok_or_else(|| "there is no such executor".to_owned())
    }
}

/// The range of all task keys of a job.
pub(crate) fn keys_of(job: &JobId) -> core::ops::RangeInclusive<TaskKey> {
    let key = |number| TaskKey { job: job.clone(), number };
    key(0)..=key(u32::MAX)
}
