//! Finished work is not done again, and work with an unknown outcome is not either if its job forbids that.

use super::{Jobs, attempt::Attempt};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    observation::Exit,
};
use quorate_core::types::{AttemptId, Epoch};

impl Jobs {
    /// The earlier attempts of a batch task, the oldest first.
    fn earlier_attempts(&self, id: &AttemptId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        let job = self.jobs.get(&id.task.job).filter(|job| !job.status.file.is_service);
        let created = job.map_or(id.epoch.0, |job| job.begun().0.min(id.epoch.0));
        self.attempts.range(AttemptId { task: id.task.clone(), epoch: Epoch(created) }..id.clone())
    }

    /// A task is not assigned again once an executor has returned with the success of its last attempt.
    pub(super) fn check_rerun(&self, judge: &mut Judge<'_>, fleet: &Failover, id: &AttemptId) {
        let Some((last, attempt)) = self.earlier_attempts(id).last() else { return };
        let Some(process) = attempt.process.filter(|it| it.is_recorded && !it.is_signaled()) else { return };
        let has_succeeded = process.exit.is_some_and(|(_, exit)| exit == Exit::Success);
        if !has_succeeded || !attempt.file.stop_delay.is_zero() || fleet.is_clone(process.machine) {
            return;
        }

        // An executor that registers without its identity forgets its results.
        let executor = self.attempts[id].executor;
        let machine =
            fleet.registration(executor).filter(|_| executor >= attempt.executor).and_then(|it| it.machine);
        // Delayed heartbeats can renew a lease, and yet lack the result.
        let is_heard =
            fleet.registration(attempt.executor).is_none_or(|it| it.renewal_sent >= attempt.released_at);
        // A heartbeat is answered before its results are in the log. If the masters stall or change at that moment, room
        // on another machine can come first.
        let may_be_overtaken = executor != attempt.executor && judge.calm.of_masters() > attempt.released_at;
        let has_lease = is_heard
            && !may_be_overtaken
            && !fleet.has_lapsed_since(judge, process.machine, judge.earliest_acceptance());
        let is_back = (has_lease || machine == Some(process.machine))
            && fleet.has_always_joined_since(process.machine, attempt.executor);
        judge.check(Promise::ResultKept, !is_back, || {
            format!("{id} is assigned, although {last} has succeeded and machine {} is back", process.machine)
        });
    }

    /// With `on_interruption = "fail"`, a task starts again only after attempts that have failed or have never run.
    pub(super) fn check_forbidden_rerun(&self, judge: &mut Judge<'_>, id: &AttemptId) {
        if !self.attempts[id].file.fails_if_interrupted {
            return;
        }

        let interrupted = self.earlier_attempts(id).find(|(_, attempt)| {
            attempt.process.is_some_and(|process| {
                let has_failed =
                    process.may_be_unhealthy || process.exit.is_some_and(|(_, exit)| exit == Exit::Failure);
                process.started_at.is_some() && !has_failed && !attempt.may_have_timed_out(judge)
            })
        });
        judge.check(Promise::ResultKept, interrupted.is_none(), || {
            format!("{id} starts, although its job forbids a rerun of {:?}", interrupted.map(|(id, _)| id))
        });
    }
}
