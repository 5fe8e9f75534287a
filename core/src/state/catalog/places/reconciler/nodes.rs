//! Carries out the [duties](Duty) of query nodes, and applies a changed load to the segments of its collection.

use super::{
    super::{
        super::{Txn, profiles, states::replica::Event},
        copies::{handle_on, new_place},
        search,
        usage::Duty,
    },
    Phase, Step, WRITE, deadlines,
};
use crate::{
    limits::piece,
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::{
    v1::SegmentState,
    v2::{
        self,
        CopyState::{self, Away, Failed, Leaving, Loaded, Loading, Overdue, Queued, Releasing},
    },
};

/// The segments whose places one visit of a scan changes.
const SCANNED: usize = 32;

fn first_on(txn: &Txn<'_>, node: ParticipantId, states: &[CopyState]) -> Option<SegmentId> {
    states.iter().find_map(|state| txn.tables().places.on(node, *state).next())
}

impl Step {
    /// Takes one replica off a node that has stopped, or at last deletes the node's record.
    pub(super) fn clear(&mut self, txn: &mut Txn<'_>, node: ParticipantId) {
        let record = *txn.tables().places.node(node).expect("only a query node has duties");
        // Readers are sent to the first two.
        let states = [Loaded, Leaving, Loading, Queued, Overdue, Failed, Releasing, Away];
        let Some(segment) = first_on(txn, node, &states) else {
            txn.delete::<v2::QueryNode>(&node);
            profiles::delete(txn, node);
            self.fleet.effort += 1;
            self.fleet.forget();
            return self.start_passes(Phase::Tenants);
        };

        let heir = self.heir(txn, record.successor, segment);
        let event =
            if record.away_until_ms != 0 || heir.is_some() { Event::NodeAway } else { Event::NodeGone };
        let epoch = txn.index.0;

        self.change(txn, segment, |place| {
            handle_on(place, node, event);
            if let Some(heir) = heir
                && let Some(copy) = place.copies.iter_mut().find(|copy| copy.node == node.0)
            {
                (copy.node, copy.epoch) = (heir.participant, epoch);
                // Otherwise the replica waits for the heir's own successor.
                if !heir.gone {
                    mark::reach(CodePath::ReplicaReturned);
                    handle_on(place, ParticipantId(heir.participant), Event::NodeReturned);
                }
            }
        });
    }

    /// The record of a node's successor, if that may take over the replica of a segment.
    fn heir(&mut self, txn: &Txn<'_>, successor: u64, segment: SegmentId) -> Option<v2::QueryNode> {
        let tables = txn.tables();
        let (heir, place) = tables.places.node(ParticipantId(successor)).zip(tables.places.place(segment))?;
        let pool = self.fleet.pool(tables, place.collection)?;

        // A node may return with other labels. An heir that is gone has left its tenants to its own successor.
        let is_allowed = heir.successor != 0 || self.fleet.allows(&pool, successor);
        (is_allowed && place.copies.iter().all(|copy| copy.node != successor)).then_some(*heir)
    }

    pub(super) fn tend(&mut self, txn: &mut Txn<'_>, duty: Duty, node: ParticipantId) {
        match duty {
            Duty::Clear => self.clear(txn, node),
            Duty::Shed => self.shed(txn, node),
            Duty::Watch => {
                self.fleet.effort += 1;
                deadlines::watch(txn, node);
            }
            Duty::Feed | Duty::Probe => self.feed(txn, node),
            Duty::Evacuate => {
                let segment = first_on(txn, node, &[Queued, Loading, Overdue, Loaded]);
                let segment = segment.expect("the node has a replica that is meant to stay");
                self.change(txn, segment, |place| handle_on(place, node, Event::Evicted));
            }
        }
    }

    /// Gives up the replica that costs least. The last loaded replica of a segment is never among them.
    fn shed(&mut self, txn: &mut Txn<'_>, node: ParticipantId) {
        let table = &txn.tables().places;
        let spare =
            [Queued, Overdue, Loading, Leaving, Loaded].into_iter().find_map(|it| table.spare_on(node, it));
        let unloaded =
            || [Queued, Overdue, Loading].into_iter().find_map(|it| table.on(node, it).next_back());
        let segment = spare.or_else(unloaded).expect("the node has a replica that it can give up");

        mark::reach(CodePath::ReplicaShed);
        self.change(txn, segment, |place| handle_on(place, node, Event::Surplus));
    }

    /// Moves a replica into a node's load queue.
    fn feed(&mut self, txn: &mut Txn<'_>, node: ParticipantId) {
        let table = &txn.tables().places;
        let segment = table.urgent_on(node).or_else(|| table.on(node, Queued).next());
        let mut place =
            segment.and_then(|it| table.place(it)).cloned().expect("a replica waits for the node");

        handle_on(&mut place, node, Event::Admitted);
        deadlines::start_load(txn, node, &mut place);
        self.fleet.store(txn, place);
    }

    /// Brings the next segments of a collection into line with its load.
    pub(super) fn scan(&mut self, txn: &mut Txn<'_>, collection: CollectionId) {
        let most = piece(SCANNED);
        search::scan(txn, collection, most, |txn, segment, replicas| {
            let tables = txn.tables();
            let flushed =
                tables.catalog.segments.get(&segment).filter(|it| it.state() == SegmentState::Flushed);
            let place = tables.places.place(segment).cloned();
            let Some(place) = place.or_else(|| Some(new_place(tables, flushed?, false))) else { return 1 };

            let replaced =
                place.replaces.iter().filter_map(|id| tables.places.place(SegmentId(*id)).cloned());
            let replaced = Vec::from_iter(replaced);
            let count = 1 + replaced.len();
            for place in [place].into_iter().chain(replaced) {
                self.follow_load(txn, place, replicas);
            }
            count
        });

        self.fleet.effort += WRITE / 2;
        let is_released = !txn.tables().places.loads.contains_key(&collection);
        self.start_passes(if is_released { Phase::Tenants } else { Phase::Unserved });
    }

    fn follow_load(&mut self, txn: &mut Txn<'_>, mut place: v2::Place, replicas: u32) {
        place.replicas = replicas;
        if let Some(pool) = self.fleet.pool(txn.tables(), place.collection) {
            let barred =
                place.copies.iter().map(|copy| copy.node).filter(|it| !self.fleet.allows(&pool, *it));
            for node in Vec::from_iter(barred) {
                handle_on(&mut place, ParticipantId(node), Event::Evicted);
            }
        }
        self.fleet.store(txn, place);
    }
}
