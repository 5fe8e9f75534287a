//! Gives services the room that they need before other work can take it.
//!
//! A task that has lost its room is placed ahead of all queues. Where that is not enough, its service gets a *claim*: room on an executor
//! that is free, and that grows as tasks there end. Claims are not opened and closed case by case. Each entry works out from the tasks
//! what a service [`Wants`], and makes its claims match that.

use super::{
    compat,
    fleet::moving,
    placement::{
        self, projects, room,
        search::{self, Obstacle, Search},
    },
    states::{is_applied_service, own_executor, reserved, system_task},
    tables::{Tables, Txn, demand::Demand, hosts::Host},
};
use crate::{
    level::searched_placements,
    limits::{CLAIMED_EXECUTORS, SEARCHED_PLACEMENTS},
    offer::SLOTS,
    state::RecordId,
    types::{ExecutorId, JobId, TaskKey},
};
use core::cmp::Reverse;
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// For how many tasks a service wants room on each executor.
type Wants = BTreeMap<ExecutorId, Want>;

#[derive(Clone, Copy, Default)]
struct Want {
    tasks: u64,
    /// The room is that of tasks which a change has stopped. It must do for either version, and so must the quota.
    is_way_back: bool,
}

/// What holds for all services in one entry.
struct Survey {
    /// The executors on which room may be free.
    open: BTreeSet<ExecutorId>,
    /// The services of which a task has just left its room, on an executor that is still there.
    vacating: BTreeSet<JobId>,
    /// For each service, the task that a drain moves next.
    moves: BTreeMap<JobId, TaskKey>,
    /// Room on executors that have started again, for the tasks that their last registrations hold until their leases end.
    inherited: BTreeMap<JobId, Wants>,
}

/// Places the missing tasks of services, and claims room for the others. Returns false if some are left to the next entry.
pub(crate) fn serve(txn: &mut Txn<'_>) -> bool {
    let mut budget = searched_placements(txn.level());

    // What one service gives up, an earlier one may need.
    for _ in 0..2 {
        let Some(survey) = Survey::take(txn) else { break };

        for id in survey.services(txn.tables()) {
            let is_done = place_missing(txn, &id, &survey, &mut budget);
            match_claims(txn, &id, &wants(txn, &id, &survey));
            if !is_done {
                return false;
            }
        }
        if txn.freed().next().is_none() {
            break;
        }
    }
    true
}

/// Ends all claims, because the feature level is lowered to one without them.
pub(crate) fn release_all(txn: &mut Txn<'_>) {
    for (job, executor) in Vec::from_iter(txn.tables().service_claims.all.keys().cloned()) {
        room::release(txn, &job, executor);
    }
}

impl Survey {
    /// `None`: no service lacks anything.
    fn take(txn: &Txn<'_>) -> Option<Self> {
        let tables = txn.tables();
        let moves = moving::next(tables, &txn.view());
        let inherited = inherited(tables);
        let claims = &tables.service_claims;
        if claims.all.is_empty() && claims.pending.is_empty() && moves.is_empty() && inherited.is_empty() {
            return None;
        }

        let mut open = BTreeSet::from_iter(txn.freed());
        open.extend(tables.scheduler.hosts.with_free(SLOTS, 1).take(CLAIMED_EXECUTORS));

        let mut vacating = BTreeSet::new();
        for key in txn.touched() {
            if let RecordId::Executor(id) = key {
                open.insert(*id);
            } else if let RecordId::Task(key) = key
                && let Some(task) = tables.jobs.task(key).filter(|task| task.executor == 0)
                && tables.fleet.get(ExecutorId(task.last_executor)).is_some()
            {
                open.insert(ExecutorId(task.last_executor));
                vacating.insert(key.job.clone());
            }
        }
        Some(Self { open, vacating, moves, inherited })
    }

    /// The services to look at, in their order. Each keeps its own room, even from one that is more urgent.
    fn services(&self, tables: &Tables) -> Vec<JobId> {
        let claims = &tables.service_claims;
        let mut all = BTreeSet::from_iter(claims.all.keys().map(|(job, _)| job));
        all.extend(claims.pending.keys().chain(self.moves.keys()).chain(self.inherited.keys()));

        let mut all = Vec::from_iter(all.into_iter().cloned());
        all.sort_by_cached_key(|id| {
            let has_had_it = self.vacating.contains(id) || self.inherited.contains_key(id);
            let priority = tables.jobs.demand(id).map(|demand| projects::priority(tables, demand));
            Reverse((has_had_it, tables.jobs.is_system(id), claims.pending.contains_key(id), priority))
        });
        all
    }

