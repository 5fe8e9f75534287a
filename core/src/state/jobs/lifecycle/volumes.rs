//! A volume is recorded when its task is placed, and stays until a user deletes it. Neither the end of its job nor the
//! loss of its executor deletes it.

use crate::{
    command::is_volume_name,
    limits::{VOLUME_WAIT_AFTER_STALL_MS, VOLUMES},
    mark::{self, CodePath},
    refuse::{exhausted, not_found, precondition},
    state::jobs::{
        facts::Specification,
        lifecycle::progress::edit,
        states::{
            may_run, shortened,
            volume::{self as machine, Effect, Event},
        },
        tables::{
            Tables, Txn,
            reservations::keys_of,
            volumes::{VolumeId, volume_id, volume_owner},
        },
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, VolumeState},
};

/// Refuses a job whose volumes would exceed the cluster's limit.
pub(crate) fn has_room(tables: &Tables, id: &JobId, wanted: &Specification) -> Result<(), pb::Refusal> {
    let names = wanted.borrowed().tail().map_or(0, |tail| tail.volumes.len());
    if names == 0 {
        return Ok(());
    }

    let tasks = if wanted.is_system() { tables.fleet.len() } else { wanted.tasks as usize };
    let first = (keys_of(id).start().clone(), 0, String::new());
    let own = tables.volumes.all.range(first..).take_while(|((task, ..), _)| task.job == *id).count();
    let (kept, more) = (tables.volumes.all.len(), (tasks * names).saturating_sub(own));
    if more > 0 && kept + more > VOLUMES {
        return Err(exhausted(format!(
            "volumes needs {more} more volumes: {kept} exist, and {VOLUMES} is the limit; delete unused volumes"
        )));
    }
    Ok(())
}

/// Passes an event to the state machine of a volume, and carries out its decision.
fn handle(txn: &mut Txn<'_>, id: &VolumeId, event: Event) {
    let Some(mut volume) = txn.tables().volumes.all.get(id).map(|it| it.as_ref().clone()) else { return };

    // A rollout may have spared a task because of this volume.
    if matches!(event, Event::DeletionRequested | Event::Forgotten) {
        reconcile_job(txn, &id.0.job);
    }

    match machine::apply(&mut volume, event) {
        Effect::Ignore => return,
        Effect::Delete => return txn.delete::<v2::Volume>(id),
        Effect::Update => {}
        Effect::OrderDeletion => {
            volume.deletion = txn.index.0;
            volume.failure.clear();
        }
    }
    volume.awaited_since_ms = 0;
    txn.edit(id, |stored: &mut v2::Volume| *stored = volume);
}

fn reconcile_job(txn: &mut Txn<'_>, id: &JobId) {
    if txn.tables().jobs.demand(id).is_some() {
        txn.mark_dirty(id.clone());
    }
}

/// Resumes the rollouts that have spared tasks whose volumes are in this data directory, because its drain has ended.
pub(crate) fn drain_ended(txn: &mut Txn<'_>, directory: u64) {
    for job in Vec::from_iter(txn.tables().volumes.in_directory(directory).map(|(id, _)| id.0.job.clone())) {
        reconcile_job(txn, &job);
    }
}

/// Records the volumes of a task that has just been given to an executor, and abandons those on other machines.
pub(crate) fn attach(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    let Some(task) = tables.jobs.task(key) else { return };
    let Some(demand) = tables.jobs.demand_of(key, task).filter(|it| !it.volumes().is_empty()) else {
        // A version without volumes ends the wait for those of an earlier version.
        return end_wait(txn, key);
    };
    let Some(executor) = tables.fleet.get(ExecutorId(task.executor)).cloned() else { return };

    let owner = volume_owner(key, demand);
    let names = Vec::from_iter(demand.volumes().iter().map(|it| it.name.clone()));
    if !demand.is_system {
        abandon(txn, key, Some(executor.directory));
    }

    for name in names {
        let id = (owner.clone(), executor.directory, name);
        if !txn.tables().volumes.all.contains_key(&id) {
            txn.put(&id, new_volume(txn, &id, &executor.name));
        }
    }

    // Volumes that only earlier versions name stay with the task too.
    let there = txn.tables().volumes.of_task_in(&owner, executor.directory);
    for id in Vec::from_iter(there.filter_map(|volume| volume_id(volume.id.as_ref(), volume.directory))) {
        handle(txn, &id, Event::TaskPlaced);
    }
}

fn end_wait(txn: &mut Txn<'_>, key: &TaskKey) {
    if txn.tables().volumes.all.is_empty() {
        return;
    }
    for id in Vec::from_iter(txn.tables().volumes.attached(key).map(|(id, _)| id.clone())) {
        txn.edit(&id, |volume: &mut v2::Volume| volume.awaited_since_ms = 0);
    }
}

fn new_volume(txn: &Txn<'_>, (task, directory, name): &VolumeId, executor_name: &str) -> v2::Volume {
    let id = message!(v2::VolumeName { job: task.job.to_string(), task: task.number, name: name.clone() });
    let mut volume = message!(v2::Volume {
        id: Some(id),
        directory: *directory,
        executor_name: executor_name.to_owned(),
        created_wall_ms: txn.wall_ms,
    });
    machine::begin(&mut volume);
    volume
}

