//! What is known about one attempt: what the masters have said about it, and what its process has really done.

use super::{Job, readiness_checks::Readiness};
use crate::{
    job_file::JobFile,
    judge::Judge,
    observation::{Exit, ProcessEvent},
    status::TaskStatus,
};
use quorate_core::{
    level::REPLACED_RUNS_LEVEL,
    types::{ExecutorId, Time},
};
use quorate_proto::v1::JobState;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) executor: ExecutorId,
    pub(super) version: u32,
    pub(super) file: Arc<JobFile>,
    pub(super) assigned_at: Time,
    /// When the attempt last had to wait for others to start on its executor, or else when it was assigned.
    pub(super) queued_at: Time,
    /// When the masters first listed the attempt as online.
    pub(super) online_at: Option<Time>,
    /// Whether the masters list the attempt as assigned or online.
    pub(super) is_listed: bool,
    /// When the masters last stopped listing the attempt.
    pub(super) released_at: Time,
    /// Whether there has been a cause to stop the attempt.
    pub(super) may_stop: bool,
    /// For a system task: whether a drain has had a cause to stop it.
    pub(super) may_be_drained: bool,
    /// Since when there has been a cause that leaves the cluster no choice.
    pub(super) must_stop_since: Option<Time>,
    /// Whether there has been a cause to skip the grace period.
    pub(super) may_kill: bool,
    /// Whether the attempt's executor had lost its lease when the masters stopped listing the attempt.
    pub(super) was_lost: bool,
    /// Since when the masters have replaced the attempt, and let it serve on until its replacement does.
    pub(super) holdover_since: Option<Time>,
    /// Whether its service has had enough other tasks, or has lacked the capacity for one, since the masters asked it to stop.
    pub(super) was_replaced: bool,
    pub(super) process: Option<Process>,
    /// A disconnected executor has restarted the process. The masters may then hear of any of its runs.
    pub(super) was_relaunched: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Process {
    pub(super) machine: u8,
    pub(super) launched_at: Time,
    pub(super) started_at: Option<Time>,
    /// When the process first passed a health check, or started if it has none.
    pub(super) healthy_at: Option<Time>,
    /// When the process was first both healthy and ready.
    pub(super) ready_at: Option<Time>,
    pub(super) readiness: Readiness,
    /// When a restarted executor has taken the process over, unless a health check has passed since.
    pub(super) adopted_at: Option<Time>,
    pub(super) checked_at: Option<Time>,
    failed_checks: u32,
    /// Whether the failed health checks may count as a failure of the task.
    pub(super) may_be_unhealthy: bool,
    /// Since when they must count.
    pub(super) unhealthy_since: Option<Time>,
    pub(super) terminated_at: Option<Time>,
    pub(super) is_killed: bool,
    pub(super) exit: Option<(Time, Exit)>,
    /// Whether the exit is in the executor's data directory.
    pub(super) is_recorded: bool,
}

