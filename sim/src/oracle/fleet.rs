//! Tracks drained executors, and executors that cannot start tasks, from the committed log, independently of the state's own tables.

use super::{
    Invariant, Ledger,
    reading::{refusal, registration},
};
use pb::{AttemptEnd, ExecutorDrain, JobState, TaskState};
use quorate_core::{
    command::{LogCommand, LogProposal},
    level::{LOST_ONCE_LEVEL, OPERATED_LEVEL, V2_LEVEL},
    limits::{ASIDE_MS, EXECUTOR_UNABLE},
    state::{ApplyOutcome, RecordId, State},
    trace::ClusterEvent,
    types::{ExecutorId, Index, JobId},
};
use quorate_proto::v1::{self as pb, client_reply::Body};
use std::collections::{BTreeMap, BTreeSet};

/// The state of these rules.
#[derive(Default)]
pub struct Fleet {
    /// The name of each executor, which identifies its machine.
    names: BTreeMap<ExecutorId, String>,
    /// The names under which each directory id was registered.
    directories: BTreeMap<u64, BTreeSet<String>>,
    /// The names of the registrations that have got a new directory id as copies.
    copies: BTreeSet<String>,
    /// The drain state by name. An executor that is not in it takes tasks.
    wanted: BTreeMap<String, ExecutorDrain>,
    /// When each executor was last set aside, in cluster time, and how many times in a row.
    unable: BTreeMap<ExecutorId, (u64, u32)>,
}

impl Fleet {
    /// An entry was applied.
    pub(crate) fn check_entry(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        index: Index,
        proposal: &LogProposal,
        applied: &ApplyOutcome,
        took_effect: bool,
    ) {
        if state.feature_level() < OPERATED_LEVEL {
            self.wanted.clear();
            self.unable.clear();
        }
        // An executor that has registered at a lower feature level reports its directory later.
        for record in &applied.touched {
            if let RecordId::Executor(executor) = record
                && let Some(executor) = state.executor(*executor).filter(|it| it.directory != 0)
            {
                self.directories.entry(executor.directory).or_default().insert(executor.name.clone());
                if state.executor_identity(ExecutorId(executor.id)).is_some_and(|it| it.copy_of != 0) {
                    self.copies.insert(executor.name.clone());
                }
            }
        }
        // The report that sets an executor aside may be about a task that was being stopped, and then leaves no trace in it.
        for event in &applied.events {
            if let ClusterEvent::ExecutorAside { executor: id, .. } = event
                && let Some(executor) = state.executor(*id)
            {
                self.unable.insert(*id, (state.time().0, executor.unable));
            }
        }
        if state.feature_level() >= V2_LEVEL {
            self.losses_listed(ledger, state, applied);
        }
        if !took_effect || refusal(&applied.reply).is_some() {
            return;
        }
        match (&proposal.command, &applied.reply.body) {
            (command, Some(Body::RegisterExecutor(reply))) if let Some(request) = registration(command) => {
                let id = ExecutorId(reply.executor);
                let is_takeover = self.names.insert(id, request.name.clone()).is_some();
                let stored = state.executor(id).map(|it| (it.slots, &it.labels, &it.address));
                ledger.check(
                    Invariant::Fits,
                    stored == Some((request.slots, &request.labels, &request.address)),
                    || format!("entry {index} stores {request:?} as {stored:?}"),
                );

                let wanted = self.wanted.get(&request.name).copied().unwrap_or_default();
                let found = state.executor(id).map(pb::Executor::drain);
                let holds = found == Some(wanted) && (is_takeover || wanted != ExecutorDrain::Leaving);
                ledger.check(Invariant::Drained, holds || self.is_clone(&request.name), || {
                    format!(
                        "entry {index} registers {} as {found:?}; an operator wants {wanted:?}",
                        request.name
                    )
                });
            }
            (LogCommand::DrainExecutor { executor, drain, deadline_ms }, _) => {
                let due = if *drain == ExecutorDrain::Unspecified {
                    0
                } else {
                    state.time().plus_ms(*deadline_ms).0
                };
                let stored = state.executor(*executor).map_or(due, |it| it.drain_deadline_ms);
                ledger.check(Invariant::DrainKind, stored == due, || {
                    format!("entry {index} drains executor {executor} until {stored}, in place of {due}")
                });
                self.wants(*executor, *drain);
            }
            (LogCommand::RemoveExecutor { executor }, _) if state.feature_level() >= OPERATED_LEVEL => {
                self.wants(*executor, ExecutorDrain::Leaving);
            }
            _ => {}
        }
    }

    /// Whether the masters may have taken a machine for another, because the two have shared a directory id, or for
    /// two, because a delayed registration of its earlier process looks like that of a copy.
    fn is_clone(&self, name: &str) -> bool {
        self.copies.contains(name)
            || self.directories.values().any(|names| names.len() > 1 && names.contains(name))
    }

    /// Checks that a machine which has lost its lease is registered, drained or listed as lost, and that none is both back and lost.
    fn losses_listed(&self, ledger: &mut Ledger, state: &State, applied: &ApplyOutcome) {
        for event in &applied.events {
            let name = match event {
                ClusterEvent::ExecutorGone { executor, lost: true } => self.names.get(executor),
                ClusterEvent::ExecutorRegistered { executor } => state.executor(*executor).map(|it| &it.name),
                _ => None,
            };
            let Some(name) = name.filter(|name| !self.is_clone(name)) else { continue };

            let is_missed = !self.wanted.contains_key(name) && state.executors().all(|it| it.name != *name);
            let listed = state.lost_executors().filter(|it| it.name == *name).count();
            let surplus = listed.checked_sub(usize::from(is_missed));
            let may_be_twice = state.feature_level() < LOST_ONCE_LEVEL && surplus == Some(1);
            ledger.check(Invariant::LossListed, surplus == Some(0) || may_be_twice, || {
                format!(
                    "after entry {}, {name} is listed as lost {listed} times; it is missed: {is_missed}",
                    state.index()
                )
            });
        }
    }

