//! Requests that only read the catalog.

use super::{
    Tables,
    states::segment::{self as machine, Event},
    table::{ALL_PARTITIONS, ALL_SEGMENTS, beside, missing},
};
use crate::{
    refuse::invalid,
    state::{feature::Outcome, page::Page},
    types::{CollectionId, PartitionId, SegmentId},
};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;
use std::sync::Arc;

impl Tables {
    pub(crate) fn get_collection(&self, request: &pb::GetCollectionRequest) -> Outcome {
        let catalog = &self.catalog;
        let found = match (request.name.as_str(), request.id) {
            ("", 0) => Err(invalid("name and id are missing: one of them must be there".to_owned())),
            ("", id) => catalog.collection(id),
            (name, 0) => catalog.named(name),
            (name, id) => Err(invalid(format!("name is {name:?}, and id is {id}: only one may be there"))),
        };
        Ok(Body::Collection(found?.clone()))
    }

    pub(crate) fn list_collections(&self, request: &pb::ListCollectionsRequest) -> Outcome {
        let after = self.catalog.collections.range(CollectionId(request.after).next()..);
        let there = after.map(|(_, collection)| collection.as_ref()).filter(|it| !it.dropped);
        let (collections, more) = Page::new(request.limit)?.fill(there);
        Ok(Body::ListCollections(pb::ListCollectionsReply { collections, more }))
    }

    pub(crate) fn get_partition(&self, request: &pb::GetPartitionRequest) -> Outcome {
        let catalog = &self.catalog;
        let id = catalog.partition_named(catalog.named(&request.collection)?, &request.name)?;
        let partition = catalog.partitions.get(&id).ok_or_else(|| missing("partition", id))?;
        Ok(Body::Partition(partition.as_ref().clone()))
    }

    pub(crate) fn list_partitions(&self, request: &pb::ListPartitionsRequest) -> Outcome {
        let page = Page::new(request.limit)?;
        let catalog = &self.catalog;
        let collection = CollectionId(catalog.named(&request.collection)?.id);

        let after = PartitionId(request.after).next()..=*ALL_PARTITIONS.end();
        let all =
            beside(&catalog.partitions_of, collection, after).filter_map(|id| catalog.partitions.get(&id));
        let (partitions, more) = page.fill(all.map(Arc::as_ref).filter(|it| !it.dropped));
        Ok(Body::ListPartitions(pb::ListPartitionsReply { partitions, more }))
    }

    pub(crate) fn list_segments(&self, request: &pb::ListSegmentsRequest) -> Outcome {
        let page = Page::new(request.limit)?;
        let catalog = &self.catalog;

        let after = SegmentId(request.after).next();
        let ids: Box<dyn Iterator<Item = SegmentId>> = match request.collection {
            0 => Box::new(catalog.segments.range(after..).map(|(id, _)| *id)),
            id => {
                let collection = CollectionId(catalog.collection(id)?.id);
                Box::new(beside(&catalog.segments_of, collection, after..=*ALL_SEGMENTS.end()))
            }
        };

        let (mut segments, more) =
            page.fill(ids.filter_map(|id| catalog.segments.get(&id)).map(|it| &it.released));
        // A drop changes only the record of the collection or partition, so the segments still have their old state.
        for segment in segments.iter_mut().filter(|segment| catalog.is_dropped(segment)) {
            machine::update(segment, Event::ParentDropped);
        }
        Ok(Body::ListSegments(pb::ListSegmentsReply { segments, more }))
    }
}
