//! Judges services, schedules and batch jobs. A task that is on its way through a planned change is no fault.

use super::findings::{Findings, roughly};
use crate::{
    state::{Mode, Rights, State},
    types::{ExecutorId, JobId, TaskKey},
};
use pb::TaskState;
use quorate_proto::{v1 as pb, v2};

/// A task for which there is room is placed within this time.
const PLACEMENT_MS: u64 = 5_000;
/// How long a task may take to start, unless its job has an update deadline. This is that deadline's default.
const START_MS: u64 = 600_000;
/// A task that keeps failing is reported until it has run for this long.
const STABLE_MS: u64 = 300_000;

/// A job that the caller may read, at the time of the examination.
#[derive(Clone, Copy)]
struct Job<'a> {
    state: &'a State,
    id: &'a JobId,
    record: &'a pb::Job,
    wall_ms: u64,
}

pub(super) fn examine(findings: &mut Findings, state: &State, rights: &Rights<'_>, wall_ms: u64) {
    for (id, record) in state.jobs().filter(|(id, _)| rights.job(Mode::Read, id.as_str()).is_ok()) {
        let job = Job { state, id, record, wall_ms };

        match state.service_health(id) {
            Some(health) => job.service(findings, &health),
            None if record.ended_wall_ms == 0 => job.batch(findings),
            None => {}
        }
        if record.progress().parent.is_empty() {
            job.failures(findings);
        }
    }
}

impl Job<'_> {
    fn subject(self) -> String {
        format!("jobs/{}", self.id)
    }

    fn service(
        self,
        findings: &mut Findings,
        &v2::ServiceHealth { healthy, wanted, .. }: &v2::ServiceHealth,
    ) {
        let id = self.id;
        let cause = format!("service {id} has {healthy} of {wanted} healthy tasks");
        let next = format!("run `quorate job show {id}` to see why its tasks are pending or failing");

        let is_faulty = healthy < wanted && self.state.tasks(id).any(|(key, task)| self.is_faulty(key, task));
        // An update that has not failed yet will roll back or halt by its own deadline.
        let is_waiting = self.state.update_hold(id).is_some_and(v2::UpdateHold::is_waiting);
        let is_updating =
            !is_waiting && self.record.progress().change().is_some_and(|it| it.failure.is_empty());

        if is_faulty && healthy == 0 {
            findings.critical("service-down", &self.subject(), cause, &next);
        } else if is_faulty && !is_updating {
            findings.warning("service-degraded", &self.subject(), cause, &next);
        } else if healthy >= wanted && self.is_update_stuck(wanted) {
            findings.warning(
                "change-stuck",
                &self.subject(),
                format!("service {id} is healthy, but the new tasks of its rolling update have failed"),
                &format!("run `quorate job show {id}`, and then fix the job or roll it back"),
            );
        } else if let Some((_, task)) = self.state.tasks(id).find(|(_, task)| self.keeps_failing(task)) {
            findings.warning(
                "service-crashing",
                &self.subject(),
                format!("task {} of service {id} has failed {} times in a row", task.number, task.failures),
                &format!("run `quorate job show {id}` and `quorate job logs {id}` to see why"),
            );
        }
    }

    /// Whether a task does not serve, and is not simply starting or being replaced.
    fn is_faulty(self, key: &TaskKey, task: &pb::Task) -> bool {
        if self.state.is_serving(key) {
            return false;
        }

        let since_ms = if task.since_wall_ms == 0 { self.record.created_wall_ms } else { task.since_wall_ms };
        let age_ms = self.wall_ms.saturating_sub(since_ms);
        let start_ms = self.record.options().update.map_or(START_MS, |policy| policy.deadline_ms);
        let has_just_failed = task.failures > 0 && last_end(task).is_none_or(|attempt| !attempt.replaced);

        match task.state() {
            _ if self.state.is_cut_off(ExecutorId(task.executor)) => true,
            _ if self.state.task_facts(key).stop.is_some() => false,
            TaskState::Pending => {
                has_just_failed || age_ms > PLACEMENT_MS || self.state.why_unplaceable(key).is_some()
            }
            TaskState::Assigned | TaskState::Online => {
                has_just_failed || age_ms > start_ms || self.state.has_lost_readiness(task)
            }
            _ => true,
        }
    }

    fn keeps_failing(self, task: &pb::Task) -> bool {
        let is_recent = |attempt: &pb::AttemptRecord| {
            let is_current = self.record.progress.as_ref().is_none_or(|it| it.version == attempt.version);
            is_current && !attempt.replaced && self.wall_ms.saturating_sub(attempt.ended_wall_ms) < STABLE_MS
        };
        task.failures >= 2 && last_end(task).is_some_and(is_recent)
    }

    /// Whether a service looks healthy only because its old tasks still run.
    fn is_update_stuck(self, wanted: u32) -> bool {
        let mut surge = self.state.tasks(self.id).skip(wanted as usize);
        self.record.progress().change().is_some_and(|it| !it.failure.is_empty())
            || surge.any(|(_, task)| task.failures > 0 && task.state() != TaskState::Online)
    }

    /// To wait for free capacity is normal for a batch job. To wait for a kind of executor that does not exist is not.
    fn batch(self, findings: &mut Findings) {
        let id = self.id;
        let pending = self.state.tasks(id).find(|(_, task)| task.state() == TaskState::Pending);
        let Some(why) = pending.and_then(|(key, _)| self.state.why_unplaceable(key)) else { return };

        // That there is no executor at all is a finding of its own.
        if self.state.executors().next().is_some() {
            let age = roughly(self.wall_ms.saturating_sub(self.record.created_wall_ms));
            findings.warning(
                "job-unplaceable",
                &self.subject(),
                format!("job {id} was created {age} ago, and even an idle cluster could not place its tasks: {why}"),
                &format!("add a suitable executor, or run `quorate job cancel {id}` and correct the job"),
            );
        }
    }

    /// Names a service that has given up, or a schedule whose last run has failed.
    fn failures(self, findings: &mut Findings) {
        let Self { id, record: job, .. } = self;

        if job.state() == pb::JobState::Failed && job.specification().r#type() == pb::JobType::Service {
            findings.critical(
                "service-failed",
                &self.subject(),
                format!("service {id} has failed: {}", job.message),
                &format!("fix the cause, run `quorate job delete {id}`, and apply the job again"),
            );
        }

        if let Some(why) = job.missed_run().filter(|_| job.ended_wall_ms == 0 && !job.progress().paused) {
            findings.warning(
                "schedule-failing",
                &self.subject(),
                format!("scheduled job {id} is failing: {why}"),
                &format!("fix the cause, and then run `quorate job run {id}`"),
            );
        }
    }
}

/// The last attempt of a task that has ended.
fn last_end(task: &pb::Task) -> Option<&pb::AttemptRecord> {
    task.attempts.iter().rev().find(|attempt| attempt.ended_wall_ms != 0)
}
