//! A job finishes, fails, is canceled and is deleted only for a cause, and then without delay.

use super::{Job, Jobs};
use crate::{
    judge::{Judge, Promise},
    observation::Scope,
    status::{Accepted, JobStatus},
};
use core::time::Duration;
use quorate_core::types::JobId;
use quorate_proto::v1::{JobState, Overlap, TaskState};

impl Jobs {
    pub(super) fn check_outcome(&self, judge: &mut Judge<'_>, id: &JobId, before: &JobStatus) {
        let job = &self.jobs[id];
        let stray = job.status.awaits.iter().find(|other| !self.may_await(id, job, other));
        judge.check(Promise::AfterKept, stray.is_none() || !job.is_active(), || {
            format!("job {id} waits for {stray:?} without a cause")
        });

        let state = job.status.state;
        if state == before.state {
            return;
        }

        let has_cause = match state {
            JobState::Finished => self.is_complete(id, job),
            JobState::Failed => self.may_fail(judge, id, job),
            JobState::Canceling => self.may_be_canceled(job),
            JobState::Canceled => {
                judge.check(Promise::CancelWaits, self.may_stop_waiting(judge, id, job), || {
                    format!("job {id} is canceled before its timeout, while its processes may still run")
                });
                before.state == JobState::Canceling || self.may_be_canceled(job)
            }
            JobState::Unspecified | JobState::Created | JobState::Running => job.ended.is_none(),
        };
        let may_be_timeout = state == JobState::Failed && self.time_limit(job).is_some();
        let promise = if may_be_timeout { Promise::TimeLimited } else { Promise::OutcomeJustified };
        judge.check(promise, has_cause, || {
            format!(
                "job {id} goes from {:?} to {state:?}, and no request, failure or limit explains that",
                before.state
            )
        });
    }

    /// Whether all work of a batch job has succeeded. The workers of a custom job only have to have ended.
    fn is_complete(&self, id: &JobId, job: &Job) -> bool {
        let file = &job.status.file;
        let is_done = |child: &Job| match child.status.state {
            JobState::Finished => true,
            state => file.is_custom && state.is_terminal(),
        };

        !file.is_service
            && file.schedule.is_none()
            && job.tasks.values().filter(|task| task.status.state == TaskState::Finished).count()
                == file.tasks as usize
            && self.children(id).all(|(_, child)| is_done(child))
    }

    fn may_fail(&self, judge: &Judge<'_>, id: &JobId, job: &Job) -> bool {
        let file = &job.status.file;
        let is_unsuccessful = |job: &Job| matches!(job.status.state, JobState::Failed | JobState::Canceled);
        let has_failed_or_is_gone = |other: &JobId| {
            !self.is_earlier_run(job, other) && self.jobs.get(other).is_none_or(is_unsuccessful)
        };

        // The coordinator of a custom job may give up, or lose its files.
        file.is_custom
            || job.tasks.values().any(|task| task.status.state == TaskState::Failed)
            || self.time_limit(job).is_some_and(|limit| judge.may_have_elapsed(job.created.earliest, limit))
            || job.versions.values().flat_map(|file| &file.after).any(has_failed_or_is_gone)
            || (file.schedule.is_none() && self.children(id).any(|(_, child)| is_unsuccessful(child)))
            || self.parent(job).is_some_and(|parent| parent.status.state == JobState::Failed)
    }

    fn may_await(&self, id: &JobId, job: &Job, other: &JobId) -> bool {
        let mut family = core::iter::successors(Some(job), |job| self.parent(job));
        let replaces = |job: &Job| job.versions.values().any(|file| file.schedule == Some(Overlap::Replace));
        let names_it = |job: &Job| {
            job.status.file.schedule.is_some() && job.versions.values().any(|file| file.after.contains(other))
        };
        // `job run` starts a copy of a job at once.
        let is_copy = job.status.parent.is_none() && id.as_str().contains(".run-");

        job.status.file.after.contains(other)
            && !is_copy
            && (!self.is_earlier_run(job, other) || family.any(|job| replaces(job) || names_it(job)))
    }

    /// Whether `other` is a run of the schedule that `job` belongs to. A run waits for the one that it replaces.
    fn is_earlier_run(&self, job: &Job, other: &JobId) -> bool {
        let schedule = other.as_str().rsplit_once('.').map(|(schedule, _)| schedule);
        let mut family = core::iter::successors(Some(job), |job| self.parent(job));
        family.any(|job| {
            job.status.parent.as_ref().map(JobId::as_str) == schedule
                && self.parent(job).is_some_and(|parent| parent.status.file.schedule.is_some())
        })
    }

    /// A schedule whose last run is over starts the next one.
    pub(super) fn check_next_run(&self, judge: &mut Judge<'_>, id: &JobId, job: &Job) {
        let Some(period) = job.status.file.period.filter(|_| job.should_run()) else { return };
        // The wall clock of another leader may be far behind, and an alarm may suspend new jobs.
        let others = [Scope::WallClock, Scope::Leadership].map(|scope| judge.calm.undisturbed(scope));
        let is_steady =
            others.into_iter().chain([judge.calm.of_masters()]).all(|it| it <= job.created.earliest);

        let is_idle = self.children(id).all(|(_, child)| child.ended.is_some())
            && !self.open.iter().any(|attempt| attempt.task.job.as_str().starts_with(id.as_str()));
        if is_steady && is_idle {
            let stop_time = job.versions.values().map(|file| file.stop_timeout).max().unwrap_or_default();
            let due =
                (job.children_changed_at.max(job.reconfigured_at), period + stop_time + judge.settings.kill);
            judge.check_deadline(Promise::RunOnce, judge.calm.of_all_machines(), due, || {
                format!("job {id} should run every {period:?}, and starts no run")
            });
        }
    }

