//! A process is stopped only for a cause, and gets its grace period. A process that must stop does so in time.

use super::{Job, Jobs, Task, attempt::Attempt};
use crate::{
    failover::Failover,
    job_file::JobFile,
    judge::{Judge, Promise},
    observation::{ProcessEvent, Scope},
};
use core::time::Duration;
use quorate_core::types::{AttemptId, Time};
use quorate_proto::v1::{ExecutorDrain, TaskState};

/// The longest time that a simulated health check takes.
pub(super) const CHECK_TIME: Duration = Duration::from_millis(50);

impl Jobs {
    /// Remembers the causes that the new status gives, because a signal may arrive when they no longer hold.
    pub(crate) fn note_stop_causes(&mut self, judge: &Judge<'_>, fleet: &Failover) {
        let preemptors = self.possible_preemptors();
        self.note_drained_system_tasks(judge, fleet);
        self.note_replacements(judge);

        for id in &self.open {
            let attempt = self.attempts.get_mut(id).expect("every open attempt is known");
            let registration = fleet.registration(attempt.executor);
            attempt.may_kill |= registration.is_none();
            let Some(job) = self.jobs.get(&id.task.job) else { continue };
            let file = &job.status.file;

            let is_extra = !file.is_system && id.task.number >= file.tasks;
            if !job.is_active() || job.status.is_paused || (is_extra && !has_surge_tasks(job)) {
                attempt.require_stop(judge.now);
            }

            let project = self.projects.get(&file.project).copied().unwrap_or_default();
            let outranks = |other: &Rank| {
                other.project_priority > project.priority
                    || (other.project == file.project && other.priority > file.priority)
            };
            attempt.may_stop |= is_extra
                || attempt.was_replaced
                || job.is_outdated(id, attempt)
                || id.epoch.0 <= job.restart_allowed.0
                || (project.is_preemptible && preemptors.iter().any(outranks))
                || registration.and_then(|it| it.drain).is_some_and(|it| it.may_evict(judge, attempt));
        }
    }

    /// The status shows in time that a task is being stopped.
    pub(super) fn check_status_of_stop(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        id: &AttemptId,
        attempt: &Attempt,
    ) {
        let Some(job) = self.jobs.get(&id.task.job).filter(|_| attempt.is_listed) else { return };
        let is_serving = |task: &Task| task.status.state == TaskState::Online && !task.status.is_stopping;
        if !job.tasks.get(&id.task.number).is_some_and(is_serving) {
            return;
        }

        if let Some(due) = attempt.online_at.zip(attempt.file.task_time_limit).filter(|_| job.is_active()) {
            judge.check_masters_deadline(Promise::TimeLimited, due, || {
                format!("{id} has reached its time limit, and is not asked to stop")
            });
        }
        if let Some(terminated_at) = attempt.live_process().and_then(|it| it.terminated_at)
            && self.published.contains(&id.task)
        {
            let calm = fleet.calm_of(judge, attempt.executor);
            judge.check_deadline(Promise::Published, calm, (terminated_at, Duration::ZERO), || {
                format!("{id} has received SIGTERM, and is still in service discovery")
            });
        }
    }

    /// The ranks of the jobs that have a pending task, if any project allows preemption.
    fn possible_preemptors(&self) -> Vec<Rank> {
        if !self.projects.values().any(|project| project.is_preemptible) {
            return Vec::new();
        }

        let is_waiting = |job: &&Job| {
            job.should_run() && job.tasks.values().any(|task| task.status.state == TaskState::Pending)
        };
        let files =
            self.jobs.values().filter(is_waiting).flat_map(|job| job.startable().map(|(_, file)| file));
        let rank = |file: &JobFile| Rank {
            project: file.project.clone(),
            project_priority: self.projects.get(&file.project).map_or(0, |project| project.priority),
            priority: file.priority,
        };
        files.filter(|file| file.is_applied).map(rank).collect()
    }
}

struct Rank {
    project: String,
    project_priority: i32,
    priority: i32,
}

fn has_surge_tasks(job: &Job) -> bool {
    job.versions.values().any(|file| file.starts_first)
}

