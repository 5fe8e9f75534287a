//! The requests of `quorate.v2` about channels, and about the places of segments.

use super::{KindV2, Variant, read};
use pb::{ParticipantRole as Role, SegmentState, client_reply::Body as Reply};
use quorate_core::state::State;
use quorate_proto::{calls::CallV2, message, v1 as pb, v2};

#[rustfmt::skip]
pub(super) const KINDS: &[KindV2] = &[
    ("join", |_, it| join(it).into()),
    ("participant-heartbeat", |state, it| {
        let participant = it.of(state.participants()).map_or(1, |participant| participant.id);
        message!(v2::ParticipantHeartbeatRequest { participant: participant }).into()
    }),
    ("report-channel", |state, it| report_channel(state, it).into()),
    ("configure-ticks", |_, it| {
        let settings = message!(v2::TickSettings { interval_ms: it.among([10, 50]), reservation_ms: it.among([500, 2_000]) });
        message!(v2::ConfigureTicksRequest { settings: Some(settings) }).into()
    }),

    ("load", |_, it| {
        let mut load = message!(v2::LoadRequest { collection: it.name(), replicas: it.among([1, 2]), tenant: it.among(["", "a"]).into() });
        (load.spread, load.load_timeout_ms) = if it.flag() { ("zone".into(), 1_000) } else { Default::default() };
        load.into()
    }),
    ("release", |_, it| message!(v2::ReleaseRequest { collection: it.name() }).into()),
    ("report-copies", |state, it| report_copies(state, it).into()),
    ("drain-query-node", |state, it| {
        message!(v2::DrainQueryNodeRequest { participant: query_node(state, it), undo: it.flag() }).into()
    }),
    ("get-routes", |_, it| message!(v2::GetRoutesRequest { collection: it.name(), limit: it.among([0, 1]) }).into()),
    ("describe", |_, it| message!(v2::DescribePartitionRequest { collection: it.name() }).into()),

    ("replace-segments", |state, it| {
        let segments = flushed(state).into_iter().skip(it.among([0, 1])).take(it.among([1, 2])).collect();
        message!(v2::ReplaceSegmentsRequest { segments: segments, rows: 1, location: state.index().to_string() }).into()
    }),
    ("delete-segment", |state, it| message!(v2::DeleteSegmentRequest { id: it.of(flushed(state).into_iter()).unwrap_or(1) }).into()),
    ("register-segment", |state, it| {
        message!(v2::RegisterSegmentRequest { collection: it.name(), rows: 1, location: state.index().to_string() }).into()
    }),
    ("forget-garbage", |state, _| {
        let garbage = answer(state, v2::ListGarbageRequest::default()).unwrap_or_default().garbage;
        message!(v2::ForgetGarbageRequest { segments: garbage.iter().map(|it| it.segment).collect() }).into()
    }),
];

/// What a state answers to a read of `quorate.v2`.
fn answer<C: CallV2>(state: &State, request: C) -> Option<C::Reply> {
    let (reply, tail) = state.query_v2(&request.into());
    C::reply(v2::Reply::new(reply, tail))
}

fn segments(state: &State) -> Vec<pb::Segment> {
    if let Some(Reply::ListSegments(list)) = read(state, pb::ListSegmentsRequest::default()) {
        list.segments
    } else {
        Vec::new()
    }
}

fn flushed(state: &State) -> Vec<u64> {
    segments(state).iter().filter(|it| it.state() == SegmentState::Flushed).map(|it| it.id).collect()
}

fn query_node(state: &State, variant: &mut Variant) -> u64 {
    variant.of(state.participants().filter(|it| it.role() == Role::QueryNode)).map_or(1, |node| node.id)
}

fn join(variant: &mut Variant) -> v2::JoinRequest {
    let role = variant.among([Role::Writer, Role::QueryNode, Role::Proxy]);
    let memory_bytes = if role == Role::QueryNode { variant.among([1 << 20, 8, u64::MAX]) } else { 0 };
    let mut request = message!(v2::JoinRequest {
        role: role.into(),
        name: variant.name(),
        ttl_ms: 60_000,
        memory_bytes: memory_bytes
    });

    match (role, variant.flag()) {
        (Role::QueryNode, true) => {
            request.identity = variant.name();
            request.labels.push(pb::Pair { name: "zone".into(), value: variant.name() });
        }
        (Role::Proxy, true) => request.collections.push(variant.name()),
        _ => {}
    }
    request
}

/// The owner of a channel has read a row of each segment, and has stored those that it was told to.
fn report_channel(state: &State, variant: &mut Variant) -> v2::ReportChannelRequest {
    let channels = answer(state, v2::ListChannelsRequest::default()).unwrap_or_default().channels;
    let status = variant.of(channels.into_iter()).unwrap_or_default();

    let open = Vec::from_iter(segments(state).into_iter().filter(|it| it.state() != SegmentState::Flushed));
    let stored = open.iter().filter(|it| it.state() == SegmentState::Flushing);
    message!(v2::ReportChannelRequest {
        participant: status.writer,
        ownership: status.ownership,
        tick: variant.among([u64::MAX, 0]),
        position: variant.name().into(),
        segments: open.iter().map(|it| pb::SegmentRows { segment: it.id, rows: 1 }).collect(),
        stored: stored
            .map(|it| message!(v2::StoredSegment { segment: it.id, location: it.id.to_string() }))
            .collect(),
    })
}

/// A query node says of all its copies that they are loaded or have failed, and that they are released.
fn report_copies(state: &State, variant: &mut Variant) -> v2::ReportCopiesRequest {
    let participant = query_node(state, variant);
    let memory_bytes = variant.among([0, 1, u64::MAX]);
    let mut request = message!(v2::ReportCopiesRequest { participant: participant });
    let fails = variant.flag();
    if variant.flag() {
        request.cached = flushed(state);
    }

    let list = pb::ListRequest { prefix: "/_frame/places/".into(), ..Default::default() };
    let Some(Reply::List(records)) = read(state, list) else { return request };
    for record in records.items {
        let place: v2::Place = prost::Message::decode(record.value).expect("it is a record");
        for copy in place.copies.iter().filter(|copy| copy.node == participant) {
            let key = message!(v2::CopyKey { segment: place.segment, epoch: copy.epoch });
            if fails {
                request.failed.push(message!(v2::FailedCopy { copy: Some(key), reason: "no file".into() }));
            } else {
                request.loaded.push(message!(v2::LoadedCopy { copy: Some(key), memory_bytes: memory_bytes }));
            }
            request.released.push(key);
        }
    }
    request
}
