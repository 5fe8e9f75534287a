//! Hands each command about jobs or executors to its rule, and then reconciles.

use super::{
    controller::{self, apply, images, runs},
    engine::{self, job_store},
    fleet::{self, attempts, drain, exchange, levels, report, returns},
    job_types,
    lifecycle::{job, volumes},
    placement::{self, projects},
    reconcile,
    tables::Txn,
};
use crate::{
    command::{self, LogCommand},
    level::OPERATED_LEVEL,
    limits::DRAIN_DEADLINE_MS,
    refuse::invalid,
    state::feature::{Handled, Outcome, done, not_mine},
    types::{ExecutorId, JobId},
};
use pb::{ExecutorDrain, change_registry_request::Change, client_reply::Body as Reply, client_request::Body};
use quorate_proto::{v1 as pb, v2};

/// Applies a command about jobs or executors.
pub(crate) fn apply(txn: &mut Txn<'_>, command: LogCommand) -> Handled {
    Handled::Answered(match command {
        LogCommand::RegisterExecutor { request, ttl_ms, grace_ms } => {
            let outcome = fleet::register(txn, request, (ttl_ms, grace_ms), None);
            reconcile::run(txn);
            outcome.map(|id| {
                Reply::RegisterExecutor(pb::RegisterExecutorReply { executor: id.0, ttl_ms, grace_ms })
            })
        }
        LogCommand::JoinExecutor { request, ttl_ms, grace_ms } => {
            let outcome = returns::join(txn, *request, ttl_ms, grace_ms);
            reconcile::run(txn);
            outcome
        }
        LogCommand::DeleteVolume { request } => delete_volume(txn, &request),
        LogCommand::DeregisterExecutor { executor, incarnation } => {
            let outcome = fleet::deregister(txn, executor, incarnation);
            reconcile::run(txn);
            outcome
        }
        LogCommand::RemoveExecutor { executor } => remove_executor(txn, executor),
        LogCommand::DrainExecutor { executor, drain, deadline_ms } => {
            drain_executor(txn, executor, drain, deadline_ms)
        }
        LogCommand::SubmitJob { id, specification } => submit_job(txn, id, specification),
        LogCommand::CancelJob { id, timeout_ms } => cancel_job(txn, &id, timeout_ms),
        LogCommand::DeleteJob { id } => job::delete(txn, &id),
        LogCommand::Jobs { request } => change(txn, *request),
        LogCommand::ApplyJob { request, tail } => apply_job(txn, *request, tail.map(|tail| *tail)),
        LogCommand::RetryJob { id } => apply::retry(txn, &id).map(|change| reconciled(txn, change)),
        LogCommand::PromoteJob { id } => apply::promote(txn, &id).map(|change| reconciled(txn, change)),
        LogCommand::RunJob { request } => {
            let wall_ms = request.time.map(|seconds| seconds.saturating_mul(1_000));
            let inputs = runs::Inputs { parameters: &request.parameters, wall_ms };
            apply::run(txn, &request.id, inputs).map(|change| reconciled(txn, change))
        }
        other => return apply_internal(txn, other),
    })
}

/// Applies a command that the leader has proposed by itself.
fn apply_internal(txn: &mut Txn<'_>, command: LogCommand) -> Handled {
    match command {
        LogCommand::ReportAttempts { executor, incarnation, reports } => {
            if !report::apply(txn, executor, incarnation, reports) {
                return Handled::Done;
            }
        }
        LogCommand::AttemptRefused { executor, attempt } => attempts::refused(txn, executor, &attempt),
        LogCommand::StartRuns { runs } => runs.iter().for_each(|due| runs::come_due(txn, due)),
        LogCommand::Place => job_store::sweep(txn),
        LogCommand::ForceCancel { jobs } => job::force(txn, &jobs),
        LogCommand::ForgetJobs { jobs } => {
            job::forget(txn, &jobs);
            return Handled::Done;
        }
        LogCommand::KnowExecutor { executor, incarnation, level } => {
            if !levels::record(txn, executor, incarnation, level) {
                return Handled::Done;
            }
        }
        LogCommand::ReportExecutor { executor, incarnation, report } => {
            if !exchange::apply(txn, executor, incarnation, *report) {
                return Handled::Done;
            }
        }
        LogCommand::ReportImages { executor, reports } => images::apply_reports(txn, executor, reports),
        other => not_mine(&other),
    }

    reconcile::run(txn);
    Handled::Done
}

