//! Ids for clients, in blocks that are given once.

use super::{Tables, Txn};
use crate::{
    level::{RESTORED_IDS_LEVEL, TIMESTAMPS_LEVEL},
    limits::{INHERITED_CLIENT_IDS, INHERITED_INDEXES},
    refuse::exhausted,
    state::{feature::Outcome, records::Record},
};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

/// All ids are below this, so that they are positive as signed numbers too.
const END: u64 = 1 << 63;

impl Record for pb::IdBound {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.ids = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.ids)
    }
}

/// Gives out the next ids.
pub(crate) fn allocate(txn: &mut Txn<'_>, count: u32) -> Outcome {
    // A restore of a state from before the level of ids had no record in which to skip them. It did skip log indexes.
    let restores = if txn.level() >= RESTORED_IDS_LEVEL { txn.index.0 / INHERITED_INDEXES } else { 0 };
    let first = txn.tables().ids.next.max(restores.saturating_mul(INHERITED_CLIENT_IDS)).max(1);
    let next = first.checked_add(u64::from(count)).filter(|next| *next <= END);
    let next =
        next.ok_or_else(|| exhausted(format!("{first} is the next id: fewer than {count} are left")))?;

    txn.put(&(), pb::IdBound { next });
    Ok(Body::AllocateIds(pb::AllocateIdsReply { first, count }))
}

/// In a restore, skips all ids that the old cluster may have given out since this state.
pub(crate) fn skip(txn: &mut Txn<'_>) {
    if txn.level() >= TIMESTAMPS_LEVEL {
        let next = txn.tables().ids.next;
        txn.put(&(), pb::IdBound { next: next.saturating_add(INHERITED_CLIENT_IDS).min(END) });
    }
}

/// Deletes the record, before a downgrade to a level whose programs do not know it.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    if txn.tables().ids.next > 0 {
        txn.delete::<pb::IdBound>(&());
    }
}
