//! Jobs of registered types. Such a job's JobMaster is a task like any other, and plans workers through its executor.
//!
//! Every call names its attempt, and is refused once the attempt has lost its task. So of two JobMasters of one job, the older
//! changes nothing.

pub(crate) mod job_store;
pub(crate) mod resources;

use super::{
    controller::family,
    facts::{FailCause, Job, Task},
    lifecycle::{
        job,
        progress::{edit, find},
    },
    states::{is_active, is_terminal, may_run, shortened},
    tables::{Tables, Txn},
};
use crate::{
    level::V2_LEVEL,
    limits::{CANCEL_TIMEOUT_MS, FAMILY_BYTES, MESSAGE_BYTES, WORKERS},
    offer,
    refuse::{already_exists, exhausted, invalid, precondition, stale},
    state::shared::View,
    types::{ClusterTime, ExecutorId, Index, JobId, TaskKey},
};
use pb::{engine_change::Change, engine_query::Query, engine_request::Call};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// The result of a change that has no answer.
pub(crate) type Done = Result<(), pb::Refusal>;

/// A JobMaster or a worker that holds its task.
pub(crate) struct Caller {
    pub(crate) attempt: pb::AttemptKey,
    pub(crate) task: TaskKey,
    pub(crate) executor: ExecutorId,
    /// The job of the JobMaster.
    pub(crate) root: JobId,
}

impl Caller {
    /// Identifies the caller of a request, and returns it with its task. Refuses an attempt that no longer holds the task.
    fn of<'a>(tables: &'a Tables, request: &pb::EngineRequest) -> Result<(Self, &'a Task), pb::Refusal> {
        let attempt = request.attempt.clone().unwrap_or_default();
        let found = find(tables, &attempt.job).ok().and_then(|(id, job)| {
            let key = TaskKey { job: id, number: attempt.number };
            let holds = |task: &&Task| {
                task.executor != 0 && (task.executor, task.epoch) == (request.executor, attempt.epoch)
            };
            Some((tables.jobs.task(&key).filter(holds)?, root_of(job)?, key))
        });

        let (task, root, key) = found.ok_or_else(|| {
            stale(format!("attempt {} of job {:.80} has lost its task", attempt.epoch, attempt.job))
        })?;
        Ok((Self { attempt, task: key, executor: ExecutorId(request.executor), root }, task))
    }

    pub(crate) fn is_master(&self) -> bool {
        self.task.job == self.root
    }

    /// The id of the worker `name`, and its job if that exists. Refuses a caller that is not the JobMaster.
    pub(crate) fn worker<'a>(
        &self,
        tables: &'a Tables,
        name: &str,
    ) -> Result<(JobId, Option<&'a Job>), pb::Refusal> {
        if !self.is_master() {
            return Err(precondition(format!(
                "job {} is a worker: only its JobMaster plans workers",
                self.task.job
            )));
        }
        let id = family::child_id(&self.root, name)?;
        let job = tables.jobs.job(&id).filter(|job| job.progress().parent == self.root.as_str());
        Ok((id, job))
    }
}

/// Applies a change that a JobMaster or a worker asks for, or an executor's report that it has deleted a resource's data.
pub(crate) fn change(txn: &mut Txn<'_>, request: pb::EngineRequest) -> Result<pb::EngineReply, pb::Refusal> {
    let mut reply = pb::EngineReply::default();
    if let Some(Call::Cleaned(serial)) = request.call {
        resources::cleaned(txn, ExecutorId(request.executor), Index(serial));
        return Ok(reply);
    }

    let (caller, task) = Caller::of(txn.tables(), &request)?;
    let Some(Call::Change(pb::EngineChange { change: Some(change) })) = request.call else {
        return Err(invalid("change is missing: there is nothing asked".to_owned()));
    };
    if request.sequence < task.sequence {
        return Err(stale(format!(
            "sequence is {}: change {} of this attempt came before it",
            request.sequence, task.sequence
        )));
    }

    let mut task = task.clone();
    task.sequence = request.sequence;
    txn.put(&caller.task, task);

    match change {
        Change::StartWorker(new) => start_worker(txn, &caller, new)?,
        Change::StopWorker(name) => {
            if let (id, Some(_)) = caller.worker(txn.tables(), &name)? {
                stop_worker(txn, &id);
            }
        }
        Change::ForgetWorker(name) => match caller.worker(txn.tables(), &name)? {
            (id, Some(job)) if is_terminal(job.state()) => job::delete_with_children(txn, &id),
            (_, Some(_)) => {
                return Err(precondition(format!("worker {name} has not ended: stop it, and wait for that")));
            }
            (_, None) => {}
        },
        Change::Detail(detail) => edit(txn, &caller.task.job, None, |progress| progress.detail = detail),
        Change::Fail(why) => {
            let message = shortened(format!("it gave up: {why}"), MESSAGE_BYTES);
            job::fail(txn, &caller.task.job, FailCause::Other(message));
        }
        Change::OpenResource(id) => reply.resources.push(resources::open(txn, &caller, id)?),
        Change::PersistResource(id) => resources::persist(txn, &caller, &id)?,
        Change::RemoveResource(id) => resources::remove(txn, &caller, &id)?,
        Change::Put(entry) => job_store::put(txn, &caller, &entry)?,
        Change::Delete(key) => job_store::delete(txn, &caller, &key),
    }
    Ok(reply)
}