    /// The executors on which a service may get more room than it has.
    fn candidates(&self, tables: &Tables, id: &JobId) -> Vec<ExecutorId> {
        let new =
            self.open.iter().copied().filter(|executor| tables.service_claims.get(id, *executor).is_none());
        tables.service_claims.of(id).chain(new).collect()
    }

    /// The missing tasks of a service. A system job may lack thousands, so those are left out whose executors are full.
    fn missing<'a>(&self, tables: &'a Tables, id: &'a JobId) -> Box<dyn Iterator<Item = TaskKey> + 'a> {
        if !tables.jobs.is_system(id) {
            return Box::new(tables.missing(id));
        }

        let tasks = self.candidates(tables, id).into_iter().filter_map(|executor| system_task(id, executor));
        Box::new(tasks.filter(|key| tables.is_missing(key)))
    }
}

fn inherited(tables: &Tables) -> BTreeMap<JobId, Wants> {
    let mut all = BTreeMap::<_, Wants>::new();

    for (_, former) in &tables.fleet.asides {
        let Some(successor) = tables.fleet.successor(*former) else { continue };

        for TaskKey { job, .. } in tables.jobs.slots.held(*former) {
            let is_back = tables.jobs.is_system(job) && tables.jobs.slots.held_of(successor, job) > 0;
            if tables.jobs.job(job).is_some_and(|job| is_applied_service(job)) && !is_back {
                all.entry(job.clone()).or_default().entry(successor).or_default().tasks += 1;
            }
        }
    }
    all
}

/// Whether a pending task may start now. One in a backoff has room of its own, and is placed by that.
fn is_due(txn: &Txn<'_>, key: &TaskKey) -> bool {
    let tables = txn.tables();
    tables.jobs.task(key).is_some_and(|task| task.not_before_ms <= txn.time.0)
        && tables.jobs.reservations.get(key).is_none_or(pb::Reservation::is_claim)
}

/// Returns false if the budget has not lasted.
fn place_missing(txn: &mut Txn<'_>, id: &JobId, survey: &Survey, budget: &mut usize) -> bool {
    let tables = txn.tables();
    let may_start =
        tables.scheduler.queue.is_admitted(id) && tables.scheduler.cursor.not_before_ms <= txn.time.0;
    let Some(demand) = tables.jobs.demand(id).filter(|_| may_start).cloned() else { return true };

    let known = &mut placement::Shortlists::default();
    let due = survey.missing(tables, id).filter(|key| is_due(txn, key));
    for key in Vec::from_iter(due.take(SEARCHED_PLACEMENTS + 1)) {
        if *budget == 0 {
            return false;
        }

        let left = txn.tables().jobs.task(&key).map(|task| ExecutorId(task.last_executor));
        if placement::place(txn, &key, &demand, known) {
            // Placement does not see which room a task has left that is held again.
            left.into_iter().for_each(|executor| txn.mark_freed(executor));
            *budget -= 1;
        } else if !demand.is_system
            && demand.mixed.is_none()
            && txn.tables().own_port(&key).is_none()
            && !placement::has_own_ties(txn.tables(), &key, &demand)
        {
            // The others are alike.
            break;
        }
    }
    true
}

fn wants(txn: &Txn<'_>, id: &JobId, survey: &Survey) -> Wants {
    let tables = txn.tables();
    let demand = tables.jobs.demand(id).filter(|_| tables.scheduler.queue.is_admitted(id));
    let Some((demand, job)) = demand.zip(tables.jobs.job(id)) else { return Wants::new() };

    let mut wants = survey.inherited.get(id).cloned().unwrap_or_default();
    if compat::fallback(job.progress()).is_some() {
        let roomless = survey.missing(tables, id).filter(|key| tables.jobs.reservations.get(key).is_none());
        for task in roomless.filter_map(|key| tables.jobs.task(&key)) {
            let want = wants.entry(ExecutorId(task.last_executor)).or_default();
            *want = Want { tasks: want.tasks + 1, is_way_back: true };
        }
    }

    // A task that keeps failing in its room looks for other room, and so does one that is to be moved.
    let is_within_quota = [demand]
        .into_iter()
        .chain(tables.jobs.held_demand(demand))
        .any(|it| projects::exceeded(tables, it).is_none());
    let seekers = survey.missing(tables, id).filter(|key| match tables.jobs.reservations.get(key) {
        Some(own) => own.is_backoff() && placement::excluded(tables, key).contains(&ExecutorId(own.executor)),
        None => is_within_quota,
    });
    let most = if demand.is_system || !demand.volumes().is_empty() { CLAIMED_EXECUTORS } else { 1 };

    for key in seekers.chain(survey.moves.get(id).cloned()).take(most) {
        let demand = tables.jobs.next_demand(&key).unwrap_or(demand);
        for host in prospects(tables, demand, &key, survey) {
            // Where tasks can start, one claim after the other is redeemed.
            let tasks = if search::mismatch(demand, host).is_none() { 1 } else { tables.missing(id).count() };
            let want = wants.entry(host.id()).or_default();
            want.tasks = want.tasks.max(tasks as u64);
        }
    }
    wants
}

