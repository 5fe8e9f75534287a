//! Stops tasks of preemptible projects for waiting tasks of higher priority.
//!
//! Placement knows nothing of this, and so costs the same with it. Shortly after any change, a [`round`] of bounded cost goes over
//! the tasks that still wait. For each it chooses an executor and the [`victims`] there, and leaves a claim: a reservation that
//! collects the room of the victims as they end, until the task fits ([`claims`]).

pub(crate) mod claims;
pub(crate) mod round;
pub(crate) mod sweep;
mod victims;

pub(crate) use victims::outranks_any;

use super::{
    lifecycle::reservations,
    placement::projects,
    tables::{Tables, Txn, demand::Demand},
};
use crate::{level::PREEMPTION_LEVEL, refuse::precondition};
use quorate_proto::v1 as pb;

/// Tells a user what to expect of preemption for a task that fits nowhere and has no claim, if it outranks any job.
pub(crate) fn outlook(tables: &Tables, demand: &Demand) -> Option<&'static str> {
    outranks_any(tables, demand).then(|| {
        if projects::exceeded(tables, demand).is_some() {
            "nothing is preempted for a quota"
        } else {
            "preemption has found no room for it so far"
        }
    })
}

/// The refusal of a downgrade to `level`, if masters of that level would not know a project's policy.
pub(crate) fn downgrade_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    let project = tables.preemption.policies.keys().next().filter(|_| level < PREEMPTION_LEVEL)?;
    Some(precondition(format!(
        "project {project} is preemptible, which needs feature level {PREEMPTION_LEVEL}: turn that off first"
    )))
}

/// Gives up all claims and the next round, because the feature level is lowered to one without preemption.
pub(crate) fn leave_level(txn: &mut Txn<'_>) {
    txn.tables().jobs.reservations.claims.clone().iter().for_each(|key| reservations::release(txn, key));

    if txn.tables().preemption.next_round.is_some() {
        txn.delete::<pb::PreemptionRound>(&());
    }
}
