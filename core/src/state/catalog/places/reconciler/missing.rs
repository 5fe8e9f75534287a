//! Finds nodes for the segments that lack replicas. The smallest segments of a collection come first, so a pass can skip
//! the rest of a collection when one fits nowhere.

use super::{
    super::{
        super::{Txn, states::replica::Event},
        copies::{add_copy, handle_on},
        table::{Lacking, staying},
    },
    Position, Step,
    deadlines::is_troubled,
    fleet::{Node, Pool},
};
use crate::{
    mark::{self, CodePath},
    types::{CollectionId, SegmentId},
};
use quorate_proto::v2::{self, CopyState};

fn next_lacking(
    txn: &Txn<'_>,
    [replicas, collection, bytes, segment]: [u64; 4],
) -> Option<(Lacking, v2::Place)> {
    let table = &txn.tables().places;
    let key =
        *table.lacking.get_next(&(replicas as u32, CollectionId(collection), bytes, SegmentId(segment)))?;
    Some((key, table.place(key.3)?.clone()))
}

fn after_segment((replicas, collection, bytes, segment): Lacking) -> Position {
    Some(vec![replicas.into(), collection.0, bytes, segment.next().0])
}

fn after_collection((replicas, collection, ..): Lacking) -> Position {
    Some(vec![replicas.into(), collection.next().0])
}

impl Step {
    /// Gives the next segment that has no replica one, if necessary at the cost of other segments' spare replicas.
    pub(super) fn place_unserved(&mut self, txn: &mut Txn<'_>, position: [u64; 4]) -> Position {
        let (key, mut place) = next_lacking(txn, position).filter(|(key, _)| key.0 == 0)?;
        let Some(pool) = self.fleet.pool(txn.tables(), place.collection) else {
            return after_collection(key);
        };

        // A scan may be about to free memory, and ends with another pass.
        let may_preempt = txn.tables().places.scanning.is_empty() && !is_troubled(&place);
        if self.add_replica(txn, &pool, &mut place) || (may_preempt && self.preempt(txn, &pool, &mut place)) {
            self.store_in_pass(txn, place);
            return after_segment(key);
        }

        let may_take_others = !place.copies.is_empty() || self.may_reinstate(&pool);
        self.after_miss(txn, key, may_take_others)
    }

    /// Gives the next segment that has too few replicas one more. Those with the fewest come first.
    pub(super) fn place_missing(&mut self, txn: &mut Txn<'_>, mut position: [u64; 4]) -> Position {
        position[0] = position[0].max(1);
        let (key, mut place) = next_lacking(txn, position)?;
        let Some(pool) = self.fleet.pool(txn.tables(), place.collection) else {
            return after_collection(key);
        };

        if self.add_replica(txn, &pool, &mut place) {
            self.store_in_pass(txn, place);
            return after_segment(key);
        }

        // The nodes with free memory may hold this segment already, and still take others.
        let may_take_others = pool.members.len() > staying(&place) as usize
            && (self.fleet.members(&pool).any(|node| node.fits(place.memory_bytes))
                || self.may_reinstate(&pool));
        self.after_miss(txn, key, may_take_others)
    }

    fn after_miss(&mut self, txn: &mut Txn<'_>, key: Lacking, may_take_others: bool) -> Position {
        let next = txn.tables().places.lacking.get_next(&(key.0, key.1, key.2, key.3.next()));
        if may_take_others && next.is_some_and(|next| (next.0, next.1) == (key.0, key.1)) {
            return after_segment(key);
        }

        self.renew_tenant_of(txn, key.1);
        after_collection(key)
    }

    /// Whether a segment may get a replica that needs no further memory.
    fn may_reinstate(&mut self, pool: &Pool) -> bool {
        self.fleet.members(pool).any(|node| node.usage.leaving > 0)
    }

    fn add_replica(&mut self, txn: &Txn<'_>, pool: &Pool, place: &mut v2::Place) -> bool {
        // A replica whose replacement has failed, or whose node is no longer drained, is cheaper than a new one.
        let leaving = place.copies.iter().filter(|copy| copy.state() == CopyState::Leaving);
        let mut holders = leaving.map(|copy| *self.fleet.node(copy.node));
        if let Some(node) =
            holders.find(|it| it.is_open() && it.fits(0) && self.fleet.allows(pool, it.id().0))
        {
            mark::reach(CodePath::ReplicaReinstated);
            handle_on(place, node.id(), Event::Reinstated);
            return true;
        }

        let bytes = place.memory_bytes;
        let choice =
            if is_troubled(place) { None } else { self.fleet.choose(pool, place, 0, |it| it.fits(bytes)) };
        mark::reach_if(choice.is_none(), CodePath::ReplicaUnplaced);
        choice.map(|choice| add_copy(txn, place, choice.node.id())).is_some()
    }

    /// Assigns a replica to a node on which it fits only without spare ones. The node then sheds those.
    fn preempt(&mut self, txn: &Txn<'_>, pool: &Pool, place: &mut v2::Place) -> bool {
        let bytes = place.memory_bytes;
        let would_fit = |node: &Node| {
            let needed = node.usage.kept_bytes.wrapping_sub(node.usage.spare_bytes).saturating_add(bytes);
            needed <= node.record.memory_bytes
        };

        let choice = self.fleet.choose(pool, place, 0, would_fit);
        mark::reach_if(choice.is_some(), CodePath::ReplicaPreempts);
        choice.map(|choice| add_copy(txn, place, choice.node.id())).is_some()
    }
}
