//! A rolling update fails or is rolled back only for a cause, succeeds only when it has, and does not stall.

use super::{Job, Jobs, attempt::Attempt, attempts_of};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    status::{Accepted, JobStatus},
};
use core::time::Duration;
use quorate_core::types::{AttemptId, JobId, Time};
use quorate_proto::{
    v1::{JobAction, TaskState},
    v2::RolloutKind,
};

/// Whether a rollout has a deadline and can fail. A restart and a rollback cannot.
pub(super) const fn can_fail(rollout: RolloutKind) -> bool {
    matches!(rollout, RolloutKind::Trial | RolloutKind::Change)
}

impl Jobs {
    pub(super) fn check_rollout(
        &mut self,
        judge: &mut Judge<'_>,
        id: &JobId,
        before: &JobStatus,
        request: Option<Accepted<'_>>,
    ) {
        let is_ordered = match request {
            Some(Accepted::Apply { job } | Accepted::Control { job, action: JobAction::RollBack, .. }) => {
                job == id.as_str()
            }
            _ => false,
        };
        let job = &self.jobs[id];
        if !is_ordered && job.is_active() {
            self.check_verdict(judge, id, job, before);
        }

        let job = self.jobs.get_mut(id).expect("the job was just updated");
        let version = job.status.version;
        if is_ordered && matches!(request, Some(Accepted::Control { version: 0, .. })) {
            let expected = job.good_versions[usize::from(before.rollout != RolloutKind::Change)];
            // A second rollback during the first may also choose the last version that was complete.
            let is_repeated = before.rollout == RolloutKind::Replacement && version == job.good_versions[0];
            judge.check(Promise::RollbackJustified, version == expected || is_repeated, || {
                format!("job {id} is rolled back to version {version}, instead of {expected}")
            });
        }
        if !matches!(job.status.rollout, RolloutKind::Change | RolloutKind::Replacement)
            && version != job.good_versions[0]
        {
            job.good_versions = [version, job.good_versions[0]];
        }

        if job.status.version != before.version {
            job.rollout_began = judge.earliest_acceptance();
        }
        if job.status.version != before.version || job.status.rollout != before.rollout {
            job.has_failed_in_rollout = false;
        }
    }

    /// Judges what the cluster has decided about a rollout by itself.
    fn check_verdict(&self, judge: &mut Judge<'_>, id: &JobId, job: &Job, before: &JobStatus) {
        let policy = before.file.update;
        let version = before.version;
        let is_rolled_back = job.status.version != version;

        if is_rolled_back {
            let may_roll_back = before.rollout == RolloutKind::Change && !policy.halt_on_failure;
            judge.check(Promise::RollbackJustified, may_roll_back, || {
                format!("job {id} leaves version {version}, although no update that may be rolled back was in progress")
            });

            // A version whose ports would not suffice for more tasks keeps its own count.
            let (tasks, larger) = (job.status.file.tasks, before.file.tasks.max(job.restored_tasks));
            let is_right = tasks == larger || before.file.tasks == 0 || job.status.file.has_first_port;
            judge.check(Promise::RollbackJustified, is_right, || {
                format!("job {id} is rolled back with {tasks} tasks, instead of {larger}")
            });
        }

        if !before.has_rollout_failed && (is_rolled_back || job.status.has_rollout_failed) {
            let deadline = Duration::from_millis(policy.deadline_ms);
            // An update also fails if its image cannot be pulled.
            let has_cause = job.has_failed_in_rollout
                || judge.may_have_elapsed(self.last_progress(judge, id, job, before), deadline)
                || before.file.has_image
                || self.has_lost_dependency(before)
                || job.may_have_old_deadline;
            judge.check(Promise::RollbackJustified, has_cause, || {
                format!("version {version} of job {id} fails before its deadline, although none of its tasks has failed")
            });
        }

        if can_fail(before.rollout) && job.status.rollout == RolloutKind::Unspecified && !is_rolled_back {
            let healthy_for = Duration::from_millis(policy.healthy_for_ms);
            let mut proven = 0;
            let mut outdated = 0;
            for (id, attempt) in self.listed_attempts(id) {
                let ready_at =
                    if attempt.was_relaunched { Some(attempt.assigned_at) } else { attempt.ready_at() };
                let is_proven = ready_at.is_some_and(|since| judge.may_have_elapsed(since, healthy_for));
                let is_ready = job.tasks.get(&id.task.number).is_some_and(|task| task.status.is_ready);
                proven += u32::from(is_proven && is_ready && attempt.version == version);
                outdated += u32::from(attempt.version != version && attempt.must_stop_since.is_none());
            }

            let tasks = job.status.file.tasks;
            let needed = if before.rollout == RolloutKind::Trial { tasks } else { tasks.min(1) };
            judge.check(Promise::RollbackJustified, outdated == 0 && proven >= needed, || {
                format!(
                    "version {version} of job {id} counts as rolled out, with {outdated} old tasks and {proven} \
                     that have been healthy for {healthy_for:?}"
                )
            });
        }
    }

