//! Resources end with their attempts and their jobs. The persisted local resources of an executor with a durable
//! identity are *stranded* while it is not registered: its job goes on without them, and gets them back with the executor.

use crate::{
    mark::{self, CodePath},
    state::{
        RecordId,
        jobs::tables::{
            Txn,
            resources::{By, StrandedBy},
        },
    },
    types::{ExecutorId, Index, JobId},
};
use quorate_proto::{message, v1 as pb, v2};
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

    // Their executor deletes the files that the cluster does not know when it returns.
    for serial in txn.tables().resources.stranded_by(StrandedBy::Job(job.to_string())) {
        txn.delete::<v2::StrandedResource>(&serial);
    }
}

/// Remembers the persisted resources of an executor that is about to be deleted.
pub(crate) fn strand(txn: &mut Txn<'_>, executor: &pb::Executor) {
    let own = txn.tables().resources.by(By::Executor(executor.id));
    for resource in Vec::from_iter(own.filter(|it| it.persisted && it.garbage_from_ms == 0).cloned()) {
        let serial = Index(resource.serial);
        txn.put(
            &serial,
            message!(v2::StrandedResource { resource: Some(resource), directory: executor.directory }),
        );
    }
}

/// Forgets the stranded resources of an executor that an operator has removed. Such an executor deletes its files.
pub(crate) fn lose_with_directory(txn: &mut Txn<'_>, directory: u64) {
    for serial in txn.tables().resources.stranded_by(StrandedBy::Directory(directory)) {
        txn.delete::<v2::StrandedResource>(&serial);
    }
}

/// Gives the stranded resources of a data directory to the registration that owns it, if it is registered.
pub(crate) fn inherit(txn: &mut Txn<'_>, directory: u64) {
    let tables = txn.tables();
    let serials = tables.resources.stranded_by(StrandedBy::Directory(directory));
    let Some(first) = tables.fleet.with_directory(directory).next().filter(|_| !serials.is_empty()) else {
        return;
    };

    // An executor that has registered without its identity has deleted the files.
    let heir = ExecutorId(first.id);
    let has_files = tables.fleet.identities.get(&heir).is_some_and(|identity| identity.requested_ns != 0);
    lose_with_executors(txn);

    for serial in serials {
        let stranded = txn.tables().resources.stranded.get(&serial).and_then(|it| it.resource.clone());
        txn.delete::<v2::StrandedResource>(&serial);
        let Some((mut resource, job)) =
            stranded.filter(|_| has_files).and_then(|it| Some((it.clone(), JobId::parse(&it.job)?)))
        else {
            continue;
        };

        // The job has created the resource again meanwhile. The old data stays under another name, until the job is deleted.
        if txn.tables().resources.named(&job, &resource.id).is_some() {
            resource.id = format!("{}@{serial}", resource.id);
            resource.creator = None;
        }
        mark::reach(CodePath::ResourceInherited);
        txn.put(&serial, pb::Resource { executor: heir.0, ..resource });
        reconcile_family(txn, &job);
    }
}

fn reconcile_family(txn: &mut Txn<'_>, root: &JobId) {
    if txn.tables().jobs.demand(root).is_some() {
        let family = Vec::from_iter(txn.tables().relations.open_children(root).chain([root]).cloned());
        family.into_iter().for_each(|id| txn.mark_dirty(id));
    }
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
/// the data when it registers again, unless it then inherits them.
pub(crate) fn lose_with_executors(txn: &mut Txn<'_>) {
    let tables = txn.tables();
    let gone = txn.touched().iter().filter_map(|key| match key {
        RecordId::Executor(id) if tables.fleet.get(*id).is_none() => Some(By::Executor(id.0)),
        _ => None,
    });
    let lost = gone.flat_map(|by| tables.resources.by(by));
    let (serials, jobs): (Vec<_>, BTreeSet<_>) =
        lost.map(|it| (Index(it.serial), JobId::parse(&it.job))).unzip();

    jobs.iter().flatten().for_each(|root| reconcile_family(txn, root));
    serials.into_iter().for_each(|serial| txn.delete::<pb::Resource>(&serial));
}
