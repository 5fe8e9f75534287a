//! A task that obviously fits somewhere does not stay pending.

use super::{Job, Jobs, Task};
use crate::{
    failover::{Failover, Registration},
    job_file::JobFile,
    judge::{Judge, Promise},
    observation::Scope,
};
use core::time::Duration;
use quorate_core::types::{ExecutorId, JobId, Time};
use quorate_proto::v1::TaskState;
use std::collections::BTreeMap;

/// The masters wait this long before they place a task again that an executor has handed back.
const HANDBACK_PAUSE: Duration = Duration::from_millis(quorate_core::limits::REFUSED_WAIT_MS);

impl Job {
    pub(super) fn pending_tasks(&self) -> impl Iterator<Item = (&u32, &Task)> {
        let may_start = self.should_run() && !self.has_predecessor;
        self.tasks.iter().filter(move |(_, task)| may_start && task.status.state == TaskState::Pending)
    }

    /// How long a task may have to wait before the masters look for an executor.
    pub(super) fn delay_of(&self, judge: &Judge<'_>, task: &Task) -> Duration {
        let longest_backoff =
            || self.versions.values().map(|file| file.retry.backoff_max_ms).max().unwrap_or(0);
        match task.retry {
            Some(retry) => retry.backoff,
            None if task.status.epoch.0 == 0 => Duration::ZERO,
            // A task that may run on a lost executor waits for one more lease period.
            None if task.status.failures > 0 || task.status.outlives_lease => {
                Duration::from_millis(longest_backoff()).max(HANDBACK_PAUSE)
                    + judge.settings.lease
                    + judge.settings.grace
            }
            None => HANDBACK_PAUSE,
        }
    }
}

impl Jobs {
    pub(super) fn check_placement_deadlines(&mut self, judge: &mut Judge<'_>, fleet: &Failover) {
        self.note_vacancies(judge, fleet);

        for (id, job) in &self.jobs {
            for (number, task) in job.pending_tasks() {
                let kept = kept_executor(judge, fleet, job, task);
                if kept.is_none() && job.vacancy.is_none() {
                    continue;
                }

                let (since, delay) = (task.since.max(job.reconfigured_at), job.delay_of(judge, task));
                let message = |executor| {
                    format!("task {id}/{number} is pending, although executor {executor} has capacity for it")
                };
                if let Some(executor) = kept {
                    let calm = fleet.calm_of(judge, executor);
                    judge.check_masters_deadline(Promise::PlaceKept, (since.max(calm), delay), || {
                        message(executor)
                    });
                }
                if let Some((executor, vacant_since)) = job.vacancy {
                    let calm = fleet.calm_of(judge, executor).max(vacant_since);
                    judge.check_deadline(Promise::StartPrompt, calm, (since, delay), || message(executor));
                }
            }
        }
    }

    fn note_vacancies(&mut self, judge: &Judge<'_>, fleet: &Failover) {
        let mut vacancies = BTreeMap::new();
        let mut waiting = self
            .jobs
            .iter()
            .filter(|(_, job)| job.pending_tasks().next().is_some() || job.drained_since(fleet).is_some())
            .peekable();

        if waiting.peek().is_some() && !self.has_preemption {
            let reserving = self.reserving_services(judge, fleet);
            let occupants = self.occupants();

            for (id, job) in waiting.filter(|(id, _)| reserving.iter().all(|other| other == id)) {
                let vacant = fleet.registrations().filter(|(executor, registration)| {
                    let there = occupants.get(executor).map_or(&[][..], Vec::as_slice);
                    fleet.calm_of(judge, *executor) <= judge.now
                        && job.startable().all(|version| {
                            has_capacity(registration, there, version.1)
                                && self.suits(fleet, (id, job), version, (*executor, registration))
                        })
                });
                let since = |executor| job.vacancy.filter(|it| it.0 == executor).map_or(judge.now, |it| it.1);
                let longest = vacant.map(|(executor, _)| (executor, since(executor))).min_by_key(|it| it.1);
                vacancies.extend(longest.map(|it| (id.clone(), it)));
            }
        }
        self.jobs.iter_mut().for_each(|(id, job)| job.vacancy = vacancies.remove(id));
    }

