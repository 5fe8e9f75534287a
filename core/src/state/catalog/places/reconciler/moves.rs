//! Moves replicas to better nodes. A loaded replica keeps serving until its replacement is loaded.

use super::{
    super::{
        super::{Txn, states::replica::Event},
        copies::{add_copy, handle_on},
        table::is_lacking,
        usage::stays,
    },
    Position, Step,
    deadlines::is_troubled,
    fleet::{Fleet, Node, Pool},
};
use crate::{
    limits::{BALANCING_LOADS, IMBALANCE_PERCENT},
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId, SegmentId},
};
use core::cmp::Reverse;
use quorate_proto::v2::{
    self,
    CopyState::{self, Loaded, Loading, Queued},
};

/// So many of a node's oldest and newest segments are tried for one move. They are likely to be of different
/// collections, and of different sizes.
const CANDIDATES: usize = 8;

fn move_replica(txn: &Txn<'_>, place: &mut v2::Place, from: u64, to: ParticipantId) {
    handle_on(place, ParticipantId(from), Event::Evicted);
    add_copy(txn, place, to);
}

/// Whether a segment has exactly its replicas, and all are loaded.
fn is_settled(place: &v2::Place) -> bool {
    place.copies.len() == place.replicas as usize && place.copies.iter().all(|copy| copy.state() == Loaded)
}

/// Orders replicas by how much work is lost when they move.
fn progress(copy: &v2::Copy) -> usize {
    [Queued, Loading].iter().position(|state| *state == copy.state()).unwrap_or(2)
}

const fn is_uneven(most: u64, least: u64) -> bool {
    most.saturating_sub(least) > most / 100 * IMBALANCE_PERCENT
}

/// The state of the replicas that a node should give to others, if there are any.
fn state_to_relieve(node: &Node) -> Option<CopyState> {
    if !node.is_open() {
        None
    } else if node.usage.staying_bytes > node.record.memory_bytes {
        // It has shed all others, so these are the last replicas of their segments.
        Some(Loaded)
    } else {
        (node.is_suspect() && node.usage.queued > 0).then_some(Queued)
    }
}

impl Step {
    /// Moves the next replica that waits for a suspect node, or that keeps a node above its memory.
    pub(super) fn relieve(&mut self, txn: &mut Txn<'_>, [first, segment]: [u64; 2]) -> Position {
        let tables = txn.tables();
        self.fleet.fill(tables);
        let later = &self.fleet.nodes[self.fleet.nodes.partition_point(|node| node.id().0 < first)..];
        let (from, state) = later.iter().find_map(|node| Some((node.id(), state_to_relieve(node)?)))?;

        let segment = SegmentId(if from.0 == first { segment } else { 0 });
        let Some(segment) = tables.places.next_on((from, state, segment)) else {
            return Some(vec![from.next().0]);
        };
        let mut place = tables.places.place(segment)?.clone();

        let bytes = place.memory_bytes;
        let is_better = |node: &Node| node.fits(bytes) && (state == Loaded || !node.is_suspect());
        if let Some(pool) = self.fleet.pool(tables, place.collection).filter(|_| !is_troubled(&place))
            && let Some(to) = self.fleet.choose(&pool, &place, from.0, is_better)
        {
            mark::reach(CodePath::ReplicaRelieved);
            move_replica(txn, &mut place, from.0, to.node.id());
            self.store_in_pass(txn, place);
        }
        Some(vec![from.0, segment.next().0])
    }

    /// Moves a replica of the next segment that has two in one failure domain.
    pub(super) fn spread(
        &mut self,
        txn: &mut Txn<'_>,
        [collection, domains, hosts, segment]: [u64; 4],
    ) -> Position {
        let tables = txn.tables();
        let first = (CollectionId(collection), domains as u32, hosts as u32, SegmentId(segment));
        let &(collection, domains, hosts, segment) = tables.places.crowded.get_next(&first)?;
        let Some(pool) = self.fleet.pool(tables, collection.0) else {
            return Some(vec![collection.next().0]);
        };
        let mut place = tables.places.place(segment)?.clone();

        if let Some((from, to)) = self.fleet.spreading_move(&pool, &place) {
            mark::reach(CodePath::ReplicaSpread);
            move_replica(txn, &mut place, from, to);
            self.store_in_pass(txn, place);
        } else {
            let (most_domains, most_hosts) = self.fleet.domain_counts(&pool);
            if domains >= most_domains.min(place.replicas) && hosts >= most_hosts.min(place.replicas) {
                return Some(vec![collection.0, domains.into(), u64::from(hosts) + 1]);
            }
        }
        Some(vec![collection.0, domains.into(), hosts.into(), segment.next().0])
    }

