//! The state machine of a job.
//!
//! A job consists of tasks and of child jobs: its steps, scheduled runs or workers. It normally ends when the
//! last of them has ended. A failure or an overdue cancellation ends it immediately, with all its parts.
//! Only a user's retry takes a job out of `Failed` or `Canceled`.
//!
//! `lifecycle/job.rs` raises the events and carries out the effects.

use crate::state::jobs::{facts::Job, states::is_terminal};
use pb::JobState::{self, Canceled, Canceling, Created, Failed, Finished, Running, Unspecified};
use quorate_proto::v1 as pb;

/// What can happen to a job.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Event {
    /// A task of the job, or of one of its descendants, has come online.
    TaskStarted,
    /// None of the job's tasks and children is left to run.
    Idle(Work),
    /// The job is to be canceled. Its attempts have `timeout_ms` to stop.
    CancelRequested { timeout_ms: u64 },
    /// The deadline of the cancellation has passed.
    CancelOverdue,
    /// The deadline of an ancestor's cancellation has passed.
    ParentCanceled,
    /// The job cannot succeed: for example, a task is out of retries, or the parent has failed.
    FatalError,
    /// A user wants the work that has not finished to run again.
    RetryRequested,
}

/// What has become of an idle job's work.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Work {
    /// Every task and step has finished.
    Complete,
    /// A step has failed or was canceled.
    StepFailed,
    /// A task has failed or was canceled.
    Incomplete,
    /// A schedule waits for its next run, a system job for an executor, or an empty service to be scaled up.
    MoreExpected,
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// Write nothing.
    Ignore,
    /// Pass [`Event::TaskStarted`] on to the parent.
    NotifyParent,
    /// Pass the request on to the children, and then take `step`.
    Cancel { timeout_ms: u64, step: CancelStep },
    /// Record the end, and notify the parent and the dependents.
    End,
    /// Like `End`, with the step's failure as the cause.
    EndWithStepFailure,
    /// Send an event to the children, abandon the tasks without waiting for them, and continue as for `End`.
    Abort { children: Event },
    /// Forget the end, and pass the request on to the tasks and the steps.
    Reopen,
    /// Pass the request on to the steps.
    RetrySteps,
}

/// What a cancellation request does to the job itself.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum CancelStep {
    /// Set the deadline, and cancel the pending tasks. Executors stop the other tasks.
    Begin,
    /// Adopt the new deadline only if it is earlier.
    ShortenDeadline,
    /// Leave the job as it is.
    AlreadyEnded,
}

/// Decides a job's next state, and what the caller must do.
pub(super) fn transition(state: JobState, event: Event) -> (JobState, Effect) {
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a job that is {state:?}");

    match (state, event) {
        (Created, Event::TaskStarted) => (Running, Effect::NotifyParent),

        (Created | Running, Event::Idle(work)) => match work {
            Work::Complete => (Finished, Effect::End),
            // A failed step does not abort the job, so that independent steps can still finish.
            Work::StepFailed => (Failed, Effect::EndWithStepFailure),
            // A failed task ends its job through `FatalError`, which comes with the cause.
            Work::Incomplete | Work::MoreExpected => (state, Effect::Ignore),
        },
        // The job counts as canceled even if its tasks have finished.
        (Canceling, Event::Idle(_)) => (Canceled, Effect::End),

        (Unspecified | Created | Running, Event::CancelRequested { timeout_ms }) => {
            (Canceling, Effect::Cancel { timeout_ms, step: CancelStep::Begin })
        }
        (Canceling, Event::CancelRequested { timeout_ms }) => {
            (Canceling, Effect::Cancel { timeout_ms, step: CancelStep::ShortenDeadline })
        }
        (Finished | Failed | Canceled, Event::CancelRequested { timeout_ms }) => {
            (state, Effect::Cancel { timeout_ms, step: CancelStep::AlreadyEnded })
        }

        (Canceling, Event::CancelOverdue)
        | (Unspecified | Created | Running | Canceling, Event::ParentCanceled) => {
            (Canceled, Effect::Abort { children: Event::ParentCanceled })
        }
        // A job can still fail during its cancellation, for example with its parent.
        (Unspecified | Created | Running | Canceling, Event::FatalError) => {
            (Failed, Effect::Abort { children: Event::FatalError })
        }

        (Failed | Canceled, Event::RetryRequested) => (Created, Effect::Reopen),
        // A step may have failed while independent steps still run.
        (Created | Running, Event::RetryRequested) => (state, Effect::RetrySteps),
        (Unspecified | Canceling | Finished, Event::RetryRequested) => (state, Effect::Ignore),

        // The leader's timer may refer to an earlier job with the same id.
        (Unspecified | Created | Running, Event::CancelOverdue) => (state, Effect::Ignore),
        (Unspecified | Running | Canceling, Event::TaskStarted)
        | (Unspecified, Event::Idle(_))
        | (
            Finished | Failed | Canceled,
            Event::TaskStarted
            | Event::Idle(_)
            | Event::CancelOverdue
            | Event::ParentCanceled
            | Event::FatalError,
        ) => (state, Effect::Ignore),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: JobState, event: &Event) -> bool {
    match event {
        Event::ParentCanceled => !is_terminal(state),
        Event::TaskStarted
        | Event::Idle(_)
        | Event::CancelRequested { .. }
        | Event::CancelOverdue
        | Event::FatalError
        | Event::RetryRequested => true,
    }
}

/// An otherwise empty record in the initial state.
pub(crate) fn initial() -> pb::Job {
    pb::Job { state: Created.into(), ..Default::default() }
}

/// Decides without changing the record, because children and tasks must be written before their job.
pub(crate) fn decide(job: &pb::Job, event: Event) -> (NextState, Effect) {
    let (next, effect) = transition(job.state(), event);
    (NextState(next), effect)
}

/// A state that [`transition`] has chosen. No other module can construct one.
pub(crate) struct NextState(JobState);

impl NextState {
    pub(crate) fn write_to(self, job: &mut pb::Job) {
        job.set_state(self.0);
    }
}

impl Work {
    /// Classifies a job that has nothing left to run.
    pub(crate) fn of(job: &Job, counts: &pb::TaskCounts) -> Self {
        let specification = job.specification();

        if job.options().schedule.is_some() || specification.is_system() || specification.is_scaled_to_zero()
        {
            Self::MoreExpected
        } else if !job.message.is_empty() {
            // The step left this message in its parent when it ended.
            Self::StepFailed
        } else if counts.failed + counts.canceled == 0 {
            Self::Complete
        } else {
            Self::Incomplete
        }
    }
}
