//! Jobs: what becomes of tasks and their processes, and when.
//!
//! This file tracks the state. The others judge one kind of harm each, with the deadlines that belong to it.

mod attempt;
mod continuity;
mod drains;
mod holds;
mod outcomes;
mod placement;
mod readiness;
mod readiness_checks;
mod reruns;
mod results;
mod retries;
mod rollouts;
mod starts;
mod stops;
mod versions;
mod volumes;

use crate::{
    failover::Failover,
    job_file::JobFile,
    judge::{Judge, Promise},
    observation::ProcessEvent,
    set_member,
    status::{Accepted, Commit, JobStatus, TaskStatus},
};
use attempt::Attempt;
use core::time::Duration;
use holds::Conditions;
use quorate_core::{
    level::{IDENTITY_LEVEL, SAFEGUARDS_LEVEL, UPDATED_DEADLINES_LEVEL, V2_LEVEL},
    types::{AttemptId, Epoch, ExecutorId, Index, JobId, TaskKey, Time},
};
use quorate_proto::{
    v1::{JobAction, JobState, TaskState},
    v2,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use volumes::Volumes;

#[derive(Clone, Default)]
pub(crate) struct Jobs {
    jobs: BTreeMap<JobId, Job>,
    attempts: BTreeMap<AttemptId, Attempt>,
    /// The attempts that the masters list, or whose process exists.
    open: BTreeSet<AttemptId>,
    projects: BTreeMap<String, Project>,
    /// Whether any project has ever allowed preemption.
    has_preemption: bool,
    /// The tasks whose ports are offered to service discovery.
    published: BTreeSet<TaskKey>,
    volumes: Volumes,
}

/// Bounds on the true time at which the leader has made a decision.
#[derive(Clone, Copy)]
struct Moment {
    earliest: Time,
    latest: Time,
}

impl Moment {
    fn now(judge: &Judge<'_>) -> Self {
        Self { earliest: judge.earliest_acceptance(), latest: judge.now }
    }
}

#[derive(Clone)]
struct Job {
    status: JobStatus,
    /// The file of each version that the job has had.
    versions: BTreeMap<u32, Arc<JobFile>>,
    /// The keys that make up each version of a service, if a user has applied that version.
    definitions: BTreeMap<u32, v2::JobDefinition>,
    tasks: BTreeMap<u32, Task>,
    /// The executors that have been given a task of each version, and that therefore suit it.
    suited: BTreeSet<(u32, ExecutorId)>,
    failed_on: BTreeSet<ExecutorId>,
    /// An executor that has had capacity for a task of the job without a break, and since when.
    vacancy: Option<(ExecutorId, Time)>,
    /// When the status of one of the job's children last changed.
    children_changed_at: Time,
    created: Moment,
    ended: Option<Moment>,
    /// When the status of the job, or of one of its tasks or children, last changed.
    changed_at: Time,
    /// When one of the job's tasks last entered another state.
    progressed_at: Time,
    /// When the job was last applied, paused, resumed, restarted or rolled back, or stopped waiting for others.
    reconfigured_at: Time,
    /// The requests to cancel the job, with their timeouts.
    cancellations: Vec<(Moment, Duration)>,
    /// The attempts up to this log index are to be restarted.
    restart_ordered: Index,
    /// Like `restart_ordered`, but also counts writes that may have changed a secret.
    restart_allowed: Index,
    /// The last two versions that were rolled out, the newer one first.
    good_versions: [u32; 2],
    /// The task count that the current version had when it was last current.
    restored_tasks: u32,
    /// When the current rollout began, at the earliest.
    rollout_began: Time,
    /// Whether a task of the current version has failed during the current rollout.
    has_failed_in_rollout: bool,
    /// The job waits until the processes of an earlier job with the same id have exited.
    has_predecessor: bool,
    /// The feature level at which the job was created.
    level: u32,
    /// At earlier levels, an update in progress ignores a new `update.deadline`.
    may_have_old_deadline: bool,
    conditions: Conditions,
    /// The log index of the last retry, or 0.
    retried: Index,
}

#[derive(Clone)]
struct Task {
    status: TaskStatus,
    /// When the task last entered its state, and the earliest time at which the leader may have decided that.
    since: Time,
    earliest_since: Time,
    retry: Option<Retry>,
}

/// The wait of a task whose process has failed.
#[derive(Clone, Copy)]
struct Retry {
    failed_at: Time,
    backoff: Duration,
    /// A service's task keeps its capacity on this executor.
    executor: ExecutorId,
}

#[derive(Clone, Copy, Default)]
struct Project {
    priority: i32,
    is_preemptible: bool,
}

impl Job {
    fn new(judge: &Judge<'_>, status: JobStatus, has_predecessor: bool, level: u32) -> Self {
        Self {
            good_versions: [status.version, 0],
            status,
            versions: BTreeMap::new(),
            definitions: BTreeMap::new(),
            tasks: BTreeMap::new(),
            suited: BTreeSet::new(),
            failed_on: BTreeSet::new(),
            vacancy: None,
            children_changed_at: judge.now,
            created: Moment::now(judge),
            ended: None,
            changed_at: judge.now,
            progressed_at: judge.now,
            reconfigured_at: judge.now,
            cancellations: Vec::new(),
            restart_ordered: Index(0),
            restart_allowed: Index(0),
            restored_tasks: 0,
            rollout_began: judge.earliest_acceptance(),
            has_failed_in_rollout: false,
            has_predecessor,
            level,
            may_have_old_deadline: false,
            conditions: Conditions::default(),
            retried: Index(0),
        }
    }

    /// Whether the job's feature level protects stopping and failed tasks.
    const fn has_safeguards(&self) -> bool {
        self.level >= SAFEGUARDS_LEVEL
    }

    /// The log index from which attempts belong to the job as it runs now.
    fn begun(&self) -> Index {
        self.status.created.max(self.retried)
    }

    /// Whether the job has not ended, and is not being canceled.
    const fn is_active(&self) -> bool {
        matches!(self.status.state, JobState::Created | JobState::Running)
    }

    /// Whether the job's tasks should be running.
    const fn should_run(&self) -> bool {
        self.is_active() && !self.status.is_paused && self.status.awaits.is_empty()
    }

    /// Lets failed tasks start at once, because what has failed may be replaced. If that is certain, they must start.
    fn end_backoffs(&mut self, is_certain: bool) {
        for retry in self.tasks.values_mut().filter_map(|task| task.retry.as_mut()) {
            retry.failed_at = Time(0);
            if is_certain {
                retry.backoff = Duration::ZERO;
            }
        }
    }
}

impl TaskStatus {
    /// The epoch of the attempt that the masters list as assigned or online.
    fn attempt(self) -> Option<Epoch> {
        matches!(self.state, TaskState::Assigned | TaskState::Online).then_some(self.epoch)
    }

    fn is_serving(self) -> bool {
        self.state == TaskState::Online && self.is_ready && !self.is_stopping
    }

    /// Whether a pending task has got the result of its last attempt, whose executor has returned.
    fn shows_result_since(self, before: Self) -> bool {
        before.state == TaskState::Pending
            && (self.state == TaskState::Finished || self.failures_total > before.failures_total)
    }
}

impl Jobs {
    pub(crate) fn process(
        &mut self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        machine: u8,
        id: &AttemptId,
        event: ProcessEvent,
    ) {
        if let (Some(attempt), ProcessEvent::Terminated | ProcessEvent::Killed) =
            (self.attempts.get_mut(id), event)
        {
            attempt.note_delayed_check(judge);
        }
        let attempt = self.attempts.get(id);
        judge.check(Promise::ResultTrue, attempt.is_some(), || {
            format!("machine {machine} runs {id}, which the masters have never assigned")
        });
        let Some(attempt) = attempt else { return };

        match event {
            ProcessEvent::Launched => {
                self.check_forbidden_rerun(judge, id);
                self.use_volumes(judge, fleet, machine, id);
            }
            ProcessEvent::Terminated | ProcessEvent::Killed => {
                stops::check_signal(judge, fleet, id, attempt, event);
                self.check_shutdown(judge, fleet, id, event);
                self.note_drained_system_tasks(judge, fleet);
                self.check_system_task(judge, fleet, id, event);
            }
            ProcessEvent::CheckPassed | ProcessEvent::CheckFailed => {
                stops::check_interval(judge, id, attempt);
            }
            ProcessEvent::ReadinessChecked { .. } => readiness::check_interval(judge, id, attempt),
            ProcessEvent::Started
            | ProcessEvent::Adopted
            | ProcessEvent::Exited(_)
            | ProcessEvent::ExitRecorded => {}
        }
        let attempt = self.attempts.get_mut(id).expect("the attempt was just found");
        attempt.record(judge, machine, event);

        if attempt.is_open() {
            self.open.insert(id.clone());
        } else {
            self.open.remove(id);
        }
    }

    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, fleet: &Failover, commit: Commit<'_>) {
        if let Some(request) = commit.request {
            self.take_request(judge, commit.index, request);
        }
        self.volumes_changed(judge, fleet, &commit);
        for (task, is_published) in commit.ports {
            set_member(&mut self.published, task.clone(), is_published);
        }
        if commit.jobs.is_empty() && commit.tasks.is_empty() && commit.executors.is_empty() {
            return;
        }

        // A task is judged by its job's new status, and a job by the new status of its tasks.
        let mut earlier = BTreeMap::new();
        let mut deleted = Vec::new();
        for (id, status) in commit.jobs {
            match status {
                Some(status) => _ = earlier.insert(id, self.set_job(judge, id, status, commit.level)),
                None => deleted.push(id),
            }
        }
        for (id, before) in &earlier {
            self.follow_conditions(judge, id, before, (commit.request, commit.level));
        }
        for (key, status) in commit.tasks {
            self.set_task(judge, fleet, key, status, (earlier.get(&key.job), commit.level));
            self.check_volumes_attached(judge, fleet, key);
        }
        if let Some((id, definition)) = commit.applied {
            self.check_version(judge, &id, earlier.get(&id), definition);
        }
        for (id, before) in &earlier {
            self.check_outcome(judge, id, before);
            self.check_rollout(judge, id, before, commit.request);
            self.check_hold(judge, id, before, commit.request);
        }
        if let Some(Accepted::Retry { job }) = commit.request {
            self.check_retried(judge, job);
        }

        self.note_stop_causes(judge, fleet);
        self.check_holdovers_kept(judge, fleet);
        for id in &deleted {
            self.check_deletion(judge, id, commit.request, &deleted);
        }
        for id in deleted {
            self.jobs.remove(id);
        }
    }

    pub(crate) fn check_deadlines(&mut self, judge: &mut Judge<'_>, fleet: &Failover) {
        self.note_queued_attempts(judge);
        for id in &self.open {
            let attempt = &self.attempts[id];
            stops::check_deadlines(judge, fleet, id, attempt);
            results::check_deadlines(judge, fleet, id, attempt);
            self.check_status_of_stop(judge, fleet, id, attempt);
            self.check_readiness_deadlines(judge, fleet, id, attempt);
        }
        for (id, job) in &self.jobs {
            self.check_outcome_deadlines(judge, id, job);
            self.check_rollout_deadlines(judge, fleet, id, job);
            self.check_next_run(judge, id, job);
            self.check_hold_deadlines(judge, id, job);
        }
        self.check_placement_deadlines(judge, fleet);
        self.check_drain_deadlines(judge, fleet);
        self.check_volume_deadlines(judge, fleet);
    }

    fn take_request(&mut self, judge: &Judge<'_>, index: Index, request: Accepted<'_>) {
        match request {
            Accepted::Cancel { job, timeout } => {
                let cancellation = (Moment::now(judge), timeout);
                for id in self.family(job) {
                    // Canceling a job that has already ended cuts short the grace period of its tasks.
                    for (_, attempt) in self.attempts.range_mut(attempts_of(&id)) {
                        attempt.may_kill |= !attempt.is_listed;
                    }
                    self.jobs.entry(id).and_modify(|job| job.cancellations.push(cancellation));
                }
            }
            Accepted::Apply { job } | Accepted::Control { job, .. } => {
                let has_given_up =
                    |it: &Job| matches!(it.status.state, JobState::Failed | JobState::Canceled);
                let may_await_in_vain =
                    matches!(request, Accepted::Apply { .. }) && self.jobs.values().any(has_given_up);

                let Some(job) = JobId::parse(job).and_then(|id| self.jobs.get_mut(&id)) else { return };
                job.reconfigured_at = judge.now;
                // A version whose dependency has failed is rolled back in the same entry, so no status shows it.
                if may_await_in_vain && job.level >= V2_LEVEL {
                    job.end_backoffs(false);
                }
                if matches!(request, Accepted::Control { action: JobAction::Restart, .. }) {
                    (job.restart_ordered, job.restart_allowed) = (index, index);
                    job.end_backoffs(job.level >= V2_LEVEL);
                }
            }
            Accepted::Retry { job } => self.reopen(judge, index, job),
            Accepted::Write { key } => {
                let is_written = |secret: &String| key.is_none_or(|key| key == secret.as_bytes());
                for job in
                    self.jobs.values_mut().filter(|it| it.status.file.restart_on.iter().any(is_written))
                {
                    job.restart_allowed = index;
                    job.reconfigured_at = judge.now;
                    job.end_backoffs(false);
                }
            }
            Accepted::SetPriority { project, priority } => {
                self.projects.entry(project.to_owned()).or_default().priority = priority;
            }
            Accepted::SetPreemptible { project, is_preemptible } => {
                self.projects.entry(project.to_owned()).or_default().is_preemptible = is_preemptible;
                self.has_preemption |= is_preemptible;
            }
            _ => {}
        }
    }

    /// Returns the job's earlier status. For a new job, that is the same as the new status.
    fn set_job(&mut self, judge: &Judge<'_>, id: &JobId, status: JobStatus, level: u32) -> JobStatus {
        let is_new = self.jobs.get(id).is_none_or(|job| job.status.created != status.created);
        if is_new {
            let has_predecessor = self.attempts.range(attempts_of(id)).next().is_some();
            self.jobs.insert(id.clone(), Job::new(judge, status.clone(), has_predecessor, level));
        }
        if let Some(parent) = status.parent.as_ref().and_then(|parent| self.jobs.get_mut(parent)) {
            parent.changed_at = judge.now;
            parent.children_changed_at = judge.now;
        }

        let job = self.jobs.get_mut(id).expect("the job was just inserted");
        job.changed_at = judge.now;
        if let Some(old) = job.versions.insert(status.version, Arc::clone(&status.file))
            && status.version != job.status.version
        {
            job.restored_tasks = old.tasks;
        }
        if status.state.is_terminal() {
            job.ended.get_or_insert_with(|| Moment::now(judge));
        }
        if status.version != job.status.version {
            job.end_backoffs(true);
        }
        let has_waited = !job.status.awaits.is_empty() && status.rollout == v2::RolloutKind::Trial;
        if has_waited || (job.status.is_paused && !status.is_paused) {
            job.rollout_began = judge.earliest_acceptance();
        }
        job.may_have_old_deadline |= level < UPDATED_DEADLINES_LEVEL
            && status.file.update.deadline_ms != job.status.file.update.deadline_ms;

        let configuration = |it: &JobStatus| (it.version, it.is_paused, it.awaits.len(), it.rollout);
        if configuration(&status) != configuration(&job.status) {
            job.reconfigured_at = judge.now;
        }
        core::mem::replace(&mut job.status, status)
    }

    /// `earlier` is the status of the task's job before this log entry, if the entry has changed the job.
    fn set_task(
        &mut self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        key: &TaskKey,
        status: Option<TaskStatus>,
        (earlier, level): (Option<&JobStatus>, u32),
    ) {
        let Some(job) = self.jobs.get_mut(&key.job) else { return };
        job.changed_at = judge.now;
        let before = job.tasks.remove(&key.number);
        let mut retry = before.as_ref().and_then(|task| task.retry);
        let old_epoch = before.as_ref().and_then(|task| task.status.attempt());
        let new_epoch = status.and_then(TaskStatus::attempt);

        if let Some((before, epoch)) = before.as_ref().zip(old_epoch).filter(|_| old_epoch != new_epoch) {
            let id = AttemptId { task: key.clone(), epoch };
            let attempt = self.attempts.get_mut(&id).expect("every listed attempt is known");
            let ending =
                results::Ending { id: &id, before: before.status, after: status, job_before: earlier };
            retry = ending.check(judge, fleet, job, attempt);

            // The task of a system job is deleted while its executor is away.
            let is_given_up = status.map_or(attempt.file.is_system && job.should_run(), |it| it.was_lost);
            let may_serve_on =
                level >= IDENTITY_LEVEL && attempt.file.outlives_lease && attempt.was_lost && is_given_up;
            // An update or a restart may have stopped the attempt for a successor that never comes.
            let may_be_outdated = job.versions.len() > 1 || epoch.0 <= job.restart_allowed.0;
            let is_wanted = !before.status.is_stopping || may_be_outdated;
            attempt.holdover_since = (may_serve_on && is_wanted).then(|| judge.earliest_acceptance());
            attempt.release(judge, job);
            job.progressed_at = judge.now;
            if attempt.may_have_failed() || attempt.may_have_timed_out(judge) {
                job.failed_on.insert(attempt.executor);
            }
            if !attempt.is_open() {
                self.open.remove(&id);
            }
        }

        let Some(status) = status else { return };
        if let Some(epoch) = new_epoch {
            let id = AttemptId { task: key.clone(), epoch };
            if let Some(resumed) = self.attempts.get_mut(&id).filter(|_| old_epoch != new_epoch) {
                continuity::resume(judge, &id, resumed, status);
                self.open.insert(id.clone());
            } else if old_epoch != new_epoch {
                starts::check_assignment(judge, &id, retry.take());
                let file = job.versions.get(&status.version).unwrap_or(&job.status.file);
                self.attempts.insert(id.clone(), Attempt::new(judge, status, Arc::clone(file)));
                self.open.insert(id.clone());
                job.suited.insert((status.version, status.executor));
            }
            if let Some(attempt) = self.attempts.get_mut(&id).filter(|_| status.state == TaskState::Online) {
                results::check_online(judge, &id, attempt);
            }
        }

        if let Some(before) = before.as_ref().filter(|_| old_epoch.is_none() || old_epoch == new_epoch) {
            let epoch = if status.state == TaskState::Finished { status.epoch } else { before.status.epoch };
            let lost = AttemptId { task: key.clone(), epoch };
            match self.attempts.get_mut(&lost).filter(|_| status.shows_result_since(before.status)) {
                Some(attempt) => {
                    let ending = results::Ending {
                        id: &lost,
                        before: before.status,
                        after: Some(status),
                        job_before: earlier,
                    };
                    retry =
                        ending.check_late_result(judge, fleet, job, attempt).filter(|_| new_epoch.is_none());
                }
                None => results::check_count_kept(judge, key, before.status, status),
            }
        }

        let progress = |it: TaskStatus| (it.state, it.epoch, it.is_ready);
        let is_unchanged = |task: &Task| progress(task.status) == progress(status);
        let unchanged = before.filter(is_unchanged).map(|task| (task.since, task.earliest_since));
        let (since, earliest_since) = unchanged.unwrap_or_else(|| (judge.now, judge.earliest_acceptance()));
        job.progressed_at = job.progressed_at.max(since);
        job.tasks.insert(key.number, Task { status, since, earliest_since, retry });

        let Some(id) = new_epoch.map(|epoch| AttemptId { task: key.clone(), epoch }) else { return };
        if old_epoch != new_epoch && self.attempts[&id].assigned_at == judge.now {
            self.check_start_version(judge, &id);
            self.check_rerun(judge, fleet, &id);
        }
        readiness::check_status(judge, &id, &self.attempts[&id], status);
    }

    fn children<'a>(&'a self, id: &'a JobId) -> impl Iterator<Item = (&'a JobId, &'a Job)> {
        // A child's id begins with that of its parent.
        let candidates =
            self.jobs.range(id..).take_while(|(other, _)| other.as_str().starts_with(id.as_str()));
        candidates.filter(move |(_, job)| job.status.parent.as_ref() == Some(id))
    }

    /// A job and all its descendants.
    fn family(&self, id: &JobId) -> Vec<JobId> {
        let descendants = self.children(id).flat_map(|(child, _)| self.family(child));
        descendants.chain([id.clone()]).collect()
    }

    fn parent(&self, job: &Job) -> Option<&Job> {
        self.jobs.get(job.status.parent.as_ref()?)
    }

    /// The attempts of a job that the masters list as assigned or online.
    fn listed_attempts(&self, id: &JobId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        let open = self.open.range(attempts_of(id)).map(|id| (id, &self.attempts[id]));
        open.filter(|(_, attempt)| attempt.is_listed)
    }
}

/// The range of all attempts of a job.
fn attempts_of(job: &JobId) -> core::ops::RangeInclusive<AttemptId> {
    let at = |number, epoch| AttemptId { task: TaskKey { job: job.clone(), number }, epoch: Epoch(epoch) };
    at(0, 0)..=at(u32::MAX, u64::MAX)
}
