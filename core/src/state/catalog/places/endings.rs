//! Registers, deletes and replaces flushed segments. What is left of one is garbage once no query node holds or loads it.

use super::{
    super::{
        Tables, Txn,
        segment::in_range,
        states::{route, segment as machine},
        statistics,
        table::{IDS_OF_ENTRY, Segment, missing},
    },
    copies::{fill_up, handle_route, new_place, retire, save, take_over},
};
use crate::{
    limits::SEGMENTS,
    mark::{self, CodePath},
    refuse::{exhausted, invalid, precondition},
    state::page::Page,
    types::{CollectionId, SegmentId, Timestamp},
};
use pb::SegmentState;
use quorate_proto::{
    message, v1 as pb,
    v2::{self, PlaceStage},
};

/// A flushed segment that is not dropped.
fn flushed(tables: &Tables, id: u64) -> Result<&Segment, pb::Refusal> {
    let catalog = &tables.catalog;
    let found = catalog.segments.get(&SegmentId(id)).filter(|segment| !catalog.is_dropped(segment));
    let segment = found.ok_or_else(|| missing("segment", id))?;

    if segment.state() != SegmentState::Flushed {
        return Err(precondition(format!(
            "segment {id} is not flushed: its writer may still add rows; flush it first"
        )));
    }
    Ok(segment)
}

/// Whether a segment has replaced others, which serve its rows because no query node has loaded it yet.
fn is_unproven(tables: &Tables, id: u64) -> bool {
    tables.places.place(SegmentId(id)).is_some_and(|place| !place.replaces.is_empty())
}

/// Takes a segment out of the catalog, and returns its place, which is all that is left of it.
fn unlist(txn: &mut Txn<'_>, segment: &Segment) -> v2::Place {
    let id = SegmentId(segment.id);
    let known = txn.tables().places.place(id).cloned();
    let mut place = known.unwrap_or_else(|| new_place(txn.tables(), segment, false));
    place.location.clone_from(&segment.facts.location);

    statistics::delete(txn, id);
    txn.delete::<Segment>(&id);
    place
}

/// Deletes a segment of a dropped collection or partition. One whose file the masters know of becomes garbage.
pub(crate) fn end(txn: &mut Txn<'_>, id: SegmentId) {
    let Some(segment) = txn.tables().catalog.segments.get(&id).cloned() else { return };
    let is_known = !segment.facts.location.is_empty() || txn.tables().places.place(id).is_some();

    let place = unlist(txn, &segment);
    if is_known {
        retire(txn, place);
    }
}

/// Deletes a flushed segment with its rows.
pub(crate) fn delete(txn: &mut Txn<'_>, request: &v2::DeleteSegmentRequest) -> Result<(), pb::Refusal> {
    let segment = flushed(txn.tables(), request.id)?.clone();
    // Whoever deletes it may mean to undo the compaction.
    if is_unproven(txn.tables(), request.id) {
        mark::reach(CodePath::CompactionDeleteRejected);
        return Err(precondition(format!(
            "segment {} is not loaded yet, and the segments that it replaces would end with it: if its file is faulty, replace it alone",
            request.id
        )));
    }

    let place = unlist(txn, &segment);
    retire(txn, place);
    Ok(())
}

/// Adds an existing file as a flushed segment. It enters the routes only when it is loaded, so that no read waits for it.
pub(crate) fn register(
    txn: &mut Txn<'_>,
    request: &v2::RegisterSegmentRequest,
    at: Timestamp,
) -> Result<pb::Segment, pb::Refusal> {
    let tables = txn.tables();
    let collection = tables.catalog.named(&request.collection)?;
    let partition = match request.partition.as_str() {
        "" => collection.id,
        name => tables.catalog.partition_named(collection, name)?.0,
    };
    in_range(request.channel, collection)?;
    tables.require_unused(&request.location)?;

    if request.rows > collection.segment_rows {
        return Err(invalid(format!(
            "rows is {}: a segment of collection {} holds at most {}; split the file",
            request.rows, collection.name, collection.segment_rows
        )));
    }
    if tables.catalog.segments.len().max(tables.places.garbage.len()) >= SEGMENTS {
        return Err(exhausted(format!(
            "{SEGMENTS} segments are kept or are garbage: that is the limit; delete some, and forget them"
        )));
    }

    mark::reach(CodePath::SegmentRegistered);
    let id = SegmentId(txn.index.0.saturating_mul(IDS_OF_ENTRY).saturating_add(1));
    let released = pb::Segment {
        id: id.0,
        collection: collection.id,
        partition,
        channel: request.channel,
        rows: request.rows,
        opened: at.0,
        ..machine::registered()
    };
    let facts = message!(v2::SegmentTail { closed: at.0, location: request.location.clone() });
    let segment = Segment { released, facts };
    txn.put(&id, segment.clone());
    save(txn, new_place(txn.tables(), &segment, true));
    Ok(segment.released)
}

