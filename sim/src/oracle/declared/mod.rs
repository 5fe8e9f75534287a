//! Checks jobs with options along the committed log. Everything is worked out again from the records, plainly and without an index.

mod changes;
mod engine;
mod family;
mod placement;
mod preemption;
mod service_capacity;
mod system;

pub(super) use changes::told;
pub(super) use engine::change_of;
pub(crate) use placement::suits;

use super::Ledger;
use crate::common::fixtures::SECRET_KEY;
use pb::{ExecutorDrain, JobState};
use quorate_core::{
    command::{LogCommand, LogProposal},
    level::searched_placements,
    limits::{EXPIRIES, TENDED_RECORDS, piece, several_pieces},
    state::{ApplyOutcome, RecordId, State},
    types::{JobId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet};

/// The state of these rules.
#[derive(Default)]
pub struct Declared {
    /// After the last entry that changed anything about jobs; `None` until one has options.
    before: Option<State>,
    jobs: BTreeMap<JobId, Memory>,
    engine: engine::Engine,
    preemption: preemption::Preemption,
}

/// What is remembered of one job.
#[derive(Default)]
struct Memory {
    /// The most tasks that were available during its change, and the last version that was not on trial.
    peak: u32,
    good: u32,
    /// Jobs before it that were not reached yet.
    unreached: BTreeSet<String>,
    /// The time of its last run.
    last_run: u64,
    /// The index of the last entry that has asked for its restart.
    restarted_at: u64,
}

/// One entry.
struct Step<'a> {
    before: &'a State,
    after: &'a State,
    proposal: &'a LogProposal,
    touched: &'a [RecordId],
    /// It has done all that was due by its time.
    has_tended: bool,
    /// It has reached a limit of one entry, and left some work to the next.
    is_full: bool,
}

impl Step<'_> {
    fn is_placed(&self, key: &TaskKey, task: &pb::Task) -> bool {
        task.executor != 0 && task.epoch == self.after.index().0 && self.before.task(key) != Some(task)
    }

    /// The request about jobs that the entry carries.
    const fn request(&self) -> Option<&pb::client_request::Body> {
        if let LogCommand::Jobs { request } = &self.proposal.command { request.body.as_ref() } else { None }
    }

    fn says(&self, what: core::fmt::Arguments<'_>) -> String {
        format!("entry {} at {}: {what}", self.after.index(), self.after.time())
    }
}

/// Whether a client asks for a change of a job with options, or of the registry.
pub(super) const fn is_job_request(command: &LogCommand) -> bool {
    matches!(
        command,
        LogCommand::Jobs { .. }
            | LogCommand::ApplyJob { .. }
            | LogCommand::RetryJob { .. }
            | LogCommand::PromoteJob { .. }
            | LogCommand::RunJob { .. }
    )
}

/// Whether an entry with this command also does the work that is due.
const fn tends(command: &LogCommand) -> bool {
    is_job_request(command)
        || matches!(
            command,
            LogCommand::Place
                | LogCommand::StartRuns { .. }
                | LogCommand::SubmitJob { .. }
                | LogCommand::ForceCancel { .. }
                | LogCommand::ReportAttempts { .. }
                | LogCommand::KnowExecutor { .. }
                | LogCommand::ReportImages { .. }
                | LogCommand::RegisterExecutor { .. }
                | LogCommand::JoinExecutor { .. }
                | LogCommand::DeleteVolume { .. }
                | LogCommand::DrainExecutor { .. }
                | LogCommand::ExpireLeases { .. }
        )
}

fn is_active(job: &pb::Job) -> bool {
    matches!(job.state(), JobState::Created | JobState::Running)
}

fn job<'a>(state: &'a State, id: &str) -> Option<&'a pb::Job> {
    state.job(&JobId::parse(id)?)
}

/// The version in which a task starts next. The jobs model checks that the hold is right.
fn next_version(state: &State, id: &JobId, number: u32) -> u32 {
    let Some(progress) = state.job(id).map(pb::Job::progress) else { return 0 };
    let is_held_back = state.update_hold(id).is_some_and(|hold| !hold.canaries.contains(&number));
    progress.change().filter(|_| is_held_back).map_or(progress.version, |change| change.fallback)
}

