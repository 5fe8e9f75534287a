//! Migration workers register, report, and go offline. A worker's record outlives its process: it stands for a disk with dumps
//! and a relay log.

use super::{
    Notes, bounds, leases, relays, subtasks,
    tables::{Tables, Txn},
};
use crate::{
    limits::{SOURCES, WORKER_TTL_MS},
    refuse::{already_exists, exhausted, not_found, precondition},
    state::shared::View,
    types::LeaseId,
};
use pb::Stage;
use quorate_proto::v1 as pb;

/// Brings a worker online. If the same process asks again, it gets the record that it has.
pub(crate) fn register(
    txn: &mut Txn<'_>,
    request: pb::RegisterWorkerRequest,
) -> Result<pb::Worker, pb::Refusal> {
    let pb::RegisterWorkerRequest { name, address, incarnation, ttl_ms, relay_ttl_ms } = request;
    let tables = txn.tables();
    let old = match tables.workers.get(&name).map(|it| it.as_ref().clone()) {
        Some(old) if old.lease != 0 && old.incarnation == incarnation => return Ok(old),
        Some(old) if old.lease != 0 => {
            return Err(already_exists(format!(
                "worker {name} is online in another process: if that has ended, the name is free when its lease ends"
            )));
        }
        None if tables.workers.len() >= SOURCES => {
            return Err(exhausted(format!("{SOURCES} workers is the limit: remove some that are offline")));
        }
        old => old.unwrap_or_default(),
    };

    let lease = leases::grant(txn, if old.relay.is_empty() { ttl_ms } else { relay_ttl_ms }, incarnation);
    let worker = pb::Worker { name: name.clone(), address, incarnation, lease, relay_ttl_ms, ..old };
    txn.put(&name, worker.clone());
    Ok(worker)
}

/// Takes a worker offline at its own request. Does nothing if this process of the worker is not online.
pub(crate) fn leave(txn: &mut Txn<'_>, request: &pb::LeaveWorkerRequest) -> pb::LeaveWorkerReply {
    if let Ok(lease) = txn.tables().online(&request.name, request.incarnation).map(|it| LeaseId(it.lease)) {
        expired(txn, lease);
        txn.release_lease(lease);
    }
    pb::LeaveWorkerReply {}
}

/// Takes the worker of this lease offline, once it has stopped everything; for the lease of the fence, lifts the fence. The
/// caller deletes the lease, and calls [`settle`](super::settle).
pub(crate) fn expired(txn: &mut Txn<'_>, lease: LeaseId) {
    let tables = txn.tables();
    if tables.fence.lease == lease.0 {
        return txn.delete::<pb::SourceFence>(&());
    }

    let Some(name) = tables.by_lease.get(&lease).cloned() else { return };
    let bound = tables.by_worker.get(&name).cloned();
    let awaited = tables.reserved.of(&name).next().cloned();

    txn.edit(&name, |it: &mut pb::Worker| {
        it.lease = 0;
        it.relay_observed = None;
    });
    awaited.inspect(|source| bounds::release(txn, source, ""));
    bound.inspect(|bound| bounds::unbind(txn, &bound.source));
}

/// Raises the fence in a restore. The old cluster may have bound any source to any worker since this state, so all workers count
/// as offline, and nothing is bound for as long as the longest lease that is known.
pub(crate) fn fence(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    if tables.sources.is_empty() && tables.workers.is_empty() {
        return;
    }

    let known = tables.workers.values().map(|worker| worker.relay_ttl_ms);
    let ttl_ms = known.fold(WORKER_TTL_MS.2, u64::max);
    let lease = leases::grant(txn, ttl_ms, 0);
    txn.put(&(), pb::SourceFence { lease });
}

/// Deletes an offline worker. Loads whose dumps it had begin again.
pub(crate) fn remove(txn: &mut Txn<'_>, name: &String) -> Notes {
    let tables = txn.tables();
    if tables.worker(name)?.lease != 0 {
        return Err(precondition(format!("worker {name} is online: end its process first")));
    }

    let loads = tables.pinned.of(name).flat_map(|source| tables.subtasks_of(source));
    let loads: Vec<_> = loads.filter(|it| it.load_worker == *name).map(subtasks::key).collect();
    let mut notes = vec![format!("worker {name} is removed")];
    for key in loads {
        txn.edit(&key, |it: &mut pb::Subtask| it.load_worker.clear());
        notes.push(format!("task {} on {} has lost its dump, and makes a new one", key.1, key.0));
    }

    relays::stop_on(txn, name);
    txn.delete::<pb::Worker>(name);
    Ok(notes)
}

/// Applies a heartbeat in which the leader has found something new. Nobody waits for the answer.
pub(crate) fn report(
    txn: &mut Txn<'_>,
    beat: &pb::WorkerHeartbeatRequest,
) -> Result<pb::WorkerAssignment, pb::Refusal> {
    let tables = txn.tables();
    let News { relay, subtasks, released } = tables.news(tables.online(&beat.name, beat.incarnation)?, beat);

    if relay.is_some() {
        txn.edit(&beat.name, |it: &mut pb::Worker| it.relay_observed = relay);
    }
    for subtask in subtasks {
        txn.put(&subtasks::key(&subtask), subtask);
    }
    released.inspect(|source| bounds::unbind(txn, source));
    Ok(pb::WorkerAssignment::default())
}

