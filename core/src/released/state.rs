//! The methods of [`State`] that use released types.

use super::{
    command::Command,
    proposal::{FullProposal, Proposal},
};
use crate::state::{Applied, ApplyContext, FullApplied, State};
use quorate_proto::v1 as pb;

impl State {
    /// Like [`apply_proposal`](Self::apply_proposal), for a [`Proposal`].
    pub fn apply(&mut self, context: &ApplyContext, proposal: Proposal) -> Applied {
        self.apply_full(context, proposal.into()).released
    }

    /// Like [`apply_proposal`](Self::apply_proposal), for a [`FullProposal`].
    pub fn apply_full(&mut self, context: &ApplyContext, proposal: FullProposal) -> FullApplied {
        self.apply_proposal(context, proposal.into())
    }

    /// Like [`apply_unlogged`](Self::apply_unlogged), for a [`Command`].
    ///
    /// # Errors
    /// The command's refusal.
    pub fn apply_offline(&mut self, command: Command) -> Result<(), pb::Refusal> {
        self.apply_unlogged(command.widen())
    }
}