/// Whether an entry has placed as many tasks, or woken as many jobs, as one entry may.
fn is_full(before: &State, after: &State, touched: &[RecordId]) -> bool {
    let is_tried = |key: &&RecordId| match key {
        RecordId::Task(key) => after.task(key).is_some_and(|task| task.epoch == after.index().0),
        key => matches!(key, RecordId::Reservation(_)),
    };
    let woken = before.jobs().filter(|(_, job)| (1..=after.time().0).contains(&job.progress().wake_ms));

    touched.iter().filter(is_tried).count() >= searched_placements(after.feature_level())
        || woken.count() > piece(EXPIRIES)
        || touched.iter().filter(|key| key.predates_level_10()).count() >= several_pieces(TENDED_RECORDS)
}

/// A task for whose sake a leader is to propose something at this time.
pub(super) fn due(state: &State, time: u64) -> Option<TaskKey> {
    let (any, _) = state.jobs().find(|(_, job)| job.progress.is_some() && is_active(job))?;
    if preemption::next_round(state).is_some_and(|due| due <= time) {
        return Some(TaskKey { job: any.clone(), number: 0 });
    }

    let woken = state.jobs().find(|(_, job)| is_active(job) && (1..=time).contains(&job.progress().wake_ms));
    woken.map(|(id, _)| TaskKey { job: id.clone(), number: 0 }).or_else(|| placement::placeable(state, time))
}

impl Declared {
    /// A new cluster takes over this state.
    pub fn inherit(&mut self, state: &State) {
        self.before.iter_mut().for_each(|before| before.clone_from(state));
        self.jobs.retain(|id, _| state.job(id).is_some());
        self.preemption.inherit(state);
    }

    /// Whether a JobMaster or a worker has given this resource up.
    #[must_use]
    pub fn was_removed(&self, serial: u64) -> bool {
        self.engine.removed.contains(&serial)
    }

    /// `took_effect`: it was neither refused nor a repetition.
    pub(crate) fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        after: &State,
        proposal: &LogProposal,
        applied: &ApplyOutcome,
        took_effect: bool,
    ) {
        let (command, touched) = (&proposal.command, &applied.touched[..]);
        let matters = |key: &RecordId| {
            matches!(
                key,
                RecordId::Job(_)
                    | RecordId::Task(_)
                    | RecordId::Executor(_)
                    | RecordId::Reservation(_)
                    | RecordId::Holdover(_)
                    | RecordId::Volume(_)
            )
        };
        let puts_secret = matches!(command, LogCommand::Put { key, .. } if key == SECRET_KEY);
        let may_matter =
            *command == LogCommand::Place || puts_secret || matches!(command, LogCommand::SetLevel { .. });
        if !is_job_request(command) && (self.before.is_none() || !(touched.iter().any(matters) || may_matter))
        {
            return;
        }
        let before = &self.before.replace(after.clone()).unwrap_or_else(|| after.clone());
        let is_full = is_full(before, after, touched);
        let step = Step {
            before,
            after,
            proposal,
            touched,
            is_full,
            has_tended: tends(command) && took_effect && !is_full,
        };
        if took_effect {
            placement::check_project(ledger, &step);
            changes::check_control(ledger, &step);
        }

        self.jobs.retain(|id, _| after.job(id).is_some());
        for (id, job) in after.jobs().filter(|(_, job)| job.progress.is_some()) {
            // The tasks of a submitted job may have begun before an update gave it a dependency.
            let has_begun = || step.before.tasks(id).any(|(_, task)| task.epoch != 0);
            let new = || Memory {
                unreached: job.options().after.iter().filter(|_| !has_begun()).cloned().collect(),
                good: 1,
                ..Memory::default()
            };
            let memory = self.jobs.entry(id.clone()).or_insert_with(new);
            family::check(ledger, &step, (id, job), memory);
            system::check(ledger, &step, (id, job));
            if is_active(job) {
                changes::check_restart(ledger, &step, (id, job), memory, took_effect);
                changes::check(ledger, &step, (id, job), memory);
            }
        }
        service_capacity::check(ledger, &step);
        changes::check_moves(ledger, &step);
        placement::check(ledger, &step);
        self.preemption.check(ledger, &step, took_effect);
        self.engine.check(ledger, &step, took_effect);
    }
}

/// Whether an executor's drain, or its removal, lets it start tasks of system jobs.
pub(super) fn keeps_system_tasks(executor: &pb::Executor) -> bool {
    !executor.removing && [ExecutorDrain::Unspecified, ExecutorDrain::Closed].contains(&executor.drain())
}
