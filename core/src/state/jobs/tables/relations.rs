//! How applied jobs relate to each other and to time: children, dependents, versions, and when each is next due.

use super::{Tables, demand::Demand};
use crate::{
    limits::CLOCK_CORRECTION_MS,
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::{
            facts::{Job, JobVersion},
            states::{is_active, is_terminal, may_run},
        },
        records::{Delta, Record, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, JobId},
};
use core::ops::Bound::{Excluded, Unbounded};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// Pairs of a job and a job that is linked to it. `None` is never stored: it is the lower bound of a search.
type Links = BoxedSet<(JobId, Option<JobId>)>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    /// Replaced versions, by job and version number.
    pub(crate) versions: BoxedMap<(JobId, u32), Arc<JobVersion>>,
    /// What is known of the images of services, by job and version number.
    pub(crate) images: BoxedMap<(JobId, u32), v2::VersionImage>,
    pub(crate) children: Links,
    /// The children that have not ended.
    pub(crate) open_children: Links,
    /// For each job, the jobs that wait for it.
    dependents: Links,
    /// Jobs by the cluster time at which they are to be reconciled again.
    pub(crate) wakes: BoxedSet<(u64, JobId)>,
    /// Schedules by the wall time of their next run.
    next_runs: BoxedSet<(u64, JobId)>,
    /// Schedules by the wall time up to which their runs are done.
    done_runs: BoxedSet<(u64, JobId)>,
    /// The schedules that are not paused, and have missed a run since the last one finished.
    pub(crate) failing: BoxedSet<JobId>,
    /// The system jobs that have neither ended nor are being canceled.
    pub(crate) system_jobs: BoxedSet<JobId>,
    /// The active jobs that keep away from some executors.
    pub(crate) shunning: BoxedSet<JobId>,
    /// For each key, the services that a put of it restarts.
    pub(crate) watchers: BoxedMap<String, BoxedSet<JobId>>,
    /// The services that are being restarted, each with the index at which that was asked for.
    pub(crate) restarts: BoxedMap<JobId, u64>,
    /// The open jobs with a time limit, each with the cluster time at which it fails.
    pub(crate) deadlines: BoxedMap<JobId, u64>,
}

impl Table {
    /// Follows an applied job's record that was put or deleted.
    pub(crate) fn job_changed(&mut self, id: &JobId, old: Option<&Job>, new: Option<&Job>) {
        for (job, delta) in replacement(old, new) {
            let progress = job.progress();
            let link = |to: &String| Some((JobId::parse(to)?, Some(id.clone())));
            link(&progress.parent).into_iter().for_each(|it| index(&mut self.children, it, delta));

            if is_terminal(job.state()) {
                continue;
            }
            link(&progress.parent).into_iter().for_each(|it| index(&mut self.open_children, it, delta));

            if !is_active(job) {
                continue;
            }
            let awaits = job.hold().map_or(&progress.awaits, |hold| &hold.awaits);
            awaits.iter().filter_map(link).for_each(|it| index(&mut self.dependents, it, delta));
            if progress.wake_ms != 0 {
                index(&mut self.wakes, (progress.wake_ms, id.clone()), delta);
            }
            if let Some(cursor) = progress.cursor.filter(|_| may_run(job)) {
                index(&mut self.next_runs, (cursor.next_wall_ms, id.clone()), delta);
                index(&mut self.done_runs, (cursor.done_wall_ms, id.clone()), delta);
            }
            if !job.facts.shunned.is_empty() {
                index(&mut self.shunning, id.clone(), delta);
            }
            if job.missed_run().is_some() && !progress.paused {
                index(&mut self.failing, id.clone(), delta);
            }

            let extension = job.extension();
            extension.restart_on.iter().for_each(|key| self.watch(key, id, delta));
            if extension.system {
                index(&mut self.system_jobs, id.clone(), delta);
            }
        }
    }

