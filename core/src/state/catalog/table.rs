//! Collections, partitions and segments by id, and the indexes over them.

use super::Tables;
use crate::{
    level::V2_LEVEL,
    refuse::not_found,
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Delta, Facts, Record, Stamp, Stored, index, replacement, require_own_id},
    },
    types::{CollectionId, ParticipantId, PartitionId, SegmentId},
};
use imbl::{OrdMap, OrdSet};
use pb::SegmentState;
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// How many ids one entry may assign: each is the entry's index times this, plus a smaller number.
pub(crate) const IDS_OF_ENTRY: u64 = 1_000;

/// The partition that every collection has. Its id is that of the collection.
pub(crate) const DEFAULT_PARTITION: &str = "_default";

pub(crate) const ALL_SEGMENTS: core::ops::RangeInclusive<SegmentId> = SegmentId(0)..=SegmentId(u64::MAX);

pub(crate) const ALL_PARTITIONS: core::ops::RangeInclusive<PartitionId> =
    PartitionId(0)..=PartitionId(u64::MAX);

/// A segment with its tail.
pub(crate) type Segment = Stored<pb::Segment, v2::SegmentTail>;

/// What a query node last said of a segment, and when.
pub(crate) type Statistics = Stored<pb::SegmentStatistics, v2::StatisticsTail>;

/// Declares tails that say all that is new about their messages.
macro_rules! whole_tails {
    ($($released:ty: $tail:ty;)*) => {$(
        impl Facts<$released> for $tail {
            type Tail = Self;

            fn read(_: &$released) -> Self {
                Self::default()
            }

            fn tail(&self) -> Self {
                self.clone()
            }

            fn with_tail(self, tail: Self) -> Self {
                tail
            }
        }
    )*};
}

whole_tails! {
    pb::Segment: v2::SegmentTail;
    pb::SegmentStatistics: v2::StatisticsTail;
    pb::TimestampBound: v2::TimestampBoundTail;
}

/// Sums over the segments of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Totals {
    pub(crate) rows: u64,
    pub(crate) stored_rows: u64,
    /// How many there are, by the number of their state.
    pub(crate) segments: [u64; 6],
    pub(crate) memory_bytes: u64,
}

impl Record for pb::Collection {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &CollectionId, new: Option<Self>) {
        let live = new.as_ref().filter(|collection| !collection.dropped);
        tables.channels.collection_changed(*id, live.map_or(0, |collection| collection.channels));

        let catalog = &mut tables.catalog;
        if let Some(old) = catalog.collections.remove(id) {
            catalog.dropped.remove(id);
            if !old.dropped {
                catalog.names.remove(&old.name);
            }
        }

        let Some(new) = new else { return };
        if new.dropped {
            catalog.dropped.insert(*id);
        } else {
            catalog.names.insert(new.name.clone(), *id);
        }
        catalog.collections.insert(*id, Arc::new(new));
    }

    fn stored(tables: &Tables, id: &CollectionId) -> Option<Self> {
        tables.catalog.collections.get(id).map(|collection| collection.as_ref().clone())
    }

    fn validate(&self, _: &Tables, id: &CollectionId) -> Result<(), String> {
        require_own_id(self.id == id.0)
    }
}

/// All records of the catalog by their ids, and indexes over them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) collections: BoxedMap<CollectionId, Arc<pb::Collection>>,
    pub(crate) partitions: BoxedMap<PartitionId, Arc<pb::Partition>>,
    pub(crate) segments: OrdMap<SegmentId, Arc<Segment>>,
    /// The collections that are not dropped, by name.
    pub(crate) names: BoxedMap<String, CollectionId>,
    /// The partitions that are not dropped, by collection and name.
    partition_names: BoxedMap<(CollectionId, String), PartitionId>,
    /// The collections that are dropped, and wait to be deleted.
    pub(crate) dropped: BoxedSet<CollectionId>,
    pub(crate) dropped_partitions: BoxedSet<PartitionId>,
    pub(crate) partitions_of: OrdSet<(CollectionId, PartitionId)>,
    pub(crate) segments_of: OrdSet<(CollectionId, SegmentId)>,
    pub(crate) segments_in: OrdSet<(PartitionId, SegmentId)>,
    /// Segments that are not flushed, by channel.
    pub(crate) open: BoxedSet<(CollectionId, u32, SegmentId)>,
    /// Segments that may get more rows, by partition and channel.
    pub(crate) growing: BoxedSet<(PartitionId, u32, SegmentId)>,
    /// Segments with room that has not been read yet, by channel.
    pub(crate) reserving: BoxedSet<(CollectionId, u32, SegmentId)>,
    /// Flushed segments that their writers still serve, by channel.
    pub(crate) handing_over: BoxedSet<(CollectionId, u32, SegmentId)>,
    /// The segments that have a location, by that.
    pub(crate) located: OrdSet<(String, SegmentId)>,
    pub(crate) totals: BoxedMap<PartitionId, Totals>,
    pub(crate) statistics: OrdMap<SegmentId, Statistics>,
    pub(crate) statistics_of: OrdSet<(CollectionId, SegmentId)>,
    pub(crate) statistics_by: OrdSet<(ParticipantId, SegmentId)>,
    /// The query nodes that are gone, and have left statistics behind.
    pub(crate) departed: BoxedSet<ParticipantId>,
}