    /// Moves a replica from the fullest node at or below the position. A move leaves both nodes emptier than the full one
    /// was, so none is undone.
    pub(super) fn balance(&mut self, txn: &mut Txn<'_>, position: &[u64]) -> Position {
        let by_fill = &txn.tables().places.by_fill;
        let (most, from) = *match *position {
            [fill, node] => by_fill.range(..(fill, ParticipantId(node))).next_back()?,
            _ => by_fill.get_max()?,
        };
        if !is_uneven(most, by_fill.get_min()?.0) {
            return None;
        }

        let Some((mut place, to)) = self.fleet.balancing_move(txn, from, most) else {
            return Some(vec![most, from.0]);
        };
        mark::reach(CodePath::ReplicaRebalanced);
        move_replica(txn, &mut place, from.0, to);
        self.store_in_pass(txn, place);
        Some(vec![most, from.next().0])
    }
}

impl Fleet {
    fn spreading_move(&mut self, pool: &Pool, place: &v2::Place) -> Option<(u64, ParticipantId)> {
        let movable = place.copies.iter().filter(|copy| stays(copy) && !is_troubled(place));
        let mut movable = Vec::from_iter(movable.map(|copy| {
            let collisions = self.collisions(pool, place, copy.node, copy.node);
            (Reverse(collisions), progress(copy), Reverse(self.node(copy.node).fill), copy.node)
        }));
        movable.sort_unstable();

        movable.into_iter().find_map(|(Reverse(collisions), _, _, from)| {
            let to =
                self.choose(pool, place, from, |node| !node.is_suspect() && node.fits(place.memory_bytes))?;
            (to.collisions < collisions).then(|| (from, to.node.id()))
        })
    }

    /// A replica of a node with the fill `most`, and an emptier node for it.
    fn balancing_move(
        &mut self,
        txn: &Txn<'_>,
        from: ParticipantId,
        most: u64,
    ) -> Option<(v2::Place, ParticipantId)> {
        let tables = txn.tables();
        self.fill(tables);

        // A queued replica moves for free, so it need not wait until the emptier node has caught up.
        for (state, most_pending) in [(Queued, u64::MAX), (Loaded, BALANCING_LOADS)] {
            let is_emptier = |node: &Node| {
                is_uneven(most, node.fill) && !node.is_suspect() && node.usage.pending() < most_pending
            };
            let segments = || tables.places.on(from, state);
            if segments().next().is_none()
                || !self.nodes.iter().any(|node| node.is_open() && is_emptier(node))
            {
                continue;
            }

            let ends = segments().take(CANDIDATES).chain(segments().rev().take(CANDIDATES));
            for place in ends.filter_map(|id| tables.places.place(id)) {
                self.effort += 1;
                let pool =
                    self.pool(tables, place.collection).filter(|_| state == Queued || is_settled(place));
                let Some(pool) = pool else { continue };

                let bytes = place.memory_bytes;
                let is_better =
                    |node: &Node| is_emptier(node) && node.fits(bytes) && node.fill_with(bytes) < most;
                if let Some(to) = self.choose(&pool, place, from.0, is_better)
                    && to.collisions <= self.collisions(&pool, place, from.0, from.0)
                {
                    return Some((place.clone(), to.node.id()));
                }
            }
        }
        None
    }

    /// The place with a replica on a node that has the segment cached, if the segment is no worse off with that.
    fn reclaimed(&mut self, txn: &Txn<'_>, id: ParticipantId, segment: SegmentId) -> Option<v2::Place> {
        let mut place = txn.tables().places.place(segment).filter(|place| place.replicas > 0)?.clone();
        let pool = self.pool(txn.tables(), place.collection)?;
        let node = *self.node(id.0);

        // The replicas of a node that has stopped are about to be transferred or deleted.
        let is_blocked = |copy: &v2::Copy| copy.node == id.0 || self.node(copy.node).record.successor == id.0;
        if !node.is_open()
            || !node.fits(place.memory_bytes)
            || !self.allows(&pool, id.0)
            || place.copies.iter().any(is_blocked)
        {
            return None;
        }

        if is_lacking(&place) {
            add_copy(txn, &mut place, id);
            return Some(place);
        }

        let filled = node.fill_with(place.memory_bytes);
        let movable = place.copies.iter().filter(|copy| {
            let is_fuller = is_settled(&place) && filled < self.node(copy.node).fill;
            (matches!(copy.state(), Queued | Loading) || is_fuller)
                && self.collisions(&pool, &place, id.0, copy.node)
                    <= self.collisions(&pool, &place, copy.node, copy.node)
        });
        let from = movable.min_by_key(|copy| (progress(copy), Reverse(self.node(copy.node).fill)))?.node;
        move_replica(txn, &mut place, from, id);
        Some(place)
    }
}

/// Assigns a node the segments that it has cached, where that saves another node a load or improves the balance.
pub(crate) fn reclaim(txn: &mut Txn<'_>, node: ParticipantId, cached: &[u64]) {
    let mut fleet = Fleet::default();
    for segment in cached {
        if let Some(place) = fleet.reclaimed(txn, node, SegmentId(*segment)) {
            mark::reach(CodePath::ReplicaReclaimed);
            fleet.store(txn, place);
        }
    }
}
