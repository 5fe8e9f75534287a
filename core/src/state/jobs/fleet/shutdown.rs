//! An executor that is shutting down drains itself, so that its start-first services get their surge tasks first.
//!
//! Such a drain ends with the registration. The identity's record keeps what an operator has ordered meanwhile.

use crate::{
    limits::SHUTDOWN_DRAIN_MS,
    mark::{self, CodePath},
    state::jobs::{
        facts::StopCause,
        lifecycle::{holdovers::is_unplaceable, task},
        states::is_emptied,
        tables::Txn,
    },
    types::{ExecutorId, JobId},
};
use quorate_proto::{v1 as pb, v2};

pub(super) fn begin_drain(txn: &mut Txn<'_>, id: ExecutorId) {
    let Some(executor) = txn.tables().fleet.get(id).cloned() else { return };
    mark::reach(CodePath::ShutdownDrains);

    txn.edit(&id, |identity: &mut v2::ExecutorIdentity| identity.operator_drain = Some(executor.drain));
    if !is_emptied(&executor) {
        let drain_deadline_ms = txn.time.plus_ms(SHUTDOWN_DRAIN_MS).0;
        txn.put(&id, pb::Executor { drain: pb::ExecutorDrain::Moving.into(), drain_deadline_ms, ..executor });
    }
}

/// Restores the drain that an operator has ordered, if the executor has drained itself.
pub(super) fn end_drain(txn: &mut Txn<'_>, id: ExecutorId) {
    let Some(drain) = txn.tables().fleet.identities.get(&id).and_then(|it| it.operator_drain) else { return };

    txn.edit(&id, |identity: &mut v2::ExecutorIdentity| identity.operator_drain = None);
    txn.edit(&id, |executor: &mut pb::Executor| {
        executor.drain = drain;
        if drain == 0 {
            executor.drain_deadline_ms = 0;
        }
    });
}

/// Stops the tasks on executors that are shutting down if their services lack the capacity for a surge task. Such an
/// executor would otherwise wait for its deadline. This must follow placement.
pub(crate) fn stop_irreplaceable(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    if tables.fleet.shutting_down.is_empty() {
        return;
    }

    let is_stuck = |job: &JobId| {
        tables.jobs.counts(job).pending > 0
            && tables.jobs.tasks(job, 0).any(|(_, it)| is_unplaceable(txn, it))
    };
    let held = tables.fleet.shutting_down.iter().flat_map(|id| tables.jobs.slots.held(*id));
    let starts_first =
        |job: &JobId| tables.jobs.job(job).is_some_and(|job| job.specification().starts_first());

    for key in Vec::from_iter(held.filter(|key| starts_first(&key.job) && is_stuck(&key.job)).cloned()) {
        task::stop(txn, &key, StopCause::Drained);
    }
}