impl Table {
    /// Changes the sums of a partition. Only those of partitions with segments are kept.
    pub(crate) fn count(&mut self, partition: PartitionId, change: impl FnOnce(&mut Totals)) {
        let totals = self.totals.get_or_default(&partition);
        change(totals);

        if *totals == Totals::default() {
            self.totals.remove(&partition);
        }
    }

    /// The segments of a channel that are not flushed, the oldest first.
    pub(crate) fn open_in(&self, channel: (CollectionId, u32)) -> impl Iterator<Item = &Segment> {
        self.in_channel(&self.open, channel)
    }

    /// The flushed segments of a channel that its writer still serves, the oldest first.
    pub(crate) fn handing_over_in(&self, channel: (CollectionId, u32)) -> impl Iterator<Item = &Segment> {
        self.in_channel(&self.handing_over, channel)
    }

    fn in_channel<'a>(
        &'a self,
        index: &'a BoxedSet<(CollectionId, u32, SegmentId)>,
        (collection, channel): (CollectionId, u32),
    ) -> impl Iterator<Item = &'a Segment> {
        let all = (collection, channel, SegmentId(0))..=(collection, channel, SegmentId(u64::MAX));
        index.range(all).filter_map(|(_, _, id)| self.segments.get(id)).map(AsRef::as_ref)
    }

    /// Notes whether a query node is still there, after it or its statistics have changed.
    pub(crate) fn follow_reporter(&mut self, id: ParticipantId, is_registered: bool) {
        let has_departed = !is_registered && beside(&self.statistics_by, id, ALL_SEGMENTS).next().is_some();
        index(&mut self.departed, id, Delta::add_if(has_departed));
    }

    /// How many collections there are, with those that are not cleaned up yet.
    pub(crate) fn collections(&self) -> usize {
        self.collections.len()
    }

    /// How many segments are growing, sealed, and flushed.
    pub(crate) fn segments_by_state(&self) -> [usize; 3] {
        let growing = self.growing.len();
        let open = self.open.len();
        [growing, open.saturating_sub(growing), self.segments.len().saturating_sub(open)]
    }

    /// Whether all collections are dropped, and only wait to be deleted.
    pub(crate) fn is_being_cleaned(&self) -> bool {
        self.names.is_empty()
    }

    /// All collections, in order of their ids.
    pub(crate) fn all(&self) -> impl Iterator<Item = &pb::Collection> {
        self.collections.values().map(AsRef::as_ref)
    }

    /// All partitions, in order of their ids.
    pub(crate) fn all_partitions(&self) -> impl Iterator<Item = &pb::Partition> {
        self.partitions.values().map(AsRef::as_ref)
    }

    /// Whether records of dropped collections or partitions are left.
    pub(crate) fn has_dropped(&self) -> bool {
        !self.dropped.is_empty() || !self.dropped_partitions.is_empty()
    }

    /// Whether a segment only waits to be deleted with its collection or partition.
    pub(crate) fn is_dropped(&self, segment: &pb::Segment) -> bool {
        self.dropped.contains(&CollectionId(segment.collection))
            || self.dropped_partitions.contains(&PartitionId(segment.partition))
    }

    /// A collection that is not dropped.
    pub(crate) fn collection(&self, id: u64) -> Result<&pb::Collection, pb::Refusal> {
        let found = self.collections.get(&CollectionId(id)).filter(|collection| !collection.dropped);
        found.map(AsRef::as_ref).ok_or_else(|| missing("collection", id))
    }

    /// A collection that is not dropped, by its name.
    pub(crate) fn named(&self, name: &str) -> Result<&pb::Collection, pb::Refusal> {
        let id = self.names.get(name).ok_or_else(|| missing("collection", name))?;
        self.collection(id.0)
    }

    /// A partition that is not dropped, by its name.
    pub(crate) fn partition_named(
        &self,
        collection: &pb::Collection,
        name: &str,
    ) -> Result<PartitionId, pb::Refusal> {
        let id = self.partition_names.get(&(CollectionId(collection.id), name.to_owned()));
        id.copied().ok_or_else(|| missing("partition", format_args!("{}/{name}", collection.name)))
    }
}

