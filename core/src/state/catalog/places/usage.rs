//! The sums over the replicas of a query node, and what the node needs from the reconciler.

use crate::{limits::LOAD_QUEUE, state::records::Delta, types::ParticipantId};
use quorate_proto::v2::{
    self,
    CopyState::{self, Away, Failed, Leaving, Loaded, Loading, Overdue, Queued, Releasing},
};

/// Whether a copy counts towards the replicas of its segment.
pub(super) fn stays(copy: &v2::Copy) -> bool {
    matches!(copy.state(), Queued | Loading | Loaded)
}

/// Whether readers are sent to a copy.
pub(super) fn serves(copy: &v2::Copy) -> bool {
    matches!(copy.state(), Loaded | Leaving)
}

/// A replica, with what the other replicas of its segment make of it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Replica {
    pub(super) node: ParticipantId,
    pub(super) state: CopyState,
    bytes: u64,
    pub(super) due_ms: u64,
    /// The segment would be as well served without it, though less redundantly.
    pub(super) is_spare: bool,
    /// It waits for its node's load queue, and no node serves or loads the segment.
    pub(super) is_urgent: bool,
    /// No other node serves the segment.
    is_last: bool,
}

impl Replica {
    pub(super) fn of(place: Option<&v2::Place>, node: u64) -> Option<Self> {
        let place = place?;
        let copy = place.copies.iter().find(|copy| copy.node == node)?;
        let others = || place.copies.iter().filter(|other| other.node != node);

        let state = copy.state();
        let is_served = others().any(serves);
        Some(Self {
            node: ParticipantId(node),
            state,
            bytes: if matches!(state, Failed | Away) { 0 } else { place.memory_bytes },
            due_ms: copy.due_ms,
            is_spare: match state {
                Loaded | Leaving => others().any(|other| other.state() == Loaded),
                Queued | Loading | Overdue => others().any(stays),
                _ => false,
            },
            is_urgent: state == Queued && !is_served && others().all(|other| other.state() != Loading),
            is_last: serves(copy) && !is_served,
        })
    }
}

/// What a query node needs from the reconciler, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Duty {
    /// It has stopped, and its replicas do not show that yet.
    Clear,
    /// Its replicas exceed its memory, and it has one that it can give up.
    Shed,
    /// Its stall timer must be started or stopped.
    Watch,
    /// Its load queue has a free slot.
    Feed,
    /// It is drained, and has a replica that is meant to stay.
    Evacuate,
    /// It is suspect, and gets one load at a time when no other node will take the replica.
    Probe,
}

/// What the replicas on one query node take.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// The bytes of all of them, which must fit into its memory.
    pub(super) bytes: u64,
    /// The bytes of those that are to stay, by which nodes are compared.
    pub(super) staying_bytes: u64,
    /// The bytes of those that it has not been told to release.
    pub(super) kept_bytes: u64,
    pub(super) spare_bytes: u64,

    pub(super) copies: u64,
    pub(super) queued: u64,
    pub(super) loading: u64,
    pub(super) overdue: u64,
    pub(super) failed: u64,
    pub(super) serving: u64,
    pub(super) leaving: u64,
    away: u64,
    spare: u64,
    urgent: u64,
    pub(super) last: u64,
}

impl Usage {
    pub(super) fn count(&mut self, replica: &Replica, delta: Delta) {
        let &Replica { state, bytes, .. } = replica;
        let sums = [
            (&mut self.bytes, true, bytes),
            (&mut self.staying_bytes, matches!(state, Queued | Loading | Loaded), bytes),
            (&mut self.kept_bytes, state != Releasing, bytes),
            (&mut self.spare_bytes, replica.is_spare, bytes),
            (&mut self.copies, true, 1),
            (&mut self.queued, state == Queued, 1),
            (&mut self.loading, state == Loading, 1),
            (&mut self.overdue, state == Overdue, 1),
            (&mut self.failed, state == Failed, 1),
            (&mut self.serving, matches!(state, Loaded | Leaving), 1),
            (&mut self.leaving, state == Leaving, 1),
            (&mut self.away, state == Away, 1),
            (&mut self.spare, replica.is_spare, 1),
            (&mut self.urgent, replica.is_urgent, 1),
            (&mut self.last, replica.is_last, 1),
        ];
        for (sum, counts, amount) in sums {
            *sum = delta.applied_to(*sum, if counts { amount } else { 0 });
        }
    }

    /// How many replicas wait for the node, and are not overdue.
    pub(super) const fn pending(&self) -> u64 {
        self.queued + self.loading
    }

    pub(super) fn duty(&self, node: &v2::QueryNode) -> Option<Duty> {
        if node.gone {
            return (node.away_until_ms == 0 || self.copies > self.away).then_some(Duty::Clear);
        }

        let unloaded = self.pending() + self.overdue;
        if self.kept_bytes > node.memory_bytes && unloaded + self.spare > 0 {
            return Some(Duty::Shed);
        }
        if (self.pending() > 0) != (node.stalls_at_ms != 0) {
            return Some(Duty::Watch);
        }
        if node.draining {
            return (unloaded > 0 || self.serving > self.leaving).then_some(Duty::Evacuate);
        }

        // The node may need the memory of replicas that it has yet to release.
        if self.queued == 0 || self.bytes > node.memory_bytes {
            return None;
        }
        if node.suspect_until_ms != 0 {
            return (self.loading == 0).then_some(Duty::Probe);
        }
        let slots = if self.urgent > 0 { LOAD_QUEUE } else { LOAD_QUEUE / 2 };
        (self.loading < slots).then_some(Duty::Feed)
    }
}

/// The earliest of a node's own timers.
pub(super) fn next_timer(node: &v2::QueryNode) -> Option<u64> {
    let timers = if node.gone { [node.away_until_ms, 0] } else { [node.stalls_at_ms, node.suspect_until_ms] };
    timers.into_iter().filter(|time| *time != 0).min()
}

/// The share of a node's memory that so many bytes take, in billionths.
pub(super) fn fill(bytes: u64, node: &v2::QueryNode) -> u64 {
    u64::try_from(u128::from(bytes) * 1_000_000_000 / u128::from(node.memory_bytes.max(1)))
        .unwrap_or(u64::MAX)
}
