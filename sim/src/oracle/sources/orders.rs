//! The orders of operators, and the loads that no worker may be tied to.

use super::{Change, Step};
use crate::{
    common::fixtures::DATABASE_CONFIGS,
    oracle::{Invariant, Ledger},
};
use quorate_core::level::V2_LEVEL;
use quorate_proto::{v1 as pb, v2};

/// Whether the operator has sent this subtask to a database.
pub(super) fn has_database(subtask: &pb::Subtask) -> bool {
    DATABASE_CONFIGS.contains(&subtask.config.as_str())
}

pub(super) fn check(ledger: &mut Ledger, step: &Step<'_>) {
    let Step { before, after, .. } = step;

    for subtask in after.subtasks.values().filter(|it| has_database(it) && step.level >= V2_LEVEL) {
        step.check(ledger, Invariant::DatabaseFree, subtask.load_worker.is_empty(), subtask);
    }

    // An order stays until the next one, or until its subtask is stopped or updated.
    let mut expected = before.orders.clone();
    expected.retain(|key, order| {
        let is_updated = matches!(step.change(), Some(Change::UpdateTask(task)) if task.name == order.task);
        after.subtasks.contains_key(key) && !is_updated && step.level >= V2_LEVEL
    });

    if let Some(skip) = step.skip {
        let key = format!("{}/{}", skip.source, skip.task);
        check_others(ledger, step, &key);
        expected.insert(key, order_of(skip, step.index));
    }
    if !expected.is_empty() || !after.orders.is_empty() {
        step.check(ledger, Invariant::OrderKept, after.orders == expected, &expected);
    }
}

fn order_of(skip: &v2::SkipRequest, index: u64) -> v2::Order {
    let mut order = v2::Order::default();
    order.source.clone_from(&skip.source);
    order.task.clone_from(&skip.task);
    order.id = index;
    order.at.clone_from(&skip.at);
    order.to.clone_from(&skip.to);
    order.replace.clone_from(&skip.replace);
    order
}

/// Checks that a skip of the subtask with this key leaves everything else alone.
fn check_others(ledger: &mut Ledger, step: &Step<'_>, key: &str) {
    let Step { before, after, .. } = step;
    let changed =
        before.subtasks.iter().find(|(other, old)| *other != key && after.subtasks.get(*other) != Some(old));

    let is_alone = changed.is_none() && before.bounds == after.bounds && before.sources == after.sources;
    step.check(ledger, Invariant::SkipAlone, is_alone, &changed);
}