/// The refusal for a collection, partition or segment that does not exist.
pub(crate) fn missing(what: &str, name: impl core::fmt::Display) -> pb::Refusal {
    not_found(format!("{what} {name}: there is none; it never was, or it is dropped"))
}

/// The ids within `range` that an index of pairs has for `first`, such as the segments of a collection.
pub(crate) fn beside<First: Ord + Clone, Second: Ord + Clone>(
    index: &OrdSet<(First, Second)>,
    first: First,
    range: core::ops::RangeInclusive<Second>,
) -> impl Iterator<Item = Second> {
    let (least, most) = range.into_inner();
    index.range((first.clone(), least)..=(first, most)).map(|(_, second)| second.clone())
}

impl Record for pb::Partition {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &PartitionId, new: Option<Self>) {
        let catalog = &mut tables.catalog;
        let name = |partition: &Self| (CollectionId(partition.collection), partition.name.clone());
        if let Some(old) = catalog.partitions.remove(id) {
            catalog.partitions_of.remove(&(CollectionId(old.collection), *id));
            catalog.dropped_partitions.remove(id);
            if !old.dropped {
                catalog.partition_names.remove(&name(&old));
            }
        }

        let Some(new) = new else { return };
        catalog.partitions_of.insert((CollectionId(new.collection), *id));
        if new.dropped {
            catalog.dropped_partitions.insert(*id);
        } else {
            catalog.partition_names.insert(name(&new), *id);
        }
        catalog.partitions.insert(*id, Arc::new(new));
    }

    fn stored(tables: &Tables, id: &PartitionId) -> Option<Self> {
        tables.catalog.partitions.get(id).map(|partition| partition.as_ref().clone())
    }

    fn validate(&self, tables: &Tables, id: &PartitionId) -> Result<(), String> {
        require_own_id(self.id == id.0)?;
        match tables.catalog.collections.contains_key(&CollectionId(self.collection)) {
            true => Ok(()),
            false => Err(format!("collection {} is not there", self.collection)),
        }
    }
}

impl Record for Segment {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &SegmentId, new: Option<Self>) {
        let catalog = &mut tables.catalog;
        let old = catalog.segments.get(id).cloned();
        for (segment, delta) in replacement(old.as_deref(), new.as_ref()) {
            let collection = CollectionId(segment.collection);
            let partition = PartitionId(segment.partition);
            index(&mut catalog.segments_of, (collection, *id), delta);
            index(&mut catalog.segments_in, (partition, *id), delta);
            if segment.state() != SegmentState::Flushed {
                index(&mut catalog.open, (collection, segment.channel, *id), delta);
            }
            if segment.state() == SegmentState::Growing {
                index(&mut catalog.growing, (partition, segment.channel, *id), delta);
            }
            if segment.facts.handing_over {
                index(&mut catalog.handing_over, (collection, segment.channel, *id), delta);
            }
            if !segment.rooms.is_empty() {
                index(&mut catalog.reserving, (collection, segment.channel, *id), delta);
            }
            if !segment.facts.location.is_empty() {
                index(&mut catalog.located, (segment.facts.location.clone(), *id), delta);
            }

            catalog.count(partition, |totals| {
                let stored = if segment.state() == SegmentState::Flushed { segment.rows } else { 0 };
                totals.rows = delta.applied_to(totals.rows, segment.rows);
                totals.stored_rows = delta.applied_to(totals.stored_rows, stored);

                let count = &mut totals.segments[segment.state() as usize];
                *count = delta.applied_to(*count, 1);
            });
        }

        match new {
            Some(segment) => catalog.segments.insert(*id, Arc::new(segment)),
            None => catalog.segments.remove(id),
        };
    }

    fn stored(tables: &Tables, id: &SegmentId) -> Option<Self> {
        tables.catalog.segments.get(id).map(|segment| segment.as_ref().clone())
    }

    fn validate(&self, tables: &Tables, id: &SegmentId) -> Result<(), String> {
        require_own_id(self.id == id.0)?;
        match tables.catalog.partitions.get(&PartitionId(self.partition)) {
            Some(partition) if partition.collection == self.collection => Ok(()),
            _ => Err(format!("partition {} of collection {} is not there", self.partition, self.collection)),
        }
    }

    fn written_in(self, _: &Tables, _: &SegmentId, stamp: &Stamp<'_>) -> Self {
        if stamp.level < V2_LEVEL { self.released.into() } else { self }
    }
}
