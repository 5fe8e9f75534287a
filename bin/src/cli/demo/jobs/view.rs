//! What the demo knows of the cluster.

use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// The cluster as it was last seen.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    /// The status of each master, in the order of the endpoints. `None`: no answer.
    pub(super) masters: Vec<Option<pb::StatusReply>>,
    /// The registered executors.
    pub(super) executors: Vec<pb::ExecutorStatus>,
    /// The names of all executors ever seen.
    pub(super) names: BTreeMap<u64, String>,
    /// The demo's job with all its tasks.
    pub(super) job: Option<pb::JobStatus>,
}

impl View {
    /// The index of the master that leads in the newest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |status: &pb::StatusReply| status.role == i32::from(pb::Role::Leader);
        let leaders =
            self.masters.iter().enumerate().filter_map(|(place, status)| Some((place, status.as_ref()?)));
        leaders
            .filter(|(_, status)| leads(status))
            .max_by_key(|(_, status)| status.term)
            .map(|(place, _)| place)
    }

    /// The tasks of the job.
    pub(super) fn tasks(&self) -> &[pb::Task] {
        self.job.as_ref().map_or(&[], |job| &job.tasks)
    }

    /// How many tasks are online.
    pub(super) fn online(&self) -> usize {
        self.tasks().iter().filter(|task| task.state == i32::from(pb::TaskState::Online)).count()
    }

    /// The state of the job.
    pub(super) fn job_state(&self) -> i32 {
        self.job.as_ref().and_then(|status| status.job.as_ref()).map_or(0, |job| job.state)
    }

    /// The epoch of each task.
    pub(super) fn epochs(&self) -> BTreeMap<u32, u64> {
        self.tasks().iter().map(|task| (task.number, task.epoch)).collect()
    }

    /// The name of an executor.
    pub(super) fn name(&self, executor: u64) -> String {
        self.names.get(&executor).cloned().unwrap_or_else(|| format!("executor {executor}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_of_the_newest_term_counts() {
        let status =
            |role: pb::Role, term| Some(pb::StatusReply { role: role.into(), term, ..Default::default() });
        let masters = vec![
            status(pb::Role::Leader, 3),
            None,
            status(pb::Role::Leader, 4),
            status(pb::Role::Follower, 5),
        ];
        assert_eq!(View { masters, ..Default::default() }.leader(), Some(2));
        assert_eq!(View::default().leader(), None);
    }
}
