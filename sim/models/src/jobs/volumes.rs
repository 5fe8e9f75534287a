//! A task returns to its volumes, and has them for itself. Their data is deleted only on request, and then without delay.

use super::{Jobs, attempt::Attempt};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    status::{Accepted, Commit, VolumeId, VolumeStatus},
};
use core::time::Duration;
use quorate_core::types::{AttemptId, JobId, TaskKey, Time};
use quorate_proto::{
    v1::{ExecutorDrain, TaskState},
    v2::{self, VolumeState},
};
use std::collections::BTreeMap;

/// The task, the machine and the name of a directory with data.
type Data = (TaskKey, u8, String);

#[derive(Clone, Default)]
pub(super) struct Volumes {
    /// The volumes that the masters list, and since when they have had their state.
    listed: BTreeMap<VolumeId, (VolumeStatus, Time)>,
    /// The data that really exists, with the time of its last use or of the last request to forget it.
    data: BTreeMap<Data, Time>,
    /// The data that a user wants deleted, with the time of the request. `None`: the executor has tried.
    doomed: BTreeMap<Data, Option<Time>>,
    /// The machine to which each task must return.
    homes: BTreeMap<TaskKey, u8>,
}

fn task_of(volume: &v2::VolumeName) -> Option<TaskKey> {
    Some(TaskKey { job: JobId::parse(&volume.job)?, number: volume.task })
}

impl Attempt {
    /// The volumes of the attempt on a machine. All tasks of a system job have the number 0 there.
    fn volumes(&self, id: &AttemptId, machine: u8) -> impl Iterator<Item = Data> {
        let task = TaskKey {
            job: id.task.job.clone(),
            number: if self.file.is_system { 0 } else { id.task.number },
        };
        self.file.volumes.iter().map(move |name| (task.clone(), machine, name.clone()))
    }
}

impl Jobs {
    fn user_of(&self, data: &Data) -> Option<&AttemptId> {
        self.open.range(super::attempts_of(&data.0.job)).find(|id| {
            let attempt = &self.attempts[*id];
            let running = attempt.live_process().filter(|process| !process.is_killed);
            running.is_some_and(|process| attempt.volumes(id, process.machine).any(|it| it == *data))
        })
    }

    /// A process is being started.
    pub(super) fn use_volumes(
        &mut self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        machine: u8,
        id: &AttemptId,
    ) {
        let attempt = &self.attempts[id];
        for data in attempt.volumes(id, machine) {
            let user = self.user_of(&data);
            judge.check(Promise::VolumeKept, user.is_none() || fleet.is_clone(machine), || {
                format!("{id} starts on machine {machine}, while {user:?} uses its volume {}", data.2)
            });

            // An executor that is cut off may restart an attempt that the masters have given up. That saves no volume.
            if attempt.is_listed {
                self.volumes.doomed.remove(&data);
            }
            self.volumes.data.insert(data, judge.now);
        }

        if attempt.is_listed && !attempt.file.volumes.is_empty() && !attempt.file.is_system {
            let home = self.volumes.homes.insert(id.task.clone(), machine).unwrap_or(machine);
            judge.check(Promise::VolumeKept, home == machine || fleet.is_clone(home), || {
                format!("{id} starts on machine {machine}, although its volumes are on machine {home}")
            });
        }
    }

    pub(crate) fn volume_deletion(
        &mut self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        machine: u8,
        volume: &v2::VolumeName,
        is_deleted: bool,
    ) {
        let Some(data) = task_of(volume).map(|task| (task, machine, volume.name.clone())) else { return };

        // Most deletions happen between two periodic checks, and would otherwise never be judged.
        if judge.calm.of_masters() <= judge.now {
            self.check_volume_deadlines(judge, fleet);
        }

        // A clone that registers after the request takes over the identity that the request has named.
        let is_inherited = fleet.is_clone(machine)
            && self.listings(fleet, &data).any(|listed| listed.state == VolumeState::Deleting);
        let is_doomed = self.volumes.doomed.get_mut(&data).map(Option::take).is_some() || is_inherited;
        let user = self.user_of(&data);

        judge.check(Promise::VolumeKept, is_doomed && user.is_none(), || {
            format!(
                "machine {machine} deletes volume {}/{}; requested: {is_doomed}, user: {user:?}",
                data.0, data.2
            )
        });
        if is_deleted {
            self.volumes.data.remove(&data);
        }
    }