    /// The services that may have reserved capacity, which the status does not show.
    fn reserving_services(&self, judge: &Judge<'_>, fleet: &Failover) -> Vec<&JobId> {
        let may_reserve = |job: &Job| {
            let file = &job.status.file;
            job.tasks.iter().any(|(number, task)| match fleet.registration(task.status.executor) {
                Some(it) => it.drain.is_some() || fleet.calm_of(judge, task.status.executor) > judge.now,
                None => task.status.epoch.0 != 0 || *number >= file.tasks,
            })
        };
        let services = self.jobs.iter().filter(|(_, job)| job.is_active() && job.status.file.is_service);
        services.filter(|(_, job)| job.status.file.is_applied && may_reserve(job)).map(|(id, _)| id).collect()
    }

    /// The job files of the tasks that take up capacity on each executor.
    fn occupants(&self) -> BTreeMap<ExecutorId, Vec<&JobFile>> {
        let mut occupants = BTreeMap::<_, Vec<&JobFile>>::new();
        for attempt in self.open.iter().map(|id| &self.attempts[id]) {
            occupants.entry(attempt.executor).or_default().push(&attempt.file);
        }

        for job in self.jobs.values().filter(|job| job.is_active() && job.status.file.is_service) {
            for task in job.tasks.values() {
                if let Some((retry, file)) = task.retry.zip(job.versions.get(&task.status.version)) {
                    occupants.entry(retry.executor).or_default().push(file);
                }
            }
        }
        occupants
    }

    /// Whether nothing but capacity can keep the tasks of a job off an executor.
    fn suits(
        &self,
        fleet: &Failover,
        (id, job): (&JobId, &Job),
        (version, file): (u32, &JobFile),
        (executor, registration): (ExecutorId, &Registration),
    ) -> bool {
        let matches = !file.is_applied
            || (registration.runs_applied_jobs && !file.has_constraints)
            || job.suited.contains(&(version, executor));

        // A job avoids an executor on which it has failed only as long as it has others.
        let is_only_choice = fleet.registrations().all(|(other, it)| other == executor || it.drain.is_some())
            && self.listed_attempts(id).all(|(_, attempt)| attempt.executor == executor);

        // The capacity of a restarted executor is kept for the services of its earlier registration.
        let has_restarted =
            fleet.registrations().any(|(other, it)| other < executor && it.machine == registration.machine);

        matches
            && !(has_restarted && file.is_service)
            && registration.drain.is_none()
            && !(file.is_system || file.is_custom || file.has_ports || file.has_anti_affinity)
            && file.project.is_empty()
            && file.volumes.is_empty()
            && !self.has_holdover_on(id, executor)
            && (is_only_choice || !job.failed_on.contains(&executor))
    }
}

fn has_capacity(registration: &Registration, occupants: &[&JobFile], file: &JobFile) -> bool {
    let amount =
        |amounts: &[(String, u64)], name: &str| amounts.iter().find(|it| it.0 == name).map_or(0, |it| it.1);

    file.needs.iter().all(|(name, needed)| {
        let total =
            occupants.iter().map(|other| amount(&other.needs, name)).fold(*needed, u64::saturating_add);
        *needed == 0 || total <= amount(&registration.capacity, name)
    })
}

/// The executor on which a failed task of a service keeps its capacity.
fn kept_executor(judge: &Judge<'_>, fleet: &Failover, job: &Job, task: &Task) -> Option<ExecutorId> {
    let file = &job.status.file;
    let retry = task.retry.filter(|retry| retry.failed_at != Time(0))?;
    let registration = fleet.registration(retry.executor)?;

    let is_kept = file.is_service
        && job.has_safeguards()
        // Another version may need more capacity.
        && task.status.version == job.status.version
        && file.project.is_empty()
        && !file.has_anti_affinity
        // A volume may be in the process of being deleted.
        && file.volumes.is_empty()
        && registration.drain.is_none()
        && registration.drain_changed_at < task.since
        // An executor that shuts down takes no tasks, even if it comes back under the same registration.
        && registration.machine.is_some_and(|machine| {
            !registration.has_identity || judge.calm.undisturbed(Scope::Executor(machine)) < task.since
        })
        && job.reconfigured_at < task.since;
    is_kept.then_some(retry.executor)
}
