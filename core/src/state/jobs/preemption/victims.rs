//! Whom a task may preempt, and whom it has to on one executor.

use super::claims;
use crate::{
    state::jobs::{
        facts::StopCause,
        placement::{projects, search},
        states::{is_active, reserved},
        tables::{Tables, demand::Demand, hosts::Host},
    },
    types::{JobId, TaskKey},
};
use core::cmp::Reverse;
use quorate_proto::v1 as pb;

/// A task that may be preempted. The fields are in the order in which they protect it: the least goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Victim {
    /// Otherwise it stands for the claim of its service, whose end costs nothing.
    pub(super) is_task: bool,
    pub(super) priority: (i32, i32),
    /// Otherwise it only keeps its room through a backoff.
    pub(super) is_held: bool,
    is_system: bool,
    is_service: bool,
    /// The newest attempt loses the least work.
    epoch: Reverse<u64>,
    pub(super) key: TaskKey,
}

impl Victim {
    fn claim_of(job: &JobId) -> Self {
        let key = TaskKey { job: job.clone(), number: 0 };
        Self {
            is_task: false,
            priority: (i32::MIN, i32::MIN),
            is_held: false,
            is_system: false,
            is_service: true,
            epoch: Reverse(0),
            key,
        }
    }
}

/// Whether a demand may take the room that a service has claimed. That may be what its own missing tasks have collected so far.
fn yields(tables: &Tables, demand: &Demand, service: &JobId, other: &Demand) -> bool {
    let is_own = tables.scheduler.queue.head(demand).is_some_and(|(.., first)| first.job == *service);
    is_own || outranks(tables, demand, other)
}

/// Whether tasks of one demand may preempt those of another. A job's own priority counts only within its project, because
/// every team chooses that for itself.
fn outranks(tables: &Tables, demand: &Demand, other: &Demand) -> bool {
    let (own_project, own_job) = projects::priority(tables, demand);
    let (other_project, other_job) = projects::priority(tables, other);

    tables.preemption.is_preemptible(&other.rules.project)
        && if demand.rules.project == other.rules.project {
            own_job > other_job
        } else {
            own_project > other_project
        }
}

/// Whether there is a job whose tasks may be preempted for a demand.
pub(crate) fn outranks_any(tables: &Tables, demand: &Demand) -> bool {
    let lowest =
        tables.preemption.policies.keys().filter_map(|project| tables.preemption.jobs_of(project).next());
    lowest.filter_map(|job| tables.jobs.demand(job)).any(|other| outranks(tables, demand, other))
}

/// The jobs whose tasks may be preempted for a demand, the lowest priority first.
pub(super) fn outranked_jobs<'a>(tables: &'a Tables, demand: &'a Demand) -> impl Iterator<Item = &'a JobId> {
    let mut projects =
        Vec::from_iter(tables.preemption.policies.keys().filter_map(|it| tables.scheduler.projects.get(it)));
    projects.sort_by_key(|project| project.priority);

    let is_outranked =
        |job: &&JobId| tables.jobs.demand(job).is_some_and(|other| outranks(tables, demand, other));
    projects
        .into_iter()
        .flat_map(move |project| tables.preemption.jobs_of(&project.name).take_while(is_outranked))
}

/// Whether only the room that other tasks take keeps a demand from an executor.
pub(super) fn is_only_full(tables: &Tables, demand: &Demand, host: &Host) -> bool {
    matches!(search::obstacle(tables, demand, host), Some(search::Obstacle::Lacks(..)))
        && demand.amounts().all(|(name, amount)| amount <= host.total(name))
        && search::unwanted_neighbour(tables, demand, host).is_none()
}

/// The tasks to preempt on an executor so that one more task fits, none of which could be spared. Empty if the tasks that are
/// stopping already will free enough; `None` if no choice does.
pub(super) fn choose(tables: &Tables, demand: &Demand, host: &Host) -> Option<Vec<Victim>> {
    let jobs = &tables.jobs;
    let amounts = |of: &dyn Fn(&str) -> u64| Vec::from_iter(demand.amounts().map(|(name, _)| of(name)));
    let claims = || jobs.reservations.on(host.id()).filter(|(_, it)| it.is_claim()).map(|(key, _)| key);
    let needed = amounts(&|name| demand.amount(name) + claims::outstanding(tables, claims(), name));

    let mut room = amounts(&|name| host.free(name));
    let mut candidates = Vec::new();
    let backoffs = jobs.reservations.on(host.id()).filter(|(_, it)| it.is_backoff()).map(|(key, _)| key);
    for key in jobs.slots.held(host.id()).chain(backoffs) {
        let Some((task, taken)) = jobs.task(key).and_then(|it| Some((it, jobs.demand_of(key, it)?))) else {
            continue;
        };
        let victim = victim(tables, demand, key, task);
        if victim.is_none() && task.facts.stop != Some(StopCause::Preempted) {
            continue;
        }

        let frees = amounts(&|name| taken.amount(name));
        room.iter_mut().zip(&frees).for_each(|(room, freed)| *room += freed);
        candidates.extend(victim.filter(|_| !task.is_stopping()).map(|victim| (victim, frees)));
    }

    for (job, claim) in tables.service_claims.on(host.id()) {
        if jobs.demand(job).is_some_and(|other| yields(tables, demand, job, other)) {
            let frees = amounts(&|name| reserved(claim, name));
            room.iter_mut().zip(&frees).for_each(|(room, freed)| *room += freed);
            candidates.push((Victim::claim_of(job), frees));
        }
    }

    let mut surplus = difference(&room, &needed)?;
    let mut victims = Vec::new();
    candidates.sort_unstable();
    for (victim, frees) in candidates.into_iter().rev() {
        match difference(&surplus, &frees) {
            Some(left) => surplus = left,
            None => victims.push(victim),
        }
    }
    Some(victims)
}

/// Subtracts amounts of resources from others; `None` if one of those is too small.
fn difference(from: &[u64], amounts: &[u64]) -> Option<Vec<u64>> {
    from.iter().zip(amounts).map(|(from, amount)| from.checked_sub(*amount)).collect()
}

/// A task as a victim, if a demand may preempt it. An attempt from before its job joined its project is safe.
fn victim(tables: &Tables, demand: &Demand, key: &TaskKey, task: &pb::Task) -> Option<Victim> {
    let other = tables.jobs.demand(&key.job).filter(|other| outranks(tables, demand, other))?;
    let job = tables.jobs.job(&key.job).filter(|job| is_active(job))?;

    (tables.jobs.demand_of(key, task)?.rules.project == other.rules.project).then(|| Victim {
        is_task: true,
        priority: projects::priority(tables, other),
        is_held: task.executor != 0,
        is_system: other.is_system,
        is_service: job.specification().r#type() == pb::JobType::Service,
        epoch: Reverse(task.epoch),
        key: key.clone(),
    })
}
