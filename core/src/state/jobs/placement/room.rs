//! Room that is not free for all: what a service has claimed, and what will come free when batch tasks end.

use super::{
    projects,
    search::{self, Search},
};
use crate::{
    limits::EXPLAINED_EXECUTORS,
    offer::SLOTS,
    state::jobs::{
        states::{is_job_master, reserved},
        tables::{Tables, Txn, demand::Demand, hosts::Host},
    },
    types::{ExecutorId, JobId, TaskKey},
};
use quorate_proto::{v1 as pb, v2};

/// How many tasks of a job an executor could take if all work there had ended that ends by itself. That of a JobMaster does not: it
/// may wait for a worker that waits for room.
pub(crate) fn eventual(tables: &Tables, job: &JobId, demand: &Demand, host: &Host) -> u64 {
    let jobs = &tables.jobs;
    let lasting = jobs.slots.held(host.id()).filter(|key| {
        jobs.job(&key.job)
            .is_some_and(|job| job.specification().r#type() == pb::JobType::Service || is_job_master(job))
    });
    let lasting = Vec::from_iter(lasting.filter_map(|key| Some((key, jobs.task(key)?))));

    let mut kept =
        Vec::from_iter(jobs.reservations.on(host.id()).map(|(_, it)| it).filter(|it| it.is_backoff()));
    kept.extend(tables.service_claims.on(host.id()).filter(|(other, _)| *other != job).map(|(_, it)| it));

    let counts = demand.amounts().filter_map(|(name, amount)| {
        let held = lasting.iter().map(|(key, task)| match jobs.demand_of(key, task) {
            Some(taken) => taken.amount(name),
            None if name == SLOTS => jobs.need(&key.job).slots.into(),
            None => 0,
        });
        let taken = held.chain(kept.iter().map(|room| reserved(room, name))).fold(0, u64::saturating_add);
        host.total(name).saturating_sub(taken).checked_div(amount)
    });
    counts.min().unwrap_or(0)
}

/// The executors that take tasks of a demand whenever they have room.
pub(crate) fn suitable<'a>(tables: &'a Tables, demand: &'a Demand) -> impl Iterator<Item = &'a Host> {
    let hosts = tables.scheduler.hosts.iter().take(EXPLAINED_EXECUTORS);
    hosts.filter(|host| search::mismatch(demand, host).is_none() && !demand.is_shut_out(&host.record))
}

/// Whether this is a JobMaster that would take the last room in which the workers of those that run could start.
pub(crate) fn would_starve_workers(tables: &Tables, key: &TaskKey, demand: &Demand) -> bool {
    let is_master = |key: &TaskKey| tables.jobs.job(&key.job).is_some_and(|job| is_job_master(job));
    if !is_master(key) || demand.pinned.is_some() {
        return false;
    }

    let mut places = 0;
    let mut has_others = false;
    for host in suitable(tables, demand) {
        places += eventual(tables, &key.job, demand, host);
        if places > 1 {
            return false;
        }
        has_others |= tables.jobs.slots.held(host.id()).any(is_master);
    }
    has_others
}

impl Search<'_> {
    /// Whether only a lack of room, or a [`mismatch`](search::mismatch), can keep the task from an executor.
    pub(crate) fn may_join(&self, host: &Host) -> bool {
        self.tables.only_executor(self.demand, self.task).is_none_or(|only| only == host.id())
            && self.own_obstacle(host).is_none()
            && !self.excluded.contains(&host.id())
            && !self.demand.is_shut_out(&host.record)
            && search::unwanted_neighbour(self.tables, self.demand, host).is_none()
            && self.lack_of_ports(host).is_none()
    }

    /// An executor on which the task fits if its service's claim there counts as free.
    pub(crate) fn claimed(&self) -> Option<ExecutorId> {
        let Self { tables, demand, task, .. } = *self;

        tables.service_claims.of(&task.job).find(|executor| {
            let found =
                tables.scheduler.hosts.get(*executor).zip(tables.service_claims.get(&task.job, *executor));
            found.is_some_and(|(host, claim)| {
                demand.amounts().all(|(name, amount)| reserved(claim, name) + host.free(name) >= amount)
                    && search::mismatch(demand, host).is_none()
                    && self.may_join(host)
            })
        })
    }
}

/// Frees the claims of a service that one of its tasks needs in order to be placed now: for their room, or for their quota.
pub(super) fn redeem(txn: &mut Txn<'_>, key: &TaskKey, demand: &Demand, excluded: &[ExecutorId]) {
    let tables = txn.tables();
    if tables.service_claims.all.is_empty() || !tables.is_missing(key) {
        return;
    }

    let claims = tables.service_claims.of(&key.job).filter_map(|it| tables.service_claims.get(&key.job, it));
    let charged =
        Vec::from_iter(claims.filter(|it| !it.project.is_empty() && it.project == demand.rules.project));
    let is_within_quota = demand.amounts().all(|(name, amount)| {
        let own = charged.iter().map(|claim| reserved(claim, name)).sum();
        projects::unused_quota(tables, demand, name).saturating_add(own) >= amount
    });

    let search = Search { excluded, ..Search::new(tables, demand, key) };
    let claimed = search.claimed();
    if is_within_quota && (claimed.is_some() || (!charged.is_empty() && search.choose().is_some())) {
        for executor in Vec::from_iter(charged.iter().map(|it| ExecutorId(it.executor)).chain(claimed)) {
            release(txn, &key.job, executor);
        }
    }
}

/// Ends a service's claim on an executor, if it has one.
pub(crate) fn release(txn: &mut Txn<'_>, job: &JobId, executor: ExecutorId) {
    if txn.tables().service_claims.get(job, executor).is_some() {
        txn.delete::<v2::ServiceClaim>(&(job.clone(), executor));
        txn.mark_freed(executor);
    }
}

/// Ends all claims on an executor that is gone.
pub(crate) fn release_on(txn: &mut Txn<'_>, executor: ExecutorId) {
    for job in Vec::from_iter(txn.tables().service_claims.on(executor).map(|(job, _)| job.clone())) {
        release(txn, &job, executor);
    }
}
