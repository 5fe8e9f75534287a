//! Checks requests against the rights of their callers. A change is decided when it is applied; the check here only keeps
//! changes out of the log that would be refused anyway.

use super::{Node, question::Question, refuse::refused, ticket::Ticket};
use crate::{command::LogCommand, lead::LeaderState, level::USERS_LEVEL, query::Query, state::NOBODY};
use core::ops::Deref;
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// The sender of a request. `None`: anonymous, as is every request that a program of a lower level forwards.
#[derive(Clone, Debug)]
pub(super) struct Caller(pub(super) Option<Arc<pb::Caller>>);

impl Deref for Caller {
    type Target = pb::Caller;

    fn deref(&self) -> &pb::Caller {
        self.0.as_deref().unwrap_or(&NOBODY)
    }
}

impl Node {
    /// The refusal that replaces the state's answer, if the caller lacks the right to this request.
    pub(super) fn denial(&self, caller: &Caller, query: Query<'_>) -> Option<pb::ClientReply> {
        self.state.may_query(caller, query).err().map(|refusal| self.as_of_now(refusal))
    }

    /// Like [`denial`](Self::denial), for a question that has waited until this node confirmed that it leads.
    pub(super) fn denial_of_question(&self, caller: &Caller, question: &Question) -> Option<pb::ClientReply> {
        let verdict = match question {
            Question::Request(request) => self.state.may_query(caller, request.query()),
            Question::Index => Ok(()),
            Question::Space(request) => self.state.may_use(caller, (*request)?.id.session),
            Question::Right(request, command) => self.may_propose(caller, *request, command),
        };
        verdict.err().map(|refusal| self.as_of_now(refusal))
    }

    /// Wraps a refusal in a reply that names the index of the state that decided it.
    fn as_of_now(&self, refusal: pb::Refusal) -> pb::ClientReply {
        pb::ClientReply { index: self.state.index().0, ..refused(refusal) }
    }

    /// Checks the caller's right to a change. A retry passes even if the right has gone since, so that it gets its first answer.
    pub(super) fn may_propose(
        &self,
        caller: &Caller,
        request: Option<Ticket>,
        command: &LogCommand,
    ) -> Result<(), pb::Refusal> {
        let request = request.map(|ticket| ticket.id);
        request.map_or(Ok(()), |request| self.state.may_use(caller, request.session))?;
        match self.state.may_change(caller, command) {
            Err(_) if request.is_some_and(|request| self.state.has_answered(&request)) => Ok(()),
            verdict => verdict,
        }
    }

    /// Checks the caller's right to transfer leadership.
    pub(super) fn may_transfer(
        &self,
        caller: &Caller,
        ask: pb::TransferLeaderRequest,
    ) -> Result<(), pb::Refusal> {
        if caller.0.is_some() && !caller.master {
            self.knows_all_rights()?;
        }
        self.state.may_query(caller, Query::TransferLeader(&ask))
    }

    /// Refuses while this leader has not applied all entries of earlier terms, which may grant or revoke rights.
    fn knows_all_rights(&self) -> Result<(), pb::Refusal> {
        if self.lead.as_ref().is_some_and(LeaderState::is_active) {
            Ok(())
        } else {
            Err(self.unavailable("this node has just been elected"))
        }
    }

    /// The caller to store with a command, if rights, limits or the audit log may depend on it.
    pub(super) fn logged_caller(
        &self,
        caller: Caller,
        command: &LogCommand,
    ) -> Result<Option<Arc<pb::Caller>>, pb::Refusal> {
        let matters = match command {
            _ if caller.master => !command.is_of_masters(),
            LogCommand::OpenSession { .. }
            | LogCommand::RegisterExecutor { .. }
            | LogCommand::JoinExecutor { .. }
            | LogCommand::Users { .. } => true,
            _ => !caller.user.is_empty(),
        };
        let Some(caller) = caller.0.filter(|_| matters) else { return Ok(None) };

        self.knows_all_rights()?;
        Ok((self.write_level() >= USERS_LEVEL).then_some(caller))
    }
}
