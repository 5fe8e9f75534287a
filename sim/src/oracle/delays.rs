//! Bounds the delay of a task that is to run again.

use super::{Invariant, Ledger};
use quorate_core::{
    limits::REFUSED_WAIT_MS,
    state::State,
    types::{Index, TaskKey},
};
use quorate_proto::v1::{self as pb, TaskState};

/// Rounding makes the real backoffs longer by at most this much.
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
