//! Turns writers' reports and users' requests into events for `states/segment.rs`, and carries out the
//! effects.
//!
//! The clock for these decisions is the timestamp up to which a writer has read its channel. While nothing is read, no segment
//! is closed.

use super::{
    Txn, places,
    segment::in_range,
    states::segment::{self as machine, Effect, Event},
    statistics,
    table::{Segment, Table},
};
use crate::{
    level::{RECONCILER_LEVEL, V2_LEVEL},
    limits::{
        REPORTED_SEGMENTS, SEALED_AT_ONCE, SEALED_PERCENT, SEGMENT_AGE_MS, SEGMENT_IDLE_MS,
        SEGMENT_IDLE_SHARE, piece,
    },
    mark::{self, CodePath},
    refuse::{invalid, precondition},
    state::feature::Outcome,
    types::{CollectionId, SegmentId, Timestamp},
};
use pb::{Feed, ParticipantRole, SegmentState, client_reply::Body};
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Takes the report of a writer that has chosen its channel by itself.
pub(crate) fn report(txn: &mut Txn<'_>, request: &pb::ReportRowsRequest, at: Timestamp) -> Outcome {
    let tables = txn.tables();
    in_range(request.channel, tables.catalog.collection(request.collection)?)?;

    let key = (CollectionId(request.collection), request.channel);
    if let Some(owner) = tables.channels.owner(key) {
        return Err(precondition(format!(
            "channel {} of collection {} belongs to writer {owner}: join in quorate.v2 to be given channels",
            request.channel, request.collection
        )));
    }

    let extras = Extras { locations: BTreeMap::new(), up_to: u64::MAX, collection_tick: 0 };
    let reply = move_on(txn, request, &extras, at)?;
    if let Some(channel) = txn.tables().channels.heard_again(key, txn.index) {
        txn.put(&key, channel);
    }
    Ok(Body::ReportRows(reply))
}

/// What only the report of a channel's owner says.
pub(crate) struct Extras<'a> {
    /// Of the segments that it has flushed.
    pub(crate) locations: BTreeMap<u64, &'a str>,
    /// It is about no segment with a higher id.
    pub(crate) up_to: u64,
    /// The tick of the collection's own proxies, if the leader has added it.
    pub(crate) collection_tick: u64,
}

/// Takes a writer's word that it has read a channel up to a timestamp, and moves segments on: from growing to sealed, to
/// flushing, to flushed. The reply names the segments that the writer is to flush, and those that no longer exist.
pub(crate) fn move_on(
    txn: &mut Txn<'_>,
    request: &pb::ReportRowsRequest,
    Extras { locations, up_to, collection_tick }: &Extras<'_>,
    at: Timestamp,
) -> Result<pb::ReportRowsReply, pb::Refusal> {
    let catalog = &txn.tables().catalog;
    let segment_rows = catalog.collection(request.collection)?.segment_rows;
    let read_below = request.read_below.min(written_below(txn, at).max(*collection_tick));
    let rows: BTreeMap<u64, u64> = request.segments.iter().map(|it| (it.segment, it.rows)).collect();
    let flushed: BTreeSet<u64> = request.flushed.iter().copied().collect();

    let gone = |id: &&u64| !catalog.segments.contains_key(&SegmentId(**id));
    let gone = rows.keys().chain(&flushed).filter(gone).copied().collect::<BTreeSet<u64>>();
    let mut reply = pb::ReportRowsReply { flush: Vec::new(), gone: gone.into_iter().collect() };

    let mut open = open(catalog, request, &rows, &flushed);
    open.retain(|segment| segment.id <= *up_to);
    let checks_rows = txn.level() >= V2_LEVEL;
    if checks_rows {
        open.iter().filter(|it| flushed.contains(&it.id)).try_for_each(|it| require_whole(it, &rows))?;
    }
    if txn.level() >= RECONCILER_LEVEL {
        open.iter().try_for_each(|it| require_possible(it, &rows, segment_rows))?;
    }

    'segments: for old in open {
        let id = SegmentId(old.id);
        let mut segment = old.as_ref().clone();
        let rows_read = rows.get(&id.0).copied().unwrap_or(0);
        read(&mut segment, rows_read, read_below);

        // The writer may be the successor of the one that has read the rows, and still be reading them again.
        let has_all = request.read_below >= segment.assigned_until && rows_read >= segment.rows;
        let is_stored = flushed.contains(&id.0);

        // One report can take a segment through several states, so the order matters.
        let events = [
            is_done(&segment, segment_rows, read_below).then_some(Event::SealDue),
            segment.rooms.is_empty().then_some(Event::ReservationsExpired),
            (!is_stored && (has_all || !checks_rows)).then_some(Event::WriterCaughtUp),
            is_stored.then_some(Event::Stored { rows: segment.rows }),
        ];
        for event in events.into_iter().flatten() {
            match machine::apply(&mut segment, event) {
                Effect::Ignore | Effect::Update => {}
                Effect::Close => {
                    segment.facts.closed = at.0;
                    statistics::delete(txn, id);
                }
                Effect::RequestFlush => reply.flush.push(id.0),
                Effect::Publish => publish(txn, &mut segment, locations.get(&id.0).copied()),
                Effect::Delete => {
                    txn.delete::<Segment>(&id);
                    continue 'segments;
                }
            }
        }
        mark::reach_if(segment.state() == SegmentState::Sealed, CodePath::SegmentWaits);

        if segment != *old {
            txn.put(&id, segment);
        }
    }

    Ok(reply)
}

