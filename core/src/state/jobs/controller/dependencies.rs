//! Jobs that come after others: when they may begin, and when they never will.

use crate::{
    limits::{TENDED_RECORDS, several_pieces},
    state::jobs::{
        facts::{FailCause, Job},
        lifecycle::{
            job,
            progress::{edit, find},
        },
        states::{is_active, is_terminal},
        tables::{Tables, Txn},
    },
    types::JobId,
};
use pb::{JobState, JobType};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Stops waiting for the dependencies that are reached, and fails the job if one never will be.
///
/// Returns false if the entry has written too many records already, and leaves the failure to the next one.
pub(crate) fn check_dependencies(txn: &mut Txn<'_>, id: &JobId) -> bool {
    let tables = txn.tables();
    let Some(job) = tables.jobs.job(id).filter(|job| !job.progress().awaits.is_empty()) else { return true };

    let mut still_awaited = Vec::new();
    for name in &job.progress().awaits {
        match find(tables, name) {
            Ok((other_id, other)) if is_reached(tables, &other_id, other) => {}
            Ok((_, other)) if !is_terminal(other.state()) => still_awaited.push(name.clone()),
            _ if replaces(tables, job, name) => {}
            _ if txn.touched_count() >= several_pieces(TENDED_RECORDS) => return false,
            _ => {
                job::fail(txn, id, FailCause::Other(format!("it comes after {name}, which will not finish")));
                return true;
            }
        }
    }

    let event =
        still_awaited.is_empty().then(|| format!("no longer waits for {}", job.progress().awaits.join(", ")));
    edit(txn, id, event, |progress| progress.awaits = still_awaited);
    true
}

/// Has a job's dependents reconciled if they may begin: it has finished, or it is a service whose tasks are all online.
pub(crate) fn release_dependents(txn: &mut Txn<'_>, id: &JobId) {
    let tables = txn.tables();
    if tables.jobs.job(id).is_some_and(|job| is_reached(tables, id, job)) {
        job::mark_dependents(txn, id);
    }
}

/// Whether jobs that come after this one may begin. A service without tasks serves nobody, so they wait until it is scaled.
fn is_reached(tables: &Tables, id: &JobId, job: &Job) -> bool {
    let specification = job.specification();
    let serves = specification.r#type() == JobType::Service && !specification.is_scaled_to_zero();

    job.state() == JobState::Finished
        || (serves && is_active(job) && tables.jobs.counts(id).online >= tables.jobs.full_size(id))
}

/// Whether the update of a job that comes after this one may begin. Services are updated in the order of their dependencies.
pub(super) fn is_settled(tables: &Tables, name: &str) -> bool {
    find(tables, name)
        .is_ok_and(|(id, job)| is_reached(tables, &id, job) && job.progress().change().is_none())
}

/// Whether the open job `from` comes after `to`, directly or through others.
pub(super) fn comes_after(tables: &Tables, from: &str, to: &JobId) -> bool {
    let mut seen = BTreeSet::from([from]);
    let mut due = vec![from];

    while let Some(name) = due.pop() {
        let Some((_, job)) = find(tables, name).ok().filter(|(_, job)| is_active(job)) else { continue };
        due.extend(job.options().after.iter().map(String::as_str).filter(|other| seen.insert(other)));
    }
    seen.contains(to.as_str())
}

/// Whether `other` is an earlier run of the schedule whose run or step `job` is. The job waits for that run, but does not care
/// how it ends.
pub(super) fn replaces(tables: &Tables, job: &pb::Job, other: &str) -> bool {
    let parent = |job: &pb::Job| Some(&tables.jobs.job(&JobId::parse(&job.progress().parent)?)?.released);
    let schedule = other.rsplit_once('.').map(|(schedule, _)| schedule);
    let mut above = [parent(job), parent(job).and_then(parent)].into_iter().flatten();
    above.any(|it| it.options().schedule.is_some() && Some(it.id.as_str()) == schedule)
}
