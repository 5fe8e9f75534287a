//! Gives out room in segments.
//!
//! Room counts as taken from when it is given out until its writer has read everything below the timestamp at which it expires: a
//! proxy may use it until then. So no segment gets more rows than it can hold, whichever answers, proxies or leaders are lost.

use super::{
    Txn, states,
    table::{IDS_OF_ENTRY, Segment, Table, missing},
};
use crate::{
    limits::{DEMANDED_SEGMENTS, DEMANDS, ROOM_SCANNED, ROOM_STEP_MS, ROOMS, SEGMENTS},
    mark::{self, CodePath},
    refuse::{exhausted, invalid},
    types::{CollectionId, PartitionId, SegmentId, Timestamp},
};
use pb::client_reply::Body;
use quorate_proto::{message, v1 as pb, v2};

const _: () = assert!(
    DEMANDS as u64 * DEMANDED_SEGMENTS < IDS_OF_ENTRY,
    "an entry has an id for each segment that it opens"
);

/// Gives out room for each demand of a request. Each demand succeeds or fails independently.
pub(crate) fn assign(txn: &mut Txn<'_>, request: &pb::AssignSegmentsRequest, at: Timestamp) -> Body {
    let lasts_ms = txn.tables().tick_settings().reservation_ms;
    let expires = Timestamp::at_ms((at.unix_ms() + lasts_ms).next_multiple_of(ROOM_STEP_MS));
    let mut opened = 0;

    let assignments =
        request.demands.iter().map(|demand| match assign_one(txn, demand, (at, expires), &mut opened) {
            Ok(rooms) => pb::SegmentAssignment { rooms, refusal: None },
            Err(refusal) => pb::SegmentAssignment { rooms: Vec::new(), refusal: Some(refusal) },
        });
    Body::AssignSegments(pb::AssignSegmentsReply { assignments: assignments.collect(), expires: expires.0 })
}

/// Gives out room for one demand: new segments for the rows that fill whole ones, and for the rest an existing segment if one
/// has room. `opened` counts the segments that this entry has opened, for their ids.
fn assign_one(
    txn: &mut Txn<'_>,
    demand: &pb::SegmentDemand,
    (at, expires): (Timestamp, Timestamp),
    opened: &mut u64,
) -> Result<Vec<pb::AssignedRoom>, pb::Refusal> {
    let catalog = &txn.tables().catalog;
    let collection = catalog.collection(demand.collection)?;
    let segment_rows = collection.segment_rows;
    in_range(demand.channel, collection)?;
    let partition = partition_of(catalog, demand)?;

    let most = segment_rows.saturating_mul(DEMANDED_SEGMENTS);
    if demand.rows == 0 || demand.rows > most {
        return Err(invalid(format!(
            "rows is {}: it must be 1 to {most}, which are {DEMANDED_SEGMENTS} segments",
            demand.rows
        )));
    }

    let full = demand.rows / segment_rows;
    let rest = demand.rows % segment_rows;
    let old = with_room(catalog, (partition, demand.channel), rest, segment_rows);
    let opens = full > 0 || old.is_none();
    let [_, _, garbage] = txn.tables().places.counts();
    if opens && garbage >= SEGMENTS {
        return Err(exhausted(format!(
            "{garbage} segments are garbage: that is the limit; delete their files, and forget them"
        )));
    }
    if opens && catalog.segments.len() + DEMANDED_SEGMENTS as usize > SEGMENTS {
        return Err(exhausted(format!(
            "{SEGMENTS} segments are kept: that is the limit; drop collections or partitions"
        )));
    }

    mark::reach_if(old.is_some(), CodePath::SegmentShared);
    let mut rooms = Vec::new();
    if let Some(segment) = old {
        rooms.push((segment, rest));
    }

    let new = core::iter::repeat_n(segment_rows, full as usize);
    for rows in new.chain((rest > 0 && old.is_none()).then_some(rest)) {
        *opened += 1;
        let segment = SegmentId(txn.index.0.saturating_mul(IDS_OF_ENTRY).saturating_add(*opened));
        let released = pb::Segment {
            id: segment.0,
            collection: demand.collection,
            partition: partition.0,
            channel: demand.channel,
            opened: at.0,
            ..states::segment::initial()
        };

        // What a writer has read by now was in the row log before any row of this segment.
        let start = txn.tables().channels.position((CollectionId(demand.collection), demand.channel));
        let facts = message!(v2::SegmentTail { reserved: Some(0), start: start });
        txn.put(&segment, Segment { released, facts });
        rooms.push((segment, rows));
    }

    for &(segment, rows) in &rooms {
        reserve(txn, segment, rows, expires);
    }
    Ok(rooms.into_iter().map(|(segment, rows)| pb::AssignedRoom { segment: segment.0, rows }).collect())
}

