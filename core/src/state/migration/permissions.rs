//! The right that each request about sources or migration workers needs, and its line in the audit log.

use crate::{
    command::LogCommand,
    state::{
        Area,
        rights::{
            Mode::{Read, Write},
            Rights, Verdict,
        },
    },
};
use pb::client_request::Body as Request;
use quorate_proto::{
    v1 as pb,
    v2::{self, added_request::Body as AddedRequest},
};

pub(crate) fn authorize_request(rights: &Rights<'_>, request: &Request) -> Option<Verdict> {
    Some(match request {
        Request::ChangeSources(_) => rights.area(Write, Area::Sources),
        Request::ListSources(_) | Request::ListWorkers(_) => rights.area(Read, Area::Sources),
        Request::RegisterWorker(pb::RegisterWorkerRequest { name, .. })
        | Request::WorkerHeartbeat(pb::WorkerHeartbeatRequest { name, .. })
        | Request::LeaveWorker(pb::LeaveWorkerRequest { name, .. }) => {
            rights.key(Write, &Area::Workers.key(name))
        }
        _ => return None,
    })
}

pub(crate) fn authorize_added_request(rights: &Rights<'_>, request: &AddedRequest) -> Option<Verdict> {
    let AddedRequest::WorkerHeartbeat(beat) = request else { return None };

    let name = beat.released.as_ref().map_or("", |beat| &beat.name);
    Some(rights.key(Write, &Area::Workers.key(name)))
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