/// Records where a flushed segment is stored, and offers it to the query nodes.
fn publish(txn: &mut Txn<'_>, segment: &mut Segment, location: Option<&str>) {
    segment.facts.reserved = None;
    segment.facts.location = location.unwrap_or_default().to_owned();
    segment.facts.handing_over = places::flushed(txn, segment, location.is_some());
    if !segment.facts.handing_over {
        segment.facts.start.clear();
    }
}

/// Refuses the word that a segment is stored from a writer which has fewer of its rows than were reported before.
fn require_whole(segment: &Segment, rows: &BTreeMap<u64, u64>) -> Result<(), pb::Refusal> {
    match rows.get(&segment.id) {
        Some(&read) if read < segment.rows => Err(precondition(format!(
            "segment {} has {} rows, and is said to be stored with {read}: read the row log on, and store it when an answer names it",
            segment.id, segment.rows
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Refuses a row count that a segment cannot have. It could not be corrected later, because counts only grow.
fn require_possible(segment: &Segment, rows: &BTreeMap<u64, u64>, capacity: u64) -> Result<(), pb::Refusal> {
    // After a restore, only the old cluster knew how many rows were reserved.
    let most = segment.facts.reserved.map_or(u64::MAX, |reserved| reserved.max(capacity).max(segment.rows));
    match rows.get(&segment.id) {
        Some(&read) if read > most => Err(invalid(format!(
            "segments: {} has {read} rows: it holds at most {most}; a proxy has written without a reservation, or rows are counted twice",
            segment.id
        ))),
        Some(_) | None => Ok(()),
    }
}

/// The timestamp from which on rows may still come, whatever a writer says: the proxies' tick, or the present if no proxy is
/// registered.
fn written_below(txn: &Txn<'_>, now: Timestamp) -> u64 {
    let tables = txn.tables();
    match tables.participants.of_role(ParticipantRole::Proxy).next() {
        Some(_) => tables.feeds.timestamp(Feed::ProxyTicks),
        None => now.0,
    }
}

/// The unflushed segments of a channel that a report looks at: those that it names, and the oldest [`REPORTED_SEGMENTS`].
fn open(
    catalog: &Table,
    request: &pb::ReportRowsRequest,
    rows: &BTreeMap<u64, u64>,
    flushed: &BTreeSet<u64>,
) -> Vec<Arc<Segment>> {
    let collection = CollectionId(request.collection);
    let channel = request.channel;
    let named = rows.keys().chain(flushed).map(|id| SegmentId(*id));
    let named = named.filter(|id| catalog.open.contains(&(collection, channel, *id)));
    let all = (collection, channel, SegmentId(0))..=(collection, channel, SegmentId(u64::MAX));
    let first = catalog.open.range(all).map(|(_, _, id)| *id).take(REPORTED_SEGMENTS);
    let ids: BTreeSet<SegmentId> = named.chain(first).collect();
    ids.iter().filter_map(|id| catalog.segments.get(id)).cloned().collect()
}

/// Records that the writer has read `rows` rows of a segment in all, and everything below `read_below`. Drops expired room.
fn read(segment: &mut pb::Segment, rows: u64, read_below: u64) {
    // The new rows may have used any room. Charge them to the room that expires first, so that what stays reserved is never
    // too little.
    let mut new = rows.saturating_sub(segment.rows);
    segment.rows += new;
    for room in &mut segment.rooms {
        let used = room.rows.min(new);
        room.rows -= used;
        new -= used;
    }

    segment.rooms.retain(|room| room.expires > read_below);
}

/// Whether a segment is full, old, or left alone with enough rows to be worth a file.
pub(crate) fn is_done(segment: &pb::Segment, segment_rows: u64, now: u64) -> bool {
    let since = |then: u64| Timestamp(now).unix_ms().saturating_sub(Timestamp(then).unix_ms());
    let full = segment.rows.saturating_mul(100) >= segment_rows.saturating_mul(SEALED_PERCENT);
    let idle = since(segment.assigned_until) >= SEGMENT_IDLE_MS;
    let worth_it = segment.rows == 0 || segment.rows.saturating_mul(SEGMENT_IDLE_SHARE) >= segment_rows;
    full || since(segment.opened) >= SEGMENT_AGE_MS || (idle && worth_it)
}

/// Seals the growing segments of a collection or partition on request, so that their rows are flushed soon. The reply also names
/// those that were sealed before and are not flushed yet, for a caller that waits for them.
pub(crate) fn seal(txn: &mut Txn<'_>, request: &pb::SealSegmentsRequest) -> Outcome {
    let catalog = &txn.tables().catalog;
    let collection = catalog.named(&request.collection)?;
    let partition = match request.partition.as_str() {
        "" => None,
        name => Some(catalog.partition_named(collection, name)?.0),
    };

    let id = CollectionId(collection.id);
    let open = || {
        let ids = catalog.open.range((id, 0, SegmentId(0))..=(id, u32::MAX, SegmentId(u64::MAX)));
        let segments = ids.filter_map(|(_, _, id)| catalog.segments.get(id));
        segments.filter(|segment| partition.is_none_or(|only| segment.partition == only))
    };
    let growing = open().filter(|segment| segment.state() == SegmentState::Growing);

    let mut growing: Vec<Arc<Segment>> = growing.take(piece(SEALED_AT_ONCE) + 1).cloned().collect();
    let more = growing.len() > piece(SEALED_AT_ONCE);
    growing.truncate(piece(SEALED_AT_ONCE));

    let mut sealed: Vec<u64> = growing.iter().map(|segment| segment.id).collect();
    if txn.level() >= V2_LEVEL {
        let earlier = open().filter(|segment| segment.state() != SegmentState::Growing);
        sealed.extend(earlier.take(SEALED_AT_ONCE - sealed.len()).map(|segment| segment.id));
    }

    seal_these(txn, growing);
    Ok(Body::SealSegments(pb::SealSegmentsReply { sealed, more }))
}

/// Seals all growing segments in a restore, because the old cluster may have given out more of their room since this state.
pub(crate) fn seal_all(txn: &mut Txn<'_>) {
    let catalog = &txn.tables().catalog;
    let growing = Vec::from_iter(catalog.growing.iter().map(|(_, _, id)| *id));

    for id in growing {
        txn.edit(&id, |segment: &mut Segment| {
            machine::update(segment, Event::Restored);
            segment.facts.reserved = None;
        });
    }
}

fn seal_these(txn: &mut Txn<'_>, segments: Vec<Arc<Segment>>) {
    for segment in segments {
        let mut segment = segment.as_ref().clone();
        machine::update(&mut segment, Event::SealRequested);
        txn.put(&SegmentId(segment.id), segment);
    }
}

/// Removes the tails of all segments, before a downgrade to a level whose programs do not know them.
pub(crate) fn forget_tails(txn: &mut Txn<'_>) {
    let all = txn.tables().catalog.segments.clone();
    for (id, segment) in all.iter().filter(|(_, segment)| segment.facts != Default::default()) {
        txn.put(id, Segment::from(segment.released.clone()));
    }
}
