//! Chooses the query nodes of each tenant that has a loaded collection. Tenants get separate nodes while there are enough,
//! and the nodes of one tenant are spread across failure domains.

use super::{
    super::{
        super::{Tables, Txn},
        copies::wake_reconciler,
        spread::Collisions,
    },
    Position, Step,
    fleet::{Fleet, Pool},
};
use crate::{
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId},
};
use core::ops::Bound::{Excluded, Unbounded};
use quorate_proto::{message, v2};

/// A node is large enough for a tenant if it has this many times its share of the tenant's bytes.
const HEADROOM: u64 = 2;

/// What speaks against a node, the most important first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    is_suspect: bool,
    missing_bytes: u64,
    /// With this node, the tenant has too few values of the spread label, or too few hosts, for its replicas.
    lacks_domains: (bool, bool),
    other_tenants: u64,
    collisions: Collisions,
}

/// The nodes of one tenant while they are chosen, by their positions in the fleet.
struct Selection<'a> {
    fleet: &'a Fleet,
    /// All nodes, with the spread label of the tenant's collections.
    pool: &'a Pool,
    /// The memory that each node should have.
    wanted_bytes: u64,
    /// The most replicas that a collection of the tenant has.
    replicas: usize,
    /// How many other tenants use each node.
    shared: Vec<u64>,
    is_chosen: Vec<bool>,
    /// How many chosen nodes have each number as their domain, and as their host.
    counts: Vec<Collisions>,
    /// How many domains and hosts the chosen nodes cover.
    covered: (usize, usize),
}

impl Selection<'_> {
    fn set(&mut self, at: usize, is_chosen: bool) {
        debug_assert_ne!(self.is_chosen[at], is_chosen, "a node is chosen once");
        let (domain, host) = self.pool.domains[at];
        let count = |chosen: &mut usize, covered: &mut usize| {
            *covered -= usize::from(*chosen > 0);
            *chosen = if is_chosen { *chosen + 1 } else { *chosen - 1 };
            *covered += usize::from(*chosen > 0);
        };

        self.is_chosen[at] = is_chosen;
        count(&mut self.counts[domain as usize].0, &mut self.covered.0);
        count(&mut self.counts[host as usize].1, &mut self.covered.1);
    }

    /// The cost of a node that is not chosen.
    fn cost(&self, at: usize) -> Cost {
        let (domain, host) = self.pool.domains[at];
        let collisions = (self.counts[domain as usize].0, self.counts[host as usize].1);
        let node = &self.fleet.nodes[at];
        Cost {
            is_suspect: node.is_suspect(),
            missing_bytes: self.wanted_bytes.saturating_sub(node.record.memory_bytes),
            lacks_domains: (
                collisions.0 > 0 && self.covered.0 < self.replicas,
                collisions.1 > 0 && self.covered.1 < self.replicas,
            ),
            other_tenants: self.shared[at],
            collisions,
        }
    }

    fn best(&self) -> Option<usize> {
        let free = self.pool.members.iter().copied().filter(|at| !self.is_chosen[*at]);
        free.min_by_key(|at| (self.cost(*at), self.fleet.nodes[*at].fill))
    }

    /// Exchanges a chosen node for a cheaper one, if there is one.
    fn improve(&mut self, at: usize) -> usize {
        self.set(at, false);
        let own = self.cost(at);
        let better =
            if own == Cost::default() { None } else { self.best().filter(|it| self.cost(*it) < own) };

        self.set(better.unwrap_or(at), true);
        better.unwrap_or(at)
    }
}

fn loads_of<'a>(tables: &'a Tables, tenant: &str) -> impl Iterator<Item = &'a v2::CollectionLoad> + use<'a> {
    let all = (tenant.to_owned(), CollectionId(0))..=(tenant.to_owned(), CollectionId(u64::MAX));
    tables.places.loads_of.range(all).filter_map(|(_, id)| tables.places.loads.get(id))
}

