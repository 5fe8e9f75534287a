//! Segment assignment: segments are sealed and flushed, replicas placed, and channels assigned.

mod availability;
mod channels;
mod leases;
mod replicas;
mod sealing;

use crate::{
    judge::{Judge, Promise},
    known::KnownFault,
    set_member,
    status::{CatalogChange, Commit},
};
use core::time::Duration;
use leases::Leases;
use quorate_core::types::{CollectionId, ParticipantId, SegmentId, Time};
use quorate_proto::{v1 as pb, v2};
use sealing::Sealing;
use std::collections::{BTreeMap, BTreeSet};

/// The number of log entries with other assignments that one assignment may have to wait for.
const QUEUED_ENTRIES: u32 = 4;

#[derive(Clone, Default)]
pub(crate) struct Segments {
    catalog: Catalog,
    sealing: Sealing,
    pub(crate) leases: Leases,
    channel_wait: Wait,
    replica_wait: Wait,
    known_waits: BTreeMap<KnownFault, Wait>,
}

/// The catalog as the API shows it.
#[derive(Clone, Default)]
struct Catalog {
    collections: BTreeMap<CollectionId, pb::Collection>,
    loads: BTreeMap<CollectionId, v2::CollectionLoad>,
    segments: BTreeMap<SegmentId, pb::Segment>,
    replicas: BTreeMap<SegmentId, v2::Place>,
    /// The writer of each channel.
    owners: BTreeMap<(CollectionId, u32), ParticipantId>,
    epochs: BTreeMap<(CollectionId, u32), u64>,
    /// The host of each live participant.
    participants: BTreeMap<ParticipantId, String>,
    tenant_sizes: BTreeMap<String, u32>,
    tenant_nodes: BTreeMap<String, v2::TenantNodes>,
    writers: BTreeSet<ParticipantId>,
    query_nodes: BTreeMap<ParticipantId, v2::QueryNode>,
}

/// An assignment that the masters could make, and since when they have not made it.
#[derive(Clone, Default)]
struct Wait {
    problem: Option<String>,
    since: Time,
    /// How long the masters may wait for others before they act.
    allowed: Duration,
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Segments {
    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, commit: &Commit<'_>) {
        self.sealing.take_request(commit.request);
        let catalog = &mut self.catalog;

        // An assignment is judged by the new status of the processes, and by the old status of the assignments.
        for change in &commit.catalog {
            match change {
                CatalogChange::Collection(id, it) => {
                    set(&mut catalog.collections, *id, it.clone().filter(|it| !it.dropped));
                }
                CatalogChange::Load(id, it) => set(&mut catalog.loads, *id, it.clone()),
                CatalogChange::Participant(id, it) => {
                    let host = it.as_ref().filter(|it| !it.is_being_removed).map(|it| it.host.clone());
                    set(&mut catalog.participants, *id, host);
                    self.leases.set(judge.now, *id, it.as_ref().map(|it| it.lease));
                }
                CatalogChange::Tenant(name, it) => set(&mut catalog.tenant_sizes, name.clone(), *it),
                CatalogChange::TenantNodes(name, it) => {
                    set(&mut catalog.tenant_nodes, name.clone(), it.clone());
                }
                CatalogChange::Writer(id, it) => set_member(&mut catalog.writers, *id, it.is_some()),
                CatalogChange::QueryNode(id, it) => set(&mut catalog.query_nodes, *id, *it),
                CatalogChange::Segment(id, it) => {
                    self.sealing.check(judge, catalog, commit.request, *id, it.as_ref());
                    set(&mut catalog.segments, *id, it.clone());
                }
                CatalogChange::Channel(..) | CatalogChange::Replicas(..) => {}
            }
        }
        catalog.check_channel_moves(judge, &commit.catalog);
        catalog.check_replica_moves(judge, &commit.catalog);

        for change in &commit.catalog {
            match change {
                CatalogChange::Channel(key, it) => {
                    set(&mut catalog.owners, *key, it.as_ref().map(|it| ParticipantId(it.writer)));
                    set(&mut catalog.epochs, *key, it.as_ref().map(|it| it.epoch));
                }
                CatalogChange::Replicas(id, it) => set(&mut catalog.replicas, *id, it.clone()),
                _ => {}
            }
        }
    }

    pub(crate) fn check_deadlines(&mut self, judge: &mut Judge<'_>) {
        self.leases.check_deadlines(judge);

        let catalog = &self.catalog;
        let channels = (!catalog.writers.is_empty()).then(|| catalog.misassigned_channel());
        self.channel_wait.check(judge, Promise::ChannelOwned, channels);

        let replicas = (!catalog.query_nodes.is_empty()).then(|| {
            catalog.misplaced_segment().or_else(|| catalog.short_tenant()).or_else(|| catalog.imbalance())
        });
        self.replica_wait.check(judge, Promise::ReplicaPlaced, replicas);

        for (fault, find, allowed) in availability::RISKS {
            if judge.includes(fault) {
                let wait =
                    self.known_waits.entry(fault).or_insert_with(|| Wait { allowed, ..Wait::default() });
                wait.check(judge, fault.promise(), Some(find(catalog)));
            }
        }
    }
}

impl Wait {
    /// `finding` is `None` if there is no process that anything could be assigned to.
    fn check(&mut self, judge: &mut Judge<'_>, promise: Promise, finding: Option<Option<String>>) {
        let is_judged = finding.is_some();
        let problem = finding.flatten();
        if problem != self.problem {
            *self = Self { since: judge.now, problem, allowed: self.allowed };
        }

        if let Some(problem) = &self.problem {
            // The masters do a limited amount of work in each log entry, and others may come first.
            let due = (self.since, self.allowed + judge.commit_time() * QUEUED_ENTRIES);
            judge.check_masters_deadline(promise, due, || problem.clone());
        } else if is_judged {
            judge.check(promise, true, String::new);
        }
    }
}
