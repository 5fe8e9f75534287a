//! Projects, with their quotas and priorities.

use crate::{
    limits::PROJECTS,
    refuse::{exhausted, not_found, precondition},
    state::jobs::{
        states::is_terminal,
        tables::{Tables, Txn, demand::Demand},
    },
};
use quorate_proto::v1 as pb;

/// Creates or replaces a project. A lower quota stops no task: it only keeps further ones waiting.
pub(crate) fn put(txn: &mut Txn<'_>, project: pb::Project) -> Result<(), pb::Refusal> {
    let projects = &txn.tables().scheduler.projects;
    if projects.len() >= PROJECTS && !projects.contains_key(&project.name) {
        return Err(exhausted(format!("{PROJECTS} projects are kept: that is the limit; delete some")));
    }

    txn.put(&project.name.clone(), project);
    Ok(())
}

/// Sets a project's policy. The default has no record, and so blocks no downgrade.
pub(crate) fn put_policy(txn: &mut Txn<'_>, policy: pb::ProjectPolicy) -> Result<(), pb::Refusal> {
    exists(txn.tables(), &policy.project)?;

    if policy.preemptible {
        txn.put(&policy.project.clone(), policy);
    } else {
        delete_policy(txn, &policy.project);
    }
    Ok(())
}

fn delete_policy(txn: &mut Txn<'_>, project: &String) {
    if txn.tables().preemption.policies.contains_key(project) {
        txn.delete::<pb::ProjectPolicy>(project);
    }
}

/// Deletes a project, unless a job that has not ended names it.
pub(crate) fn delete(txn: &mut Txn<'_>, name: String) -> Result<(), pb::Refusal> {
    let tables = txn.tables();
    exists(tables, &name)?;

    // Version 0 is the current one. During a rollout replaced versions count too: the job may have tasks of one, or go back.
    let counts = |job: &pb::Job, version: u32| {
        !is_terminal(job.state()) && (version == 0 || job.progress().rollout.is_some())
    };
    let mut naming = tables.jobs.demands.iter().filter(|(_, demand)| demand.rules.project == name);
    if let Some(((id, _), _)) =
        naming.find(|((id, version), _)| tables.jobs.job(id).is_some_and(|job| counts(job, *version)))
    {
        return Err(precondition(format!("project {name} has the job {id}: cancel that first")));
    }

    delete_policy(txn, &name);
    txn.delete::<pb::Project>(&name);
    Ok(())
}

/// Refuses unless the project exists. The empty name means no project.
pub(crate) fn exists(tables: &Tables, name: &str) -> Result<(), pb::Refusal> {
    if name.is_empty() || tables.scheduler.projects.contains_key(name) {
        return Ok(());
    }
    Err(not_found(format!("project is {name:?}: there is none; `quorate project list` shows all")))
}

/// All projects, each with what it uses.
pub(crate) fn all(tables: &Tables) -> Vec<pb::ProjectStatus> {
    let status = |project: &pb::Project| {
        let used = tables
            .scheduler
            .used
            .of(&project.name)
            .map(|(name, amount)| pb::Amount { name: name.to_owned(), amount });
        pb::ProjectStatus { project: Some(project.clone()), used: used.collect() }
    };
    tables.scheduler.projects.values().map(status).collect()
}

/// The quotas of a demand's project; empty without a project.
pub(crate) fn quota<'a>(tables: &'a Tables, demand: &Demand) -> &'a [pb::Amount] {
    tables.scheduler.projects.get(&demand.rules.project).map_or(&[], |project| &project.quota)
}

/// The quota that one more task would exceed, and how much of it is used.
pub(crate) fn exceeded<'a>(tables: &'a Tables, demand: &Demand) -> Option<(&'a pb::Amount, u64)> {
    quota(tables, demand).iter().find_map(|quota| {
        let (_, more) = demand.amounts().find(|(name, _)| *name == quota.name)?;
        let used = tables.scheduler.used.get(&demand.rules.project, &quota.name);
        (used.saturating_add(more) > quota.amount).then_some((quota, used))
    })
}

/// How much more of a resource a demand's project may take.
pub(crate) fn unused_quota(tables: &Tables, demand: &Demand, name: &str) -> u64 {
    let quota = quota(tables, demand).iter().find(|quota| quota.name == name);
    quota.map_or(u64::MAX, |it| {
        it.amount.saturating_sub(tables.scheduler.used.get(&demand.rules.project, name))
    })
}

/// Whether a project uses more than a quota that was lowered, so that a task which ends would not start again.
pub(crate) fn is_overdrawn(tables: &Tables, demand: &Demand) -> bool {
    quota(tables, demand)
        .iter()
        .any(|quota| tables.scheduler.used.get(&demand.rules.project, &quota.name) > quota.amount)
}

/// The priority of a demand's project, and then that of its job.
pub(crate) fn priority(tables: &Tables, demand: &Demand) -> (i32, i32) {
    (
        tables.scheduler.projects.get(&demand.rules.project).map_or(0, |project| project.priority),
        demand.rules.priority,
    )
}