/// An executor that has room for a task now, or else those that will have when their batch tasks end.
fn prospects<'a>(tables: &'a Tables, demand: &Demand, key: &TaskKey, survey: &Survey) -> Vec<&'a Host> {
    let hosts = &tables.scheduler.hosts;
    let has_room = tables.jobs.reservations.get(key).is_some();
    let excluded = if has_room { placement::excluded(tables, key) } else { Vec::new() };
    let search = Search { excluded: &excluded, ..Search::new(tables, demand, key) };
    if let Some(executor) = search.claimed().or_else(|| Some(search.choose()?.0)) {
        return Vec::from_iter(hosts.get(executor));
    }

    let only = if demand.is_system { Some(own_executor(key)) } else { tables.home(demand, key) };
    let candidates = only.map_or_else(|| survey.candidates(tables, &key.job), |only| vec![only]);
    let prospects = candidates.into_iter().filter_map(|id| hosts.get(id)).filter(|host| {
        // An executor says only in its first heartbeat which options it knows.
        let may_suit = search::mismatch(demand, host).is_none_or(|obstacle| {
            matches!(obstacle, Obstacle::TooOld)
                && demand.tail.is_some()
                && tables.executor_level(host.id()).is_none()
        });
        may_suit && search.may_join(host) && room::eventual(tables, &key.job, demand, host) > 0
    });
    prospects.take(CLAIMED_EXECUTORS).collect()
}

fn match_claims(txn: &mut Txn<'_>, id: &JobId, wants: &Wants) {
    for executor in BTreeSet::from_iter(txn.tables().service_claims.of(id).chain(wants.keys().copied())) {
        let room = wants.get(&executor).and_then(|want| grown(txn.tables(), id, executor, *want));
        if room.as_ref() == txn.tables().service_claims.get(id, executor) {
            continue;
        }

        room::release(txn, id, executor);
        if room.is_some() {
            let mut claim = v2::ServiceClaim::default();
            claim.room = room;
            txn.put(&(id.clone(), executor), claim);
        }
    }
}

/// As much of what is wanted on an executor as the service has there, or is free. `None`: that is nothing.
fn grown(tables: &Tables, id: &JobId, executor: ExecutorId, want: Want) -> Option<pb::Reservation> {
    let demand = tables.jobs.demand(id)?;
    let host = tables.scheduler.hosts.get(executor).filter(|host| !demand.is_shut_out(&host.record))?;
    let old = tables.service_claims.get(id, executor);

    let fallback = compat::fallback(tables.jobs.job(id)?.progress()).filter(|_| want.is_way_back);
    let earlier = fallback.and_then(|version| tables.jobs.demands.get(&(id.clone(), version)));
    let project = earlier.map(|it| it.rules.project.clone()).unwrap_or_default();

    // A version that can never start here must not keep more than the last one has had.
    let kept = earlier.or(tables.jobs.held_demand(demand));
    let may_fit = kept.is_none() || room::eventual(tables, id, demand, host) > 0;
    let versions = Vec::from_iter(kept.into_iter().chain(may_fit.then_some(demand)));

    let share = |name: &str| {
        let each = versions.iter().map(|it| it.amount(name)).max().unwrap_or(0);
        let own = old.map_or(0, |old| reserved(old, name));
        let charged = if old.is_some_and(|old| old.project == project) { own } else { 0 };
        let quota = earlier.map_or(u64::MAX, |it| projects::unused_quota(tables, it, name));
        each.saturating_mul(want.tasks).min(own + host.free(name)).min(quota.saturating_add(charged))
    };

    let names = BTreeSet::from_iter(versions.iter().flat_map(|it| &it.rules.resources).map(|it| &it.name));
    let resources =
        names.into_iter().map(|name| pb::Amount { name: name.clone(), amount: share(name) }).collect();
    let slots = share(SLOTS) as u32;

    // Without a free slot, no other task can take the rest.
    (slots > 0).then(|| pb::Reservation {
        job: id.to_string(),
        executor: executor.0,
        slots,
        resources,
        project,
        ..Default::default()
    })
}
