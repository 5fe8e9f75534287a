//! What the user of a [website](crate::workloads::website) is promised, judged by the processes on the machines.
//!
//! The log is asked only whether the masters have heard of a process. One that they stop before that is not held against them.

use super::{Invariant, Ledger};
use crate::{
    common::fixtures::{SITE_BACKOFF_MAX_MS, SITE_SERVICE},
    machines::master::Master,
    plan::Site,
};
use core::time::Duration;
use quorate_core::{
    state::{State, StopCause},
    types::{AttemptId, Epoch, ExecutorId, Index, JobId, Term, Time},
};
use quorate_proto::v1 as pb;
use quorate_scenario::HealthyProcesses;
use std::collections::{BTreeMap, BTreeSet};

/// How often in a row a task may start on the one machine where it fails. It finds other room within as many backoffs.
const SPOILED_STARTS: u32 = 6;
/// How much later than `replace_after` a task may be given up, in cluster time: its timer waits for slow commits.
const REPLACED_WITHIN_MS: u64 = 2_000;

#[derive(Default)]
pub(crate) struct Availability {
    /// `None`: the plan has no website, or has chosen in two ways, or its faults are over.
    site: Option<Site>,
    has_chosen: bool,
    healthy: HealthyProcesses<u8>,
    /// Those of which the masters have heard, until they are asked to end.
    counted: BTreeSet<AttemptId>,
    /// Those that a fault has given a reason to stop.
    doomed: BTreeSet<AttemptId>,
    /// The attempts on drained executors.
    drained: BTreeMap<AttemptId, ExecutorId>,
    /// The tasks whose counted processes the cluster has stopped, until it has heard of the next.
    owed: BTreeSet<u32>,
    /// The processes that nobody has a reason to replace but their executor's absence, with the first end of a lease that they have outlived.
    undisturbed: BTreeMap<AttemptId, Option<Time>>,
    /// The attempts that have failed by themselves, by their machines' clocks.
    failed: BTreeMap<AttemptId, Time>,
    spoiled_starts: BTreeMap<u32, (Vec<pb::Pair>, u32)>,
    /// The images that each machine has fetched ahead.
    fetched: BTreeSet<(u8, String)>,
    /// The images for which a change has stopped a task: from which epoch on, and under which digest they have started since.
    pinned: BTreeMap<String, (Epoch, Option<String>)>,
    /// The attempts that the log has asked to stop.
    stopping: BTreeSet<AttemptId>,
    /// Since which cluster time the log has an attempt on an executor that is cut off, in milliseconds.
    unheard: BTreeMap<AttemptId, u64>,
    /// The highest term, and the cluster time at which its leader began to work. Each new leader renews all leases then.
    term: (Term, u64),
    /// Until an entry after this one is committed, the leader may not have begun: it first commits an entry of its term.
    begins_after: Option<Index>,
}

fn is_of_site(attempt: &AttemptId) -> bool {
    attempt.task.job.as_str() == SITE_SERVICE
}

impl Availability {
    pub(crate) fn choose(&mut self, site: Site) {
        let is_first = !core::mem::replace(&mut self.has_chosen, true);
        self.site = (is_first || self.site == Some(site)).then_some(site);
    }

    /// From now on the service may be canceled.
    pub(crate) const fn settle(&mut self) {
        self.site = None;
    }

    pub(crate) fn passed_check(&mut self, attempt: &AttemptId, machine: u8) {
        if is_of_site(attempt) {
            self.healthy.passed_check(attempt, machine);
        }
    }

    pub(crate) fn ended(&mut self, attempt: &AttemptId, failed_at: Option<Time>) {
        self.healthy.stopped(attempt);
        self.failed.extend(failed_at.filter(|_| is_of_site(attempt)).map(|at| (attempt.clone(), at)));
    }

    /// The agent of an attempt was paused until now, and could not restart it.
    pub(crate) fn resumed(&mut self, attempt: AttemptId, now: Time) {
        self.failed.entry(attempt).and_modify(|at| *at = now);
    }

    /// Its executor shuts down, and so ends a process and does not start it again.
    pub(crate) fn doom(&mut self, attempt: &AttemptId) {
        self.doomed.insert(attempt.clone());
        self.undisturbed.remove(attempt);
    }

    pub(crate) fn has_fetched(&mut self, machine: u8, tag: &str) {
        self.fetched.insert((machine, tag.to_owned()));
    }

