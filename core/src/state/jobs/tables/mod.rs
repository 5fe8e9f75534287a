//! The indexes over the records of jobs, tasks and executors, and the transaction that writes those records.

pub(crate) mod demand;
pub(crate) mod executors;
pub(crate) mod history;
pub(crate) mod holdovers;
pub(crate) mod hosts;
pub(crate) mod jobs;
pub(crate) mod machine;
pub(crate) mod ports;
pub(crate) mod preemption;
pub(crate) mod queue;
pub(crate) mod readiness;
pub(crate) mod relations;
pub(crate) mod reservations;
pub(crate) mod resources;
pub(crate) mod scheduler;
pub(crate) mod service_claims;
pub(crate) mod volumes;

use crate::{
    state::{RecordId, boxed::BoxedMap, txn::ApplyTxn},
    types::{ExecutorId, JobId},
};
use quorate_proto::v1 as pb;

/// All tables of this feature.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    /// Executors.
    pub(crate) fleet: executors::Table,
    /// Jobs and tasks, with the slots that they hold.
    pub(crate) jobs: jobs::Table,
    /// Versions of applied jobs, and how those jobs hang together.
    pub(crate) relations: relations::Table,
    /// What decides where the tasks of applied jobs go.
    pub(crate) scheduler: scheduler::Table,
    /// The room that is kept for services.
    pub(crate) service_claims: service_claims::Table,
    /// Which jobs may be preempted.
    pub(crate) preemption: preemption::Table,
    /// The ports of tasks.
    pub(crate) ports: ports::Table,
    /// Job types by name.
    pub(crate) job_types: BoxedMap<String, pb::RegisteredType>,
    /// The files and keys of jobs.
    pub(crate) resources: resources::Table,
    /// Attempts that may still run although they have lost their tasks.
    pub(crate) holdovers: holdovers::Table,
    /// Which attempts fail their readiness checks.
    pub(crate) readiness: readiness::Table,
    /// The directories that tasks keep on executors.
    pub(crate) volumes: volumes::Table,
}

/// An entry as this feature's rules see it.
pub(crate) type Txn<'a> = ApplyTxn<'a, &'a mut Tables>;

impl Txn<'_> {
    /// Has a job reconciled before this entry ends, because something that it depends on has changed.
    pub(crate) fn mark_dirty(&mut self, id: JobId) {
        self.dirty_mut().insert(RecordId::Job(id));
    }

    /// Whether a job is still to be reconciled in this entry.
    pub(crate) fn is_dirty(&self, id: &JobId) -> bool {
        self.dirty().contains(&RecordId::Job(id.clone()))
    }

    /// Notes that an executor has more room, although none of its released records has changed.
    pub(crate) fn mark_freed(&mut self, id: ExecutorId) {
        self.dirty_mut().insert(RecordId::Executor(id));
    }

    /// The executors of [`mark_freed`](Self::mark_freed).
    pub(crate) fn freed(&self) -> impl Iterator<Item = ExecutorId> {
        self.dirty().iter().filter_map(|key| if let RecordId::Executor(id) = key { Some(*id) } else { None })
    }

    /// Takes the dirty job with the lowest id.
    pub(crate) fn next_dirty(&mut self) -> Option<JobId> {
        match self.dirty_mut().extract_if(.., |key| matches!(key, RecordId::Job(_))).next() {
            Some(RecordId::Job(id)) => Some(id),
            _ => None,
        }
    }
}
