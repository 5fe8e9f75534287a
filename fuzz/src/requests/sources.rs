//! Requests about sources, relays and migration tasks, and those of migration workers.

use super::{Kind, Request, Variant, read};
use pb::{Stage, change_sources_request::Change, client_reply::Body as Reply, source_config::Upstream};
use quorate_core::state::State;
use quorate_proto::v1 as pb;

#[rustfmt::skip]
pub(super) const KINDS: &[Kind] = &[
    ("create-source", |_, it| change(Change::Create(pb::PutSources { sources: vec![source(it)] }))),
    ("update-source", |_, it| change(Change::Update(source(it)))),
    ("delete-source", |_, it| change(Change::Delete(pb::DeleteSource { name: it.name(), force: it.flag() }))),
    ("enable-source", |_, it| change(Change::Enable(pb::EnableSource { name: it.name(), enabled: !it.flag() }))),
    ("transfer-source", |_, it| change(Change::Transfer(pb::TransferSource { name: it.name(), worker: it.name() }))),
    ("rebalance", |_, _| change(Change::Rebalance(pb::Rebalance::default()))),
    ("relay", |_, it| {
        let action = action(it);
        change(Change::Relay(pb::ControlRelay { action, source: it.name(), workers: Vec::from_iter(it.flag().then(|| it.name())) }))
    }),
    ("list-sources", |_, _| pb::ListSourcesRequest::default().into()),

    ("start-task", |_, it| change(Change::StartTask(task(it)))),
    ("update-task", |_, it| change(Change::UpdateTask(task(it)))),
    ("control-task", |_, it| change(Change::ControlTask(pb::ControlTask { action: action(it), task: it.name(), ..Default::default() }))),

    ("register-worker", |_, it| pb::RegisterWorkerRequest { name: it.name(), incarnation: 1 + it.number(2), ..Default::default() }.into()),
    ("worker-heartbeat", |state, it| heartbeat(state, it).into()),
    ("leave-worker", |_, it| pb::LeaveWorkerRequest { name: it.name(), incarnation: 1 + it.number(2) }.into()),
    ("remove-worker", |_, it| change(Change::RemoveWorker(it.name()))),
    ("list-workers", |_, _| pb::ListWorkersRequest::default().into()),
];

fn change(change: Change) -> Request {
    pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into()
}

/// Start, pause, resume or stop.
const fn action(variant: &mut Variant) -> i32 {
    1 + variant.number(4) as i32
}

fn source(variant: &mut Variant) -> pb::PutSource {
    let name = variant.name();
    let server = pb::MysqlUpstream { host: variant.name(), user: "dm".into(), ..Default::default() };

    pb::PutSource {
        config: Some(pb::SourceConfig { name, upstream: Some(Upstream::Mysql(server)) }),
        password: variant.among(["secret", ""]).into(),
        enable_relay: variant.flag(),
        ..Default::default()
    }
}

fn task(variant: &mut Variant) -> pb::PutTask {
    pb::PutTask {
        name: variant.name(),
        sources: vec![pb::TaskSource { name: variant.name(), from: String::new() }],
        mode: 1 + variant.number(3) as i32,
        target: variant.name(),
        paused: variant.flag(),
        ..Default::default()
    }
}

/// One of the sources.
pub(super) fn status(state: &State, variant: &mut Variant) -> pb::SourceStatus {
    match read(state, pb::ListSourcesRequest::default()) {
        Some(Reply::ListSources(listed)) => variant.of(listed.sources.into_iter()).unwrap_or_default(),
        _ => pb::SourceStatus::default(),
    }
}

/// The worker of a source reports its subtasks, and may release the source.
fn heartbeat(state: &State, variant: &mut Variant) -> pb::WorkerHeartbeatRequest {
    let status = status(state, variant);
    let bound = status.bound.unwrap_or_default();
    let released = if variant.flag() { bound.epoch } else { 0 };

    let report = |subtask: pb::Subtask| {
        let stage = variant.among([Stage::Running, Stage::Paused, Stage::Finished]).into();
        pb::UnitReport {
            source: subtask.source,
            task: subtask.task,
            serial: subtask.serial,
            epoch: bound.epoch,
            observed: Some(pb::Observed { stage, ..Default::default() }),
            begun: !variant.flag(),
            loaded: variant.flag(),
        }
    };
    let reports = status.subtasks.into_iter().map(report).collect();
    pb::WorkerHeartbeatRequest { name: bound.worker, incarnation: 1 + variant.number(2), reports, released }
}
