//! The status of a task follows its process: promptly, truthfully, and according to the job's retry policy.

use super::{Job, Retry, attempt::Attempt, rollouts::can_fail};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    observation::{Exit, Scope},
    status::{JobStatus, TaskStatus},
};
use core::time::Duration;
use quorate_core::{
    level::OPERATED_LEVEL,
    types::{AttemptId, TaskKey},
};
use quorate_proto::{
    v1::{self as pb, JobState, TaskState},
    v2::RolloutKind,
};

/// The masters no longer list an attempt.
pub(super) struct Ending<'a> {
    pub(super) id: &'a AttemptId,
    pub(super) before: TaskStatus,
    /// `None` if the task was deleted.
    pub(super) after: Option<TaskStatus>,
    /// The job's status before this log entry, if the entry has changed it.
    pub(super) job_before: Option<&'a JobStatus>,
}

impl Ending<'_> {
    /// Returns the backoff that the task must now wait for.
    pub(super) fn check(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        job: &mut Job,
        attempt: &mut Attempt,
    ) -> Option<Retry> {
        let is_cut_short = job.status.state.is_terminal() && job.status.state != JobState::Finished;
        let is_lost = fleet.registration(attempt.executor).is_none_or(|registration| {
            let has_lapsed = |machine| fleet.has_lapsed_since(judge, machine, attempt.assigned_at);
            registration.machine.is_none_or(has_lapsed)
        });
        attempt.was_lost = is_lost;
        if !is_cut_short && !is_lost {
            self.check_move(judge, fleet, attempt);
        }

        let status = self.job_before.unwrap_or(&job.status).clone();
        job.has_failed_in_rollout |= attempt.version == status.version && attempt.may_have_failed();

        let after = self.after?;
        let is_counted = after.failures_total > self.before.failures_total;
        if is_counted {
            attempt.note_delayed_check(judge);
        }
        if self.is_interrupted(attempt, after) {
            self.check_has_begun(judge, fleet, attempt);
            return None;
        }
        if !attempt.was_relaunched {
            // The first feature level blames a task for an executor that cannot start it.
            self.check_truth(judge, attempt, after, is_counted && job.level >= OPERATED_LEVEL);

            // Finished work runs again if its executor is lost before it has reported the result.
            if !is_lost && !is_cut_short && job.status.state != JobState::Canceling {
                self.check_nothing_dropped(judge, attempt, after, is_counted);
            }
        }

        if is_counted && attempt.version == job.status.version && job.status.version == status.version {
            self.check_rollout_fails(judge, &status, &job.status);
        }

        // A service's clean exit lengthens its backoff, but is not among the total failures.
        let exit = attempt.process.and_then(|process| process.exit);
        let has_exited =
            exit.is_some_and(|(_, exit)| exit == Exit::Success) && after.failures != self.before.failures;
        // The count starts over when the task is assigned with another version.
        if !(is_counted || has_exited) || after.version != self.before.version {
            return None;
        }
        self.check_count(judge, &status, attempt, after, is_counted);

        let is_replaced = status.version != job.status.version || attempt.was_relaunched;
        (!is_replaced).then(|| Retry {
            failed_at: exit.map_or(attempt.assigned_at, |(at, _)| at),
            backoff: backoff(&status.file.retry, after.failures),
            executor: attempt.executor,
        })
    }

    /// Like [`check`](Self::check), for an attempt that was lost before its executor returned with the result.
    pub(super) fn check_late_result(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        job: &mut Job,
        attempt: &mut Attempt,
    ) -> Option<Retry> {
        attempt.holdover_since = None;
        // The masters do not know for how long it has run.
        attempt.online_at = None;
        self.check(judge, fleet, job, attempt)
    }

    /// Whether the task has failed because its job forbids a rerun, and the attempt was lost or stopped.
    fn is_interrupted(&self, attempt: &Attempt, after: TaskStatus) -> bool {
        let was_stopped = attempt.may_stop || attempt.process.is_none_or(|process| process.is_signaled());
        attempt.file.fails_if_interrupted
            && after.state == TaskState::Failed
            && (attempt.was_lost || was_stopped)
    }

    /// An executor that shuts down in an orderly way tells the masters which attempts it has not started.
    fn check_has_begun(&self, judge: &mut Judge<'_>, fleet: &Failover, attempt: &Attempt) {
        let is_known = fleet.left_calmly == Some(attempt.executor);
        judge.check(Promise::ResultTrue, attempt.process.is_some() || !is_known, || {
            format!("{} counts as interrupted, although its executor has left without starting it", self.id)
        });
    }

    /// One failure of a task of the new version fails an update.
    fn check_rollout_fails(&self, judge: &mut Judge<'_>, before: &JobStatus, after: &JobStatus) {
        if can_fail(before.rollout) && !after.state.is_terminal() {
            let has_failed = after.has_rollout_failed || after.rollout != before.rollout;
            judge.check(Promise::RollbackJustified, has_failed, || {
                format!("{} has failed, and the rollout of its version goes on", self.id)
            });
        }
    }

    /// The masters give up on an attempt of a reachable executor only when its process is gone.
    fn check_move(&self, judge: &mut Judge<'_>, fleet: &Failover, attempt: &Attempt) {
        let id = self.id;
        let has_cause = match attempt.process {
            Some(process) => process.exit.is_some() || attempt.was_relaunched,
            None => {
                attempt.may_stop
                    || attempt.file.has_secrets
                    || fleet.calm_of(judge, attempt.executor) + judge.reaction_time() >= attempt.assigned_at
                    || fleet.registration(attempt.executor).is_some_and(|it| it.drain.is_some())
            }
        };
        judge.check(Promise::MoveJustified, has_cause, || {
            let fate = if attempt.process.is_some() { "still runs" } else { "was never started" };
            format!("{id} is taken from executor {}, which is healthy, and {fate}", attempt.executor)
        });
    }

    /// A success or a failure in the status has really happened.
    fn check_truth(&self, judge: &mut Judge<'_>, attempt: &Attempt, after: TaskStatus, is_counted: bool) {
        let id = self.id;
        let exit = attempt.process.and_then(|process| process.exit).map(|(_, exit)| exit);

        if after.state == TaskState::Finished {
            // A command may answer SIGTERM with exit code 0.
            let was_terminated = attempt.process.is_some_and(|process| process.terminated_at.is_some());
            let has_succeeded = exit == Some(Exit::Success) && !was_terminated && !attempt.file.is_service;
            judge.check(Promise::ResultTrue, has_succeeded, || {
                format!("{id} is listed as finished; its exit is {exit:?}, after SIGTERM: {was_terminated}")
            });
        }

        if is_counted {
            let has_failed = match attempt.process {
                // The executor does not start a task whose secret is missing.
                None => attempt.file.has_secrets,
                Some(process) => {
                    exit == Some(Exit::Failure)
                        || process.may_be_unhealthy
                        || attempt.may_have_timed_out(judge)
                }
            };
            judge.check(Promise::ResultTrue, has_failed, || {
                format!("{id} counts as a failure of its task, but its exit is {exit:?}")
            });
        }
    }

    /// A success or a failure that has really happened is in the status.
    fn check_nothing_dropped(
        &self,
        judge: &mut Judge<'_>,
        attempt: &Attempt,
        after: TaskStatus,
        is_counted: bool,
    ) {
        let Some((process, (_, exit))) = attempt.process.and_then(|it| Some((it, it.exit?))) else { return };
        let is_disturbed = judge.calm.undisturbed(Scope::Executor(process.machine)) >= attempt.assigned_at;
        if is_disturbed
            || attempt.may_stop
            || attempt.may_have_timed_out(judge)
            || attempt.may_have_lost_broker(judge)
        {
            return;
        }

        let id = self.id;
        let has_exited_by_itself = !process.is_signaled() && !process.may_be_unhealthy;
        if has_exited_by_itself && exit == Exit::Success && !attempt.file.is_service {
            judge.check(Promise::ResultTrue, after.state == TaskState::Finished, || {
                format!("{id} has exited with 0, and its task is {:?}", after.state)
            });
        }
        if (has_exited_by_itself && exit == Exit::Failure) || process.unhealthy_since.is_some() {
            judge.check(Promise::Tries, is_counted, || format!("{id} has failed, and that is not counted"));
        }
    }

    /// Each failure counts once, and the task fails permanently exactly when it reaches its limit.
    fn check_count(
        &self,
        judge: &mut Judge<'_>,
        job: &JobStatus,
        attempt: &Attempt,
        after: TaskStatus,
        is_counted: bool,
    ) {
        let id = self.id;
        let policy = job.file.retry;
        let reset_after = Duration::from_millis(policy.reset_after_ms);
        let started_at = attempt.process.and_then(|it| it.started_at).filter(|_| !attempt.was_relaunched);
        let has_timed_out = attempt.may_have_timed_out(judge)
            && attempt
                .process
                .is_some_and(|it| !it.may_be_unhealthy && matches!(it.exit, Some((_, Exit::Stopped))));
        let may_reset =
            !has_timed_out && judge.may_have_elapsed(started_at.unwrap_or(attempt.assigned_at), reset_after);
        let must_reset = attempt.online_at.is_some_and(|online_at| {
            let surely_online = judge.earliest_acceptance().since(online_at.max(judge.calm.of_masters()));
            surely_online > judge.longest(reset_after) && !attempt.may_have_timed_out(judge)
        });

        let is_right =
            (may_reset && after.failures == 1) || (!must_reset && after.failures == self.before.failures + 1);
        judge.check(Promise::Tries, is_right, || {
            format!(
                "{id} has failed, and its task's count goes from {} to {}; reset_after is {reset_after:?}",
                self.before.failures, after.failures
            )
        });

        let is_at_limit = is_counted && policy.max_failures != 0 && after.failures >= policy.max_failures;
        // A failure during a rolling update fails the update instead.
        let is_spared = matches!(job.rollout, RolloutKind::Change | RolloutKind::Replacement);
        let may_be_spared = job.file.is_service && attempt.may_stop;
        let has_failed = after.state == TaskState::Failed;
        judge.check(
            Promise::Tries,
            has_failed == (is_at_limit && !is_spared) || (may_be_spared && !has_failed),
            || {
                format!(
                    "{id} has {} of {} failures, and its task is {:?}",
                    after.failures, policy.max_failures, after.state
                )
            },
        );
    }
}

