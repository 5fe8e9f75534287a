//! The methods of [`State`] that use released types.

use super::{
    command::Command,
    proposal::{FullProposal, Proposal},
    record_key::RecordKey,
};
use crate::{
    state::{ApplyContext, ApplyOutcome, RecordId, State},
    trace::{ClusterEvent, TraceEvent},
};
use quorate_proto::{v1 as pb, v2};

/// What an entry did, as far as the closed enums can say it. New code uses [`ApplyOutcome`].
#[derive(Clone, Debug)]
pub struct Applied {
    /// The answer for the client, if one has asked.
    pub reply: pb::ClientReply,
    /// The records that were put or deleted, each once, in order.
    pub touched: Vec<RecordKey>,
    /// Events for the log that operators read.
    pub trace: Vec<TraceEvent>,
}

/// What an entry did, including what [`Applied`] cannot hold. New code uses [`ApplyOutcome`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FullApplied {
    /// The answer, and the released kinds of records and events.
    pub released: Applied,
    /// Further events for the log that operators read.
    pub events: Vec<ClusterEvent>,
    touched_added: Vec<RecordId>,
}

impl FullApplied {
    /// Whether a record of any kind was put or deleted.
    #[must_use]
    pub fn has_touched(&self) -> bool {
        !self.released.touched.is_empty() || !self.touched_added.is_empty()
    }

    fn narrow(ApplyOutcome { reply, touched, events, .. }: ApplyOutcome) -> Self {
        let released = Applied { reply, touched: Vec::new(), trace: Vec::new() };
        let mut all = Self { released, events: Vec::new(), touched_added: Vec::new() };

        for id in touched {
            match RecordKey::narrow(id) {
                Ok(key) => all.released.touched.push(key),
                Err(id) => all.touched_added.push(id),
            }
        }
        for event in events {
            match TraceEvent::try_from(event) {
                Ok(event) => all.released.trace.push(event),
                Err(event) => all.events.push(event),
            }
        }
        all
    }
}

impl From<Applied> for ApplyOutcome {
    fn from(Applied { reply, touched, trace }: Applied) -> Self {
        let events = trace.into_iter().map(ClusterEvent::from).collect();
        Self { reply, touched: RecordKey::widen_all(&touched), events, blocker: None }
    }
}

/// Methods of earlier releases.
impl State {
    /// Like [`apply_proposal`](Self::apply_proposal), for a [`Proposal`].
    pub fn apply(&mut self, context: &ApplyContext, proposal: Proposal) -> Applied {
        self.apply_full(context, proposal.into()).released
    }

    /// Like [`apply_proposal`](Self::apply_proposal), for a [`FullProposal`].
    pub fn apply_full(&mut self, context: &ApplyContext, proposal: FullProposal) -> FullApplied {
        FullApplied::narrow(self.apply_proposal(context, proposal.into()))
    }

    /// Like [`check_records`](Self::check_records), for [`RecordKey`]s.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_touched(&self, touched: &[RecordKey]) -> Result<(), String> {
        self.check_records(&RecordKey::widen_all(touched))
    }

    /// Like [`check_records`](Self::check_records), for all records that the last entry has put or deleted.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_applied(&self, applied: &FullApplied) -> Result<(), String> {
        self.check_records(&applied.touched_added)?;
        self.check_touched(&applied.released.touched)
    }

    /// The former name of [`query_v2`](Self::query_v2).
    #[must_use]
    pub fn query_added(&self, request: &v2::Request) -> (pb::ClientReply, v2::ReplyTail) {
        self.query_v2(request)
    }

    /// Like [`apply_unlogged`](Self::apply_unlogged), for a [`Command`].
    ///
    /// # Errors
    /// The command's refusal.
    pub fn apply_offline(&mut self, command: Command) -> Result<(), pb::Refusal> {
        self.apply_unlogged(command.widen())
    }
}
