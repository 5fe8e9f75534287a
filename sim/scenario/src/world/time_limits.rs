//! Starts the time limits of batch jobs again when the warm-up is over.
//!
//! The work of a batch task begins with the story. If its time limit began earlier, the job would fail because of the warm-up.

use super::Cluster;
use prost::Message as _;
use quorate_core::{
    state::State,
    types::{ClusterTime, JobId},
};
use quorate_proto::v1 as pb;
use std::time::Duration;

/// How often to look whether the restarted master leads.
const POLL: Duration = Duration::from_millis(10);

impl Cluster {
    /// No request moves a deadline, so a new master starts from edited records. The jobs of a real cluster keep their deadlines.
    pub(super) fn restart_time_limits(&mut self) {
        if !self.has_new_time_limits() {
            return;
        }

        // Each executor must have renewed its lease with the new master before the story begins.
        let settling = 2 * self.setup.heartbeat;
        let state = self.state();
        let begin = state.time().plus_ms(settling.as_millis() as u64);
        let edit = |key: &[u8], value: &[u8]| self.restarted(key, value, begin);

        let edited = Vec::from_iter(state.records("").map(|(key, value)| (key, value, edit(key, value))));
        let records = edited.iter().map(|(key, value, edited)| (*key, edited.as_deref().unwrap_or(value)));
        let state = State::of_records(state.feature_level(), state.index(), state.time(), records)
            .expect("a state reads its own records");

        self.masters_leave();
        self.absences -= 1;
        self.start_master(state);
        while !self.has_leader() {
            self.pass(POLL);
        }
        self.pass(settling);
    }

    fn has_new_time_limits(&self) -> bool {
        self.state().jobs().any(|(_, job)| {
            let limits = job.options().extension();
            (limits.time_limit_ms != 0 || limits.task_time_limit_ms != 0)
                && job.created_index > self.founded.0
                && job.options().schedule.is_none()
                && !job.state().is_terminal()
        })
    }

    /// The new value of a record from which a time limit is counted; `None` for any other record.
    fn restarted(&self, key: &[u8], value: &[u8], begin: ClusterTime) -> Option<Vec<u8>> {
        let limits_of = |id: &str| {
            let job =
                self.state().job(&JobId::parse(id)?).filter(|job| job.created_index > self.founded.0)?;
            Some(job.options().extension())
        };

        if key.starts_with(b"deadlines/") {
            let mut deadline = pb::JobDeadline::decode(value).ok()?;
            deadline.at_ms = begin.plus_ms(limits_of(&deadline.job)?.time_limit_ms).0;
            Some(deadline.encode_to_vec())
        } else if key.starts_with(b"tasks/") {
            let task = pb::Task::decode(value).ok().filter(|task| task.online_since_ms != 0)?;
            limits_of(&task.job).filter(|limits| limits.task_time_limit_ms != 0)?;

            // A later field replaces an earlier one. Encoding the task again would drop the record's extension fields.
            Some(
                [value, &pb::Task { online_since_ms: begin.0, ..Default::default() }.encode_to_vec()]
                    .concat(),
            )
        } else {
            None
        }
    }
}
