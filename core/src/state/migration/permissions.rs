//! The right that each request about sources or migration workers needs, and its line in the audit log.

use crate::{
    command::LogCommand,
    query::Query,
    state::{
        Area,
        rights::{
            Mode::{Read, Write},
            Rights, Verdict,
        },
    },
};
use pb::client_request::Body as Request;
use quorate_proto::{v1 as pb, v2};

pub(crate) fn authorize_query(rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
    Some(match query {
        Query::ListSources(_) | Query::ListWorkers(_) => rights.area(Read, Area::Sources),
        Query::WorkerHeartbeat(beat, _) => rights.key(Write, &Area::Workers.key(&beat.name)),
        _ => return None,
    })
}

/// Checks the rights for the request in a [`LogCommand::Sources`].
fn authorize_request(rights: &Rights<'_>, request: &Request) -> Option<Verdict> {
    Some(match request {
        Request::ChangeSources(_) => rights.area(Write, Area::Sources),
        Request::RegisterWorker(pb::RegisterWorkerRequest { name, .. })
        | Request::LeaveWorker(pb::LeaveWorkerRequest { name, .. }) => {
            rights.key(Write, &Area::Workers.key(name))
        }
        // A heartbeat with news goes into the log.
        other => authorize_query(rights, Query::from_v1(Some(other)))?,
    })
}

pub(crate) fn authorize_command(rights: &Rights<'_>, command: &LogCommand) -> Option<Verdict> {
    match command {
        LogCommand::Sources { request } => authorize_request(rights, request.body.as_ref()?),
        LogCommand::Skip { .. } => Some(rights.area(Write, Area::Sources)),
        _ => None,
    }
}

pub(crate) fn audit(command: &LogCommand) -> Option<String> {
    match command {
        LogCommand::Sources { request } => audit_request(request.body.as_ref()?),
        LogCommand::Skip { request, .. } => Some(audit_skip(request)),
        _ => None,
    }
}

/// The audit line for an order. Its statements may hold data, and are left out.
fn audit_skip(request: &v2::SkipRequest) -> String {
    let verb = if request.replace.is_empty() { "skip" } else { "replace" };
    let to = if request.to.is_empty() { String::new() } else { format!(" to {:?}", request.to) };
    format!("{verb} at {:?}{to} in task {} on {}", request.at, request.task, request.source)
}

/// The audit line for a request, if it gets one.
fn audit_request(request: &Request) -> Option<String> {
    use pb::change_sources_request::Change;

    let name = |source: &pb::PutSource| source.config.as_ref().map(|it| it.name.clone()).unwrap_or_default();
    let verb = |action: pb::StageAction| format!("{action:?}").to_lowercase();

    let change = match request {
        Request::ChangeSources(it) => it.change.as_ref()?,
        Request::RegisterWorker(it) => return Some(format!("register worker {}", it.name)),
        _ => return None,
    };

    Some(match change {
        Change::Create(it) => {
            format!("create source {}", Vec::from_iter(it.sources.iter().map(name)).join(", "))
        }
        Change::Update(it) => format!("update source {}", name(it)),
        Change::Delete(it) => format!("delete source {}", it.name),
        Change::Enable(it) => format!("{} source {}", if it.enabled { "enable" } else { "disable" }, it.name),
        Change::Transfer(it) => format!("transfer source {} to {}", it.name, it.worker),
        Change::Rebalance(_) => "rebalance the sources".to_owned(),
        Change::Relay(it) => {
            format!("{} the relay of {:?} on {:?}", verb(it.action()), it.source, it.workers)
        }
        Change::StartTask(it) => format!("start task {}", it.name),
        Change::UpdateTask(it) => format!("update task {}", it.name),
        Change::ControlTask(it) => {
            format!(
                "{} task {:?} of sources {:?} and workers {:?}",
                verb(it.action()),
                it.task,
                it.sources,
                it.workers
            )
        }
        Change::RemoveWorker(worker) => format!("remove worker {worker}"),
    })
}
