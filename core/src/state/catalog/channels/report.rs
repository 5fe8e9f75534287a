//! Takes the report of a channel's owner.

use super::super::{
    Tables, Txn,
    report::{Extras, move_on},
    table::{Segment, Table},
};
use crate::{
    limits::REPORTED_SEGMENTS,
    mark::{self, CodePath},
    refuse::{invalid, precondition, stale},
    state::feature::Outcome,
    types::{CollectionId, ParticipantId, SegmentId, Timestamp},
};
use pb::{SegmentState, client_reply::Body};
use quorate_proto::{v1 as pb, v2};
use std::collections::BTreeMap;

/// Moves the channel's segments on, if the sender owns it. The reply names the segments that it is to store, and those whose rows it
/// is to forget.
pub(crate) fn report(txn: &mut Txn<'_>, request: &v2::ReportChannelRequest, at: Timestamp) -> Outcome {
    let tables = txn.tables();
    let ownership = request.ownership.unwrap_or_default();
    let key = (CollectionId(ownership.collection), ownership.channel);

    tables.participants.heard(request.participant)?;
    if !tables.is_owned_by(ParticipantId(request.participant), ownership) {
        mark::reach(CodePath::ChannelReportFenced);
        return Err(stale(format!(
            "epoch is {}: writer {} does not own channel {} of collection {} in it; forget the channel's rows",
            ownership.epoch, request.participant, key.1, key.0
        )));
    }

    let rows: BTreeMap<u64, u64> = request.segments.iter().map(|it| (it.segment, it.rows)).collect();
    let locations: BTreeMap<u64, &str> =
        request.stored.iter().map(|it| (it.segment, it.location.as_str())).collect();

    // A full list may leave out later segments, whose rows must not count as none.
    let is_full = request.segments.len() == REPORTED_SEGMENTS;
    let up_to = rows.keys().next_back().copied().filter(|_| is_full).unwrap_or(u64::MAX);

    let named = rows.keys().chain(locations.keys()).filter_map(|id| open(&tables.catalog, key, *id));
    for segment in
        named.chain(tables.catalog.open_in(key).take(REPORTED_SEGMENTS).filter(|it| it.id <= up_to))
    {
        check(
            segment,
            request,
            rows.get(&segment.id).copied().unwrap_or(0),
            locations.contains_key(&segment.id),
        )?;
    }

    check_locations(tables, key, &locations)?;

    let read = pb::ReportRowsRequest {
        collection: ownership.collection,
        channel: ownership.channel,
        read_below: request.tick,
        segments: request.segments.clone(),
        flushed: locations.keys().copied().collect(),
    };
    let mut reply =
        move_on(txn, &read, &Extras { locations, up_to, collection_tick: request.written_below }, at)?;
    txn.edit(&key, |channel: &mut v2::Channel| channel.position = request.position.clone());

    // A segment without rows needs no file.
    for id in core::mem::take(&mut reply.flush) {
        match open(&txn.tables().catalog, key, id) {
            Some(segment) if segment.rows == 0 => {
                mark::reach(CodePath::EmptySegmentDeleted);
                txn.delete::<Segment>(&SegmentId(id));
            }
            Some(_) | None => reply.flush.push(id),
        }
    }

    let catalog = &txn.tables().catalog;
    let is_needed = |id: &u64| {
        let held = open(catalog, key, *id).or_else(|| catalog.handing_over_in(key).find(|it| it.id == *id));
        held.is_some_and(|segment| !catalog.is_dropped(segment))
    };
    reply.flush.retain(is_needed);
    reply.gone = rows.keys().copied().filter(|id| !is_needed(id)).collect();
    Ok(Body::ReportRows(reply))
}

/// A segment of this channel that is not flushed.
fn open(catalog: &Table, (collection, channel): super::ChannelKey, id: u64) -> Option<&Segment> {
    let is_open = catalog.open.contains(&(collection, channel, SegmentId(id)));
    catalog.segments.get(&SegmentId(id)).filter(|_| is_open).map(AsRef::as_ref)
}

/// Refuses a location that two segments would have. A repeated report names segments that have theirs already.
fn check_locations(
    tables: &Tables,
    key: super::ChannelKey,
    locations: &BTreeMap<u64, &str>,
) -> Result<(), pb::Refusal> {
    let mut named = BTreeMap::new();

    for (id, location) in locations.iter().filter(|(id, _)| open(&tables.catalog, key, **id).is_some()) {
        tables.require_unused(location)?;
        if let Some(other) = named.insert(location, id) {
            return Err(invalid(format!(
                "stored: segments {other} and {id} are both at {location:?}: each needs its own location"
            )));
        }
    }
    Ok(())
}

/// Refuses what a report cannot truly say of a segment. `rows`: how many it names.
fn check(
    segment: &Segment,
    request: &v2::ReportChannelRequest,
    rows: u64,
    is_stored: bool,
) -> Result<(), pb::Refusal> {
    let id = segment.id;
    let is_read = request.tick >= segment.assigned_until;

    if let Some(reserved) = segment.facts.reserved.filter(|reserved| rows > *reserved) {
        return Err(invalid(format!(
            "segments: {id} has {rows} rows: room was given out for {reserved}; a proxy has written without room, or rows are counted twice"
        )));
    }
    if is_read && rows < segment.rows {
        return Err(precondition(format!(
            "segments: {id} has {rows} rows: {} were reported before; read from the checkpoint on, in a row log that keeps all rows behind it",
            segment.rows
        )));
    }
    if is_stored && (!is_read || segment.state() != SegmentState::Flushing) {
        return Err(precondition(format!(
            "stored: segment {id} may get more rows; store it when an answer names it"
        )));
    }
    Ok(())
}
