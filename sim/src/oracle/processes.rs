//! Checks the processes that really run on all machines, whatever masters and agents believe.

use super::{Invariant, Ledger, results::Claim};
use pb::{executor_call::Body, executor_call_reply::Body as Answer};
use quorate_core::{
    agent::ProcessEvent,
    types::{AttemptId, CallKey, Epoch, ExecutorId, Index, TaskKey, Term, Time},
};
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet};

/// A running process.
#[derive(Clone, Debug)]
struct RunningProcess {
    attempt: AttemptId,
    machine: u8,
    executor: Option<ExecutorId>,
    /// The entry that created its job.
    created: Index,
    slots: u32,
}

/// A process as its machine reports it.
#[derive(Clone, Copy, Debug)]
pub struct ProcessReport {
    /// A unique number.
    pub serial: u64,
    /// The machine.
    pub machine: u8,
    /// The id with which its agent was registered.
    pub executor: Option<ExecutorId>,
    /// How many slots the executor has.
    pub slots: u32,
}

/// The job, the task's number and the epoch.
type Attempt = (String, u32, u64);

/// The state of these rules.
#[derive(Default)]
pub struct ProcessRules {
    /// The started attempts, with the slots of each.
    started: BTreeMap<AttemptId, u32>,
    /// The exit codes of attempts that ended by themselves.
    exits: BTreeMap<AttemptId, i32>,
    /// How the processes of attempts have ended.
    ends: BTreeMap<AttemptId, (pb::AttemptEnd, i32)>,
    /// The attempts that their agent has told to end.
    ordered: BTreeSet<AttemptId>,
    /// The attempts that have come up, and have passed a health check if they have one.
    healthy: BTreeSet<AttemptId>,
    /// The attempts that have a health check.
    checked: BTreeSet<AttemptId>,
    /// Unanswered calls, with their term, registration and attempt.
    calls: BTreeMap<(u8, CallKey), (Term, u64, Attempt)>,
    /// Attempts that an agent refused for good.
    refused: BTreeSet<Attempt>,
    /// For each run of an agent and each registration, the highest term of an accepted call. Registrations are separate because another
    /// cluster has its own terms.
    terms: BTreeMap<(u8, u64, u64), Term>,
    runs: BTreeMap<u64, RunningProcess>,
    by_task: BTreeMap<(TaskKey, Index), BTreeSet<u64>>,
    frozen: BTreeSet<u8>,
    /// Attempts up to this epoch belong to a cluster that was given up. The new cluster can only wait until their leases have expired.
    orphans: Epoch,
}

impl ProcessRules {
    /// An agent starts an attempt with a deadline for its guard.
    pub fn start(&mut self, ledger: &mut Ledger, machine: u8, attempt: &AttemptId, slots: u32) {
        let fresh = self.started.insert(attempt.clone(), slots).is_none();
        ledger.check(Invariant::StartedOnce, fresh, || {
            format!("machine {machine} starts attempt {attempt}, which was started before")
        });
    }

    /// Checks a deadline that an agent gives its guards. `acknowledged`: the end of its lease by its own clock.
    #[allow(clippy::unused_self, reason = "it belongs to the rules of ground truth")]
    pub fn deadline(&self, ledger: &mut Ledger, machine: u8, deadline: Time, acknowledged: Time) {
        ledger.check(Invariant::DeadlineKept, deadline <= acknowledged, || {
            format!("machine {machine} lets its work run until {deadline:?}; its lease lasts until {acknowledged:?}")
        });
    }

    /// A process runs. `created`: the entry that created its job.
    pub fn up(&mut self, ledger: &mut Ledger, seen: ProcessReport, attempt: &AttemptId, created: Index) {
        let ProcessReport { serial, machine, executor, slots: most } = seen;
        let slots = self.started.get(attempt).copied().unwrap_or(1);
        self.healthy.extend((!self.checked.contains(attempt)).then(|| attempt.clone()));
        self.runs
            .insert(serial, RunningProcess { attempt: attempt.clone(), machine, executor, created, slots });
        let here = self.runs.values().filter(|runs| executor.is_some() && runs.executor == executor);
        let taken: u32 = here.map(|runs| runs.slots).sum();
        ledger.check(Invariant::SlotsKept, taken <= most, || {
            format!("machine {machine} runs {attempt} and others of executor {executor:?} on {taken} slots of {most}")
        });
        let task = (attempt.task.clone(), created);
        self.by_task.entry(task.clone()).or_default().insert(serial);
        self.one(ledger, &task);
    }

