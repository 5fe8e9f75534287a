//! The state machine of a task.
//!
//! Each execution of a task is an *attempt*. A task is `Pending` until placement gives it an executor,
//! `Assigned` until that executor reports the attempt as running, and then `Online`. When the attempt ends,
//! [`transition`] decides whether the task ends too, or returns to `Pending` for another attempt.
//!
//! `lifecycle/task.rs` and `fleet/attempts.rs` raise the events and carry out the effects.

use crate::{
    backoff,
    level::OPERATED_LEVEL,
    limits::EXECUTOR_UNABLE,
    mark::{self, CodePath},
    state::jobs::{
        facts::{Job, StopCause, Task},
        states::is_batch,
    },
    types::ClusterTime,
};
use pb::{
    AttemptEnd, JobState,
    TaskState::{self, Assigned, Canceled, Failed, Finished, Online, Pending, Unspecified},
};
use quorate_proto::v1 as pb;

/// What can happen to a task.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// Placement has chosen an executor.
    Placed,
    /// The executor reports that the attempt is running.
    Started,
    /// The executor of the newest attempt, which was given up, has returned with its process or its result.
    Resumed { was_online: bool },
    /// The attempt has ended, while the task's job was in the given state.
    AttemptEnded(Ending, JobState),
    /// The job no longer needs the task, and does not wait for an attempt to stop.
    Abandoned,
    /// A user retries the task's job.
    Retried,
}

/// Why an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Ending {
    /// The command of a batch job exited with code 0.
    Succeeded,
    /// The command of a service exited with code 0.
    ServiceExited(RetryState),
    /// The command exited with another code, was killed by a signal, or could not be started.
    Crashed(RetryState),
    /// The attempt was stopped at its time limit.
    TimedOut(RetryState),
    /// The executor stopped the attempt, on request or on its own initiative.
    Stopped,
    /// The executor stopped the attempt without being asked, and had also stopped the previous attempt.
    StoppedAgain,
    /// The executor has promised never to start the attempt.
    Refused,
    /// The executor cannot start any command, for example because its disk is full.
    ExecutorUnable,
    /// The executor's lease has expired: see `executor.rs`.
    ExecutorLost,
    /// The executor has ended its own registration.
    ExecutorLeft,
    /// The attempt was lost or stopped when it may have done part of its work, and its job forbids a rerun.
    Interrupted(Failures),
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
#[must_use]
pub(crate) enum Effect {
    /// Write nothing.
    Ignore,
    /// Give the task its executor, its ports and a higher epoch, which fences off earlier attempts.
    BeginAttempt,
    /// Give the task its former executor and epoch again.
    ResumeAttempt,
    /// Record the start, and notify the job and its dependents.
    RecordStart,
    /// Stop waiting for an executor.
    Dequeue,
    /// Take the task from its executor, but keep its capacity reserved until the process has stopped.
    AbandonAttempt,
    /// Take the task from its executor, and record how the attempt ended.
    EndAttempt(FollowUp),
    /// Give the task all its retries again, and let it wait for an executor.
    Requeue,
}

/// What follows the end of an attempt.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum FollowUp {
    /// The task has ended. Its job ends too if nothing else is left to run.
    Done,
    /// Like `Done`, and the executor gets no tasks for a while.
    DoneAndSetAside,
    /// Place the task again immediately. A move does not count as a failure.
    Move,
    /// Like `Move`, after a short pause.
    MoveAfterPause,
    /// Like `Move`, and the executor gets no tasks for a while.
    MoveAndSetAside,
    /// Like `Move`, and trace the move as a failover.
    FailOver,
    /// Record the failure, and place the task again after a backoff.
    Retry { failures: Failures, wait_ms: u64, max_failures: u32 },
    /// Record the failure, and fail the job.
    FailJob { failures: Failures },
}

