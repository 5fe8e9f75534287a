//! The scheduler of a data migration. A source is bound to one migration worker at a time, and the worker runs its subtasks.
//!
//! Each change first checks all that it names, and only then writes: one that is refused has changed nothing. A source leaves its
//! worker in three ways only: the worker says that it has stopped, it leaves, or its lease ends.

mod bounds;
mod compat;
mod configure;
mod leases;
mod orders;
mod permissions;
mod query;
pub(super) mod redaction;
mod relays;
mod subtasks;
mod tables;
mod workers;

pub use compat::TargetKind;
pub(crate) use tables::{SubtaskKey, Tables};
pub(crate) use workers::offline as worker_offline;

use super::{
    RecordId,
    feature::{Feature, Handled, Outcome, QueryOutcome, Restore, RestoreStep, not_mine},
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::LogCommand,
    level::{SOURCE_TLS_LEVEL, SOURCES_LEVEL, V2_LEVEL},
    limits::SOURCE_NOTES,
    query::Query,
    refuse::{invalid, precondition},
    types::{ClusterTime, LeaseId},
};
use pb::{
    change_sources_request::Change, client_reply::Body as Reply, client_request::Body as Request,
    lease::Holder,
};
use quorate_proto::{v1 as pb, v2};
use tables::Txn;

/// What a change has done, and what not, in sentences.
pub(crate) type Notes = Result<Vec<String>, pb::Refusal>;

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        match command {
            LogCommand::Sources { request } => Handled::Answered(change(&mut txn.with(self), *request)),
            LogCommand::Skip { request, report, progress } => {
                let heard = orders::Heard { report: report.as_deref(), progress: progress.as_deref() };
                Handled::Answered(skip(&mut txn.with(self), &request, heard))
            }
            other => not_mine(&other),
        }
    }

    fn query(
        &self,
        _: &View<'_>,
        _: &Rights<'_>,
        _: ClusterTime,
        query: Query<'_>,
        _: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        let outcome = match query {
            Query::ListSources(request) => self.list_sources(request),
            Query::ListWorkers(request) => self.list_workers(request),
            _ => return None,
        };
        Some(outcome.map(Some))
    }

    fn authorize_command(&self, _: &View<'_>, rights: &Rights<'_>, command: &LogCommand) -> Option<Verdict> {
        permissions::authorize_command(rights, command)
    }

    fn authorize_query(&self, _: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        permissions::authorize_query(rights, query)
    }

    fn audit(&self, command: &LogCommand, _: bool) -> Option<String> {
        permissions::audit(command)
    }

    fn add_tail(&self, reply: &Reply, tail: &mut v2::ReplyTail) {
        if let Reply::WorkerAssignment(assignment) = reply {
            tail.orders = self.orders_for(assignment);
        }
    }

    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {
        if let Some(Holder::Worker(_)) = lease.holder {
            workers::expired(&mut txn.with(self), LeaseId(lease.id));
        }
    }

    fn after_expiry(&mut self, txn: &mut ApplyTxn<'_>) {
        settle(&mut txn.with(self));
    }

    fn downgrade_blocker(&self, _: &View<'_>, level: u32) -> Option<pb::Refusal> {
        downgrade_blocker(self, level)
    }

    fn enter_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == V2_LEVEL {
            let txn = &mut txn.with(self);
            subtasks::unpin_databases(txn);
            settle(txn);
        }
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == V2_LEVEL {
            orders::withdraw_all(&mut txn.with(self));
        }
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, _: &Restore<'_>) {
        if step == RestoreStep::Begin {
            workers::fence(&mut txn.with(self));
        }
    }

    fn check_record(&self, view: &View<'_>, key: &RecordId) -> Result<(), String> {
        if let RecordId::Lease(id) = *key
            && let Some(Holder::Worker(_)) = view.shared.leases.holder(id)
            && !self.by_lease.contains_key(&id)
            && self.fence.lease != id.0
        {
            return Err(format!("lease {id}: no worker holds it, and no restored cluster waits for its end"));
        }
        Ok(())
    }

    fn check(&self, _: &View<'_>) -> Result<(), String> {
        match self.orders.keys().find(|key| !self.subtasks.contains_key(*key)) {
            Some((source, task)) => Err(format!("task {task} on {source} is gone, and has an order")),
            None => Ok(()),
        }
    }
}