impl Step {
    /// Renews the nodes of the tenant after `last`, which then becomes `last`.
    pub(super) fn renew_next_tenant(&mut self, txn: &mut Txn<'_>, last: &mut String) -> Position {
        let table = &txn.tables().places;
        let loaded = table.loads_of.get_next(&(last.clone(), CollectionId(u64::MAX))).map(|(name, _)| name);
        let recorded =
            table.tenant_nodes.range((Excluded(last.clone()), Unbounded)).next().map(|(name, _)| name);
        let name = loaded.into_iter().chain(recorded).min()?.clone();

        if loads_of(txn.tables(), &name).next().is_none() {
            txn.delete::<v2::TenantNodes>(&name);
            self.tenant_changed(txn, &name, false);
        } else {
            self.renew_tenant(txn, &name);
        }
        *last = name;
        Some(vec![0])
    }

    /// A segment has found no memory, so its tenant may have outgrown a small node.
    pub(super) fn renew_tenant_of(&mut self, txn: &mut Txn<'_>, collection: CollectionId) {
        if let Some(load) = txn.tables().places.load(collection).filter(|load| !load.tenant.is_empty()) {
            self.renew_tenant(txn, &load.tenant.clone());
        }
    }

    fn renew_tenant(&mut self, txn: &mut Txn<'_>, name: &String) {
        let before = txn.tables().places.tenant_nodes.get(name).map(|record| record.nodes.clone());
        let nodes = self.choose_nodes(txn.tables(), name, before.as_deref().unwrap_or_default());
        if before.as_ref() == Some(&nodes) {
            return;
        }

        let has_copies = |id: &u64| txn.tables().places.usage(ParticipantId(*id)).copies > 0;
        let must_vacate = before.iter().flatten().any(|id| !nodes.contains(id) && has_copies(id));
        mark::reach_if(before.is_some(), CodePath::TenantNodesChanged);
        txn.put(name, message!(v2::TenantNodes { nodes: nodes }));
        self.tenant_changed(txn, name, must_vacate);
    }

    fn tenant_changed(&mut self, txn: &mut Txn<'_>, name: &str, must_vacate: bool) {
        self.fleet.forget();
        // An earlier tenant may now find a node of its own.
        wake_reconciler(txn, true);

        let collections = loads_of(txn.tables(), name).filter(|_| must_vacate).map(|load| load.collection);
        for collection in Vec::from_iter(collections) {
            txn.edit(&CollectionId(collection), |load: &mut v2::CollectionLoad| load.scanned = Some(0));
        }
    }

    fn choose_nodes(&mut self, tables: &Tables, name: &str, before: &[u64]) -> Vec<u64> {
        let size = tables.tenants.get(name).map_or(0, |tenant| tenant.query_nodes as usize);
        let spread = loads_of(tables, name).map(|load| &load.spread).find(|label| !label.is_empty());
        let all = message!(v2::CollectionLoad { spread: spread.cloned().unwrap_or_default() });
        let pool = self.fleet.pool_for(tables, &all);
        let count = self.fleet.nodes.len();
        self.fleet.effort += count / 8 + count * size.min(count) / 256;

        let bytes = loads_of(tables, name)
            .filter_map(|it| tables.places.wanted_bytes.get(&CollectionId(it.collection)));
        let bytes = bytes.copied().fold(0, u64::saturating_add);
        let wanted_bytes = (bytes / size.max(1) as u64).saturating_mul(HEADROOM);

        let fleet = &self.fleet;
        let users =
            fleet.nodes.iter().map(|node| tables.places.tenants_on.get(&node.id()).copied().unwrap_or(0));
        let mut selection = Selection {
            fleet,
            pool: &pool,
            wanted_bytes,
            replicas: loads_of(tables, name).map(|load| load.replicas as usize).max().unwrap_or(0),
            shared: users.collect(),
            is_chosen: vec![false; count],
            counts: vec![(0, 0); 2 * count],
            covered: (0, 0),
        };

        let mut chosen = Vec::new();
        for at in before.iter().filter_map(|id| fleet.position(ParticipantId(*id))) {
            selection.shared[at] = selection.shared[at].saturating_sub(1);
            if (fleet.nodes[at].is_open() || fleet.nodes[at].is_away()) && !selection.is_chosen[at] {
                selection.set(at, true);
                chosen.push(at);
            }
        }
        while chosen.len() < size
            && let Some(at) = selection.best()
        {
            selection.set(at, true);
            chosen.push(at);
        }

        let improved =
            chosen.into_iter().map(|at| if fleet.nodes[at].is_open() { selection.improve(at) } else { at });
        improved.map(|at| fleet.nodes[at].id().0).collect()
    }
}
