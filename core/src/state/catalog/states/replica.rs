//! The state machine of a replica: the copy of one flushed segment on one query node.
//!
//! | State | Counts towards the wanted replicas | Serves reads | Its node is told to |
//! |---|---|---|---|
//! | `Queued` | yes | no | |
//! | `Loading` | yes | no | load it |
//! | `Overdue` | no | no | load it |
//! | `Failed` | no | no | |
//! | `Loaded` | yes | yes | |
//! | `Leaving` | no | yes | |
//! | `Releasing` | no | no | release it |
//! | `Away` | if the segment has another replica | no | |
//!
//! `catalog/places/` chooses the nodes, raises the events and carries out the effects. It derives the
//! readers' routes and the nodes' instructions from these states.

use crate::types::{Index, ParticipantId};
use quorate_proto::{message, v2};
use v2::CopyState::{self, Away, Failed, Leaving, Loaded, Loading, Overdue, Queued, Releasing};

/// What can happen to a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The node's load queue has a free slot.
    Admitted,
    /// The node reports that it has loaded the replica.
    LoadReported,
    /// The node reports that it cannot load the replica.
    FailureReported,
    /// The load has missed its deadline, or its node has stalled.
    DeadlineMissed,
    /// The replica must move, because of a drain, a rebalance or a change of its tenant's nodes.
    Evicted,
    /// The segment lacks a replica, and this one may stay on its node after all.
    Reinstated,
    /// The segment has enough replicas without this one.
    Surplus,
    /// The node reports that it has released the replica.
    ReleaseReported,
    /// The node has stopped, and its restart grace period begins.
    NodeAway,
    /// The node has joined again within that period.
    NodeReturned,
    /// The node has stopped, and is not expected back.
    NodeGone,
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The event changes nothing.
    Ignore,
    /// Only the state changes.
    Update,
    /// Delete the replica, so that it no longer counts against its node's memory.
    Delete,
}

/// Decides a replica's next state, and what the caller must do.
pub(super) fn transition(state: CopyState, event: Event) -> (CopyState, Effect) {
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a replica that is {state:?}");

    match (state, event) {
        (Queued, Event::Admitted) => (Loading, Effect::Update),
        (Loading | Overdue | Failed, Event::LoadReported) => (Loaded, Effect::Update),
        // The record stays for a while, so that the segment is given to another node.
        (Loading | Overdue, Event::FailureReported) => (Failed, Effect::Update),
        // The load may only be slow, so it is not canceled.
        (Loading, Event::DeadlineMissed) => (Overdue, Effect::Update),

        // The replica keeps serving until a loaded replacement makes it surplus.
        (Loaded, Event::Evicted) => (Leaving, Effect::Update),
        // No reader depends on the replica yet, but the node may have loaded it, and must confirm a release.
        (Loading | Overdue, Event::Evicted) => (Releasing, Effect::Update),
        // The node still has the data, so nothing is loaded again.
        (Leaving, Event::Reinstated) => (Loaded, Effect::Update),
        (Loading | Overdue | Loaded | Leaving, Event::Surplus) => (Releasing, Effect::Update),

        (Queued | Loading | Loaded | Away, Event::NodeAway) => (Away, Effect::Update),
        (Away, Event::NodeReturned) => (Queued, Effect::Update),

        // No node has these replicas in memory, so none has to confirm a release.
        (Queued | Away, Event::Evicted | Event::Surplus)
        | (Failed, Event::Surplus)
        | (Releasing, Event::ReleaseReported)
        | (_, Event::NodeAway | Event::NodeGone) => (state, Effect::Delete),

        // Reports can be late or repeated.
        (_, Event::LoadReported | Event::FailureReported | Event::ReleaseReported) => (state, Effect::Ignore),
        // `CopyState` is non-exhaustive, so the remaining states cannot be listed.
        (
            _,
            Event::Admitted
            | Event::DeadlineMissed
            | Event::Evicted
            | Event::Reinstated
            | Event::Surplus
            | Event::NodeReturned,
        ) => (state, Effect::Ignore),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: CopyState, event: &Event) -> bool {
    match event {
        // Callers repeat these events until a count is right, so none may be ignored.
        Event::Admitted => state == Queued,
        Event::DeadlineMissed => state == Loading,
        Event::Reinstated => state == Leaving,
        Event::Surplus => state != Releasing,
        Event::NodeReturned => state == Away,
        Event::LoadReported
        | Event::FailureReported
        | Event::Evicted
        | Event::ReleaseReported
        | Event::NodeAway
        | Event::NodeGone => true,
    }
}

/// A replica that the log entry at `index` assigns to a node.
pub(crate) fn initial(node: ParticipantId, index: Index) -> v2::Copy {
    message!(v2::Copy { node: node.0, state: Queued.into(), epoch: index.0 })
}

/// Whether an event has any effect. If not, the caller need not copy the record.
pub(crate) fn accepts(replica: &v2::Copy, event: Event) -> bool {
    transition(replica.state(), event).1 != Effect::Ignore
}

/// Moves a replica to its next state.
#[must_use]
pub(crate) fn apply(replica: &mut v2::Copy, event: Event) -> Effect {
    let (next, effect) = transition(replica.state(), event);
    if effect != Effect::Ignore {
        replica.set_state(next);
        replica.due_ms = 0;
    }
    effect
}
