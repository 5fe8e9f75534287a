//! The records of loads, places and query nodes, and the indexes over them.

use super::super::Tables;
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

/// What the copies on one query node take.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// The bytes of all of them, which must fit into its memory.
    pub(super) bytes: u64,
    /// The bytes of those that are to stay, by which nodes are compared.
    pub(super) staying_bytes: u64,
    pub(super) copies: u64,
    pub(super) loading: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(super) loads: BoxedMap<CollectionId, v2::CollectionLoad>,
    /// The collections whose segments are being brought into line with their load.
    pub(super) scanning: BoxedSet<CollectionId>,
    pub(super) loads_of: BoxedSet<(String, CollectionId)>,

    pub(super) all: OrdMap<SegmentId, Arc<v2::Place>>,
    pub(super) by_node: OrdSet<(ParticipantId, CopyState, SegmentId)>,
    pub(super) lacking: BoxedSet<Lacking>,
    /// The places that readers know of, by the last change of their route.
    pub(super) by_change: OrdSet<(CollectionId, u64, SegmentId)>,
    pub(super) garbage: BoxedSet<SegmentId>,
    /// The segments that have left the catalog, by their location.
    pub(super) located: OrdSet<(String, SegmentId)>,
    /// How many segments of each partition a query node serves.
    served: BoxedMap<PartitionId, u64>,
    /// How many segments are in the routes without a node, so that reads wait.
    unserved: u64,

    pub(super) nodes: BoxedMap<ParticipantId, v2::QueryNode>,
    usage: BoxedMap<ParticipantId, Usage>,
    /// The nodes that take segments, by the share of their memory that is in use.
    pub(super) by_fill: BoxedSet<(u64, ParticipantId)>,
    pub(super) draining: BoxedSet<ParticipantId>,
    pub(super) gone: BoxedSet<ParticipantId>,

    pub(super) tenant_nodes: BoxedMap<String, v2::TenantNodes>,
    pub(super) search: v2::PlaceSearch,
}

/// A segment that lacks replicas: how many it has, its collection, its size, and its ID.
pub(super) type Lacking = (u32, CollectionId, u64, SegmentId);

/// Whether a copy counts towards the replicas of its segment.
fn stays(copy: &v2::Copy) -> bool {
    matches!(copy.state(), CopyState::Loading | CopyState::Loaded)
}

/// Whether readers are sent to a copy.
pub(super) fn serves(copy: &v2::Copy) -> bool {
    matches!(copy.state(), CopyState::Loaded | CopyState::Leaving)
}

/// How many copies of a place count towards its replicas.
pub(super) fn staying(place: &v2::Place) -> u32 {
    place.copies.iter().filter(|copy| stays(copy)).count() as u32
}

/// The share of a node's memory that so many bytes take, in billionths.
pub(super) fn fill(bytes: u64, node: &v2::QueryNode) -> u64 {
    u64::try_from(u128::from(bytes) * 1_000_000_000 / u128::from(node.memory_bytes.max(1)))
        .unwrap_or(u64::MAX)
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

    /// How many segments of a partition a query node serves.
    pub(crate) fn served(&self, partition: PartitionId) -> u64 {
        self.served.get(&partition).copied().unwrap_or(0)
    }

    /// How many query nodes take or hold segments, how many collections are loaded, and how many segments are garbage.
    pub(crate) fn counts(&self) -> [usize; 3] {
        [self.nodes.len() - self.gone.len(), self.loads.len(), self.garbage.len()]
    }

    /// How many segments lack copies.
    pub(crate) fn lacking(&self) -> usize {
        self.lacking.len()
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
        self.by_node
            .range((node, state, SegmentId(0))..=(node, state, SegmentId(u64::MAX)))
            .map(|(_, _, id)| *id)
    }

    /// A node's key in `by_fill`, if it takes segments.
    pub(super) fn fill_of(&self, id: ParticipantId) -> Option<(u64, ParticipantId)> {
        let node = self.nodes.get(&id).filter(|node| !node.draining && !node.gone)?;
        Some((fill(self.usage(id).staying_bytes, node), id))
    }

    /// Changes a node's record or its usage, and keeps `by_fill` in line.
    fn with_node(&mut self, id: ParticipantId, change: impl FnOnce(&mut Self)) {
        let before = self.fill_of(id);
        change(self);

        let after = self.fill_of(id);
        if before != after {
            replacement(before, after).for_each(|(key, delta)| index(&mut self.by_fill, key, delta));
        }
    }

    fn count_copy(&mut self, place: &v2::Place, copy: &v2::Copy, delta: Delta) {
        let node = ParticipantId(copy.node);
        index(&mut self.by_node, (node, copy.state(), SegmentId(place.segment)), delta);

        let mut usage = self.usage(node);
        usage.bytes = delta.applied_to(usage.bytes, place.memory_bytes);
        usage.staying_bytes =
            delta.applied_to(usage.staying_bytes, if stays(copy) { place.memory_bytes } else { 0 });
        usage.copies = delta.applied_to(usage.copies, 1);
        usage.loading = delta.applied_to(usage.loading, (copy.state() == CopyState::Loading).into());
        self.with_node(node, |table| set(&mut table.usage, &node, (usage.copies > 0).then_some(usage)));
    }

    /// Adds a place to the indexes, or removes it. `other`: its version before or after that, whose copies stay as they are.
    fn count_place(&mut self, place: &v2::Place, other: Option<&v2::Place>, delta: Delta) {
        let id = SegmentId(place.segment);
        let collection = CollectionId(place.collection);

        let unchanged =
            other.filter(|other| other.memory_bytes == place.memory_bytes).map_or(&[][..], |it| &it.copies);
        for copy in place.copies.iter().filter(|copy| !unchanged.contains(copy)) {
            self.count_copy(place, copy, delta);
        }

        if !place.location.is_empty() {
            index(&mut self.located, (place.location.clone(), id), delta);
        }
        if staying(place) < place.replicas {
            index(&mut self.lacking, (staying(place), collection, place.memory_bytes, id), delta);
        }
        if place.stage() != PlaceStage::Standby {
            index(&mut self.by_change, (collection, place.changed, id), delta);
        }
        if place.stage() == PlaceStage::Ended && place.copies.is_empty() {
            index(&mut self.garbage, id, delta);
        }
        let is_routed = !matches!(place.stage(), PlaceStage::Standby | PlaceStage::Ended);
        if is_routed && place.replicas > 0 && !place.copies.iter().any(serves) {
            self.unserved = delta.applied_to(self.unserved, 1);
        }
        if place.stage() == PlaceStage::Routed && place.copies.iter().any(serves) {
            let partition = PartitionId(place.partition);
            let served = delta.applied_to(self.served(partition), 1);
            set(&mut self.served, &partition, (served > 0).then_some(served));
        }
    }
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

        if let Some(old) = &old {
            table.count_place(old, new.as_deref(), Delta::Remove);
        }
        if let Some(new) = &new {
            table.count_place(new, old.as_deref(), Delta::Add);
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
        set(&mut tables.places.tenant_nodes, tenant, new);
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
