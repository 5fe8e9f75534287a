//! Jobs, their tasks, and the executors that run them.
//!
//! A job that is *applied* from a job file has versions, placement rules, dependencies and children. A *submitted* job has
//! none of these, and becomes an applied job when a user changes it. The modules are layers; each uses only those above it
//! in this table.
//!
//! | module | what it decides |
//! |---|---|
//! | `facts`, `compat` | jobs and tasks with typed facts, and how released records encode those |
//! | `states` | the state machines of jobs, tasks, executors and volumes, and what their states mean |
//! | `slots`, `legacy` | the ledger of slots, and the frozen placer of submitted jobs |
//! | `tables` | the indexes over all records |
//! | `lifecycle` | single steps: create, assign, cancel, end, delete; holdovers, readiness and volumes |
//! | `placement`, `job_types` | which executor gets a task; projects and registered types |
//! | `preemption` | which tasks are stopped for others of higher priority |
//! | `controller` | applied jobs: versions, rollouts and their holds, restarts, retries, dependencies, runs, time limits, system jobs |
//! | `fleet`, `engine` | what executors report and are to run; the calls of JobMasters |
//! | `service_room` | the room that services get before other work |
//! | `reconcile`, `discovery` | what follows from an entry: for tasks, and for the keys that say where they listen |
//! | the others | the feature's interface: commands, queries with their tails, timers, rights, restore and invariants |

mod check;
mod commands;
mod compat;
mod controller;
mod discovery;
mod effort;
mod engine;
mod facts;
mod fleet;
mod health;
mod job_types;
mod legacy;
mod lifecycle;
mod permissions;
mod placement;
mod preemption;
mod query;
mod reconcile;
pub(super) mod redaction;
mod restore;
mod service_room;
mod slots;
mod states;
mod tables;
mod tails;
mod timers;
mod volumes;
mod waiting;

pub(crate) use facts::{Job, JobVersion, Task};
pub use facts::{JobFacts, StopCause, TaskFacts};
pub(crate) use tables::Tables;

use super::{
    RecordId,
    feature::{Feature, Handled, LeaseClaim, QueryOutcome, Restore, RestoreStep, Timers},
    rights::{Rights, Verdict},
    shared::View,
    txn::ApplyTxn,
};
use crate::{
    command::{LogCommand, Purpose},
    level::{
        EXTENDED_LEVEL, IDENTITY_LEVEL, JOBS_LEVEL, OPERATED_LEVEL, PREEMPTION_LEVEL, SAFEGUARDS_LEVEL,
        V2_LEVEL,
    },
    query::Query,
    types::{ClusterTime, ExecutorId, LeaseId},
};
use controller::{restart, trial};
use fleet::{desired, drain, levels, report};
use lifecycle::{ports, readiness, reservations};
use pb::{client_reply::Body as Reply, lease::Holder};
use quorate_proto::{v1 as pb, v2};

impl Feature for Tables {
    fn apply(&mut self, txn: &mut ApplyTxn<'_>, command: LogCommand) -> Handled {
        commands::apply(&mut txn.with(self), command)
    }

    fn after_entry(&mut self, txn: &mut ApplyTxn<'_>) {
        let txn = &mut txn.with(self);

        drain::remove_empty(txn);
        // Before keys are published, so that those restart nothing.
        restart::follow_secrets(txn);
        readiness::forget_ended(txn);
        discovery::follow(txn);
    }

    fn query(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        now: ClusterTime,
        query: Query<'_>,
        tail: &mut v2::ReplyTail,
    ) -> Option<QueryOutcome> {
        let outcome = match query {
            Query::ListExecutors(request) => self.list_executors(request),
            Query::GetExecutor(request) => self.get_executor(request),
            Query::GetJob(request) => self.get_job(view, request, now),
            Query::ListJobs(request) => self.list_jobs(view, rights, request),
            Query::PlanJob(request) => self.plan_job(view, request),
            Query::PlanDefinition(request) => self.plan_definition(view, request, tail),
            Query::GetVersion(request) => return Some(self.get_version(request, tail).map(|()| None)),
            Query::ListVolumes(request) => {
                let list =
                    view.require_reached(IDENTITY_LEVEL).and_then(|()| volumes::list(self, rights, request));
                return Some(list.map(|list| tail.volumes = Some(list)).map(|()| None));
            }
            Query::DescribeJob(request) => self.describe_job(request),
            Query::LocateAttempt(request) => self.locate_attempt(request),
            Query::ListEndpoints(request) => {
                view.require_reached(EXTENDED_LEVEL).and_then(|()| discovery::list(self, rights, request))
            }
            Query::GetRegistry(_) => Ok(self.registry(rights)),
            Query::ListPolicies(_) => Ok(self.policies(rights)),
            Query::Engine(request) => self.read_engine(view, request, now).map(Reply::Engine),
            _ => return None,
        };
        Some(outcome.map(Some))
    }

    fn authorize_command(
        &self,
        view: &View<'_>,
        rights: &Rights<'_>,
        command: &LogCommand,
    ) -> Option<Verdict> {
        permissions::authorize_command(self, view, rights, command)
    }

    fn authorize_query(&self, view: &View<'_>, rights: &Rights<'_>, query: Query<'_>) -> Option<Verdict> {
        permissions::authorize_query(self, view, rights, query)
    }

    fn audit(&self, command: &LogCommand, _: bool) -> Option<String> {
        permissions::audit(command)
    }

    fn add_tail(&self, reply: &Reply, tail: &mut v2::ReplyTail) {
        self.add_tails(reply, tail);
    }

