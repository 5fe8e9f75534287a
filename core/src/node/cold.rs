//! Work that needs values from files. A node never waits for a disk: it hands such work to its driver with a clone of the state,
//! and goes on.
//!
//! An answer that lacks values is made again from the clone, so it is still the answer of that moment. An entry whose outcome
//! depends on such values waits until they are read, and the entries after it wait too.

use super::{callers::Caller, ticket::Ticket, wire::Request};
use crate::{
    command::LogCommand,
    limits::{REPLY_KEYS, piece},
    query::{Query, Response},
    state::{Needed, Reach, State, ValueError, missing_value},
    types::{ClusterTime, ExecutorId},
};
use bytes::Bytes;
use quorate_proto::{
    etcd::{TxnRequest, range_request::SortTarget, request_op::Request as Operation},
    v1::{self as pb, client_reply::Body, keys_request::Call},
};

/// Whether a query is refused for lack of a value. An application reads none, and is unavailable for a reason of its own.
pub(super) fn lacks_value(request: &Request, response: &Response) -> bool {
    !matches!(request.query(), Query::QueryApplication(_)) && missing_value(&response.reply).is_some()
}

/// What is to be done with values from files.
#[derive(Clone, Debug)]
pub(super) enum Task {
    /// Answer a request that only reads.
    Query { caller: Caller, request: Request, time: ClusterTime },
    /// Complete the answer to the change that was applied last.
    Change { request: Box<pb::KeysRequest>, cut: pb::KeysReply },
    /// Add the attempts with their secrets to the answer to a heartbeat.
    Heartbeat {
        executor: ExecutorId,
        reports: Vec<pb::AttemptReport>,
        reads_tails: bool,
        reply: pb::HeartbeatReply,
    },
    /// Read the values that the next entry needs.
    Fetch(Vec<Needed>),
    /// Read values that later entries may need, as far as they can be read.
    Prefetch(Vec<Needed>),
    /// Find out whether the values that a change needs can be read, before it is proposed.
    Probe(Vec<Needed>, Box<Unproposed>),
}

impl Task {
    /// Whether it reads so few values that it takes long only on a bad disk.
    pub(super) fn is_small(&self) -> bool {
        match self {
            Self::Query { request, .. } => match request.query() {
                Query::Keys(pb::KeysRequest { call: Some(Call::Txn(txn)) }) => !reads_whole_ranges(txn),
                _ => true,
            },
            Self::Heartbeat { .. } | Self::Fetch(_) | Self::Prefetch(_) => true,
            Self::Change { .. } | Self::Probe(..) => false,
        }
    }
}

/// Whether a transaction may need more values than its answer has room for.
fn reads_whole_ranges(txn: &TxnRequest) -> bool {
    let compares = |txn: &TxnRequest| txn.compare.iter().any(|compare| !compare.range_end.is_empty());
    compares(txn)
        || txn.has(&|operation| match operation {
            Operation::RequestRange(range) => range.sort_target() == SortTarget::Value,
            Operation::RequestTxn(nested) => compares(nested),
            Operation::RequestPut(_) | Operation::RequestDeleteRange(_) => false,
        })
}

/// A client's change that is not in the log yet.
#[derive(Clone, Debug)]
pub(super) struct Unproposed {
    pub(super) caller: Caller,
    pub(super) request: Option<Ticket>,
    pub(super) command: LogCommand,
}

/// Work from [`Node::poll_cold_work`](super::Node::poll_cold_work). The driver tries it, on any thread, and hands one result to
/// [`Node::feed_cold`](super::Node::feed_cold).
#[derive(Clone, Debug)]
pub struct ColdWork {
    pub(super) token: u64,
    pub(super) state: State,
    pub(super) task: Task,
}

/// The result of [`ColdWork`].
#[derive(Clone, Debug)]
pub struct ColdResult {
    pub(super) token: u64,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Reply(Box<Response>),
    /// Values by their serials.
    Fetched(Result<Vec<(u64, Bytes)>, ValueError>),
    Prefetched(Vec<(u64, Bytes)>),
    Probed(Result<Box<Unproposed>, ValueError>),
}

impl ColdWork {
    /// Whether the node applies no entry until this is done. If it fails, the node stops.
    #[must_use]
    pub const fn holds_up_log(&self) -> bool {
        matches!(self.task, Task::Fetch(_) | Task::Prefetch(_))
    }

    /// Whether this must not wait behind the reads of clients: the log waits for it, or an executor's lease.
    #[must_use]
    pub const fn is_urgent(&self) -> bool {
        self.holds_up_log() || matches!(self.task, Task::Heartbeat { .. })
    }

    /// Whether an attempt takes so little time that the node's own thread may make it. The answer to a change is made by undoing
    /// the change, however large that is.
    #[must_use]
    pub fn is_quick(&self) -> bool {
        !matches!(self.task, Task::Change { .. }) || self.state.last_changes() <= piece(REPLY_KEYS)
    }

    /// Does the work with the values within this reach. It may be tried any number of times.
    ///
    /// # Errors
    /// A value is beyond the reach, or cannot be read. The error is the result for a driver that gives up.
    pub fn attempt(&mut self, reach: Reach) -> Result<ColdResult, ColdResult> {
        self.state.values_mut().reach = reach;
        let state = &self.state;
        let with_tail = |mut response: Response| {
            response.extend_tail(|reply, tail| state.add_tail(reply, tail));
            Outcome::Reply(Box::new(response))
        };
        let reply_of = |body| with_tail(pb::ClientReply { index: state.index().0, body: Some(body) }.into());

        let (outcome, is_complete) = match &self.task {
            Task::Query { caller, request, time } => {
                let mut response = state.query_as(caller, request.query(), *time);
                let is_complete = !lacks_value(request, &response);
                // Clients repeat a request that is unavailable, and would only learn that their time is over.
                if let (Some(Body::Refusal(refusal)), false) = (&mut response.reply.body, is_complete) {
                    refusal.set_code(pb::RefusalCode::Precondition);
                }
                (with_tail(response), is_complete)
            }
            Task::Change { request, cut } => match state.answer_again(request, cut) {
                Ok(reply) => (reply_of(Body::Keys(reply)), true),
                Err(_) => (reply_of(Body::Keys(cut.clone())), false),
            },
            Task::Heartbeat { executor, reports, reads_tails, reply } => {
                let mut failure = None;
                let desired = state.desired_noting(*executor, reports, *reads_tails, &mut failure);
                (reply_of(Body::Heartbeat(pb::HeartbeatReply { desired, ..*reply })), failure.is_none())
            }
            Task::Fetch(versions) => {
                let values: Result<_, _> = versions
                    .iter()
                    .map(|needed| Ok((needed.version.serial(), needed.read(state.values())?)))
                    .collect();
                let is_complete = values.is_ok();
                (Outcome::Fetched(values), is_complete)
            }
            Task::Prefetch(versions) => {
                let read =
                    |needed: &Needed| Some((needed.version.serial(), needed.read(state.values()).ok()?));
                let values = Vec::from_iter(versions.iter().filter_map(read));
                let is_complete = values.len() == versions.len() || reach == Reach::Disk;
                (Outcome::Prefetched(values), is_complete)
            }
            Task::Probe(versions, change) => {
                let read = versions.iter().try_for_each(|needed| needed.read(state.values()).map(drop));
                let is_complete = read.is_ok();
                (Outcome::Probed(read.map(|()| change.clone())), is_complete)
            }
        };

        let result = ColdResult { token: self.token, outcome };
        if is_complete { Ok(result) } else { Err(result) }
    }
}