/// Only the end of an attempt, or another version, changes the failure count of a task.
pub(super) fn check_count_kept(judge: &mut Judge<'_>, key: &TaskKey, before: TaskStatus, after: TaskStatus) {
    let is_retried =
        matches!(before.state, TaskState::Failed | TaskState::Canceled) && after.state != before.state;
    let expected = if after.version == before.version && !is_retried { before.failures } else { 0 };
    judge.check(Promise::Tries, after.failures == expected, || {
        format!("the failure count of task {key} goes from {} to {}", before.failures, after.failures)
    });
}

/// The delay after the given number of failures.
fn backoff(policy: &pb::RetryPolicy, failures: u32) -> Duration {
    let growth = f64::from(policy.backoff_growth_percent) / 100.0;
    let grown = policy.backoff_initial_ms as f64 * growth.powf(f64::from(failures.saturating_sub(1)));
    Duration::from_millis(grown.min(policy.backoff_max_ms as f64) as u64)
}

pub(super) fn check_online(judge: &mut Judge<'_>, id: &AttemptId, attempt: &mut Attempt) {
    if attempt.online_at.is_some() {
        return;
    }
    attempt.online_at = Some(judge.now);

    let promise = if attempt.file.health.is_some() { Promise::Healthy } else { Promise::ResultTrue };
    judge.check(promise, attempt.ready_at().is_some() || attempt.was_relaunched, || {
        format!("{id} is listed as online, but it has not started or has passed no health check")
    });
}

