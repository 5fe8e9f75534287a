//! What accepted requests do to objects that exist, and which states of those objects explain a rejection.

use super::{body, collections, job, partitions, records};
use quorate_core::{
    command::LogCommand,
    level::V2_LEVEL,
    state::State,
    types::{JobId, TaskKey},
};
use quorate_proto::{
    v1::{
        self as pb, JobAction, JobState, RefusalCode, SegmentState,
        change_registry_request::Change as Registry, change_sources_request::Change as Sources,
        client_reply::Body as Reply, client_request::Body as Request, engine_change::Change as Engine,
        engine_request::Call,
    },
    v2::{self, request::Body as RequestV2},
};

/// Whether the state shows what an accepted request has asked for. `None`: the model does not know the request.
pub(super) fn has_effect(state: &State, command: &LogCommand) -> Option<bool> {
    if let LogCommand::CatalogV2 { request, .. } = command {
        return of_query_nodes(state, request.body.as_ref()?);
    }

    Some(match body(command)? {
        Request::ControlJob(it) => {
            let progress = job(state, &it.id)?.progress();
            match it.action() {
                JobAction::Pause => progress.paused,
                JobAction::Resume | JobAction::Restart => !progress.paused,
                _ => return None,
            }
        }
        Request::ChangeRegistry(it) => match it.change.as_ref()? {
            Registry::SetProject(project) => {
                records(state, "projects/").any(|it: pb::Project| it == *project)
            }
            Registry::SetType(new) => records(state, "job-types/").any(|it: pb::RegisteredType| it == *new),
            Registry::SetPolicy(policy) => is_preemptible(state, &policy.project) == policy.preemptible,
            Registry::DeleteProject(name) => !is_preemptible(state, name),
            Registry::DeleteType(_) => return None,
        },
        Request::Engine(it) => return of_job_master(state, it),
        Request::ChangeSources(pb::ChangeSourcesRequest {
            change: Some(Sources::Enable(request)), ..
        }) => {
            let is_named = |it: &pb::Source| it.config.as_ref().is_some_and(|it| it.name == request.name);
            records(state, "sources/").find(is_named)?.disabled != request.enabled
        }
        _ => return None,
    })
}

/// Whether a request to seal segments has sealed them, and names all that a caller must wait for.
pub(super) fn has_sealed(state: &State, command: &LogCommand, reply: &pb::ClientReply) -> Option<bool> {
    let (Request::SealSegments(request), Some(Reply::SealSegments(reply))) = (body(command)?, &reply.body)
    else {
        return None;
    };
    let collection = collections(state).find(|it| it.name == request.collection).filter(|_| !reply.more)?;
    let is_meant = |it: &pb::Partition| request.partition.is_empty() || it.name == request.partition;
    let meant = Vec::from_iter(partitions(state, collection.id).filter(is_meant).map(|it| it.id));

    let mut segments = records(state, "segments/").filter(|it: &pb::Segment| meant.contains(&it.partition));
    Some(segments.all(|it| match it.state() {
        SegmentState::Growing => false,
        SegmentState::Sealed | SegmentState::Flushing => {
            state.feature_level() < V2_LEVEL || reply.sealed.contains(&it.id)
        }
        _ => true,
    }))
}