impl Attempt {
    pub(super) const fn new(judge: &Judge<'_>, task: TaskStatus, file: Arc<JobFile>) -> Self {
        Self {
            executor: task.executor,
            version: task.version,
            file,
            assigned_at: judge.now,
            queued_at: judge.now,
            online_at: None,
            is_listed: true,
            released_at: Time::FAR,
            may_stop: false,
            may_be_drained: false,
            must_stop_since: None,
            may_kill: false,
            was_lost: false,
            holdover_since: None,
            was_replaced: false,
            process: None,
            was_relaunched: false,
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_listed || self.live_process().is_some()
    }

    pub(super) fn live_process(&self) -> Option<Process> {
        self.process.filter(|process| process.exit.is_none())
    }

    /// Whether a client that reaches the process would be served.
    pub(super) fn is_serving(&self) -> bool {
        self.live_process().is_some_and(|it| {
            it.ready_at.is_some() && it.readiness.is_ready() && !it.is_signaled() && !it.may_be_unhealthy
        })
    }

    pub(super) fn ready_at(&self) -> Option<Time> {
        self.process?.ready_at
    }

    /// A JobMaster or a worker ends with its executor's program, even in an upgrade that other tasks survive.
    pub(super) fn may_have_lost_broker(&self, judge: &Judge<'_>) -> bool {
        let is_disturbed = |it: Process| judge.calm.undisturbed_machine(it.machine) >= self.assigned_at;
        self.file.is_custom && self.process.is_some_and(is_disturbed)
    }

    /// Whether the attempt may have been online for longer than its `task_time_limit`.
    pub(super) fn may_have_timed_out(&self, judge: &Judge<'_>) -> bool {
        let limit = self.file.task_time_limit.filter(|_| self.online_at.is_some());
        limit.zip(self.ready_at()).is_some_and(|(limit, since)| judge.may_have_elapsed(since, limit))
    }

    /// Whether the attempt of a service may have ended for a reason of its own.
    pub(super) fn may_have_failed(&self) -> bool {
        // An executor does not start a task whose secret is missing.
        let Some(process) = self.process else { return self.file.has_secrets };
        let has_exited = process.exit.is_some_and(|(_, exit)| exit != Exit::Stopped);
        has_exited || process.may_be_unhealthy || self.was_relaunched
    }

    pub(super) fn require_stop(&mut self, now: Time) {
        self.may_stop = true;
        self.must_stop_since.get_or_insert(now);
    }

    /// The masters no longer list the attempt.
    pub(super) fn release(&mut self, judge: &Judge<'_>, job: &Job) {
        self.is_listed = false;
        self.released_at = judge.now;
        if self.holdover_since.is_some() {
            return;
        }
        self.require_stop(judge.now);

        // The other tasks of a failed job still get their grace period.
        let keeps_grace =
            job.status.state == JobState::Failed && job.has_safeguards() && job.cancellations.is_empty();
        let may_be_replaced_run = job.status.parent.is_some() && job.level < REPLACED_RUNS_LEVEL;
        self.may_kill |= !keeps_grace || may_be_replaced_run;
    }

    /// A paused executor learns of a failed check late, when `start_within` may be over. It may do so before it
    /// learns that the process has exited.
    pub(super) fn note_delayed_check(&mut self, judge: &Judge<'_>) {
        let Some((process, health)) = self.process.as_mut().zip(self.file.health) else { return };
        let Some(started_at) = process.unproven_since() else { return };
        let Some(checked_at) = process.checked_at.or(process.exit.map(|_| started_at)) else { return };

        process.may_be_unhealthy |= judge.calm.undisturbed_machine(process.machine) >= checked_at
            && judge.may_have_elapsed(started_at, health.start_within);
    }

    pub(super) fn record(&mut self, judge: &Judge<'_>, machine: u8, event: ProcessEvent) {
        let now = judge.now;
        if event == ProcessEvent::Launched {
            self.was_relaunched |= self.process.replace(Process::new(machine, now)).is_some();
        }
        let Some(process) = self.process.as_mut() else { return };

        match event {
            ProcessEvent::ExitRecorded => process.is_recorded = true,
            _ if process.exit.is_some() => return,
            ProcessEvent::Launched => process.readiness = Readiness::of(&self.file, now),
            ProcessEvent::Started => {
                process.started_at = Some(now);
                process.healthy_at = self.file.health.is_none().then_some(now);
            }
            ProcessEvent::CheckPassed => {
                process.checked_at = Some(now);
                process.failed_checks = 0;
                process.adopted_at = None;
                process.healthy_at.get_or_insert(now);
            }
            ProcessEvent::ReadinessChecked { has_passed } => process.readiness.checked(now, has_passed),
            ProcessEvent::Adopted => {
                (process.adopted_at, process.checked_at, process.failed_checks) = (Some(now), None, 0);
                process.unhealthy_since = None;
                process.readiness.start_over();
            }
            ProcessEvent::CheckFailed => process.fail_check(judge, &self.file),
            ProcessEvent::Terminated => _ = process.terminated_at.get_or_insert(now),
            ProcessEvent::Killed => process.is_killed = true,
            ProcessEvent::Exited(exit) => process.exit = Some((now, exit)),
        }
        if process.healthy_at.is_some() && process.readiness.has_passed {
            process.ready_at.get_or_insert(now);
        }
    }
}

impl Process {
    const fn new(machine: u8, launched_at: Time) -> Self {
        Self {
            machine,
            launched_at,
            started_at: None,
            healthy_at: None,
            ready_at: None,
            readiness: Readiness::NONE,
            adopted_at: None,
            checked_at: None,
            failed_checks: 0,
            may_be_unhealthy: false,
            unhealthy_since: None,
            terminated_at: None,
            is_killed: false,
            exit: None,
            is_recorded: false,
        }
    }

    pub(super) const fn is_signaled(self) -> bool {
        self.terminated_at.is_some() || self.is_killed
    }

    /// Since when the process has run under its present executor without passing a health check.
    pub(super) fn unproven_since(self) -> Option<Time> {
        self.adopted_at.or(self.started_at.filter(|_| self.healthy_at.is_none()))
    }

    fn fail_check(&mut self, judge: &Judge<'_>, file: &JobFile) {
        self.checked_at = Some(judge.now);
        self.failed_checks += 1;
        let Some(health) = file.health else { return };

        let (may_count, must_count) = if let Some(since) = self.unproven_since() {
            let is_late = judge.now.since(since) >= judge.longest(health.start_within);
            (judge.may_have_elapsed(since, health.start_within), is_late)
        } else {
            let is_over_limit = self.failed_checks >= health.failures;
            (is_over_limit, is_over_limit)
        };
        self.may_be_unhealthy |= may_count;
        if must_count {
            self.unhealthy_since.get_or_insert(judge.now);
        }
    }
}