pub(super) fn check_deadlines(judge: &mut Judge<'_>, fleet: &Failover, id: &AttemptId, attempt: &Attempt) {
    if !attempt.is_listed {
        return;
    }
    judge.check(Promise::StatusPrompt, fleet.registration(attempt.executor).is_some(), || {
        format!("{id} is listed on executor {}, which is gone", attempt.executor)
    });

    if let Some((since, timeout)) = fleet.registration(attempt.executor).map(|it| it.silence(judge)) {
        // The masters look at a disconnected executor once in each further lease period.
        let patience =
            if attempt.file.outlives_lease { attempt.file.replace_after + timeout } else { Duration::ZERO };
        let due = (since.max(attempt.assigned_at), timeout + patience);
        judge.check_deadline(Promise::ExpiryPrompt, judge.calm.of_masters(), due, || {
            format!("executor {} is silent, and {id} is not replaced", attempt.executor)
        });
    }

    let calm = fleet.calm_of(judge, attempt.executor);
    let Some(process) = attempt.process else {
        // An older attempt of the task may have to be killed first.
        let waiting = (attempt.queued_at, judge.settings.kill + judge.settings.preparation);
        return judge.check_deadline(Promise::StartPrompt, calm, waiting, || {
            format!("{id} is assigned to executor {}, and is not started", attempt.executor)
        });
    };

    if let Some((exited_at, _)) = process.exit {
        judge.check_deadline(Promise::StatusPrompt, calm, (exited_at, Duration::ZERO), || {
            format!("{id} has exited, and is still listed")
        });
    } else if let Some(ready_at) = process.ready_at
        && attempt.online_at.is_none()
        && !attempt.may_stop
        && !process.is_signaled()
    {
        judge.check_deadline(Promise::StatusPrompt, calm, (ready_at, attempt.file.stop_delay), || {
            format!("{id} is ready, and is not listed as online")
        });
    }
}