/// Whether the state explains a rejection. `None`: the model does not know all its possible causes.
pub(super) fn has_cause(state: &State, command: &LogCommand, code: RefusalCode) -> Option<bool> {
    let mut open_jobs = state.jobs().map(|(_, job)| job).filter(|job| !job.state().is_terminal());

    Some(match (body(command)?, code) {
        (Request::ChangeRegistry(it), RefusalCode::Precondition) => match it.change.as_ref()? {
            // During an update, a job's earlier version may be in the project.
            Registry::DeleteProject(name) => open_jobs
                .any(|job| job.options().placement().project == *name || job.progress().rollout.is_some()),
            Registry::DeleteType(name) => {
                open_jobs.any(|job| job.options().engine.as_ref().is_some_and(|it| it.r#type == *name))
            }
            _ => return None,
        },
        (Request::Engine(request), RefusalCode::AlreadyExists) => match change_of(request)? {
            Engine::StartWorker(new) => config_of(worker(state, request, &new.name)) != Some(&new.config[..]),
            _ => return None,
        },
        (Request::Engine(request), RefusalCode::Stale) => {
            let attempt = request.attempt.as_ref()?;
            let task = state.task(&TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number });
            let is_custom = config_of(job(state, &attempt.job)).is_some();
            !is_custom
                || request.executor == 0
                || task.is_none_or(|task| {
                    (task.executor, task.epoch) != (request.executor, attempt.epoch)
                        || request.sequence < task.sequence
                })
        }
        _ => return None,
    })
}

fn is_preemptible(state: &State, project: &str) -> bool {
    records(state, "project-policies/").any(|it: pb::ProjectPolicy| it.project == project && it.preemptible)
}

fn of_query_nodes(state: &State, request: &RequestV2) -> Option<bool> {
    let replicas = |name: &str| {
        let id = collections(state).find(|it| it.name == name)?.id;
        let load = records(state, "loads/").find(|it: &v2::CollectionLoad| it.collection == id);
        Some(load.map_or(0, |load| load.replicas))
    };

    Some(match request {
        RequestV2::Load(it) => replicas(&it.collection)? == it.replicas.max(1),
        RequestV2::ReportCopies(report) => {
            // Reading all places for each of several segments would be slow.
            let [loaded] = &report.loaded[..] else { return None };
            let key = loaded.copy?;
            let place = records(state, "places/").find(|it: &v2::Place| it.segment == key.segment)?;
            let copy =
                place.copies.iter().find(|it| (it.node, it.epoch) == (report.participant, key.epoch))?;

            // A repeated report changes nothing.
            let sets_size =
                place.changed == state.index().0 && report.released.is_empty() && loaded.memory_bytes > 0;
            copy.state() != v2::CopyState::Loading
                && (!sets_size || place.memory_bytes == loaded.memory_bytes)
        }
        RequestV2::Release(it) => replicas(&it.collection)? == 0,
        RequestV2::DrainQueryNode(request) => records(state, "query-nodes/").any(|it: v2::QueryNode| {
            // A drain of a node that has stopped ends its restart grace period.
            let is_done =
                if it.gone { !request.undo && it.away_until_ms == 0 } else { it.draining != request.undo };
            it.participant == request.participant && is_done
        }),
        _ => return None,
    })
}

fn of_job_master(state: &State, request: &pb::EngineRequest) -> Option<bool> {
    Some(match change_of(request)? {
        Engine::StartWorker(new) => config_of(worker(state, request, &new.name)) == Some(&new.config[..]),
        Engine::StopWorker(name) => worker(state, request, name)
            .is_none_or(|it| !matches!(it.state(), JobState::Created | JobState::Running)),
        Engine::ForgetWorker(name) => worker(state, request, name).is_none(),
        Engine::Detail(detail) => job(state, &request.attempt.as_ref()?.job)?.progress().detail == *detail,
        _ => return None,
    })
}

const fn change_of(request: &pb::EngineRequest) -> Option<&Engine> {
    match &request.call {
        Some(Call::Change(change)) => change.change.as_ref(),
        _ => None,
    }
}

/// A worker of the JobMaster that has sent a request.
fn worker<'a>(state: &'a State, request: &pb::EngineRequest, name: &str) -> Option<&'a pb::Job> {
    let master = &request.attempt.as_ref()?.job;
    job(state, &format!("{master}.{name}")).filter(|job| job.progress().parent == *master)
}

fn config_of(job: Option<&pb::Job>) -> Option<&[u8]> {
    Some(&job?.options().engine.as_ref()?.config)
}
