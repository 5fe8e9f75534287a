//! Volumes by task and by data directory, and the executor to which they tie a task.

use super::{Tables, demand::Demand};
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::states::is_emptied,
        records::{Record, index, replacement, require_own_id, set},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::v2::{self, VolumeState};
use std::sync::Arc;

/// The task, the id of the data directory, and the volume's name.
pub(crate) type VolumeId = (TaskKey, u64, String);

/// Stands for the executor of a data directory that is not registered. No executor has this id.
const NO_EXECUTOR: ExecutorId = ExecutorId(0);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<VolumeId, Arc<v2::Volume>>,
    /// The volumes that are being deleted, by their data directories.
    deleting: BoxedSet<(u64, Option<VolumeId>)>,
    by_directory: BoxedSet<(u64, Option<VolumeId>)>,
}

pub(crate) fn volume_id(name: Option<&v2::VolumeName>, directory: u64) -> Option<VolumeId> {
    let name = name?;
    Some((TaskKey { job: JobId::parse(&name.job)?, number: name.task }, directory, name.name.clone()))
}

/// The task under which a task's volumes are recorded. The tasks of a system job are numbered by their executors,
/// whose ids change, so all of them use the number 0.
pub(crate) fn volume_owner(task: &TaskKey, demand: &Demand) -> TaskKey {
    TaskKey { job: task.job.clone(), number: if demand.is_system { 0 } else { task.number } }
}

impl Table {
    /// The volumes of a task in all data directories.
    pub(crate) fn of_task(&self, task: &TaskKey) -> impl Iterator<Item = (&VolumeId, &v2::Volume)> + use<'_> {
        let task = task.clone();
        let from = self.all.range((task.clone(), 0, String::new())..);
        from.take_while(move |((other, ..), _)| *other == task).map(|(id, volume)| (id, volume.as_ref()))
    }

    /// The volumes of a task in one data directory.
    pub(crate) fn of_task_in(
        &self,
        task: &TaskKey,
        directory: u64,
    ) -> impl Iterator<Item = &v2::Volume> + use<'_> {
        let from = (task.clone(), directory, String::new());
        let rest = self.all.range(from.clone()..);
        rest.take_while(move |(id, _)| (&id.0, id.1) == (&from.0, from.1)).map(|(_, volume)| volume.as_ref())
    }

    pub(crate) fn attached(
        &self,
        task: &TaskKey,
    ) -> impl Iterator<Item = (&VolumeId, &v2::Volume)> + use<'_> {
        self.of_task(task).filter(|(_, volume)| volume.state() == VolumeState::Attached)
    }

    pub(crate) fn in_directory(&self, directory: u64) -> impl Iterator<Item = (&VolumeId, &v2::Volume)> {
        self.listed(&self.by_directory, directory)
    }

    pub(crate) fn deleting_in(&self, directory: u64) -> impl Iterator<Item = (&VolumeId, &v2::Volume)> {
        self.listed(&self.deleting, directory)
    }

    fn listed<'a>(
        &'a self,
        index: &'a BoxedSet<(u64, Option<VolumeId>)>,
        directory: u64,
    ) -> impl Iterator<Item = (&'a VolumeId, &'a v2::Volume)> {
        // Every heartbeat asks, and a range allocates.
        let range = (!index.is_empty()).then(|| index.range((directory, None)..));
        let own = range.into_iter().flatten().take_while(move |(other, _)| *other == directory);
        own.filter_map(|(_, id)| Some((id.as_ref()?, self.all.get(id.as_ref()?)?.as_ref())))
    }
}

impl Tables {
    /// The only executor on which a task may run, if there is just one. If the task waits for an executor that is
    /// not registered, this is an id that no executor has.
    pub(crate) fn only_executor(&self, demand: &Demand, task: &TaskKey) -> Option<ExecutorId> {
        demand.only_executor(task).or_else(|| self.home(demand, task))
    }

    /// Whether a task could not start again, because its volumes are on a drained executor.
    pub(crate) fn is_tied_to_drained(&self, task: &TaskKey) -> bool {
        let home = self.jobs.next_demand(task).and_then(|demand| self.home(demand, task));
        home.and_then(|id| self.fleet.get(id)).is_some_and(|executor| executor.drain != 0)
    }

    /// Like [`only_executor`](Self::only_executor), as far as the task's volumes decide that.
    pub(crate) fn home(&self, demand: &Demand, task: &TaskKey) -> Option<ExecutorId> {
        if demand.volumes().is_empty() || demand.is_system {
            return None;
        }

        let (_, volume) = self.volumes.attached(task).next()?;
        match self.fleet.owner(volume.directory) {
            // A job that may abandon its volumes follows a drain like any other job.
            Some(owner) if is_emptied(owner) && demand.abandons_volumes_after_ms() != 0 => None,
            Some(owner) => Some(ExecutorId(owner.id)),
            None => Some(NO_EXECUTOR),
        }
    }

    /// Whether an executor can give a task its volumes now. Only one registration of a data directory may use the
    /// volumes in it, and a volume that is being deleted must be gone first.
    pub(crate) fn can_provide_volumes(&self, demand: &Demand, task: &TaskKey, executor: ExecutorId) -> bool {
        if demand.volumes().is_empty() {
            return true;
        }

        let directory = self.fleet.get(executor).map_or(0, |it| it.directory);
        let mut there = self.volumes.of_task_in(&volume_owner(task, demand), directory);
        self.fleet.owner(directory).is_some_and(|owner| owner.id == executor.0)
            && there.all(|volume| volume.state() != VolumeState::Deleting)
    }
}

impl Record for v2::Volume {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &VolumeId, new: Option<Self>) {
        let Table { all, deleting, by_directory } = &mut tables.volumes;
        for (volume, delta) in replacement(all.get(id).map(Arc::as_ref), new.as_ref()) {
            index(by_directory, (id.1, Some(id.clone())), delta);
            if volume.state() == VolumeState::Deleting {
                index(deleting, (id.1, Some(id.clone())), delta);
            }
        }
        set(all, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &VolumeId) -> Option<Self> {
        tables.volumes.all.get(id).map(|volume| volume.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &VolumeId) -> Result<(), String> {
        require_own_id(volume_id(self.id.as_ref(), self.directory).as_ref() == Some(id))
    }
}
