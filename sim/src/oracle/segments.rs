//! Follows the states of segments in the committed log.

use super::{Invariant, Ledger, reading::record};
use crate::common::fixtures::SEGMENT_BYTES;
use quorate_core::{
    command::LogCommand,
    state::{ApplyOutcome, RecordId, State},
    types::SegmentId,
};
use quorate_proto::v1::{self as pb, SegmentState, client_reply::Body, client_request::Body as Ask};
use quorate_proto::v2::request::Body as AskV2;
use std::collections::BTreeMap;

/// The segments as of the last entry.
#[derive(Default)]
pub(super) struct Segments {
    records: BTreeMap<u64, pb::Segment>,
    /// The most rows that a writer has reported for each, before it was flushed.
    reported: BTreeMap<u64, u64>,
}

impl Segments {
    /// A new cluster takes over, and seals all.
    pub(super) fn inherit(&mut self) {
        self.records
            .values_mut()
            .for_each(|segment| segment.set_state(segment.state().max(SegmentState::Sealed)));
    }

    /// The collection and the channel of each segment with room that no writer has read yet.
    pub(super) fn channels_with_room(&self) -> impl Iterator<Item = (u64, u32)> {
        self.records.values().filter(|it| !it.rooms.is_empty()).map(|it| (it.collection, it.channel))
    }

    /// Checks a committed entry.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        applied: &ApplyOutcome,
    ) {
        if let LogCommand::Catalog { request, .. } = command
            && let (Some(Ask::ReportStatistics(ask)), Some(Body::ReportStatistics(reply))) =
                (&request.body, &applied.reply.body)
        {
            let grows =
                |it: &pb::Segment| it.state() == SegmentState::Growing && it.collection == ask.collection;
            let large = ask
                .segments
                .iter()
                .filter(|it| it.recently_modified && 4 * it.memory_bytes > 3 * SEGMENT_BYTES);
            let due: Vec<u64> =
                large.map(|it| it.segment).filter(|id| self.records.get(id).is_some_and(grows)).collect();
            ledger.check(Invariant::StatisticsSeal, reply.sealed == due, || {
                format!("{ask:?} must seal {due:?}: {reply:?}")
            });
        }
        match (command, &applied.reply.body) {
            (LogCommand::Catalog { request, .. }, Some(answer)) => match (&request.body, answer) {
                (Some(Ask::ReportRows(report)), Body::ReportRows(_)) => {
                    self.count(ledger, state, report.collection, &report.segments);
                }
                (Some(Ask::AssignSegments(ask)), Body::AssignSegments(reply)) => {
                    check_rooms(ledger, state, ask, reply);
                }
                _ => {}
            },
            (LogCommand::CatalogV2 { request, .. }, Some(Body::ReportRows(_)))
                if let Some(AskV2::ReportChannel(report)) = &request.body =>
            {
                self.count(ledger, state, report.ownership.unwrap_or_default().collection, &report.segments);
            }
            _ => {}
        }

        for key in &applied.touched {
            let RecordId::Segment(id) = key else { continue };
            let old = self.records.remove(&id.0);
            let Some(new) = record::<pb::Segment>(state, key) else {
                let rows = self.reported.remove(&id.0).unwrap_or(0);
                let may_go = rows == 0
                    || is_ended_by(command, id.0)
                    || old.as_ref().is_none_or(|old| is_dropped(state, old));
                ledger.check(Invariant::RowsKept, may_go, || {
                    format!("entry {} deletes {old:?} with {rows} rows", state.index())
                });
                continue;
            };
            ledger.check(
                Invariant::SegmentOrder,
                old.as_ref().is_none_or(|old| old.state() <= new.state()),
                || format!("entry {} makes {new:?} of {old:?}", state.index()),
            );
            self.records.insert(id.0, new);
        }
    }

    /// Checks that the unflushed segments of an accepted report have the rows that it names.
    fn count(&mut self, ledger: &mut Ledger, state: &State, collection: u64, reported: &[pb::SegmentRows]) {
        for pb::SegmentRows { segment: id, rows } in reported {
            let is_open =
                |it: &pb::Segment| it.state() != SegmentState::Flushed && it.collection == collection;
            if !self.records.get(id).is_some_and(is_open) {
                continue;
            }

            let most = self.reported.entry(*id).or_default();
            *most = (*most).max(*rows);
            let stored = segment(state, *id).map_or(0, |it| it.rows);
            ledger.check(Invariant::RowsKept, stored == *most, || {
                format!("segment {id} has {stored} rows; its writer has read {most}")
            });
        }
    }
}

fn segment(state: &State, id: u64) -> Option<pb::Segment> {
    record(state, &RecordId::Segment(SegmentId(id)))
}

/// Whether a command deletes or replaces a segment.
fn is_ended_by(command: &LogCommand, id: u64) -> bool {
    let LogCommand::CatalogV2 { request, .. } = command else { return false };

    match &request.body {
        Some(AskV2::DeleteSegment(ask)) => ask.id == id,
        Some(AskV2::ReplaceSegments(ask)) => ask.segments.contains(&id),
        _ => false,
    }
}

fn is_dropped(state: &State, segment: &pb::Segment) -> bool {
    let has_collection = state.collections().any(|it| it.id == segment.collection && !it.dropped);
    let has_partition =
        segment.partition == 0 || state.partitions().any(|it| it.id == segment.partition && !it.dropped);
    !(has_collection && has_partition)
}

/// Checks that each demand gets room for all its rows, in segments of its own partition.
fn check_rooms(
    ledger: &mut Ledger,
    state: &State,
    ask: &pb::AssignSegmentsRequest,
    reply: &pb::AssignSegmentsReply,
) {
    for (demand, given) in ask.demands.iter().zip(&reply.assignments).filter(|(_, it)| it.refusal.is_none()) {
        let is_own = |it: pb::Segment| {
            it.collection == demand.collection && [0, it.partition].contains(&demand.partition)
        };
        let fits = given.rooms.iter().all(|room| segment(state, room.segment).is_some_and(is_own));

        let rows: u64 = given.rooms.iter().map(|room| room.rows).sum();
        ledger
            .check(Invariant::RowsKept, fits && rows == demand.rows, || format!("{demand:?} gets {given:?}"));
    }
}
