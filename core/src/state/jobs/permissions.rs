//! The right that each request about jobs or executors needs, and its line in the audit log.

use super::{
    controller::apply,
    facts::{Job, Specification, SpecificationRef},
    fleet::{results, returns},
    lifecycle::progress::find,
    tables::Tables,
};
use crate::{
    command::LogCommand,
    level::{DEDICATED_LEVEL, EXTENDED_LEVEL},
    offer,
    query::Query,
    state::{
        Area, RecordId,
        rights::{
            Mode::{Read, Write},
            Rights, Verdict,
        },
        shared::View,
    },
    types::{ExecutorId, LeaseId},
};
use pb::client_request::Body as Request;
use quorate_proto::{etcd::prefix_end, v1 as pb};

/// Checks the rights for a command; `None` if only root may send it.
pub(crate) fn authorize_command(
    tables: &Tables,
    view: &View<'_>,
    rights: &Rights<'_>,
    command: &LogCommand,
) -> Option<Verdict> {
    Some(match command {
        LogCommand::RegisterExecutor { request, .. } => may_claim(view, rights, &request.labels)
            .and_then(|()| has_registered(tables, view, rights, request.ended_executor)),
        LogCommand::JoinExecutor { request, .. } => {
            let registration = request.released.as_ref()?;
            let taken_over = returns::former_registration(tables, request).map_or(0, |id| id.0);
            let directory = returns::recorded_directory(tables, request).unwrap_or(registration.directory);
            let mut holders = request.results.iter().filter_map(|it| results::holder(tables, directory, it));
            may_claim(view, rights, &registration.labels)
                .and_then(|()| has_registered(tables, view, rights, registration.ended_executor))
                .and_then(|()| has_registered(tables, view, rights, taken_over))
                .and_then(|()| holders.try_for_each(|id| has_registered(tables, view, rights, id)))
        }
        LogCommand::DeleteVolume { request } => rights.job(Write, &request.id.as_ref()?.job),
        LogCommand::DeregisterExecutor { executor, .. } => may_execute(tables, view, rights, executor.0),
        LogCommand::RemoveExecutor { .. } | LogCommand::DrainExecutor { .. } => {
            rights.area(Write, Area::Executors)
        }
        LogCommand::SubmitJob { id: None, .. } => rights.area(Write, Area::Jobs),
        LogCommand::SubmitJob { id: Some(id), .. } | LogCommand::DeleteJob { id } => {
            rights.job(Write, id.as_str())
        }
        // The answer is the job, with its environment.
        LogCommand::CancelJob { id, .. } => rights.job(Write, id.as_str()).and(rights.job(Read, id.as_str())),
        LogCommand::ApplyJob { request, .. } => {
            may_apply_given(rights, &request.id, request.specification.as_ref())
        }
        // A retry and a promotion start only what somebody was permitted to apply.
        LogCommand::RetryJob { id } | LogCommand::PromoteJob { id } => rights.job(Write, id.as_str()),
        LogCommand::RunJob { request } => may_run(
            tables,
            view,
            rights,
            &request.id,
            !request.parameters.is_empty() || request.time.is_some(),
        ),
        LogCommand::Jobs { request } => authorize_request(tables, view, rights, request.body.as_ref()?)?,
        _ => return None,
    })
}

/// Checks the rights for the request in a [`LogCommand::Jobs`].
fn authorize_request(
    tables: &Tables,
    view: &View<'_>,
    rights: &Rights<'_>,
    request: &Request,
) -> Option<Verdict> {
    Some(match request {
        Request::ApplyJob(it) => may_apply_given(rights, &it.id, it.specification.as_ref()),
        Request::ControlJob(it) if it.action() == pb::JobAction::RollBack => {
            may_apply(rights, &it.id, apply::rollback_target(tables, it).ok())
        }
        Request::ControlJob(it) if it.action() == pb::JobAction::Run => {
            may_run(tables, view, rights, &it.id, false)
        }
        Request::ControlJob(it) => rights.job(Write, &it.id),
        Request::RunJob(it) => may_run(tables, view, rights, &it.id, !it.parameters.is_empty()),
        // A call of the engine needs the same rights whether it reads or writes.
        other => authorize_query(tables, view, rights, Query::from_v1(Some(other)))?,
    })
}