/// Creates a worker as a child of the JobMaster's job. Repeating the call with the same configuration changes nothing.
fn start_worker(txn: &mut Txn<'_>, caller: &Caller, new: pb::NewWorker) -> Done {
    let tables = txn.tables();
    let (id, known) = caller.worker(tables, &new.name)?;
    let (root, master) = find(tables, caller.root.as_str())?;

    if let Some(known) = known.and_then(|job| job.options().engine.as_ref()) {
        let other = || {
            already_exists(format!(
                "worker {} has another configuration: forget it first, or choose another name",
                new.name
            ))
        };
        return if known.config == new.config { Ok(()) } else { Err(other()) };
    }
    if !may_run(master) {
        return Err(precondition(format!("job {root} is paused or canceled: it gets no more workers")));
    }

    // The worker must be able to reach all resources that it opens.
    resources::executor_of(tables, &root, &new.opens)?;
    let opened = new.opens.iter().filter_map(|id| tables.resources.named(&root, id));
    let buckets: BTreeSet<_> = opened.map(|it| &it.store).filter(|store| !store.is_empty()).collect();
    let reaches = |bucket: &String| pb::Selector {
        label: offer::STORE.to_owned(),
        comparison: pb::Comparison::In.into(),
        values: vec![bucket.clone()],
    };

    let mut specification = family::derived(master.specification(), |options| {
        let required = new.required.into_iter().chain(buckets.into_iter().map(reaches));
        options.placement.get_or_insert_default().required.extend(required);
        family::take_resources(options, &new.resources);
        family::keep_apart(options, &root, &id);
        options.after = Vec::new();
        options.health = None;
        options.first_port = 0;

        let engine = options.engine.get_or_insert_default();
        engine.worker = new.name;
        engine.config = new.config;
        engine.opens = new.opens;
    });
    let task_time_limit_ms = master.extension().task_time_limit_ms;
    // A fixed number is the JobMaster's own.
    let named = master.extension().ports.iter().filter(|_| txn.level() >= V2_LEVEL);
    let ports = named.map(|port| pb::Port { name: port.name.clone(), number: 0 }).collect();
    specification.set_extension(&pb::JobExtension { ports, task_time_limit_ms, ..Default::default() });

    let limit = WORKERS.min(FAMILY_BYTES / specification.borrowed().bytes());
    if tables.relations.children(&root).take(limit).count() == limit {
        return Err(exhausted(format!(
            "job {root} has {limit} workers: that is the limit for their size; forget ended ones"
        )));
    }

    family::has_room(tables, &id, &specification)?;
    family::create(txn, &id, &specification, Some(&root));
    Ok(())
}

/// Cancels a worker, unless it has ended or is being canceled.
fn stop_worker(txn: &mut Txn<'_>, id: &JobId) {
    if let Some(job) = txn.tables().jobs.job(id).filter(|job| is_active(job)) {
        job::begin_cancel(txn, id, CANCEL_TIMEOUT_MS.1.saturating_add(job.specification().stop_timeout_ms));
    }
}

/// Keeps a JobMaster or a worker where its local resources are, and ends the workers of a JobMaster that has finished.
pub(crate) fn follow(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    let Some(job) = tables.jobs.job(id).filter(|job| is_active(job) && job.specification().own_tasks() > 0)
    else {
        return;
    };
    let Some((root, engine)) = root_of(job).zip(job.options().engine.as_ref()) else { return };

    if tables.jobs.counts(id).finished > 0 {
        let workers: Vec<_> = tables.relations.open_children(id).cloned().collect();
        return workers.iter().for_each(|worker| stop_worker(txn, worker));
    }

    match resources::executor_of(tables, &root, &engine.opens) {
        Ok(given) => {
            let executor = given.or_else(|| tables.resources.persisted_at(id)).unwrap_or(0);
            edit(txn, id, None, |progress| progress.executor = executor);
        }
        Err(lost) => job::fail(txn, id, FailCause::Other(lost.message)),
    }
}

impl Tables {
    /// Answers a query of a JobMaster or a worker, or tells an executor which garbage to delete.
    pub(crate) fn read_engine(
        &self,
        view: &View<'_>,
        request: &pb::EngineRequest,
        time: ClusterTime,
    ) -> Result<pb::EngineReply, pb::Refusal> {
        let mut reply = pb::EngineReply::default();
        match &request.call {
            Some(Call::GarbageAfter(serial)) => {
                (reply.resources, reply.more) =
                    resources::garbage(self, ExecutorId(request.executor), Index(*serial), time)?;
            }
            Some(Call::Query(pb::EngineQuery { query: Some(query) })) => {
                let root = Caller::of(self, request)?.0.root;
                match query {
                    Query::Workers(after) => {
                        (reply.workers, reply.more) = family::children(self, &root, after)?;
                    }
                    Query::Entries(range) => {
                        (reply.entries, reply.more) = job_store::list(self, view, &root, range)?;
                    }
                }
            }
            _ => return Err(invalid("query is missing: there is nothing asked".to_owned())),
        }
        Ok(reply)
    }
}

/// The JobMaster's job: the job itself, or a worker's parent. `None` for a job of no registered type.
fn root_of(job: &pb::Job) -> Option<JobId> {
    JobId::parse(if job.options().engine.as_ref()?.worker.is_empty() {
        &job.id
    } else {
        &job.progress().parent
    })
}