/// Unties a task from its volumes, except from those in the data directory `kept`. Their data stays.
fn abandon(txn: &mut Txn<'_>, key: &TaskKey, kept: Option<u64>) {
    let attached = txn.tables().volumes.attached(key).filter(|(_, volume)| Some(volume.directory) != kept);
    let attached = Vec::from_iter(attached.map(|(id, volume)| (id.clone(), volume.executor_name.clone())));
    let Some((_, executor)) = attached.first() else { return };

    mark::reach(CodePath::VolumeAbandoned);
    let event = format!("task {} has abandoned its volumes on executor {executor}", key.number);
    edit(txn, &key.job, Some(event), |_| {});
    for (id, _) in attached {
        handle(txn, &id, Event::TaskLeft);
    }
}

/// Notes that a task has come online, so that its volumes may have data from now on.
pub(crate) fn note_use(txn: &mut Txn<'_>, key: &TaskKey) {
    let tables = txn.tables();
    let Some(task) = tables.jobs.task(key).filter(|_| !tables.volumes.all.is_empty()) else { return };
    let Some((demand, executor)) =
        tables.jobs.demand_of(key, task).zip(tables.fleet.get(ExecutorId(task.executor)))
    else {
        return;
    };

    let ids =
        demand.volumes().iter().map(|it| (volume_owner(key, demand), executor.directory, it.name.clone()));
    for id in Vec::from_iter(ids) {
        txn.edit(&id, |volume: &mut v2::Volume| volume.has_data = true);
    }
}

/// What [`abandon_overdue`] has done.
#[derive(Default)]
pub(crate) struct Waits {
    pub(crate) has_abandoned: bool,
    /// When the next task stops waiting.
    pub(crate) next_ms: Option<u64>,
}

/// Abandons the volumes for which the tasks of a job have waited for as long as the job allows.
pub(crate) fn abandon_overdue(txn: &mut Txn<'_>, id: &JobId) -> Waits {
    let tables = txn.tables();
    let mut waits = Waits::default();
    if tables.jobs.demand(id).is_none_or(|demand| demand.volumes().is_empty() && demand.mixed.is_none()) {
        return waits;
    }

    let may_run = tables.jobs.job(id).is_some_and(|job| may_run(job));
    let pending = tables.jobs.tasks(id, 0).filter(|(_, task)| task.state() == pb::TaskState::Pending);
    let pending = Vec::from_iter(pending.map(|(key, task)| (key.clone(), task.start().time())));

    for (key, due) in pending {
        let limit_ms = txn.tables().jobs.next_demand(&key).map_or(0, |it| it.abandons_volumes_after_ms());
        let counts = limit_ms != 0 && may_run;
        let attached = Vec::from_iter(txn.tables().volumes.attached(&key).map(|(id, _)| id.clone()));
        let Some(first) = attached.first().and_then(|id| txn.tables().volumes.all.get(id)) else { continue };

        // A backoff is no wait for the volume, and neither is a wait of an earlier job with the same id.
        let earliest = due.filter(|_| counts).map(|due| due.0.max(1));
        let mut since_ms = earliest.map_or(0, |earliest| match first.awaited_since_ms {
            0 => earliest.max(txn.time.0),
            // A new version may have ended the backoff after which the wait was to begin.
            since_ms => since_ms.min(txn.time.0).max(earliest),
        });
        let mut end_ms = since_ms.saturating_add(limit_ms);

        // A late timer shows that the masters have stalled, so the executor may have been trying to register.
        let (stall_ms, extension_ms) = VOLUME_WAIT_AFTER_STALL_MS;
        if since_ms != 0 && end_ms.saturating_add(stall_ms) < txn.time.0 {
            end_ms = txn.time.plus_ms(limit_ms.min(extension_ms)).0;
            since_ms = end_ms - limit_ms;
        }

        if since_ms != 0 && end_ms <= txn.time.0 {
            abandon(txn, &key, None);
            waits.has_abandoned = true;
        } else {
            attached.iter().for_each(|id| txn.edit(id, |it: &mut v2::Volume| it.awaited_since_ms = since_ms));
            waits.next_ms = waits.next_ms.into_iter().chain((since_ms != 0).then_some(end_ms)).min();
        }
    }
    waits
}

/// Notes the name of an executor in the volumes of its data directory, if it owns that. Otherwise it may be a copy.
pub(crate) fn name_executor(txn: &mut Txn<'_>, executor: ExecutorId) {
    let fleet = &txn.tables().fleet;
    let owner = fleet.get(executor).and_then(|it| fleet.owner(it.directory));
    let Some(owner) = owner.filter(|owner| owner.id == executor.0).cloned() else { return };

    for id in Vec::from_iter(txn.tables().volumes.in_directory(owner.directory).map(|(id, _)| id.clone())) {
        txn.edit(&id, |volume: &mut v2::Volume| volume.executor_name.clone_from(&owner.name));
    }
}