/// Checks the rights for a query; `None` if it is not this feature's.
pub(crate) fn authorize_query(
    tables: &Tables,
    view: &View<'_>,
    rights: &Rights<'_>,
    query: Query<'_>,
) -> Option<Verdict> {
    Some(match query {
        Query::Heartbeat(it, _) => may_execute(tables, view, rights, it.executor),
        Query::ListExecutors(_) | Query::GetExecutor(_) => rights.area(Read, Area::Executors),
        Query::GetJob(it) => rights.job(Read, &it.id),
        Query::DescribeJob(it) => rights.job(Read, &it.id),
        Query::LocateAttempt(it) => rights.job(Read, it.attempt.as_ref().map_or("", |attempt| &attempt.job)),
        Query::PlanJob(it) => {
            rights.job(Read, &it.id).and(may_apply_given(rights, &it.id, it.specification.as_ref()))
        }
        Query::PlanDefinition(it) => {
            // A definition that cannot be divided is refused for that.
            let parts = it.definition.clone().and_then(|definition| definition.split().ok());
            let specification = parts.as_ref().map(|(specification, _)| specification);
            rights.job(Read, &it.id).and(may_apply_given(rights, &it.id, specification))
        }
        Query::GetVersion(it) => rights.job(Read, &it.id),
        Query::ListEndpoints(it) if it.job.is_empty() => rights.part_of(Read, Area::Jobs),
        Query::ListEndpoints(it) => rights.job(Read, &it.job),
        Query::ListVolumes(it) if it.job.is_empty() => rights.part_of(Read, Area::Jobs),
        Query::ListVolumes(it) => rights.job(Read, &it.job),
        Query::GetRegistry(_) | Query::ListPolicies(_) => rights.user(),
        Query::Engine(it) => may_execute(tables, view, rights, it.executor),
        Query::ListJobs(_) => rights.part_of(Read, Area::Jobs),
        _ => return None,
    })
}

/// Checks the rights to apply a job, and to all that it names: a job gets nothing that whoever applies it may not have.
fn may_apply(rights: &Rights<'_>, id: &str, specification: Option<SpecificationRef<'_>>) -> Verdict {
    rights.job(Write, id)?;
    // Without a specification the request is refused for that.
    let Some(specification) = specification else { return Ok(()) };
    let options = specification.options();

    if options.is_parent() {
        may_have_children(rights, id)?;
    }

    let project = &options.placement().project;
    if !project.is_empty() {
        rights.key(Read, &RecordId::Project(project.clone()).public_key())?;
    }

    for rule in &specification.extension().publish {
        let prefix = rule.key.split("{task}").next().unwrap_or_default().to_owned().into();
        rights.keys(Write, &prefix, &prefix_end(&prefix))?;
    }

    options.after.iter().try_for_each(|other| rights.job(Read, other))?;
    let mut secrets = options.secrets.iter().filter(|secret| !secret.key.is_empty());
    secrets.try_for_each(|secret| rights.key(Read, &secret.key.clone().into()))
}

/// [`may_apply`] for the specification of a request.
fn may_apply_given(rights: &Rights<'_>, id: &str, given: Option<&pb::JobSpecification>) -> Verdict {
    let given = given.cloned().map(Specification::from);
    may_apply(rights, id, given.as_ref().map(Specification::borrowed))
}

fn may_have_children(rights: &Rights<'_>, id: &str) -> Verdict {
    let children = Area::Jobs.key(&format!("{id}."));
    rights.keys(Write, &children, &prefix_end(&children))
}

/// Checks the rights to start a run. Its inputs can change what it does with its secrets, and a batch job that runs again is a
/// new job: both need what applying the job needs.
fn may_run(tables: &Tables, view: &View<'_>, rights: &Rights<'_>, id: &str, has_inputs: bool) -> Verdict {
    rights.job(Write, id)?;
    if has_inputs {
        rights.job(Read, id)?;
    }

    let is_new_work = |job: &&Job| has_inputs || apply::is_plain_batch(job);
    match find(tables, id).ok().map(|(_, job)| job).filter(is_new_work) {
        Some(job) if view.level >= EXTENDED_LEVEL => {
            may_have_children(rights, id).and_then(|()| may_apply(rights, id, Some(job.specification())))
        }
        _ => Ok(()),
    }
}

/// Checks the rights to act as a registered executor. A right to its labels that is revoked since ends its lease.
fn may_execute(tables: &Tables, view: &View<'_>, rights: &Rights<'_>, executor: u64) -> Verdict {
    match tables.fleet.get(ExecutorId(executor)) {
        Some(record) => may_claim(view, rights, &record.labels)?,
        // The caller is to learn that its executor is gone.
        None if view.level >= DEDICATED_LEVEL => rights.part_of(Write, Area::Agents)?,
        None => rights.area(Write, Area::Agents)?,
    }
    has_registered(tables, view, rights, executor)
}

