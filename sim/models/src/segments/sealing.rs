//! A segment is sealed only for one of the documented reasons, and is flushed only when no more rows can arrive.

use super::Catalog;
use crate::{
    judge::{Judge, Promise},
    status::Accepted,
};
use quorate_core::types::{CollectionId, SegmentId, Timestamp};
use quorate_proto::v1::{self as pb, SegmentState};
use std::collections::BTreeMap;

/// The limits of `docs/guides/collections.md`.
const FULL_PERCENT: u64 = 75;
const OLD_MS: u64 = 24 * 3_600_000;
const IDLE_MS: u64 = 10 * 60_000;

#[derive(Clone, Default)]
pub(super) struct Sealing {
    /// For each segment, the timestamp at which its last reservation expires.
    reserved_until: BTreeMap<SegmentId, u64>,
    /// For each channel, the highest timestamp that a writer has read up to.
    read_below: BTreeMap<(CollectionId, u32), u64>,
}

impl Sealing {
    pub(super) fn take_request(&mut self, request: Option<Accepted<'_>>) {
        match request {
            Some(Accepted::Reserve(reply)) => {
                for room in reply.assignments.iter().flat_map(|it| &it.rooms) {
                    let until = self.reserved_until.entry(SegmentId(room.segment)).or_default();
                    *until = reply.expires.max(*until);
                }
            }
            Some(Accepted::Report { channel, read_below }) => {
                let highest = self.read_below.entry(channel).or_default();
                *highest = read_below.max(*highest);
            }
            _ => {}
        }
    }

    /// Judges the new status of a segment. `catalog` still has the old one.
    pub(super) fn check(
        &self,
        judge: &mut Judge<'_>,
        catalog: &Catalog,
        request: Option<Accepted<'_>>,
        id: SegmentId,
        segment: Option<&pb::Segment>,
    ) {
        let Some((before, after)) = catalog.segments.get(&id).zip(segment) else { return };
        let collection = CollectionId(after.collection);
        let Some(capacity) = catalog.collections.get(&collection).map(|it| it.segment_rows) else { return };

        // The replacement of an assigned writer may also store rows that were never acknowledged.
        let is_possible = after.rows <= capacity.max(before.rows) || !catalog.writers.is_empty();
        judge.check(Promise::SegmentFull, is_possible || !catalog.has_reconciler, || {
            format!("segment {id} is listed with {} rows, but holds at most {capacity}", after.rows)
        });

        let state = after.state();
        let read_below = self.read_below.get(&(collection, after.channel)).copied().unwrap_or(0);
        let reserved_until = self.reserved_until.get(&id).copied().unwrap_or(0);

        if before.state() == SegmentState::Growing {
            let age_ms = |since| Timestamp(read_below).unix_ms().saturating_sub(Timestamp(since).unix_ms());
            let is_full = after.rows.saturating_mul(100) >= capacity.saturating_mul(FULL_PERCENT);
            let may_be_sealed = is_full
                || age_ms(after.opened) >= OLD_MS
                || age_ms(reserved_until) >= IDLE_MS
                || matches!(request, Some(Accepted::Seal));

            let is_right = if state == SegmentState::Growing { !is_full } else { may_be_sealed };
            judge.check(Promise::SealJustified, is_right, || {
                format!("segment {id} is {state:?} with {} of {capacity} rows", after.rows)
            });
        }

        // A proxy may use a reservation until it expires, whether or not the proxies of this run do.
        if before.state() < SegmentState::Flushing && state >= SegmentState::Flushing {
            judge.check(Promise::SegmentClosed, reserved_until <= read_below, || {
                format!(
                    "segment {id} is {state:?} with a reservation until {reserved_until}, but its writer has \
                     read only below {read_below}"
                )
            });
        }
    }
}
