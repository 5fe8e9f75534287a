//! A loaded segment gets its replicas if there is memory for them, and a replica moves only for a cause.

use super::Catalog;
use crate::{
    judge::{Judge, Promise},
    status::CatalogChange,
};
use quorate_core::types::{CollectionId, ParticipantId, SegmentId};
use quorate_proto::{
    v1::SegmentState,
    v2::{self, CopyState},
};

/// Replicas move while the emptiest node's memory utilization is below this share of the fullest node's.
const BALANCED_SHARE: f64 = 0.9;

fn serves(replica: &v2::Copy) -> bool {
    matches!(replica.state(), CopyState::Loaded | CopyState::Leaving)
}

/// Whether a replica is meant to stay on its node.
fn stays(replica: &v2::Copy) -> bool {
    matches!(replica.state(), CopyState::Loading | CopyState::Loaded)
}

impl Catalog {
    fn live_node(&self, id: u64) -> Option<&v2::QueryNode> {
        let id = ParticipantId(id);
        self.query_nodes.get(&id).filter(|_| self.participants.contains(&id))
    }

    /// Whether a node may get and keep replicas.
    fn is_open(&self, id: u64) -> bool {
        self.live_node(id).is_some_and(|node| !node.draining)
    }

    fn open_nodes(&self) -> impl Iterator<Item = &v2::QueryNode> {
        self.query_nodes.values().filter(|node| self.is_open(node.participant))
    }

    /// The memory that the chosen replicas take on a node.
    fn used_bytes(&self, node: u64, counts: impl Fn(&v2::Copy) -> bool) -> u64 {
        let here = |place: &&v2::Place| place.copies.iter().any(|it| it.node == node && counts(it));
        self.replicas.values().filter(here).fold(0, |sum, place| sum.saturating_add(place.memory_bytes))
    }

    fn utilization(&self, node: &v2::QueryNode) -> f64 {
        self.used_bytes(node.participant, stays) as f64 / node.memory_bytes as f64
    }

    fn serving(&self, place: &v2::Place) -> u32 {
        place.copies.iter().filter(|it| serves(it) && self.live_node(it.node).is_some()).count() as u32
    }

    /// The load that a segment's replicas follow, unless the segment is no longer in a loaded collection.
    fn load_of(&self, id: SegmentId) -> Option<&v2::CollectionLoad> {
        let segment = self.segments.get(&id).filter(|it| it.state() == SegmentState::Flushed)?;
        let collection = CollectionId(segment.collection);
        self.loads.get(&collection).filter(|_| self.collections.contains_key(&collection))
    }

    pub(super) fn check_replica_moves(&self, judge: &mut Judge<'_>, changes: &[CatalogChange]) {
        let places = changes.iter().filter_map(|change| match change {
            CatalogChange::Replicas(id, place) => Some((*id, place.as_ref())),
            _ => None,
        });
        // If one log entry changes several segments, the later changes depend on the earlier ones.
        let is_only_change = places.clone().count() == 1;

        for (id, after) in places {
            let Some((before, load)) = self.replicas.get(&id).zip(self.load_of(id)) else { continue };
            let serving = after.map_or(0, |after| self.serving(after));
            let needed =
                self.serving(before).min(load.replicas).min(after.map_or(u32::MAX, |it| it.replicas));
            judge.check(Promise::ReplicaKept, serving >= needed, || {
                format!("segment {id} is left with {serving} serving replicas, instead of {needed}")
            });

            let is_settled = |after: &&v2::Place| {
                load.tenant.is_empty() && [before.replicas, after.replicas] == [load.replicas; 2]
            };
            if let Some(after) = after.filter(is_settled).filter(|_| is_only_change) {
                self.check_evictions(judge, before, after);
            }
        }
    }

    /// A healthy node loses a replica only to an emptier node.
    fn check_evictions(&self, judge: &mut Judge<'_>, before: &v2::Place, after: &v2::Place) {
        let is_evicted =
            |old: &&v2::Copy| stays(old) && !after.copies.iter().any(|it| it.node == old.node && stays(it));
        let emptiest = self.open_nodes().map(|node| self.utilization(node)).fold(f64::MAX, f64::min);

        for old in before.copies.iter().filter(is_evicted).filter(|old| self.is_open(old.node)) {
            let utilization = self.live_node(old.node).map_or(0.0, |node| self.utilization(node));
            judge.check(Promise::ReplicaKept, emptiest <= utilization * BALANCED_SHARE + 0.001, || {
                format!(
                    "segment {} leaves query node {}, which is {utilization:.3} full; the emptiest is {emptiest:.3} full",
                    before.segment, old.node
                )
            });
        }
    }

    pub(super) fn misplaced_segment(&self) -> Option<String> {
        self.segments.keys().find_map(|id| {
            let load = self.load_of(*id).filter(|load| load.replicas > 0)?;
            let Some(place) = self.replicas.get(id) else {
                return Some(format!(
                    "segment {id} is flushed and its collection is loaded, but it has no route"
                ));
            };

            let staying = Vec::from_iter(place.copies.iter().filter(|it| stays(it)));
            if let Some(stranded) = staying.iter().find(|it| !self.is_open(it.node)) {
                return Some(format!(
                    "segment {id} stays on query node {}, which is drained or gone",
                    stranded.node
                ));
            }
            if staying.len() > load.replicas as usize {
                return Some(format!(
                    "segment {id} has {} replicas instead of {}",
                    staying.len(),
                    load.replicas
                ));
            }

            // The status does not show which nodes a tenant may use.
            let is_lacking = staying.len() < load.replicas as usize && load.tenant.is_empty();
            let fits = |node: &&v2::QueryNode| {
                place.copies.iter().all(|it| it.node != node.participant)
                    && self.used_bytes(node.participant, |_| true).saturating_add(place.memory_bytes)
                        <= node.memory_bytes
            };
            let node = self.open_nodes().filter(|_| is_lacking).find(fits)?;
            Some(format!(
                "segment {id} lacks a replica, although query node {} has memory for it",
                node.participant
            ))
        })
    }
}
