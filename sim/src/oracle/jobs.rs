//! Checks jobs, tasks and executors along the committed log, as far as that is possible without knowing what really runs.

pub use super::{reading::job_ended, results::Claim};

use super::{
    Invariant, Ledger,
    declared::keeps_system_tasks,
    delays,
    fleet::Fleet,
    reading::{is_resumed, refusal, registration},
    results,
};
use crate::metrics::situation::Situation;
use quorate_core::{
    command::{LogCommand, LogProposal},
    contract::LogPosition,
    level::SAFEGUARDS_LEVEL,
    limits::REFUSED_WAIT_MS,
    state::{ApplyOutcome, RecordId, State},
    types::{AttemptId, Epoch, ExecutorId, Index, JobId, TaskKey, Term},
};
use quorate_proto::v1::{self as pb, AttemptEnd, JobState, TaskState};
use std::collections::{BTreeMap, BTreeSet};

/// The time for which an executor was registered.
#[derive(Clone, Copy, Debug)]
pub struct Registered {
    /// The incarnation of its agent.
    pub incarnation: u64,
    /// The entry that registered it.
    pub from: Index,
    /// The entry that removed it.
    pub to: Option<Index>,
}

/// Unused, and kept because earlier releases have it.
pub const CROWDED_BYTES: core::ops::Range<usize> = 2..10_000;

/// The state of these rules.
#[derive(Default)]
pub struct Jobs {
    /// Claims since this list was last taken.
    pub claims: Vec<Claim>,
    /// The states of each job, with the index from which on each applied; `None`: deleted.
    pub history: BTreeMap<String, Vec<(Index, Option<JobState>)>>,
    /// All executors that were ever registered.
    pub executors: BTreeMap<ExecutorId, Registered>,
    /// Executors that were removed since this list was last taken.
    pub departed: Vec<ExecutorId>,
    /// The rules for drained executors, and for those that cannot start tasks.
    pub fleet: Fleet,
    /// The entry from which on the cluster has been at [`SAFEGUARDS_LEVEL`] or above.
    pub safeguarded_since: Option<Index>,
    tasks: BTreeMap<TaskKey, pb::Task>,
    /// The tasks that are being stopped at their time limit.
    overdue: BTreeSet<TaskKey>,
    /// The deadline of each cancellation in progress.
    cancels: BTreeMap<JobId, u64>,
    /// The entry that has last retried each job.
    retried: BTreeMap<JobId, Index>,
    /// The entries that have retried a job which had ended below [`SAFEGUARDS_LEVEL`].
    unguarded_retries: BTreeMap<String, Vec<Index>>,
    /// Unused, and kept because earlier releases have it.
    pub ends_at: Option<Index>,
}

const fn task_ended(state: TaskState) -> bool {
    matches!(state, TaskState::Finished | TaskState::Failed | TaskState::Canceled)
}

const fn job_edge(from: JobState, to: JobState) -> bool {
    use JobState::{Canceling, Created, Running};
    match (from, to) {
        (Created, Running | Canceling) | (Running, Canceling) => true,
        (Created | Running | Canceling, to) if job_ended(to) => true,
        (from, to) => from as i32 == to as i32,
    }
}

impl Jobs {
    /// The state of a job at an index.
    #[must_use]
    pub fn job_at(&self, id: &str, index: Index) -> Option<JobState> {
        let history = self.history.get(id)?;
        let place = history.partition_point(|(from, _)| *from <= index);
        history.get(place.checked_sub(1)?)?.1
    }

    /// The entry that created the job with this id that existed at an index. It distinguishes jobs with the same id.
    #[must_use]
    pub fn created(&self, id: &str, index: Index) -> Index {
        let history = self.history.get(id).map_or(&[][..], Vec::as_slice);
        let before = &history[..history.partition_point(|(from, _)| *from <= index)];
        let gone = before.iter().rposition(|(_, state)| state.is_none()).map_or(0, |place| place + 1);
        before.get(gone).map_or(Index(0), |(from, _)| *from)
    }

