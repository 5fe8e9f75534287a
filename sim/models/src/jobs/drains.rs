//! A drain moves the tasks of a healthy service without waiting for its deadline, and stops system tasks last.

use super::{Job, Jobs, attempt::Attempt};
use crate::{
    failover::{Drain, Failover},
    judge::{Judge, Promise},
    observation::ProcessEvent,
};
use core::time::Duration;
use quorate_core::{
    level::V2_LEVEL,
    types::{AttemptId, ExecutorId, JobId, Time},
};
use quorate_proto::{v1::ExecutorDrain, v2::RolloutKind};

impl Drain {
    fn may_be_over(self, judge: &Judge<'_>) -> bool {
        self.deadline.is_none_or(|deadline| judge.may_have_elapsed(self.earliest, deadline))
    }

    /// A drain moves services at once, and lets batch tasks run until its deadline.
    /// A holdover has been moved already, and only waits for its replacement.
    pub(super) fn may_evict(self, judge: &Judge<'_>, attempt: &Attempt) -> bool {
        let is_waiting = attempt.holdover_since.is_some() && self.mode == ExecutorDrain::Moving;
        let is_moved = attempt.file.is_service && (attempt.file.is_system || !is_waiting);
        self.mode != ExecutorDrain::Closed && (is_moved || self.may_be_over(judge))
    }
}

fn emptied_since(fleet: &Failover, executor: ExecutorId) -> Option<Time> {
    let drain = fleet.registration(executor)?.drain?;
    (drain.mode != ExecutorDrain::Closed).then_some(drain.latest)
}

impl Job {
    /// When the last drain began that a task of this service has to follow.
    pub(super) fn drained_since(&self, fleet: &Failover) -> Option<Time> {
        let file = &self.status.file;
        if !(file.is_service && self.should_run()) || file.is_system {
            return None;
        }
        self.tasks.values().filter_map(|task| emptied_since(fleet, task.status.executor)).max()
    }
}

impl Jobs {
    /// A drain may be lifted between the order to stop and the signal.
    pub(super) fn note_drained_system_tasks(&mut self, judge: &Judge<'_>, fleet: &Failover) {
        for id in &self.open {
            let Attempt { executor, ref file, .. } = self.attempts[id];
            let Some(drain) = fleet.registration(executor).and_then(|it| it.drain).filter(|_| file.is_system)
            else {
                continue;
            };

            let mut others = self.open.iter().map(|id| &self.attempts[id]);
            let is_last = !others.any(|it| it.executor == executor && it.is_listed && !it.file.is_system);
            self.attempts.get_mut(id).expect("every open attempt is known").may_be_drained |=
                is_last || drain.may_be_over(judge);
        }
    }

    /// System tasks stop last, both during a drain and when their executor shuts down.
    pub(super) fn check_system_task(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        id: &AttemptId,
        signal: ProcessEvent,
    ) {
        let attempt = &self.attempts[id];
        let Some(job) = self.jobs.get(&id.task.job).filter(|job| job.status.file.is_system) else { return };
        let may_be_early = !job.should_run()
            || fleet.registration(attempt.executor).is_none_or(|it| !it.delays_stops)
            || job.reconfigured_at >= attempt.assigned_at
            || job.status.rollout != RolloutKind::Unspecified
            || self.has_preemption
            || attempt.may_be_drained;
        if signal != ProcessEvent::Terminated || !attempt.is_serving() || may_be_early {
            return;
        }

        // A restart of the executor does not wait for the tasks that survive it.
        let is_drained = fleet.registration(attempt.executor).is_some_and(|it| it.drain.is_some());
        let is_disturbed = fleet.calm_of(judge, attempt.executor) > judge.now;
        let may_be_restart = judge.settings.keeps_survivors && (!is_drained || is_disturbed);
        let other = self.open.iter().find(|other| {
            let other = &self.attempts[other];
            other.executor == attempt.executor
                && !(may_be_restart && other.file.outlives_lease)
                && other.is_listed
                && !other.file.is_system
                && other.live_process().is_some_and(|it| it.started_at.is_some() && !it.is_killed)
        });
        judge.check(Promise::DrainKind, other.is_none(), || {
            format!("the system task {id} is stopped while {other:?} still runs on its executor")
        });
    }

    pub(super) fn check_drain_deadlines(&self, judge: &mut Judge<'_>, fleet: &Failover) {
        for (id, job) in &self.jobs {
            let Some(drained_since) = job.drained_since(fleet).filter(|_| self.may_move_now(fleet, id, job))
            else {
                continue;
            };
            let file = &job.status.file;

            // A surge task is created whether or not there is capacity for it.
            let ready_since = if file.starts_first {
                (job.tasks.len() == file.tasks as usize).then_some(Time(0))
            } else {
                job.vacancy.map(|(executor, since)| since.max(fleet.calm_of(judge, executor)))
            };
            let Some(ready_since) = ready_since else { continue };

            let executors = job.tasks.values().map(|task| fleet.calm_of(judge, task.status.executor));
            let calm = executors.fold(ready_since, Time::max);
            let unchanged_since = job.progressed_at.max(job.reconfigured_at).max(judge.calm.of_masters());
            let settled_at =
                unchanged_since + judge.longest(Duration::from_millis(file.update.healthy_for_ms));
            let due = (drained_since.max(settled_at), Duration::ZERO);
            judge.check_deadline(Promise::DrainKind, calm, due, || {
                format!("job {id} is healthy, and none of its tasks leaves a drained executor")
            });
        }
    }

    /// Whether all tasks of a service serve, and it has to wait for no job with a lower `drain_order`.
    fn may_move_now(&self, fleet: &Failover, id: &JobId, job: &Job) -> bool {
        let all_serve = job.tasks.values().all(|task| task.status.is_serving())
            && self.listed_attempts(id).all(|(_, attempt)| attempt.is_serving());

        let mut others =
            self.open.iter().filter(|it| emptied_since(fleet, self.attempts[it].executor).is_some());
        let comes_first = |other: &Job| other.status.file.drain_order < job.status.file.drain_order;

        all_serve
            && job.status.file.volumes.is_empty()
            && (job.level >= V2_LEVEL || !job.status.file.is_applied)
            && job.status.rollout == RolloutKind::Unspecified
            && !others.any(|other| self.jobs.get(&other.task.job).is_some_and(comes_first))
    }
}
