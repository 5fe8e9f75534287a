//! The records of loads, places and query nodes, and the indexes over them.

use super::{
    super::Tables,
    usage::{self, Duty, Replica, Usage, fill, serves, stays},
};
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::{CollectionId, ParticipantId, PartitionId, SegmentId},
};
use imbl::{OrdMap, OrdSet};
use quorate_proto::v2::{self, CopyState, PlaceStage};
use std::sync::Arc;

/// Sums over the segments of one partition that query nodes serve.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Served {
    pub(crate) segments: u64,
    pub(crate) under_replicated: u64,
    pub(crate) replicas: u64,
    pub(crate) colocated: u64,
    pub(crate) lacking: u64,
    pub(crate) moving: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(super) loads: BoxedMap<CollectionId, v2::CollectionLoad>,
    /// The collections whose segments are being brought into line with their load.
    pub(super) scanning: BoxedSet<CollectionId>,
    pub(super) loads_of: BoxedSet<(String, CollectionId)>,

    pub(super) all: OrdMap<SegmentId, Arc<v2::Place>>,
    pub(super) by_node: OrdSet<(ParticipantId, CopyState, SegmentId)>,
    /// The same for the replicas that are [spare](Replica::is_spare), and for those that are [urgent](Replica::is_urgent).
    spare: OrdSet<(ParticipantId, CopyState, SegmentId)>,
    urgent: OrdSet<(ParticipantId, CopyState, SegmentId)>,
    pub(super) lacking: BoxedSet<Lacking>,
    /// The places with two replicas in one failure domain, by how many domains and hosts they cover.
    pub(super) crowded: BoxedSet<(CollectionId, u32, u32, SegmentId)>,
    /// The deadlines and backoffs of replicas, and with [`NO_SEGMENT`] the next timer of each node.
    pub(super) timers: BoxedSet<(u64, ParticipantId, SegmentId)>,
    /// The places that readers know of, by the last change of their route.
    pub(super) by_change: OrdSet<(CollectionId, u64, SegmentId)>,
    pub(super) garbage: BoxedSet<SegmentId>,
    /// The segments that have left the catalog, by their location.
    pub(super) located: OrdSet<(String, SegmentId)>,
    served: BoxedMap<PartitionId, Served>,
    /// How many segments are in the routes without a node, so that reads wait.
    unserved: u64,
    /// How many segments in the routes have fewer serving replicas than they should.
    pub(super) under_replicated: u64,
    /// How many segments that are not in the routes yet lack a node.
    homeless: u64,

    pub(super) nodes: BoxedMap<ParticipantId, v2::QueryNode>,
    usage: BoxedMap<ParticipantId, Usage>,
    /// The nodes that take segments, by the share of their memory that is in use.
    pub(super) by_fill: BoxedSet<(u64, ParticipantId)>,
    pub(super) draining: BoxedSet<ParticipantId>,
    pub(super) gone: BoxedSet<ParticipantId>,
    /// The nodes that need the reconciler, the most urgent first.
    pub(super) duties: BoxedSet<(Duty, ParticipantId)>,

    pub(super) tenant_nodes: BoxedMap<String, v2::TenantNodes>,
    /// The memory that the wanted replicas of each collection take.
    pub(super) wanted_bytes: BoxedMap<CollectionId, u64>,
    /// How many tenants use each node.
    pub(super) tenants_on: BoxedMap<ParticipantId, u64>,
    pub(super) search: v2::PlaceSearch,
    pub(super) reconciliation: v2::Reconciliation,
}

pub(super) const NO_SEGMENT: SegmentId = SegmentId(0);

/// A segment that lacks replicas: how many it has, its collection, its size, and its ID.
pub(super) type Lacking = (u32, CollectionId, u64, SegmentId);

/// How many copies of a place count towards its replicas.
pub(super) fn staying(place: &v2::Place) -> u32 {
    place.copies.iter().filter(|copy| stays(copy)).count() as u32
}

/// How many copies of a place are in a state.
pub(super) fn count(place: &v2::Place, state: CopyState) -> u32 {
    place.copies.iter().filter(|copy| copy.state() == state).count() as u32
}

/// Whether a place needs another replica. It waits for a node that is away only while it has a replica elsewhere.
pub(super) fn is_lacking(place: &v2::Place) -> bool {
    match staying(place) {
        0 => place.replicas > 0,
        staying => staying + count(place, CopyState::Away) < place.replicas,
    }
}

impl Table {
    /// The load of a collection, unless it has none or is being released.
    pub(crate) fn load(&self, collection: CollectionId) -> Option<&v2::CollectionLoad> {
        self.loads.get(&collection).filter(|load| load.replicas > 0)
    }