    /// Checks a process that has just come up against those of other jobs with its id. `since`: the entry from which on the
    /// feature level has promised that.
    pub fn has_its_id(&self, ledger: &mut Ledger, serial: u64, since: Option<Index>) {
        let Some(since) = since else { return };
        let counts = |runs: &&RunningProcess| {
            runs.attempt.epoch > self.orphans.max(Epoch(since.0)) && !self.frozen.contains(&runs.machine)
        };
        let Some(new) = self.runs.get(&serial).filter(counts) else { return };

        let is_namesake =
            |it: &&RunningProcess| it.attempt.task.job == new.attempt.task.job && it.created != new.created;
        let other = self.runs.values().filter(counts).find(is_namesake);
        ledger.check(Invariant::IdFree, other.is_none(), || format!("{new:?} runs beside {other:?}"));
    }

    /// The command of an attempt ended by itself.
    pub fn exited(&mut self, attempt: &AttemptId, code: i32) {
        self.exits.insert(attempt.clone(), code);
    }

    /// An attempt that is being started has a health check.
    pub fn awaits_check(&mut self, attempt: &AttemptId) {
        self.checked.insert(attempt.clone());
    }

    /// A health check of an attempt has passed.
    pub fn passed(&mut self, attempt: &AttemptId) {
        self.healthy.insert(attempt.clone());
    }

    /// An agent tells an attempt to end.
    pub fn ordered(&mut self, attempt: &AttemptId) {
        self.ordered.insert(attempt.clone());
    }

    /// A process has ended with this event.
    pub fn ended(&mut self, attempt: &AttemptId, event: &ProcessEvent) {
        if let ProcessEvent::Ended { end, code, .. } = event {
            self.ends.insert(attempt.clone(), (*end, *code));
        }
    }

    /// An agent received a call.
    pub fn called(&mut self, machine: u8, key: CallKey, call: &pb::ExecutorCall) {
        let (header, attempt) = match &call.body {
            Some(Body::PreDispatch(call)) => (call.header, call.attempt.clone()),
            Some(Body::Confirm(call)) => (call.header, call.attempt.clone()),
            Some(Body::Stop(call)) => (call.header, call.attempt.clone()),
            None => (None, None),
        };
        let attempt = attempt.unwrap_or_default();
        let term = Term(header.map_or(0, |header| header.term));
        let executor = header.map_or(0, |header| header.executor);
        self.calls.insert((machine, key), (term, executor, (attempt.job, attempt.number, attempt.epoch)));
    }

    /// Checks an agent's answer to a call.
    pub fn call_answered(
        &mut self,
        ledger: &mut Ledger,
        (machine, run): (u8, u64),
        key: CallKey,
        reply: &pb::ExecutorCallReply,
    ) {
        let Some((term, executor, attempt)) = self.calls.remove(&(machine, key)) else { return };
        if let Some(Answer::Refusal(refusal)) = &reply.body {
            if refusal.code() == pb::RefusalCode::Stale {
                self.refused.insert(attempt);
            }
            return;
        }
        let newest = self.terms.entry((machine, run, executor)).or_insert(term);
        ledger.check(Invariant::StaleCall, *newest <= term, || {
            format!("machine {machine} takes a call of term {term}, and took one of term {newest} before")
        });
        *newest = term.max(*newest);
    }

    /// Checks a claim of the log about what really ran.
    pub fn claimed(&self, ledger: &mut Ledger, claim: &Claim) {
        match claim {
            Claim::Finished(index, attempt) => {
                let exit = self.exits.get(attempt).copied();
                ledger.check(Invariant::ResultTrue, exit == Some(0), || {
                    format!("entry {index} says that {attempt} finished; its exit code is {exit:?}")
                });
            }
            Claim::Online(index, attempt) => {
                ledger.check(Invariant::ResultTrue, self.healthy.contains(attempt), || {
                    format!("entry {index} says that {attempt} is online, which it never was")
                });
            }
            Claim::Ended(index, attempt, end, code) => {
                let real = self.ends.get(attempt).filter(|(end, _)| *end != pb::AttemptEnd::Stopped);
                let is_true = match real {
                    _ if self.ordered.contains(attempt) => true,
                    Some(real) => *real == (*end, *code),
                    None => !matches!(end, pb::AttemptEnd::Exited | pb::AttemptEnd::Signaled),
                };
                ledger.check(Invariant::ResultTrue, is_true, || {
                    format!("entry {index} says that {attempt} ended as {end:?} with {code}; really it was {real:?}")
                });
            }
            Claim::Refused(index, attempt) => {
                let key = (attempt.task.job.as_str().to_owned(), attempt.task.number, attempt.epoch.0);
                ledger.check(Invariant::RefusalTrue, self.refused.contains(&key), || {
                    format!("entry {index} says that {attempt} was refused for good, which no executor did")
                });
            }
            Claim::Quiet(index, job, begun) => {
                let mut own = self.runs.values().filter(|runs| runs.attempt.epoch > self.orphans);
                let left = own.find(|runs| {
                    runs.attempt.task.job == *job
                        && (begun.0..=index.0).contains(&runs.attempt.epoch.0)
                        && !self.frozen.contains(&runs.machine)
                });
                ledger.check(Invariant::CancelWaits, left.is_none(), || {
                    let (attempt, machine) = left.map_or((None, 0), |runs| (Some(&runs.attempt), runs.machine));
                    format!("entry {index} ends the canceled job {job}; {attempt:?} still runs on machine {machine}")
                });
            }
        }
    }

