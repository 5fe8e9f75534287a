//! Follows the states of segments in the committed log.

use super::{Ledger, Rule, reference::record};
use crate::rows::SEGMENT_BYTES;
use quorate_core::{
    command::Command,
    state::{Applied, RecordKey, State},
};
use quorate_proto::v1::{self as pb, SegmentState, client_reply::Body, client_request::Body as Ask};
use std::collections::BTreeMap;

/// The segments as of the last entry.
#[derive(Default)]
pub(super) struct Segments(BTreeMap<u64, pb::Segment>);

impl Segments {
    /// A new cluster takes over, and seals all.
    pub(super) fn inherit(&mut self) {
        self.0.values_mut().for_each(|segment| segment.set_state(segment.state().max(SegmentState::Sealed)));
    }

    /// Checks a committed entry.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &Command,
        applied: &Applied,
    ) {
        if let Command::Catalog { request, .. } = command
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
                large.map(|it| it.segment).filter(|id| self.0.get(id).is_some_and(grows)).collect();
            ledger.hold(Rule::StatisticsSeal, reply.sealed == due, || {
                format!("{ask:?} must seal {due:?}: {reply:?}")
            });
        }
        for key in &applied.touched {
            let RecordKey::Segment(id) = key else { continue };
            let old = self.0.remove(&id.0);
            let Some(new) = record::<pb::Segment>(state, key) else { continue };
            ledger.hold(
                Rule::SegmentOrder,
                old.as_ref().is_none_or(|old| old.state() <= new.state()),
                || format!("entry {} makes {new:?} of {old:?}", state.index()),
            );
            self.0.insert(id.0, new);
        }
    }
}
