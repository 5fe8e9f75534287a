//! Decides when a cluster is at rest, so that a story can begin or end.

use super::{Cluster, is_running_service};
use crate::story::Story;
use quorate_core::types::{ClusterTime, ExecutorId, JobId, Time};
use quorate_proto::{
    message,
    v1::{self as pb, AttemptPhase, ExecutorDrain, TaskState},
    v2,
};
use std::time::Duration;

/// How often that is looked at.
pub(super) const LOOK: Duration = Duration::from_secs(1);
/// The longest wait for the deadline of a drain: the default one.
const DRAIN_PATIENCE: Duration = Duration::from_hours(1);

impl Cluster {
    /// Something is under way for so long. Its news then take a heartbeat to the masters, and their orders one back.
    pub(super) fn busy_for(&mut self, time: Duration) {
        self.busy_until = self.busy_until.max(self.now.time + time + 2 * self.setup.heartbeat + LOOK);
    }

    /// Returns false if the cluster is still changing at `limit`.
    pub(super) fn run_to_rest(&mut self, limit: Time, progress: &impl Fn(Duration)) -> bool {
        while self.promote_canaries() || self.is_changing(limit) {
            if self.now.time >= limit {
                return false;
            }

            if self.begun.is_some() && (self.busy_until..self.busy_until + LOOK).contains(&self.now.time) {
                self.note_held_up_changes();
            }
            self.pass(LOOK);
            progress(self.elapsed());
        }
        true
    }

    /// Stands in for the operator who promotes the healthy canaries of the applied files. Returns whether there were any.
    fn promote_canaries(&mut self) -> bool {
        let state = self.state();
        let waits_for_operator = |(id, job): &(&JobId, &pb::Job)| {
            let update = state.job_tail(id, job.progress().version).and_then(|tail| tail.update);
            state.update_hold(id).is_some_and(|hold| hold.healthy_since_ms != 0)
                && update.is_some_and(|it| it.promote_after_ms == 0)
                && self.applied.contains_key(&job.id)
        };
        let due = Vec::from_iter(state.jobs().filter(waits_for_operator).map(|(id, _)| id.to_string()));

        let mut has_promoted = false;
        for id in due.into_iter().filter(|_| self.absences == 0).collect::<Vec<_>>() {
            has_promoted |= self.ask_v2(message!(v2::PromoteJobRequest { id: id }).into()).is_ok();
        }
        if has_promoted {
            self.busy_for(Duration::ZERO);
        }
        has_promoted
    }

    pub(super) fn is_changing(&self, limit: Time) -> bool {
        if self.now.time < self.busy_until || self.absences > 0 || self.has_stopping_tasks() {
            return true;
        }
        if self.hosts.iter().any(|host| host.executor.is_restarting) {
            return true;
        }
        if self.begun.is_none() {
            return self.has_timer_within(self.longest_trial() + LOOK);
        }

        // An executor hears of a drain's deadline only with its next heartbeat, and no timer announces that.
        if self.drain_deadlines(|_| true).any(|left| left.is_zero()) {
            return true;
        }

        // A timer that would change nothing for the better is not waited for.
        self.has_unfinished_work()
            && (self.has_timer_within(limit.since(self.now.time))
                || self.has_ending_process(limit)
                || self.has_absent_tasks())
    }

    fn has_stopping_tasks(&self) -> bool {
        let agents = self.hosts.iter().filter_map(|host| host.executor.agent.as_ref());
        agents.flat_map(|agent| agent.attempts()).any(|(_, phase)| phase == AttemptPhase::Stopping)
    }

    /// The longest time for which a task of a change must be healthy.
    fn longest_trial(&self) -> Duration {
        let changing = self.state().jobs().filter(|(_, job)| job.progress().rollout.is_some());
        let times = changing.filter_map(|(_, job)| Some(job.options().update?.healthy_for_ms));
        Duration::from_millis(times.max().unwrap_or(0))
    }

    pub(super) fn time_until(&self, due: ClusterTime) -> Duration {
        // The state's time is that of its last entry.
        Duration::from_millis(due.0.saturating_sub(self.state().time().0))
            .saturating_sub(self.now.time.since(self.last_entry))
    }

    fn has_timer_within(&self, time: Duration) -> bool {
        self.state().next_backoff().is_some_and(|due| self.time_until(due) <= time)
    }

    /// How long it is until the deadline of each drain that would then stop a task of such a job.
    pub(super) fn drain_deadlines(&self, counts: fn(&pb::Job) -> bool) -> impl Iterator<Item = Duration> {
        let state = self.state();
        let drained = state
            .executors()
            .filter(|it| matches!(it.drain(), ExecutorDrain::Moving | ExecutorDrain::Leaving));

        drained
            .filter(move |it| {
                state.held(ExecutorId(it.id)).any(|task| state.job(&task.job).is_some_and(counts))
            })
            .map(|executor| self.time_until(ClusterTime(executor.drain_deadline_ms)))
    }

    /// Plays a story to its end. A service that cannot leave a drained machine only seems safe, so that deadline is waited for.
    pub(super) fn run_out(&mut self, progress: &impl Fn(Duration)) -> bool {
        let is_at_rest = self.run_to_rest(self.now.time + Story::PATIENCE, progress);

        let deadlines =
            self.drain_deadlines(|job| is_running_service(job) && !job.specification().is_system());
        match deadlines.filter(|left| *left <= DRAIN_PATIENCE).max() {
            Some(left) => self.run_to_rest(self.now.time + left + Story::PATIENCE, progress),
            None => is_at_rest,
        }
    }

    fn has_unfinished_work(&self) -> bool {
        let state = self.state();
        let mut tasks = state.jobs().flat_map(|(id, _)| state.tasks(id));

        self.gauges.values().any(|gauge| gauge.last().healthy != gauge.last().wanted)
            || state.jobs().any(|(_, job)| job.progress().rollout.is_some())
            || tasks.any(|(_, task)| task.state() == TaskState::Pending)
            || self.drain_deadlines(|_| true).next().is_some()
            || self.has_absent_tasks()
    }

    fn has_ending_process(&self, limit: Time) -> bool {
        let mut processes = self.hosts.iter().flat_map(|host| host.executor.processes.values());
        processes.any(|process| process.end.is_some_and(|(at, _)| at <= limit))
    }

    /// Whether the masters wait for an executor whose tasks may run on without them. The wait for a mere holdover lasts
    /// a day, and its end changes nothing.
    fn has_absent_tasks(&self) -> bool {
        let state = self.state();
        let mut ids = state.executors().map(|executor| ExecutorId(executor.id));
        ids.any(|id| state.is_cut_off(id) && state.held(id).next().is_some())
    }
}
