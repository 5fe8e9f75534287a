//! What a leader has to propose about jobs, and when.

use super::{lifecycle::versions, tables::Tables};
use crate::{
    calendar,
    command::{LogCommand, Purpose},
    level::OPERATED_LEVEL,
    limits::{CANCEL_MARGIN_MS, CANCEL_TIMEOUT_MS, DUE_RUNS, piece},
    mark::{self, CodePath},
    state::{feature::Timers, shared::View},
    types::{ClusterTime, JobId},
};
use quorate_proto::v1 as pb;

/// Offers the leader the commands that are due.
pub(crate) fn poll(tables: &Tables, view: &View<'_>, timers: &mut Timers<'_>) {
    let Timers { time, wall_ms, .. } = *timers;

    timers.poll(Purpose::ForceCancel, || {
        let jobs = tables.overdue_cancels(time);
        mark::reach_if(!jobs.is_empty(), CodePath::CancelOverdue);
        (!jobs.is_empty()).then_some(LogCommand::ForceCancel { jobs })
    });
    timers.poll(Purpose::Forget, || {
        let jobs = tables.forgettable_jobs(view, time);
        (!jobs.is_empty()).then_some(LogCommand::ForgetJobs { jobs })
    });
    timers.poll(Purpose::Runs, || {
        let runs = tables.due_runs(wall_ms);
        (!runs.is_empty()).then_some(LogCommand::StartRuns { runs })
    });
    timers.poll(Purpose::Place, || {
        let can_place = tables.can_place(view, time);
        mark::reach_if(can_place, CodePath::PlaceProposed);
        can_place.then_some(LogCommand::Place)
    });
}

/// When the next timer comes due that is not in flight. Schedules go by the wall clock, and have no deadline.
pub(crate) fn next_deadline(
    tables: &Tables,
    view: &View<'_>,
    is_free: &dyn Fn(Purpose) -> bool,
) -> Option<ClusterTime> {
    let deadlines = [
        is_free(Purpose::Place).then(|| tables.next_backoff(view)),
        is_free(Purpose::ForceCancel).then(|| tables.next_cancel_deadline()),
        is_free(Purpose::Forget).then(|| tables.next_forgettable(view)),
    ];
    deadlines.into_iter().flatten().flatten().min()
}

impl Tables {
    /// Whether `Place` would place a task at this time, or has other work that is due.
    pub(crate) fn can_place(&self, view: &View<'_>, time: ClusterTime) -> bool {
        self.jobs.legacy.next(&self.jobs.slots, time.max(view.time)).is_some()
            || self.next_wake(view).is_some_and(|wake| wake <= time)
    }

    /// When `Place` next has something to do besides placing tasks of submitted jobs.
    fn next_wake(&self, view: &View<'_>) -> Option<ClusterTime> {
        let wakes = [
            self.fleet.next_wake(view.time),
            self.scheduler.next_due(),
            self.jobs.reservations.next_due(),
            self.preemption.next_round,
            self.relations.next_wake(),
            self.resources.next_sweep(),
            self.holdovers.deadlines.get_min().map(|(until, _)| *until),
        ];
        wakes.into_iter().flatten().min()
    }

    /// The schedules whose cursors must advance at this time of the wall clock: as many as one entry takes.
    pub(crate) fn due_runs(&self, wall_ms: u64) -> Vec<pb::DueRun> {
        let due = self.relations.due_schedules(wall_ms).take(piece(DUE_RUNS));
        due.filter_map(|id| self.jobs.job(id)).map(|job| calendar::due(job, wall_ms)).collect()
    }

    /// When `Place` is next due: at the end of the next backoff of a task for which there are free slots, or at the next wake.
    /// Other tasks wait for slots, not for a time.
    pub(crate) fn next_backoff(&self, view: &View<'_>) -> Option<ClusterTime> {
        let due = self.jobs.legacy.next_due(&self.jobs.slots, view.time);
        due.into_iter().chain(self.next_wake(view)).min()
    }

    /// Ended jobs that are to be deleted at this time: as many as one entry deletes.
    pub(crate) fn forgettable_jobs(&self, view: &View<'_>, time: ClusterTime) -> Vec<JobId> {
        if view.write_level() < OPERATED_LEVEL { Vec::new() } else { self.jobs.forgettable(time) }
    }

    /// When the next ended job is to be deleted.
    pub(crate) fn next_forgettable(&self, view: &View<'_>) -> Option<ClusterTime> {
        if view.write_level() < OPERATED_LEVEL { None } else { self.jobs.next_forgettable(view.time) }
    }

    /// The default timeout of a job's cancel: longer than any of its tasks may take to stop.
    pub(crate) fn cancel_timeout_ms(&self, id: &JobId) -> u64 {
        let running = self.jobs.tasks(id, 0).filter(|(_, task)| task.executor != 0);
        let versions = running.filter_map(|(_, task)| versions::get(self, id, task.version));

        let versions = versions.chain(self.jobs.job(id).map(|job| job.specification()));
        let stop_ms =
            versions.map(|it| it.stop_timeout_ms.saturating_add(it.extension().stop_delay_ms)).max();
        stop_ms.unwrap_or(0).saturating_add(CANCEL_MARGIN_MS).max(CANCEL_TIMEOUT_MS.1)
    }

    /// Jobs whose cancel is to be forced at this time: as many as one entry takes, the most overdue first.
    pub(crate) fn overdue_cancels(&self, time: ClusterTime) -> Vec<JobId> {
        let due = |(deadline, _): &&(ClusterTime, JobId)| *deadline <= time;

        // Build no iterator unless a cancel is due: a leader asks at every step, and an iterator allocates.
        if self.jobs.first_deadline().filter(due).is_none() {
            return Vec::new();
        }

        let overdue = self.jobs.deadlines().take_while(due);
        overdue.take(piece(crate::limits::EXPIRIES)).map(|(_, job)| job.clone()).collect()
    }

    /// When the next cancel is to be forced.
    pub(crate) fn next_cancel_deadline(&self) -> Option<ClusterTime> {
        self.jobs.first_deadline().map(|(deadline, _)| *deadline)
    }
}