    fn watch(&mut self, key: &str, job: &JobId, delta: Delta) {
        let watchers = self.watchers.get_or_default(key);
        index(watchers, job.clone(), delta);
        if watchers.is_empty() {
            self.watchers.remove(key);
        }
    }

    pub(crate) fn children<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = &'a JobId> {
        linked(&self.children, job, None)
    }

    pub(crate) fn open_children<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = &'a JobId> {
        linked(&self.open_children, job, None)
    }

    pub(crate) fn dependents<'a>(&'a self, job: &'a JobId) -> impl Iterator<Item = &'a JobId> {
        linked(&self.dependents, job, None)
    }

    pub(crate) fn next_wake(&self) -> Option<ClusterTime> {
        self.wakes.get_min().map(|(wake, _)| ClusterTime(*wake))
    }

    /// The schedules that are due, plus one that a correction of the clock has left far ahead of it.
    pub(crate) fn due_schedules(&self, wall_ms: u64) -> impl Iterator<Item = &JobId> {
        let ahead =
            self.done_runs.get_max().filter(|(done, _)| *done > wall_ms.saturating_add(CLOCK_CORRECTION_MS));

        // Build no iterator unless a run is due: a leader asks at every step, and an iterator allocates.
        let any = self.next_runs.get_min().filter(|(next, _)| *next <= wall_ms).map(|_| &self.next_runs);
        any.into_iter().flatten().take_while(move |(next, _)| *next <= wall_ms).chain(ahead).map(|(_, id)| id)
    }
}

impl Record for JobVersion {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &(JobId, u32), new: Option<Self>) {
        let specification = new.as_ref().and_then(Self::specification);
        set(&mut tables.jobs.demands, id, specification.map(|it| Demand::new(it, 0)));
        set(&mut tables.relations.versions, id, new.map(Arc::new));
    }

    fn stored(tables: &Tables, id: &(JobId, u32)) -> Option<Self> {
        tables.relations.versions.get(id).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, (job, version): &(JobId, u32)) -> Result<(), String> {
        require_own_id(self.job == job.as_str() && self.version == *version && *version != 0)
    }
}

impl Record for v2::VersionImage {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &(JobId, u32), new: Option<Self>) {
        set(&mut tables.relations.images, id, new);
    }

    fn stored(tables: &Tables, id: &(JobId, u32)) -> Option<Self> {
        tables.relations.images.get(id).cloned()
    }
}

impl Record for pb::Restart {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &JobId, new: Option<Self>) {
        set(&mut tables.relations.restarts, id, new.map(|it| it.index));
    }

    fn stored(tables: &Tables, id: &JobId) -> Option<Self> {
        tables.relations.restarts.get(id).map(|&index| Self { job: id.to_string(), index })
    }

    fn validate(&self, _: &Tables, id: &JobId) -> Result<(), String> {
        require_own_id(self.job == id.as_str())
    }
}

impl Record for pb::JobDeadline {
    type Tables = Tables;

    fn changed(tables: &mut Tables, id: &JobId, new: Option<Self>) {
        set(&mut tables.relations.deadlines, id, new.map(|it| it.at_ms));
    }

    fn stored(tables: &Tables, id: &JobId) -> Option<Self> {
        tables.relations.deadlines.get(id).map(|&at_ms| Self { job: id.to_string(), at_ms })
    }

    fn validate(&self, _: &Tables, id: &JobId) -> Result<(), String> {
        require_own_id(self.job == id.as_str())
    }
}

/// The jobs that are linked to `job`, in order of their ids, beginning behind `after`.
pub(crate) fn linked<'a>(
    links: &'a Links,
    job: &'a JobId,
    after: Option<JobId>,
) -> impl Iterator<Item = &'a JobId> {
    links
        .range((Excluded((job.clone(), after)), Unbounded))
        .map_while(move |(of, other)| other.as_ref().filter(|_| of == job))
}
