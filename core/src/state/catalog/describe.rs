//! Describes collections, partitions and segments with all that is known of them.

use super::{
    Tables,
    table::{ALL_PARTITIONS, beside, missing},
};
use crate::types::{CollectionId, PartitionId, SegmentId};
use pb::SegmentState;
use quorate_proto::{message, v1 as pb, v2};

impl Tables {
    /// A collection, or one of its partitions, with the sums over its segments.
    pub(super) fn describe(
        &self,
        request: &v2::DescribePartitionRequest,
    ) -> Result<v2::Description, pb::Refusal> {
        let catalog = &self.catalog;
        let collection = catalog.named(&request.collection)?;
        let partition = match request.name.as_str() {
            "" => None,
            name => Some(catalog.partition_named(collection, name)?),
        };

        let load = self.places.load(CollectionId(collection.id));
        Ok(message!(v2::Description {
            replicas: load.map_or(0, |load| load.replicas),
            tenant: load.map(|load| load.tenant.clone()).unwrap_or_default(),
            required: load.map(|load| load.required.clone()).unwrap_or_default(),
            spread: load.map(|load| load.spread.clone()).unwrap_or_default(),
            load_timeout_ms: load.map_or(0, |load| load.load_timeout_ms),
            is_changing: load.is_some_and(|load| load.scanned.is_some() || self.places.has_departures()),
            collection: Some(collection.clone()),
            partition: partition.and_then(|id| catalog.partitions.get(&id)).map(|it| it.as_ref().clone()),
            statistics: Some(statistics(self, CollectionId(collection.id), partition)),
        }))
    }

    pub(crate) fn colocated_collections(&self) -> impl Iterator<Item = v2::Description> {
        let loaded = self.catalog.all().filter(|it| self.places.load(CollectionId(it.id)).is_some());
        loaded
            .filter_map(|it| {
                self.describe(&message!(v2::DescribePartitionRequest { collection: it.name.clone() })).ok()
            })
            .filter(|it| it.statistics.is_some_and(|sums| sums.colocated > 0))
    }

    pub(super) fn get_segment(&self, request: &v2::GetSegmentRequest) -> Result<v2::Segment, pb::Refusal> {
        let catalog = &self.catalog;
        let id = SegmentId(request.id);
        let found = catalog.segments.get(&id).filter(|segment| !catalog.is_dropped(segment));
        let segment = found.ok_or_else(|| missing("segment", id))?;
        let statistics = catalog.statistics.get(&id);

        Ok(message!(v2::Segment {
            segment: Some(segment.released.clone()),
            closed: segment.facts.closed,
            location: segment.facts.location.clone(),
            statistics: statistics.map(|it| it.released),
            statistics_at: statistics.map_or(0, |it| it.facts.at),
            copies: self.places.place(id).map(|place| place.copies.clone()).unwrap_or_default(),
        }))
    }
}

fn statistics(tables: &Tables, collection: CollectionId, only: Option<PartitionId>) -> v2::Statistics {
    let catalog = &tables.catalog;
    let counts =
        |id: &PartitionId| only.is_none_or(|only| only == *id) && !catalog.dropped_partitions.contains(id);
    let partitions =
        beside(&catalog.partitions_of, collection, only.map_or(ALL_PARTITIONS, |only| only..=only));
    let mut sums = v2::Statistics::default();

    for id in partitions.filter(counts) {
        let Some(totals) = catalog.totals.get(&id) else { continue };
        let served = tables.places.served(id);
        sums.served += served.segments;
        sums.under_replicated += served.under_replicated;
        sums.loaded_replicas += served.replicas;
        sums.lacking += served.lacking;
        sums.moving += served.moving;
        sums.colocated += served.colocated;
        sums.rows = sums.rows.saturating_add(totals.rows);
        sums.stored_rows = sums.stored_rows.saturating_add(totals.stored_rows);
        sums.memory_bytes = sums.memory_bytes.saturating_add(totals.memory_bytes);
        sums.growing += totals.segments[SegmentState::Growing as usize];
        sums.sealed += totals.segments[SegmentState::Sealed as usize];
        sums.flushing += totals.segments[SegmentState::Flushing as usize];
        sums.flushed += totals.segments[SegmentState::Flushed as usize];
    }

    let open =
        catalog.open.range((collection, 0, SegmentId(0))..=(collection, u32::MAX, SegmentId(u64::MAX)));
    for segment in open.filter_map(|(_, _, id)| catalog.segments.get(id)) {
        if counts(&PartitionId(segment.partition)) {
            let is_oldest = sums.oldest_unflushed == 0 || segment.id < sums.oldest_unflushed;
            sums.oldest_unflushed = if is_oldest { segment.id } else { sums.oldest_unflushed };
            sums.newest_unflushed = sums.newest_unflushed.max(segment.id);
        }
    }
    sums
}
