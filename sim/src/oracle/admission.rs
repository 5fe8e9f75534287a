//! Checks entries and answers against the model of users and roles.

use super::{
    Ledger, Rule,
    reading::{brief, is_denial, refusal, request_id, short},
    reference::Reference,
    rights::{Needs, one},
};
use crate::metrics::situation::Situation;
use pb::{client_reply::Body, client_request::Body as Ask};
use quorate_core::{
    command::{Command, Proposal},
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
        named: Option<&pb::Caller>,
        proposal: &Proposal,
        reply: &pb::ClientReply,
    ) -> bool {
        let index = self.state.index();
        let session = proposal.request.map(|it| it.session.0);
        let command = &proposal.command;
        let model = self.rights.at(index);
        let caller = named.unwrap_or(&NOBODY);
        let told = || {
            format!(
                "entry {index} of {caller:?}, {}, is answered {}; {model:?}",
                short(command),
                short(reply)
            )
        };

        if session.is_some() && model.enabled {
            let is_own = model.allows(caller, session, || Some(Vec::new()));
            ledger.hold(Rule::SessionOwned, is_own || is_denial(reply), told);
            if !is_own {
                return false;
            }
        }

        let is_of_client = named.is_some() || session.is_some() || matches!(command, Command::Keys { .. });
        if is_of_client && self.is_asked_anew(proposal, reply) {
            let closed = if let Command::CloseSession { session } = command { Some(session.0) } else { None };
            let allowed = model.allows(caller, closed, || Needs(&self.etcd, index).of_command(command));
            let rule = if allowed { Rule::RightHonoured } else { Rule::RightNeeded };
            ledger.hold_at_stake(rule, model.enabled, allowed != is_denial(reply), told);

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
            if let (Command::Users { change }, None) = (command, refusal(reply)) {
                self.rights.from(index).change(index.0, *change.clone());
            }
        }
        self.rights.follow_sessions(&self.state);
        true
    }

    /// Checks an answer against who its client really is.
    pub fn told(
        &self,
        ledger: &mut Ledger,
        caller: &pb::Caller,
        request: &pb::ClientRequest,
        reply: &pb::ClientReply,
    ) {
        let (index @ Index(1..), Some(ask)) = (Index(reply.index), &request.body) else { return };
        let model = self.rights.at(index);
        let id = request_id(request);
        let told = || format!("{} of {caller:?} is answered {}; {model:?}", brief(request), short(reply));
        if let Some(Body::ListJobs(list)) = &reply.body {
            let may_read = |id: &&str| {
                model.allows(caller, None, || {
                    Some(vec![one(Type::Read, &format!("/_frame/jobs/{id}").into())])
                })
            };
            let listed =
                BTreeSet::from_iter(list.jobs.iter().filter_map(|it| Some(it.job.as_ref()?.id.as_str())));
            ledger.hold_at_stake(Rule::RightNeeded, model.enabled, listed.iter().all(may_read), told);

            let is_whole = *ask == Ask::ListJobs(pb::ListJobsRequest::default()) && !list.more;
            let there = self
                .jobs
                .history
                .keys()
                .map(String::as_str)
                .filter(|id| self.jobs.job_at(id, index).is_some());
            ledger.hold_at_stake(
                Rule::RightHonoured,
                model.enabled,
                !is_whole || there.filter(may_read).all(|id| listed.contains(id)),
                told,
            );
            return;
        }

        let allowed =
            || model.allows(caller, id.map(|it| it.session), || Needs(&self.etcd, index).of_request(ask));
        if is_denial(reply) {
            ledger.hold(Rule::RightHonoured, !allowed(), told);
            let first =
                id.and_then(|it| self.requests.get(&(it.session, it.sequence))).filter(|it| it.index < index);
            let is_own = |it: &pb::RequestId| {
                model.owners.contains_key(&it.session)
                    && model.allows(caller, Some(it.session), || Some(Vec::new()))
            };
            ledger.hold(Rule::AppliedOnce, first.is_none() || !id.is_some_and(is_own), told);
        } else if id.is_none() {
            ledger.hold(Rule::RightNeeded, allowed(), told);
        }
    }
}