    /// The earliest time from which the deadline of an update counts. Each further task that becomes available renews it.
    fn last_progress(&self, judge: &Judge<'_>, id: &JobId, job: &Job, before: &JobStatus) -> Time {
        let healthy_for = Duration::from_millis(before.file.update.healthy_for_ms);
        let is_current = |attempt: &&Attempt| attempt.version == before.version;

        // A restart makes tasks of the current version outdated too.
        let calm = judge.calm.of_all_machines();
        let is_available = |(id, attempt): &(&AttemptId, &Attempt)| {
            let is_proven = |at: Time| {
                calm <= at
                    && job.reconfigured_at.max(at + judge.longest(healthy_for)) < judge.earliest_acceptance()
            };
            is_current(attempt)
                && id.epoch.0 > job.restart_allowed.0
                && attempt.live_process().is_some_and(|process| !process.is_signaled())
                && !attempt.may_stop
                && attempt.file.readiness.is_none()
                && attempt.online_at.is_some_and(is_proven)
        };
        let available = self.listed_attempts(id).filter(is_available).count();

        // No earlier than this can so many tasks have been available at once.
        let all = self.attempts.range(attempts_of(id)).map(|(_, attempt)| attempt).filter(is_current);
        let mut starts = Vec::from_iter(all.map(|attempt| attempt.assigned_at));
        starts.sort_unstable();
        let last = available.checked_sub(1).filter(|_| before.rollout == RolloutKind::Change);
        last.map_or(job.rollout_began, |last| {
            job.rollout_began.max(starts[last] + judge.shortest(healthy_for))
        })
    }

    pub(super) fn check_rollout_deadlines(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        id: &JobId,
        job: &Job,
    ) {
        let status = &job.status;
        let file = &status.file;
        if !file.is_service || !job.should_run() {
            return;
        }

        let healthy_for = Duration::from_millis(file.update.healthy_for_ms);
        let since = job.progressed_at.max(job.reconfigured_at);
        // A task with volumes is not replaced while its executor is drained.
        let homes = self.listed_attempts(id).filter(|_| !file.volumes.is_empty());
        let homes = homes.filter_map(|(_, attempt)| fleet.registration(attempt.executor));
        let opened = homes.map(|it| if it.drain.is_some() { judge.now } else { it.drain_changed_at });
        // The tasks of an executor that has died stay listed until its lease ends, even if its machine is back.
        let connected = self.listed_attempts(id).map(|(_, attempt)| fleet.calm_of(judge, attempt.executor));
        let machines = opened.chain(connected).fold(judge.calm.of_all_machines(), Time::max);
        let masters = judge.calm.of_masters();
        let exit_time = judge.settings.kill + judge.reaction_time();
        let mut expect = |calm, allowed, what: &str| {
            judge.check_deadline(Promise::RolloutPrompt, calm, (since, allowed), || {
                format!("job {id} {what}")
            });
        };

        if status.has_rollout_failed {
            if status.rollout == RolloutKind::Change && !file.update.halt_on_failure {
                expect(masters, Duration::ZERO, "has a failed update, and is not rolled back");
            }
            return;
        }
        if job.is_update_waiting() {
            return;
        }
        let deadline = Duration::from_millis(file.update.deadline_ms);
        if can_fail(status.rollout) && file.tasks > 0 && !job.may_have_old_deadline {
            expect(
                masters,
                healthy_for + deadline,
                "has missed the deadline of its update, which has not failed",
            );
        }

        // With all tasks online, nothing stands in the way of replacing the next one.
        let is_online =
            job.tasks.values().all(|task| task.status.state == TaskState::Online && task.status.is_ready);
        let has_old_tasks = self
            .listed_attempts(id)
            .any(|(id, attempt)| attempt.version != status.version || id.epoch.0 < job.restart_ordered.0);
        if is_online && !job.tasks.is_empty() && (has_old_tasks || status.rollout != RolloutKind::Unspecified)
        {
            let stop_time = job.versions.values().map(|file| file.stop_delay + file.stop_timeout).max();
            let allowed = healthy_for + stop_time.unwrap_or_default() + exit_time;
            // A system job keeps its old tasks until the deadline if no executor suits the new version.
            let may_wait = file.is_system && status.rollout == RolloutKind::Change;
            let allowed = if may_wait { allowed + deadline } else { allowed };
            expect(machines, allowed, "has only healthy tasks, and its update or restart does not go on");
        }
    }
}