    fn poll_timers(&self, view: &View<'_>, timers: &mut Timers<'_>) {
        timers::poll(self, view, timers);
    }

    fn next_deadline(&self, view: &View<'_>, is_free: &dyn Fn(Purpose) -> bool) -> Option<ClusterTime> {
        timers::next_deadline(self, view, is_free)
    }

    fn lease_claim(&self, command: &LogCommand) -> Option<LeaseClaim> {
        let (request, taken_over) = match command {
            LogCommand::RegisterExecutor { request, .. } => (request, None),
            LogCommand::JoinExecutor { request, .. } => {
                (request.released.as_ref()?, fleet::returns::former_registration(self, request))
            }
            _ => return None,
        };

        let ended = self.fleet.get(ExecutorId(request.ended_executor));
        let ended = ended.filter(|it| it.incarnation == request.ended_incarnation);
        let replaced = taken_over.and_then(|id| self.fleet.get(id)).or(ended);
        Some(LeaseClaim::Executor { replaces: replaced.map(|it| LeaseId(it.lease)) })
    }

    fn outlives_lease(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) -> bool {
        let Some(Holder::Executor(executor)) = lease.holder else { return false };
        fleet::absence::outlives_lease(&mut txn.with(self), ExecutorId(executor))
    }

    fn lease_expired(&mut self, txn: &mut ApplyTxn<'_>, lease: &pb::Lease) {
        if let Some(Holder::Executor(executor)) = lease.holder {
            fleet::lease_expired(&mut txn.with(self), ExecutorId(executor));
        }
    }

    fn after_expiry(&mut self, txn: &mut ApplyTxn<'_>) {
        reconcile::run(&mut txn.with(self));
    }

    fn downgrade_blocker(&self, _: &View<'_>, level: u32) -> Option<pb::Refusal> {
        controller::downgrade_blocker(self, level)
            .or_else(|| controller::extension_blocker(self, level))
            .or_else(|| controller::tail_blocker(self, level))
            .or_else(|| controller::identity_blocker(self, level))
            .or_else(|| controller::actions_blocker(self, level))
            .or_else(|| fleet::downgrade_blocker(self, level))
            .or_else(|| preemption::downgrade_blocker(self, level))
    }

    fn enter_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        if level == EXTENDED_LEVEL {
            ports::assign_all(&mut txn.with(self));
        }
        // From this level on, it is an entry that begins the move of a task.
        if level == V2_LEVEL && self.fleet.draining().next().is_some() {
            fleet::moving::wake(&mut txn.with(self));
        }
    }

    fn leave_level(&mut self, txn: &mut ApplyTxn<'_>, level: u32) {
        let txn = &mut txn.with(self);

        if level == IDENTITY_LEVEL {
            let tables = txn.tables();
            let frees_capacity = !tables.holdovers.all.is_empty() || !tables.fleet.shutting_down.is_empty();
            fleet::forget_identities(txn);
            // Tasks may have waited for the capacity of holdovers, or of executors that were shutting down.
            if frees_capacity {
                placement::postpone(txn);
            }
        }
        if level == V2_LEVEL {
            levels::forget_all(txn);
            fleet::lost::forget_all(txn);
            service_room::release_all(txn);
            controller::images::forget_all(txn);
            controller::stand_ins::forget_all(txn);
            fleet::aside::open_all(txn);
            fleet::shunning::end_all(txn);
            controller::system::cover_all(txn);
            preemption::sweep::end(txn);

            // Tasks may have waited for claimed room, or as JobMasters.
            if txn.tables().scheduler.queue.demands().next().is_some() {
                placement::postpone(txn);
            }
        }
        if level == PREEMPTION_LEVEL {
            preemption::leave_level(txn);
        }
        if level == EXTENDED_LEVEL {
            ports::release_all(txn);
            controller::leave_extended_level(txn);
            // Tasks may have waited for ports, for claimed room, or for the restart to go on.
            if txn
                .touched()
                .iter()
                .any(|key| matches!(key, RecordId::Ports(_) | RecordId::Reservation(_) | RecordId::Job(_)))
            {
                reconcile::run(txn);
            }
        }
        if level == SAFEGUARDS_LEVEL {
            reservations::release_all(txn);
            trial::end_all(txn);
            reconcile::run(txn);
        }
        if level == JOBS_LEVEL {
            txn.delete::<pb::PlacementCursor>(&());
        }
        if level == OPERATED_LEVEL {
            drain::forget_operators(txn);
        }
    }

    fn on_restore(&mut self, txn: &mut ApplyTxn<'_>, step: RestoreStep, restore: &Restore<'_>) {
        if step == RestoreStep::Fence {
            restore::fence(&mut txn.with(self), restore.executors_stopped);
        }
    }

    fn check_record(&self, view: &View<'_>, key: &RecordId) -> Result<(), String> {
        check::record(self, view, key)
    }

    fn check(&self, view: &View<'_>) -> Result<(), String> {
        check::all(self, view)
    }
}

impl Tables {
    /// See [`State::desired`](crate::state::State::desired).
    pub(crate) fn desired(
        &self,
        view: &View<'_>,
        executor: ExecutorId,
        reports: &[pb::AttemptReport],
        failure: &mut Option<super::ValueError>,
    ) -> Vec<pb::DesiredAttempt> {
        desired::set(self, view, executor, reports, failure)
    }

    /// See [`State::news`](crate::state::State::news).
    pub(crate) fn news(&self, executor: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::AttemptReport> {
        report::news(self, executor, reports)
    }
}
