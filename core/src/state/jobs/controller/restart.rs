//! Restarts a service: a rollout that replaces the attempts from before it, whatever their version.
//!
//! There is nothing to go back to, so a restart cannot fail. While its new tasks are not healthy it waits, and stops no others.

use super::images;
use crate::{
    level::{EXTENDED_LEVEL, V2_LEVEL},
    refuse::precondition,
    state::jobs::{
        compat,
        lifecycle::{adoption, holdovers, progress::edit, reservations},
        tables::Txn,
    },
    types::JobId,
};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

/// Restarts a service, as a user has asked.
pub(crate) fn ask(txn: &mut Txn<'_>, id: &JobId) -> Result<(), pb::Refusal> {
    let Some(job) = txn.tables().jobs.job(id) else { return Ok(()) };
    let progress = job.progress();

    let why = if job.specification().r#type() != pb::JobType::Service {
        "is no service: `quorate job run` runs a schedule, or a batch job that has ended"
    } else if progress.paused {
        "is paused: its tasks start anew when it is resumed"
    } else if progress.change().is_some_and(|change| !change.failure.is_empty()) {
        "has a change that has halted: resume it, or roll it back"
    } else {
        adoption::adopt(txn, id);
        images::unpin(txn, id);
        begin(txn, id, "restarting, as asked".to_owned());
        return Ok(());
    };
    Err(precondition(format!("job {id} {why}")))
}

/// Restarts the services that ask for it when this entry has put the key of one of their secrets.
pub(crate) fn follow_secrets(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    if tables.relations.watchers.is_empty() {
        return;
    }

    let puts = txn.changed_keys().filter(|it| it.is_live()).filter_map(|it| str::from_utf8(it.key()).ok());
    let watchers = puts
        .flat_map(|key| tables.relations.watchers.get(key).into_iter().flatten().map(move |id| (id, key)));
    let running = watchers.filter(|(id, _)| {
        let counts = tables.jobs.counts(id);
        let is_failing =
            txn.level() >= V2_LEVEL && tables.jobs.tasks(id, 0).any(|(_, task)| task.failures > 0);
        counts.assigned + counts.online > 0 || is_failing
    });

    let events = running.map(|(id, key)| (id.clone(), format!("restarting: the secret {key} has changed")));
    for (id, event) in BTreeMap::from_iter(events) {
        begin(txn, &id, event);
    }
}

/// Marks all attempts so far as outdated. A change that is under way replaces them too.
fn begin(txn: &mut Txn<'_>, id: &JobId, event: String) {
    debug_assert!(txn.level() >= EXTENDED_LEVEL, "job {id} restarts at a level that knows restarts");
    txn.put(id, pb::Restart { job: id.to_string(), index: txn.index.0 });
    holdovers::outdate(txn, id);

    // Whoever restarts a service has mended what its tasks have failed at.
    if txn.level() >= V2_LEVEL {
        let waiting = txn.tables().jobs.tasks(id, 0).filter(|(_, task)| {
            task.failures > 0 && task.start().time().is_some_and(|start| start > txn.time)
        });
        for (key, task) in Vec::from_iter(waiting.map(|(key, task)| (key.clone(), task.clone()))) {
            reservations::end_backoff(txn, &key, task);
        }
    }

    let now_ms = txn.time.0.max(1);
    let policy = txn.tables().jobs.job(id).and_then(|job| job.options().update).unwrap_or_default();
    let deadline_ms = txn.time.plus_ms(policy.deadline_ms).0;

    edit(txn, id, Some(event), |progress| {
        if progress.trial().is_some() {
            compat::suspend_trial(progress, progress.version);
        }

        // No task counts for a change that is under way any more, so its deadline begins again.
        let change = progress.change().cloned().unwrap_or_default();
        progress.rollout = Some(pb::Rollout { proven: 0, deadline_ms, ..change });
        progress.wake_ms = now_ms;
    });
}

/// Ends a job's restart. Returns whether it had one.
pub(crate) fn end(txn: &mut Txn<'_>, id: &JobId) -> bool {
    let has_one = txn.tables().relations.restarts.contains_key(id);
    if has_one {
        txn.delete::<pb::Restart>(id);
    }
    has_one
}