/// Decides a task's next state, and what the caller must do.
pub(super) fn transition(state: TaskState, event: Event) -> (TaskState, Effect) {
    use Effect::EndAttempt;
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a task that is {state:?}");

    match (state, event) {
        // The precondition admits only a pending task.
        (_, Event::Placed) => (Assigned, Effect::BeginAttempt),
        (_, Event::Resumed { was_online }) => {
            (if was_online { Online } else { Assigned }, Effect::ResumeAttempt)
        }
        (Assigned, Event::Started) => (Online, Effect::RecordStart),

        // Cancellation takes precedence over every ending, even a success.
        (Assigned | Online, Event::AttemptEnded(ending, JobState::Canceling)) => match ending {
            Ending::ExecutorUnable => (Canceled, EndAttempt(FollowUp::DoneAndSetAside)),
            _ => (Canceled, EndAttempt(FollowUp::Done)),
        },
        (Assigned | Online, Event::AttemptEnded(ending, _)) => match ending {
            Ending::Succeeded => (Finished, EndAttempt(FollowUp::Done)),
            // Failover. The task is not at fault, so it uses up no retry and has no backoff. Until it
            // is placed again, its executor can still bring the attempt's result.
            Ending::ExecutorLost | Ending::ExecutorLeft => (Pending, EndAttempt(FollowUp::FailOver)),
            // The problem says nothing about the command: another executor may be able to run it.
            Ending::ExecutorUnable => (Pending, EndAttempt(FollowUp::MoveAndSetAside)),
            Ending::Stopped => (Pending, EndAttempt(FollowUp::Move)),
            // Without the pause, the task could return to the same executor in a tight loop.
            Ending::StoppedAgain | Ending::Refused => (Pending, EndAttempt(FollowUp::MoveAfterPause)),
            // A service never finishes. A clean exit lengthens its backoff, but cannot fail it.
            Ending::ServiceExited(retries) => {
                retries.retry(Failures { total: retries.failures.total, ..retries.count_failure() })
            }
            Ending::Interrupted(Failures { recent, total }) => {
                let failures = Failures { recent: recent.saturating_add(1), total: total.saturating_add(1) };
                (Failed, EndAttempt(FollowUp::FailJob { failures }))
            }
            Ending::Crashed(retries) => retries.retry_or_fail(),
            // Running for too long is no sign of recovery, so it does not reset the failure count.
            Ending::TimedOut(retries) => RetryState { online_ms: 0, ..retries }.retry_or_fail(),
        },

        (Unspecified | Pending, Event::Abandoned) => (Canceled, Effect::Dequeue),
        (Assigned | Online, Event::Abandoned) => (Canceled, Effect::AbandonAttempt),

        (Failed | Canceled, Event::Retried) => (Pending, Effect::Requeue),
        (Unspecified | Pending | Assigned | Online | Finished, Event::Retried) => (state, Effect::Ignore),

        // Every exit raises `Started` first, because a short attempt may never be reported as running.
        (Online, Event::Started) => (state, Effect::Ignore),
        (Unspecified | Pending, Event::Started | Event::AttemptEnded(..))
        | (Finished | Failed | Canceled, Event::Started | Event::AttemptEnded(..) | Event::Abandoned) => {
            (state, Effect::Ignore)
        }
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: TaskState, event: &Event) -> bool {
    match event {
        Event::Placed | Event::Resumed { .. } => state == Pending,
        Event::AttemptEnded(Ending::Refused, _) => state == Assigned,
        // `Started` precedes every exit.
        Event::AttemptEnded(Ending::Succeeded | Ending::ServiceExited(_), _) => state != Assigned,
        Event::Started | Event::AttemptEnded(..) | Event::Abandoned | Event::Retried => true,
    }
}

/// An otherwise empty record in the initial state.
pub(crate) fn initial() -> pb::Task {
    pb::Task { state: Pending.into(), ..Default::default() }
}

/// Moves a task to its next state.
pub(crate) fn apply(task: &mut pb::Task, event: Event) -> Effect {
    let (next, effect) = transition(task.state(), event);
    if effect != Effect::Ignore {
        task.set_state(next);
    }
    effect
}

impl Ending {
    /// Classifies an end that the task's executor has reported, with its exit code or signal.
    pub(crate) fn reported(
        task: &Task,
        job: &Job,
        (end, code): (AttemptEnd, i32),
        level: u32,
        now: ClusterTime,
    ) -> Self {
        let retries = RetryState::of(task, job, now);
        let stopped_before = task.last_end() == AttemptEnd::Stopped && task.last_executor == task.executor;

        match end {
            AttemptEnd::Exited if code == 0 && is_batch(job) => Self::Succeeded,
            AttemptEnd::Exited if code == 0 => Self::ServiceExited(retries),
            AttemptEnd::Stopped if task.facts.stop == Some(StopCause::TimeLimit) => Self::TimedOut(retries),
            AttemptEnd::Stopped if stopped_before && !task.is_stopping() => Self::StoppedAgain,
            AttemptEnd::Stopped => Self::Stopped,
            AttemptEnd::NotStarted if code == EXECUTOR_UNABLE && level >= OPERATED_LEVEL => {
                Self::ExecutorUnable
            }
            AttemptEnd::Exited
            | AttemptEnd::Signaled
            | AttemptEnd::NotStarted
            | AttemptEnd::Lost
            | AttemptEnd::Unspecified => Self::Crashed(retries),
        }
    }
}

/// How often a task has failed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Failures {
    /// Since it last stayed online for long enough. The backoff and the retry limit depend on this count.
    pub(crate) recent: u32,
    pub(crate) total: u32,
}

