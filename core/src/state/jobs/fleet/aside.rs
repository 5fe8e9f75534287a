//! Executors that cannot start tasks, because of a full disk or a lack of memory. Their tasks move elsewhere without counting a
//! failure, and nothing is placed on such an executor for a while, which doubles for as long as the problem lasts.

use crate::{
    level::{IDENTITY_LEVEL, V2_LEVEL},
    limits::ASIDE_MS,
    mark::{self, CodePath},
    state::jobs::tables::Txn,
    trace::ClusterEvent,
    types::ExecutorId,
};
use quorate_proto::v1 as pb;

/// Sets aside an executor that could not start a task. While it is set aside, further reports are ignored: they are about tasks
/// that were placed before.
pub(crate) fn set_aside(txn: &mut Txn<'_>, id: ExecutorId, message: &str) {
    let known = txn.tables().fleet.get(id).filter(|executor| executor.aside_until_ms == 0);
    let Some(executor) = known.cloned() else { return };
    mark::reach(CodePath::ExecutorAside);

    let (shortest_ms, longest_ms) = ASIDE_MS;
    let for_ms = shortest_ms.saturating_mul(1 << executor.unable.min(16)).min(longest_ms);
    let executor = pb::Executor {
        unable: executor.unable.saturating_add(1),
        aside_until_ms: txn.time.plus_ms(for_ms).0.max(1),
        unable_message: message.to_owned(),
        ..executor
    };

    txn.put(&id, executor);
    txn.trace(ClusterEvent::ExecutorAside { executor: id, for_ms, message: message.to_owned() });
}

/// Sets an executor aside that has not failed to start a task, but would not hear of one.
pub(super) fn close(txn: &mut Txn<'_>, id: ExecutorId, why: &str) {
    let until_ms = txn.time.plus_ms(ASIDE_MS.1).0;
    txn.edit(&id, |executor: &mut pb::Executor| {
        executor.aside_until_ms = until_ms;
        why.clone_into(&mut executor.unable_message);
    });
}

/// Whether the reason to [`close`] an executor holds.
pub(super) fn is_deaf(txn: &Txn<'_>, id: ExecutorId) -> bool {
    txn.level() >= V2_LEVEL && (is_away(txn, id) || txn.tables().fleet.successor(id).is_some())
}

fn is_away(txn: &Txn<'_>, id: ExecutorId) -> bool {
    let fleet = &txn.tables().fleet;
    fleet.absences.contains_key(&id) || fleet.shutting_down.contains(&id)
}

/// Undoes [`close`]. An executor that has failed to start tasks gets the shortest rest.
pub(super) fn open(txn: &mut Txn<'_>, id: ExecutorId) {
    let until_ms = txn.time.plus_ms(ASIDE_MS.0).0;
    txn.edit(&id, |executor: &mut pb::Executor| match executor.unable {
        0 => mend(executor),
        _ => executor.aside_until_ms = until_ms,
    });
}

/// Closes the earlier registrations of an executor that has started again. They stay until their leases end.
pub(super) fn close_predecessors(txn: &mut Txn<'_>, id: ExecutorId) {
    for former in predecessors(txn, id) {
        close(txn, former, "it has started again");
    }
}

/// An executor that has outlived its successor is alive: the later registration was a late copy of an old request.
pub(super) fn open_predecessor(txn: &mut Txn<'_>, id: ExecutorId) {
    if let Some(former) = predecessors(txn, id).pop().filter(|_| txn.tables().fleet.successor(id).is_none())
        && !(txn.level() >= IDENTITY_LEVEL && is_away(txn, former))
    {
        open(txn, former);
    }
}

fn predecessors(txn: &Txn<'_>, id: ExecutorId) -> Vec<ExecutorId> {
    let fleet = &txn.tables().fleet;
    let twins = fleet.get(id).filter(|_| txn.level() >= V2_LEVEL).into_iter().flat_map(|it| fleet.twins(it));
    twins.map(|twin| ExecutorId(twin.id)).filter(|twin| *twin < id).collect()
}

/// Opens the executors that [`close`] has set aside, because the feature level is lowered to one that would not.
pub(crate) fn open_all(txn: &mut Txn<'_>) {
    for (_, id) in txn.tables().fleet.asides.clone() {
        open(txn, id);
    }
}

/// Executors that were set aside for long enough get tasks again.
pub(crate) fn end_aside(txn: &mut Txn<'_>) {
    while let Some(&(until, id)) = txn.tables().fleet.asides.get_min()
        && until <= txn.time
        && let Some(executor) = txn.tables().fleet.get(id).cloned()
    {
        mark::reach(CodePath::ExecutorBack);
        txn.put(&id, pb::Executor { aside_until_ms: 0, ..executor });
    }
}

/// An executor has started a task, so its problem is solved. If it is still set aside, the task was placed before the problem,
/// and proves nothing.
pub(crate) fn starts_again(txn: &mut Txn<'_>, id: ExecutorId) {
    let mends = |executor: &&pb::Executor| executor.unable != 0 && executor.aside_until_ms == 0;
    let Some(executor) = txn.tables().fleet.get(id).filter(mends) else { return };

    let mut executor = executor.clone();
    mark::reach(CodePath::ExecutorMended);
    mend(&mut executor);
    txn.put(&id, executor);
}

/// Clears an executor's record of failed starts, so that it is no longer set aside.
pub(crate) fn mend(executor: &mut pb::Executor) {
    executor.unable = 0;
    executor.aside_until_ms = 0;
    executor.unable_message.clear();
}
