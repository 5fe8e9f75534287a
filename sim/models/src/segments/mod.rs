//! Segment assignment: segments are sealed and flushed, replicas placed, and channels assigned.

mod channels;
mod replicas;
mod sealing;

use crate::{
    judge::{Judge, Promise},
    status::{CatalogChange, Commit},
};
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
    channel_wait: Wait,
    replica_wait: Wait,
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
    participants: BTreeSet<ParticipantId>,
    writers: BTreeSet<ParticipantId>,
    query_nodes: BTreeMap<ParticipantId, v2::QueryNode>,
}

/// An assignment that the masters could make, and since when they have not made it.
#[derive(Clone, Default)]
struct Wait {
    problem: Option<String>,
    since: Time,
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn set_member<K: Ord>(members: &mut BTreeSet<K>, key: K, is_member: bool) {
    if is_member {
        members.insert(key);
    } else {
        members.remove(&key);
    }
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
                CatalogChange::Participant(id, is_live) => {
                    set_member(&mut catalog.participants, *id, *is_live);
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
                }
                CatalogChange::Replicas(id, it) => set(&mut catalog.replicas, *id, it.clone()),
                _ => {}
            }
        }
    }

    pub(crate) fn check_deadlines(&mut self, judge: &mut Judge<'_>) {
        let catalog = &self.catalog;
        let channels = (!catalog.writers.is_empty()).then(|| catalog.misassigned_channel());
        self.channel_wait.check(judge, Promise::ChannelOwned, channels);

        let replicas = (!catalog.query_nodes.is_empty()).then(|| catalog.misplaced_segment());
        self.replica_wait.check(judge, Promise::ReplicaPlaced, replicas);
    }
}

impl Wait {
    /// `finding` is `None` if there is no process that anything could be assigned to.
    fn check(&mut self, judge: &mut Judge<'_>, promise: Promise, finding: Option<Option<String>>) {
        let is_judged = finding.is_some();
        let problem = finding.flatten();
        if problem != self.problem {
            *self = Self { since: judge.now, problem };
        }

        if let Some(problem) = &self.problem {
            // The masters do a limited amount of work in each log entry, and others may come first.
            let due = (self.since, judge.commit_time() * QUEUED_ENTRIES);
            judge.check_deadline(promise, judge.calm.of_masters(), due, || problem.clone());
        } else if is_judged {
            judge.check(promise, true, String::new);
        }
    }
}