/// The first growing segment in which these rows fit. Only the oldest [`ROOM_SCANNED`] are tried, which should be filled, and
/// the newest, which has most room.
fn with_room(
    catalog: &Table,
    (partition, channel): (PartitionId, u32),
    rows: u64,
    segment_rows: u64,
) -> Option<SegmentId> {
    let fits =
        |id: &SegmentId| catalog.segments.get(id).is_some_and(|segment| free(segment, segment_rows) >= rows);

    let all = (partition, channel, SegmentId(0))..=(partition, channel, SegmentId(u64::MAX));
    let growing = || catalog.growing.range(all.clone()).map(|(_, _, id)| *id);
    let mut tried = growing().take(ROOM_SCANNED).chain(growing().next_back());
    if rows == 0 { None } else { tried.find(fits) }
}

/// Rows that still fit, if everybody uses all room that was given out.
fn free(segment: &pb::Segment, segment_rows: u64) -> u64 {
    let given = segment.rooms.iter().fold(0, |sum: u64, room| sum.saturating_add(room.rows));
    segment_rows.saturating_sub(segment.rows.saturating_add(given))
}

/// The partition that a demand names; 0 = the default partition.
fn partition_of(catalog: &Table, demand: &pb::SegmentDemand) -> Result<PartitionId, pb::Refusal> {
    let id = PartitionId(if demand.partition == 0 { demand.collection } else { demand.partition });
    let there = |partition: &pb::Partition| !partition.dropped && partition.collection == demand.collection;
    match catalog.partitions.get(&id).is_some_and(|partition| there(partition)) {
        true => Ok(id),
        false => Err(missing("partition", format_args!("{id} of collection {}", demand.collection))),
    }
}

/// Refuses a channel that the collection does not have.
pub(crate) fn in_range(channel: u32, collection: &pb::Collection) -> Result<(), pb::Refusal> {
    let name = &collection.name;
    let channels = collection.channels;
    if channel < channels {
        return Ok(());
    }
    Err(invalid(format!("channel is {channel}: collection {name} has {channels}, numbered from 0 on")))
}

/// Reserves room for `rows` in a segment until `expires`.
fn reserve(txn: &mut Txn<'_>, id: SegmentId, rows: u64, expires: Timestamp) {
    debug_assert!(rows > 0, "room is given out for some rows");
    let Some(segment) = txn.tables().catalog.segments.get(&id) else { return };
    let mut segment = segment.as_ref().clone();

    // Merge with the last room if that lasts as long, or if the list is full.
    let many = segment.rooms.len() >= ROOMS;
    match segment.rooms.last_mut().filter(|room| many || room.expires >= expires.0) {
        Some(room) => {
            room.rows = room.rows.saturating_add(rows);
            room.expires = room.expires.max(expires.0);
        }
        None => segment.rooms.push(pb::Room { rows, expires: expires.0 }),
    }

    segment.assigned_until = segment.assigned_until.max(expires.0);
    segment.facts.reserved = segment.facts.reserved.map(|before| before.saturating_add(rows));
    txn.put(&id, segment);
}