    /// Follows the committed state, after a step of a master.
    pub(crate) fn follow(&mut self, ledger: &mut Ledger, state: &State, master: &Master) {
        let term = master.disk.image.hard_state.term;
        if let Some(raft) = master.node.as_ref().map(|node| node.raft()).filter(|_| term >= self.term.0)
            && raft.first_of_term().is_some_and(|first| raft.commit() < first)
        {
            self.begins_after = Some(raft.last_index());
        }
        if term > self.term.0 || self.begins_after.is_some() {
            self.term = (term.max(self.term.0), state.time().0);
        }
        self.begins_after.take_if(|last| state.index() > *last);

        let Some(id) = self.site.and_then(|_| JobId::parse(SITE_SERVICE)) else { return };
        self.check_unheard(ledger, state, &id);

        // A drained executor is not waited for, so the end of its lease takes all its tasks at once.
        let lost = self.drained.extract_if(.., |_, executor| state.executor(*executor).is_none());
        self.doomed.extend(lost.map(|(attempt, _)| attempt));

        for (key, task) in state.tasks(&id).filter(|(_, task)| task.state() == pb::TaskState::Online) {
            let attempt = AttemptId { task: key.clone(), epoch: Epoch(task.epoch) };
            let executor = ExecutorId(task.executor);
            let stop = state.task_facts(key).stop;

            if state.executor(executor).is_some_and(|it| it.drain != 0) {
                self.drained.insert(attempt.clone(), executor);
            }
            if state.is_cut_off(executor) {
                self.doomed.insert(attempt.clone());
                self.unheard.entry(attempt.clone()).or_insert(state.time().0);
            }
            if stop.is_none() && self.counted.insert(attempt.clone()) {
                self.owed.remove(&key.number);
                self.undisturbed.insert(attempt.clone(), None);
            }
            if stop.is_some() || state.executor(executor).is_none_or(|it| it.drain != 0) {
                self.undisturbed.remove(&attempt);
            }
            if let Some(StopCause::Replaced(version)) = stop
                && self.stopping.insert(attempt.clone())
            {
                self.check_image(ledger, state, &attempt, version);
            }
        }
    }

    /// A task that is cut off is given up in time. Until then it may be dead, so no drain takes another.
    fn check_unheard(&mut self, ledger: &mut Ledger, state: &State, id: &JobId) {
        let is_cut_off = |task: &pb::Task| state.is_cut_off(ExecutorId(task.executor));
        self.unheard.retain(|attempt, _| {
            state.task(&attempt.task).is_some_and(|task| task.epoch == attempt.epoch.0 && is_cut_off(task))
        });

        let patience_ms = self.site.map_or(0, |site| u64::from(site.replace_after_ms));
        for (attempt, since_ms) in &self.unheard {
            let waited_ms = state.time().0.saturating_sub(*since_ms);
            let due_ms = (since_ms + patience_ms).max(self.term.1) + REPLACED_WITHIN_MS;
            ledger.check(Invariant::RunsOn, state.time().0 <= due_ms, || {
                format!("{attempt} is cut off since {waited_ms} ms, and is not given up")
            });
        }

        for (key, task) in
            state.tasks(id).filter(|(key, _)| state.task_facts(key).stop == Some(StopCause::Drained))
        {
            if self.stopping.insert(AttemptId { task: key.clone(), epoch: Epoch(task.epoch) })
                && !is_cut_off(task)
            {
                ledger.check(Invariant::StaysUp, self.unheard.is_empty(), || {
                    format!("a drain stops {key}, while {:?} is cut off", self.unheard)
                });
            }
        }
    }

    /// A change to a version with an image stops a process only on a machine that has that image.
    fn check_image(&mut self, ledger: &mut Ledger, state: &State, attempt: &AttemptId, version: u32) {
        let is_changing = |job: &&pb::Job| {
            job.progress().version == version && job.progress().change().is_some_and(|it| it.fallback != 0)
        };
        let wanted = state
            .job(&attempt.task.job)
            .filter(is_changing)
            .and_then(|job| job.options().extension().container);
        let machine = self.healthy.machine(attempt).filter(|_| self.counted.contains(attempt));
        let Some((pb::Container { image, .. }, machine)) = wanted.zip(machine) else { return };

        ledger.check(Invariant::StaysUp, self.fetched.contains(&(*machine, image.clone())), || {
            format!("{attempt} is to stop, and machine {machine} does not have {image}")
        });
        self.pinned.entry(image).or_insert((Epoch(state.index().0), None));
    }

