//! The children of a job: runs, steps and workers. A parent ends after its children, and is deleted with them.

use super::{system, time_limits, trial};
use crate::{
    limits::{DEPENDENTS, JOB_KEEP_MS, PAGE_ITEMS},
    refuse::{exhausted, invalid},
    state::{
        jobs::{
            facts::{Specification, SpecificationRef, StopCause},
            lifecycle::{
                job,
                progress::{self, edit},
                task,
            },
            tables::{Tables, Txn, relations::linked},
        },
        page::Page,
    },
    types::JobId,
};
use quorate_proto::{message, v1 as pb, v2};

/// Refuses unless a job can be created with its steps: the limits allow it, and all ids are free.
pub(crate) fn has_room(
    tables: &Tables,
    id: &JobId,
    specification: &Specification,
) -> Result<(), pb::Refusal> {
    let steps = job::steps(specification);
    job::has_room(
        tables,
        1 + steps.len(),
        steps.iter().fold(specification.own_tasks(), |sum, step| sum.saturating_add(step.tasks)),
    )?;

    let ids = steps.iter().map(|step| child_id(id, &step.name)).collect::<Result<Vec<_>, _>>()?;
    if let Some(taken) = [id].into_iter().chain(&ids).find(|id| tables.jobs.job(id).is_some()) {
        return Err(job::taken(taken));
    }

    let mut dependencies = specification.options().after.iter().filter_map(|other| JobId::parse(other));
    match dependencies.find(|other| tables.relations.dependents(other).nth(DEPENDENTS).is_some()) {
        Some(other) => Err(exhausted(format!(
            "after names {other}, for which {DEPENDENTS} jobs wait: that is the limit"
        ))),
        None => Ok(()),
    }
}

/// Creates an applied job with its steps. The caller has checked [`has_room`].
pub(crate) fn create(txn: &mut Txn<'_>, id: &JobId, specification: &Specification, parent: Option<&JobId>) {
    let options = specification.options();
    let progress = pb::JobProgress {
        version: 1,
        parent: parent.map(JobId::to_string).unwrap_or_default(),
        awaits: if job::steps(specification).is_empty() { options.after.clone() } else { Vec::new() },
        cursor: options.schedule.as_ref().map(|_| progress::from_now(txn, None)),
        rollout: trial::of_new(txn, specification),
        ..Default::default()
    };
    job::create(txn, id, specification.clone(), Some(progress));
    if specification.is_system() {
        system::cover_fleet(txn, id);
    }

    // The time limit of a job covers its steps and workers.
    let parent = parent.and_then(|parent| txn.tables().jobs.job(parent));
    if parent.is_none_or(|parent| parent.options().schedule.is_some()) {
        time_limits::start(txn, id, specification);
    }

    for step in job::steps(specification) {
        let Ok(child) = child_id(id, &step.name) else { continue };
        let mut own = of_step(specification.borrowed(), step);
        let options = own.options.get_or_insert_default();
        options.after.extend(step.after.iter().map(|name| format!("{id}.{name}")));
        keep_apart(options, id, &child);
        create(txn, &child, &own, Some(id));
    }
}

/// What the tasks of a step run, and what they need.
pub(crate) fn of_step(job: SpecificationRef<'_>, step: &pb::Step) -> Specification {
    let mut own = derived(job, |options| {
        options.steps.clear();
        take_resources(options, &step.resources);
    });
    own.argv.clone_from(&step.argv);
    own.tasks = step.tasks;
    own.edit_tail(|tail| tail.steps.clear());

    let with_container = job.tail().and_then(|tail| tail.steps.iter().find(|it| it.name == step.name));
    if let Some(container) = with_container.and_then(|it| it.container.clone()) {
        let v2::Container { image, entrypoint, pull, shared_memory_bytes, .. } = container;
        let ports = job.extension().container.as_ref().map(|it| it.ports.clone()).unwrap_or_default();
        let container = Some(pb::Container { image, entrypoint, pull, ports });
        own.set_extension(&pb::JobExtension { container, ..job.extension().clone() });

        let of_tail = message!(v2::Container { shared_memory_bytes: shared_memory_bytes });
        own.edit_tail(|tail| tail.container = (shared_memory_bytes != 0).then_some(of_tail));
    }
    own
}

