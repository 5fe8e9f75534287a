//! The status of a task follows its readiness checks. That no such check stops a process follows from `stops.rs`.

use super::{Jobs, attempt::Attempt, stops::CHECK_TIME};
use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    status::TaskStatus,
};
use core::time::Duration;
use quorate_core::types::AttemptId;
use quorate_proto::v1::TaskState;

pub(super) fn check_status(judge: &mut Judge<'_>, id: &AttemptId, attempt: &Attempt, status: TaskStatus) {
    if !status.is_ready {
        // The masters do not know whether a task is ready that has just been resumed or restarted.
        let is_unknown = attempt.was_lost || attempt.was_relaunched;
        let has_cause = is_unknown || attempt.process.is_some_and(|it| it.readiness.may_be_unready);
        judge.check(Promise::ReadinessTrue, has_cause && attempt.file.readiness.is_some(), || {
            format!("{id} is listed as unready, but too few of its readiness checks have failed")
        });
    }
}

/// A ready task is checked no more often than its job says.
pub(super) fn check_interval(judge: &mut Judge<'_>, id: &AttemptId, attempt: &Attempt) {
    let Some((process, check)) = attempt.live_process().zip(attempt.file.readiness) else { return };
    let Some(checked_at) = process.readiness.checked_at.filter(|_| process.readiness.is_ready()) else {
        return;
    };

    if judge.calm.undisturbed_machine(process.machine) < process.launched_at && !attempt.was_relaunched {
        judge.check(Promise::ReadinessTrue, judge.may_have_elapsed(checked_at, check.interval), || {
            format!("the readiness of {id} is checked again before its interval of {:?}", check.interval)
        });
    }
}

impl Jobs {
    pub(super) fn check_readiness_deadlines(
        &self,
        judge: &mut Judge<'_>,
        fleet: &Failover,
        id: &AttemptId,
        attempt: &Attempt,
    ) {
        let Some((process, check)) = attempt.live_process().zip(attempt.file.readiness) else { return };
        let task = self.jobs.get(&id.task.job).and_then(|job| job.tasks.get(&id.task.number));
        let Some(task) = task.filter(|_| attempt.is_listed && !process.is_signaled()) else { return };
        let calm = fleet.calm_of(judge, attempt.executor);

        // The checks end when the stop delay begins.
        if let Some(since) = process.readiness.checked_at.or(process.started_at) {
            let allowed = check.interval + CHECK_TIME + attempt.file.stop_delay;
            judge.check_deadline(Promise::ReadinessTrue, calm, (since, allowed), || {
                format!("the readiness of {id} is not checked")
            });
        }

        let (is_ready, since) = process.readiness.verdict;
        let is_known =
            process.readiness.checked_at.is_some() && !attempt.may_stop && !process.may_be_unhealthy;
        if is_known && task.status.state == TaskState::Online && task.status.is_ready != is_ready {
            judge.check_deadline(
                Promise::ReadinessTrue,
                calm,
                (since.max(task.since), Duration::ZERO),
                || format!("{id} is ready: {is_ready}, and its status says the opposite"),
            );
        }
    }
}
