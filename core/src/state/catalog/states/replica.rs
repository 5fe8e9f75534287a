//! The state machine of a replica: the copy of one flushed segment on one query node.
//!
//! | State | Counts towards the wanted replicas | Serves reads |
//! |---|---|---|
//! | `Loading` | yes | no |
//! | `Loaded` | yes | yes |
//! | `Leaving` | no | yes |
//! | `Releasing` | no | no |
//!
//! `catalog/places/` chooses the nodes, raises the events and carries out the effects. It derives the
//! readers' routes and the nodes' instructions from these states.

use crate::types::{Index, ParticipantId};
use quorate_proto::{message, v2};
use v2::CopyState::{self, Leaving, Loaded, Loading, Releasing};

/// What can happen to a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The node reports that it has loaded the replica.
    LoadReported,
    /// The replica must move, because of a drain, a rebalance or a change of its tenant's nodes.
    Evicted,
    /// The segment lacks a replica, and this one may stay on its node after all.
    Reinstated,
    /// The segment has enough replicas without this one.
    Surplus,
    /// The node reports that it has released the replica.
    ReleaseReported,
    /// The node has left, or its lease has expired.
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
        (Loading, Event::LoadReported) => (Loaded, Effect::Update),

        // The replica keeps serving until a loaded replacement makes it surplus.
        (Loaded, Event::Evicted) => (Leaving, Effect::Update),
        // No reader depends on the replica yet, but the node may have loaded it, and must confirm a release.
        (Loading, Event::Evicted) => (Releasing, Effect::Update),
        // The node still has the data, so nothing is loaded again.
        (Leaving, Event::Reinstated) => (Loaded, Effect::Update),
        (Loading | Loaded | Leaving, Event::Surplus) => (Releasing, Effect::Update),

        (Releasing, Event::ReleaseReported) | (_, Event::NodeGone) => (state, Effect::Delete),

        // Reports can be late or repeated.
        (_, Event::LoadReported | Event::ReleaseReported) => (state, Effect::Ignore),
        // `CopyState` is non-exhaustive, so the remaining states cannot be listed.
        (_, Event::Evicted | Event::Reinstated | Event::Surplus) => (state, Effect::Ignore),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: CopyState, event: &Event) -> bool {
    match event {
        // Callers repeat these two events until the replica count is right, so neither may be ignored.
        Event::Reinstated => state == Leaving,
        Event::Surplus => matches!(state, Loading | Loaded | Leaving),
        Event::LoadReported | Event::Evicted | Event::ReleaseReported | Event::NodeGone => true,
    }
}

/// A replica that the log entry at `index` assigns to a node.
pub(crate) fn initial(node: ParticipantId, index: Index) -> v2::Copy {
    message!(v2::Copy { node: node.0, state: Loading.into(), epoch: index.0 })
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
    }
    effect
}
