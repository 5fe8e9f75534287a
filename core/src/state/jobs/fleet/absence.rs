//! Executors that are cut off, and have tasks that run on without a lease.
//!
//! This module works out which tasks survive, and for how long. `states/executor.rs` decides what
//! becomes of the executor.

use super::{attempts, carry_out, liveness};
use crate::{
    limits::JOB_TASKS,
    mark::{self, CodePath},
    state::jobs::{
        lifecycle::{holdovers, task},
        placement::{projects, search::mismatch},
        states::{
            executor::{Event, Expiry, Liveness, transition},
            is_active, is_emptied,
            task::Ending,
        },
        tables::{Tables, Txn},
    },
    types::{AttemptId, ClusterTime, ExecutorId, JobId, TaskKey},
};
use quorate_proto::{
    v1::{AttemptPhase, AttemptReport, JobState, TaskState},
    v2,
};
use std::collections::BTreeMap;

/// When a task is replaced whose executor is absent since this time. `None`: it does not run on.
pub(crate) fn replaced_at(tables: &Tables, key: &TaskKey, since: ClusterTime) -> Option<ClusterTime> {
    let task =
        tables.jobs.task(key).filter(|task| task.state() == TaskState::Online && !task.is_stopping())?;
    tables.jobs.job(&key.job).filter(|job| is_active(job))?;

    Some(since.plus_ms(tables.version_tail(&key.job, task.version)?.disconnect?.replace_after_ms))
}

impl Tables {
    /// Whether an executor has a task whose job has chosen to run on.
    pub(crate) fn may_outlive_lease(&self, id: ExecutorId) -> bool {
        let mut tails = self
            .jobs
            .slots
            .held(id)
            .filter_map(|key| self.version_tail(&key.job, self.jobs.task(key)?.version));
        tails.any(|tail| tail.disconnect.is_some()) || self.holdovers.any_wanted_on(id)
    }

    /// The first attempt that an executor which may run without a lease has been told to start or stop, and has not.
    pub(crate) fn unheard_order(&self, id: ExecutorId, reports: &[AttemptReport]) -> Option<AttemptId> {
        // An attempt that is stopping may hold the capacity that another one waits for.
        if reports.iter().any(|it| it.phase() == AttemptPhase::Stopping) {
            return None;
        }

        let reported = reports.iter().filter_map(|it| Some((it.attempt.as_ref()?, it.phase())));
        let phases =
            BTreeMap::from_iter(reported.map(|(it, phase)| ((it.job.as_str(), it.number, it.epoch), phase)));
        let order = self.jobs.slots.held(id).find_map(|key| {
            let task = self.jobs.task(key)?;
            let is_unheard = match phases.get(&(key.job.as_str(), key.number, task.epoch)) {
                None => true,
                Some(AttemptPhase::Ended) => false,
                Some(_) => task.is_stopping() || self.jobs.job(&key.job)?.state() == JobState::Canceling,
            };
            is_unheard.then(|| task::attempt(key, task))
        })?;

        // The masters may have given up the attempts that let the executor run without a lease.
        let is_given_up = |&(job, number, epoch): &(&str, u32, u64)| {
            let task = JobId::parse(job).and_then(|job| self.jobs.task(&TaskKey { job, number }));
            task.is_none_or(|task| (task.executor, task.epoch) != (id.0, epoch))
        };
        (self.may_outlive_lease(id) || phases.keys().any(is_given_up)).then_some(order)
    }
}

/// The lease of an executor has ended. Returns whether it stays.
pub(crate) fn outlives_lease(txn: &mut Txn<'_>, id: ExecutorId) -> bool {
    let tables = txn.tables();
    let since = tables.fleet.absences.get(&id).copied().unwrap_or(txn.time);
    let (mut surviving, mut lost): (Vec<_>, Vec<_>) =
        tables.jobs.slots.held(id).cloned().partition(|key| replaced_at(tables, key, since) > Some(txn.time));
    let has_restarted = tables.fleet.successor(id).is_some();
    let mut is_drained = tables.fleet.get(id).is_some_and(is_emptied);
    mark::reach_if(!surviving.is_empty() && has_restarted, CodePath::AbsenceEndedByRestart);
    mark::reach_if(!surviving.is_empty() && is_drained, CodePath::AbsenceEndedByDrain);

    // The tasks are replaced at once, but their attempts become holdovers.
    if tables.fleet.get(id).is_some_and(|executor| holdovers::drain_allows(txn, executor)) {
        lost.append(&mut surviving);
        is_drained = false;
    }
    let has_holdovers =
        tables.holdovers.any_wanted_on(id) || lost.iter().any(|key| holdovers::of_task(txn, key).is_some());
    let expiry = Expiry { surviving, lost, has_holdovers, since, has_restarted, is_drained };

    match transition(liveness(tables, id), Event::LeaseExpired(expiry)) {
        // The caller now ends the lease for all features, and `fleet::lease_expired` performs the failover.
        (Liveness::Gone, _) => false,
        (next, effect) => {
            carry_out(txn, id, next, effect);
            true
        }
    }
}

