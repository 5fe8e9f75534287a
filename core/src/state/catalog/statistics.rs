//! What query nodes say of segments and indexes.
//!
//! A segment is sealed if its statistics show more memory than its rows let expect. Room is never counted by statistics: only a
//! writer knows up to which timestamp it has seen all rows.

use super::{
    Tables, Txn,
    states::segment::{self as machine, Event},
    table::{ALL_SEGMENTS, Segment, Statistics, Table, beside, missing},
};
use crate::{
    command::row_bytes,
    level::{SAFEGUARDS_LEVEL, V2_LEVEL},
    limits::{CLEANED_RECORDS, INDEXES, SEALED_PERCENT, piece},
    mark::{self, CodePath},
    refuse::{exhausted, invalid, not_found, precondition},
    state::{
        feature::Outcome,
        page::Page,
        records::{Record, Stamp, index, replacement, require_own_id},
    },
    types::{CollectionId, ParticipantId, PartitionId, SegmentId, Timestamp},
};
use pb::{ParticipantRole, SegmentState, client_reply::Body};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeMap;

impl Record for Statistics {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &SegmentId, new: Option<Self>) {
        let catalog = &mut tables.catalog;
        let old = match new {
            Some(new) => catalog.statistics.insert(*id, new),
            None => catalog.statistics.remove(id),
        };

        // The segment is written before its statistics, and deleted after them.
        let partition = PartitionId(catalog.segments.get(id).map_or(0, |segment| segment.partition));
        for (statistics, delta) in replacement(old, new) {
            let node = ParticipantId(statistics.participant);
            index(&mut catalog.statistics_of, (CollectionId(statistics.collection), *id), delta);
            index(&mut catalog.statistics_by, (node, *id), delta);
            catalog.follow_reporter(node, tables.participants.has(node));
            catalog.count(partition, |totals| {
                totals.memory_bytes = delta.applied_to(totals.memory_bytes, statistics.memory_bytes);
            });
        }
    }

    fn stored(tables: &Tables, id: &SegmentId) -> Option<Self> {
        tables.catalog.statistics.get(id).copied()
    }

    fn validate(&self, tables: &Tables, id: &SegmentId) -> Result<(), String> {
        require_own_id(self.segment == id.0)?;
        let is_current = |segment: &Segment| {
            let came_later = self.facts.at >= segment.facts.closed.max(1);
            takes_rows(segment) || (segment.state() == SegmentState::Flushed && came_later)
        };

        match tables.catalog.segments.get(id).is_some_and(|segment| is_current(segment)) {
            true => Ok(()),
            false => Err(format!("segment {id} is not there, or was closed since")),
        }
    }

    fn written_in(self, _: &Tables, _: &SegmentId, stamp: &Stamp<'_>) -> Self {
        if stamp.level < V2_LEVEL { self.released.into() } else { self }
    }
}

fn takes_rows(segment: &pb::Segment) -> bool {
    matches!(segment.state(), SegmentState::Growing | SegmentState::Sealed)
}

/// Takes a query node's report. The usage of each segment is accepted or refused independently.
pub(crate) fn report(txn: &mut Txn<'_>, request: &pb::ReportStatisticsRequest, at: Timestamp) -> Outcome {
    let &pb::ReportStatisticsRequest { participant, collection, .. } = request;
    let tables = txn.tables();
    let node = tables.participants.heard(participant)?;
    if node.role() != ParticipantRole::QueryNode {
        return Err(invalid(format!("participant is {participant}: it must be a query node")));
    }

    let of = tables.catalog.collection(collection)?;
    let full = of.segment_rows.saturating_mul(row_bytes(&of.fields)).saturating_mul(SEALED_PERCENT) / 100;
    let most_rows = if txn.level() >= SAFEGUARDS_LEVEL { of.segment_rows } else { u64::MAX };

    let indexes = merged(&tables.catalog, node, of, &request.indexes)?;
    if indexes != node.indexes {
        txn.put(&ParticipantId(participant), pb::Participant { indexes, ..node.clone() });
    }

    let mut reply = pb::ReportStatisticsReply::default();
    for usage in request.segments.iter().filter(|usage| usage.recently_modified) {
        let &pb::SegmentUsage { segment, memory_bytes, rows, .. } = usage;
        let id = SegmentId(segment);
        match reported(&txn.tables().catalog, collection, id, txn.level()) {
            Ok(_) if rows > most_rows => {
                let refusal = invalid(format!("rows is {rows}: segment {segment} holds at most {most_rows}"));
                reply.refused.push(pb::RefusedSegment { segment, refusal: Some(refusal) });
            }
            Ok(old) => {
                let closed = old.facts.closed;
                if memory_bytes > full && machine::accepts(old, Event::MemoryExceeded) {
                    mark::reach(CodePath::SegmentOutgrown);
                    txn.edit(&id, |segment: &mut Segment| machine::update(segment, Event::MemoryExceeded));
                    reply.sealed.push(segment);
                }

                let facts = message!(v2::StatisticsTail { at: at.0.max(closed).max(1) });
                let released = pb::SegmentStatistics { segment, collection, participant, memory_bytes, rows };
                txn.put(&id, Statistics { released, facts });
            }
            Err(refusal) => reply.refused.push(pb::RefusedSegment { segment, refusal: Some(refusal) }),
        }
    }
    Ok(Body::ReportStatistics(reply))
}

