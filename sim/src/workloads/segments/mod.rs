//! The segment workload: proxies and writers of a vector database. Their rows are the ground truth for
//! segments.
//!
//! Every client plays both roles. As a proxy, it requests a reservation and then a timestamp, and writes rows
//! if the reservation has not expired. As a writer, it reports all rows below a timestamp under which no more
//! rows can arrive. These clients share their knowledge, whereas [`Participants`] learn only from time ticks.

mod participants;

pub(crate) use participants::COLLECTION;

pub use participants::Participants;

use crate::{
    common::fixtures::TEXT_BYTES,
    oracle::{Invariant, Ledger},
    workloads::{election::Election, migration::Migration},
};
use quorate_core::level::TIMESTAMPS_LEVEL;
use quorate_proto::v1::{
    self as pb, FieldType, SegmentState, client_reply::Body, client_request::Body as Ask,
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The rows of one run, shared by its clients.
#[derive(Clone, Debug, Default)]
pub struct SharedRows(
    Arc<Mutex<Rows>>,
    Arc<Mutex<Participants>>,
    Arc<Mutex<Migration>>,
    Arc<Mutex<Election>>,
);

impl SharedRows {
    /// All rows.
    pub fn lock(&self) -> MutexGuard<'_, Rows> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The registered processes, with rows of their own.
    pub fn participants(&self) -> MutexGuard<'_, Participants> {
        self.1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The workers of a migration, with their targets.
    pub(crate) fn migration(&self) -> MutexGuard<'_, Migration> {
        self.2.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The members of an election.
    pub(crate) fn election(&self) -> MutexGuard<'_, Election> {
        self.3.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Room that a client has got.
#[derive(Clone, Debug)]
struct Rooms {
    rooms: Vec<pb::AssignedRoom>,
    expires: u64,
    segment_rows: u64,
}

/// What was written into a segment.
#[derive(Clone, Debug, Default)]
struct Written {
    collection: u64,
    /// Timestamps, and how many rows have them.
    rows: Vec<(u64, u64)>,
    /// Its writer was told to flush it.
    closed: bool,
    /// The cluster knows that it is flushed.
    stored: bool,
}

/// What proxies have written, and what they may write.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    /// The newest collection, and the rows in one of its segments.
    collection: Option<(u64, u64)>,
    segments: BTreeMap<u64, Written>,
    /// By client.
    rooms: BTreeMap<String, Rooms>,
    /// For each client that waits for a timestamp: one that is not above the one that it will get.
    waits: BTreeMap<String, u64>,
    /// Above all timestamps that were answered.
    above: u64,
    /// The newest partitions of the collection.
    partitions: Vec<u64>,
    /// The end of each block of ids, by its first id.
    ids: BTreeMap<u64, u64>,
    /// The cluster may have gone to a feature level without ids, and forgotten which were given.
    ids_forgotten: bool,
}

impl Rows {
    /// The request for a collection with small segments.
    #[must_use]
    pub fn create(name: &str) -> Ask {
        let field = |name: &str, kind: FieldType| pb::Field {
            name: name.into(),
            r#type: kind.into(),
            ..Default::default()
        };
        let key = pb::Field { primary_key: true, ..field("id", FieldType::Int64) };
        let text = pb::Field { max_bytes: TEXT_BYTES, ..field("text", FieldType::String) };
        let (segment_bytes, fields) = (quorate_core::limits::SEGMENT_BYTES.0, vec![key, text]);
        pb::CreateCollectionRequest { name: name.into(), fields, segment_bytes, ..Default::default() }.into()
    }

    /// The request of a proxy for room. `None`: there is no collection.
    #[must_use]
    pub fn assign(&self, rows: u64) -> Option<Ask> {
        let (collection, _) = self.collection?;
        // Some of them into another partition.
        let partition = self.partitions.last().copied().filter(|_| rows % 2 == 1).unwrap_or(0);
        let demands = vec![pb::SegmentDemand { collection, channel: 0, rows, partition }];
        Some(pb::AssignSegmentsRequest { demands }.into())
    }

    /// The cluster is a new one, recovered from an old state: what the lost masters have assigned is given up. Ids stay unique.
    pub fn forget(&mut self) {
        let (collection, ids) = (self.collection, core::mem::take(&mut self.ids));
        *self = Self { collection, ids, ..Self::default() };
    }

    /// The recovered state is from a feature level without ids, so they start again until the cluster is at level 11.
    pub(crate) fn restart_ids(&mut self) {
        self.ids.clear();
    }

    /// The report of a writer. `None`: there is no collection.
    #[must_use]
    pub fn report(&self) -> Option<Ask> {
        self.report_below(self.waits.values().copied().fold(self.above, u64::min))
    }

    fn report_below(&self, read_below: u64) -> Option<Ask> {
        let (collection, _) = self.collection?;
        let own = || {
            self.segments.iter().filter(|(_, segment)| segment.collection == collection && !segment.stored)
        };
        let read = |(&segment, written): (&u64, &Written)| {
            let rows = written.rows.iter().filter(|(at, _)| *at < read_below).map(|(_, rows)| rows).sum();
            pb::SegmentRows { segment, rows }
        };
        let (segments, closed) = (own().map(read).collect(), own().filter(|(_, segment)| segment.closed));
        let flushed = closed.map(|(id, _)| *id).collect();
        Some(pb::ReportRowsRequest { collection, channel: 0, read_below, segments, flushed }.into())
    }

    /// A client makes a request, and so has ended the one before.
    pub fn asks(&mut self, client: &str, ask: &Ask) {
        self.waits.remove(client);
        match ask {
            Ask::AllocateTimestamps(_) => _ = self.waits.insert(client.to_owned(), self.above),
            Ask::HoldLevel(hold) if (1..TIMESTAMPS_LEVEL).contains(&hold.most) => self.ids_forgotten = true,
            _ => {}
        }
    }

    /// A client got an answer.
    pub fn answered(&mut self, ledger: &mut Ledger, client: &str, answer: &Body) {
        match answer {
            Body::Collection(collection) => self.collection = Some((collection.id, collection.segment_rows)),
            Body::DropCollection(_) => (self.collection, self.partitions) = (None, Vec::new()),
            Body::Partition(partition) => self.partitions.push(partition.id),
            Body::DropPartition(reply) => self.partitions.retain(|id| *id != reply.id),
            Body::AllocateIds(reply) => {
                let (first, end) = (reply.first, reply.first + u64::from(reply.count));
                let other = self.ids.range(..end).next_back().filter(|(_, other)| **other > first);
                ledger.check(Invariant::IdOnce, (other.is_none() || self.ids_forgotten) && first > 0, || {
                    format!("{first} to {end} are given, and {other:?} were given before")
                });
                self.ids.insert(first, end);
            }
            Body::AssignSegments(reply) => {
                let rooms = self.collection.and_then(|(collection, _)| self.assigned(collection, reply));
                self.rooms.extend(rooms.map(|rooms| (client.into(), rooms)));
            }
            Body::AllocateTimestamps(reply) => {
                self.waits.remove(client);
                self.above = self.above.max(reply.first + u64::from(reply.count));
                let rooms = self.rooms.remove(client).filter(|rooms| reply.first < rooms.expires);
                rooms.into_iter().for_each(|rooms| self.write(ledger, &rooms, reply.first));
            }
            Body::ReportRows(reply) => {
                // It is named until it is reported as flushed.
                let stored =
                    |(id, segment): &(&u64, &mut Written)| segment.closed && !reply.flush.contains(id);
                self.segments.iter_mut().filter(stored).for_each(|(_, segment)| segment.stored = true);
                for segment in &reply.flush {
                    self.segments.entry(*segment).or_default().closed = true;
                }
            }
            Body::ListSegments(reply) => {
                for segment in &reply.segments {
                    let open = segment.state() != SegmentState::Flushed;
                    let written = self.segments.get(&segment.id);
                    ledger.check(
                        Invariant::SegmentClosed,
                        open || written.is_none_or(|it| it.closed),
                        || format!("segment {} is flushed, and nobody was told to", segment.id),
                    );
                }
            }
            _ => {}
        }
    }

    fn assigned(&mut self, collection: u64, reply: &pb::AssignSegmentsReply) -> Option<Rooms> {
        let (_, segment_rows) = self.collection?;
        let rooms: Vec<_> = reply.assignments.iter().flat_map(|it| &it.rooms).copied().collect();
        for room in &rooms {
            self.segments.entry(room.segment).or_default().collection = collection;
        }
        Some(Rooms { rooms, expires: reply.expires, segment_rows })
    }

    fn write(&mut self, ledger: &mut Ledger, rooms: &Rooms, at: u64) {
        for room in &rooms.rooms {
            let segment = self.segments.entry(room.segment).or_default();
            segment.rows.push((at, room.rows));
            let rows: u64 = segment.rows.iter().map(|(_, rows)| rows).sum();
            ledger.check(Invariant::SegmentFull, rows <= rooms.segment_rows, || {
                format!("segment {} has {rows} rows; at most {} fit", room.segment, rooms.segment_rows)
            });
            ledger.check(Invariant::SegmentClosed, !segment.closed, || {
                format!("{} rows come to segment {}, which is being flushed", room.rows, room.segment)
            });
        }
    }
}
