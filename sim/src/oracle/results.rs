//! Checks that the records of tasks follow the reports of executors, and passes on what these claim about processes.

use super::{Invariant, Ledger, reading::is_resumed};
use pb::{AttemptEnd, AttemptPhase, JobState, JobType, TaskState};
use quorate_core::{
    command::LogCommand,
    limits::EXECUTOR_UNABLE,
    state::{RecordId, State, StopCause},
    types::{AttemptId, Epoch, Index, JobId, TaskKey},
};
use quorate_proto::v1 as pb;
use std::collections::{BTreeMap, BTreeSet};

/// Checks the tasks that an entry has touched. `before`: all tasks without that entry. `overdue`: the tasks that are being stopped
/// at their time limit, which this brings up to date.
pub(super) fn check(
    ledger: &mut Ledger,
    state: &State,
    command: &LogCommand,
    touched: &[RecordId],
    before: &BTreeMap<TaskKey, pb::Task>,
    overdue: &mut BTreeSet<TaskKey>,
) -> Vec<Claim> {
    let reports = match command {
        LogCommand::ReportAttempts { reports, .. } => &reports[..],
        LogCommand::JoinExecutor { request, .. } => &request.results,
        _ => &[],
    };
    let index = state.index();
    let mut claims = Vec::new();

    for key in touched {
        let RecordId::Task(key) = key else { continue };
        let was_overdue = overdue.remove(key);
        if state.task_facts(key).stop == Some(StopCause::TimeLimit) {
            overdue.insert(key.clone());
        }

        let Some((old, new)) = before.get(key).zip(state.task(key)) else { continue };
        let epoch = if new.state() == TaskState::Finished { new.epoch } else { old.epoch };
        let attempt = || AttemptId { task: key.clone(), epoch: Epoch(epoch) };
        let says = || format!("entry {index}, with {reports:?}, makes {new:?} of {old:?}");

        if new.state() == TaskState::Online && old.state() == TaskState::Assigned {
            ledger.check(Invariant::ResultTrue, new.online_since_ms == state.time().0.max(1), says);
            claims.push(Claim::Online(index, attempt()));
        }

        let is_own = |it: &pb::AttemptKey| (&it.job, it.number, it.epoch) == (&old.job, old.number, epoch);
        // An attempt from feature level 1 belongs to no data directory, so a registration cannot bring its result.
        let has_directory = old.attempts.last().is_some_and(|it| it.directory != 0);
        let is_known = has_directory || !matches!(command, LogCommand::JoinExecutor { .. });
        let is_heard = (old.executor != 0 && is_known)
            || is_resumed(state, Some(old), new)
            || new.failures_total > old.failures_total;
        let ended = reports.iter().filter(|it| is_heard && it.phase() == AttemptPhase::Ended);
        let report = ended.into_iter().find(|it| it.attempt.as_ref().is_some_and(is_own));

        ledger.check(Invariant::ResultTrue, follows(state, key, report, (old, new), was_overdue), says);
        claims.extend(report.map(|report| Claim::Ended(index, attempt(), report.end(), report.code)));
    }
    claims
}

/// Whether a task has changed as the reported end of its attempt demands. Without one, it counts no failure.
fn follows(
    state: &State,
    key: &TaskKey,
    report: Option<&pb::AttemptReport>,
    (old, new): (&pb::Task, &pb::Task),
    was_overdue: bool,
) -> bool {
    let has_failed = new.failures_total > old.failures_total;
    if has_failed && state.job_tail(&key.job, old.version).is_some_and(|it| it.fail_if_interrupted) {
        // The jobs model checks that such a failure has a cause.
        return true;
    }
    let Some((report, job)) = report.zip(state.job(&key.job)) else { return !has_failed };
    // A cancel, or the failure of another task, may have come first.
    let is_overtaken = matches!(job.state(), JobState::Canceling | JobState::Canceled | JobState::Failed);

    match (report.end(), report.code) {
        (AttemptEnd::Exited, 0) if job.specification().r#type() == JobType::Batch => {
            new.state() == TaskState::Finished || is_overtaken
        }
        (AttemptEnd::Stopped, _) if was_overdue => has_failed || is_overtaken,
        (AttemptEnd::Exited, 0) | (AttemptEnd::Stopped, _) => !has_failed,
        // That depends on the feature level, and has a rule of its own.
        (AttemptEnd::NotStarted, EXECUTOR_UNABLE) => true,
        _ => has_failed || is_overtaken,
    }
}

/// A statement of the log about what really ran, which can be checked.
#[derive(Clone, Debug)]
pub enum Claim {
    /// An attempt ran, and finished successfully by itself.
    Finished(Index, AttemptId),
    /// An attempt runs, and has passed its health check.
    Online(Index, AttemptId),
    /// An executor has reported that an attempt has ended in this way, with this code.
    Ended(Index, AttemptId, AttemptEnd, i32),
    /// An executor refused an attempt for good.
    Refused(Index, AttemptId),
    /// No process of a job runs any more. The last index is the entry that created or last retried the job: earlier
    /// attempts were given up before.
    Quiet(Index, JobId, Index),
}
