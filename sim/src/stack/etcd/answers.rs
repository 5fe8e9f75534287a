//! Checks the answers of etcd's API against the committed log.
//!
//! Its changes have no id, so a master must not send one again that may have been applied. They are recognized by their bytes: the
//! log may have a change as often as clients have sent it, less the calls that were told that it was not applied.

use super::connection::{Server, is_uncertain};
use crate::{
    oracle::{Invariant, Ledger, reading::short},
    stack::World,
};
use quorate_core::{
    command::{LogCommand, LogProposal},
    state::{ApplyContext, State},
    types::Index,
};
use quorate_net::{limits::ETCD_CATCH_UP, rt::Duration};
use quorate_proto::{
    etcd::{PutResponse, ResponseHeader, ResponseOp, TxnResponse, response_op},
    v1::{self as pb, client_reply::Body, keys_request::Call as Kind},
    wire::Wire as _,
};
use std::collections::BTreeMap;
use tonic::Status;

/// The state of these rules.
#[derive(Default)]
pub(in crate::stack) struct Answers {
    /// The changes that must not be repeated, by their bytes.
    changes: BTreeMap<Vec<u8>, Change>,
    /// The highest revision that each run of a master has put into an answer.
    revisions: BTreeMap<Server, i64>,
}

#[derive(Default)]
struct Change {
    /// How many calls with this change may be applied.
    calls: usize,
    /// The entries in which it has succeeded, each with its whole answer.
    applied: Vec<(Index, pb::KeysReply)>,
}

/// Whether it matters how often a request is applied.
fn must_not_repeat(request: &pb::KeysRequest) -> bool {
    match &request.call {
        Some(Kind::Grant(grant)) => grant.id != 0,
        Some(Kind::KeepAlive(_) | Kind::Renew(_)) => false,
        _ => !request.only_reads(),
    }
}

impl Change {
    fn check_count(&self, ledger: &mut Ledger, request: &pb::KeysRequest) {
        ledger.check(Invariant::AppliedOnce, self.applied.len() <= self.calls, || {
            let entries = Vec::from_iter(self.applied.iter().map(|(index, _)| index));
            format!("{} is applied at {entries:?}; clients allow for {} times", short(request), self.calls)
        });
    }
}

impl Answers {
    /// Notes a committed entry. `before`: the state to which it is applied.
    pub(in crate::stack) fn committed(
        &mut self,
        ledger: &mut Ledger,
        before: &State,
        index: Index,
        proposal: &LogProposal,
    ) {
        let LogCommand::Keys { request, once: false } = &proposal.command else { return };
        let Some(change) = self.changes.get_mut(&request.encode_to_vec()) else { return };

        // The rules of the log hold this answer against the model.
        let mut state = before.clone();
        let applied = state.apply_proposal(&ApplyContext { index }, proposal.clone());
        let Some(Body::Keys(reply)) = applied.reply.body else { return };
        let whole = if reply.cut { state.complete(request, &reply).unwrap_or_default() } else { reply };

        change.applied.push((index, pb::KeysReply { changed: false, ..whole }));
        change.check_count(ledger, request);
    }

    /// Notes a put that a committed batch has made.
    pub(in crate::stack) fn put_in_batch(
        &mut self,
        ledger: &mut Ledger,
        index: Index,
        request: &pb::KeysRequest,
        revision: i64,
    ) {
        let Some(change) = self.changes.get_mut(&request.encode_to_vec()) else { return };

        let put = PutResponse { header: ResponseHeader::at(revision), prev_kv: None };
        let responses = vec![ResponseOp { response: Some(response_op::Response::ResponsePut(put)) }];
        let txn = TxnResponse { header: ResponseHeader::at(0), succeeded: true, responses };
        let answer = Some(pb::keys_reply::Answer::Txn(txn));

        change.applied.push((index, pb::KeysReply { revision, answer, ..Default::default() }));
        change.check_count(ledger, request);
    }
}

/// A call that has begun, and what was known then.
pub(super) struct Call {
    request: pb::KeysRequest,
    server: Server,
    /// The true time, in nanoseconds.
    begun: u64,
    committed: Index,
    /// The highest revision that any master had answered with.
    answered: i64,
    /// The highest revision that the call's own master had answered with.
    answered_there: i64,
}

impl Call {
    pub(super) fn begin(world: &mut World, request: pb::KeysRequest, server: Server) -> Self {
        let answers = &mut world.commits.etcd_answers;
        if must_not_repeat(&request) {
            answers.changes.entry(request.encode_to_vec()).or_default().calls += 1;
        }

        let answered = answers.revisions.values().copied().max().unwrap_or(0);
        let answered_there = answers.revisions.get(&server).copied().unwrap_or(0);
        Self {
            request,
            server,
            begun: world.time(),
            committed: world.commits.frontier(),
            answered,
            answered_there,
        }
    }

    pub(super) fn end(self, world: &mut World, answer: &Result<pb::KeysReply, Status>) {
        if let Some(change) = world.commits.etcd_answers.changes.get_mut(&self.request.encode_to_vec()) {
            self.check_change(&mut world.ledger, change, answer);
        }

        let Ok(reply) = answer else { return };
        self.check_age(world, reply.revision);

        let index = world.commits.at_revision(reply.revision.unsigned_abs()).map(|(first, _)| first);
        world.ledger.check(Invariant::AnswerCommitted, index.is_some(), || {
            format!(
                "{} is answered as of revision {}, which no entry made",
                short(&self.request),
                reply.revision
            )
        });

        let request = pb::ClientRequest { body: Some(self.request.into()) };
        let reply =
            pb::ClientReply { index: index.unwrap_or_default().0, body: Some(Body::Keys(reply.clone())) };
        world.commits.reference.etcd.answered(&mut world.ledger, self.begun, &request, &reply);
    }

    fn check_change(&self, ledger: &mut Ledger, change: &mut Change, answer: &Result<pb::KeysReply, Status>) {
        match answer {
            Ok(reply) => {
                let is_its_entry = |(index, known): &(Index, _)| *index > self.committed && known == reply;
                ledger.check(Invariant::KeysAnswer, change.applied.iter().any(is_its_entry), || {
                    let request = short(&self.request);
                    format!("{request} is answered {}; the log has {}", short(reply), short(&change.applied))
                });
            }
            Err(status) if is_uncertain(status) => {}
            Err(_) => {
                change.calls -= 1;
                change.check_count(ledger, &self.request);
            }
        }
    }

    /// Checks that an answer is no older than those before its call: of all masters, or for a local read of its own master.
    fn check_age(&self, world: &mut World, revision: i64) {
        let told = |floor: i64| {
            format!("{} is answered as of revision {revision}, after {floor}", short(&self.request))
        };
        let is_same_run = world.masters[self.server.place].run == self.server.run;

        if !self.request.is_serializable() {
            world.ledger.check(Invariant::RealTime, revision >= self.answered, || told(self.answered));
        } else if is_same_run && Duration::from_nanos(world.time() - self.begun) < ETCD_CATCH_UP {
            // After that time a master may answer from the state that it has.
            world
                .ledger
                .check(Invariant::OwnWrites, revision >= self.answered_there, || told(self.answered_there));
        }

        if is_same_run {
            let highest = world.commits.etcd_answers.revisions.entry(self.server).or_default();
            *highest = revision.max(*highest);
        }
    }
}
