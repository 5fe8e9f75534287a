//! The state machine of an executor's registration: liveness and failover.
//!
//! # What happens when an executor dies
//!
//! The masters cannot tell a dead executor from a partitioned one, so a lease ensures that its tasks stop
//! before their replacements start. With the default settings:
//!
//! 1. The executor's heartbeats stop renewing its 5 s lease.
//! 2. Each attempt's supervisor process, its *guard*, kills the attempt when the executor's process dies or
//!    the lease runs out.
//! 3. The leader waits for the lease plus a 2 s grace period, and then commits the expiry (`lead/lease.rs`).
//! 4. Every master passes [`Event::LeaseExpired`] to [`transition`]. The executor is now `Gone`, and each of
//!    its attempts ends with [`Ending::ExecutorLost`].
//! 5. `task.rs` returns each task to `Pending` without counting a failure, unless its job is being canceled.
//!    Placement then assigns the task to another executor, with a higher epoch.
//!
//! A job can opt out with `disconnect`, which lets its tasks run on without a lease.
//! Masters cannot tell a dead executor from a partitioned one, so in both cases the executor becomes `Absent`
//! instead of `Gone`. Each such task gets its `ExecutorLost` only after the job's `replace_after`. Its attempt then
//! becomes a holdover (`lifecycle/holdovers.rs`), for which the executor stays `Absent` until the task serves again.
//!
//! An executor that returns after it is `Gone` still has its results and files: see `fleet/returns.rs`.
//!
//! `fleet/mod.rs` carries out the effects. Draining an executor or setting it aside affects where tasks are
//! placed, but not whether the executor is alive, so neither is a state here.

use super::task::Ending;
use crate::types::{ClusterTime, TaskKey};
use Liveness::{Absent, AbsentRemoving, Gone, Live, Removing};
use quorate_proto::v1 as pb;

/// The state of a registration.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Liveness {
    /// The executor holds a lease.
    Live,
    /// The lease has expired, but tasks with `disconnect` may still be running.
    Absent,
    /// An operator has removed the executor. Its heartbeats are rejected, so its lease will expire.
    Removing,
    /// Both `Absent` and `Removing`.
    AbsentRemoving,
    /// The registration is deleted. An executor that returns registers under a new id.
    Gone,
}

/// What can happen to a registration.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// The leader has accepted no heartbeat for the lease and the grace period.
    LeaseExpired(Expiry),
    /// The leader has logged a heartbeat, or a restarted executor takes the registration over. Ordinary lease renewals are not logged.
    Heartbeat,
    /// The executor has stopped its tasks, and says so by deregistering or in its next registration.
    Left,
    /// An operator's removal takes effect.
    Removed,
    /// The executor's feature level is being deleted, in a downgrade or together with its registration.
    LevelForgotten,
}

/// An executor's situation when its lease expires. In the default value, no task survives.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Expiry {
    /// The online tasks with `disconnect` whose `replace_after` has not passed. A task that is being stopped,
    /// or whose job is being canceled, never survives.
    pub(crate) surviving: Vec<TaskKey>,
    /// The executor's other tasks.
    pub(crate) lost: Vec<TaskKey>,
    /// The executor may run a task that has no serving replacement, although that attempt does not survive.
    pub(crate) has_holdovers: bool,
    /// The time of the first expiry since the last heartbeat.
    pub(crate) since: ClusterTime,
    /// The same machine has a newer registration.
    pub(crate) has_restarted: bool,
    /// An operator has asked for the executor's tasks to be moved away, and none of them may stay as a holdover.
    pub(crate) is_drained: bool,
}

/// What the caller must do. The state is spread over several records, so the effect also stores it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    /// Write nothing.
    Ignore,
    /// End all of the executor's attempts in this way, free its reservations, and delete its records.
    FailOver(Ending),
    /// End only the `lost` attempts, place nothing more on the executor, and restart its lease.
    RecordAbsence(Expiry),
    /// Let the executor take tasks again, and reconcile the jobs whose tasks have survived on it.
    EndAbsence,
    /// Mark the executor's record, so that the leader no longer renews the lease.
    RejectHeartbeats,
}

/// Decides a registration's next state, and what the caller must do.
pub(crate) fn transition(state: Liveness, event: Event) -> (Liveness, Effect) {
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to an executor that is {state:?}");

    match (state, event) {
        // The lease restarts, so this decision is repeated until the executor returns or no task survives.
        (Live | Absent, Event::LeaseExpired(expiry)) if expiry.is_worth_waiting() => {
            (Absent, Effect::RecordAbsence(expiry))
        }
        (Removing | AbsentRemoving, Event::LeaseExpired(expiry)) if expiry.is_worth_waiting() => {
            (AbsentRemoving, Effect::RecordAbsence(expiry))
        }
        (Live | Absent | Removing | AbsentRemoving, Event::LeaseExpired(_)) => {
            (Gone, Effect::FailOver(Ending::ExecutorLost))
        }
        // The tasks are known to have stopped, so their replacements need not wait for the lease.
        (Live | Absent | Removing | AbsentRemoving, Event::Left) => {
            (Gone, Effect::FailOver(Ending::ExecutorLeft))
        }

        (Absent, Event::Heartbeat | Event::LevelForgotten) => (Live, Effect::EndAbsence),
        // The leader may have accepted the heartbeat before the removal was applied.
        (AbsentRemoving, Event::Heartbeat | Event::LevelForgotten) => (Removing, Effect::EndAbsence),

        // The registration stays, because only the lease's expiry proves that its processes have stopped.
        (Live, Event::Removed) => (Removing, Effect::RejectHeartbeats),
        (Absent, Event::Removed) => (AbsentRemoving, Effect::RejectHeartbeats),

        (Live | Removing, Event::Heartbeat | Event::LevelForgotten)
        | (Removing | AbsentRemoving, Event::Removed)
        | (Gone, _) => (state, Effect::Ignore),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: Liveness, event: &Event) -> bool {
    match event {
        // A request that names an unknown executor is rejected before it becomes an event.
        Event::Heartbeat | Event::Left | Event::Removed => state != Gone,
        Event::LeaseExpired(_) | Event::LevelForgotten => true,
    }
}

impl Expiry {
    /// A restarted executor has lost its processes, and a drain is an operator's order not to wait.
    fn is_worth_waiting(&self) -> bool {
        (!self.surviving.is_empty() || self.has_holdovers) && !self.has_restarted && !self.is_drained
    }
}

impl Liveness {
    /// Derives the state from the executor's record, and from whether an absence is recorded for it.
    pub(crate) fn of(executor: Option<&pb::Executor>, is_absent: bool) -> Self {
        match (executor.map(|executor| executor.removing), is_absent) {
            (Some(false), false) => Live,
            (Some(false), true) => Absent,
            (Some(true), false) => Removing,
            (Some(true), true) => AbsentRemoving,
            (None, _) => Gone,
        }
    }
}
