//! Checks entries and answers against the model of users and roles.

use super::{
    Invariant, Ledger,
    reading::{RequestView, is_denial, refusal, short},
    reference::Reference,
    rights::{Needs, one},
};
use crate::metrics::situation::Situation;
use pb::{client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    command::{LogCommand, LogProposal},
    state::NOBODY,
    types::Index,
};
use quorate_proto::{etcd::permission::Type, v1 as pb};
use std::collections::BTreeSet;

impl Reference {
    /// Checks an entry that the state has applied, and no other model yet. False: it did not get as far as its session.
    pub(super) fn admitted(
        &mut self,
        ledger: &mut Ledger,
        proposal: &LogProposal,
        reply: &pb::ClientReply,
    ) -> bool {
        let index = self.state.index();
        let session = proposal.request.map(|it| it.session.0);
        let command = &proposal.command;
        let model = self.rights.at(index);
        let caller = proposal.caller.as_deref().unwrap_or(&NOBODY);
        let told = || {
            format!(
                "entry {index} of {caller:?}, {}, is answered {}; {model:?}",
                short(command),
                short(reply)
            )
        };

        if session.is_some() && model.enabled {
            let is_own = model.allows(caller, session, || Some(Vec::new()));
            ledger.check(Invariant::SessionOwned, is_own || is_denial(reply), told);
            if !is_own {
                return false;
            }
        }

        let is_of_client = proposal.caller.is_some()
            || session.is_some()
            || matches!(command, LogCommand::Keys { .. } | LogCommand::PutBatch { .. });
        if is_of_client && self.is_asked_anew(proposal, reply) {
            let closed =
                if let LogCommand::CloseSession { session } = command { Some(session.0) } else { None };
            let allowed = model.allows(caller, closed, || Needs(&self.etcd, index).of_command(command));
            let rule = if allowed { Invariant::RightHonoured } else { Invariant::RightNeeded };
            ledger.check_at_stake(rule, model.enabled, allowed != is_denial(reply), told);

            let (used, gets_owner) = match &reply.body {
                Some(Body::OpenSession(open)) => {
                    (Some(open.session), model.enabled || model.counts_sessions(caller))
                }
                _ => (session, model.enabled),
            };
            if gets_owner && !model.enabled && caller.user.is_empty() {
                // It counts for its address, and belongs to its first user.
                ledger.reach(Situation::NamelessUnderLimit);
            } else if let Some(session) = used
                && gets_owner
                && !model.owners.contains_key(&session)
            {
                if !model.enabled {
                    ledger.reach(Situation::SessionOwnedByLimit);
                }
                self.rights.from(index).owners.insert(session, caller.user.clone());
            }
            if let (LogCommand::Users { change }, None) = (command, refusal(reply)) {
                self.rights.from(index).change(index.0, *change.clone());
            }
        }
        self.rights.follow_sessions(&self.state);
        true
    }

    /// Checks an answer against who its client really is.
    pub(crate) fn check_caller(
        &self,
        ledger: &mut Ledger,
        caller: &pb::Caller,
        request: RequestView<'_>,
        reply: &pb::ClientReply,
    ) {
        let index @ Index(1..) = Index(reply.index) else { return };
        let model = self.rights.at(index);
        let id = request.id();
        let told = || format!("{} of {caller:?} is answered {}; {model:?}", request.brief(), short(reply));
        if let Some(Body::ListJobs(list)) = &reply.body {
            let may_read = |id: &&str| {
                model.allows(caller, None, || {
                    Some(vec![one(Type::Read, &format!("/_frame/jobs/{id}").into())])
                })
            };
            let listed =
                BTreeSet::from_iter(list.jobs.iter().filter_map(|it| Some(it.job.as_ref()?.id.as_str())));
            ledger.check_at_stake(Invariant::RightNeeded, model.enabled, listed.iter().all(may_read), told);

            let is_whole =
                request.body() == Some(&Ask::ListJobs(pb::ListJobsRequest::default())) && !list.more;
            let there = self
                .jobs
                .history
                .keys()
                .map(String::as_str)
                .filter(|id| self.jobs.job_at(id, index).is_some());
            ledger.check_at_stake(
                Invariant::RightHonoured,
                model.enabled,
                !is_whole || there.filter(may_read).all(|id| listed.contains(id)),
                told,
            );
            return;
        }

        // The simulated requests that only `quorate.v2` has all need the role root.
        let needs = || Needs(&self.etcd, index).of_request(request.body()?);
        let allowed = || model.allows(caller, id.map(|it| it.session), needs);
        if is_denial(reply) {
            ledger.check(Invariant::RightHonoured, !allowed(), told);
            let first =
                id.and_then(|it| self.requests.get(&(it.session, it.sequence))).filter(|it| it.index < index);
            let is_own = |it: &pb::RequestId| {
                model.owners.contains_key(&it.session)
                    && model.allows(caller, Some(it.session), || Some(Vec::new()))
            };
            ledger.check(Invariant::AppliedOnce, first.is_none() || !id.is_some_and(is_own), told);
        } else if id.is_none() {
            ledger.check(Invariant::RightNeeded, allowed(), told);
        }
    }
}