/// The inputs that decide whether and when a failed task is retried.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RetryState {
    pub(super) policy: pb::RetryPolicy,
    /// The failures before this attempt.
    pub(super) failures: Failures,
    /// How long this attempt was online.
    pub(super) online_ms: u64,
}

impl RetryState {
    fn of(task: &Task, job: &Job, now: ClusterTime) -> Self {
        let specification = job.specification();
        let mut policy = specification.retry.unwrap_or_default();

        // A failure during a rolling update fails the update, not the service. Neither a task that was asked
        // to stop nor a surge task may fail its service either, so all three are retried without a limit.
        let is_surge_task = specification.starts_first() && task.number >= specification.tasks;
        if job.progress().change().is_some() || (task.is_stopping() && !is_batch(job)) || is_surge_task {
            policy.max_failures = 0;
        }

        let online_ms =
            if task.online_since_ms == 0 { 0 } else { now.0.saturating_sub(task.online_since_ms) };
        Self { policy, failures: Failures { recent: task.failures, total: task.failures_total }, online_ms }
    }

    fn count_failure(self) -> Failures {
        let Failures { mut recent, total } = self.failures;
        if self.online_ms != 0 && self.online_ms >= self.policy.reset_after_ms {
            mark::reach_if(recent > 0, CodePath::BackoffReset);
            recent = 0;
        }
        Failures { recent: recent.saturating_add(1), total: total.saturating_add(1) }
    }

    fn retry_or_fail(self) -> (TaskState, Effect) {
        let failures = self.count_failure();
        let limit = self.policy.max_failures;

        if limit != 0 && failures.recent >= limit {
            mark::reach(CodePath::FailedForGood);
            (Failed, Effect::EndAttempt(FollowUp::FailJob { failures }))
        } else {
            self.retry(failures)
        }
    }

    fn retry(self, failures: Failures) -> (TaskState, Effect) {
        let pb::RetryPolicy { max_failures, backoff_max_ms, .. } = self.policy;
        let wait_ms = backoff::wait_ms(&self.policy, failures.recent);
        mark::reach_if(failures.recent > 1 && wait_ms == backoff_max_ms, CodePath::BackoffLongest);

        (Pending, Effect::EndAttempt(FollowUp::Retry { failures, wait_ms, max_failures }))
    }
}
