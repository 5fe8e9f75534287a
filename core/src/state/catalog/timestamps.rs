//! The bound of the timestamps that leaders have given to clients. Leaders give them out from memory: see
//! [`lead::timestamps`](crate::lead::timestamps).

use super::{Tables, Txn};
use crate::{
    level::{STEADY_TIMESTAMPS_LEVEL, TIMESTAMPS_LEVEL, V2_LEVEL},
    limits::{TIMESTAMP_WINDOW_LEAST_MS, TIMESTAMP_WINDOW_MS},
    state::records::{Record, Stamp, Stored},
    types::Timestamp,
};
use quorate_proto::{message, v1 as pb, v2};

/// The bound, and how far it is ahead of the clock.
pub(crate) type TimestampBound = Stored<pb::TimestampBound, v2::TimestampBoundTail>;

impl Record for TimestampBound {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.timestamps = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.timestamps)
    }

    fn written_in(self, _: &Tables, (): &(), stamp: &Stamp<'_>) -> Self {
        if stamp.level < V2_LEVEL { self.released.into() } else { self }
    }
}

/// Raises the bound above a timestamp that an entry has used, so that the next leader begins above it.
pub(crate) fn cover(txn: &mut Txn<'_>, used: Timestamp) {
    if used < Timestamp::at_ms(txn.tables().timestamps.until_ms) {
        return;
    }

    // Each leader begins at the bound. With a whole window above that, each change of leader would push the timestamps ahead.
    let whole = used.unix_ms().saturating_add(TIMESTAMP_WINDOW_MS);
    let margin_ms = if txn.level() >= STEADY_TIMESTAMPS_LEVEL { 1 } else { TIMESTAMP_WINDOW_LEAST_MS };
    let least = used.unix_ms().saturating_add(margin_ms);
    let by_clock = txn.wall_ms.saturating_add(TIMESTAMP_WINDOW_MS).clamp(least, whole);
    raise(txn, if txn.level() >= V2_LEVEL { by_clock } else { whole });
}

/// Raises the bound; it never goes back.
pub(crate) fn raise(txn: &mut Txn<'_>, until_ms: u64) {
    // The level may have been lowered since the leader proposed the entry.
    if txn.level() >= TIMESTAMPS_LEVEL && until_ms > txn.tables().timestamps.until_ms {
        let ahead_ms = until_ms.saturating_sub(txn.wall_ms);
        let ahead_ms = if ahead_ms > TIMESTAMP_WINDOW_MS { ahead_ms } else { 0 };

        let facts = message!(v2::TimestampBoundTail { ahead_ms: ahead_ms });
        txn.put(&(), TimestampBound { released: pb::TimestampBound { until_ms }, facts });
    }
}

/// Notes in a restore that the old cluster may have given out timestamps above the bound.
pub(crate) fn restore(txn: &mut Txn<'_>) {
    if txn.level() >= V2_LEVEL && txn.tables().timestamps.until_ms > 0 {
        txn.edit(&(), |bound: &mut TimestampBound| bound.facts.restored = true);
    }
}

/// Removes the record's tail, before a downgrade to a level whose programs do not know it.
pub(crate) fn forget_tail(txn: &mut Txn<'_>) {
    txn.edit(&(), |bound: &mut TimestampBound| *bound = bound.released.into());
}

/// Deletes the record, before a downgrade to a level whose programs do not know it.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    if txn.tables().timestamps.until_ms > 0 {
        txn.delete::<TimestampBound>(&());
    }
}

impl Tables {
    /// How far the timestamps may be ahead of the clock, as far as the state knows, in milliseconds.
    pub(crate) fn timestamps_ahead_ms(&self) -> u64 {
        self.timestamps.facts.ahead_ms.max(TIMESTAMP_WINDOW_MS)
    }

    /// In a restored cluster that has given out no timestamp yet: above all that the old cluster can have reached by this time of the
    /// clock. Timestamps that are ahead of the clock go on more slowly than it, so they were never further ahead than the state says.
    pub(crate) fn timestamps_of_old_cluster(&self, wall_ms: u64) -> Option<Timestamp> {
        let reached = Timestamp::at_ms(wall_ms.saturating_add(self.timestamps_ahead_ms()));
        self.timestamps.facts.restored.then_some(reached)
    }
}
