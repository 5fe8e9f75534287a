//! Executors' reports on the attempts that they hold.

use super::{attempts, results};
use crate::{
    limits::REQUEST_BYTES,
    mark::{self, CodePath},
    state::jobs::{
        lifecycle::{holdovers, reservations, task::End},
        placement,
        states::is_held,
        tables::{Tables, Txn},
    },
    types::{ExecutorId, Incarnation, JobId, TaskKey},
};
use pb::{AttemptPhase, TaskState};
use quorate_proto::{v1 as pb, wire::Wire};

/// Applies an executor's reports. Returns false, and ignores them, if they come from another run of the executor.
pub(crate) fn apply(
    txn: &mut Txn<'_>,
    id: ExecutorId,
    incarnation: Incarnation,
    reports: Vec<pb::AttemptReport>,
) -> bool {
    let executor = txn.tables().fleet.get(id).filter(|executor| executor.incarnation == incarnation.0);
    let Some(directory) = executor.map(|executor| executor.directory) else { return false };

    for report in reports {
        if results::is_late(txn.tables(), id, &report) {
            results::accept(txn, directory, &report);
            continue;
        }
        if let Some(key) = ended_holdover(txn.tables(), id, &report) {
            holdovers::release(txn, &(key, id));
            placement::postpone(txn);
            continue;
        }
        if let Some(key) = reservations::ended_by(txn.tables(), id, &report) {
            reservations::release(txn, &key);
            continue;
        }

        let Some(key) = changes(txn.tables(), id, &report) else {
            mark::reach(CodePath::ReportOutdated);
            continue;
        };
        if report.phase() == AttemptPhase::Ended {
            let end = End { end: report.end(), code: report.code, message: report.message };
            attempts::ended(txn, &key, end);
        } else if report.phase() == AttemptPhase::Stopping {
            txn.edit(&key, |ports: &mut pb::TaskPorts| ports.stopping = true);
        } else {
            attempts::online(txn, &key);
        }
    }
    true
}

/// The reports of an executor that would change the state, as many as fit into one entry.
pub(crate) fn news(tables: &Tables, id: ExecutorId, reports: &[pb::AttemptReport]) -> Vec<pb::AttemptReport> {
    let mut bytes = 0;
    let fits = |report: &&pb::AttemptReport| {
        // Each report is stored with its length.
        bytes += report.encoded_len() + 16;
        bytes <= REQUEST_BYTES
    };

    let new = reports.iter().filter(|report| {
        changes(tables, id, report).or_else(|| reservations::ended_by(tables, id, report)).is_some()
            || ended_holdover(tables, id, report).is_some()
            || results::is_late(tables, id, report)
    });
    new.take_while(fits).cloned().collect()
}

/// The task of the holdover whose end this is.
fn ended_holdover(tables: &Tables, id: ExecutorId, report: &pb::AttemptReport) -> Option<TaskKey> {
    let attempt = report.attempt.as_ref().filter(|_| report.phase() == AttemptPhase::Ended)?;
    let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
    (tables.holdovers.get(&key, id)?.epoch == attempt.epoch).then_some(key)
}

/// The task that a report would change: the executor holds that very attempt, and the phase is news.
fn changes(tables: &Tables, id: ExecutorId, report: &pb::AttemptReport) -> Option<TaskKey> {
    let attempt = report.attempt.as_ref()?;
    let key = TaskKey { job: JobId::parse(&attempt.job)?, number: attempt.number };
    let task = tables.jobs.task(&key)?;

    let other = task.epoch != attempt.epoch;
    if !is_held(task.state()) || task.executor != id.0 || other {
        mark::reach_if(task.executor != id.0, CodePath::ReportNotHeld);
        mark::reach_if(task.executor == id.0 && task.epoch != attempt.epoch, CodePath::ReportOldAttempt);
        return None;
    }

    let new = match report.phase() {
        AttemptPhase::Running => task.state() == TaskState::Assigned,
        AttemptPhase::Ended => true,
        // The task is to leave discovery, whoever has asked for its end.
        AttemptPhase::Stopping => {
            let is_unready = tables.readiness.failure(task).is_some();
            tables.serving_ports(&key).is_some()
                || (is_unready && tables.ports.all.get(&key).is_some_and(|ports| !ports.stopping))
        }
        AttemptPhase::Unspecified | AttemptPhase::Parked | AttemptPhase::Starting => false,
    };
    new.then_some(key)
}