    /// The entry from which on the attempts of a task exclude each other. Below [`SAFEGUARDS_LEVEL`], the masters forget
    /// the attempts of a job that has ended, so a later retry cannot wait for them.
    pub(crate) fn exclusive_since(&self, id: &str, index: Index) -> Index {
        let retries = self.unguarded_retries.get(id).into_iter().flatten().filter(|at| **at <= index);
        retries.copied().fold(self.created(id, index), Index::max)
    }

    fn job_now(&self, id: &str) -> Option<JobState> {
        self.history.get(id)?.last()?.1
    }

    /// Whether an executor was registered at an index.
    #[must_use]
    pub fn executor_at(&self, id: ExecutorId, index: Index) -> bool {
        let within = |life: &Registered| life.from <= index && life.to.is_none_or(|to| index < to);
        self.executors.get(&id).is_some_and(within)
    }

    /// A new cluster takes over this state. Its executors count as lost, and their tasks wait.
    pub fn inherit(&mut self, state: &State) {
        let index = state.index();
        for (id, life) in &mut self.executors {
            if life.to.is_none() && state.executor(*id).is_none() {
                life.to = Some(index);
            }
        }
        self.tasks.retain(|key, task| state.task(key).map(|now| task.clone_from(now)).is_some());
        let now = |id: &str| JobId::parse(id).and_then(|id| state.job(&id)).map(pb::Job::state);
        for (id, history) in &mut self.history {
            let now = now(id);
            if history.last().is_some_and(|(_, last)| *last != now) {
                history.push((index, now));
            }
        }
        // The cancellation is complete if only lost tasks were left.
        let canceling = |id: &JobId| state.job(id).is_some_and(|job| job.state() == JobState::Canceling);
        self.cancels.retain(|id, _| canceling(id));
        self.safeguarded_since = None;
        self.claims.clear();
        self.departed.clear();
        self.fleet.inherit(state);
    }

