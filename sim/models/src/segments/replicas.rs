//! A loaded segment gets its replicas if there is memory for them, and a replica moves only for a cause.

use super::Catalog;
use crate::{
    judge::{Judge, Promise},
    status::{Accepted, CatalogChange, Commit, satisfies},
};
use quorate_core::{
    limits::TROUBLED_REPLICAS,
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::{
    v1::SegmentState,
    v2::{self, CopyState},
};

/// Replicas move while the emptiest node's memory utilization is below this share of the fullest node's.
const BALANCED_SHARE: f64 = 0.9;
/// Covers the rounding of utilizations.
const MARGIN: f64 = 0.02;
/// The masters consider only so many segments of a node for a move, and only so many nodes. In a cluster with no more
/// than that, they see every possible move.
const COMPARED_SEGMENTS: usize = 16;
const COMPARED_NODES: usize = 8;

pub(super) fn serves(replica: &v2::Copy) -> bool {
    matches!(replica.state(), CopyState::Loaded | CopyState::Leaving)
}

/// Whether a replica is meant to stay on its node.
pub(super) fn stays(replica: &v2::Copy) -> bool {
    matches!(replica.state(), CopyState::Queued | CopyState::Loading | CopyState::Loaded)
}

pub(super) fn count(place: &v2::Place, state: CopyState) -> usize {
    place.copies.iter().filter(|it| it.state() == state).count()
}

/// Whether so many nodes have failed to load a segment that no other is asked for now.
pub(super) fn is_troubled(place: &v2::Place) -> bool {
    count(place, CopyState::Failed) + count(place, CopyState::Overdue) >= TROUBLED_REPLICAS
}

/// Whether a replica takes memory that its node has not been told to free.
pub(super) fn is_kept(replica: &v2::Copy) -> bool {
    !matches!(replica.state(), CopyState::Releasing | CopyState::Failed | CopyState::Away)
}

/// Whether a node has a segment cached, or has loaded it so late that another replica may be surplus.
fn offers(report: &v2::ReportCopiesRequest, segment: u64) -> bool {
    report.cached.contains(&segment)
        || report.loaded.iter().any(|it| it.copy.is_some_and(|it| it.segment == segment))
}

impl Catalog {
    fn live_node(&self, id: u64) -> Option<&v2::QueryNode> {
        let id = ParticipantId(id);
        self.query_nodes.get(&id).filter(|_| self.participants.contains_key(&id))
    }

    /// Whether a node may get and keep replicas.
    pub(super) fn is_open(&self, id: u64) -> bool {
        self.live_node(id).is_some_and(|node| !node.draining)
    }

    pub(super) fn open_nodes(&self) -> impl Iterator<Item = &v2::QueryNode> {
        self.query_nodes.values().filter(|node| self.is_open(node.participant))
    }

    /// The memory that the chosen replicas take on a node.
    pub(super) fn used_bytes(&self, node: u64, counts: impl Fn(&v2::Copy) -> bool) -> u64 {
        let here = |place: &&v2::Place| place.copies.iter().any(|it| it.node == node && counts(it));
        self.replicas.values().filter(here).fold(0, |sum, place| sum.saturating_add(place.memory_bytes))
    }

    pub(super) fn label(&self, node: u64, name: &str) -> &str {
        let labels = self.profiles.get(&ParticipantId(node)).map_or(&[][..], |it| &it.labels);
        labels.iter().find(|it| it.name == name).map_or("", |it| &it.value)
    }

    /// A node without an address has a host of its own.
    pub(super) fn host(&self, node: u64) -> Result<&str, u64> {
        let id = ParticipantId(node);
        let host = self.participants.get(&id).or_else(|| Some(&self.profiles.get(&id)?.host));
        host.map(String::as_str).filter(|host| !host.is_empty()).ok_or(node)
    }

    /// Whether the tenant and the selectors of a segment's collection admit a node.
    fn is_allowed(&self, place: &v2::Place, node: u64) -> bool {
        let Some(load) = self.loads.get(&CollectionId(place.collection)) else { return true };
        let labels = self.profiles.get(&ParticipantId(node)).map_or(&[][..], |it| &it.labels);

        (load.tenant.is_empty()
            || self.tenant_nodes.get(&load.tenant).is_some_and(|it| it.nodes.contains(&node)))
            && satisfies(labels, &load.required)
    }

    /// The nodes that could take another replica of a segment if they had the memory.
    pub(super) fn allowed_nodes(&self, place: &v2::Place) -> impl Iterator<Item = &v2::QueryNode> {
        self.open_nodes().filter(move |node| {
            place.copies.iter().all(|it| it.node != node.participant)
                && self.is_allowed(place, node.participant)
        })
    }

    /// The nodes that could take another replica of a segment.
    pub(super) fn candidates(&self, place: &v2::Place) -> impl Iterator<Item = &v2::QueryNode> {
        self.allowed_nodes(place).filter(move |node| {
            let used = self.used_bytes(node.participant, |it| is_kept(it) || !self.has_reconciler);
            used.saturating_add(place.memory_bytes) <= node.memory_bytes
        })
    }

    /// Those of them whose recent loads have not failed.
    pub(super) fn trusted_candidates(&self, place: &v2::Place) -> impl Iterator<Item = &v2::QueryNode> {
        self.candidates(place).filter(|node| node.suspect_until_ms == 0)
    }

    fn utilization(&self, node: &v2::QueryNode) -> f64 {
        self.used_bytes(node.participant, stays) as f64 / node.memory_bytes as f64
    }

    fn serving(&self, place: &v2::Place) -> u32 {
        place.copies.iter().filter(|it| serves(it) && self.live_node(it.node).is_some()).count() as u32
    }

    /// The load that a segment's replicas follow, unless the segment is no longer in a loaded collection.
    pub(super) fn load_of(&self, id: SegmentId) -> Option<&v2::CollectionLoad> {
        let segment = self.segments.get(&id).filter(|it| it.state() == SegmentState::Flushed)?;
        let collection = CollectionId(segment.collection);
        self.loads.get(&collection).filter(|_| self.collections.contains_key(&collection))
    }

    pub(super) fn check_replica_moves(&self, judge: &mut Judge<'_>, commit: &Commit<'_>) {
        let places = commit.catalog.iter().filter_map(|change| match change {
            CatalogChange::Replicas(id, place) => Some((*id, place.as_ref())),
            _ => None,
        });
        // If one log entry changes several segments, the later changes depend on the earlier ones.
        let is_only_change = places.clone().count() == 1;

        for (id, after) in places {
            let Some((before, load)) = self.replicas.get(&id).zip(self.load_of(id)) else { continue };
            let serving = after.map_or(0, |after| self.serving(after));
            let mut needed =
                self.serving(before).min(load.replicas).min(after.map_or(u32::MAX, |it| it.replicas));
            if self.has_reconciler && before.copies.iter().any(|it| self.may_lack_memory(it.node, commit)) {
                needed = needed.min(1);
            }
            judge.check(Promise::ReplicaKept, serving >= needed, || {
                format!("segment {id} is left with {serving} serving replicas, instead of {needed}")
            });

            let is_settled = |after: &&v2::Place| {
                load.tenant.is_empty() && [before.replicas, after.replicas] == [load.replicas; 2]
            };
            if let Some(after) = after.filter(is_settled).filter(|_| is_only_change) {
                self.check_evictions(judge, (before, after), commit);
            }
        }
    }

    /// Whether a node is above its memory, or would be with what this log entry assigns to it.
    fn may_lack_memory(&self, node: u64, commit: &Commit<'_>) -> bool {
        let is_new = |place: &&v2::Place| {
            let is_here = |place: &v2::Place| place.copies.iter().any(|it| it.node == node && is_kept(it));
            is_here(place) && !self.replicas.get(&SegmentId(place.segment)).is_some_and(is_here)
        };
        let changed = commit.catalog.iter().filter_map(|change| match change {
            CatalogChange::Replicas(_, place) => place.as_ref(),
            _ => None,
        });

        let used = changed
            .filter(is_new)
            .map(|it| it.memory_bytes)
            .fold(self.used_bytes(node, is_kept), u64::saturating_add);
        self.live_node(node).is_some_and(|it| used > it.memory_bytes)
    }

    /// Whether a loaded replica has a reason to move that is not the balance.
    fn must_move(&self, (before, after): (&v2::Place, &v2::Place), from: u64, commit: &Commit<'_>) -> bool {
        // The same entry may first have reinstated another replica, or given up on an overdue one.
        let spreads = |to: &v2::Copy| {
            let mut others = after.clone();
            others.copies.retain(|it| it.node != to.node);
            [before, &others]
                .iter()
                .any(|it| self.collisions(it, to.node, from) < self.collisions(it, from, from))
        };
        !self.is_allowed(before, from)
            || self.may_lack_memory(from, commit)
            || after
                .copies
                .iter()
                .filter(|it| before.copies.iter().all(|old| old.node != it.node))
                .any(spreads)
            || matches!(commit.request, Some(Accepted::ReportCopies(report)) if offers(report, before.segment))
            || count(before, CopyState::Loaded) > before.replicas as usize
    }

    /// A healthy node loses a replica only to an emptier node.
    fn check_evictions(&self, judge: &mut Judge<'_>, places: (&v2::Place, &v2::Place), commit: &Commit<'_>) {
        let (before, after) = places;
        // If one entry adds several replicas, a later move follows from an earlier one.
        let added = after.copies.iter().filter(|new| before.copies.iter().all(|it| it.node != new.node));
        if self.has_reconciler && added.clone().count() > 1 {
            return;
        }

        let is_evicted = |old: &&v2::Copy| {
            let has_excuse =
                self.has_reconciler && (!serves(old) || self.must_move(places, old.node, commit));
            stays(old) && !has_excuse && !after.copies.iter().any(|it| it.node == old.node && stays(it))
        };
        let emptiest = self.open_nodes().map(|node| self.utilization(node)).fold(f64::MAX, f64::min);

        for old in before.copies.iter().filter(is_evicted).filter(|old| self.is_open(old.node)) {
            let utilization = self.live_node(old.node).map_or(0.0, |node| self.utilization(node));
            for to in added.clone().filter_map(|new| self.live_node(new.node)) {
                let filled = self.used_bytes(to.participant, stays).saturating_add(after.memory_bytes) as f64
                    / to.memory_bytes as f64;
                judge.check(Promise::ReplicaKept, filled < utilization, || {
                    format!(
                        "segment {} moves to query node {}, which does not improve the balance",
                        after.segment, to.participant
                    )
                });
            }

            judge.check(Promise::ReplicaKept, emptiest <= utilization * BALANCED_SHARE + 0.001, || {
                format!(
                    "segment {} leaves query node {}, which is {utilization:.3} full; the emptiest is {emptiest:.3} full",
                    before.segment, old.node
                )
            });
        }
    }

    /// A tenant that may use fewer query nodes than it should, although there are more.
    pub(super) fn short_tenant(&self) -> Option<String> {
        self.tenant_nodes.iter().find_map(|(name, set)| {
            let is_away =
                |id| self.query_nodes.get(&ParticipantId(id)).is_some_and(|it| it.away_until_ms != 0);
            let open = set.nodes.iter().filter(|node| self.is_open(**node) || is_away(**node)).count();
            let wanted = self.open_nodes().count().min(*self.tenant_sizes.get(name)? as usize);
            (open < wanted).then(|| format!("tenant {name} has {open} query nodes instead of {wanted}"))
        })
    }

    /// A replica whose move would make two clearly uneven nodes more even, while no other move is in progress.
    pub(super) fn imbalance(&self) -> Option<String> {
        let is_settled = |place: &v2::Place| {
            place.copies.len() == place.replicas as usize
                && place.copies.iter().all(|it| it.state() == CopyState::Loaded)
        };
        if self.replicas.len() > COMPARED_SEGMENTS
            || self.query_nodes.len() > COMPARED_NODES
            || !self.replicas.values().all(is_settled)
        {
            return None;
        }

        self.replicas.values().find_map(|place| {
            let to = self
                .trusted_candidates(place)
                .min_by(|one, two| self.utilization(one).total_cmp(&self.utilization(two)))?;
            let (before, added) = (self.utilization(to), place.memory_bytes as f64 / to.memory_bytes as f64);
            let is_fuller = |from: &&v2::QueryNode| {
                let share = self.utilization(from);
                let id = from.participant;
                let keeps_spread =
                    self.collisions(place, to.participant, id) <= self.collisions(place, id, id);
                (keeps_spread || !self.has_reconciler)
                    && before < share * (BALANCED_SHARE - MARGIN)
                    && before + added < share * (1.0 - MARGIN)
            };

            let from = place.copies.iter().filter_map(|it| self.live_node(it.node)).find(is_fuller)?;
            Some(format!(
                "segment {} stays on query node {}, although node {} is emptier",
                place.segment, from.participant, to.participant
            ))
        })
    }

    /// A segment, and a drained node on which one of its replicas is meant to stay.
    pub(super) fn undrained(&self) -> Option<(u64, u64)> {
        let is_drained = |node| self.live_node(node).is_some_and(|it| it.draining);
        self.replicas.values().find_map(|place| {
            let replica = place.copies.iter().find(|it| stays(it) && is_drained(it.node))?;
            Some((place.segment, replica.node))
        })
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
            let is_barred = |node| self.has_reconciler && !self.is_allowed(place, node);
            if let Some(stranded) = staying.iter().find(|it| !self.is_open(it.node) || is_barred(it.node)) {
                return Some(format!(
                    "segment {id} stays on query node {}, which is drained, gone or not in its pool",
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

            let away = if staying.is_empty() { 0 } else { count(place, CopyState::Away) };
            let is_lacking = staying.len() + away < load.replicas as usize && !is_troubled(place);
            let node = self.candidates(place).next().filter(|_| is_lacking)?;
            Some(format!(
                "segment {id} lacks a replica, although query node {} has memory for it",
                node.participant
            ))
        })
    }
}
