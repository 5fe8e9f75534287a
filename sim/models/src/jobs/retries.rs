//! A job leaves `failed` or `canceled` only when a user retries it. Then all its unfinished work is open again.

use super::{Jobs, Moment};
use crate::judge::{Judge, Promise};
use quorate_core::types::{Index, JobId};
use quorate_proto::v1::{JobState, TaskState};

const fn is_unsuccessful(state: JobState) -> bool {
    matches!(state, JobState::Failed | JobState::Canceled)
}

impl Jobs {
    /// The time limit of a retried job starts again. Its backoffs and the requests to cancel it are void.
    pub(super) fn reopen(&mut self, judge: &Judge<'_>, index: Index, id: &JobId) {
        for id in self.family(id) {
            let Some(job) = self.jobs.get_mut(&id).filter(|job| is_unsuccessful(job.status.state)) else {
                continue;
            };
            (job.retried, job.created, job.ended) = (index, Moment::now(judge), None);
            job.cancellations.clear();
            job.end_backoffs(true);
            job.reconfigured_at = judge.now;
            job.has_predecessor = true;
        }
    }

    pub(super) fn check_retried(&self, judge: &mut Judge<'_>, id: &JobId) {
        for id in self.family(id) {
            let Some(job) = self.jobs.get(&id) else { continue };
            let has_ended = |state| matches!(state, TaskState::Failed | TaskState::Canceled);
            let is_left =
                is_unsuccessful(job.status.state) || job.tasks.values().any(|it| has_ended(it.status.state));
            judge.check(Promise::RetryComplete, !is_left, || {
                format!("job {id} is {:?} after a retry, or has a task that is not retried", job.status.state)
            });
        }
    }
}