/// Frees the tasks of a job whose executors have been absent for long enough. Returns when the next is due.
pub(crate) fn replace_overdue(txn: &mut Txn<'_>, id: &JobId) -> Option<u64> {
    let tables = txn.tables();
    if tables.fleet.absences.is_empty() || tables.jobs.demand(id).is_none() {
        return None;
    }

    let absent = tables.jobs.tasks(id, 0).filter_map(|(key, task)| {
        let since = tables.fleet.absences.get(&ExecutorId(task.executor))?;
        Some((key.clone(), replaced_at(tables, key, *since)?))
    });
    let (due, later): (Vec<_>, Vec<_>) = absent.partition(|(_, at)| *at <= txn.time);

    mark::reach_if(!due.is_empty(), CodePath::AbsentTaskReplaced);
    due.iter().for_each(|(key, _)| give_up(txn, key));
    later.into_iter().map(|(_, at)| at.0).min()
}

/// Frees a task of an absent executor, and remembers its attempt if that may still run.
pub(super) fn give_up(txn: &mut Txn<'_>, key: &TaskKey) {
    let holdover = holdovers::of_task(txn, key);
    let executor = ExecutorId(txn.tables().jobs.task(key).map_or(0, |task| task.executor));
    attempts::executor_gone(txn, key, Ending::ExecutorLost);

    // A job that forbids a rerun has failed instead.
    let is_pending = txn.tables().jobs.task(key).is_some_and(|task| task.state() == TaskState::Pending);
    if let Some(holdover) = holdover.filter(|_| is_pending) {
        txn.put(&(key.clone(), executor), holdover);
    }
}

/// An absent executor is back. Each of its holdovers gets its task back, or runs until the replacement serves.
pub(super) fn resume_holdovers(txn: &mut Txn<'_>, id: ExecutorId) {
    let wanted = txn.tables().holdovers.on(id).filter(|(_, holdover)| holdover.until_ms != 0);
    for key in Vec::from_iter(wanted.map(|(key, _)| key.clone())) {
        if !resume_holdover(txn, &key, id) {
            mark::reach(CodePath::HoldoverServes);
            let policy = txn.tables().jobs.job(&key.job).and_then(|job| job.options().update);
            let until_ms = txn.time.plus_ms(policy.unwrap_or_default().deadline_ms).0.max(1);
            txn.edit(&(key, id), |holdover: &mut v2::Holdover| holdover.until_ms = until_ms);
        }
    }
}

/// Gives a holdover its task back, if the task still waits and the attempt could be placed there now.
fn resume_holdover(txn: &mut Txn<'_>, key: &TaskKey, id: ExecutorId) -> bool {
    let tables = txn.tables();
    let Some(holdover) = tables.holdovers.get(key, id).filter(|it| it.until_ms != 0) else { return false };
    let Some(current) = tables.jobs.demand(&key.job) else { return false };
    let demand = tables.jobs.demands.get(&(key.job.clone(), holdover.version)).unwrap_or(current);

    let waits = match tables.jobs.task(key) {
        Some(task) => task.state() == TaskState::Pending && [0, holdover.epoch].contains(&task.epoch),
        None => current.is_system && tables.jobs.counts(&key.job).total() < JOB_TASKS,
    };
    let has_ports = holdover.ports.as_ref().is_none_or(|own| {
        own.ports.iter().all(|port| tables.ports.holders(&own.host, port.number).all(|holder| holder == key))
    });
    let fits = tables.scheduler.hosts.get(id).is_some_and(|host| mismatch(demand, host).is_none())
        && projects::exceeded(tables, demand).is_none()
        && tables.can_provide_volumes(demand, key, id)
        && tables.home(demand, key).is_none_or(|home| home == id);
    if !(waits && has_ports && fits && holdovers::has_usable_version(tables, &key.job, holdover)) {
        return false;
    }

    if tables.jobs.task(key).is_none() {
        task::create(txn, key);
    }
    holdovers::resume(txn, &(key.clone(), id));
    true
}
