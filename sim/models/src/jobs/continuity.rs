//! A task that serves keeps serving until another has taken its place: when a fault ends, and when its executor shuts down.

use super::{Job, Jobs, attempt::Attempt, attempts_of};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    observation::{ProcessEvent, Scope},
    status::TaskStatus,
};
use core::time::Duration;
use quorate_core::{
    limits::SHUTDOWN_DRAIN_MS,
    types::{AttemptId, ExecutorId, JobId, Time},
};
use quorate_proto::v1::TaskState;

/// The masters list an attempt again that they had given up.
pub(super) fn resume(judge: &mut Judge<'_>, id: &AttemptId, attempt: &mut Attempt, status: TaskStatus) {
    let has_cause = attempt.holdover_since.take().is_some() && status.executor == attempt.executor;
    judge.check(Promise::ServesOn, has_cause, || {
        format!("{id} gets its task back, although it cannot have kept running")
    });

    attempt.is_listed = true;
    attempt.queued_at = judge.now;
}

impl Job {
    /// Whether a holdover may be stopped, and whether it must be.
    fn can_spare(&self, judge: &Judge<'_>, id: &AttemptId, attempt: &Attempt, since: Time) -> (bool, bool) {
        let file = &self.status.file;
        let Some(task) = self.tasks.get(&id.task.number).map(|task| task.status) else {
            // The task of a system job is deleted while its executor is away.
            return (!file.is_system || !file.project.is_empty(), false);
        };

        let is_replaced = task.epoch > id.epoch;
        let must_stop =
            if file.is_service { task.is_serving() } else { is_replaced || task.state != TaskState::Pending };

        // Its capacity may be needed for the replacement, and its quota or its ports may have been given away.
        let may_be_in_the_way = task.state == TaskState::Pending
            && (is_replaced
                || self.startable().any(|(_, file)| !file.project.is_empty() || file.has_ports)
                || !attempt.file.volumes.is_empty());
        let is_overdue = judge.may_have_elapsed(since, Duration::from_millis(file.update.deadline_ms));
        (must_stop || may_be_in_the_way || (is_replaced && is_overdue), must_stop)
    }

    /// Whether a start-first service can do without one of its tasks, or has no capacity for another.
    fn has_surge_for(&self, number: u32) -> bool {
        let others = || self.tasks.iter().filter(|(other, _)| **other != number).map(|(_, task)| task.status);
        others().filter(|task| task.is_serving()).count() >= self.status.file.tasks as usize
            || others().any(|task| task.state == TaskState::Pending)
    }
}

impl Jobs {
    pub(super) fn has_holdover_on(&self, job: &JobId, executor: ExecutorId) -> bool {
        let mut attempts = self.open.range(attempts_of(job)).map(|id| &self.attempts[id]);
        attempts.any(|it| it.executor == executor && it.holdover_since.is_some())
    }

    /// Notes the attempts whose places others have taken.
    pub(super) fn note_replacements(&mut self, judge: &Judge<'_>) {
        for id in &self.open {
            let attempt = self.attempts.get_mut(id).expect("every open attempt is known");
            let job = self.jobs.get(&id.task.job).filter(|job| job.status.created.0 <= id.epoch.0);

            if let Some(since) = attempt.holdover_since {
                let (may_stop, must_stop) =
                    job.map_or((true, true), |job| job.can_spare(judge, id, attempt, since));
                attempt.may_stop |= may_stop;
                if must_stop {
                    attempt.require_stop(judge.now);
                }
            } else if let Some(job) = job.filter(|_| attempt.is_listed && attempt.file.starts_first) {
                let is_stopping = job.tasks.get(&id.task.number).is_some_and(|task| task.status.is_stopping);
                let is_ending = |it| judge.calm.undisturbed(Scope::Executor(it)) >= attempt.assigned_at;
                attempt.was_replaced |= is_stopping
                    && attempt.process.is_some_and(|process| is_ending(process.machine))
                    && job.has_surge_for(id.task.number);
            }
        }
    }

    /// The masters wait for an executor as long as it may run a task that nothing has replaced.
    pub(super) fn check_holdovers_kept(&mut self, judge: &mut Judge<'_>, fleet: &Failover) {
        for id in &self.open {
            let attempt = self.attempts.get_mut(id).expect("every open attempt is known");
            if fleet.registration(attempt.executor).is_some() || attempt.holdover_since.take().is_none() {
                continue;
            }

            let is_wanted = attempt.is_serving() && attempt.file.is_service && !attempt.may_stop;
            if let Some(process) = attempt.process.filter(|_| is_wanted) {
                let has_cause = fleet.has_successor(attempt.executor)
                    || fleet.is_clone(process.machine)
                    || judge.calm.undisturbed(Scope::Executor(process.machine)) >= attempt.assigned_at;
                judge.check(Promise::ServesOn, has_cause, || {
                    format!("executor {} is given up, although nothing has replaced {id}", attempt.executor)
                });
            }
            attempt.require_stop(judge.now);
        }
    }

    /// An executor that shuts down keeps a task of a start-first service until a surge task serves.
    pub(super) fn check_shutdown(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        id: &AttemptId,
        signal: ProcessEvent,
    ) {
        let attempt = &self.attempts[id];
        let Some(process) = attempt.process.filter(|_| attempt.is_serving() && attempt.file.starts_first)
        else {
            return;
        };

        // Without an answer from the masters, the executor uses the rest of its lease for a graceful stop.
        let calm = judge.calm.of_masters().max(judge.calm.undisturbed(Scope::Machine(process.machine)));
        let is_heard = calm + judge.settings.lease < judge.now
            && judge.calm.undisturbed(Scope::Pause(process.machine)) < attempt.assigned_at
            && !fleet.has_lapsed_since(judge, process.machine, attempt.assigned_at);
        let waits = fleet.registration(attempt.executor).is_some_and(|it| it.has_identity)
            && attempt.online_at.is_some()
            && !judge.may_have_elapsed(attempt.assigned_at, Duration::from_millis(SHUTDOWN_DRAIN_MS));

        if signal == ProcessEvent::Terminated && is_heard && waits {
            let has_cause = attempt.may_stop || attempt.may_have_timed_out(judge);
            judge.check(Promise::ServesOn, has_cause, || {
                format!("{id} is stopped before a surge task serves")
            });
        }
    }
}
