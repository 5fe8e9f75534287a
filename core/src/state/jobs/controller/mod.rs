//! The controller of applied jobs: a user applies a specification, and changes the job by applying another.
//!
//! The runs of a schedule, the steps of a job and the workers of a JobMaster are all jobs of their own, its *children*. So retries,
//! placement, output and history work for them as for any job.

pub(crate) mod apply;
pub(crate) mod census;
pub(crate) mod dependencies;
pub(crate) mod family;
pub(crate) mod hold;
pub(crate) mod images;
pub(crate) mod pace;
pub(crate) mod restart;
pub(crate) mod retry;
pub(crate) mod rollout;
pub(crate) mod runs;
pub(crate) mod stand_ins;
pub(crate) mod system;
pub(crate) mod time_limits;
pub(crate) mod trial;

use super::{
    compat,
    facts::SpecificationRef,
    lifecycle::progress::edit,
    tables::{Tables, Txn},
};
use crate::{
    command::needs_job_actions,
    level::{EXTENDED_LEVEL, IDENTITY_LEVEL, JOB_ACTIONS_LEVEL, JOBS_LEVEL, V2_LEVEL},
    refuse::precondition,
    state::shared::View,
    types::JobId,
};
use quorate_proto::v1 as pb;

/// Refuses a request about applied jobs if the cluster is below the feature level that it needs, or is about to go below it.
pub(crate) fn require_level(view: &View<'_>, level: u32) -> Result<(), pb::Refusal> {
    view.require_reached(level)?;
    view.require_level(level)
}

/// The refusal of a downgrade to `level`, if a record exists that needs the feature level of applied jobs.
pub(crate) fn downgrade_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    let jobs = tables.jobs.demands.keys().map(|(id, _)| format!("the applied job {id}"));
    let projects = tables.scheduler.projects.keys().map(|name| format!("project {name}"));
    let types = tables.job_types.keys().map(|name| format!("job type {name}"));
    let resources = tables.resources.iter().map(|it| {
        let place = if it.store.is_empty() {
            "which goes by itself"
        } else {
            "which an executor with its bucket removes"
        };
        format!("resource {} of the deleted job {}, {place},", it.id, it.job)
    });

    let first = jobs.chain(projects).chain(types).chain(resources).next().filter(|_| level < JOBS_LEVEL)?;
    Some(precondition(format!(
        "{first} needs feature level {JOBS_LEVEL}, and would be lost at level {level}: it must be deleted first"
    )))
}

/// The refusal of a downgrade to `level`, if a job has an extension in any version that it keeps.
pub(crate) fn extension_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    let (id, _) = specifications(tables).find(|(_, it)| level < EXTENDED_LEVEL && it.is_extended())?;
    Some(precondition(format!(
        "job {id} has ports, time limits or other options of feature level {EXTENDED_LEVEL}: it must be deleted first"
    )))
}

/// The refusal of a downgrade to `level`, if a job has no tasks, or a tail in any version that it keeps.
pub(crate) fn tail_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    if level >= V2_LEVEL {
        return None;
    }

    if let Some((id, _)) = specifications(tables).find(|(_, it)| it.tail().is_some()) {
        return Some(precondition(format!(
            "job {id} has a selector `!label`, `disconnect`, `start-first` or `shared_memory`, now or in a version that it keeps; \
             that needs feature level {V2_LEVEL}: it must be deleted first"
        )));
    }

    let (id, _) = specifications(tables).find(|(_, it)| it.is_scaled_to_zero())?;
    Some(precondition(format!(
        "job {id} has 0 tasks, which needs feature level {V2_LEVEL}: give it a task, or delete it first"
    )))
}

/// The refusal of a downgrade to `level`, if a job or a volume needs executors with a durable identity.
pub(crate) fn identity_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    if level >= IDENTITY_LEVEL {
        return None;
    }

    if let Some((id, _)) = specifications(tables).find(|(_, it)| it.needs_identity()) {
        return Some(precondition(format!(
            "job {id} has `volumes`, `readiness` or `on_interruption`, or is a batch job with `disconnect`, now or in \
             a version that it keeps; that needs feature level {IDENTITY_LEVEL}: it must be deleted first"
        )));
    }

    let ((task, _, name), _) = tables.volumes.all.get_min()?;
    Some(precondition(format!(
        "volume {task}/{name} needs feature level {IDENTITY_LEVEL}: it must be deleted first"
    )))
}

/// The refusal of a downgrade to `level`, if a job has an option or a hold that came with job actions.
pub(crate) fn actions_blocker(tables: &Tables, level: u32) -> Option<pb::Refusal> {
    if level >= JOB_ACTIONS_LEVEL {
        return None;
    }

    if let Some((id, _)) = specifications(tables).find(|(_, it)| it.tail().is_some_and(needs_job_actions)) {
        return Some(precondition(format!(
            "job {id} has `update.canaries`, a step with an image or a reference to a port, now or in a version that \
             it keeps; that needs feature level {JOB_ACTIONS_LEVEL}: it must be deleted first"
        )));
    }

    let (id, _) = tables.jobs.jobs().find(|(_, job)| job.hold().is_some())?;
    Some(precondition(format!(
        "the update of job {id} waits for another job, which needs feature level {JOB_ACTIONS_LEVEL}: \
         wait for that, or roll it back"
    )))
}

/// The specifications of all jobs, and of the versions that they keep.
fn specifications(tables: &Tables) -> impl Iterator<Item = (&JobId, SpecificationRef<'_>)> {
    let current = tables.jobs.jobs().map(|(id, job)| (id, job.specification()));
    let kept = tables.relations.versions.iter().filter_map(|((id, _), it)| Some((id, it.specification()?)));
    current.chain(kept)
}

/// Ends all restarts, and forgets the runs that schedules have missed, because the feature level is lowered to one without these.
pub(crate) fn leave_extended_level(txn: &mut Txn<'_>) {
    for id in Vec::from_iter(txn.tables().relations.restarts.keys().cloned()) {
        restart::end(txn, &id);
        edit(txn, &id, Some("the restart ends here: the feature level is lowered".to_owned()), |_| {});
    }

    let failing = txn.tables().jobs.jobs().filter(|(_, job)| job.missed_run().is_some());
    for id in Vec::from_iter(failing.map(|(id, _)| id.clone())) {
        edit(txn, &id, None, |progress| compat::set_missed_run(progress, None));
    }
}