/// Carries out a [`LogCommand::Sources`](crate::command::LogCommand::Sources).
fn change(txn: &mut Txn<'_>, request: pb::ClientRequest) -> Outcome {
    let level = crate::command::properties::sources_level(&request);
    txn.view().require_reached(level)?;
    txn.view().require_level(level)?;

    let before = txn.touched_count();
    let reply = match request.body {
        Some(Request::ChangeSources(pb::ChangeSourcesRequest { change: Some(change), .. })) => {
            let mut notes = operate(txn, change)?;
            notes.truncate(SOURCE_NOTES);
            Reply::ChangeSources(pb::ChangeSourcesReply { changed: txn.touched_count() > before, notes })
        }
        Some(Request::RegisterWorker(it)) => Reply::Worker(workers::register(txn, it)?),
        Some(Request::LeaveWorker(it)) => Reply::LeaveWorker(workers::leave(txn, &it)),
        Some(Request::WorkerHeartbeat(it)) => Reply::WorkerAssignment(workers::report(txn, &it)?),
        _ => return Err(invalid("body is no change of sources".to_owned())),
    };

    settle(txn);
    Ok(reply)
}

fn skip(txn: &mut Txn<'_>, request: &v2::SkipRequest, heard: orders::Heard<'_>) -> Outcome {
    let notes = orders::give(txn, request, heard);
    settle(txn);
    Ok(Reply::ChangeSources(pb::ChangeSourcesReply { changed: true, notes: notes? }))
}

/// Hands an operator's change to its rule.
fn operate(txn: &mut Txn<'_>, change: Change) -> Notes {
    match change {
        Change::Create(it) => configure::create(txn, it.sources),
        Change::Update(it) => configure::update(txn, it),
        Change::Delete(it) => configure::delete(txn, &it),
        Change::Enable(it) => configure::enable(txn, &it),
        Change::Transfer(it) => bounds::transfer(txn, &it),
        Change::Rebalance(it) => Ok(bounds::rebalance(txn, it.limit as usize)),
        Change::Relay(it) => relays::control(txn, &it),
        Change::StartTask(it) => subtasks::start(txn, &it),
        Change::UpdateTask(it) => subtasks::update(txn, &it),
        Change::ControlTask(it) => subtasks::control(txn, &it),
        Change::RemoveWorker(name) => workers::remove(txn, &name),
    }
}

/// Does what follows from the changes of this entry: binds sources, and pins the loads that begin.
fn settle(txn: &mut Txn<'_>) {
    bounds::fill(txn);
    subtasks::pin_loads(txn);
}

/// Refuses a downgrade to level `most` if sources, workers or the fence of a restore would be lost.
fn downgrade_blocker(tables: &Tables, most: u32) -> Option<pb::Refusal> {
    let has_tls = |source: &pb::Source| source.upstream().is_some_and(|it| it.tls().is_some());
    if most < SOURCE_TLS_LEVEL
        && let Some((name, _)) = tables.sources.iter().find(|(_, source)| has_tls(source))
    {
        return Some(precondition(format!(
            "source {name} has TLS, which needs feature level {SOURCE_TLS_LEVEL}: update or delete it first"
        )));
    }

    let sources = tables.sources.keys().map(|name| format!("source {name}"));
    let workers = tables.workers.keys().map(|name| format!("worker {name}"));
    let fence =
        (tables.fence.lease != 0).then(|| "the wait of a restored cluster for old workers".to_owned());

    let first = sources.chain(workers).chain(fence).next().filter(|_| most < SOURCES_LEVEL)?;
    Some(precondition(format!(
        "{first} needs feature level {SOURCES_LEVEL}, and would be lost at level {most}: it must be gone first"
    )))
}
