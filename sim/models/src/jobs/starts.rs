//! A failed task waits for its backoff, and a task that obviously fits somewhere does not stay pending.

use super::{Job, Jobs, Retry, Task};
use crate::{
    failover::{Failover, Registration},
    judge::{Judge, Promise},
};
use core::time::Duration;
use quorate_core::types::{AttemptId, ExecutorId, Time};
use quorate_proto::v1::TaskState;
use std::collections::BTreeMap;

/// The masters wait this long before they place a task again that an executor has handed back.
const HANDBACK_PAUSE: Duration = Duration::from_millis(quorate_core::limits::REFUSED_WAIT_MS);

pub(super) fn check_assignment(judge: &mut Judge<'_>, id: &AttemptId, retry: Option<Retry>) {
    let Some(Retry { failed_at, backoff, .. }) = retry else { return };

    let waited = judge.now.since(failed_at);
    let has_waited = failed_at == Time(0) || judge.may_have_elapsed(failed_at, backoff);
    judge.check(Promise::Backoff, has_waited, || {
        format!("{id} is assigned {waited:?} after its task has failed, but the backoff is {backoff:?}")
    });
}

impl Jobs {
    pub(super) fn check_start_deadlines(&mut self, judge: &mut Judge<'_>, fleet: &Failover) {
        self.note_occupied_executors(judge.now);
        // Applied services reserve capacity in ways that the status does not show.
        let mut services = self.jobs.values().filter(|job| job.is_active() && job.status.file.is_service);
        let may_be_reserved = services.any(|job| job.status.file.is_applied);

        for (id, job) in self.jobs.iter().filter(|(_, job)| job.should_run() && !job.has_predecessor) {
            for (number, task) in job.tasks.iter().filter(|(_, task)| task.status.state == TaskState::Pending)
            {
                let kept = kept_executor(fleet, job, task)
                    .map(|executor| (fleet.calm_of(judge, executor), executor));
                let idle = self.longest_idle_executor(judge, fleet, job).filter(|_| !may_be_reserved);
                let Some((calm, executor)) = kept.into_iter().chain(idle).min() else { continue };

                let allowed = task.retry.map_or(HANDBACK_PAUSE, |retry| retry.backoff);
                let since = task.since.max(job.reconfigured_at);
                judge.check_deadline(Promise::StartPrompt, calm, (since, allowed), || {
                    format!("task {id}/{number} is pending, although executor {executor} has capacity for it")
                });
            }
        }
    }

    /// An executor starts a limited number of tasks at once.
    pub(super) fn note_queued_attempts(&mut self, judge: &Judge<'_>) {
        let mut starting = BTreeMap::<ExecutorId, usize>::new();
        for attempt in self.open.iter().map(|id| &self.attempts[id]) {
            if attempt.is_listed && attempt.live_process().is_some_and(|process| process.started_at.is_none())
            {
                *starting.entry(attempt.executor).or_default() += 1;
            }
        }

        starting.retain(|_, count| *count >= judge.settings.concurrent_starts);
        for id in &self.open {
            let attempt = self.attempts.get_mut(id).expect("every open attempt is known");
            if starting.contains_key(&attempt.executor) {
                attempt.queued_at = judge.now;
            }
        }
    }

    fn note_occupied_executors(&mut self, now: Time) {
        let services = self.jobs.values().filter(|job| job.is_active() && job.status.file.is_service);
        let kept = services.flat_map(|job| job.tasks.values()).filter_map(|task| Some(task.retry?.executor));

        for executor in self.open.iter().map(|id| self.attempts[id].executor).chain(kept) {
            self.occupied_at.insert(executor, now);
        }
    }

    /// The executor that has been calm and empty for longest and can run any task of a job, with that time.
    fn longest_idle_executor(
        &self,
        judge: &Judge<'_>,
        fleet: &Failover,
        job: &Job,
    ) -> Option<(Time, ExecutorId)> {
        let file = &job.status.file;
        let suitable = fleet.registrations().filter(|(_, it)| it.drain.is_none() && it.slots >= file.slots);
        let idle_since = |(id, registration): (ExecutorId, &Registration)| {
            let occupied_at = self.occupied_at.get(&id).copied().unwrap_or_default();
            (fleet.calm_of(judge, id).max(occupied_at).max(registration.drain_changed_at), id)
        };
        suitable.filter(|_| !file.has_constraints && !file.is_applied).map(idle_since).min()
    }
}

/// The executor on which a failed task of a service keeps its capacity.
fn kept_executor(fleet: &Failover, job: &Job, task: &Task) -> Option<ExecutorId> {
    let file = &job.status.file;
    let retry = task.retry.filter(|retry| retry.failed_at != Time(0))?;
    let registration = fleet.registration(retry.executor)?;

    let is_kept = file.is_service
        && job.has_safeguards()
        // Another version may need more capacity.
        && task.status.version == job.status.version
        && file.project.is_empty()
        && !file.has_anti_affinity
        && registration.drain.is_none()
        && registration.drain_changed_at < task.since
        && job.reconfigured_at < task.since;
    is_kept.then_some(retry.executor)
}
