//! What a simulated executor with a durable identity keeps on its disk.

use crate::plan::Settings;
use quorate_core::{
    agent::{Inventory, Survivor},
    types::AttemptId,
};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeSet;

/// One in so many readiness checks fails without an outage, and one in so many deletions of a volume.
pub(crate) const FAILS_ONCE_IN: u64 = 8;
pub(crate) const MISSING_VOLUME: &str = "the data of a volume is missing";
/// The job of the volume that a machine image may contain. No user applies it.
const IMAGE_JOB: &str = "baked";

/// The data directory of an executor.
#[derive(Clone, Debug)]
pub(crate) struct DataDirectory {
    pub(crate) id: u64,
    /// The results that the agent has stored, and those that guards have added while no agent ran.
    pub(crate) results: Vec<pb::AttemptReport>,
    /// Whether a JobMaster or a worker has run here, and may have left local resources.
    pub(crate) has_files: bool,
    /// The job, the task number and the name of each volume.
    volumes: BTreeSet<(String, u32, String)>,
}

impl DataDirectory {
    /// The directory with which an executor first starts. `None`: its program has no durable identity.
    pub(crate) fn of(place: u8, settings: &Settings) -> Option<Self> {
        let is_clone = place < settings.cloned_executors;
        let baked =
            (is_clone && settings.image_has_volume).then(|| (IMAGE_JOB.to_owned(), 0, "data".to_owned()));

        (place < settings.new_executors.min(settings.durable_executors)).then(|| Self {
            id: if is_clone { 1 } else { u64::from(place) + 1 },
            results: Vec::new(),
            has_files: false,
            volumes: BTreeSet::from_iter(baked),
        })
    }

    pub(crate) fn inventory(&self, survivors: Vec<Survivor>) -> Inventory {
        let name = |(job, task, name)| message!(v2::VolumeName { job: job, task: task, name: name });

        let mut inventory = Inventory::default();
        "simulated".clone_into(&mut inventory.version);
        inventory.results.clone_from(&self.results);
        inventory.survivors = survivors;
        inventory.has_files = self.has_files;
        inventory.volumes = self.volumes.iter().cloned().map(name).collect();
        inventory
    }

    /// Creates the volumes of a task. Returns false if one is missing that should have data.
    pub(crate) fn provide(
        &mut self,
        attempt: &AttemptId,
        job: &pb::JobSpecification,
        tail: &v2::JobDefinition,
    ) -> bool {
        let task = if job.is_system() { 0 } else { attempt.task.number };
        tail.volumes.iter().all(|mount| {
            let volume = (attempt.task.job.to_string(), task, mount.name.clone());
            if !mount.has_data {
                self.volumes.insert(volume.clone());
            }
            self.volumes.contains(&volume)
        })
    }

    pub(crate) fn delete(&mut self, volume: &v2::VolumeName) {
        self.volumes.remove(&(volume.job.clone(), volume.task, volume.name.clone()));
    }
}
