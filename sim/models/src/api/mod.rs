//! The API keeps its word: an accepted request has its effect, a rejection has a cause, and summaries agree with the
//! records that they count.
//!
//! This model compares what a client is told with what another client could read at the same moment.

mod effects;
mod enrollment;
mod explanations;
mod objects;
mod summaries;
mod users;

use crate::judge::{Judge, Promise};
use enrollment::Enrollment;
use quorate_core::{
    command::LogCommand,
    state::{ApplyOutcome, State},
};
use quorate_proto::{
    v1::{self as pb, client_reply::Body as Reply},
    wire::Wire,
};
use users::Users;

/// Summaries are compared after one log entry in this many, because that reads all records.
const SUMMARY_PERIOD: u64 = 64;
/// The same for the explanations of a job that the entry has changed.
const EXPLANATION_PERIOD: u64 = 8;
/// A message shows at most this many characters of a request.
const SHOWN_CHARACTERS: usize = 300;

#[derive(Clone, Default)]
pub(crate) struct Api {
    users: Users,
    enrollment: Enrollment,
}

impl Api {
    pub(crate) fn committed(
        &mut self,
        judge: &mut Judge<'_>,
        state: &State,
        command: &LogCommand,
        ApplyOutcome { reply, touched, .. }: &ApplyOutcome,
    ) {
        if state.index().0.is_multiple_of(EXPLANATION_PERIOD) {
            explanations::check(judge, state, touched);
        }
        if state.index().0.is_multiple_of(SUMMARY_PERIOD) {
            summaries::check(judge, state);
        }
        // A retry gets the response of an earlier log entry.
        if reply.index != state.index().0 {
            return;
        }

        self.enrollment.committed(judge, state, command, reply);

        let request = || String::from_iter(format!("{command:?}").chars().take(SHOWN_CHARACTERS));
        if let Some(Reply::Refusal(refusal)) = &reply.body {
            let causes = [
                objects::has_cause(state, command, refusal.code()),
                effects::has_cause(state, command, refusal.code()),
                self.users.has_cause(command, refusal),
            ];
            for has_cause in causes.into_iter().flatten() {
                judge.check(Promise::RejectionJustified, has_cause, || {
                    format!("a request is rejected without a cause ({}): {}", refusal.message, request())
                });
            }
        } else {
            let effects = [
                objects::has_effect(state, command),
                effects::has_effect(state, command),
                effects::has_sealed(state, command, reply),
                self.users.accept(command),
            ];
            for has_effect in effects.into_iter().flatten() {
                judge.check(Promise::RequestEffective, has_effect, || {
                    format!("a request is accepted, but the result is not what it asks for: {}", request())
                });
            }
        }
    }
}

/// The records in a folder below `/_frame/`.
fn records<'a, M: Wire>(state: &'a State, folder: &'a str) -> impl Iterator<Item = M> {
    state.records(folder).map(|(_, value)| M::decode(value.to_vec().into()).expect("a record decodes"))
}

fn collections(state: &State) -> impl Iterator<Item = pb::Collection> {
    records(state, "collections/").filter(|it: &pb::Collection| !it.dropped)
}

fn partitions(state: &State, collection: u64) -> impl Iterator<Item = pb::Partition> {
    records(state, "partitions/").filter(move |it: &pb::Partition| it.collection == collection && !it.dropped)
}

fn job<'a>(state: &'a State, id: &str) -> Option<&'a pb::Job> {
    state.job(&quorate_core::types::JobId::parse(id)?)
}

/// The request of `quorate.v1` that a command carries, if it carries one.
fn body(command: &LogCommand) -> Option<&pb::client_request::Body> {
    match command {
        LogCommand::Jobs { request }
        | LogCommand::Catalog { request, .. }
        | LogCommand::Sources { request } => request.body.as_ref(),
        _ => None,
    }
}
