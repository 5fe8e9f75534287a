//! An operator's orders for subtasks that an error has paused: leave a transaction out, run other statements for it, or go on
//! elsewhere.
//!
//! An order leaves data out on purpose, so it is taken only for the very pause that the operator has seen. It stays until the next
//! one, because only the target knows whether it was carried out.

use super::{
    Notes,
    compat::TargetKind,
    subtasks,
    tables::{Tables, Txn},
};
use crate::{
    limits::SOURCE_SUBTASK_BYTES,
    refuse::{exhausted, not_found, precondition},
    trace::ClusterEvent,
};
use quorate_proto::{v1 as pb, v2, wire::Wire as _};

/// What the leader has last heard of a subtask from its worker.
#[derive(Clone, Copy)]
pub(crate) struct Heard<'a> {
    pub(crate) report: Option<&'a pb::UnitReport>,
    pub(crate) progress: Option<&'a v2::Progress>,
}

/// Stores an order, and resumes its subtask.
pub(crate) fn give(txn: &mut Txn<'_>, request: &v2::SkipRequest, heard: Heard<'_>) -> Notes {
    let v2::SkipRequest { task, source, at, to, replace, .. } = request;
    let tables = txn.tables();
    let key = (source.clone(), task.clone());
    let subtask = tables.subtasks.get(&key).cloned().ok_or_else(|| {
        not_found(format!("task {task} on {source}: there is none; `quorate task status` shows all"))
    })?;

    tables.is_enabled(source)?;
    check_pause(tables, &subtask, request, heard)
        .map_err(|why| precondition(subtasks::note(&subtask, &why)))?;

    // Otherwise the right to operate migrations would be the right to run anything in their targets.
    let kept = tables.password(&subtasks::password_of(&key));
    if !replace.is_empty() && !kept.is_empty() && request.password != kept {
        return Err(precondition(format!(
            "task {task} has a password, and statements are to run in its target: give that password"
        )));
    }

    let mut order = v2::Order::default();
    order.source.clone_from(source);
    order.task.clone_from(task);
    order.id = txn.index.0;
    order.at.clone_from(at);
    order.to.clone_from(to);
    order.replace.clone_from(replace);
    check_room(tables, &order)?;

    let resumed =
        pb::Subtask { expected: pb::Stage::Running.into(), resumed: txn.index.0, ..(*subtask).clone() };
    txn.put(&key, resumed);
    txn.put(&key, order.clone());

    let what = match (to.is_empty(), replace.is_empty()) {
        (false, _) => format!("skips from {at} to {to}"),
        (true, true) => format!("skips the transaction at {at}"),
        (true, false) => format!("replaces the transaction at {at}"),
    };
    let note = subtasks::note(&subtask, &what);
    txn.trace(ClusterEvent::OrderGiven(Box::new(order)));
    Ok(vec![note])
}

/// Checks that the subtask has paused as the request expects. The error goes on from "task T on S".
fn check_pause(
    tables: &Tables,
    subtask: &pb::Subtask,
    request: &v2::SkipRequest,
    heard: Heard<'_>,
) -> Result<(), String> {
    let epoch = tables.bounds.get(&subtask.source).map(|bound| bound.epoch);
    let report = heard.report.filter(|it| it.serial == subtask.serial && Some(it.epoch) == epoch);
    if report.and_then(|it| it.observed.as_ref()).is_none_or(|it| it.error.is_empty()) {
        return Err("is not paused by an error: see `quorate task status`".to_owned());
    }

    let Some(progress) = heard.progress.filter(|it| it.takes_orders) else {
        return Err("has a worker that takes no orders: upgrade it".to_owned());
    };
    // Of two operators who have seen the same pause, the second must not replace the order of the first.
    if progress.resumed != subtask.resumed {
        return Err("was resumed or changed since it paused: see `quorate task status`".to_owned());
    }
    if progress.position != request.at {
        return Err(format!("has paused at {:?}, not at {:?}", progress.position, request.at));
    }

    // After any other error the order would stay unused, and later skip whatever comes to that position.
    if request.to.is_empty() && !progress.can_be_skipped {
        return Err("has not paused at a transaction: say where it goes on".to_owned());
    }
    if !request.replace.is_empty() && TargetKind::of(subtask) != TargetKind::Database {
        return Err("writes to no database, so it runs no statements".to_owned());
    }
    Ok(())
}

/// Checks the size of a source's orders, all of which are in the answer to each heartbeat of its worker.
fn check_room(tables: &Tables, order: &v2::Order) -> Result<(), pb::Refusal> {
    let others = tables.subtasks_of(&order.source).filter(|it| it.task != order.task);
    let others = others.filter_map(|it| tables.orders.get(&subtasks::key(it)));

    let bytes = others.map(|it| it.encoded_len()).sum::<usize>() + order.encoded_len();
    if bytes > SOURCE_SUBTASK_BYTES {
        return Err(exhausted(format!(
            "source {} would have {bytes} bytes of orders: {SOURCE_SUBTASK_BYTES} is the limit",
            order.source
        )));
    }
    Ok(())
}

/// Deletes all orders, because the cluster goes below the feature level that has them. A subtask that has not carried its order out
/// pauses at the same error again.
pub(crate) fn withdraw_all(txn: &mut Txn<'_>) {
    for key in Vec::from_iter(txn.tables().orders.keys().cloned()) {
        txn.withdraw_order(&key);
    }
}

impl Tables {
    /// The orders for the subtasks of an assignment.
    pub(super) fn orders_for(&self, assignment: &pb::WorkerAssignment) -> Vec<v2::Order> {
        let subtasks = assignment.subtasks.iter().filter_map(|it| it.subtask.as_ref());
        subtasks.filter_map(|it| self.orders.get(&subtasks::key(it))).map(|it| (**it).clone()).collect()
    }
}
