//! The transition tables of jobs, tasks, executors and volumes.

use super::{
    executor::{self, Expiry, Liveness},
    job::{self, CancelStep, Work},
    task::{self, Ending, Failures, FollowUp, RetryState},
    volume,
};
use crate::{
    state::tests::transitions::Machine,
    types::{JobId, TaskKey},
};
use pb::{JobState, TaskState};
use quorate_proto::{v1 as pb, v2::VolumeState};

#[test]
fn a_job_follows_its_table_and_diagram() {
    use JobState::{Canceled, Canceling, Created, Failed, Finished, Running};
    use job::{Effect::*, Event::*};

    let active = &[Created, Running];
    let open = &[Created, Running, Canceling];
    let request = CancelRequested { timeout_ms: 7 };
    let cancel = |step| Cancel { timeout_ms: 7, step };

    let machine = Machine {
        source: include_str!("job.rs"),
        initial: job::initial().state(),
        states: &[Created, Running, Canceling, Finished, Failed, Canceled],
        transition: job::transition,
        is_possible: job::is_possible,
        ignore: Ignore,
        delete: None,
    };
    machine.check(&[
        ("task started", TaskStarted, &[Created], Running, NotifyParent),
        ("work complete", Idle(Work::Complete), active, Finished, End),
        ("step failed", Idle(Work::StepFailed), active, Failed, EndWithStepFailure),
        ("fatal error", FatalError, open, Failed, Abort { children: FatalError }),
        ("cancel", request, active, Canceling, cancel(CancelStep::Begin)),
        ("cancel", request, &[Canceling], Canceling, cancel(CancelStep::ShortenDeadline)),
        ("cancel", request, &[Finished], Finished, cancel(CancelStep::AlreadyEnded)),
        ("cancel", request, &[Failed], Failed, cancel(CancelStep::AlreadyEnded)),
        ("cancel", request, &[Canceled], Canceled, cancel(CancelStep::AlreadyEnded)),
        ("all stopped", Idle(Work::Complete), &[Canceling], Canceled, End),
        ("all stopped", Idle(Work::StepFailed), &[Canceling], Canceled, End),
        ("all stopped", Idle(Work::Incomplete), &[Canceling], Canceled, End),
        ("all stopped", Idle(Work::MoreExpected), &[Canceling], Canceled, End),
        ("deadline", CancelOverdue, &[Canceling], Canceled, Abort { children: ParentCanceled }),
        ("parent's deadline", ParentCanceled, open, Canceled, Abort { children: ParentCanceled }),
        ("retry", RetryRequested, &[Failed, Canceled], Created, Reopen),
        ("retry", RetryRequested, &[Created], Created, RetrySteps),
        ("retry", RetryRequested, &[Running], Running, RetrySteps),
    ]);
}

/// A task with five failures in total, which is given up at its third recent failure.
fn retries(recent: u32, online_ms: u64) -> RetryState {
    let policy = pb::RetryPolicy {
        max_failures: 3,
        backoff_initial_ms: 100,
        backoff_max_ms: 1_000,
        backoff_growth_percent: 200,
        reset_after_ms: 60,
    };
    RetryState { policy, failures: Failures { recent, total: 5 }, online_ms }
}

#[test]
fn a_task_follows_its_table_and_diagram() {
    use Ending::*;
    use FollowUp::*;
    use TaskState::{Assigned, Canceled, Failed, Finished, Online, Pending};
    use task::{Effect::*, Event::*};

    let held = &[Assigned, Online];
    let ended = |ending| AttemptEnded(ending, JobState::Running);
    let canceling = |ending| AttemptEnded(ending, JobState::Canceling);
    let retry = |recent, total, wait_ms| {
        EndAttempt(Retry { failures: Failures { recent, total }, wait_ms, max_failures: 3 })
    };
    let fail = EndAttempt(FailJob { failures: Failures { recent: 3, total: 6 } });

    let machine = Machine {
        source: include_str!("task.rs"),
        initial: task::initial().state(),
        states: &[Pending, Assigned, Online, Finished, Failed, Canceled],
        transition: task::transition,
        is_possible: task::is_possible,
        ignore: Ignore,
        delete: None,
    };
    machine.check(&[
        ("placed", Placed, &[Pending], Assigned, BeginAttempt),
        ("resumed", Resumed { was_online: false }, &[Pending], Assigned, ResumeAttempt),
        ("resumed", Resumed { was_online: true }, &[Pending], Online, ResumeAttempt),
        ("started", Started, &[Assigned], Online, RecordStart),
        ("succeeded", ended(Succeeded), &[Online], Finished, EndAttempt(Done)),
        ("failover", ended(ExecutorLost), held, Pending, EndAttempt(FailOver)),
        ("failover", ended(ExecutorLeft), held, Pending, EndAttempt(FailOver)),
        ("move", ended(ExecutorUnable), held, Pending, EndAttempt(MoveAndSetAside)),
        ("move", ended(Stopped), held, Pending, EndAttempt(Move)),
        ("move", ended(StoppedAgain), held, Pending, EndAttempt(MoveAfterPause)),
        ("move", ended(Refused), &[Assigned], Pending, EndAttempt(MoveAfterPause)),
        ("retry", ended(Crashed(retries(1, 0))), held, Pending, retry(2, 6, 200)),
        ("retry", ended(Crashed(retries(2, 60))), held, Pending, retry(1, 6, 100)),
        ("retry", ended(TimedOut(retries(1, 60))), held, Pending, retry(2, 6, 200)),
        ("retry", ended(ServiceExited(retries(2, 59))), &[Online], Pending, retry(3, 5, 400)),
        ("out of retries", ended(Crashed(retries(2, 59))), held, Failed, fail),
        ("out of retries", ended(TimedOut(retries(2, 60))), held, Failed, fail),
        ("interrupted", ended(Interrupted(Failures { recent: 2, total: 5 })), held, Failed, fail),
        ("ended while canceling", canceling(Succeeded), &[Online], Canceled, EndAttempt(Done)),
        ("ended while canceling", canceling(Crashed(retries(2, 0))), held, Canceled, EndAttempt(Done)),
        ("ended while canceling", canceling(ExecutorLost), held, Canceled, EndAttempt(Done)),
        ("ended while canceling", canceling(ExecutorUnable), held, Canceled, EndAttempt(DoneAndSetAside)),
        ("abandoned", Abandoned, &[Pending], Canceled, Dequeue),
        ("abandoned", Abandoned, held, Canceled, AbandonAttempt),
        ("job retried", Retried, &[Failed, Canceled], Pending, Requeue),
    ]);
}

