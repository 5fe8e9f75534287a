//! Looks ahead at the batch jobs that are running, and extends a story until those that matter have ended.
//!
//! Every heartbeat is simulated, so a story does not wait for a long job unless its end is expected or will be a failure.

use super::{Cluster, rest::LOOK};
use crate::{expectation::Expectation, story::Story};
use quorate_core::types::{ClusterTime, JobId, TaskKey, Time};
use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest wait for a job that is expected to finish, and keeps working.
const LONGEST_WAIT: Duration = Duration::from_hours(7 * 24);

/// What the running processes of a batch job and of its steps will do if nothing disturbs them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outlook {
    /// When the last of them ends; `None` if none has a stated time.
    pub(super) end: Option<Time>,
    /// When the first of them exceeds the time limit of its job or of its task.
    pub(super) overdue: Option<Time>,
}

impl Cluster {
    /// The outlook of each open batch job that has a running process.
    pub(super) fn outlooks(&self) -> BTreeMap<JobId, Outlook> {
        let mut all = BTreeMap::<JobId, Outlook>::new();

        for (attempt, process) in self.hosts.iter().flat_map(|host| &host.executor.processes) {
            let end = process.end.map(|(at, _)| at);
            let mut next = self.open_batch.get_key_value(&attempt.task.job);

            while let Some((id, open)) = next {
                let outlook = all.entry(id.clone()).or_default();
                outlook.end = outlook.end.max(end);

                let overdue = self.task_deadline(&attempt.task).filter(|due| Some(*due) < end);
                outlook.overdue = outlook.overdue.into_iter().chain(overdue).min();

                let parent = open.job.parent.as_deref().filter(|_| open.job.is_step).and_then(JobId::parse);
                next = parent.and_then(|parent| self.open_batch.get_key_value(&parent));
            }
        }

        for pb::JobDeadline { job, at_ms } in self.records("deadlines/") {
            let due = self.now.time + self.time_until(ClusterTime(at_ms));
            if let Some(outlook) = JobId::parse(&job).and_then(|id| all.get_mut(&id))
                && Some(due) < outlook.end
            {
                outlook.overdue = Some(outlook.overdue.map_or(due, |other| other.min(due)));
            }
        }
        all
    }

    /// When the attempt of a task reaches its `task_time_limit`.
    fn task_deadline(&self, key: &TaskKey) -> Option<Time> {
        let limit_ms = self.state().job(&key.job)?.options().extension().task_time_limit_ms;
        let since_ms = self.state().task(key)?.online_since_ms;

        (limit_ms != 0 && since_ms != 0)
            .then(|| self.now.time + self.time_until(ClusterTime(since_ms.saturating_add(limit_ms))))
    }

    /// Plays on until the batch jobs that matter have ended, or cannot get any further. Returns whether there are any.
    pub(super) fn await_batch_jobs(
        &mut self,
        expected: &[Expectation],
        progress: &impl Fn(Duration),
    ) -> bool {
        let mut awaited = self.awaited_batch_jobs(expected);
        if awaited.is_empty() {
            return false;
        }

        // An awaited job may need the capacity of these jobs. Later runs do not count, because a schedule never stops.
        let open = BTreeSet::from_iter(self.open_batch.keys().cloned());
        let mut patience = self.now.time + Story::PATIENCE;

        while !awaited.is_empty() {
            let mut processes = self.hosts.iter().flat_map(|host| &host.executor.processes);
            if processes.any(|(attempt, process)| process.end.is_some() && open.contains(&attempt.task.job)) {
                patience = self.now.time + Story::PATIENCE;
            } else if self.now.time >= patience || !self.is_changing(patience) {
                break;
            }

            self.pass(LOOK);
            progress(self.elapsed());
            awaited.retain(|id, until| self.open_batch.contains_key(id) && self.now.time < *until);
        }
        true
    }

    /// The open jobs that are expected to finish or will soon exceed a time limit, and until when each is waited for.
    fn awaited_batch_jobs(&self, expected: &[Expectation]) -> BTreeMap<JobId, Time> {
        let patience = self.now.time + Story::PATIENCE;
        let is_doomed = |outlook: &Outlook| outlook.overdue.is_some_and(|due| due < patience);
        let doomed = self.outlooks().into_iter().filter(|(_, outlook)| is_doomed(outlook));
        let mut awaited = BTreeMap::from_iter(doomed.map(|(id, _)| (id, patience)));

        for expectation in expected {
            let Some(limit) = expectation.time_to_finish() else { continue };
            let subject = expectation.subject.as_deref();

            for (id, open) in self.open_batch.iter().filter(|(_, open)| open.job.is_meant_by(subject)) {
                let left = (open.job.created_at + limit.min(LONGEST_WAIT)).saturating_sub(self.elapsed());
                // A late job gets some more time, so that the report can say how late it is.
                let until = awaited.entry(id.clone()).or_insert(patience);
                *until = (*until).max(patience + left);
            }
        }
        awaited
    }
}
