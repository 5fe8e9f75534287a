//! What placement decides by: executors with their room, waiting tasks, and what projects use.

use super::{Tables, demand::Demand, hosts, queue};
use crate::{
    offer::SLOTS,
    state::{
        boxed::BoxedMap,
        jobs::{facts::Start, states::is_held},
        records::{Delta, Record, require_own_id, set},
    },
    types::{ClusterTime, ExecutorId, TaskKey},
};
use imbl::OrdMap;
use pb::TaskState;
use quorate_proto::v1 as pb;

/// Sums by an owner and a name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sums(OrdMap<String, u64>);

impl Sums {
    pub(crate) fn add(&mut self, owner: &str, name: &str, amount: u64, delta: Delta) {
        let key = format!("{owner} {name}");
        let old = self.get(owner, name);
        match delta.applied_to(old, amount) {
            0 => self.0.remove(&key),
            sum => self.0.insert(key, sum),
        };
    }

    pub(crate) fn get(&self, owner: &str, name: &str) -> u64 {
        self.0.get(&format!("{owner} {name}")).copied().unwrap_or(0)
    }

    pub(crate) fn of(&self, owner: &str) -> impl Iterator<Item = (&str, u64)> {
        let prefix = format!("{owner} ");
        self.0.range(prefix.clone()..).map_while(move |(key, sum)| Some((key.strip_prefix(&prefix)?, *sum)))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) hosts: hosts::Hosts,
    pub(crate) queue: queue::Queue,
    pub(crate) projects: BoxedMap<String, pb::Project>,
    pub(crate) cursor: pb::PlacementCursor,
    /// What each project's tasks take.
    pub(crate) used: Sums,
    /// How many tasks of a job each value of the job's spread label has.
    pub(crate) spread: Sums,
}

impl Table {
    /// Adds a task to the queue or to what its executor and project use, or removes it. A task of a submitted job has no demand,
    /// and takes only slots.
    pub(crate) fn count(
        &mut self,
        key: &TaskKey,
        task: &pb::Task,
        slots: u32,
        demand: Option<&Demand>,
        delta: Delta,
    ) {
        let executor = ExecutorId(task.executor);
        match demand {
            Some(_) if task.state() == TaskState::Pending => {
                self.queue.waits(key, ClusterTime(task.not_before_ms), delta);
            }
            _ if !is_held(task.state()) => {}
            None => self.hosts.charge(executor, &[(SLOTS, slots.into())], delta),
            Some(demand) => {
                self.charge(executor, &demand.rules.project, &Vec::from_iter(demand.amounts()), delta);
                if let Some(value) =
                    self.hosts.get(executor).and_then(|host| host.record.label(&demand.rules.spread))
                {
                    self.spread.add(key.job.as_str(), value, 1, delta);
                }
            }
        }
    }

    /// Adds a reservation to what its executor and project use, or removes it.
    pub(crate) fn reserve(&mut self, reservation: &pb::Reservation, delta: Delta) {
        let resources = reservation.resources.iter().map(|it| (it.name.as_str(), it.amount));
        let amounts = Vec::from_iter(resources.chain([(SLOTS, reservation.slots.into())]));
        self.charge(ExecutorId(reservation.executor), &reservation.project, &amounts, delta);
    }

    fn charge(&mut self, executor: ExecutorId, project: &str, amounts: &[(&str, u64)], delta: Delta) {
        self.hosts.charge(executor, amounts, delta);
        if !project.is_empty() {
            amounts.iter().for_each(|(name, amount)| self.used.add(project, name, *amount, delta));
        }
    }

    /// When the next queued task is due that no entry has tried to place.
    pub(crate) fn next_due(&self) -> Option<ClusterTime> {
        let from = if self.cursor.unfinished { 0 } else { self.cursor.tried_before_ms };
        self.queue
            .first_due_from(ClusterTime(from))
            .and_then(|due| Start::of(due).time())
            .map(|due| due.max(ClusterTime(self.cursor.not_before_ms)))
    }
}

impl Record for pb::PlacementCursor {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.scheduler.cursor = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.scheduler.cursor)
    }
}

impl Record for pb::Project {
    type Tables = Tables;

    fn changed(tables: &mut Tables, name: &String, new: Option<Self>) {
        set(&mut tables.scheduler.projects, name, new);
    }

    fn stored(tables: &Tables, name: &String) -> Option<Self> {
        tables.scheduler.projects.get(name).cloned()
    }

    fn validate(&self, _: &Tables, name: &String) -> Result<(), String> {
        require_own_id(self.name == *name)
    }
}
