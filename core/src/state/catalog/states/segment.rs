//! The state machine of a segment.
//!
//! Proxies reserve rows in a `Growing` segment. A `Sealed` segment accepts no new reservations, but rows may
//! still arrive for existing ones. When those have expired, the segment is `Flushing` until its writer has
//! stored it. A `Flushed` segment can be assigned to query nodes: see `replica.rs`.
//!
//! `catalog/report.rs` raises most of the events and carries out their effects.

use pb::SegmentState::{self, Dropped, Flushed, Flushing, Growing, Sealed, Unspecified};
use quorate_proto::v1 as pb;

/// What can happen to a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The writer's report shows that the segment is full, old or idle.
    SealDue,
    /// A user has asked for the segment to be sealed.
    SealRequested,
    /// A query node reports that the segment uses more memory than expected.
    MemoryExceeded,
    /// The cluster was restored from a backup.
    Restored,
    /// The writer has read past the expiry of every reservation.
    ReservationsExpired,
    /// The writer has all known rows, and has not stored them.
    WriterCaughtUp,
    /// The writer has stored the segment.
    Stored { rows: u64 },
    /// The segment's collection or partition was dropped.
    ParentDropped,
}

/// What the caller must do after a transition.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Effect {
    /// The event changes nothing.
    Ignore,
    /// Only the state changes.
    Update,
    /// Record when the segment stopped receiving rows, and delete its outdated statistics.
    Close,
    /// Tell the writer to store the segment.
    RequestFlush,
    /// Record the file's location, and assign replicas if the collection is loaded.
    Publish,
    /// Delete the segment's record.
    Delete,
}

/// Decides a segment's next state, and what the caller must do.
pub(super) fn transition(state: SegmentState, event: Event) -> (SegmentState, Effect) {
    use Event::{
        MemoryExceeded, ParentDropped, ReservationsExpired, Restored, SealDue, SealRequested, Stored,
        WriterCaughtUp,
    };
    debug_assert!(is_possible(state, &event), "{event:?} cannot happen to a segment that is {state:?}");

    match (state, event) {
        (Growing, SealDue | SealRequested | MemoryExceeded) => (Sealed, Effect::Update),
        // The original cluster may have granted more reservations since the backup.
        (Growing, Restored) => (Sealed, Effect::Update),
        (Sealed, ReservationsExpired) => (Flushing, Effect::Close),

        // Every response repeats the request, because a response can be lost and the writer can change.
        (Flushing, WriterCaughtUp) => (Flushing, Effect::RequestFlush),
        (Flushing, Stored { rows: 0 }) => (Flushing, Effect::Delete),
        (Flushing, Stored { .. }) => (Flushed, Effect::Publish),

        // Only listings show this state. A drop does not rewrite the segments, which are deleted later.
        (_, ParentDropped) => (Dropped, Effect::Update),

        // More rows may arrive, so a file that the writer has stored this early does not count.
        (Growing | Sealed, WriterCaughtUp | Stored { .. }) => (state, Effect::Ignore),
        (Unspecified | Flushed | Dropped, WriterCaughtUp | Stored { .. })
        | (Unspecified | Growing | Flushing | Flushed | Dropped, ReservationsExpired)
        | (
            Unspecified | Sealed | Flushing | Flushed | Dropped,
            SealDue | SealRequested | MemoryExceeded | Restored,
        ) => (state, Effect::Ignore),
    }
}

/// The precondition of [`transition`].
pub(super) fn is_possible(state: SegmentState, event: &Event) -> bool {
    match event {
        Event::SealRequested | Event::Restored => state == Growing,
        // A writer's report is applied only to unflushed segments.
        Event::SealDue | Event::ReservationsExpired | Event::WriterCaughtUp | Event::Stored { .. } => {
            state != Flushed
        }
        Event::MemoryExceeded | Event::ParentDropped => true,
    }
}

/// An otherwise empty record in the initial state.
pub(crate) fn initial() -> pb::Segment {
    pb::Segment { state: Growing.into(), ..Default::default() }
}

/// The same for a segment whose file exists already.
pub(crate) fn registered() -> pb::Segment {
    pb::Segment { state: Flushed.into(), ..Default::default() }
}

/// Whether an event has any effect. If not, the caller need not copy the record.
pub(crate) fn accepts(segment: &pb::Segment, event: Event) -> bool {
    transition(segment.state(), event).1 != Effect::Ignore
}

/// Moves a segment to its next state.
#[must_use]
pub(crate) fn apply(segment: &mut pb::Segment, event: Event) -> Effect {
    let (next, effect) = transition(segment.state(), event);
    if effect != Effect::Ignore {
        segment.set_state(next);
    }
    effect
}

/// Like [`apply`], for an event that changes only the state.
pub(crate) fn update(segment: &mut pb::Segment, event: Event) {
    let effect = apply(segment, event);
    debug_assert_eq!(effect, Effect::Update, "the caller must carry out the effect of {event:?}");
}
