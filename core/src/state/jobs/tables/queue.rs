//! The pending tasks of applied jobs, in one queue for each demand.

use super::demand::Demand;
use crate::{
    state::records::{Delta, index},
    types::{ClusterTime, JobId, TaskKey},
};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// The first pending task of a job: when it may run, the index that created the job, and the task.
pub(crate) type Head = (ClusterTime, u64, TaskKey);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Queue {
    /// All pending tasks: job, when the task may run, task number.
    tasks: OrdSet<(JobId, ClusterTime, u32)>,
    /// Jobs whose tasks may be placed, with the index that created each.
    admitted: OrdMap<JobId, (Arc<Demand>, u64)>,
    /// The first pending task of each admitted job, by when it may run. A job of `None` is only a bound for searches.
    heads: OrdMap<(ClusterTime, u64, Option<JobId>), Arc<Demand>>,
    /// One queue for each demand, with the first pending tasks of the admitted jobs that have this demand.
    by_demand: OrdMap<Arc<Demand>, OrdSet<Head>>,
}

impl Queue {
    /// Lets a job's tasks be placed, given its demand and the index that created it. With `None` they keep waiting.
    pub(crate) fn admit(&mut self, job: &JobId, admitted: Option<(Arc<Demand>, u64)>) {
        self.list(job, Delta::Remove);
        match admitted {
            Some(admitted) => self.admitted.insert(job.clone(), admitted),
            None => self.admitted.remove(job),
        };
        self.list(job, Delta::Add);
    }

    /// Adds a pending task, or removes it.
    pub(crate) fn waits(&mut self, key: &TaskKey, due: ClusterTime, delta: Delta) {
        let task = (key.job.clone(), due, key.number);
        // The other indexes have only the first task of each job.
        if self.first_of(&key.job).is_some_and(|first| *first < task) {
            return index(&mut self.tasks, task, delta);
        }

        self.list(&key.job, Delta::Remove);
        index(&mut self.tasks, task, delta);
        self.list(&key.job, Delta::Add);
    }

    fn first_of(&self, job: &JobId) -> Option<&(JobId, ClusterTime, u32)> {
        self.tasks.get_next(&(job.clone(), ClusterTime(0), 0)).filter(|(first, ..)| first == job)
    }

    /// Adds the first pending task of an admitted job to `heads` and `by_demand`, or removes it.
    fn list(&mut self, job: &JobId, delta: Delta) {
        let Some((demand, created)) = self.admitted.get(job) else { return };
        let Some(&(_, due, number)) = self.first_of(job) else { return };

        let queue = self.by_demand.entry(demand.clone()).or_default();
        index(queue, (due, *created, TaskKey { job: job.clone(), number }), delta);
        if queue.is_empty() {
            self.by_demand.remove(demand);
        }

        let head = (due, *created, Some(job.clone()));
        match delta {
            Delta::Add => self.heads.insert(head, demand.clone()),
            Delta::Remove => self.heads.remove(&head),
        };
    }

    /// The demands whose queues are not empty.
    pub(crate) fn demands(&self) -> impl Iterator<Item = &Arc<Demand>> {
        self.by_demand.keys()
    }

    /// The first task in a demand's queue.
    pub(crate) fn head(&self, demand: &Demand) -> Option<&Head> {
        self.by_demand.get(demand)?.get_min()
    }

    /// All tasks in a demand's queue that are due, job by job.
    pub(crate) fn due(&self, demand: &Demand, time: ClusterTime) -> impl Iterator<Item = TaskKey> {
        let jobs = self.by_demand.get(demand).into_iter().flatten().map(|(.., head)| &head.job);
        let tasks = jobs.flat_map(move |job| {
            self.tasks.range((job.clone(), ClusterTime(0), 0)..=(job.clone(), time, u32::MAX))
        });
        tasks.map(|(job, _, number)| TaskKey { job: job.clone(), number: *number })
    }

    /// Whether a job's tasks may be placed.
    pub(crate) fn is_admitted(&self, job: &JobId) -> bool {
        self.admitted.contains_key(job)
    }

    /// When the next pending task of a job comes due after this time.
    pub(crate) fn next_of(&self, job: &JobId, time: ClusterTime) -> Option<ClusterTime> {
        let (of, due, _) = self.tasks.get_next(&(job.clone(), time.next(), 0))?;
        (of == job).then_some(*due)
    }

    /// Heads that are due at this time or later, the soonest first.
    pub(crate) fn due_from(&self, from: ClusterTime) -> impl Iterator<Item = (ClusterTime, &Arc<Demand>)> {
        self.heads.range((from, 0, None)..).map(|((due, ..), demand)| (*due, demand))
    }

    /// When the first of these heads is due.
    pub(crate) fn first_due_from(&self, from: ClusterTime) -> Option<ClusterTime> {
        // Search no range unless there is such a head: a leader asks at every step, and a range allocates.
        self.heads.get_max().filter(|((last, ..), _)| *last >= from)?;
        self.due_from(from).next().map(|(due, _)| due)
    }
}
