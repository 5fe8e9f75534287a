//! The state machine of a route: whether readers are sent to the replicas of a flushed segment.
//!
//! Readers must find each row exactly once. A segment therefore enters the routes in the same log entry in
//! which its *predecessors* leave them. These are its writer's copy, or the segments that it replaces.
//!
//! | State | In the catalog | In the routes |
//! |---|---|---|
//! | `Standby` | yes | no |
//! | `Routed` | yes | yes |
//! | `Replaced` | no | yes |
//! | `Ended` | no | no |
//!
//! `catalog/places/` raises the events and carries out the effects. The state is the `stage` of a `Place`.

use quorate_proto::v2::{
    self,
    PlaceStage::{self, Ended, Replaced, Routed, Standby},
};

/// What can happen to a route.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// A query node serves the segment, or there is no load to wait for.
    Ready,
    /// A compaction has replaced the segment.
    Compacted,
    /// The segment is deleted, or its successor has taken over.
    Retired,
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The event changes nothing.
    Ignore,
    /// Only the state changes.
    Update,
    /// Take the segment's predecessors out of the routes.
    TakeOver,
}

/// Decides a route's next state, and what the caller must do.
pub(super) fn transition(state: PlaceStage, event: Event) -> (PlaceStage, Effect) {
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a route that is {state:?}");

    match (state, event) {
        (Standby, Event::Ready) => (Routed, Effect::TakeOver),
        // Callers raise this event whenever they save a segment that is ready.
        (_, Event::Ready) => (state, Effect::Ignore),
        // A malformed log entry can name a segment twice.
        (Replaced, Event::Compacted) | (Ended, Event::Retired) => (state, Effect::Ignore),

        // Readers keep using the segment until its successor is loaded.
        (_, Event::Compacted) => (Replaced, Effect::Update),

        // The predecessors hold the same rows, so they would otherwise serve deleted data forever.
        (Standby, Event::Retired) => (Ended, Effect::TakeOver),
        // `PlaceStage` is non-exhaustive, so the remaining states cannot be listed.
        (_, Event::Retired) => (Ended, Effect::Update),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: PlaceStage, event: &Event) -> bool {
    match event {
        // A segment on standby has never served, so a compaction of it is rejected or retires it.
        Event::Compacted => matches!(state, Routed | Replaced),
        Event::Ready | Event::Retired => true,
    }
}

/// The first state of a route.
pub(crate) const fn initial(has_predecessors: bool) -> PlaceStage {
    if has_predecessors { Standby } else { Routed }
}

/// Moves a segment's route to its next state.
#[must_use]
pub(crate) fn apply(place: &mut v2::Place, event: Event) -> Effect {
    let (next, effect) = transition(place.stage(), event);
    if effect != Effect::Ignore {
        place.set_stage(next);
    }
    effect
}
