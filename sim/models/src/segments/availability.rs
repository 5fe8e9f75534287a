//! If capacity allows, every segment is served, its replicas are in separate failure domains, tenants have separate nodes,
//! and no node stays above its memory.

use super::{
    Catalog,
    replicas::{is_kept, is_troubled, serves, stays},
};
use quorate_core::types::{ParticipantId, SegmentId};
use quorate_proto::v2::{
    self,
    CopyState::{Away, Leaving, Loaded, Loading, Queued, Releasing},
};
use std::collections::BTreeMap;

/// Whether a segment would be served as soon without one of its replicas.
fn is_spare(place: &v2::Place, replica: &v2::Copy) -> bool {
    let mut others = place.copies.iter().filter(|it| it.node != replica.node);
    is_kept(replica) && others.any(|it| it.state() == Loaded || (stays(it) && !serves(replica)))
}

impl Catalog {
    pub(super) fn loaded_places(&self) -> impl Iterator<Item = &v2::Place> {
        self.replicas.values().filter(|it| it.replicas > 0 && self.load_of(SegmentId(it.segment)).is_some())
    }

    /// Each replica on a node, with its segment.
    pub(super) fn replicas_on(&self, node: u64) -> impl Iterator<Item = (&v2::Place, &v2::Copy)> {
        self.replicas
            .values()
            .filter_map(move |place| Some((place, place.copies.iter().find(|it| it.node == node)?)))
    }

    /// How many replicas of a segment, except that on `without`, share a node's spread label, and how many its host.
    pub(super) fn collisions(&self, place: &v2::Place, node: u64, without: u64) -> (usize, usize) {
        let label = self.load_of(SegmentId(place.segment)).map_or("", |load| &load.spread);
        let others = place.copies.iter().filter(|it| (stays(it) || it.state() == Away) && it.node != without);

        let same_host = others.clone().filter(|it| self.host(it.node) == self.host(node)).count();
        let same_label = others.filter(|it| self.label(it.node, label) == self.label(node, label)).count();
        (if label.is_empty() { same_host } else { same_label }, same_host)
    }

    /// A risk that the masters could remove.
    pub(super) fn avoidable_risk(&self) -> Option<String> {
        let mut nodes = self.open_nodes();
        (self.loaded_places().find_map(|place| self.crowded_out(place).or_else(|| self.badly_spread(place))))
            .or_else(|| nodes.find_map(|node| self.overfull(node).or_else(|| self.neglected_queue(node))))
            .or_else(|| self.shared_node())
    }

    fn crowded_out(&self, place: &v2::Place) -> Option<String> {
        if place.copies.iter().any(stays) || is_troubled(place) {
            return None;
        }

        let node = self.allowed_nodes(place).find(|node| {
            let needed =
                self.replicas_on(node.participant).filter(|(place, it)| is_kept(it) && !is_spare(place, it));
            needed.fold(place.memory_bytes, |sum, (it, _)| sum.saturating_add(it.memory_bytes))
                <= node.memory_bytes
        })?;
        Some(format!(
            "segment {} has no replica, while query node {} holds spare ones",
            place.segment, node.participant
        ))
    }

    fn badly_spread(&self, place: &v2::Place) -> Option<String> {
        let mut movable = place.copies.iter().filter(|it| stays(it) && !is_troubled(place));
        movable.find_map(|from| {
            let own = Some(self.collisions(place, from.node, from.node)).filter(|own| *own != (0, 0))?;
            let to = self.trusted_candidates(place).find(|to| self.collisions(place, to.participant, from.node) < own)?;
            Some(format!(
                "segment {} has replicas in one failure domain, although query node {} has memory for that of node {}",
                place.segment, to.participant, from.node
            ))
        })
    }

    /// Only the last replica of a segment may keep a node above its memory, and only while no other node can take it.
    fn overfull(&self, node: &v2::QueryNode) -> Option<String> {
        let id = node.participant;
        if self.used_bytes(id, is_kept) <= node.memory_bytes {
            return None;
        }

        let must_move = self.used_bytes(id, stays) > node.memory_bytes;
        let (place, _) = self.replicas_on(id).find(|(place, it)| match it.state() {
            Loaded if must_move && !is_troubled(place) && self.candidates(place).next().is_some() => true,
            Loaded | Leaving => is_spare(place, it),
            _ => is_kept(it),
        })?;
        Some(format!("query node {id} is above its memory, and keeps segment {}", place.segment))
    }

    /// A replica waits although its node is idle, or although its node is suspect and another one is not.
    fn neglected_queue(&self, node: &v2::QueryNode) -> Option<String> {
        let id = node.participant;
        let is_idle = self.replicas_on(id).all(|(_, it)| !matches!(it.state(), Loading | Releasing));

        let (place, _) = self.replicas_on(id).filter(|(_, it)| it.state() == Queued).find(|(place, _)| {
            let has_rival = !is_troubled(place) && self.trusted_candidates(place).next().is_some();
            is_idle || (node.suspect_until_ms != 0 && has_rival)
        })?;
        Some(format!("segment {} waits for query node {id} without a reason", place.segment))
    }

    fn shared_node(&self) -> Option<String> {
        let mut users = BTreeMap::<u64, usize>::new();
        for node in self.tenant_nodes.values().flat_map(|it| &it.nodes) {
            *users.entry(*node).or_default() += 1;
        }

        // A tenant with several replicas may share a node for the sake of its failure domain.
        let is_free =
            |name: &String| self.loads.values().all(|load| load.tenant != *name || load.replicas < 2);
        let mut movable =
            self.tenant_nodes.iter().filter(|(name, _)| is_free(name)).flat_map(|(_, it)| &it.nodes);
        let shared = movable.find(|node| users[node] > 1 && self.is_open(**node))?;

        let (count, memory_bytes) = (users[shared], self.query_nodes[&ParticipantId(*shared)].memory_bytes);
        let mut rivals =
            self.open_nodes().filter(|it| it.suspect_until_ms == 0 && it.memory_bytes >= memory_bytes);
        let unused = rivals.find(|it| !users.contains_key(&it.participant))?;
        Some(format!(
            "{count} tenants share query node {shared}, while none uses query node {}",
            unused.participant
        ))
    }
}