    /// A new cluster takes over this state.
    pub fn inherit(&mut self, state: &State) {
        self.wanted = state.drained().map(|away| (away.name.clone(), away.drain())).collect();
        self.unable.clear();
    }

    /// Checks a desired set that was made from this state.
    pub fn told(ledger: &mut Ledger, state: &State, executor: ExecutorId, beat: &pb::HeartbeatReply) {
        super::declared::told(ledger, state, executor, beat);
        stops_have_reasons(ledger, state, executor, beat);

        let Some(executor) = state.executor(executor).filter(|it| state.time().0 < it.drain_deadline_ms)
        else {
            return;
        };
        let is_held = |attempt: &pb::AttemptKey| {
            let mut tasks = state.held(ExecutorId(executor.id)).filter_map(|key| state.task(key));
            tasks.any(|it| (&it.job, it.number, it.epoch) == (&attempt.job, attempt.number, attempt.epoch))
        };
        let mut moving = BTreeMap::<&str, u32>::new();
        for attempt in beat.desired.iter().filter(|one| one.stop).filter_map(|one| one.attempt.as_ref()) {
            let job = JobId::parse(&attempt.job).and_then(|id| state.job(&id));
            if job.is_some_and(|job| job.state() != JobState::Canceling && job.progress.is_none())
                && is_held(attempt)
            {
                *moving.entry(&attempt.job).or_default() += 1;
            }
        }
        let many = moving.iter().find(|(_, tasks)| **tasks > 1);
        ledger.check(Invariant::DrainKind, many.is_none(), || {
            format!("executor {} is told to give up several tasks of a job at once: {many:?}", executor.id)
        });
    }

    fn wants(&mut self, executor: ExecutorId, drain: ExecutorDrain) {
        let Some(name) = self.names.get(&executor) else { return };
        if drain == ExecutorDrain::Unspecified {
            self.wanted.remove(name);
            let same = |id: &ExecutorId| self.names.get(id) == Some(name);
            self.unable.retain(|id, _| !same(id));
        } else {
            self.wanted.insert(name.clone(), drain);
        }
    }

    /// Checks a change of a task.
    pub fn task(&mut self, ledger: &mut Ledger, state: &State, (old, new): (&pb::Task, &pb::Task)) {
        if state.feature_level() < OPERATED_LEVEL {
            return;
        }
        let (now, executor) = (state.time().0, ExecutorId(new.executor));
        if new.state() == TaskState::Online && old.state() != TaskState::Online {
            // Tasks that it got before do not show what it can do now.
            self.unable.retain(|id, (since, _)| *id != executor || *since + ASIDE_MS.0 > now);
        }
        // The task may get another executor in the same entry.
        let ended = old.executor != 0 && (new.executor == 0 || new.epoch != old.epoch);
        if ended && new.last_end() == AttemptEnd::NotStarted && new.last_code == EXECUTOR_UNABLE {
            let id = ExecutorId(old.executor);
            let times = state.executor(id).map_or(0, |executor| executor.unable);
            // Other tasks that it got at the same time are no further evidence.
            let was_closed = state.executor(id).is_some_and(|it| it.unable == 0 && it.aside_until_ms != 0);
            if !was_closed && (times == 0 || self.unable.get(&id).is_none_or(|(_, known)| *known != times)) {
                self.unable.insert(id, (now, times));
            }
            ledger.check(Invariant::Unable, new.failures_total == old.failures_total, || {
                format!("task {}.{} counts a failure: {}", new.job, new.number, new.last_message)
            });
        }
        if new.epoch != old.epoch {
            let aside = self.unable.get(&executor).map_or(0, |(since, _)| since + ASIDE_MS.0);
            ledger.check(Invariant::Unable, aside <= now, || {
                format!(
                    "task {}.{} goes to executor {executor} at {now}, set aside until {aside}",
                    new.job, new.number
                )
            });
        }
    }
}

/// Checks that a desired set names each task of its executor, and stops none without a reason.
fn stops_have_reasons(ledger: &mut Ledger, state: &State, id: ExecutorId, beat: &pb::HeartbeatReply) {
    let Some(executor) = state.executor(id) else { return };
    let is_emptied =
        executor.removing || ![ExecutorDrain::Unspecified, ExecutorDrain::Closed].contains(&executor.drain());

    for key in state.held(id) {
        let Some((task, job)) = state.task(key).zip(state.job(&key.job)) else { continue };
        let is_own =
            |it: &pb::AttemptKey| (&it.job, it.number, it.epoch) == (&task.job, task.number, task.epoch);
        let desired = beat.desired.iter().find(|it| it.attempt.as_ref().is_some_and(is_own));

        let may_move = job.specification().r#type() == pb::JobType::Service
            || executor.drain_deadline_ms <= state.time().0;
        let may_stop =
            job.state() == JobState::Canceling || !task.stopping.is_empty() || (is_emptied && may_move);
        ledger.check(Invariant::DrainKind, desired.is_some_and(|it| may_stop || !it.stop), || {
            format!("{executor:?} is told {desired:?} about task {key}")
        });
    }
}