    pub(crate) fn place(&self, segment: SegmentId) -> Option<&v2::Place> {
        self.all.get(&segment).map(AsRef::as_ref)
    }

    /// The record of a participant that takes segments.
    pub(crate) fn node(&self, id: ParticipantId) -> Option<&v2::QueryNode> {
        self.nodes.get(&id)
    }

    pub(crate) fn served(&self, partition: PartitionId) -> Served {
        self.served.get(&partition).copied().unwrap_or_default()
    }

    /// Whether the replicas of a node that is gone may still count as loaded.
    pub(crate) fn has_departures(&self) -> bool {
        self.duties.get_min().is_some_and(|(duty, _)| *duty == Duty::Clear)
    }

    /// How many loads have options that feature level 10 lacks.
    pub(crate) fn loads_with_options(&self) -> usize {
        let has_options = |it: &&v2::CollectionLoad| {
            !it.required.is_empty() || !it.spread.is_empty() || it.load_timeout_ms != 0
        };
        self.loads.values().filter(has_options).count()
    }

    /// How many query nodes take or hold segments, how many collections are loaded, and how many segments are garbage.
    pub(crate) fn counts(&self) -> [usize; 3] {
        [self.nodes.len() - self.gone.len(), self.loads.len(), self.garbage.len()]
    }

    /// How many segments lack a loaded replica in the routes, or a node before they enter the routes.
    pub(crate) const fn unsettled(&self) -> usize {
        (self.under_replicated + self.homeless) as usize
    }

    pub(crate) const fn unserved(&self) -> u64 {
        self.unserved
    }