/// The segment that a reported usage is about. Refuses one that is gone, being flushed, or of another collection.
fn reported(catalog: &Table, collection: u64, id: SegmentId, level: u32) -> Result<&Segment, pb::Refusal> {
    let found = catalog.segments.get(&id).filter(|segment| !catalog.is_dropped(segment));
    let segment = found.ok_or_else(|| missing("segment", id))?;
    if segment.collection != collection {
        let other = segment.collection;
        return Err(invalid(format!(
            "segment is {id}: it is of collection {other}, and must be of {collection}"
        )));
    }

    let is_served = segment.state() == SegmentState::Flushed && level >= V2_LEVEL;
    if !takes_rows(segment) && !is_served {
        return Err(precondition(format!("segment {id} is closed: it does not change any more")));
    }
    Ok(segment)
}

/// The indexes of a query node after its report, without those of dropped collections.
fn merged(
    catalog: &Table,
    node: &pb::Participant,
    collection: &pb::Collection,
    reported: &[pb::IndexStatistics],
) -> Result<Vec<pb::IndexStatistics>, pb::Refusal> {
    if let Some(index) =
        reported.iter().find(|it| collection.fields.iter().all(|field| field.name != it.field))
    {
        return Err(not_found(format!(
            "indexes: collection {} has no field {}",
            collection.name, index.field
        )));
    }

    let old = node.indexes.iter().filter(|index| catalog.collection(index.collection).is_ok());
    let mut all = BTreeMap::new();
    all.extend(old.chain(reported).map(|it| ((it.collection, &it.field, &it.parameters), it)));
    all.retain(|_, index| index.segments > 0);

    if all.len() > INDEXES {
        let id = node.id;
        let count = all.len();
        return Err(exhausted(format!(
            "participant {id} would have {count} indexes: {INDEXES} is the limit"
        )));
    }
    Ok(all.into_values().cloned().collect())
}

/// Deletes the statistics of a segment that is closed or deleted.
pub(crate) fn delete(txn: &mut Txn<'_>, id: SegmentId) {
    if txn.tables().catalog.statistics.contains_key(&id) {
        txn.delete::<Statistics>(&id);
    }
}

/// Deletes some of what query nodes have said that are gone.
pub(crate) fn forget_departed(txn: &mut Txn<'_>) {
    let catalog = &txn.tables().catalog;
    let left = catalog.departed.iter().flat_map(|node| beside(&catalog.statistics_by, *node, ALL_SEGMENTS));

    for id in left.take(piece(CLEANED_RECORDS)).collect::<Vec<_>>() {
        delete(txn, id);
    }
}

/// Leaves only the statistics that programs below feature level 10 know: those of segments that take rows, without their times.
pub(crate) fn forget_tails(txn: &mut Txn<'_>) {
    let all = txn.tables().catalog.statistics.clone();
    for (id, statistics) in all.iter().filter(|(_, statistics)| statistics.facts.at > 0) {
        match txn.tables().catalog.segments.get(id).is_some_and(|segment| takes_rows(segment)) {
            true => txn.put(id, Statistics::from(statistics.released)),
            false => delete(txn, *id),
        }
    }
}

/// Deletes all statistics, before a downgrade to a level whose programs do not know them.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    let all = txn.tables().catalog.statistics.clone();
    all.keys().for_each(|id| delete(txn, *id));
}

impl Tables {
    /// Answers with one page of a collection's segment statistics, and with its indexes summed over all query nodes.
    pub(crate) fn get_statistics(&self, request: &pb::GetStatisticsRequest) -> Outcome {
        let collection = self.catalog.collection(request.collection)?.id;
        let after = SegmentId(request.after).next()..=*ALL_SEGMENTS.end();
        let ids = beside(&self.catalog.statistics_of, CollectionId(collection), after);
        let (segments, more) = Page::new(request.limit)?
            .fill(ids.filter_map(|id| Some(&self.catalog.statistics.get(&id)?.released)));

        let mut sums: BTreeMap<_, pb::IndexStatistics> = BTreeMap::new();
        for node in self.participants.of_role(ParticipantRole::QueryNode) {
            let first = node.indexes.partition_point(|index| index.collection < collection);
            for index in node.indexes[first..].iter().take_while(|index| index.collection == collection) {
                sums.entry((&index.field, &index.parameters))
                    .and_modify(|sum| sum.segments = sum.segments.saturating_add(index.segments))
                    .or_insert_with(|| index.clone());
            }
        }

        let indexes = sums.into_values().take(INDEXES).collect();
        Ok(Body::GetStatistics(pb::GetStatisticsReply { segments, more, indexes }))
    }
}
