//! Requests about collections, segments, participants, tenants and shared settings.

use super::{Kind, Request, Variant, read};
use pb::{ParticipantRole as Role, client_reply::Body as Reply, define_request::Definition};
use quorate_core::{state::State, types::Timestamp};
use quorate_proto::v1 as pb;

#[rustfmt::skip]
pub(super) const KINDS: &[Kind] = &[
    ("timestamps", |_, it| pb::AllocateTimestampsRequest { count: it.among([1, 1_000]) }.into()),
    ("ids", |_, it| pb::AllocateIdsRequest { count: it.among([1, 1_000]) }.into()),

    ("create-collection", |_, it| new_collection(it).into()),
    ("drop-collection", |_, it| pb::DropCollectionRequest { request_id: None, name: it.name() }.into()),
    ("create-partition", |_, it| pb::CreatePartitionRequest { request_id: None, collection: it.name(), name: it.name() }.into()),
    ("drop-partition", |_, it| pb::DropPartitionRequest { request_id: None, collection: it.name(), name: it.name() }.into()),
    ("define", |_, it| define(it)),
    ("list-collections", |_, _| pb::ListCollectionsRequest::default().into()),

    ("assign", |state, it| {
        let demand = pb::SegmentDemand { collection: collection(state, it), rows: it.among([1, 4_000, 8_000]), ..Default::default() };
        pb::AssignSegmentsRequest { demands: vec![demand] }.into()
    }),
    ("report-rows", |state, it| {
        let collection = collection(state, it);
        let flushed = Vec::from_iter(it.flag().then(|| segment(state, collection, it)));
        pb::ReportRowsRequest { collection, read_below: age(it), flushed, ..Default::default() }.into()
    }),
    ("seal", |_, it| pb::SealSegmentsRequest { collection: it.name(), partition: String::new() }.into()),

    ("register-participant", |_, it| {
        let role = it.among([Role::Proxy, Role::Writer, Role::QueryNode]).into();
        pb::RegisterParticipantRequest { role, name: it.name(), ..Default::default() }.into()
    }),
    ("remove-participant", |state, it| {
        pb::RemoveParticipantRequest { request_id: None, id: participant(state, it), stopped: it.flag() }.into()
    }),
    ("tick", |state, it| pb::TickRequest { participant: participant(state, it), tick: age(it) }.into()),
    ("statistics", |state, it| statistics(state, it).into()),
    ("list-participants", |_, _| pb::ListParticipantsRequest::default().into()),
    ("read-feed", |_, it| pb::ReadFeedRequest { feed: 1 + it.number(4) as i32, from_now: it.flag(), ..Default::default() }.into()),

    ("create-tenant", |_, it| pb::CreateTenantRequest { name: it.name(), ..Default::default() }.into()),
    ("drop-tenant", |_, it| pb::DropTenantRequest { request_id: None, name: it.name() }.into()),
    ("configure", |_, it| {
        let set = vec![pb::Pair { name: format!("/a/{}", it.name()), value: it.name() }];
        pb::ConfigureRequest { set, source: it.number(3) as i32, ..Default::default() }.into()
    }),
    ("unconfigure", |_, it| pb::ConfigureRequest { delete_prefixes: vec![it.name()], ..Default::default() }.into()),
];

fn new_collection(variant: &mut Variant) -> pb::CreateCollectionRequest {
    let fields = vec![pb::Field {
        name: "f".into(),
        r#type: pb::FieldType::Int64.into(),
        primary_key: true,
        ..Default::default()
    }];
    pb::CreateCollectionRequest {
        name: variant.name(),
        fields,
        channels: 1,
        segment_bytes: 65_536,
        ..Default::default()
    }
}

fn define(variant: &mut Variant) -> Request {
    let definition = match variant.number(4) {
        0 => Definition::CreateCollection(new_collection(variant)),
        1 => Definition::CreatePartition(pb::CreatePartitionRequest {
            request_id: None,
            collection: variant.name(),
            name: variant.name(),
        }),
        2 => Definition::DropPartition(pb::DropPartitionRequest {
            request_id: None,
            collection: variant.name(),
            name: variant.name(),
        }),
        _ => Definition::DropCollection(pb::DropCollectionRequest { request_id: None, name: variant.name() }),
    };
    pb::DefineRequest { request_id: None, timestamp: age(variant), definition: Some(definition) }.into()
}

fn statistics(state: &State, variant: &mut Variant) -> pb::ReportStatisticsRequest {
    let participant = participant(state, variant);
    let collection = collection(state, variant);
    let segment = segment(state, collection, variant);

    pb::ReportStatisticsRequest {
        participant,
        collection,
        segments: vec![pb::SegmentUsage {
            segment,
            memory_bytes: 8,
            rows: 1,
            recently_modified: variant.flag(),
        }],
        indexes: vec![pb::IndexStatistics {
            collection,
            field: "f".into(),
            parameters: "p".into(),
            segments: 1,
        }],
    }
}

/// How old a timestamp is. A request has this in its place until it is [`dated`].
fn age(variant: &mut Variant) -> u64 {
    variant.among([0, 1, Timestamp::at_ms(500).0])
}

/// Turns the age in a request into a timestamp by the leader's wall clock.
pub(super) fn dated(mut request: Request, wall_ms: u64) -> Request {
    if let Request::Define(pb::DefineRequest { timestamp: age, .. })
    | Request::Tick(pb::TickRequest { tick: age, .. })
    | Request::ReportRows(pb::ReportRowsRequest { read_below: age, .. }) = &mut request
    {
        *age = Timestamp::at_ms(wall_ms).0.saturating_sub(*age);
    }
    request
}

fn collection(state: &State, variant: &mut Variant) -> u64 {
    variant.of(state.collections()).map_or(1, |collection| collection.id)
}

fn participant(state: &State, variant: &mut Variant) -> u64 {
    variant.of(state.participants()).map_or(1, |participant| participant.id)
}

fn segment(state: &State, collection: u64, variant: &mut Variant) -> u64 {
    match read(state, pb::ListSegmentsRequest { collection, ..Default::default() }) {
        Some(Reply::ListSegments(listed)) => {
            variant.of(listed.segments.iter()).map_or(1, |segment| segment.id)
        }
        _ => 1,
    }
}