    /// A process and all its descendants have ended.
    pub fn down(&mut self, serial: u64) {
        if let Some(runs) = self.runs.remove(&serial)
            && let Some(all) = self.by_task.get_mut(&(runs.attempt.task, runs.created))
        {
            all.remove(&serial);
        }
    }

    fn one(&self, ledger: &mut Ledger, task: &(TaskKey, Index)) {
        let awake =
            |serial: &&u64| self.runs.get(serial).is_some_and(|runs| !self.frozen.contains(&runs.machine));
        let live: Vec<&u64> = self.by_task.get(task).into_iter().flatten().filter(awake).collect();
        ledger.check(Invariant::OneAttemptRuns, live.len() <= 1, || {
            let runs: Vec<String> = live
                .iter()
                .filter_map(|serial| self.runs.get(serial))
                .map(|runs| format!("{} on machine {}", runs.attempt, runs.machine))
                .collect();
            format!("task {} runs as {}", task.0, runs.join(" and as "))
        });
    }

    /// A machine is frozen, so its processes do not run.
    pub fn freeze(&mut self, machine: u8) {
        self.frozen.insert(machine);
    }

    /// A machine continues. Processes that its guards kill at once are already removed.
    pub fn thaw(&mut self, ledger: &mut Ledger, machine: u8) {
        self.frozen.remove(&machine);
        let here = self.runs.values().filter(|runs| runs.machine == machine);
        let tasks: BTreeSet<_> = here.map(|runs| (runs.attempt.task.clone(), runs.created)).collect();
        for task in tasks {
            self.one(ledger, &task);
        }
    }

    /// Checks an executor that the cluster has declared lost: none of its tasks may run.
    pub fn departed(&self, ledger: &mut Ledger, executor: ExecutorId) {
        let left = self
            .runs
            .values()
            .find(|runs| runs.executor == Some(executor) && !self.frozen.contains(&runs.machine));
        ledger.check(Invariant::DeathLast, left.is_none(), || {
            format!(
                "executor {executor} is taken out of the cluster; it still runs {:?}",
                left.map(|runs| runs.attempt.to_string())
            )
        });
    }

    /// The cluster that gave epochs up to this index is given up. Attempts that it started may still begin to run.
    pub const fn orphan_all(&mut self, last: Index) {
        self.orphans = Epoch(last.0);
    }

    /// How many processes run.
    #[must_use]
    pub fn running(&self) -> usize {
        self.runs.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_core::types::JobId;

    fn seen(serial: u64, machine: u8, executor: u64) -> ProcessReport {
        ProcessReport { serial, machine, executor: Some(ExecutorId(executor)), slots: 9 }
    }

    fn attempt(epoch: u64) -> AttemptId {
        AttemptId { task: TaskKey { job: JobId::parse("a").unwrap(), number: 0 }, epoch: Epoch(epoch) }
    }

    #[test]
    fn two_running_attempts_are_seen_and_frozen_ones_do_not_count() {
        let (mut rules, mut ledger) = (ProcessRules::default(), Ledger::default());
        rules.up(&mut ledger, seen(1, 0, 1), &attempt(1), Index(1));
        rules.freeze(0);
        rules.departed(&mut ledger, ExecutorId(1));
        rules.up(&mut ledger, seen(2, 1, 2), &attempt(2), Index(1));
        assert_eq!(ledger.violation, None);
        rules.thaw(&mut ledger, 0);
        assert_eq!(ledger.first_violation().unwrap().rule, Invariant::OneAttemptRuns);
    }

    #[test]
    fn work_that_outlives_its_executor_is_seen() {
        let (mut rules, mut ledger) = (ProcessRules::default(), Ledger::default());
        rules.up(&mut ledger, seen(1, 0, 1), &attempt(1), Index(1));
        rules.departed(&mut ledger, ExecutorId(1));
        assert_eq!(ledger.violation.take().unwrap().rule.widen(), Invariant::DeathLast);
        rules.down(1);
        rules.departed(&mut ledger, ExecutorId(1));
        rules.deadline(&mut ledger, 0, Time(5), Time(5));
        rules.start(&mut ledger, 0, &attempt(1), 1);
        assert_eq!(ledger.violation, None);
        rules.start(&mut ledger, 1, &attempt(1), 1);
        assert_eq!(ledger.first_violation().unwrap().rule, Invariant::StartedOnce);
    }
}
