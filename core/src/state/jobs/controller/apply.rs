//! What users do to an applied job: apply a specification, pause and resume it, roll it back, promote, retry or run it.

use super::{dependencies, family, hold, restart, retry, rollout, runs, system};
use crate::{
    level::{EXTENDED_LEVEL, JOB_ACTIONS_LEVEL},
    refuse::{not_found, precondition},
    state::jobs::{
        compat,
        facts::{Specification, SpecificationRef},
        job_types,
        lifecycle::{
            adoption, job,
            progress::{self, edit, find},
            versions, volumes,
        },
        placement::projects,
        states::{is_active, is_terminal, missing},
        tables::{Tables, Txn},
    },
    types::JobId,
};
use pb::{JobAction, JobEffect, JobState, JobType};
use quorate_proto::{v1 as pb, v2};

/// What a request does to a job, or why it is refused.
type Changed = Result<pb::JobChange, pb::Refusal>;

/// Creates an applied job, or gives it another specification, for a request of `quorate.v1`.
pub(crate) fn apply(txn: &mut Txn<'_>, request: pb::ApplyJobRequest) -> Changed {
    if let Some(wanted) = request.specification.as_ref().filter(|_| !request.only_new) {
        require_nothing_dropped(txn.tables(), &request.id, wanted)?;
    }
    apply_definition(txn, request, None)
}

/// Refuses a specification from a request of `quorate.v1` if the job has what such a request cannot say, and so would lose it.
pub(crate) fn require_nothing_dropped(
    tables: &Tables,
    id: &str,
    wanted: &pb::JobSpecification,
) -> Result<(), pb::Refusal> {
    let Ok((id, job)) = find(tables, id) else { return Ok(()) };
    let current = job.specification();

    let why = if current.tail().is_some() {
        "has options that this request cannot express"
    } else if current.is_scaled_to_zero() && wanted.tasks == 1 {
        // Whoever reads the job and applies it again sends 0, which the check of the request has made 1.
        "has no tasks, and in this request 0 tasks mean 1"
    } else {
        return Ok(());
    };
    Err(precondition(format!(
        "job {id} {why}: apply it with quorate.v2.Jobs, or with version 0.4.0 or later"
    )))
}

/// Creates an applied job, or gives it another specification with another tail.
pub(crate) fn apply_definition(
    txn: &mut Txn<'_>,
    request: pb::ApplyJobRequest,
    tail: Option<v2::JobDefinition>,
) -> Changed {
    let id = JobId::parse(&request.id).ok_or_else(|| missing(&request.id))?;
    if request.only_new && txn.tables().jobs.job(&id).is_some() {
        return Err(job::taken(&id));
    }

    let wanted = Specification::new(request.specification.unwrap_or_default(), tail);
    apply_specification(txn, &id, wanted, Cause::Apply)
}

/// Pauses, resumes, rolls back, restarts or runs a job.
pub(crate) fn control(txn: &mut Txn<'_>, request: &pb::ControlJobRequest) -> Changed {
    let tables = txn.tables();
    let (id, job) = find(tables, &request.id)?;
    let job = adoption::as_applied(job, txn.level());
    // These two have refusals of their own for a batch job.
    if request.action() != JobAction::Run && !(request.action() == JobAction::Restart && is_plain_batch(&job))
    {
        is_changeable(&job)?;
    }

    let pb::JobProgress { version, paused, ref rollout, .. } = *job.progress();
    let is_halted = rollout.as_ref().is_some_and(|it| !it.failure.is_empty());
    match request.action() {
        JobAction::Pause if !paused => {
            adoption::adopt(txn, &id);
            family::pause(txn, &id, true);
        }
        JobAction::Resume if paused || is_halted => family::pause(txn, &id, false),
        JobAction::Pause | JobAction::Resume | JobAction::Unspecified => {
            return Ok(change(&id, JobEffect::Unspecified, version));
        }
        JobAction::RollBack => {
            let to = rollout::at_scale_of(&job, rollback_target(tables, request)?);
            return apply_specification(txn, &id, to, Cause::Rollback);
        }
        JobAction::Run => return run(txn, &request.id, runs::Inputs::default()),
        JobAction::Restart => {
            restart::ask(txn, &id)?;
            return Ok(change(&id, JobEffect::Rolling, version));
        }
    }
    Ok(change(&id, JobEffect::Updated, version))
}

