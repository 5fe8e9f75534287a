//! Applies one entry: recognizes a retry, checks the rights of the caller, and hands the command to its feature.

use super::{Features, State, level};
use crate::{
    command::{LogCommand, LogProposal},
    limits::{EXPIRIES, piece},
    mark::{self, CodePath},
    refuse::invalid,
    state::{
        RecordId,
        access::{NOBODY, audit, owners},
        feature::{Handled, Outcome},
        shared::sessions::Admission,
        txn::{ApplyTxn, Effects},
    },
    trace::ClusterEvent,
    types::{Index, LeaseId, SessionId},
};
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// The position of an entry.
#[derive(Clone, Copy, Debug)]
pub struct ApplyContext {
    /// The entry's index.
    pub index: Index,
}

/// What an entry did.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ApplyOutcome {
    /// The answer for the client, if one has asked.
    pub reply: pb::ClientReply,
    /// The records that were put or deleted, sorted and without duplicates.
    pub touched: Vec<RecordId>,
    /// Events for the log that operators read.
    pub events: Vec<ClusterEvent>,
    /// Set if the entry needs an application that the state does not [host](State::host). The state then lacks the
    /// entry's effects, and must be discarded.
    pub blocker: Option<String>,
}

impl ApplyOutcome {
    /// An entry that has changed nothing.
    const fn only(reply: pb::ClientReply) -> Self {
        Self { reply, touched: Vec::new(), events: Vec::new(), blocker: None }
    }
}

impl State {
    /// Applies one entry. A command whose conditions no longer hold is refused or does nothing.
    pub fn apply_proposal(&mut self, context: &ApplyContext, proposal: LogProposal) -> ApplyOutcome {
        debug_assert!(context.index > self.contents.index, "entries are applied once, and in order");
        self.contents.index = context.index;
        self.contents.time = self.contents.time.max(proposal.time);

        let LogProposal { wall_ms, request, digest, caller, command, .. } = proposal;
        let request = request.filter(|_| command.needs_request());
        let session = request.map(|request| request.session);

        let admission = match &request {
            // This refusal is not kept as the answer: either the session is somebody else's, or its client logs in and asks
            // again.
            Some(it) if let Err(refusal) = self.may_use(caller.as_deref().unwrap_or(&NOBODY), it.session) => {
                Admission::Refused(refusal)
            }
            Some(request) => self.contents.sessions.admit(request, digest),
            None if command.needs_request() => Admission::Refused(invalid(
                "request_id is missing: every change names a session and a number of it".to_owned(),
            )),
            None => Admission::Fresh,
        };

        match admission {
            Admission::Answered(reply) => ApplyOutcome::only(*reply),
            Admission::Refused(refusal) => ApplyOutcome::only(self.reply(Err(refusal))),
            Admission::Fresh => {
                let applied = self.carry_out(wall_ms, caller, session, command);
                if let Some(request) = &request {
                    self.contents.sessions.answered(request, digest, &applied.reply);
                }
                applied
            }
        }
    }

    /// Moves the applied index over an entry that holds no command.
    pub const fn skip(&mut self, index: Index) {
        self.contents.index = index;
    }