pub(super) fn check_signal(
    judge: &mut Judge<'_>,
    fleet: &Failover,
    id: &AttemptId,
    attempt: &Attempt,
    signal: ProcessEvent,
) {
    let Some(process) = attempt.live_process().filter(|process| !process.is_killed) else { return };
    let registration = fleet.registration(attempt.executor);
    let drain = registration.and_then(|it| it.drain);

    // A task with `disconnect` needs no lease, but may be replaced while its executor has none.
    let has_lapsed = fleet.has_lapsed_since(judge, process.machine, attempt.assigned_at);
    let may_be_killed = attempt.may_kill
        || judge.calm.undisturbed(Scope::Executor(process.machine)) >= attempt.assigned_at
        || (has_lapsed && !attempt.file.outlives_lease)
        || registration.is_some_and(|it| it.is_rejected);

    // The end of its executor's process is no cause to stop a task that can survive that.
    let survives = judge.settings.keeps_survivors
        && attempt.file.outlives_lease
        && process.started_at.is_some()
        && process.terminated_at.is_none()
        && registration.is_some_and(|it| it.has_identity && !it.is_rejected)
        && judge.calm.undisturbed(Scope::Tasks(process.machine)) < attempt.assigned_at;

    let has_cause = (may_be_killed && (attempt.may_kill || !survives))
        || attempt.may_stop
        || attempt.may_have_lost_broker(judge)
        || process.may_be_unhealthy
        // A task that a disconnected executor has restarted must be healthy when the executor reconnects.
        || (attempt.was_relaunched && (process.ready_at.is_none() || process.adopted_at.is_some()))
        || attempt.may_have_timed_out(judge)
        || drain.is_some_and(|drain| drain.may_evict(judge, attempt));
    let promise = if attempt.was_lost && attempt.file.outlives_lease {
        Promise::ServesOn
    } else {
        Promise::StopJustified
    };
    judge.check(promise, has_cause, || {
        format!(
            "{id} is {signal:?} on machine {}, and no request, fault or limit explains that",
            process.machine
        )
    });

    if signal == ProcessEvent::Killed && !may_be_killed && !has_lapsed {
        let grace = attempt.file.stop_timeout;
        let waited = process.terminated_at.map(|at| judge.now.since(at));
        let has_waited = process.terminated_at.is_some_and(|at| judge.may_have_elapsed(at, grace));
        judge.check(Promise::GraceKept, has_waited, || {
            format!("{id} is killed {waited:?} after SIGTERM, but its stop_timeout is {grace:?}")
        });
    }
}

/// An online task is checked no more often than its job says.
pub(super) fn check_interval(judge: &mut Judge<'_>, id: &AttemptId, attempt: &Attempt) {
    let Some((process, health)) = attempt.live_process().zip(attempt.file.health) else { return };
    let Some(checked_at) = process.checked_at.filter(|_| process.unproven_since().is_none()) else { return };

    if judge.calm.undisturbed_machine(process.machine) < process.launched_at {
        let waited = judge.now.since(checked_at);
        judge.check(Promise::Healthy, judge.may_have_elapsed(checked_at, health.interval), || {
            format!("{id} is checked again after {waited:?}, but its interval is {:?}", health.interval)
        });
    }
}

pub(super) fn check_deadlines(judge: &mut Judge<'_>, fleet: &Failover, id: &AttemptId, attempt: &Attempt) {
    let Some(process) = attempt.live_process().filter(|process| !process.is_killed) else { return };
    let calm = fleet.calm_of(judge, attempt.executor).max(process.launched_at);
    let file = &attempt.file;

    if let Some(terminated_at) = process.terminated_at {
        return judge.check_deadline(Promise::StopPrompt, calm, (terminated_at, file.stop_timeout), || {
            format!("{id} has ignored SIGTERM for its stop_timeout, and is not killed")
        });
    }

    let drain = fleet.registration(attempt.executor).and_then(|it| it.drain);
    let drain = drain.filter(|drain| drain.mode != ExecutorDrain::Closed && !file.is_system);
    let causes: [(&str, Option<(Time, Duration)>); 4] = [
        ("is no longer wanted", attempt.must_stop_since.map(|since| (since, Duration::ZERO))),
        ("has failed its health checks", process.unhealthy_since.map(|since| (since, Duration::ZERO))),
        ("has reached its time limit", attempt.online_at.zip(file.task_time_limit)),
        ("has reached the deadline of a drain", drain.and_then(|it| Some((it.latest, it.deadline?)))),
    ];
    for (cause, (since, allowed)) in causes.into_iter().filter_map(|(cause, due)| Some((cause, due?))) {
        let promise =
            if process.unhealthy_since == Some(since) { Promise::Healthy } else { Promise::StopPrompt };
        judge.check_deadline(promise, calm, (since, allowed + file.stop_delay), || {
            format!("{id} {cause}, and has not received SIGTERM")
        });
    }

    // The checks end when the stop delay begins.
    if let Some((health, since)) =
        file.health.zip(process.checked_at.or(process.adopted_at).or(process.started_at))
    {
        let allowed = health.interval + CHECK_TIME + file.stop_delay;
        judge.check_deadline(Promise::Healthy, calm, (since, allowed), || format!("{id} is not checked"));
    }
}