/// Starts a run of a schedule, or of a batch job that has ended.
pub(crate) fn run(txn: &mut Txn<'_>, id: &str, inputs: runs::Inputs<'_>) -> Changed {
    let (id, job) = find(txn.tables(), id)?;
    let name = format!("run-{:x}", txn.index.0);

    if is_plain_batch(job) && txn.level() >= EXTENDED_LEVEL {
        if !is_terminal(job.state()) {
            return Err(precondition(format!(
                "job {id} has no schedule, and has not ended: wait for that, or cancel it"
            )));
        }
        return runs::repeat(txn, &id, &name, inputs).map(|run| change(&run, JobEffect::Created, 1));
    }

    is_changeable(job)?;
    let run = runs::start(txn, &id, &name, inputs)?;
    edit(txn, &id, Some(format!("run {name} begins, as asked")), |_| {});
    Ok(change(&run, JobEffect::Created, 1))
}

/// Runs the failed and canceled parts of a batch job again.
pub(crate) fn retry(txn: &mut Txn<'_>, id: &JobId) -> Changed {
    retry::ask(txn, id).map(|()| change(id, JobEffect::Updated, 1))
}

/// Lets a rolling update go on beyond its canaries.
pub(crate) fn promote(txn: &mut Txn<'_>, id: &JobId) -> Changed {
    hold::promote(txn, id).map(|version| change(id, JobEffect::Rolling, version))
}

/// Whether a job is a batch job without a schedule.
pub(crate) fn is_plain_batch(job: &pb::Job) -> bool {
    job.specification().r#type() == JobType::Batch && job.options().schedule.is_none()
}

/// Why a user gives a job a specification.
#[derive(Clone, Copy, PartialEq)]
enum Cause {
    Apply,
    /// The version has run before, and may be needed urgently. So it waits neither for other jobs nor for a promotion.
    Rollback,
}

/// Carries out what [`decide`] decides.
fn apply_specification(txn: &mut Txn<'_>, id: &JobId, mut wanted: Specification, cause: Cause) -> Changed {
    let change = decide(txn.tables(), txn.level(), id, &mut wanted, &[])?;
    if txn.tables().jobs.job(id).is_none() {
        family::create(txn, id, &wanted, None);
    } else if change.effect() != JobEffect::Unspecified {
        adoption::adopt(txn, id);
        update(txn, id, &change, wanted, cause);
    }
    Ok(change)
}

/// Gives an existing job another specification.
fn update(txn: &mut Txn<'_>, id: &JobId, change: &pb::JobChange, wanted: Specification, cause: Cause) {
    let Some(job) = txn.tables().jobs.job(id) else { return };
    let is_rescheduled = job.options().schedule != wanted.options().schedule;
    let cursor = job
        .progress()
        .cursor
        .map(|old| if is_rescheduled { progress::from_now(txn, Some(old)) } else { old });

    let verb = if cause == Cause::Apply { "applied" } else { "asked to go back to" };
    let mut event = format!("{verb} version {}", change.version);
    if job.specification().tasks != wanted.tasks {
        event = format!("{event} with {} tasks", wanted.tasks);
    }

    let may_wait = cause == Cause::Apply && txn.level() >= JOB_ACTIONS_LEVEL;
    let is_added = |other: &&String| may_wait && !job.options().after.contains(other);
    let added = Vec::from_iter(wanted.options().after.iter().filter(is_added).cloned());
    // Nothing of the job runs that an update could keep running, so it waits as a first version does.
    let waits_whole = change.effect() == JobEffect::Updated
        && (change.version != job.progress().version || !has_begun(txn.tables(), id, job));

    edit(txn, id, None, |progress| {
        progress.cursor = cursor;
        progress.awaits.retain(|other| wanted.options().after.contains(other));
        progress.awaits.extend(added.iter().filter(|_| waits_whole).cloned());
    });
    rollout::begin(txn, id, change, wanted, event);

    if change.effect() != JobEffect::Rolling {
        hold::follow_after(txn, id, &added);
    } else if may_wait {
        hold::begin(txn, id);
    }
}

/// Whether a task of a service has been placed.
fn has_begun(tables: &Tables, id: &JobId, job: &pb::Job) -> bool {
    job.progress().change().is_some() || tables.jobs.tasks(id, 0).any(|(_, task)| task.epoch != 0)
}