/// What a heartbeat would change.
#[derive(Default)]
struct News {
    relay: Option<pb::Observed>,
    subtasks: Vec<pb::Subtask>,
    /// The source that the worker has let go of.
    released: Option<String>,
}

impl Tables {
    /// Looks at a heartbeat. Returns the worker's lease, its assignment, and whether its reports are worth an entry.
    pub(crate) fn hear_worker(
        &self,
        view: &View<'_>,
        beat: &pb::WorkerHeartbeatRequest,
    ) -> Result<(LeaseId, pb::WorkerAssignment, bool), pb::Refusal> {
        let worker = self.online(&beat.name, beat.incarnation)?;
        let lease = LeaseId(worker.lease);

        let news = self.news(worker, beat);
        let has_news = news.relay.is_some() || !news.subtasks.is_empty() || news.released.is_some();

        Ok((
            lease,
            self.assignment(worker, view.shared.leases.get(lease).map_or(0, |it| it.ttl_ms)),
            has_news,
        ))
    }

    /// The lease of a worker that is online.
    pub(crate) fn worker_lease(&self, name: &str) -> Option<LeaseId> {
        self.workers.get(name).filter(|it| it.lease != 0).map(|it| LeaseId(it.lease))
    }

    /// The lease of the worker that a source is bound to.
    pub(crate) fn lease_of_source(&self, source: &str) -> Option<LeaseId> {
        self.worker_lease(&self.bounds.get(source)?.worker)
    }

    /// The record of a worker, if this process of it is online.
    fn online(&self, name: &str, incarnation: u64) -> Result<&pb::Worker, pb::Refusal> {
        let found = self.workers.get(name).filter(|it| it.lease != 0 && it.incarnation == incarnation);
        found.map(AsRef::as_ref).ok_or_else(|| offline(name))
    }

    /// What a heartbeat would change. A report counts only for the bound and the subtask that it was made under.
    fn news(&self, worker: &pb::Worker, beat: &pb::WorkerHeartbeatRequest) -> News {
        let mut news = News::default();
        let bound = self.by_worker.get(&worker.name).and_then(|it| self.bounds.get(&it.source));

        for report in &beat.reports {
            if report.task.is_empty() {
                let is_current = self
                    .relayed(worker)
                    .is_some_and(|it| it.name() == report.source && it.version == report.serial);
                news.relay =
                    kept(report).filter(|new| is_current && worker.relay_observed.as_ref() != Some(new));
            } else if bound.is_some_and(|it| it.source == report.source && it.epoch == report.epoch)
                && let Some(old) = self.subtasks.get(&(report.source.clone(), report.task.clone()))
                && old.serial == report.serial
                && old.stage() != Stage::Finished
            {
                let mut new = pb::Subtask { observed: kept(report), ..old.as_ref().clone() };
                new.begun |= report.begun;
                new.loaded |= report.loaded || new.stage() == Stage::Finished;
                if new.loaded {
                    new.load_worker.clear();
                }
                news.subtasks.extend((new != **old).then_some(new));
            }
        }

        news.released =
            bound.filter(|it| it.releasing && it.epoch == beat.released).map(|it| it.source.clone());
        news
    }

    /// All that a worker is to do, with the passwords that it needs.
    fn assignment(&self, worker: &pb::Worker, ttl_ms: u64) -> pb::WorkerAssignment {
        let bound = self.by_worker.get(&worker.name).and_then(|it| self.bounds.get(&it.source));
        let active = bound.filter(|it| !it.releasing);
        let relayed = self.relayed(worker);
        let source = active.and_then(|it| self.sources.get(&it.source)).map(AsRef::as_ref).or(relayed);

        let subtasks = active.into_iter().flat_map(|it| self.subtasks_of(&it.source));
        let assigned = |it: &pb::Subtask| pb::AssignedSubtask {
            subtask: Some(it.clone()),
            password: self.password(&subtasks::password_of(&subtasks::key(it))),
        };

        pb::WorkerAssignment {
            ttl_ms,
            source: source.cloned().map(Box::new),
            password: source.map(|it| self.password(it.name())).unwrap_or_default(),
            relay: relayed.map_or(0, |it| it.relay),
            bound: bound.cloned().map(Box::new),
            subtasks: subtasks.filter(|it| it.stage() != Stage::Finished).map(assigned).collect(),
        }
    }
}

/// The part of a report that is stored: all that was observed, but for the position.
fn kept(report: &pb::UnitReport) -> Option<pb::Observed> {
    report.observed.clone().map(|observed| pb::Observed { position: String::new(), ..observed })
}

/// The refusal that tells a worker to register again.
pub(crate) fn offline(name: &str) -> pb::Refusal {
    not_found(format!("worker {name} is offline: stop its work, and register anew"))
}