fn submit_job(txn: &mut Txn<'_>, id: Option<JobId>, specification: pb::JobSpecification) -> Outcome {
    let id = job::submit(txn, id, specification.into())?;
    reconcile::run(txn);
    job::reply(txn, &id)
}

fn apply_job(txn: &mut Txn<'_>, request: pb::ApplyJobRequest, tail: Option<v2::JobDefinition>) -> Outcome {
    apply::apply_definition(txn, request, tail).map(|change| reconciled(txn, change))
}

/// Draws the consequences of a change, and answers with it.
fn reconciled(txn: &mut Txn<'_>, change: pb::JobChange) -> Reply {
    reconcile::run(txn);
    Reply::JobChange(change)
}

/// Cancels a job. If it has ended already, the answer is the job as it is.
fn cancel_job(txn: &mut Txn<'_>, id: &JobId, timeout_ms: u64) -> Outcome {
    if job::cancel(txn, id, timeout_ms) {
        reconcile::run(txn);
    }
    job::reply(txn, id)
}

fn drain_executor(txn: &mut Txn<'_>, id: ExecutorId, how: ExecutorDrain, deadline_ms: u64) -> Outcome {
    drain::drain(txn, id, how, deadline_ms)?;
    reconcile::run(txn);

    let tables = txn.tables();
    let executor = tables.fleet.get(id).map(|executor| fleet::status(tables, executor, false));
    Ok(Reply::DrainExecutor(pb::DrainExecutorReply { executor }))
}

fn delete_volume(txn: &mut Txn<'_>, request: &v2::DeleteVolumeRequest) -> Outcome {
    volumes::delete(txn, request)?;
    // The volume's task no longer waits for that executor.
    placement::postpone(txn);
    reconcile::run(txn);
    Ok(done())
}

/// Removes an executor for good: from feature level 2 on, after a drain.
fn remove_executor(txn: &mut Txn<'_>, id: ExecutorId) -> Outcome {
    if txn.level() >= OPERATED_LEVEL {
        drain_executor(txn, id, ExecutorDrain::Leaving, DRAIN_DEADLINE_MS.1)?;
    } else {
        drain::remove_at_once(txn, id)?;
    }
    Ok(Reply::RemoveExecutor(pb::RemoveExecutorReply {}))
}

/// Carries out a [`LogCommand::Jobs`](crate::command::LogCommand::Jobs).
fn change(txn: &mut Txn<'_>, request: pb::ClientRequest) -> Outcome {
    controller::require_level(&txn.view(), command::properties::jobs_level(&request))?;

    let reply = match request.body {
        Some(Body::ApplyJob(it)) => Reply::JobChange(apply::apply(txn, it)?),
        Some(Body::ControlJob(it)) => Reply::JobChange(apply::control(txn, &it)?),
        Some(Body::RunJob(it)) => {
            let inputs = runs::Inputs { parameters: &it.parameters, wall_ms: None };
            Reply::JobChange(apply::run(txn, &it.id, inputs)?)
        }
        Some(Body::Engine(it)) => Reply::Engine(engine::change(txn, it)?),
        Some(Body::ChangeRegistry(pb::ChangeRegistryRequest { change: Some(change), .. })) => {
            match change {
                Change::SetProject(project) => projects::put(txn, project),
                Change::SetPolicy(policy) => projects::put_policy(txn, policy),
                Change::DeleteProject(name) => projects::delete(txn, name),
                Change::SetType(it) => job_types::put(txn, it),
                Change::DeleteType(name) => job_types::delete(txn, name),
            }?;
            Reply::ChangeRegistry(pb::ChangeRegistryReply {})
        }
        _ => return Err(invalid("body is no change of jobs".to_owned())),
    };

    reconcile::run(txn);
    Ok(reply)
}