    /// How many segments have a record of their place.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn usage(&self, node: ParticipantId) -> Usage {
        self.usage.get(&node).copied().unwrap_or_default()
    }

    /// The segments of which a node has a copy in this state.
    pub(super) fn on(
        &self,
        node: ParticipantId,
        state: CopyState,
    ) -> impl DoubleEndedIterator<Item = SegmentId> {
        segments_in(&self.by_node, (node, state, NO_SEGMENT))
    }

    /// Like [`on`](Self::on), from a segment on.
    pub(super) fn next_on(&self, first: (ParticipantId, CopyState, SegmentId)) -> Option<SegmentId> {
        segments_in(&self.by_node, first).next()
    }

    /// The newest segment of which a node has a spare replica in this state.
    pub(super) fn spare_on(&self, node: ParticipantId, state: CopyState) -> Option<SegmentId> {
        segments_in(&self.spare, (node, state, NO_SEGMENT)).next_back()
    }

    /// The oldest segment that waits for a node's load queue, and that no node serves or loads.
    pub(super) fn urgent_on(&self, node: ParticipantId) -> Option<SegmentId> {
        segments_in(&self.urgent, (node, CopyState::Queued, NO_SEGMENT)).next()
    }

    /// A node's key in `by_fill`, if it takes segments.
    pub(super) fn fill_of(&self, id: ParticipantId) -> Option<(u64, ParticipantId)> {
        let node = self.nodes.get(&id).filter(|node| !node.draining && !node.gone)?;
        Some((fill(self.usage(id).staying_bytes, node), id))
    }

    /// Changes a node's record or its usage, and keeps the indexes over nodes in line.
    fn with_node(&mut self, id: ParticipantId, change: impl FnOnce(&mut Self)) {
        let keys = |table: &Self| {
            let node = table.nodes.get(&id);
            let duty = node.and_then(|node| table.usage(id).duty(node));
            (table.fill_of(id), duty, node.and_then(usage::next_timer))
        };

        let before = keys(self);
        change(self);
        let after = keys(self);

        for (key, delta) in replacement(before.0, after.0).filter(|_| before.0 != after.0) {
            index(&mut self.by_fill, key, delta);
        }
        for (duty, delta) in replacement(before.1, after.1).filter(|_| before.1 != after.1) {
            index(&mut self.duties, (duty, id), delta);
        }
        for (time, delta) in replacement(before.2, after.2).filter(|_| before.2 != after.2) {
            index(&mut self.timers, (time, id, NO_SEGMENT), delta);
        }
    }

    /// Follows the change of one replica. Most changes of a place leave its other replicas as they are.
    fn count_replica(&mut self, segment: SegmentId, old: Option<Replica>, new: Option<Replica>) {
        let Some(node) = old.or(new).map(|it| it.node).filter(|_| old != new) else { return };
        let changes = |key: fn(&Replica) -> Option<CopyState>| {
            let (old, new) = (old.as_ref().and_then(key), new.as_ref().and_then(key));
            replacement(old, new)
                .filter(move |_| old != new)
                .map(move |(it, delta)| ((node, it, segment), delta))
        };
        changes(|it| Some(it.state)).for_each(|(key, delta)| index(&mut self.by_node, key, delta));
        changes(|it| it.is_spare.then_some(it.state))
            .for_each(|(key, delta)| index(&mut self.spare, key, delta));
        changes(|it| it.is_urgent.then_some(it.state))
            .for_each(|(key, delta)| index(&mut self.urgent, key, delta));

        let mut usage = self.usage(node);
        for (replica, delta) in replacement(old, new) {
            usage.count(&replica, delta);
            if replica.due_ms != 0 {
                index(&mut self.timers, (replica.due_ms, node, segment), delta);
            }
        }
        self.with_node(node, |table| set(&mut table.usage, &node, (usage.copies > 0).then_some(usage)));
    }

    /// Adds a place to the indexes, or removes it.
    fn count_place(&mut self, place: &v2::Place, delta: Delta) {
        let id = SegmentId(place.segment);
        let collection = CollectionId(place.collection);

        if !place.location.is_empty() {
            index(&mut self.located, (place.location.clone(), id), delta);
        }
        if is_lacking(place) {
            index(&mut self.lacking, (staying(place), collection, place.memory_bytes, id), delta);
        }
        if place.domains != 0 {
            index(&mut self.crowded, (collection, place.domains, place.hosts, id), delta);
        }
        if place.stage() != PlaceStage::Standby {
            index(&mut self.by_change, (collection, place.changed, id), delta);
        }
        if place.stage() == PlaceStage::Ended && place.copies.is_empty() {
            index(&mut self.garbage, id, delta);
        }

        let serving = place.copies.iter().filter(|copy| serves(copy)).count() as u64;
        let is_routed = !matches!(place.stage(), PlaceStage::Standby | PlaceStage::Ended);
        let is_short = serving < place.replicas.into();
        self.unserved = delta.applied_to(self.unserved, (is_routed && is_short && serving == 0).into());
        self.under_replicated = delta.applied_to(self.under_replicated, (is_routed && is_short).into());
        self.homeless = delta.applied_to(self.homeless, (!is_routed && is_lacking(place)).into());

        if place.stage() == PlaceStage::Routed && place.copies.iter().any(serves) {
            let partition = PartitionId(place.partition);
            let Served { segments, under_replicated, replicas, colocated, lacking, moving } =
                self.served(partition);
            let is_moving = place.copies.iter().any(|copy| copy.state() == CopyState::Leaving);
            let served = Served {
                segments: delta.applied_to(segments, 1),
                under_replicated: delta.applied_to(under_replicated, is_short.into()),
                replicas: delta.applied_to(replicas, serving),
                lacking: delta.applied_to(lacking, is_lacking(place).into()),
                moving: delta.applied_to(moving, is_moving.into()),
                colocated: delta.applied_to(colocated, (place.domains == 1 || place.hosts == 1).into()),
            };
            set(&mut self.served, &partition, (served.segments > 0).then_some(served));
        }
    }
}

fn segments_in(
    index: &OrdSet<(ParticipantId, CopyState, SegmentId)>,
    first @ (node, state, _): (ParticipantId, CopyState, SegmentId),
) -> impl DoubleEndedIterator<Item = SegmentId> {
    index.range(first..=(node, state, SegmentId(u64::MAX))).map(|(_, _, id)| *id)
}

impl Record for v2::Place {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &SegmentId, new: Option<Self>) {
        let table = &mut tables.places;
        let new = new.map(Arc::new);
        let old = match &new {
            Some(new) => table.all.insert(*id, Arc::clone(new)),
            None => table.all.remove(id),
        };

        let (old, new) = (old.as_deref(), new.as_deref());
        for copy in old.iter().flat_map(|place| &place.copies) {
            table.count_replica(*id, Replica::of(old, copy.node), Replica::of(new, copy.node));
        }
        for copy in new.iter().flat_map(|place| &place.copies) {
            if old.is_none_or(|old| old.copies.iter().all(|it| it.node != copy.node)) {
                table.count_replica(*id, None, Replica::of(new, copy.node));
            }
        }
        replacement(old, new).for_each(|(place, delta)| table.count_place(place, delta));