    /// Judges the volumes of a log entry, before its jobs and tasks.
    pub(super) fn volumes_changed(&mut self, judge: &mut Judge<'_>, fleet: &Failover, commit: &Commit<'_>) {
        let request =
            if let Some(Accepted::DeleteVolume(request)) = commit.request { Some(request) } else { None };
        if let Some((request, volume)) = request.and_then(|it| Some((it, it.id.as_ref()?)))
            && let Some(task) = task_of(volume)
        {
            self.volumes.homes.remove(&task);
            for machine in fleet.machines_with(request.directory) {
                let due = (!request.forget).then_some(judge.now);
                let data = (task.clone(), machine, volume.name.clone());
                self.volumes.data.entry(data.clone()).and_modify(|since| *since = judge.now);
                if due.is_some() || self.volumes.doomed.contains_key(&data) {
                    self.volumes.doomed.insert(data, due);
                }
            }
        }

        for (id @ (task, directory, name), status) in &commit.volumes {
            let state = &status.map(|it| it.state);
            let old = self.volumes.listed.remove(*id);
            let before = old.map(|(status, _)| status.state);
            let since = old.filter(|_| before == *state).map_or(judge.now, |(_, since)| since);
            self.volumes.listed.extend(status.map(|status| ((*id).clone(), (status, since))));
            let mut machines = fleet.machines_with(*directory);

            let has_cause = match (before, state) {
                (Some(_), None) => {
                    let is_gone =
                        machines.any(|it| !self.volumes.data.contains_key(&(task.clone(), it, name.clone())));
                    request.is_some_and(|it| it.forget) || (before == Some(VolumeState::Deleting) && is_gone)
                }
                (Some(VolumeState::Attached), Some(VolumeState::Abandoned)) => {
                    self.volumes.homes.remove(task);
                    machines.any(|machine| self.may_abandon(judge, fleet, commit, task, machine))
                }
                (_, Some(VolumeState::Deleting)) => before == *state || request.is_some(),
                _ => true,
            };
            judge.check(Promise::VolumeKept, has_cause, || {
                format!("volume {task}/{name} goes from {before:?} to {state:?} without a cause")
            });
        }
    }

    /// A task leaves its volumes only if its job allows that: after a wait, or for a drain.
    fn may_abandon(
        &self,
        judge: &Judge<'_>,
        fleet: &Failover,
        commit: &Commit<'_>,
        key: &TaskKey,
        machine: u8,
    ) -> bool {
        let job = self.jobs.get(&key.job);
        let changed =
            commit.jobs.iter().find(|(id, _)| **id == key.job).and_then(|(_, status)| status.as_ref());
        let files = job.into_iter().flat_map(|job| job.startable()).map(|(_, file)| file);
        let mut limits =
            files.chain(changed.map(|it| &*it.file)).filter_map(|file| file.abandon_volumes_after);

        let is_drained = fleet.registrations().any(|(_, it)| {
            it.machine == Some(machine) && it.drain.is_some_and(|drain| drain.mode != ExecutorDrain::Closed)
        });
        let since = job
            .and_then(|job| job.tasks.get(&key.number))
            .filter(|task| task.status.state == TaskState::Pending);
        let has_waited = |limit| since.is_some_and(|task| judge.may_have_elapsed(task.earliest_since, limit));
        fleet.is_clone(machine) || limits.any(|limit| is_drained || has_waited(limit))
    }

