//! The methods of [`State`] that use released types.

use super::{
    command::Command,
    proposal::{FullProposal, Proposal},
};
use crate::state::{Applied, ApplyContext, FullApplied, State};
use quorate_proto::{v1 as pb, v2};

impl State {
    /// Like [`apply_proposal`](Self::apply_proposal), for a [`Proposal`].
    pub fn apply(&mut self, context: &ApplyContext, proposal: Proposal) -> Applied {
        self.apply_full(context, proposal.into()).released
    }

    /// Like [`apply_proposal`](Self::apply_proposal), for a [`FullProposal`].
    pub fn apply_full(&mut self, context: &ApplyContext, proposal: FullProposal) -> FullApplied {
        self.apply_proposal(context, proposal.into())
    }

    /// The former name of [`query_v2`](Self::query_v2).
    #[must_use]
    pub fn query_added(&self, request: &v2::AddedRequest) -> (pb::ClientReply, v2::ReplyTail) {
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
