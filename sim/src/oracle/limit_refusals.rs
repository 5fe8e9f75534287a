//! Refusals because a limit is reached: it must be.

pub use crate::released::oracles::answered;

use super::{
    Invariant, Ledger,
    reading::{RequestView, refusal},
};
use crate::machines::master::Master;
use quorate_core::{
    contract::Flow,
    limits::{EXECUTORS, JOBS, PENDING_REQUESTS, REQUEST_BYTES, SESSIONS, TASKS},
    point::FaultPoint,
    raft::Role,
    state::State,
    types::Index,
};
use quorate_proto::v1 as pb;

/// An entry holds more than the request that it was made of: by so much at most.
const ENTRY_MORE: usize = 1_024;

/// Whether the state has reached one of its limits.
pub(super) fn is_full(state: &State) -> bool {
    let (executors, jobs, _) = state.sizes();
    let tasks = |job: &pb::Job| job.specification.as_ref().map_or(0, |it| it.tasks as usize);
    // What was asked for does not fit, and is not counted.
    let tasks: usize = state.jobs().map(|(_, job)| tasks(job)).sum();
    executors >= EXECUTORS || jobs >= JOBS || 2 * tasks >= TASKS || state.leases().count() >= SESSIONS
}

/// An entry was refused for the sake of a limit of the state. (Members without disk space: `disk_space`.)
pub(super) fn refused(ledger: &mut Ledger, state: &State, index: Index, reply: &pb::ClientReply) {
    ledger.check(Invariant::FullTrue, is_full(state), || {
        let (executors, jobs, _) = state.sizes();
        format!("entry {index} is answered {:?}; there are {executors} executors and {jobs} jobs", reply.body)
    });
}

/// A leader refused a request at once.
pub(crate) fn check_answer(
    ledger: &mut Ledger,
    master: &Master,
    request: RequestView<'_>,
    (reply, reason): (&pb::ClientReply, pb::RefusalReason),
    flow: &Flow,
) {
    let exhausted =
        |it: &&pb::Refusal| it.code() == pb::RefusalCode::Exhausted && reason != pb::RefusalReason::NoSpace;
    let (Some(refusal), Some(node)) = (refusal(reply).filter(exhausted), &master.node) else { return };
    let raft = node.raft();
    // The input that switches the fault point off may be among those that wait for a slow processor.
    let may_fire = master.point_rate(FaultPoint::ProposalRefused) > 0 || master.busy_until > ledger.time;
    if reply.index > 0 || raft.role() != Role::Leader || may_fire {
        return;
    }
    let size = request.encoded_len();
    let waits = (raft.commit().0 + 1..=raft.last_index().0).filter_map(|index| raft.entry(Index(index)));
    let waits: usize = waits.map(|entry| entry.data.len()).sum();
    let full = waits > 0 && waits + size + ENTRY_MORE > flow.uncommitted_bytes;
    let holds = full || size > REQUEST_BYTES || master.requests.len() + 1 >= PENDING_REQUESTS;
    ledger.check(Invariant::FullTrue, holds, || {
        format!(
            "leader {} refuses {} of {size} bytes ({}); {waits} bytes are uncommitted, and {} is the most",
            master.id,
            request.brief(),
            refusal.message,
            flow.uncommitted_bytes
        )
    });
}
