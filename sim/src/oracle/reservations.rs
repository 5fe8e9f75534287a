//! Checks that a failed task of a service keeps its place, from the tasks alone and without the records of reservations.

use super::{Invariant, Ledger};
use pb::{JobState, JobType, TaskState};
use quorate_core::{
    command::LogCommand,
    level::{SAFEGUARDS_LEVEL, searched_placements},
    state::{RecordId, State},
    types::{ExecutorId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// Tasks that are in a backoff, as they were when it began.
#[derive(Default)]
pub(super) struct Backoffs(BTreeMap<TaskKey, pb::Task>);

impl Backoffs {
    pub(super) fn task_changed(&mut self, key: &TaskKey, old: &pb::Task, new: &pb::Task) {
        if new.failures_total > old.failures_total && new.state() == TaskState::Pending {
            self.0.insert(key.clone(), new.clone());
        }
    }

    /// An entry was applied that has touched these records.
    pub(super) fn applied(
        &mut self,
        ledger: &mut Ledger,
        state: &State,
        command: &LogCommand,
        touched: &[RecordId],
    ) {
        self.0.retain(|key, failed| keeps_its_place(state, key, failed).unwrap_or(false));

        let is_report = matches!(
            command,
            LogCommand::ReportAttempts { .. }
                | LogCommand::KnowExecutor { .. }
                | LogCommand::ReportImages { .. }
        );
        let places = matches!(command, LogCommand::Place)
            || (is_report && touched.iter().any(RecordId::predates_level_10));
        let released = touched.iter().filter(|key| matches!(key, RecordId::Reservation(_))).count();
        for (key, failed) in
            self.0.iter().filter(|_| places && released < searched_placements(state.feature_level()))
        {
            ledger.check(Invariant::PlaceKept, state.time().0 < failed.not_before_ms, || {
                format!(
                    "entry {}: the backoff of task {key} is over, and it has lost its place",
                    state.index()
                )
            });
        }
    }
}

/// Whether the task still waits for the same backoff, and nothing has happened that may keep it from its executor.
fn keeps_its_place(state: &State, key: &TaskKey, failed: &pb::Task) -> Option<bool> {
    let job = state.job(&key.job)?;
    let task = state.task(key)?;
    let executor = state.executor(ExecutorId(failed.last_executor))?;
    let rules = job.options().placement();

    Some(
        state.feature_level() >= SAFEGUARDS_LEVEL
            && job.specification().r#type() == JobType::Service
            && matches!(job.state(), JobState::Created | JobState::Running)
            && !job.progress().paused
            && job.progress().version == task.version
            && (task.state(), task.not_before_ms) == (TaskState::Pending, failed.not_before_ms)
            && (executor.drain, executor.aside_until_ms, executor.removing) == (0, 0, false)
            && rules.apart.is_empty()
            && rules.project.is_empty(),
    )
}