    /// The limit of a scheduled job applies to each run, and that of a job with steps to all steps together.
    fn time_limit(&self, job: &Job) -> Option<Duration> {
        let is_part = self.parent(job).is_some_and(|parent| parent.status.file.schedule.is_none());
        job.status.file.time_limit.filter(|_| job.status.file.schedule.is_none() && !is_part)
    }

    fn may_be_canceled(&self, job: &Job) -> bool {
        let cancels_children = |parent: &Job| {
            let file = &parent.status.file;
            file.schedule == Some(Overlap::Replace)
                || (file.is_custom && file.schedule.is_none())
                || self.may_be_canceled(parent)
        };
        !job.cancellations.is_empty() || self.parent(job).is_some_and(cancels_children)
    }

    /// A cancellation waits for the job's processes until its timeout.
    fn may_stop_waiting(&self, judge: &Judge<'_>, id: &JobId, job: &Job) -> bool {
        let is_forced =
            job.cancellations.iter().any(|(at, timeout)| judge.may_have_elapsed(at.earliest, *timeout));
        // The cluster chooses the timeout when it cancels a child by itself.
        let is_child = job.status.parent.is_some();

        let own = self.open.range(super::attempts_of(id)).filter(|it| it.epoch.0 >= job.begun().0);
        is_forced || is_child || own.map(|id| &self.attempts[id]).all(|it| it.was_lost || it.was_relaunched)
    }

    /// `deleted` lists all jobs that the same log entry deletes.
    pub(super) fn check_deletion(
        &self,
        judge: &mut Judge<'_>,
        id: &JobId,
        request: Option<Accepted<'_>>,
        deleted: &[&JobId],
    ) {
        let Some(job) = self.jobs.get(id) else { return };
        let retention = job.ended.zip(job.status.file.keep);

        // A schedule deletes its old runs, and a coordinator its workers.
        let ended_runs = job
            .status
            .parent
            .iter()
            .flat_map(|parent| self.children(parent))
            .filter(|(_, run)| run.ended.is_some())
            .count();
        let is_managed = |parent: &Job| {
            let file = &parent.status.file;
            if file.schedule.is_some() { ended_runs > file.history as usize } else { file.is_custom }
        };
        let has_cause = matches!(request, Some(Accepted::Delete { job }) if job == id)
            || retention.is_some_and(|(ended, keep)| judge.may_have_elapsed(ended.earliest, keep))
            || self.jobs.len() > judge.settings.kept_jobs
            || job.status.parent.as_ref().is_some_and(|parent| deleted.contains(&parent))
            || self.parent(job).is_some_and(is_managed);
        let is_needed = job.has_safeguards()
            && self
                .parent(job)
                .is_some_and(|it| it.ended.is_none() && it.status.file.schedule.is_none() && !is_managed(it));

        judge.check(Promise::DeleteTerminal, job.ended.is_some() && has_cause && !is_needed, || {
            format!(
                "job {id} is deleted while it is {:?}, and no request or limit explains that",
                job.status.state
            )
        });
    }

    pub(super) fn check_outcome_deadlines(&self, judge: &mut Judge<'_>, id: &JobId, job: &Job) {
        let calm = judge.calm.of_masters();
        let state = job.status.state;
        if let Some(limit) = self.time_limit(job).filter(|_| job.is_active()) {
            judge.check_masters_deadline(Promise::TimeLimited, (job.created.latest, limit), || {
                format!("job {id} has reached its time limit, and is {state:?}")
            });
        }
        for (canceled, timeout) in job.cancellations.iter().filter(|_| job.ended.is_none()) {
            let allowed = if state == JobState::Canceling { *timeout } else { Duration::ZERO };
            judge.check_masters_deadline(Promise::CancelForced, (canceled.latest, allowed), || {
                format!("job {id} was canceled, and is {state:?}")
            });
        }

        let mut expect = |due, what: &str| {
            judge.check_deadline(Promise::OutcomePrompt, calm, due, || {
                format!("job {id} {what}, and is {state:?}")
            });
        };
        let at_once = (job.changed_at, Duration::ZERO);

        if let Some(ended) = job.ended {
            let keep = job.status.file.keep.filter(|_| job.status.parent.is_none() && job.has_safeguards());
            return keep
                .into_iter()
                .for_each(|keep| expect((ended.latest, keep), "has outlived its keep period"));
        }

        if job.tasks.values().any(|task| task.status.state == TaskState::Failed) {
            expect(at_once, "has a task without retries");
        }

        let is_idle = job.tasks.values().all(|task| task.status.attempt().is_none())
            && self.children(id).all(|(_, child)| child.ended.is_some());
        if is_idle && (state == JobState::Canceling || self.is_complete(id, job)) {
            expect(at_once, "has nothing left to run");
        }

        let ends = job.status.awaits.iter().map(|other| Some(self.jobs.get(other)?.ended?.latest));
        if let Some(Some(last)) = ends.reduce(|one, other| one.zip(other).map(|(one, other)| one.max(other)))
            && job.is_active()
            && !job.status.is_paused
        {
            expect((last.max(job.changed_at), Duration::ZERO), "waits for jobs that have ended");
        }
    }
}