/// Records the volumes that a registering executor has and that the cluster does not know, for example after a restore.
pub(crate) fn discover(txn: &mut Txn<'_>, executor: ExecutorId, reported: &[v2::VolumeName]) {
    let Some(record) = txn.tables().fleet.get(executor).cloned() else { return };
    name_executor(txn, executor);

    for id in reported.iter().filter_map(|name| volume_id(Some(name), record.directory)) {
        let tables = txn.tables();
        if tables.volumes.all.contains_key(&id)
            || tables.volumes.all.len() >= VOLUMES
            || !is_volume_name(&id.2)
        {
            continue;
        }

        // An executor that is limited to some projects must not attract the tasks of others.
        let host = tables.scheduler.hosts.get(executor);
        let project = tables.jobs.demand(&id.0.job).map_or("", |demand| &demand.rules.project);
        let has_other_home = tables.volumes.attached(&id.0).any(|(_, it)| it.directory != record.directory);
        let is_attached = host.is_some_and(|host| host.serves(project))
            && (!has_other_home || tables.jobs.is_system(&id.0.job));

        let mut volume = new_volume(txn, &id, &record.name);
        volume.has_data = true;
        txn.put(&id, volume);
        if !is_attached {
            handle(txn, &id, Event::TaskLeft);
        } else {
            // Its task may begin to wait for it.
            reconcile_job(txn, &id.0.job);
        }
    }
}

/// Whether an attempt on a volume's machine may be using it.
pub(crate) fn is_in_use(tables: &Tables, (task, directory, _): &VolumeId) -> bool {
    tables.fleet.with_directory(*directory).any(|executor| {
        let id = ExecutorId(executor.id);
        let ending = tables.jobs.reservations.on(id).filter(|(_, it)| it.epoch != 0).map(|(key, _)| key);
        let mut leftovers = ending.chain(tables.holdovers.on(id).map(|(key, _)| key));

        // A system task has the number of its executor, and the volumes of task 0.
        let uses = |user: &TaskKey, may_be_system: bool| {
            let is_numbered_so = user.job == task.job && task.number == 0 && u64::from(user.number) == id.0;
            user == task || (may_be_system && is_numbered_so)
        };

        // The job of a leftover may be gone already, so its type is unknown.
        tables.jobs.slots.held(id).any(|user| uses(user, tables.jobs.is_system(&user.job)))
            || leftovers.any(|user| uses(user, true))
    })
}

/// Starts to delete a volume, or forgets it, as a user has asked.
pub(crate) fn delete(txn: &mut Txn<'_>, request: &v2::DeleteVolumeRequest) -> Result<(), pb::Refusal> {
    let tables = txn.tables();
    let name = request.id.clone().unwrap_or_default();
    let shown = format!("volume {}/{}/{}", name.job, name.task, name.name);
    let id = volume_id(Some(&name), request.directory).filter(|id| tables.volumes.all.contains_key(id));
    let id = id.ok_or_else(|| not_found(format!("{shown}: there is none in that data directory")))?;

    if is_in_use(tables, &id) {
        return Err(precondition(format!(
            "{shown} is in use: pause or cancel job {}, and wait until its task has stopped",
            name.job
        )));
    }
    if let Some(owner) = tables.fleet.owner(request.directory).filter(|_| request.forget) {
        return Err(precondition(format!(
            "{shown} is on executor {}, which is registered: delete the volume instead of forgetting it",
            owner.id
        )));
    }

    handle(txn, &id, if request.forget { Event::Forgotten } else { Event::DeletionRequested });
    Ok(())
}

/// Forgets the volumes that a backup lists as being deleted. Since then, the old cluster may have finished the deletion and
/// created a volume of the same name, whose data nobody has asked to delete. An executor reports those that it still has.
pub(crate) fn forget_deletions(txn: &mut Txn<'_>) {
    let deleting = txn.tables().volumes.all.iter().filter(|(_, it)| it.state() == VolumeState::Deleting);
    for id in Vec::from_iter(deleting.map(|(id, _)| id.clone())) {
        handle(txn, &id, Event::Forgotten);
    }
}

/// The volume that an executor's report about a deletion would change.
pub(crate) fn changed_by(tables: &Tables, directory: u64, report: &v2::VolumeDeletion) -> Option<VolumeId> {
    let id = volume_id(report.id.as_ref(), directory)?;
    let volume = tables.volumes.all.get(&id)?;

    let is_news = report.failure.is_empty() || volume.failure.is_empty();
    (volume.state() == VolumeState::Deleting && volume.deletion == report.order && is_news).then_some(id)
}

/// Applies an executor's report about a deletion. Returns whether the volume is gone.
pub(crate) fn deleted(txn: &mut Txn<'_>, directory: u64, report: v2::VolumeDeletion) -> bool {
    let Some(id) = changed_by(txn.tables(), directory, &report) else { return false };
    if !report.failure.is_empty() {
        let failure = shortened(report.failure, crate::limits::REPORT_TEXT_BYTES);
        txn.edit(&id, |volume: &mut v2::Volume| volume.failure = failure);
        return false;
    }

    mark::reach(CodePath::VolumeDeleted);
    handle(txn, &id, Event::DataDeleted);
    true
}