#[test]
fn an_executor_follows_its_table_and_diagram() {
    use Liveness::*;
    use executor::{Effect::*, Event::*};

    let registered = &[Live, Absent, Removing, AbsentRemoving];
    let removed = &[Removing, AbsentRemoving];
    let task = TaskKey { job: JobId::parse("web").unwrap(), number: 0 };
    let survivor = || Expiry { surviving: vec![task.clone()], ..Expiry::default() };
    let restarted = Expiry { has_restarted: true, ..survivor() };
    let holdover = || Expiry { has_holdovers: true, ..Expiry::default() };
    let drained = Expiry { is_drained: true, ..survivor() };

    let machine = Machine {
        source: include_str!("executor.rs"),
        initial: Liveness::of(Some(&pb::Executor::default()), false),
        states: &[Live, Absent, Removing, AbsentRemoving, Gone],
        transition: executor::transition,
        is_possible: executor::is_possible,
        ignore: Ignore,
        delete: None,
    };
    machine.check(&[
        ("expired", LeaseExpired(Expiry::default()), registered, Gone, FailOver(Ending::ExecutorLost)),
        ("expired", LeaseExpired(restarted), registered, Gone, FailOver(Ending::ExecutorLost)),
        ("expired", LeaseExpired(drained), registered, Gone, FailOver(Ending::ExecutorLost)),
        ("left", Left, registered, Gone, FailOver(Ending::ExecutorLeft)),
        ("disconnected", LeaseExpired(survivor()), &[Live, Absent], Absent, RecordAbsence(survivor())),
        ("disconnected", LeaseExpired(holdover()), &[Live, Absent], Absent, RecordAbsence(holdover())),
        ("disconnected", LeaseExpired(survivor()), removed, AbsentRemoving, RecordAbsence(survivor())),
        ("disconnected", LeaseExpired(holdover()), removed, AbsentRemoving, RecordAbsence(holdover())),
        ("heartbeat", Heartbeat, &[Absent], Live, EndAbsence),
        ("heartbeat", Heartbeat, &[AbsentRemoving], Removing, EndAbsence),
        ("downgrade", LevelForgotten, &[Absent], Live, EndAbsence),
        ("downgrade", LevelForgotten, &[AbsentRemoving], Removing, EndAbsence),
        ("removed", Removed, &[Live], Removing, RejectHeartbeats),
        ("removed", Removed, &[Absent], AbsentRemoving, RejectHeartbeats),
    ]);
}

#[test]
fn a_volume_follows_its_table_and_diagram() {
    use VolumeState::{Abandoned, Attached, Deleting};
    use volume::{Effect::*, Event::*};

    let kept = &[Attached, Abandoned];
    let machine = Machine {
        source: include_str!("volume.rs"),
        initial: volume::INITIAL,
        states: &[Attached, Abandoned, Deleting],
        transition: volume::transition,
        is_possible: volume::is_possible,
        ignore: Ignore,
        delete: Some(Delete),
    };
    machine.check(&[
        ("task placed", TaskPlaced, kept, Attached, Update),
        ("task left", TaskLeft, kept, Abandoned, Update),
        ("deletion requested", DeletionRequested, &[Attached, Abandoned, Deleting], Deleting, OrderDeletion),
        ("data deleted", DataDeleted, &[Deleting], Deleting, Delete),
        ("forgotten", Forgotten, &[Attached], Attached, Delete),
        ("forgotten", Forgotten, &[Abandoned], Abandoned, Delete),
        ("forgotten", Forgotten, &[Deleting], Deleting, Delete),
    ]);
}
