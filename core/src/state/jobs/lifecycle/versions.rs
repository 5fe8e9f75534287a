//! The specifications that a job had before its current one.

use crate::{
    limits::JOB_VERSIONS,
    state::jobs::{
        facts::{Job, JobVersion, Specification, SpecificationRef, remove_canaries},
        tables::{Tables, Txn},
    },
    types::JobId,
};
use core::{cmp::Reverse, ops::RangeInclusive};
use quorate_proto::{v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// The replaced versions of a job, the most recently replaced first.
pub(crate) fn replaced<'a>(tables: &'a Tables, id: &JobId) -> Vec<&'a JobVersion> {
    let all = tables.relations.versions.range((id.clone(), 0)..=(id.clone(), u32::MAX));
    let mut all: Vec<_> = all.map(|(_, version)| version.as_ref()).collect();
    all.sort_by_key(|it| Reverse(it.replaced_index));
    all
}

/// The specification of a job's version, be it the current one or a replaced one.
pub(crate) fn get<'a>(tables: &'a Tables, id: &JobId, version: u32) -> Option<SpecificationRef<'a>> {
    let current = tables.jobs.job(id).filter(|job| job.progress().version == version).map(Job::specification);
    current.or_else(|| tables.relations.versions.get(&(id.clone(), version))?.specification())
}

/// The version number for `wanted`: that of a known version with the same template, so that its tasks can stay, or a new one.
pub(crate) fn number(tables: &Tables, id: &JobId, job: &Job, wanted: &Specification) -> u32 {
    let mut known = BTreeMap::from([(job.progress().version, Some(job.specification()))]);
    known.extend(replaced(tables, id).into_iter().map(|it| (it.version, it.specification())));

    let wanted = Some(template(wanted.borrowed()));
    let same = known.iter().find(|(_, specification)| specification.map(template) == wanted);
    same.map_or_else(|| known.keys().last().map_or(1, |last| last.saturating_add(1)), |(version, _)| *version)
}

/// Gives a job another specification, keeps the replaced version, and deletes old versions that nothing needs.
pub(crate) fn switch(txn: &mut Txn<'_>, id: &JobId, version: u32, specification: Specification) {
    let Some(mut job) = txn.tables().jobs.job(id).cloned() else { return };

    let old = core::mem::replace(&mut job.progress.get_or_insert_default().version, version);
    let Specification { released, facts } = job.replace_specification(specification);
    let fallback = job.progress().rollout.as_ref().map(|rollout| rollout.fallback);
    txn.put(id, job);
    if old == version {
        return;
    }

    // A way back keeps the scale that the service has then. So no kept version needs the feature level of 0 tasks.
    let released = pb::JobSpecification { tasks: released.tasks.max(1), ..released };
    let released = pb::JobVersion {
        job: id.to_string(),
        version: old,
        specification: Some(released),
        replaced_index: txn.index.0,
    };
    txn.put(&(id.clone(), old), JobVersion { released, facts });
    txn.delete::<JobVersion>(&(id.clone(), version));

    let tables = txn.tables();
    let held = tables.jobs.tasks(id, 0).filter(|(_, task)| task.executor != 0).map(|(_, task)| task.version);
    let kept: Vec<_> = replaced(tables, id).iter().map(|it| it.version).collect();
    // The highest version stays, so that no number is used twice.
    let needed: BTreeSet<_> = held.chain(fallback).chain(kept.iter().copied().max()).collect();
    for unused in kept.into_iter().skip(JOB_VERSIONS).filter(|it| !needed.contains(it)) {
        txn.delete::<JobVersion>(&(id.clone(), unused));
        forget_images(txn, id, unused..=unused);
    }
}

/// Deletes what is known of the images of some versions.
pub(crate) fn forget_images(txn: &mut Txn<'_>, id: &JobId, versions: RangeInclusive<u32>) {
    let images =
        txn.tables().relations.images.range((id.clone(), *versions.start())..=(id.clone(), *versions.end()));
    for key in Vec::from_iter(images.map(|(key, _)| key.clone())) {
        txn.delete::<v2::VersionImage>(&key);
    }
}

/// A specification without the fields that a running task does not notice. Equal templates are the same version.
fn template(specification: SpecificationRef<'_>) -> Specification {
    let mut template = specification.owned();
    // Runs are made from the whole specification.
    if specification.options().schedule.is_some() {
        return template;
    }

    template.tasks = 0;
    template.retry = None;
    template.keep_ms = 0;
    template.edit_tail(remove_canaries);
    template.set_extension(&pb::JobExtension { restart_on: Vec::new(), ..specification.extension().clone() });

    let options = template.options.get_or_insert_default();
    options.update = None;
    options.after = Vec::new();
    if let Some(rules) = &mut options.placement {
        rules.priority = 0;
        rules.drain_order = 0;
    }
    template
}
