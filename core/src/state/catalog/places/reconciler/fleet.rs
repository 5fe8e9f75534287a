//! The query nodes as one step of the reconciler sees them, and the choice of a node for a replica.
//!
//! A step compares every node for each replica, so it copies what it needs into a vector when it first chooses.

use super::{
    super::{
        super::{Tables, Txn},
        copies::store,
        spread::{Collisions, collisions, domains_of, occupies},
        usage::{Usage, fill},
    },
    WRITE,
};
use crate::{
    selector::Condition,
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::v2;
use std::{collections::BTreeMap, rc::Rc};

/// Comparing so many nodes takes as long as reading one place.
const COMPARISONS_OF_READ: usize = 256;

#[derive(Clone, Copy)]
pub(super) struct Node {
    pub(super) record: v2::QueryNode,
    pub(super) usage: Usage,
    /// The share of its memory that the replicas take which are to stay.
    pub(super) fill: u64,
}

impl Node {
    fn of(tables: &Tables, record: v2::QueryNode) -> Self {
        let usage = tables.places.usage(ParticipantId(record.participant));
        Self { record, usage, fill: fill(usage.staying_bytes, &record) }
    }

    pub(super) const fn id(&self) -> ParticipantId {
        ParticipantId(self.record.participant)
    }

    pub(super) const fn is_open(&self) -> bool {
        !self.record.gone && !self.record.draining
    }

    pub(super) const fn is_away(&self) -> bool {
        self.record.away_until_ms != 0 && !self.record.draining
    }

    pub(super) const fn is_suspect(&self) -> bool {
        self.record.suspect_until_ms != 0
    }

    /// Whether so many more bytes fit, once the node has released what it was told to.
    pub(super) const fn fits(&self, bytes: u64) -> bool {
        self.usage.kept_bytes.saturating_add(bytes) <= self.record.memory_bytes
    }

    /// Its fill with so many more bytes.
    pub(super) fn fill_with(&self, bytes: u64) -> u64 {
        fill(self.usage.staying_bytes.saturating_add(bytes), &self.record)
    }
}

/// The nodes that a load may use. Its vectors follow the order of [`Fleet::nodes`].
pub(super) struct Pool {
    load: v2::CollectionLoad,
    allows: Vec<bool>,
    /// The open nodes among those that are allowed.
    pub(super) members: Vec<usize>,
    /// Numbers for the [domains](domains_of) of each node.
    pub(super) domains: Vec<(u32, u32)>,
}

impl Pool {
    fn new(tables: &Tables, nodes: &[Node], load: &v2::CollectionLoad) -> Self {
        let required = Vec::from_iter(load.required.iter().cloned().map(Condition::new));
        let mut of_tenant = tables.places.tenant_nodes.get(&load.tenant).cloned().unwrap_or_default().nodes;
        of_tenant.sort_unstable();

        let allows = Vec::from_iter(nodes.iter().map(|node| {
            let labels = tables.profiles.get(node.id()).map_or(&[][..], |it| &it.labels);
            (load.tenant.is_empty() || of_tenant.binary_search(&node.id().0).is_ok())
                && required.iter().all(|condition| condition.matches(labels))
        }));
        let members = (0..nodes.len()).filter(|at| allows[*at] && nodes[*at].is_open()).collect();

        let mut numbers = BTreeMap::new();
        let mut number = |domain| {
            let next = numbers.len() as u32;
            *numbers.entry(domain).or_insert(next)
        };
        let domains = nodes.iter().map(|node| domains_of(tables, node.id().0, &load.spread));
        let domains = domains.map(|(domain, host)| (number(domain), number(host))).collect();
        Self { load: load.clone(), allows, members, domains }
    }

    fn suits(&self, load: &v2::CollectionLoad) -> bool {
        (&self.load.tenant, &self.load.required, &self.load.spread)
            == (&load.tenant, &load.required, &load.spread)
    }
}

/// A node that can take a replica.
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) node: Node,
    pub(super) collisions: Collisions,
}

#[derive(Default)]
pub(super) struct Fleet {
    /// In the order of their ids. Empty until [`pool`](Self::pool) is called.
    pub(super) nodes: Vec<Node>,
    pools: Vec<Rc<Pool>>,
    /// How much the step has done, in reads of places.
    pub(super) effort: usize,
}

impl Fleet {
    /// Must be called when a node is deleted, or the nodes of a tenant change.
    pub(super) fn forget(&mut self) {
        self.nodes.clear();
        self.pools.clear();
    }

    /// Writes a place, and follows the usage of its nodes.
    pub(super) fn store(&mut self, txn: &mut Txn<'_>, place: v2::Place) {
        let old = txn.tables().places.place(SegmentId(place.segment)).map_or(&[][..], |old| &old.copies);
        let nodes = Vec::from_iter(old.iter().chain(&place.copies).map(|copy| ParticipantId(copy.node)));

        store(txn, place);
        self.effort += WRITE;
        self.refresh(txn.tables(), &nodes);
    }