/// Checks the rights to be an executor with these labels, which decide the jobs, and so the secrets, that it gets. Without the
/// whole area, it needs `label:NAME=VALUE` there for each label, and `project:NAME` for each project whose jobs it takes.
fn may_claim(view: &View<'_>, rights: &Rights<'_>, labels: &[pb::Pair]) -> Verdict {
    let whole = rights.area(Write, Area::Agents);
    if whole.is_ok() || view.level < DEDICATED_LEVEL || rights.part_of(Write, Area::Agents).is_err() {
        return whole;
    }

    let require = |claim: String| {
        let has_right = || rights.key(Write, &Area::Agents.key(&claim)).is_ok();
        rights.require(has_right, || {
            format!("may not be an executor with {claim:.300}: grant its role that in agents")
        })
    };
    // Of the labels that Quorate adds, only the bucket leads to anything of others.
    let mut own =
        labels.iter().filter(|label| !label.name.starts_with(offer::PREFIX) || label.name == offer::STORE);
    own.try_for_each(|label| require(format!("label:{}={}", label.name, label.value)))?;
    offer::projects(labels).try_for_each(|project| require(format!("project:{project}")))?;

    let all = Area::Agents.key("project:");
    rights.require(
        || offer::is_dedicated(labels) || rights.keys(Write, &all, &prefix_end(&all)).is_ok(),
        || "may not be an executor for all jobs: its setting `projects` must name those of its role",
    )
}

/// Only the user who has registered an executor may act as it, because the answer to its heartbeat contains its jobs.
fn has_registered(tables: &Tables, view: &View<'_>, rights: &Rights<'_>, executor: u64) -> Verdict {
    let lease = tables.fleet.get(ExecutorId(executor)).map(|it| LeaseId(it.lease));
    rights.require(|| view.may_use_lease(rights, lease), || format!("has not registered executor {executor}"))
}

/// The audit line of a command, if it has one.
pub(crate) fn audit(command: &LogCommand) -> Option<String> {
    Some(match command {
        LogCommand::SubmitJob { id, .. } => {
            format!("submit job {}", id.as_ref().map_or("", |id| id.as_str()))
        }
        LogCommand::CancelJob { id, .. } => format!("cancel job {id}"),
        LogCommand::DeleteJob { id } => format!("delete job {id}"),
        LogCommand::RegisterExecutor { request, .. } => {
            format!("register executor {} at {}", request.name, request.address)
        }
        LogCommand::JoinExecutor { request, .. } => {
            let registration = request.released.as_ref()?;
            format!("register executor {} at {}", registration.name, registration.address)
        }
        LogCommand::DeleteVolume { request } => {
            let (verb, id) = (if request.forget { "forget" } else { "delete" }, request.id.as_ref()?);
            format!(
                "{verb} volume {}/{}/{} in directory {:012x}",
                id.job, id.task, id.name, request.directory
            )
        }
        LogCommand::DeregisterExecutor { executor, .. } => format!("deregister executor {executor}"),
        LogCommand::RemoveExecutor { executor } => format!("remove executor {executor}"),
        LogCommand::DrainExecutor { executor, drain: pb::ExecutorDrain::Unspecified, .. } => {
            format!("undrain executor {executor}")
        }
        LogCommand::DrainExecutor { executor, .. } => format!("drain executor {executor}"),
        LogCommand::ApplyJob { request, .. } => format!("apply job {}", request.id),
        LogCommand::RetryJob { id } => format!("retry job {id}"),
        LogCommand::PromoteJob { id } => format!("promote job {id}"),
        LogCommand::RunJob { request } => format!("run job {}", request.id),
        LogCommand::Jobs { request } => audit_request(request.body.as_ref()?)?,
        _ => return None,
    })
}

/// The audit line of a request that travels in a `LogCommand::Jobs`.
fn audit_request(request: &Request) -> Option<String> {
    use pb::{JobAction, change_registry_request::Change};
    Some(match request {
        Request::ApplyJob(it) => format!("apply job {}", it.id),
        Request::ControlJob(it) => match it.action() {
            JobAction::Pause => format!("pause job {}", it.id),
            JobAction::Resume => format!("resume job {}", it.id),
            JobAction::RollBack => format!("roll back job {}", it.id),
            JobAction::Restart => format!("restart job {}", it.id),
            JobAction::Run | JobAction::Unspecified => format!("run job {}", it.id),
        },
        Request::RunJob(it) => format!("run job {}", it.id),
        Request::ChangeRegistry(it) => match it.change.as_ref()? {
            Change::SetProject(project) => format!("set {project:?}"),
            Change::SetPolicy(policy) => format!("set {policy:?}"),
            Change::DeleteProject(name) => format!("delete project {name}"),
            Change::SetType(it) => format!("register job type {}", it.name),
            Change::DeleteType(name) => format!("delete job type {name}"),
        },
        _ => return None,
    })
}
