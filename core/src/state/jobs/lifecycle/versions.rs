//! The specifications that a job had before its current one.

use crate::{
    limits::JOB_VERSIONS,
    state::jobs::tables::{Tables, Txn},
    types::JobId,
};
use core::cmp::Reverse;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

/// The replaced versions of a job, the most recently replaced first.
pub(crate) fn replaced<'a>(tables: &'a Tables, id: &JobId) -> Vec<&'a pb::JobVersion> {
    let all = tables.relations.versions.range((id.clone(), 0)..=(id.clone(), u32::MAX));
    let mut all: Vec<_> = all.map(|(_, version)| version.as_ref()).collect();
    all.sort_by_key(|it| Reverse(it.replaced_index));
    all
}

/// The specification of a job's version, be it the current one or a replaced one.
pub(crate) fn get<'a>(tables: &'a Tables, id: &JobId, version: u32) -> Option<&'a pb::JobSpecification> {
    let current =
        tables.jobs.job(id).filter(|job| job.progress().version == version).map(pb::Job::specification);
    current.or_else(|| tables.relations.versions.get(&(id.clone(), version))?.specification.as_ref())
}

/// The version number for `wanted`: that of a known version with the same template, so that its tasks can stay, or a new one.
pub(crate) fn number(tables: &Tables, id: &JobId, current: u32, wanted: &pb::JobSpecification) -> u32 {
    let known: BTreeSet<_> = replaced(tables, id).iter().map(|it| it.version).chain([current]).collect();
    let wanted = Some(template(wanted));
    let same = known.iter().find(|version| get(tables, id, **version).map(template) == wanted);
    same.copied().unwrap_or_else(|| known.last().map_or(1, |last| last.saturating_add(1)))
}

/// Gives a job another specification, keeps the replaced version, and deletes old versions that nothing needs.
pub(crate) fn switch(txn: &mut Txn<'_>, id: &JobId, version: u32, specification: pb::JobSpecification) {
    let Some(mut job) = txn.tables().jobs.job(id).cloned() else { return };

    let old = core::mem::replace(&mut job.progress.get_or_insert_default().version, version);
    let specification = job.specification.replace(specification);
    let fallback = job.progress().rollout.as_ref().map(|rollout| rollout.fallback);
    txn.put(id, job);
    if old == version {
        return;
    }

    txn.put(
        &(id.clone(), old),
        pb::JobVersion { job: id.to_string(), version: old, specification, replaced_index: txn.index.0 },
    );
    txn.delete::<pb::JobVersion>(&(id.clone(), version));

    let tables = txn.tables();
    let held = tables.jobs.tasks(id, 0).filter(|(_, task)| task.executor != 0).map(|(_, task)| task.version);
    let kept: Vec<_> = replaced(tables, id).iter().map(|it| it.version).collect();
    // The highest version stays, so that no number is used twice.
    let needed: BTreeSet<_> = held.chain(fallback).chain(kept.iter().copied().max()).collect();
    for unused in kept.into_iter().skip(JOB_VERSIONS).filter(|it| !needed.contains(it)) {
        txn.delete::<pb::JobVersion>(&(id.clone(), unused));
    }
}

/// A specification without the fields that a running task does not notice. Equal templates are the same version.
fn template(specification: &pb::JobSpecification) -> pb::JobSpecification {
    let mut options = specification.options().clone();
    if options.schedule.is_some() {
        return specification.clone();
    }

    options.update = None;
    options.after = Vec::new();
    options.set_extension(&pb::JobExtension { restart_on: Vec::new(), ..options.extension() });
    options.placement.iter_mut().for_each(|rules| (rules.priority, rules.drain_order) = (0, 0));
    pb::JobSpecification {
        tasks: 0,
        retry: None,
        keep_ms: 0,
        options: Some(Box::new(options)),
        ..specification.clone()
    }
}
