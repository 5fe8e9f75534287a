//! The state machine of a volume: whether its task waits for it, and whether its data is being deleted.
//!
//! Only a user's request leads to the deletion of data. `lifecycle/volumes.rs` raises the events and carries out the
//! effects.

use quorate_proto::v2::{
    self,
    VolumeState::{self, Abandoned, Attached, Deleting},
};

/// The first state of a volume.
pub(crate) const INITIAL: VolumeState = Attached;

/// What can happen to a volume.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The volume's task is placed on its machine.
    TaskPlaced,
    /// The task has stopped waiting for the volume, or has volumes on another machine.
    TaskLeft,
    /// A user asks for the deletion of the data.
    DeletionRequested,
    /// The executor has deleted the data.
    DataDeleted,
    /// A user says that the machine is gone for good, or a restore has made an order to delete unsafe.
    Forgotten,
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The event changes nothing.
    Ignore,
    /// Store the record. Its task no longer waits for it.
    Update,
    /// Order the executor to delete the data.
    OrderDeletion,
    /// Delete the record.
    Delete,
}

/// Decides a volume's next state, and what the caller must do.
pub(super) fn transition(state: VolumeState, event: Event) -> (VolumeState, Effect) {
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a volume that is {state:?}");

    match (state, event) {
        // Some of the data may be gone already, so a deletion is never withdrawn.
        (Deleting, Event::TaskPlaced | Event::TaskLeft) => (state, Effect::Ignore),
        (_, Event::TaskPlaced) => (Attached, Effect::Update),
        (_, Event::TaskLeft) => (Abandoned, Effect::Update),

        // A repeated request makes the executor try again after a failure.
        (_, Event::DeletionRequested) => (Deleting, Effect::OrderDeletion),
        (_, Event::DataDeleted | Event::Forgotten) => (state, Effect::Delete),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: VolumeState, event: &Event) -> bool {
    !matches!(event, Event::DataDeleted) || state == Deleting
}

/// Moves a volume to its next state.
#[must_use]
pub(crate) fn apply(volume: &mut v2::Volume, event: Event) -> Effect {
    let (next, effect) = transition(volume.state(), event);
    volume.set_state(next);
    effect
}

/// Gives a new record its first state.
pub(crate) fn begin(volume: &mut v2::Volume) {
    volume.set_state(INITIAL);
}