    /// Checks an applied entry. `took_effect`: it was neither refused nor a repetition.
    pub(crate) fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        at: LogPosition,
        proposal: &LogProposal,
        applied: &ApplyOutcome,
        took_effect: bool,
    ) {
        let index = at.index;
        let is_safeguarded = state.feature_level() >= SAFEGUARDS_LEVEL;
        self.safeguarded_since = is_safeguarded.then(|| self.safeguarded_since.unwrap_or(index));

        if took_effect && let LogCommand::SubmitJob { id: Some(id), .. } = &proposal.command {
            let before = self.job_now(id.as_str());
            ledger.check(Invariant::OneCreate, before.is_none(), || {
                format!("entry {index} creates job {id}, which is there and {before:?}")
            });
        }

        // An entry whose request id was used before gets the earlier response. Below level 11, that may be the response
        // to a different request.
        let own_refusal = refusal(&applied.reply).filter(|_| applied.reply.index == index.0);
        if let LogCommand::SubmitJob { id: Some(id), .. } = &proposal.command
            && let Some(refusal) = own_refusal
            && refusal.code() == pb::RefusalCode::AlreadyExists
        {
            let before = self.job_now(id.as_str());
            ledger.check(Invariant::OneCreate, before.is_some(), || {
                format!("entry {index} refuses to create job {id}: {refusal:?}; it is not there")
            });
        }
        if let LogCommand::DeleteJob { id } = &proposal.command
            && let Some(refusal) = own_refusal
        {
            let before = self.job_now(id.as_str());
            let holds = match refusal.code() {
                pb::RefusalCode::NotFound => before.is_none(),
                pb::RefusalCode::Precondition => {
                    let parent = state.job(id).and_then(|job| self.job_now(&job.progress().parent));
                    before.into_iter().chain(parent).any(|state| !job_ended(state))
                }
                _ => true,
            };
            ledger.check(Invariant::DeleteTaken, holds, || {
                format!("entry {index} refuses to delete job {id}: {refusal:?}; it is {before:?}")
            });
        }
        if let LogCommand::AttemptRefused { attempt, .. } = &proposal.command
            && applied.touched.iter().any(RecordId::predates_level_10)
        {
            self.claims.push(Claim::Refused(index, attempt.clone()));
        }
        self.fleet.check_entry(ledger, state, index, proposal, applied, took_effect);
        let claims = results::check(
            ledger,
            state,
            &proposal.command,
            &applied.touched,
            &self.tasks,
            &mut self.overdue,
        );
        self.claims.extend(claims);

        if let (LogCommand::RetryJob { id }, true) = (&proposal.command, took_effect) {
            self.reopen(state, index, id);
        }

        // Tasks before jobs, because a job that has ended must not have unfinished tasks.
        for key in &applied.touched {
            match key {
                RecordId::Executor(id) => self.executor(ledger, state, index, *id),
                RecordId::Task(key) => self.task(ledger, state, index, key, &applied.touched),
                _ => {}
            }
        }
        for key in &applied.touched {
            if let RecordId::Job(id) = key {
                self.job(ledger, state, proposal, id);
            }
        }
        if took_effect && refusal(&applied.reply).is_none() {
            self.accepted(ledger, state, index, &proposal.command);
        }
    }

    /// Does nothing, and is kept because earlier releases have it. The jobs model checks the deadlines of cancellations.
    pub const fn term_begins(&mut self, _: Term) {}

    /// A retry takes a job, its steps and their tasks back to their first states, unless they have finished.
    fn reopen(&mut self, state: &State, index: Index, id: &JobId) {
        for (own, _) in state.jobs().filter(|(own, job)| *own == id || job.progress().parent == id.as_str()) {
            if !matches!(self.job_now(own.as_str()), Some(JobState::Failed | JobState::Canceled)) {
                continue;
            }
            self.retried.insert(own.clone(), index);
            let history = self.history.entry(own.to_string()).or_default();
            if history.last().map(|(ended, _)| *ended) < self.safeguarded_since {
                self.unguarded_retries.entry(own.to_string()).or_default().push(index);
            }
            history.push((index, Some(JobState::Created)));

            for (key, _) in state.tasks(own) {
                let task = self.tasks.get_mut(key).filter(|task| task.state() != TaskState::Finished);
                task.into_iter().for_each(|task| task.set_state(TaskState::Pending));
            }
        }
    }

    /// Checks the effect of an accepted command.
    fn accepted(&mut self, ledger: &mut Ledger, state: &State, index: Index, command: &LogCommand) {
        if let LogCommand::RemoveExecutor { executor } = command {
            let leaving = |it: &pb::Executor| it.removing || it.drain() == pb::ExecutorDrain::Leaving;
            let leaves = state.executor(*executor).is_none_or(leaving);
            ledger.check(Invariant::Removing, leaves, || {
                format!("entry {index} does not mark executor {executor}")
            });
        }
        if let Some(request) = registration(command) {
            let ended = ExecutorId(request.ended_executor);
            let former = self.executors.get(&ended);
            let goes = former.is_some_and(|life| life.to == Some(index));
            let named = former.is_some_and(|life| life.incarnation == request.ended_incarnation);
            let holds = if named { state.executor(ended).is_none() } else { !goes };
            ledger.check(Invariant::Replaced, holds, || {
                format!(
                    "entry {index} registers in place of executor {ended} of incarnation {}; it is {:?}",
                    request.ended_incarnation,
                    state.executor(ended)
                )
            });
        }
        if let LogCommand::CancelJob { id, .. } = command {
            let after = self.job_now(id.as_str());
            let holds = after.is_some_and(|after| after == JobState::Canceling || job_ended(after));
            ledger.check(Invariant::CancelKept, holds, || {
                format!("entry {index} cancels job {id}, which is then {after:?}")
            });
        }
    }

    fn executor(&mut self, ledger: &mut Ledger, state: &State, index: Index, id: ExecutorId) {
        let there = state.executor(id).is_some();
        match self.executors.get_mut(&id) {
            None => {
                let last = self.executors.keys().next_back().copied();
                ledger.check(Invariant::ExecutorFresh, there && last.is_none_or(|last| last < id), || {
                    format!("entry {index} registers executor {id}; the last one was {last:?}")
                });
                let incarnation = state.executor(id).map_or(0, |executor| executor.incarnation);
                self.executors.insert(id, Registered { incarnation, from: index, to: None });
            }
            Some(life) => {
                ledger.check(Invariant::ExecutorFresh, !there || life.to.is_none(), || {
                    format!("entry {index} brings executor {id} back, which went at {:?}", life.to)
                });
                // A restarted executor may take over its registration.
                life.incarnation = state.executor(id).map_or(life.incarnation, |it| it.incarnation);
                if !there && life.to.is_none() {
                    life.to = Some(index);
                    self.departed.push(id);
                }
            }
        }
    }

    fn task(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        index: Index,
        key: &TaskKey,
        touched: &[RecordId],
    ) {
        let Some(new) = state.task(key) else {
            self.tasks.remove(key);
            return;
        };
        let Some(old) = self.tasks.insert(key.clone(), new.clone()) else {
            let fresh = new.epoch == 0 || new.state() == TaskState::Assigned || is_resumed(state, None, new);
            ledger.check(Invariant::TaskEdges, fresh, || format!("entry {index} makes task {key}: {new:?}"));
            return;
        };
        let told = || format!("entry {index} moves task {key} from {} to {}", brief(&old), brief(new));
        let (from, to) = (old.state(), new.state());
        let same_epoch = new.epoch == old.epoch;
        if task_ended(from) {
            ledger.check(Invariant::TerminalStays, from == to && same_epoch, told);
            return;
        }
        let edge = match to {
            _ if is_resumed(state, Some(&old), new) => true,
            TaskState::Assigned => {
                (same_epoch && from == to && old.executor == new.executor) || new.epoch > old.epoch
            }
            TaskState::Online => {
                same_epoch
                    && matches!(from, TaskState::Assigned | TaskState::Online)
                    && old.executor == new.executor
            }
            TaskState::Pending | TaskState::Failed | TaskState::Canceled => same_epoch,
            TaskState::Finished => same_epoch && from != TaskState::Pending,
            TaskState::Unspecified => false,
        };
        ledger.check(Invariant::TaskEdges, edge, told);
        if to == TaskState::Finished && from != to {
            let attempt = AttemptId { task: key.clone(), epoch: Epoch(new.epoch) };
            self.claims.push(Claim::Finished(index, attempt));
        }
        // A job that gets another version forgets the backoffs of the last.
        let is_switched =
            touched.iter().any(|it| matches!(it, RecordId::JobVersion((job, _)) if *job == key.job));
        if !is_switched && new.failures_total > old.failures_total {
            let retry = state.job(&key.job).and_then(|job| job.specification().retry).unwrap_or_default();
            // In microseconds, or a backoff of 1 ms would never grow.
            let grow = |us: u64, _| {
                (us * u64::from(retry.backoff_growth_percent.max(100)) / 100)
                    .min(retry.backoff_max_ms * 1_000)
            };
            let backoff_ms = (1..new.failures).fold(retry.backoff_initial_ms * 1_000, grow) / 1_000;
            delays::waits(ledger, state, (index, key), new, Some(backoff_ms.min(retry.backoff_max_ms)));
        }
        if new.moves > old.moves {
            delays::waits(ledger, state, (index, key), new, None);
        }
        self.fleet.task(ledger, state, (&old, new));
        let given_back = |task: &pb::Task| task.last_end() == AttemptEnd::Stopped;
        if old.executor != 0 && to == TaskState::Pending {
            let twice = given_back(new)
                && given_back(&old)
                && old.last_executor == old.executor
                && old.stopping.is_empty()
                && !is_switched;
            let waits = new.not_before_ms >= state.time().plus_ms(REFUSED_WAIT_MS).0;
            ledger.check(Invariant::GivenBack, waits || !twice, || {
                format!("{}; it waits until {}, at {}", told(), new.not_before_ms, state.time())
            });
        }
        if new.epoch == index.0 {
            let job = self.job_now(&new.job);
            let open = matches!(job, Some(JobState::Created | JobState::Running));
            ledger.check(Invariant::TerminalStays, open, || format!("{}; its job is {job:?}", told()));
            let executor = state.executor(ExecutorId(new.executor));
            ledger.check(Invariant::TaskEdges, executor.is_some(), || {
                format!("{}; there is no such executor", told())
            });
            let is_pinned = state.job(&key.job).is_some_and(|job| job.progress().executor != 0);
            let is_system = state.job(&key.job).is_some_and(|job| job.specification().is_system());
            let leaves = executor.is_some_and(|it| {
                if is_system { !keeps_system_tasks(it) } else { it.removing || (it.drain != 0 && !is_pinned) }
            });
            ledger.check(Invariant::Removing, !leaves, || format!("{}; that executor is to leave", told()));
        }
    }

    /// Checks a canceled job that has ended.
    fn canceled(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        index: Index,
        proposal: &LogProposal,
        id: &JobId,
    ) {
        let due = self.cancels.get(id).copied().unwrap_or(0);
        // A job that is not forced itself may end in the same entry, with its last child.
        let is_forced = |jobs: &[JobId]| jobs.contains(id) || state.time().0 >= due;
        if !matches!(&proposal.command, LogCommand::ForceCancel { jobs } if is_forced(jobs)) {
            if matches!(proposal.command, LogCommand::ForceCancel { .. }) {
                ledger.reach(Situation::ParentEndsWithForcedChild);
            }
            let created = state.job(id).map_or(0, |job| job.created_index);
            let begun = Index(created).max(self.retried.get(id).copied().unwrap_or(Index(0)));
            return self.claims.push(Claim::Quiet(index, id.clone(), begun));
        }
        ledger.check(Invariant::CancelWaits, state.time().0 >= due, || {
            format!(
                "entry {index} forces the cancel of job {id} at {}; it has time until {due}",
                state.time()
            )
        });
    }

    /// Checks a job that an entry has touched.
    fn job(&mut self, ledger: &mut Ledger, state: &State, proposal: &LogProposal, id: &JobId) {
        let index = state.index();
        let old = self.job_now(id.as_str());
        let record = state.job(id);
        let new = record.map(pb::Job::state);
        if let (Some(old), Some(new)) = (old, new) {
            let rule = if job_ended(old) { Invariant::TerminalStays } else { Invariant::JobForward };
            ledger.check(rule, job_edge(old, new), || {
                format!("entry {index} moves job {id} from {old:?} to {new:?}")
            });
        }
        if let (Some(old), None) = (old, new) {
            ledger.check(Invariant::DeleteTerminal, job_ended(old), || {
                format!("entry {index}, {:?}, removes job {id}, which was {old:?}", proposal.command)
            });
        }
        if old.is_none() && new.is_some() {
            let asked = matches!(
                proposal.command,
                LogCommand::SubmitJob { .. }
                    | LogCommand::Jobs { .. }
                    | LogCommand::ApplyJob { .. }
                    | LogCommand::RunJob { .. }
                    | LogCommand::StartRuns { .. }
            );
            ledger.check(Invariant::OneCreate, asked, || {
                format!("entry {index}, {:?}, makes job {id}", proposal.command)
            });
        }
        if let Some(record) = record.filter(|record| job_ended(record.state())) {
            for number in 0..record.specification().own_tasks() {
                let task = state.task(&TaskKey { job: id.clone(), number });
                let holds = task.is_some_and(|task| task_ended(task.state()));
                ledger.check(Invariant::TaskEdges, holds, || {
                    format!("entry {index}: job {id} is {:?}, its task {number} is {task:?}", record.state())
                });
            }
        }
        if old != new && new == Some(JobState::Canceled) {
            self.canceled(ledger, state, index, proposal, id);
        }
        match record {
            Some(job) if job.state() == JobState::Canceling => {
                self.cancels.insert(id.clone(), job.cancel_deadline_ms);
            }
            _ => _ = self.cancels.remove(id),
        }
        if old != new {
            self.history.entry(id.as_str().to_owned()).or_default().push((index, new));
        }
    }
}

fn brief(task: &pb::Task) -> String {
    format!("{:?}@{} on {}", task.state(), task.epoch, task.executor)
}
