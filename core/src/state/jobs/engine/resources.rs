//! The files of jobs, on executors and in object stores.
//!
//! A record is written before there is any data, and deleted after the data is. In between it may become *garbage*: executors
//! that can reach the data ask for their garbage, delete it, and report that.

use super::{Caller, Done};
use crate::{
    limits::{PAGE_ITEMS, RESOURCES},
    offer,
    refuse::{already_exists, exhausted, not_found, precondition},
    state::{
        jobs::{
            lifecycle::resources,
            tables::{
                Tables, Txn,
                resources::{By, creator},
            },
        },
        page::Page,
    },
    types::{ClusterTime, ExecutorId, Index, JobId, LeaseId},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Creates the resource `id`, or returns the existing one if the caller may use it and its executor can reach it.
pub(crate) fn open(txn: &mut Txn<'_>, caller: &Caller, id: String) -> Result<pb::Resource, pb::Refusal> {
    let tables = txn.tables();
    let own = &caller.task.job;
    let (executor, store) = match tables.fleet.get(caller.executor).and_then(offer::store) {
        _ if id.starts_with("/local/") => (caller.executor.0, ""),
        Some(store) => (0, store),
        _ => {
            return Err(precondition(format!(
                "resource {id}: executor {} has no object store; start it with --s3-url",
                caller.executor
            )));
        }
    };

    let Some(known) = tables.resources.named(&caller.root, &id) else {
        return create(
            txn,
            caller,
            pb::Resource { id, executor, store: store.to_owned(), ..Default::default() },
        );
    };

    let is_creator = creator(known) == own.as_str();
    let may_use = is_creator || (known.persisted && (caller.is_master() || opens(tables, own, &id)));
    if !may_use {
        return Err(already_exists(format!(
            "resource {id} is that of {}: it must be persisted, and a worker be started with it",
            creator(known)
        )));
    }
    if (known.executor, known.store.as_str()) != (executor, store) {
        return Err(precondition(format!(
            "resource {id} is out of the reach of executor {}: start a worker with it",
            caller.executor
        )));
    }

    Ok(known.clone())
}

/// Writes the record of a new resource, whose serial is the entry's index.
pub(crate) fn create(
    txn: &mut Txn<'_>,
    caller: &Caller,
    new: pb::Resource,
) -> Result<pb::Resource, pb::Refusal> {
    let tables = txn.tables();
    if tables.resources.all.len() + tables.resources.stranded.len() >= RESOURCES {
        return Err(exhausted(format!(
            "{RESOURCES} resources are kept: that is the limit; delete ended jobs"
        )));
    }

    let lease = tables.fleet.get(caller.executor).and_then(|it| txn.shared().leases.get(LeaseId(it.lease)));
    let serial = txn.index;
    let lease_ms = lease.map_or(0, |lease| lease.ttl_ms.saturating_add(lease.grace_ms));
    let resource = pb::Resource {
        serial: serial.0,
        job: caller.root.to_string(),
        creator: Some(caller.attempt.clone()),
        lease_ms,
        ..new
    };

    txn.put(&serial, resource.clone());
    Ok(resource)
}

/// Lets a resource outlive the attempt that created it.
pub(crate) fn persist(txn: &mut Txn<'_>, caller: &Caller, id: &str) -> Done {
    let known = txn.tables().resources.named(&caller.root, id);
    let own = known
        .filter(|it| it.persisted || creator(it) == caller.task.job.as_str())
        .ok_or_else(|| missing(id))?;

    txn.put(&Index(own.serial), pb::Resource { persisted: true, ..own.clone() });
    Ok(())
}

/// Turns a resource into garbage, unless another worker that has not ended uses it.
pub(crate) fn remove(txn: &mut Txn<'_>, caller: &Caller, id: &str) -> Done {
    let tables = txn.tables();
    let own = &caller.task.job;
    let Some(known) = tables.resources.named(&caller.root, id) else { return Ok(()) };

    if !caller.is_master() && (known.persisted || creator(known) != own.as_str()) {
        return Err(precondition(format!("resource {id}: a worker removes only its own temporary ones")));
    }
    let uses =
        |worker: &&JobId| *worker != own && (opens(tables, worker, id) || worker.as_str() == creator(known));
    if let Some(worker) = tables.relations.open_children(&caller.root).find(uses) {
        return Err(precondition(format!("resource {id} is used by {worker}: stop that first")));
    }

    resources::discard(txn, vec![known.clone()]);
    Ok(())
}

/// A page of the garbage that an executor is to delete now, and whether there is more.
pub(crate) fn garbage(
    tables: &Tables,
    id: ExecutorId,
    after: Index,
    time: ClusterTime,
) -> Result<(Vec<pb::Resource>, bool), pb::Refusal> {
    let is_due = |it: &&pb::Resource| it.garbage_from_ms <= time.0 && !is_creator_stopping(tables, it);
    let due = |by| tables.resources.from(by, after.next()).filter(is_due).take(PAGE_ITEMS);

    let mut all: Vec<_> = within_reach(tables, id).flat_map(due).collect();
    all.sort_by_key(|it| it.serial);
    Ok(Page::new(0)?.fill(all.into_iter()))
}

/// Whether the attempt that created a resource may still run although its job has ended: it has its `stop_timeout` to stop,
/// which can be longer than the lease for which garbage is kept.
fn is_creator_stopping(tables: &Tables, resource: &pb::Resource) -> bool {
    let ending = JobId::parse(creator(resource)).and_then(|job| tables.jobs.reservations.first_ending(&job));
    ending.zip(resource.creator.as_ref()).is_some_and(|(ending, creator)| ending.epoch == creator.epoch)
}

/// Deletes the record of garbage whose data an executor has deleted.
pub(crate) fn cleaned(txn: &mut Txn<'_>, id: ExecutorId, serial: Index) {
    let tables = txn.tables();
    if within_reach(tables, id).any(|by| tables.resources.index.contains(&(by, serial))) {
        txn.delete::<pb::Resource>(&serial);
    }
}

/// The executor that has the local ones among these resources, if any is local. Refuses if a resource is not persisted, or if
/// they are on several executors.
pub(crate) fn executor_of(tables: &Tables, root: &JobId, ids: &[String]) -> Result<Option<u64>, pb::Refusal> {
    let mut executors = BTreeSet::new();
    for id in ids {
        let resource =
            tables.resources.named(root, id).filter(|it| it.persisted).ok_or_else(|| missing(id))?;
        executors.extend(Some(resource.executor).filter(|executor| *executor != 0));
    }

    if executors.len() > 1 {
        return Err(precondition(format!(
            "opens names local resources of the executors {executors:?}: a worker runs on only one"
        )));
    }
    Ok(executors.pop_first())
}

/// The kinds of garbage that an executor can delete.
fn within_reach(tables: &Tables, id: ExecutorId) -> impl Iterator<Item = By> {
    let executor = tables.fleet.get(id);
    let store = executor.and_then(offer::store);
    executor
        .map(|it| By::Garbage(it.id, String::new()))
        .into_iter()
        .chain(store.map(|store| By::Garbage(0, store.to_owned())))
}

/// Whether a worker was started with the resource `id`.
fn opens(tables: &Tables, job: &JobId, id: &str) -> bool {
    tables
        .jobs
        .job(job)
        .and_then(|job| job.options().engine.as_ref())
        .is_some_and(|engine| engine.opens.iter().any(|it| it == id))
}

fn missing(id: &str) -> pb::Refusal {
    not_found(format!(
        "resource {id} does not exist: it was never persisted, was removed, or was lost with its executor"
    ))
}