    /// An agent asks a process to end.
    pub(crate) fn terminated(&mut self, ledger: &mut Ledger, attempt: &AttemptId) {
        let Some(site) = self.site else { return };
        let was_healthy = self.healthy.stopped(attempt);
        if !was_healthy || self.doomed.contains(attempt) || !self.counted.remove(attempt) {
            return;
        }

        let tasks = u32::from(site.tasks.max(1));
        self.owed.insert(attempt.task.number);
        let lacking = self
            .owed
            .range(..tasks)
            .filter(|task| !self.healthy.tasks(&attempt.task.job).any(|it| it == **task));
        let lacking = Vec::from_iter(lacking);

        // A stand-in that a fault has killed still counts.
        let stand_ins = self.counted.iter().filter(|it| it.task.number >= tasks).count();
        let allowed = if site.starts_first { stand_ins } else { site.parallel.max(1).into() };
        ledger.check(Invariant::StaysUp, lacking.len() <= allowed, || {
            format!(
                "without {attempt}, the tasks {lacking:?} are down for no fault; {site:?} has {:?}",
                self.healthy
            )
        });
    }

    /// An agent or a guard kills a process whose machine is well.
    pub(crate) fn killed(&self, ledger: &mut Ledger, state: &State, attempt: &AttemptId) {
        if self.site.is_none_or(|site| site.replace_after_ms == 0) || self.healthy.machine(attempt).is_none()
        {
            return;
        }

        let is_wanted =
            state.task(&attempt.task).is_some_and(|task| task.executor != 0 && task.epoch == attempt.epoch.0);
        ledger.check(Invariant::RunsOn, !is_wanted, || {
            format!("{attempt} is killed, and nothing has replaced it")
        });
    }

    /// Sees an attempt on a machine whose lease has ended at `lease`.
    pub(crate) fn cut_off(&mut self, ledger: &mut Ledger, attempt: &AttemptId, lease: Time, now: Time) {
        if self.site.is_none_or(|site| site.replace_after_ms == 0) {
            return;
        }
        let Some(outlived) = self.undisturbed.get_mut(attempt) else { return };
        outlived.get_or_insert(lease);

        let down = self.failed.get(attempt).map(|at| now.since(lease.max(*at)));
        ledger.check(
            Invariant::RunsOn,
            down <= Some(Duration::from_millis(SITE_BACKOFF_MAX_MS + 100)),
            || format!("{attempt} has failed {down:?} ago, and is not started again"),
        );
    }

    /// A process starts. `clocks` has the time of each machine. `is_spoiled`: its machine is the only one in trouble, and is for good.
    pub(crate) fn started(
        &mut self,
        ledger: &mut Ledger,
        (attempt, specification): (&AttemptId, &pb::JobSpecification),
        clocks: &[Time],
        is_spoiled: bool,
    ) {
        let Some(site) = self.site.filter(|_| is_of_site(attempt)) else { return };
        self.failed.remove(attempt);

        for (other, machine) in self
            .healthy
            .of_job(&attempt.task.job)
            .filter(|(other, _)| other.task == attempt.task && *other < attempt)
        {
            let Some(Some(lease)) = self.undisturbed.get(other) else { continue };
            let waited = clocks[usize::from(*machine)].since(*lease);

            // Clocks drift by a few percent.
            let least = Duration::from_millis(site.replace_after_ms.into()) * 8 / 10;
            ledger.check(Invariant::RunsOn, waited >= least, || {
                format!("{attempt} starts beside {other}, {waited:?} after its lease")
            });
        }

        let (version, starts) = self.spoiled_starts.entry(attempt.task.number).or_default();
        *starts = if is_spoiled && *version == specification.environment { *starts + 1 } else { 0 };
        version.clone_from(&specification.environment);
        ledger.check(Invariant::RoomFirst, *starts < SPOILED_STARTS, || {
            format!("{attempt} starts again where it always fails")
        });

        let image = specification.options().extension().container.map(|it| it.image).unwrap_or_default();
        let (tag, digest) = image.split_once('@').unwrap_or((&image, ""));
        if let Some((_, first)) = self.pinned.get_mut(tag).filter(|(since, _)| attempt.epoch > *since) {
            let is_kept = !digest.is_empty() && first.get_or_insert_with(|| digest.to_owned()) == digest;
            ledger.check(Invariant::StaysUp, is_kept, || {
                format!("{attempt} starts {image}, and its version has {first:?}")
            });
        }
    }
}
