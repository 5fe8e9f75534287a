//! A new version starts only after the jobs in `after`, and then only on its canaries until it is promoted. It is promoted only
//! when they are healthy, and neither wait outlasts its cause.

use super::{Job, Jobs, attempt::Attempt};
use crate::{
    job_file::JobFile,
    judge::{Judge, Promise},
    status::{Accepted, JobStatus},
};
use core::time::Duration;
use quorate_core::{
    level::JOB_ACTIONS_LEVEL,
    types::{AttemptId, JobId},
};
use quorate_proto::{v1::JobState, v2::RolloutKind};

/// What the current version of a service must still wait for, according to the requests.
#[derive(Clone, Default)]
pub(super) struct Conditions {
    /// The batch jobs in `after` that had not finished when the version was applied, and have not since.
    unfinished: Vec<JobId>,
    needs_promotion: bool,
}

impl Job {
    /// Whether the update of a service waits for something that no deadline limits.
    pub(super) fn is_update_waiting(&self) -> bool {
        self.status.hold.as_ref().is_some_and(|hold| hold.are_healthy || !hold.awaits.is_empty())
    }

    /// The versions in which a task may start now, with their files.
    pub(super) fn startable(&self) -> impl Iterator<Item = (u32, &JobFile)> {
        let previous =
            self.status.hold.iter().filter_map(|it| Some((it.previous, &**self.versions.get(&it.previous)?)));
        previous.chain([(self.status.version, &*self.status.file)])
    }

    /// Whether a rolling update has a reason to replace an attempt.
    pub(super) fn is_outdated(&self, id: &AttemptId, attempt: &Attempt) -> bool {
        let is_canary = self.status.hold.as_ref().is_none_or(|hold| hold.canaries.contains(&id.task.number));
        is_canary != (attempt.version == self.status.version)
    }
}