    /// There may be several: a clone gets another directory id if the response to its first registration is lost.
    fn listings(&self, fleet: &Failover, (task, machine, name): &Data) -> impl Iterator<Item = VolumeStatus> {
        let of_task = self.volumes.listed.range((task.clone(), 0, String::new())..);
        let of_task = of_task.take_while(move |((it, ..), _)| it == task);
        let is_there = move |directory| fleet.machines_with(directory).any(|it| it == *machine);
        of_task
            .filter(move |((_, directory, it), _)| it == name && is_there(*directory))
            .map(|(_, (status, _))| *status)
    }

    /// The volumes of a task that has an executor are attached there. Once it is online, they count as having data.
    pub(super) fn check_volumes_attached(&self, judge: &mut Judge<'_>, fleet: &Failover, key: &TaskKey) {
        let Some(task) = self.jobs.get(&key.job).and_then(|job| job.tasks.get(&key.number)) else { return };
        let id = AttemptId { task: key.clone(), epoch: task.status.epoch };
        let machine = fleet.registration(task.status.executor).and_then(|it| it.machine);
        let Some((attempt, machine)) = self.attempts.get(&id).zip(machine) else { return };

        for data in attempt.volumes(&id, machine).filter(|_| !fleet.is_clone(machine)) {
            let is_online = task.status.state == TaskState::Online;
            let is_right = self
                .listings(fleet, &data)
                .any(|it| it.state == VolumeState::Attached && (it.has_data || !is_online));
            judge.check(Promise::VolumeKept, is_right, || {
                format!("{id} is on machine {machine}, where its volume {} is not listed as its data", data.2)
            });
        }
    }

    pub(super) fn check_volume_deadlines(&self, judge: &mut Judge<'_>, fleet: &Failover) {
        for (data @ (task, machine, name), since) in &self.volumes.data {
            let executor =
                fleet.leased(judge, *machine).filter(|_| self.listings(fleet, data).next().is_none());
            // An executor reports its volumes when it registers.
            let has_reported =
                |it: &_| fleet.registration(*it).is_some_and(|it| it.has_joined && it.registered_at > *since);
            if let Some(executor) = executor.filter(has_reported).filter(|_| !fleet.is_clone(*machine)) {
                let due = (*since, Duration::ZERO);
                judge.check_deadline(Promise::VolumeKept, fleet.calm_of(judge, executor), due, || {
                    format!("machine {machine} has returned with volume {task}/{name}, which is not listed")
                });
            }
        }

        for ((task, machine, name), since) in &self.volumes.doomed {
            let executor = fleet.leased(judge, *machine).filter(|_| !fleet.is_clone(*machine));
            let Some((executor, since)) = executor.zip(*since) else { continue };

            // An earlier registration of the machine may still own the data directory.
            let is_alone =
                fleet.registrations().all(|(id, it)| (id == executor) == (it.machine == Some(*machine)));
            if is_alone {
                let due = (since.max(fleet.earlier_ended_at(*machine)), judge.settings.kill);
                judge.check_deadline(Promise::VolumePrompt, fleet.calm_of(judge, executor), due, || {
                    format!("machine {machine} does not delete volume {task}/{name}")
                });
            }
        }

        for ((key, _, name), (_, since)) in
            self.volumes.listed.iter().filter(|(_, (status, _))| status.state == VolumeState::Attached)
        {
            let Some(job) = self.jobs.get(&key.job) else { continue };
            let limits = job.startable().map(|(_, file)| file.abandon_volumes_after);
            let Some(Some(limit)) = limits.reduce(|one, other| Some(one?.max(other?))) else { continue };
            let Some((_, task)) = job.pending_tasks().find(|(number, _)| **number == key.number) else {
                continue;
            };

            let due = (task.since.max(job.reconfigured_at).max(*since), job.delay_of(judge, task) + limit);
            judge.check_masters_deadline(Promise::VolumePrompt, due, || {
                format!("task {key} has waited {limit:?} for its volume {name}, and does not abandon it")
            });
        }
    }
}
