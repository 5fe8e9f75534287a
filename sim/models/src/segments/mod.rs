//! Segment assignment: segments are sealed and flushed, replicas placed, and channels assigned.

mod availability;
mod channels;
mod leases;
mod loads;
mod replicas;
mod sealing;

use crate::{
    judge::{Judge, Promise},
    set_member,
    status::{Accepted, CatalogChange, Commit},
};
use core::time::Duration;
use leases::Leases;
use loads::Loads;
use quorate_core::{
    level::RECONCILER_LEVEL,
    types::{CollectionId, ParticipantId, SegmentId, Time},
};
use quorate_proto::{v1 as pb, v2};
use sealing::Sealing;
use std::collections::{BTreeMap, BTreeSet};

/// The number of log entries with other assignments that one assignment may have to wait for.
const QUEUED_ENTRIES: u32 = 4;
/// The same while the reconciler is at work, which may do only one thing in each entry.
const RECONCILER_ENTRIES: u32 = 1_000;

#[derive(Clone, Default)]
pub(crate) struct Segments {
    catalog: Catalog,
    sealing: Sealing,
    pub(crate) leases: Leases,
    channel_wait: Wait,
    replica_wait: Wait,
    loads: Loads,
    /// When the masters have last assigned segments.
    placed_at: Time,
    /// Since when a drained node has had a replica that is meant to stay.
    undrained_since: Option<Time>,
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
    profiles: BTreeMap<ParticipantId, v2::ParticipantProfile>,
    /// Earlier feature levels promise less.
    has_reconciler: bool,
    /// The longest load timeout so far.
    longest_timeout: Duration,
}

/// An assignment that the masters could make, and since when they have not made it.
#[derive(Clone, Default)]
struct Wait {
    problem: Option<String>,
    since: Time,
    /// How many entries with other assignments have come first.
    passed_over: u32,
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Segments {
    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, commit: &Commit<'_>) {
        self.check_drains(judge);
        self.sealing.take_request(commit.request);
        let catalog = &mut self.catalog;
        catalog.has_reconciler = commit.level >= RECONCILER_LEVEL;
        if catalog.has_reconciler && matches!(commit.request, Some(Accepted::PlaceSegments)) {
            self.replica_wait.pass_over(judge.now);
            self.placed_at = judge.now;
        }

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
                CatalogChange::QueryNode(id, it) => {
                    let is_dismissed = matches!(commit.request, Some(Accepted::Dismiss));
                    self.loads.node_changed(judge, catalog, (*id, it.as_ref()), is_dismissed);
                    set(&mut catalog.query_nodes, *id, *it);
                }
                CatalogChange::Segment(id, it) => {
                    self.sealing.check(judge, catalog, commit.request, *id, it.as_ref());
                    set(&mut catalog.segments, *id, it.clone());
                }
                CatalogChange::Profile(id, Some(it)) => set(&mut catalog.profiles, *id, Some(it.clone())),
                CatalogChange::Channel(..) | CatalogChange::Replicas(..) | CatalogChange::Profile(..) => {}
            }
        }
        catalog.check_channel_moves(judge, &commit.catalog);
        catalog.check_replica_moves(judge, commit);

        for change in &commit.catalog {
            match change {
                CatalogChange::Channel(key, it) => {
                    set(&mut catalog.owners, *key, it.as_ref().map(|it| ParticipantId(it.writer)));
                    set(&mut catalog.epochs, *key, it.as_ref().map(|it| it.epoch));
                }
                CatalogChange::Replicas(id, it) => {
                    if catalog.has_reconciler {
                        self.loads.place_changed(judge, catalog, (*id, it.as_ref()));
                        it.iter().for_each(|place| Loads::note_timeout(catalog, place));
                    }
                    set(&mut catalog.replicas, *id, it.clone());
                }
                CatalogChange::Profile(id, None) => set(&mut catalog.profiles, *id, None),
                _ => {}
            }
        }

        if !commit.catalog.is_empty() {
            self.undrained_since = catalog.undrained().map(|_| self.undrained_since.unwrap_or(judge.now));
        }
    }

    /// A drain needs neither memory nor a node's help to give a replica up, so masters that assign nothing have done that.
    fn check_drains(&self, judge: &mut Judge<'_>) {
        let Some(since) = self.undrained_since.filter(|_| self.catalog.has_reconciler) else { return };
        let idle = judge.now.since(since.max(self.placed_at).max(judge.calm.of_masters()));

        judge.check(Promise::ReplicaPlaced, idle <= 2 * judge.commit_time(), || {
            let (segment, node) = self.catalog.undrained().unwrap_or_default();
            format!("segment {segment} stays on the drained query node {node}, and the masters are idle for {idle:?}")
        });
    }

    pub(crate) fn check_deadlines(&mut self, judge: &mut Judge<'_>) {
        self.leases.check_deadlines(judge);
        self.check_drains(judge);

        let catalog = &self.catalog;
        let channels = (!catalog.writers.is_empty()).then(|| catalog.misassigned_channel());
        self.channel_wait.check(judge, Promise::ChannelOwned, channels);

        let replicas = (!catalog.query_nodes.is_empty()).then(|| {
            let risk = || catalog.has_reconciler.then(|| catalog.avoidable_risk()).flatten();
            catalog
                .misplaced_segment()
                .or_else(|| catalog.short_tenant())
                .or_else(risk)
                .or_else(|| catalog.imbalance())
        });
        self.replica_wait.check(judge, Promise::ReplicaPlaced, replicas);

        // Timers come first in the reconciler, but it may have many nodes to clear before them.
        let slack = judge.commit_time() * QUEUED_ENTRIES;
        if catalog.has_reconciler && judge.now.since(self.placed_at) > slack {
            self.loads.check_deadlines(judge, catalog, slack);
        }
    }
}

impl Wait {
    const fn pass_over(&mut self, now: Time) {
        if self.passed_over < RECONCILER_ENTRIES {
            self.passed_over += 1;
            self.since = now;
        }
    }

    /// `finding` is `None` if there is no process that anything could be assigned to.
    fn check(&mut self, judge: &mut Judge<'_>, promise: Promise, finding: Option<Option<String>>) {
        let is_judged = finding.is_some();
        let problem = finding.flatten();
        if problem != self.problem {
            *self = Self { since: judge.now, problem, passed_over: 0 };
        }

        if let Some(problem) = &self.problem {
            // The masters do a limited amount of work in each log entry, and others may come first.
            let due = (self.since, judge.commit_time() * QUEUED_ENTRIES);
            judge.check_masters_deadline(promise, due, || problem.clone());
        } else if is_judged {
            judge.check(promise, true, String::new);
        }
    }
}
