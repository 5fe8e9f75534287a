//! The data directory of an executor. It outlives both the executor's process and a crash of the machine.

use quorate_core::{
    agent::{Inventory, Survivor},
    types::AttemptId,
};
use quorate_proto::{message, v1 as pb, v2};
use std::{collections::BTreeMap, mem};

/// Simulated tasks create no local resources, so it holds only results and volumes.
#[derive(Clone, Debug, Default)]
pub(super) struct DataDirectory {
    /// The results that the agent has stored last.
    results: Vec<pb::AttemptReport>,
    /// The results that the guards of batch attempts with `disconnect` have left. They need no running executor.
    guard_results: BTreeMap<AttemptId, pb::AttemptReport>,
    volumes: Vec<v2::VolumeName>,
}

impl DataDirectory {
    pub(super) fn with_volumes(volumes: Vec<v2::VolumeName>) -> Self {
        Self { volumes, ..Self::default() }
    }

    /// What an executor finds when it starts. Its agent stores the guards' results again with its own.
    pub(super) fn inventory(&mut self, survivors: Vec<Survivor>) -> Inventory {
        self.results.extend(mem::take(&mut self.guard_results).into_values());

        message!(Inventory {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            results: self.results.clone(),
            survivors: survivors,
            volumes: self.volumes.clone(),
        })
    }

    pub(super) fn store_results(&mut self, results: Vec<pb::AttemptReport>) {
        self.results = results;
    }

    pub(super) fn store_guard_result(&mut self, attempt: &AttemptId, end: pb::AttemptEnd, code: i32) {
        let key = pb::AttemptKey {
            job: attempt.task.job.to_string(),
            number: attempt.task.number,
            epoch: attempt.epoch.0,
        };
        let report = pb::AttemptReport {
            attempt: Some(key),
            phase: pb::AttemptPhase::Ended.into(),
            end: end.into(),
            code,
            message: String::new(),
        };
        self.guard_results.insert(attempt.clone(), report);
    }

    /// Deletes the remains of an attempt.
    pub(super) fn forget(&mut self, attempt: &AttemptId) {
        self.guard_results.remove(attempt);
    }

    /// Creates those volumes of a starting attempt that do not exist yet.
    pub(super) fn create_volumes(
        &mut self,
        attempt: &AttemptId,
        specification: &pb::JobSpecification,
        mounts: &[v2::VolumeMount],
    ) {
        for mount in mounts {
            // The number of a system task is the id of its executor, which changes.
            let task = if specification.is_system() { 0 } else { attempt.task.number };
            let volume = message!(v2::VolumeName {
                job: attempt.task.job.to_string(),
                task: task,
                name: mount.name.clone(),
            });
            if !self.volumes.contains(&volume) {
                self.volumes.push(volume);
            }
        }
    }

    pub(super) fn delete_volume(&mut self, volume: &v2::VolumeName) {
        self.volumes.retain(|other| other != volume);
    }
}
