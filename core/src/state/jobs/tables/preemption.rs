//! Which jobs may be preempted, and when that is next tried.

use super::Tables;
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        jobs::{facts::Job, states::is_active},
        records::{Record, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, JobId},
};
use quorate_proto::{v1 as pb, v2};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    /// The policies of projects, as far as they differ from the default.
    pub(crate) policies: BoxedMap<String, pb::ProjectPolicy>,
    /// When the next round is due, if anything has changed since the last one.
    pub(crate) next_round: Option<ClusterTime>,
    pub(crate) sweep: Option<v2::PreemptionSweep>,
    /// The active jobs of each project, by their priorities.
    jobs: BoxedMap<String, BoxedSet<(i32, JobId)>>,
}

impl Table {
    /// Follows an applied job's record that was put or deleted.
    pub(crate) fn job_changed(&mut self, id: &JobId, old: Option<&Job>, new: Option<&Job>) {
        for (job, delta) in replacement(old, new) {
            let pb::PlacementRules { project, priority, .. } = job.options().placement();
            if project.is_empty() || !is_active(job) {
                continue;
            }

            let jobs = self.jobs.get_or_default(project);
            index(jobs, (*priority, id.clone()), delta);
            if jobs.is_empty() {
                self.jobs.remove(project);
            }
        }
    }

    pub(crate) fn is_preemptible(&self, project: &str) -> bool {
        self.policies.get(project).is_some_and(|policy| policy.preemptible)
    }

    /// The active jobs of a project, the lowest priority first.
    pub(crate) fn jobs_of(&self, project: &str) -> impl Iterator<Item = &JobId> {
        self.jobs.get(project).into_iter().flatten().map(|(_, id)| id)
    }
}

impl Record for pb::ProjectPolicy {
    type Tables = Tables;

    fn changed(tables: &mut Tables, project: &String, new: Option<Self>) {
        set(&mut tables.preemption.policies, project, new);
    }

    fn stored(tables: &Tables, project: &String) -> Option<Self> {
        tables.preemption.policies.get(project).cloned()
    }

    fn validate(&self, _: &Tables, project: &String) -> Result<(), String> {
        require_own_id(self.project == *project)
    }
}

impl Record for pb::PreemptionRound {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.preemption.next_round = new.map(|round| ClusterTime(round.due_ms));
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.preemption.next_round.map(|due| Self { due_ms: due.0 })
    }
}

impl Record for v2::PreemptionSweep {
    type Tables = Tables;

    fn changed(tables: &mut Tables, (): &(), new: Option<Self>) {
        tables.preemption.sweep = new;
    }

    fn stored(tables: &Tables, (): &()) -> Option<Self> {
        tables.preemption.sweep.clone()
    }
}