impl Jobs {
    /// Follows the conditions of a job that an entry has changed. The tasks still have their earlier status.
    pub(super) fn follow_conditions(
        &mut self,
        judge: &mut Judge<'_>,
        id: &JobId,
        before: &JobStatus,
        (request, level): (Option<Accepted<'_>>, u32),
    ) {
        let job = &self.jobs[id];
        let status = &job.status;
        let mut conditions = job.conditions.clone();

        if status.version != before.version || status.rollout != RolloutKind::Change {
            let is_applied = matches!(request, Some(Accepted::Apply { job }) if job == id.as_str());
            let is_held = is_applied && status.rollout == RolloutKind::Change && level >= JOB_ACTIONS_LEVEL;
            let unfinished =
                status.file.after.iter().filter(|other| is_held && self.is_open_batch(other, id));
            conditions = Conditions { unfinished: unfinished.cloned().collect(), needs_promotion: is_held };
        }

        let has_finished =
            |other| self.jobs.get(other).is_some_and(|it| it.status.state == JobState::Finished);
        let finished = Vec::from_iter(job.conditions.unfinished.iter().filter(|other| has_finished(*other)));
        conditions.unfinished.retain(|other| status.file.after.contains(other) && !finished.contains(&other));

        // An update that waits for another job learns only afterwards whether it has canaries.
        let has_canaries = status.file.canaries.min(status.file.tasks) > 0;
        let is_asked = matches!(request, Some(Accepted::Promote { job }) if job == id);
        conditions.needs_promotion &= !is_asked && (has_canaries || status.hold.is_some());

        let job = self.jobs.get_mut(id).expect("the job was just updated");
        if job.status.hold != before.hold {
            job.reconfigured_at = judge.now;
            job.end_backoffs(false);
        }
        job.conditions = conditions;
    }

    /// Whether `other` is a batch job that has not finished, and that does not itself wait for `id`.
    fn is_open_batch(&self, other: &JobId, id: &JobId) -> bool {
        let Some(job) = self.jobs.get(other) else { return false };
        let is_cycle = !job.status.awaits.is_empty() && self.comes_after(other, id);
        !job.status.file.is_service && job.status.state != JobState::Finished && !is_cycle
    }

    fn comes_after(&self, from: &JobId, to: &JobId) -> bool {
        let mut reached = vec![from];
        let mut next = 0;
        while let Some(id) = reached.get(next) {
            let after = self.jobs.get(*id).into_iter().flat_map(|job| &job.status.file.after);
            reached.extend(Vec::from_iter(after.filter(|it| !reached.contains(it))));
            next += 1;
        }
        reached.contains(&to)
    }

    /// Judges the hold of a job when its tasks have their new status.
    pub(super) fn check_hold(
        &mut self,
        judge: &mut Judge<'_>,
        id: &JobId,
        before: &JobStatus,
        request: Option<Accepted<'_>>,
    ) {
        let job = &self.jobs[id];
        let (status, version) = (&job.status, job.status.version);
        if !job.is_active() {
            return;
        }

        let healthy_for = Duration::from_millis(status.file.update.healthy_for_ms);
        let wanted = status.file.canaries.min(status.file.tasks) as usize;
        if matches!(request, Some(Accepted::Promote { job }) if job == id) {
            let is_allowed =
                before.hold.as_ref().is_some_and(|hold| hold.are_healthy) && !before.has_rollout_failed;
            judge.check(Promise::CanariesKept, is_allowed && status.hold.is_none(), || {
                format!("the promotion of job {id} is accepted without healthy canaries, or has no effect")
            });
        }

        match &status.hold {
            Some(hold) => {
                let is_chosen = hold.awaits.is_empty() && !status.has_rollout_failed;
                let is_right =
                    if is_chosen { hold.canaries.len() == wanted } else { hold.canaries.len() <= wanted };
                judge.check(Promise::CanariesKept, is_right, || {
                    format!("job {id} has the canaries {:?}, instead of {wanted}", hold.canaries)
                });

                let is_new = hold.are_healthy && before.hold.as_ref().is_none_or(|old| !old.are_healthy);
                let is_true = !is_new || self.count_proven(judge, id, healthy_for) >= wanted;
                judge.check(Promise::CanariesKept, is_true, || {
                    format!("the canaries of job {id} count as healthy before {healthy_for:?} have passed")
                });
            }
            None if job.conditions.needs_promotion => {
                // `healthy_for` may have been lowered since the canaries became healthy.
                let is_due = status
                    .file
                    .promote_after
                    .is_some_and(|time| self.count_proven(judge, id, time) >= wanted);
                judge.check(Promise::CanariesKept, is_due, || {
                    format!(
                        "version {version} of job {id} is not limited to its canaries, and was not promoted"
                    )
                });
                self.jobs.get_mut(id).expect("the job was just found").conditions.needs_promotion = false;
            }
            None => {}
        }
    }

    /// How many attempts of a job's current version may have been healthy for so long.
    fn count_proven(&self, judge: &Judge<'_>, id: &JobId, time: Duration) -> usize {
        let version = self.jobs[id].status.version;
        let is_proven = |attempt: &Attempt| {
            let ready_at =
                if attempt.was_relaunched { Some(attempt.assigned_at) } else { attempt.ready_at() };
            attempt.version == version && ready_at.is_some_and(|since| judge.may_have_elapsed(since, time))
        };
        self.listed_attempts(id).filter(|(_, attempt)| is_proven(attempt)).count()
    }

    /// A task starts in the version that the hold of its job gives it.
    pub(super) fn check_start_version(&self, judge: &mut Judge<'_>, id: &AttemptId) {
        let (attempt, job) = (&self.attempts[id], &self.jobs[&id.task.job]);
        let (version, status) = (attempt.version, &job.status);

        if status.rollout == RolloutKind::Change && !status.file.after.is_empty() {
            let awaited = job.conditions.unfinished.first().filter(|_| version == status.version);
            judge.check(Promise::AfterKept, awaited.is_none(), || {
                format!("{id} of version {version} is assigned before {awaited:?} has finished")
            });
        }
        if let Some(hold) = &status.hold {
            let wanted = if hold.canaries.contains(&id.task.number) { status.version } else { hold.previous };
            judge.check(Promise::CanariesKept, version == wanted, || {
                format!(
                    "{id} starts in version {version} instead of {wanted}; the canaries are {:?}",
                    hold.canaries
                )
            });
        }
    }

    /// Whether a job that an update has waited for will not finish.
    pub(super) fn has_lost_dependency(&self, before: &JobStatus) -> bool {
        let is_lost = |other| self.jobs.get(other).is_none_or(|it| it.ended.is_some() || it.retried.0 != 0);
        before.hold.iter().flat_map(|hold| &hold.awaits).any(is_lost)
    }

    pub(super) fn check_hold_deadlines(&self, judge: &mut Judge<'_>, id: &JobId, job: &Job) {
        let Some(hold) =
            job.status.hold.as_ref().filter(|_| job.should_run() && !job.status.has_rollout_failed)
        else {
            return;
        };

        if let Some(time) = job.status.file.promote_after.filter(|_| hold.are_healthy) {
            judge.check_masters_deadline(Promise::CanariesKept, (job.reconfigured_at, time), || {
                format!("the canaries of job {id} have been healthy for {time:?}, and are not promoted")
            });
        }
        for (other, ended) in
            hold.awaits.iter().filter_map(|other| Some((other, self.jobs.get(other)?.ended?)))
        {
            let due = (ended.latest.max(job.reconfigured_at), Duration::ZERO);
            judge.check_masters_deadline(Promise::AfterKept, due, || {
                format!("the update of job {id} still waits for {other}, which has ended")
            });
        }
    }
}
