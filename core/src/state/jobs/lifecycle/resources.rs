//! Resources end with their attempts, their executors and their jobs.

use crate::{
    state::{
        RecordId,
        jobs::tables::{Txn, resources::By},
    },
    types::{Index, JobId},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// Turns resources into garbage. Their data stays for one more lease: a task that was given up may still run for so long.
pub(crate) fn discard(txn: &mut Txn<'_>, resources: Vec<pb::Resource>) {
    for resource in resources {
        txn.put(
            &Index(resource.serial),
            pb::Resource { garbage_from_ms: txn.time.plus_ms(resource.lease_ms).0.max(1), ..resource },
        );
    }
}

/// Discards all resources of a job that is deleted.
pub(crate) fn lose_with_job(txn: &mut Txn<'_>, job: &JobId) {
    discard(txn, txn.tables().resources.by(By::Job(job.to_string())).cloned().collect());
}

/// Discards the temporary resources of attempts that have ended in this entry.
pub(crate) fn lose_with_attempts(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let ended =
        txn.touched().iter().take_while(|_| !tables.resources.all.is_empty()).filter_map(|key| match key {
            RecordId::Task(key) if tables.jobs.task(key).is_none_or(|task| task.executor == 0) => {
                Some(By::Creator(key.job.to_string()))
            }
            _ => None,
        });

    let temporary =
        ended.flat_map(|by| tables.resources.by(by)).filter(|it| !it.persisted).cloned().collect();
    discard(txn, temporary);
}

/// Forgets the local resources of executors that are gone, and has the jobs that used them reconciled. The executor deletes
/// the data when it registers again.
pub(crate) fn lose_with_executors(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let gone = txn.touched().iter().filter_map(|key| match key {
        RecordId::Executor(id) if tables.fleet.get(*id).is_none() => Some(By::Executor(id.0)),
        _ => None,
    });
    let lost = gone.flat_map(|by| tables.resources.by(by));
    let (serials, jobs): (Vec<_>, BTreeSet<_>) =
        lost.map(|it| (Index(it.serial), JobId::parse(&it.job))).unzip();

    let roots = jobs.iter().flatten().filter(|root| tables.jobs.demand(root).is_some());
    let affected =
        Vec::from_iter(roots.flat_map(|root| tables.relations.open_children(root).chain([root])).cloned());

    affected.into_iter().for_each(|id| txn.mark_dirty(id));
    serials.into_iter().for_each(|serial| txn.delete::<pb::Resource>(&serial));
}