/// Decides what applying `wanted` would do to a job, without writing. Fills in the command of a registered job type.
///
/// `coming` names jobs that count as existing, because they are planned together with this one.
pub(crate) fn decide(
    tables: &Tables,
    level: u32,
    id: &JobId,
    wanted: &mut Specification,
    coming: &[String],
) -> Changed {
    if let Some(engine) = wanted.options().engine.as_ref().filter(|_| wanted.argv.is_empty()) {
        wanted.argv = job_types::named(tables, &engine.r#type)?.argv.clone();
    }
    projects::exists(tables, &wanted.options().placement().project)?;

    let stored = tables.jobs.job(id);
    let job = stored.map(|job| adoption::as_applied(job, level));
    let job = job.as_deref();
    // A new dependency must exist already, so a new job cannot close a cycle.
    let is_new = |other: &&String| {
        !coming.contains(other) && job.is_none_or(|job| !job.options().after.contains(other))
    };
    for other in wanted.options().after.iter().filter(is_new) {
        let (_, dependency) = find(tables, other)
            .map_err(|_| not_found(format!("after names {other}: there is no such job; apply that first")))?;
        if dependency.options().schedule.is_some() {
            return Err(precondition(format!(
                "after names {other}: a schedule never finishes; make both steps of one job"
            )));
        }
        if level >= JOB_ACTIONS_LEVEL && job.is_some() && dependencies::comes_after(tables, other, id) {
            return Err(precondition(format!("after makes a cycle: {other} comes after {id}")));
        }
    }

    if wanted.is_system() && job.is_none_or(|job| job.specification() != wanted.borrowed()) {
        system::has_room(tables, level, id, wanted)?;
    }

    volumes::has_room(tables, id, wanted)?;

    let Some(job) = job else {
        return family::has_room(tables, id, wanted).map(|()| change(id, JobEffect::Created, 1));
    };
    let current = job.specification();
    let version = job.progress().version;
    if current == wanted.borrowed() && (is_active(job) || job.state() == JobState::Finished) {
        return Ok(change(id, JobEffect::Unspecified, stored.map_or(version, |it| it.progress().version)));
    }

    is_changeable(job)?;
    let kind = |it: &pb::JobSpecification| (it.r#type(), it.options().schedule.is_some());
    if kind(&current) != kind(wanted) || kind(&current) == (JobType::Batch, false) {
        return Err(precondition(format!(
            "job {id} differs: only a service or a schedule changes, and stays one; cancel and delete it first"
        )));
    }

    if current.is_system() != wanted.is_system() {
        return Err(precondition(format!(
            "type differs: job {id} cannot change between a service and a system job; cancel and delete it first"
        )));
    }

    // A job that still waits gets no further dependency: that could close a cycle.
    let added = wanted.options().after.iter().find(|other| !current.options().after.contains(other));
    if let Some(other) = added.filter(|_| !job.progress().awaits.is_empty()) {
        return Err(precondition(format!(
            "after names {other}, and job {id} waits already: cancel and delete it first"
        )));
    }
    job::has_room(tables, 0, wanted.own_tasks().saturating_sub(current.own_tasks()))?;

    let new = versions::number(tables, id, job, wanted);
    // A service that has rested has forgotten its tasks, and still has a version to go back to.
    let wakes = job.state() == JobState::Running && current.is_scaled_to_zero() && wanted.tasks > 0;
    Ok(change(
        id,
        if new != version && (has_begun(tables, id, job) || wakes) {
            JobEffect::Rolling
        } else {
            JobEffect::Updated
        },
        new,
    ))
}

/// The specification that a rollback returns to: the version asked for, else the fallback of a change that is under way, else
/// the previous version.
pub(crate) fn rollback_target<'a>(
    tables: &'a Tables,
    request: &pb::ControlJobRequest,
) -> Result<SpecificationRef<'a>, pb::Refusal> {
    let (id, job) = find(tables, &request.id)?;
    let pb::JobProgress { version, previous, .. } = *job.progress();
    let candidates = [request.version, compat::fallback(job.progress()).unwrap_or(0), previous];
    candidates
        .into_iter()
        .find(|version| *version != 0)
        .and_then(|to| versions::get(tables, &id, to))
        .ok_or_else(|| {
            let kept: Vec<_> = versions::replaced(tables, &id).iter().map(|it| it.version).collect();
            not_found(format!(
                "job {id} has no such version to go back to: it is at {version}, and keeps {kept:?}"
            ))
        })
}

/// Refuses unless the job is an applied job that has neither ended nor is being canceled.
fn is_changeable(job: &pb::Job) -> Result<(), pb::Refusal> {
    let why = match job.state() {
        JobState::Canceling => "is being canceled: wait for that, and delete it",
        _ if !is_active(job) => "has ended: delete it to run it again",
        _ if job.progress.is_none() => {
            "was submitted, and only an applied job changes: cancel and delete it first"
        }
        _ => return Ok(()),
    };
    Err(precondition(format!("job {} {why}", job.id)))
}

fn change(id: &JobId, effect: JobEffect, version: u32) -> pb::JobChange {
    pb::JobChange { id: id.to_string(), effect: effect.into(), version }
}
