//! What the calls about collections, partitions, segments and ids refuse, or leave alone.

use super::{
    World,
    catalog::{at, photos, refused},
};
use crate::limits::{IDS, PARTITIONS_OF_ONE};
use pb::{
    RefusalCode::{Exhausted, Invalid, NotFound},
    SegmentState,
    client_request::Body as Ask,
};
use quorate_proto::v1 as pb;

fn create(collection: &str, name: &str) -> pb::CreatePartitionRequest {
    pb::CreatePartitionRequest { request_id: None, collection: collection.into(), name: name.into() }
}

#[test]
fn each_call_names_what_is_wrong() {
    let mut world = World::with_ticks();
    let collection = world.photos();
    let seal = |of: &str, part: &str| {
        Ask::from(pb::SealSegmentsRequest { collection: of.into(), partition: part.into() })
    };
    let get = |of: &str, name: &str| pb::GetPartitionRequest { collection: of.into(), name: name.into() };
    let drop = |name: &str| pb::DropPartitionRequest {
        request_id: None,
        collection: "photos".into(),
        name: name.into(),
    };
    let report = |collection, channel, flushed| pb::ReportRowsRequest {
        collection,
        channel,
        flushed,
        ..Default::default()
    };
    assert_eq!(world.call(get("photos", "_default"), at(0)).id, collection);
    for (wrong, code, says) in [
        (seal("x", ""), NotFound, "collection x"),
        (seal("photos", "x"), NotFound, "partition photos/x"),
        (get("x", "_default").into(), NotFound, "collection x"),
        (get("photos", "x").into(), NotFound, "partition photos/x"),
        (create("x", "p").into(), NotFound, "collection x"),
        (drop("x").into(), NotFound, "partition photos/x"),
        (drop("_default").into(), Invalid, "stays"),
        (report(1, 0, vec![]).into(), NotFound, "collection 1"),
        (report(collection, 1, vec![]).into(), Invalid, "channel is 1"),
        (report(collection, 0, vec![1; 1_001]).into(), Invalid, "1001 items"),
        (pb::AssignSegmentsRequest::default().into(), Invalid, "demands has 0"),
        (pb::AllocateIdsRequest { count: 0 }.into(), Invalid, "count is 0"),
        (pb::AllocateIdsRequest { count: IDS + 1 }.into(), Invalid, "count is 1000001"),
        (pb::GetCollectionRequest::default().into(), Invalid, "are missing"),
        (pb::GetCollectionRequest { name: "x".into(), id: 1 }.into(), Invalid, "only one"),
        (pb::ListCollectionsRequest { after: 0, limit: 1_001 }.into(), Invalid, "limit is 1001"),
        (pb::ListPartitionsRequest::default().into(), NotFound, "collection"),
        (pb::ListSegmentsRequest { collection: 1, ..Default::default() }.into(), NotFound, "collection 1"),
    ] {
        refused(world.ask(wrong, at(0)), code, says);
    }
}

#[test]
fn a_collection_has_4096_partitions_beside_the_default_one() {
    let mut world = World::with_ticks();
    world.photos();
    (1..PARTITIONS_OF_ONE)
        .for_each(|number| _ = world.ask_quickly(create("photos", &format!("p{number}")), at(0)));
    world.call(create("photos", "last"), at(0));
    refused(world.ask(create("photos", "more"), at(0)), Exhausted, "4096 partitions");
}

#[test]
fn the_time_of_one_channel_closes_no_segment_of_another() {
    let mut world = World::with_ticks();
    let collection = world.call(pb::CreateCollectionRequest { channels: 2, ..photos() }, at(0)).id;
    let demands = vec![pb::SegmentDemand { collection, channel: 1, rows: 100, partition: 0 }];
    let assigned = world.call(pb::AssignSegmentsRequest { demands }, at(0));
    let segment = assigned.assignments[0].rooms[0].segment;
    world.read(collection, assigned.expires, &[(segment, 100)], &[]);
    assert_eq!(world.segments(collection), [(segment, SegmentState::Growing, 0)]);
}

#[test]
fn segments_are_listed_as_dropped_until_they_are_deleted() {
    let mut world = World::with_ticks();
    let collection = world.photos();
    let segment = world.room(collection, 1, 0).0[0].0;
    world.call(pb::DropCollectionRequest { request_id: None, name: "photos".into() }, at(0));
    assert_eq!(world.segments(0), [(segment, SegmentState::Dropped, 0)]);
}
