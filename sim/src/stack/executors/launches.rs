//! Checks the user, the variables and the container arguments that an executor's rules give each attempt.

use crate::{oracle::Invariant, stack::Simulation};
use quorate_net::agent::{ContainerEngine, Launch, Launcher, machine::TaskAttempt};
use quorate_proto::v2;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    path::PathBuf,
    sync::{Arc, Weak},
};

/// So few that a run uses each of them again.
const USER_IDS: RangeInclusive<u32> = 1..=32;

/// The launches of one run of an executor.
pub(super) struct Launches {
    launcher: Launcher,
    /// The last launch of each user, with the directory of its volumes.
    users: BTreeMap<u32, (Weak<Launch>, Option<PathBuf>)>,
    /// The names of the volumes in each directory.
    volumes: BTreeMap<PathBuf, BTreeSet<String>>,
}

impl Launches {
    pub(super) fn new(place: usize) -> Self {
        let engine = [ContainerEngine::Podman, ContainerEngine::Docker][place % 2];
        Self { launcher: Launcher::new(USER_IDS, engine), users: BTreeMap::new(), volumes: BTreeMap::new() }
    }

    /// The attempt keeps its user for as long as the result lives. `None`: the rules refuse the attempt. It is started
    /// all the same, because the models do not know these causes of a failed start.
    pub(super) fn prepare(&mut self, simulation: &Simulation, attempt: &TaskAttempt) -> Option<Arc<Launch>> {
        let (id, job) = (&attempt.id, &attempt.definition);
        let number = if job.r#type() == v2::JobType::System { 0 } else { id.task.number };
        let directory = (!job.volumes.is_empty()).then(|| PathBuf::from(format!("{}/{number}", id.task.job)));
        if let Some(directory) = &directory {
            let names = job.volumes.iter().map(|volume| volume.name.clone());
            self.volumes.entry(directory.clone()).or_default().extend(names);
        }
        let launch = Arc::new(self.launcher.prepare(attempt).ok()?);

        let last = self.users.insert(launch.user(), (Arc::downgrade(&launch), directory.clone()));
        let is_apart = last.is_none_or(|(other, owned)| match owned {
            Some(owned) if self.volumes.contains_key(&owned) => Some(owned) == directory,
            Some(_) => true,
            None => other.strong_count() == 0,
        });
        let has_epoch = launch.variables.lines().any(|line| line == format!("QUORATE_EPOCH={}", id.epoch));
        let has_volumes = job.volumes.iter().all(|volume| {
            let variable = format!("VOLUME_{}=", volume.name.to_uppercase());
            launch.variables.lines().any(|line| line.starts_with(&variable))
        });
        let after_flags = launch.arguments.iter().skip_while(|word| *word != "--").nth(1);
        let has_image = after_flags == job.container.as_ref().map(|container| &container.image);

        let inherits = |name: &str| launch.variables.lines().any(|line| line == format!("{name}=executor"));
        let is_filtered = !inherits("QUORATE_PASSWORD") && (job.inherit_environment || !inherits("EDITOR"));

        let is_right = is_apart && is_filtered && has_epoch && has_volumes && has_image;
        simulation.world().ledger.check(Invariant::RightMachine, is_right, || {
            format!(
                "{id} has a user of its own: {is_apart}, its image: {has_image}, and {:?}",
                launch.variables
            )
        });
        Some(launch)
    }

    pub(super) fn volume_deleted(&mut self, volume: &v2::VolumeName) {
        let directory = PathBuf::from(format!("{}/{}", volume.job, volume.task));
        let Some(names) = self.volumes.get_mut(&directory) else { return };

        names.remove(&volume.name);
        if names.is_empty() {
            self.volumes.remove(&directory);
            // If the task gets new volumes, they may belong to another user.
            self.users.retain(|_, (_, owned)| owned.as_ref() != Some(&directory));
            self.launcher.release(&directory);
        }
    }
}