        let wanted = |place: &Self| place.memory_bytes.saturating_mul(place.replicas.into());
        for (place, delta) in replacement(old, new).filter(|_| old.map(wanted) != new.map(wanted)) {
            let id = CollectionId(place.collection);
            let bytes = delta.applied_to(table.wanted_bytes.get(&id).copied().unwrap_or(0), wanted(place));
            set(&mut table.wanted_bytes, &id, (bytes > 0).then_some(bytes));
        }
    }

    fn stored(tables: &Tables, id: &SegmentId) -> Option<Self> {
        tables.places.place(*id).cloned()
    }

    fn validate(&self, _: &Tables, id: &SegmentId) -> Result<(), String> {
        require_own_id(self.segment == id.0)?;

        let is_repeated =
            |(at, copy): (usize, &v2::Copy)| self.copies[..at].iter().any(|it| it.node == copy.node);
        match self.copies.iter().enumerate().any(is_repeated) {
            true => Err("a node has two copies".to_owned()),
            false => Ok(()),
        }
    }
}

impl Record for v2::QueryNode {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &ParticipantId, new: Option<Self>) {
        let table = &mut tables.places;
        table.with_node(*id, |table| set(&mut table.nodes, id, new));

        index(&mut table.gone, *id, Delta::add_if(new.is_some_and(|node| node.gone)));
        index(&mut table.draining, *id, Delta::add_if(new.is_some_and(|node| node.draining && !node.gone)));
    }

    fn stored(tables: &Tables, id: &ParticipantId) -> Option<Self> {
        tables.places.node(*id).copied()
    }

    fn validate(&self, _: &Tables, id: &ParticipantId) -> Result<(), String> {
        require_own_id(self.participant == id.0)
    }
}

impl Record for v2::CollectionLoad {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &CollectionId, new: Option<Self>) {
        let table = &mut tables.places;
        let tenants =
            replacement(table.loads.get(id), new.as_ref()).map(|(load, delta)| (load.tenant.clone(), delta));
        for (tenant, delta) in Vec::from_iter(tenants) {
            index(&mut table.loads_of, (tenant, *id), delta);
        }

        index(
            &mut table.scanning,
            *id,
            Delta::add_if(new.as_ref().is_some_and(|load| load.scanned.is_some())),
        );
        set(&mut table.loads, id, new);
    }

    fn stored(tables: &Tables, id: &CollectionId) -> Option<Self> {
        tables.places.loads.get(id).cloned()
    }

    fn validate(&self, tables: &Tables, id: &CollectionId) -> Result<(), String> {
        require_own_id(self.collection == id.0)?;
        match tables.catalog.collections.contains_key(id) {
            true => Ok(()),
            false => Err(format!("collection {id} is not there")),
        }
    }
}

impl Record for v2::TenantNodes {
    type Tables = Tables;

    fn changed(tables: &mut Tables, tenant: &String, new: Option<Self>) {
        let table = &mut tables.places;
        for (record, delta) in replacement(table.tenant_nodes.get(tenant), new.as_ref()) {
            for node in record.nodes.iter().copied().map(ParticipantId) {
                let tenants = delta.applied_to(table.tenants_on.get(&node).copied().unwrap_or(0), 1);
                set(&mut table.tenants_on, &node, (tenants > 0).then_some(tenants));
            }
        }
        set(&mut table.tenant_nodes, tenant, new);
    }

    fn stored(tables: &Tables, tenant: &String) -> Option<Self> {
        tables.places.tenant_nodes.get(tenant).cloned()
    }
}

impl Record for v2::PlaceSearch {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.places.search = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.places.search)
    }
}

impl Record for v2::Reconciliation {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.places.reconciliation = new.unwrap_or_default();
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        Some(tables.places.reconciliation.clone())
    }
}

impl Tables {
    /// Checks that places agree with the catalog, and that every copy is on a query node.
    pub(crate) fn check_places(&self) -> Result<(), String> {
        let table = &self.places;

        for (id, place) in &table.all {
            let is_listed = matches!(place.stage(), PlaceStage::Standby | PlaceStage::Routed);
            let has_nodes =
                place.copies.iter().all(|copy| table.nodes.contains_key(&ParticipantId(copy.node)));
            if is_listed != self.catalog.segments.contains_key(id) || !has_nodes {
                return Err(format!("{place:?} does not agree with its segment, or with the query nodes"));
            }
        }

        let stands_by =
            |id: SegmentId| table.place(id).is_some_and(|place| place.stage() == PlaceStage::Standby);
        if let Some((.., id)) = self.catalog.handing_over.iter().find(|(.., id)| !stands_by(*id)) {
            return Err(format!("segment {id} is being handed over to no place"));
        }
        match table.nodes.values().find(|it| it.gone == self.participants.heard(it.participant).is_ok()) {
            Some(node) => Err(format!("{node:?} does not agree with its participant")),
            None => Ok(()),
        }
    }
}
