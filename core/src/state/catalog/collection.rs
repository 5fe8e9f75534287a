//! Creates and drops collections.

use super::{
    Txn, channels, feeds, partition, places,
    table::{ALL_PARTITIONS, ALL_SEGMENTS, IDS_OF_ENTRY, beside},
};
use crate::{
    command::row_bytes,
    level::TIMESTAMPS_LEVEL,
    limits::{CLEANED_RECORDS, COLLECTIONS, piece},
    refuse::{already_exists, exhausted, precondition},
    state::feature::Outcome,
    types::{CollectionId, PartitionId, SegmentId, Timestamp},
};
use pb::{Feed, client_reply::Body, feed_message};
use quorate_proto::v1 as pb;

/// Creates a collection, with its default partition.
pub(crate) fn create(txn: &mut Txn<'_>, request: pb::CreateCollectionRequest, at: Timestamp) -> Outcome {
    let tables = txn.tables();
    // The entry that lowers the level may come at any time.
    let most = txn.view().write_level();
    if most < TIMESTAMPS_LEVEL {
        return Err(precondition(format!(
            "the cluster goes to feature level {most}, which has no collections: run `quorate level release` to stay"
        )));
    }

    let name = request.name;
    if tables.catalog.names.contains_key(&name) {
        return Err(already_exists(format!(
            "collection {name}: there is one of this name; choose another, or drop it"
        )));
    }
    if tables.catalog.collections() >= COLLECTIONS {
        return Err(exhausted(format!("{COLLECTIONS} collections are kept: that is the limit; drop some")));
    }

    let id = CollectionId(txn.index.0.saturating_mul(IDS_OF_ENTRY));
    let collection = pb::Collection {
        id: id.0,
        name,
        description: request.description,
        segment_rows: (request.segment_bytes / row_bytes(&request.fields)).max(1),
        fields: request.fields,
        channels: request.channels,
        created: at.0,
        dropped: false,
    };

    put_collection(txn, collection.clone(), at);
    partition::create_default(txn, &collection);
    Ok(Body::Collection(collection))
}

/// Marks a collection as dropped, which hides it at once. [`clean`] deletes its records later.
pub(crate) fn drop(txn: &mut Txn<'_>, name: &str, at: Timestamp) -> Outcome {
    let collection = txn.tables().catalog.named(name)?.clone();
    let id = collection.id;
    put_collection(txn, pb::Collection { dropped: true, ..collection }, at);
    Ok(Body::DropCollection(pb::DropCollectionReply { id }))
}

/// Puts a collection that was created or dropped, and publishes it in the feed of definitions.
fn put_collection(txn: &mut Txn<'_>, collection: pb::Collection, at: Timestamp) {
    txn.put(&CollectionId(collection.id), collection.clone());
    feeds::publish(txn, Feed::Definitions, at.0, Some(feed_message::Body::Collection(collection)));
}

/// A record of a dropped collection or partition.
enum Leftover {
    Segment(SegmentId),
    Partition(PartitionId),
    Collection(CollectionId),
}

/// Deletes what is left of dropped collections and partitions, up to a limit: segments first.
pub(crate) fn clean(txn: &mut Txn<'_>) {
    let mut left = piece(CLEANED_RECORDS);
    while left > 0 {
        let catalog = &txn.tables().catalog;
        let records: Vec<Leftover> = if let Some(&id) = catalog.dropped.get_min() {
            let segments = beside(&catalog.segments_of, id, ALL_SEGMENTS).map(Leftover::Segment);
            let partitions = beside(&catalog.partitions_of, id, ALL_PARTITIONS).map(Leftover::Partition);
            segments.chain(partitions).chain([Leftover::Collection(id)]).take(left).collect()
        } else if let Some(&id) = catalog.dropped_partitions.get_min() {
            let segments = beside(&catalog.segments_in, id, ALL_SEGMENTS).map(Leftover::Segment);
            segments.chain([Leftover::Partition(id)]).take(left).collect()
        } else {
            return;
        };

        left -= records.len();
        for record in records {
            match record {
                Leftover::Segment(id) => places::end(txn, id),
                Leftover::Partition(id) => txn.delete::<pb::Partition>(&id),
                Leftover::Collection(id) => {
                    left = left.saturating_sub(channels::delete_all(txn, id));
                    places::drop_load(txn, id);
                    txn.delete::<pb::Collection>(&id);
                }
            }
        }
    }
}
