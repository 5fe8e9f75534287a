//! Checks that an agent gives up on a process that keeps failing its health checks.

use super::{Invariant, Ledger};
use crate::machines::process_options::Hosted;
use quorate_core::types::AttemptId;

/// Runs and counts the next health check of a process. Returns the reason if the check fails.
pub(crate) fn run_health_check(
    hosted: &mut Hosted,
    ledger: &mut Ledger,
    attempt: &AttemptId,
) -> Option<String> {
    let (passes, most) = hosted.health?;
    let failure = (!(1..=passes).contains(&hosted.checks)).then(|| "no answer".to_owned());

    hosted.checks += 1;
    ledger.check(Invariant::Healthy, hosted.checks <= most, || {
        format!("{attempt} is kept, and checked a {}. time", hosted.checks)
    });
    failure
}
