//! Replicas are assigned so that every segment is served, and stays served when one host fails.

use super::{
    Catalog,
    replicas::{serves, stays},
};
use crate::known::KnownFault;
use core::time::Duration;
use quorate_core::types::{ParticipantId, SegmentId};
use quorate_proto::v2;
use std::collections::{BTreeMap, BTreeSet};

/// Describes a risk that the masters could remove.
type Finder = fn(&Catalog) -> Option<String>;

/// How long a query node may try to load a segment before another one is asked.
const LOAD_TIME: Duration = Duration::from_secs(30);

/// Each risk, and how long it may last.
pub(super) const RISKS: [(KnownFault, Finder, Duration); 4] = [
    (KnownFault::SecondCopiesCrowdOutFirst, Catalog::crowded_out_segment, Duration::ZERO),
    (KnownFault::ReplicasOnOneMachine, Catalog::segment_on_one_host, Duration::ZERO),
    (KnownFault::NodeThatCannotLoad, Catalog::unfinished_load, LOAD_TIME),
    (KnownFault::TenantsGetTheSameNodes, Catalog::shared_node, Duration::ZERO),
];

fn nodes_of(place: &v2::Place) -> impl Iterator<Item = u64> {
    place.copies.iter().filter(|it| stays(it)).map(|it| it.node)
}

impl Catalog {
    fn loaded_places(&self) -> impl Iterator<Item = &v2::Place> {
        self.replicas.values().filter(|it| it.replicas > 0 && self.load_of(SegmentId(it.segment)).is_some())
    }

    fn crowded_out_segment(&self) -> Option<String> {
        self.loaded_places().filter(|it| it.copies.is_empty()).find_map(|unserved| {
            let would_fit = |node: &&v2::QueryNode| {
                let here =
                    self.loaded_places().filter(|it| nodes_of(it).any(|other| other == node.participant));
                let spare: u64 = here.filter(|it| nodes_of(it).count() > 1).map(|it| it.memory_bytes).sum();
                let needed = self.used_bytes(node.participant, |_| true) - spare + unserved.memory_bytes;
                spare > 0 && needed <= node.memory_bytes
            };
            let node = self.open_nodes().find(would_fit)?.participant;
            Some(format!(
                "segment {} has no replica, while query node {node} holds second ones",
                unserved.segment
            ))
        })
    }

    fn segment_on_one_host(&self) -> Option<String> {
        let host = |node| self.participants.get(&ParticipantId(node));

        self.loaded_places().filter(|it| nodes_of(it).count() > 1).find_map(|place| {
            let hosts = BTreeSet::from_iter(nodes_of(place).map(host));
            let other = self
                .candidates(place)
                .find(|it| hosts.len() == 1 && !hosts.contains(&host(it.participant)))?;
            Some(format!(
                "segment {} has all its replicas on one host, although query node {} has memory for one",
                place.segment, other.participant
            ))
        })
    }

    fn unfinished_load(&self) -> Option<String> {
        self.loaded_places().filter(|it| !it.copies.iter().any(serves)).find_map(|place| {
            let (node, other) = (nodes_of(place).next()?, self.candidates(place).next()?.participant);
            Some(format!(
                "query node {node} does not load segment {}, and {other} is not tried",
                place.segment
            ))
        })
    }

    fn shared_node(&self) -> Option<String> {
        let tenants = BTreeSet::from_iter(self.loads.values().map(|load| &load.tenant));
        let mut users = BTreeMap::<u64, usize>::new();
        for node in tenants.into_iter().filter_map(|it| self.tenant_nodes.get(it)).flat_map(|it| &it.nodes) {
            *users.entry(*node).or_default() += 1;
        }

        let (shared, count) = users.iter().find(|(_, count)| **count > 1)?;
        let unused = self.open_nodes().find(|it| !users.contains_key(&it.participant))?.participant;
        Some(format!("{count} tenants share query node {shared}, while none uses query node {unused}"))
    }
}