/// Pauses or resumes a job with its steps and workers. The runs of a schedule go on.
pub(crate) fn pause(txn: &mut Txn<'_>, id: &JobId, paused: bool) {
    let tables = txn.tables();
    let Some(job) = tables.jobs.job(id) else { return };

    // Only a schedule has a cursor.
    let cursor = job.progress().cursor.map(|old| progress::from_now(txn, Some(old)));
    let deadline_ms = txn.time.plus_ms(job.options().update.unwrap_or_default().deadline_ms).0;
    let children: Vec<_> = tables.relations.open_children(id).filter(|_| cursor.is_none()).cloned().collect();
    let tasks: Vec<_> = tables.jobs.tasks(id, 0).filter(|_| paused).map(|(key, _)| key.clone()).collect();

    edit(txn, id, Some(if paused { "paused" } else { "resumed" }.to_owned()), |progress| {
        progress.paused = paused;
        progress.cursor = cursor;
        if let Some(rollout) = &mut progress.rollout {
            rollout.deadline_ms = deadline_ms;
            rollout.failure = String::new();
            rollout.proven = 0;
        }
    });

    tasks.iter().for_each(|key| task::stop(txn, key, StopCause::Paused));
    children.iter().for_each(|child| pause(txn, child, paused));
}

/// A page of a job's children, and whether there are more.
pub(crate) fn children(
    tables: &Tables,
    id: &JobId,
    after: &str,
) -> Result<(Vec<pb::ChildJob>, bool), pb::Refusal> {
    let mut page = Page::new(PAGE_ITEMS as u32)?;
    let mut all = Vec::new();

    for child in linked(&tables.relations.children, id, JobId::parse(&format!("{id}.{after}"))) {
        let Some(job) = tables.jobs.job(child) else { continue };
        let child = pb::ChildJob {
            name: job.id.rsplit('.').next().unwrap_or_default().to_owned(),
            state: job.state,
            counts: Some(tables.jobs.counts(child)),
            message: job.message.clone(),
            detail: job.progress().detail.clone(),
        };

        if !page.takes(&child) {
            return Ok((all, true));
        }
        all.push(child);
    }
    Ok((all, false))
}

/// The id `parent.name` of a child; refused if that is no valid id.
pub(crate) fn child_id(parent: &JobId, name: &str) -> Result<JobId, pb::Refusal> {
    let id = format!("{parent}.{name}");
    JobId::parse(&id).ok_or_else(|| {
        invalid(format!("name is {name:?}: the id {id} may have {} characters", JobId::LENGTH_MAX))
    })
}

/// Derives a child's specification from its parent's. An ended child is kept for as long as its parent wants it.
pub(crate) fn derived(
    parent: SpecificationRef<'_>,
    change: impl FnOnce(&mut pb::JobOptions),
) -> Specification {
    let mut child = parent.owned();
    child.keep_ms = JOB_KEEP_MS.0;
    change(child.options.get_or_insert_default());
    child
}

/// A child's resources replace those of the same names that it has inherited.
pub(crate) fn take_resources(options: &mut pb::JobOptions, own: &[pb::Amount]) {
    let resources = &mut options.placement.get_or_insert_default().resources;
    resources.retain(|inherited| own.iter().all(|it| it.name != inherited.name));
    resources.extend_from_slice(own);
    resources.sort_by(|one, other| one.name.cmp(&other.name));
}

/// Replaces the parent by the child in `apart`: a job that keeps its own tasks apart means the tasks of each child.
pub(crate) fn keep_apart(options: &mut pb::JobOptions, parent: &JobId, child: &JobId) {
    let named = options.placement.iter_mut().flat_map(|rules| &mut rules.apart);
    named.filter(|other| *other == parent.as_str()).for_each(|other| *other = child.to_string());
}