    /// Runs a command that is no retry: checks the caller's rights and limits, dispatches it, and writes its audit line.
    pub(super) fn carry_out(
        &mut self,
        wall_ms: u64,
        named: Option<Arc<pb::Caller>>,
        session: Option<SessionId>,
        command: LogCommand,
    ) -> ApplyOutcome {
        let caller = named.as_deref().unwrap_or(&NOBODY);
        let allowed = if named.is_none() && command.is_of_masters() {
            Ok(())
        } else {
            self.may_change(caller, &command)
        };
        let owner = allowed.and_then(|()| self.admit_lease(caller, &command));
        let action = self.audit(caller, &command);
        let adoption =
            session.and_then(|session| owners::adoption(self.access(), &self.view(), caller, session));

        #[cfg(feature = "next-format")]
        if self.contents.level >= crate::level::FEATURE_LEVEL {
            self.contents.counters.next += 1;
            crate::state::poison::inject(&command);
        }

        let mut effects = Effects::default();
        let (mut txn, mut features) = self.begin(&mut effects, wall_ms);
        if let Some((lease, owner)) = adoption {
            txn.put(&lease, owner);
        }

        let outcome = match &owner {
            Ok(_) => dispatch(&mut txn, &mut features, command),
            Err(refusal) => Some(Err(refusal.clone())),
        };
        if let (Ok(Some(owner)), Some(Ok(_))) = (owner, &outcome) {
            let granted = LeaseId(txn.contents_mut().counters.leases);
            debug_assert!(txn.touched().contains(&RecordId::Lease(granted)), "a claimed lease is granted");
            txn.put(&granted, owner);
        }
        for feature in features {
            feature.after_entry(&mut txn);
        }

        let index = self.contents.index;
        let refused = outcome.as_ref().and_then(|it| it.as_ref().err()).map(pb::Refusal::code);
        let reply = match outcome {
            Some(outcome) => self.reply(outcome),
            None => pb::ClientReply { index: index.0, body: None },
        };

        let Effects { touched, mut events, blocker, .. } = effects;
        if let Some(action) = action.map(|action| audit::completed(action, &reply)) {
            events.push(ClusterEvent::Audit { index, caller: named.unwrap_or_default(), action, refused });
        }

        ApplyOutcome { reply, touched: touched.into_iter().collect(), events, blocker }
    }

    /// Checks the lease that a command is going to grant against the caller's limits. Returns the owner to record for it.
    fn admit_lease(
        &self,
        caller: &pb::Caller,
        command: &LogCommand,
    ) -> Result<Option<pb::Owner>, pb::Refusal> {
        match self.tables.feature_of(command).lease_claim(command) {
            Some(claim) => owners::admit(self.access(), &self.view(), caller, claim),
            None => Ok(None),
        }
    }

    /// The line of the audit log for a command, if it gets one.
    fn audit(&self, caller: &pb::Caller, command: &LogCommand) -> Option<String> {
        if !audit::is_audited(caller, command) {
            return None;
        }

        self.tables.feature_of(command).audit(command, self.access().settings().audits_keys)
    }
}

/// Applies a command. `None`: no client asked for it, so there is no answer.
fn dispatch(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, command: LogCommand) -> Option<Outcome> {
    // The leader may have proposed the command before there was an alarm.
    if command.grows()
        && let Some(refusal) = txn.view().out_of_space()
    {
        return Some(Err(refusal));
    }

    // An operator's bound may have been applied since the leader checked the level.
    if let Some(level) = command.stored_level()
        && let Err(refusal) = txn.view().require_level(level)
    {
        return Some(Err(refusal));
    }

    match command {
        // These three commands concern all features.
        LogCommand::HoldLevel { most } => return Some(level::hold(txn, features, most)),
        LogCommand::SetLevel { level } => level::set(txn, features, level),
        LogCommand::ExpireLeases { leases } => expire_leases(txn, features, &leases),
        command => match features[command.feature() as usize].apply(txn, command) {
            Handled::Answered(outcome) => return Some(outcome),
            Handled::Done => {}
        },
    }
    None
}

/// Ends leases that have expired by the leader's clock. Those that are gone already are skipped.
fn expire_leases(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, leases: &[LeaseId]) {
    for &id in leases.iter().take(piece(EXPIRIES)) {
        match txn.shared().leases.get(id).copied() {
            Some(lease) if features.iter_mut().any(|feature| feature.outlives_lease(txn, &lease)) => {
                txn.put(&LeaseId(lease.id), lease);
            }
            Some(lease) => end_lease(txn, features, &lease),
            None => mark::reach(CodePath::LeaseGone),
        }
    }

    for feature in features.iter_mut().rev() {
        feature.after_expiry(txn);
    }
}

/// Has the holder's feature end what depended on a lease, and deletes the lease.
pub(crate) fn end_lease(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, lease: &pb::Lease) {
    for feature in features {
        feature.lease_expired(txn, lease);
    }
    txn.release_lease(LeaseId(lease.id));
}
