//! Bounds on delays: of a task that is to run again, and of a cancel.

use super::{Invariant, Ledger};
use quorate_core::{
    limits::REFUSED_WAIT_MS,
    state::State,
    types::{Index, JobId, TaskKey},
};
use quorate_proto::v1::{self as pb, TaskState};

/// Backoffs grow in fractions of a millisecond, which are ignored here: the real ones are longer by at most this much.
const ROUNDED_PERCENT: u64 = 5;
const ROUNDED_MS: u64 = 5;

/// A task waits anew. `backoff_ms`: how long it waits because it failed, if it did.
pub(super) fn waits(
    ledger: &mut Ledger,
    state: &State,
    (index, key): (Index, &TaskKey),
    task: &pb::Task,
    backoff_ms: Option<u64>,
) {
    if task.state() != TaskState::Pending {
        return;
    }
    let wait = backoff_ms.map_or(REFUSED_WAIT_MS, |wait| wait + wait * ROUNDED_PERCENT / 100 + ROUNDED_MS);
    let most = state.time().0.saturating_add(wait);
    ledger.check(Invariant::WaitsNoLonger, task.not_before_ms <= most, || {
        format!(
            "entry {index}: task {key} is to wait until {}; it is {}, and {most} is the latest",
            task.not_before_ms,
            state.time()
        )
    });
}

/// A cancel was accepted that may take so long. `earlier`: the deadline of a cancel before it.
pub(super) fn canceled(
    ledger: &mut Ledger,
    state: &State,
    id: &JobId,
    timeout_ms: u64,
    earlier: Option<u64>,
) {
    let Some(job) = state.job(id).filter(|job| job.state() == pb::JobState::Canceling) else { return };
    let deadline = job.cancel_deadline_ms;
    let due = state.time().0.saturating_add(timeout_ms).max(1).min(earlier.unwrap_or(u64::MAX));

    let says = || {
        format!(
            "entry {}: the cancel of job {id} has time until {deadline}, in place of {due}",
            state.index()
        )
    };
    ledger.check(Invariant::CancelForced, deadline <= due, says);
    ledger.check(Invariant::CancelWaits, deadline >= due, says);
}