/// Replaces flushed segments by a new one. They stay until a query node has loaded it, unless the request waives that.
pub(crate) fn replace(
    txn: &mut Txn<'_>,
    request: &v2::ReplaceSegmentsRequest,
) -> Result<pb::Segment, pb::Refusal> {
    let old = replaced(txn.tables(), request)?;
    let id = SegmentId(txn.index.0.saturating_mul(IDS_OF_ENTRY).saturating_add(1));
    let released = pb::Segment {
        id: id.0,
        rows: request.rows,
        opened: old.iter().map(|it| it.opened).min().unwrap_or(0),
        assigned_until: old.iter().map(|it| it.assigned_until).max().unwrap_or(0),
        ..old[0].released.clone()
    };
    let closed = old.iter().map(|it| it.facts.closed).max().unwrap_or(0);
    let new = Segment {
        released,
        facts: message!(v2::SegmentTail { closed: closed, location: request.location.clone() }),
    };
    txn.put(&id, new.clone());

    let replicas = txn.tables().places.load(CollectionId(new.collection)).map_or(0, |load| load.replicas);
    let mut serving = Vec::new();
    for segment in &old {
        let mut place = unlist(txn, segment);
        // It has never served, so those that serve in its stead go on doing so.
        if !place.replaces.is_empty() {
            mark::reach(CodePath::CompactionCorrected);
            serving.append(&mut place.replaces);
            retire(txn, place);
            continue;
        }

        serving.push(segment.id);
        handle_route(txn, &mut place, route::Event::Compacted);
        place.replicas = replicas;
        fill_up(txn, &mut place);
        save(txn, place);
    }

    let mut place = new_place(txn.tables(), &new, true);
    place.replaces = serving;
    // A collection that is not loaded may never be.
    if request.verified && replicas == 0 {
        mark::reach(CodePath::CompactionVerified);
        take_over(txn, &mut place);
    }

    fill_up(txn, &mut place);
    save(txn, place);
    Ok(new.released)
}

/// The segments that a request replaces, if they can be replaced by the one that it describes. There is at least one.
fn replaced(tables: &Tables, request: &v2::ReplaceSegmentsRequest) -> Result<Vec<Segment>, pb::Refusal> {
    let mut old: Vec<Segment> = Vec::new();

    for &id in &request.segments {
        let segment = flushed(tables, id)?;
        let stands_by =
            tables.places.place(SegmentId(id)).is_some_and(|place| place.stage() == PlaceStage::Standby);
        let is_correction = request.segments.len() == 1 && is_unproven(tables, id);
        if stands_by && !is_correction {
            mark::reach(CodePath::CompactionTooEarly);
            return Err(precondition(format!(
                "segment {id} is not loaded yet: try again when its collection is loaded and a query node serves it"
            )));
        }
        if let Some(first) =
            old.first().filter(|it| (it.partition, it.channel) != (segment.partition, segment.channel))
        {
            return Err(invalid(format!(
                "segments: {} and {id} must be of one partition and one channel",
                first.id
            )));
        }
        old.push(segment.clone());
    }

    tables.require_unused(&request.location)?;

    let first = old.first().ok_or_else(|| invalid("segments is empty".to_owned()))?;
    let there = old.iter().fold(0, |sum: u64, it| sum.saturating_add(it.rows));
    let fitting = tables.catalog.collection(first.collection)?.segment_rows;
    if request.rows > there.min(fitting) {
        return Err(invalid(format!(
            "rows is {}: the segments have {there}, and {fitting} fit into one; it must be at most both",
            request.rows
        )));
    }
    Ok(old)
}

/// Deletes the records of garbage whose files are deleted. Those that are gone already are skipped.
pub(crate) fn forget_garbage(
    txn: &mut Txn<'_>,
    request: &v2::ForgetGarbageRequest,
) -> Result<(), pb::Refusal> {
    let tables = txn.tables();
    let ids = || request.segments.iter().map(|id| SegmentId(*id));

    let is_known =
        |id: &SegmentId| tables.places.place(*id).is_some() || tables.catalog.segments.contains_key(id);
    if let Some(id) = ids().filter(is_known).find(|id| !tables.places.garbage.contains(id)) {
        return Err(precondition(format!("segment {id} is no garbage: its file is still needed")));
    }

    for id in ids() {
        let Some(&v2::Place { collection, changed, .. }) = txn.tables().places.place(id) else { continue };

        // A reader that has not yet heard of its end never will.
        txn.edit(&CollectionId(collection), |load: &mut v2::CollectionLoad| {
            load.kept_after = load.kept_after.max(changed);
        });
        txn.delete::<v2::Place>(&id);
    }
    Ok(())
}

impl Tables {
    /// Refuses a location that a segment has: the file of one would be deleted as the garbage of the other.
    pub(crate) fn require_unused(&self, location: &str) -> Result<(), pb::Refusal> {
        let first = (location.to_owned(), SegmentId(0));

        for located in [&self.catalog.located, &self.places.located] {
            if let Some((_, id)) = located.get_next(&first).filter(|(used, _)| used == location) {
                mark::reach(CodePath::LocationTaken);
                return Err(invalid(format!(
                    "location is {location:?}, which is that of segment {id}: it must be a new one"
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn list_garbage(
        &self,
        request: &v2::ListGarbageRequest,
    ) -> Result<v2::ListGarbageReply, pb::Refusal> {
        let mut page = Page::new(request.limit)?;
        let mut reply = v2::ListGarbageReply::default();

        for place in self
            .places
            .garbage
            .range(SegmentId(request.after).next()..)
            .filter_map(|id| self.places.place(*id))
        {
            let garbage = message!(v2::Garbage {
                segment: place.segment,
                collection: place.collection,
                location: place.location.clone()
            });
            if !page.takes(&garbage) {
                reply.more = true;
                break;
            }
            reply.garbage.push(garbage);
        }
        Ok(reply)
    }
}