    /// Must be called when the record of a node has changed.
    pub(super) fn refresh(&mut self, tables: &Tables, ids: &[ParticipantId]) {
        for id in ids {
            if let Some(at) = self.position(*id)
                && let Some(record) = tables.places.node(*id)
            {
                self.nodes[at] = Node::of(tables, *record);
            }
        }
    }

    pub(super) fn position(&self, id: ParticipantId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, Node::id).ok()
    }

    pub(super) fn node(&self, id: u64) -> &Node {
        &self.nodes[self.position(ParticipantId(id)).expect("every replica is on a query node")]
    }

    pub(super) fn fill(&mut self, tables: &Tables) {
        if self.nodes.is_empty() {
            self.nodes.extend(tables.places.nodes.values().map(|record| Node::of(tables, *record)));
            self.effort += self.nodes.len() / 4;
        }
    }

    /// `None`: the collection is not loaded.
    pub(super) fn pool(&mut self, tables: &Tables, collection: u64) -> Option<Rc<Pool>> {
        Some(self.pool_for(tables, tables.places.load(CollectionId(collection))?))
    }

    pub(super) fn pool_for(&mut self, tables: &Tables, load: &v2::CollectionLoad) -> Rc<Pool> {
        self.fill(tables);
        if let Some(pool) = self.pools.iter().find(|pool| pool.suits(load)) {
            return Rc::clone(pool);
        }

        self.effort += self.nodes.len() / 2 + self.pools.len() / 16;
        let pool = Rc::new(Pool::new(tables, &self.nodes, load));
        self.pools.push(Rc::clone(&pool));
        pool
    }

    pub(super) fn allows(&self, pool: &Pool, node: u64) -> bool {
        self.position(ParticipantId(node)).is_some_and(|at| pool.allows[at])
    }

    /// The open nodes of a pool.
    pub(super) fn members<'a>(&'a mut self, pool: &'a Pool) -> impl Iterator<Item = &'a Node> {
        self.effort += pool.members.len() / COMPARISONS_OF_READ;
        pool.members.iter().map(|at| &self.nodes[*at])
    }

    /// How many values of the spread label, and how many hosts, a pool has when all its nodes are back.
    pub(super) fn domain_counts(&mut self, pool: &Pool) -> (u32, u32) {
        let is_usable =
            |at: &usize| pool.allows[*at] && (self.nodes[*at].is_open() || self.nodes[*at].is_away());
        let mut seen = vec![(false, false); 2 * self.nodes.len()];
        for (domain, host) in (0..self.nodes.len()).filter(is_usable).map(|at| pool.domains[at]) {
            seen[domain as usize].0 = true;
            seen[host as usize].1 = true;
        }

        self.effort += self.nodes.len() / COMPARISONS_OF_READ;
        (seen.iter().filter(|it| it.0).count() as u32, seen.iter().filter(|it| it.1).count() as u32)
    }

    /// The domains of the replicas of a place, except that on the node `without`.
    fn neighbours(&self, pool: &Pool, place: &v2::Place, without: u64) -> Vec<(u32, u32)> {
        let others = place.copies.iter().filter(|copy| occupies(copy) && copy.node != without);
        others.filter_map(|copy| Some(pool.domains[self.position(ParticipantId(copy.node))?])).collect()
    }

    /// The collisions of a replica on `node`, if the place had none on `without`.
    pub(super) fn collisions(&self, pool: &Pool, place: &v2::Place, node: u64, without: u64) -> Collisions {
        let own = self.position(ParticipantId(node)).map(|at| pool.domains[at]).unwrap_or_default();
        collisions(&own, &self.neighbours(pool, place, without))
    }

    /// The best node for a replica that replaces the one on `without`, which may be 0. A node that is not suspect comes
    /// first, then one in a failure domain of its own, and then the emptiest.
    pub(super) fn choose(
        &mut self,
        pool: &Pool,
        place: &v2::Place,
        without: u64,
        is_suitable: impl Fn(&Node) -> bool,
    ) -> Option<Choice> {
        self.effort += pool.members.len() / COMPARISONS_OF_READ;
        let neighbours = self.neighbours(pool, place, without);
        let mut best = None;

        for &at in &pool.members {
            let node = &self.nodes[at];
            // Most nodes lose even without a collision.
            if best.is_some_and(|(best, _)| (node.is_suspect(), (0, 0), node.fill) >= best) {
                continue;
            }

            let rank = (node.is_suspect(), collisions(&pool.domains[at], &neighbours), node.fill);
            if best.is_none_or(|(best, _)| rank < best)
                && is_suitable(node)
                && place.copies.iter().all(|copy| copy.node != node.id().0)
            {
                best = Some((rank, at));
            }
        }
        best.map(|((_, collisions, _), at)| Choice { node: self.nodes[at], collisions })
    }
}
