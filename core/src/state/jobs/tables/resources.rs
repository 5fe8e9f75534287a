//! The files and keys of jobs, by everything that they are looked up by.

use super::Tables;
use crate::{
    state::{
        boxed::{BoxedMap, BoxedSet},
        records::{Record, index, replacement, require_own_id, set},
    },
    types::{ClusterTime, Index, JobId},
};
use quorate_proto::{v1 as pb, v2};
use std::sync::Arc;

/// What resources are looked up by. `Name`, `Job` and `Creator` find only resources that are not garbage.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum By {
    /// The JobMaster's job, and the resource's id.
    Name(String, String),
    /// The JobMaster's job.
    Job(String),
    /// The job whose attempt created the resource.
    Creator(String),
    /// The executor that has a local resource; 0 for the others.
    Executor(u64),
    /// Garbage, by its executor and its bucket. With neither, it is a job's keys in the user store.
    Garbage(u64, String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table {
    pub(crate) all: BoxedMap<Index, Arc<pb::Resource>>,
    pub(crate) index: BoxedSet<(By, Index)>,
    /// The persisted local resources of executors that are not registered.
    pub(crate) stranded: BoxedMap<Index, Arc<v2::StrandedResource>>,
    stranded_index: BoxedSet<(StrandedBy, Index)>,
}

/// What stranded resources are looked up by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StrandedBy {
    Job(String),
    Directory(u64),
}

impl Table {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &pb::Resource> {
        self.all.values().map(Arc::as_ref)
    }

    pub(crate) fn by(&self, by: By) -> impl Iterator<Item = &pb::Resource> {
        self.from(by, Index(0))
    }

    /// The resources that `by` finds, from this serial on.
    pub(crate) fn from(&self, by: By, serial: Index) -> impl Iterator<Item = &pb::Resource> {
        self.index
            .range((by.clone(), serial)..=(by, Index(u64::MAX)))
            .filter_map(|(_, serial)| self.all.get(serial))
            .map(Arc::as_ref)
    }

    /// The serials of the stranded resources that `by` finds.
    pub(crate) fn stranded_by(&self, by: StrandedBy) -> Vec<Index> {
        if self.stranded.is_empty() {
            return Vec::new();
        }
        let range = self.stranded_index.range((by.clone(), Index(0))..=(by, Index(u64::MAX)));
        range.map(|(_, serial)| *serial).collect()
    }

    pub(crate) fn named(&self, job: &JobId, id: &str) -> Option<&pb::Resource> {
        self.by(By::Name(job.to_string(), id.to_owned())).next()
    }

    /// The executor on which attempts of a job have persisted something.
    pub(crate) fn persisted_at(&self, job: &JobId) -> Option<u64> {
        self.by(By::Creator(job.to_string()))
            .find(|it| it.persisted && it.executor != 0)
            .map(|it| it.executor)
    }

    /// The resource for the keys of a deleted job, if any is left. Nobody can write those keys any more, so they need not wait.
    pub(crate) fn unswept(&self) -> Option<&pb::Resource> {
        if self.all.is_empty() { None } else { self.by(By::Garbage(0, String::new())).next() }
    }

    /// When keys are to be swept: at once, if there are any.
    pub(crate) fn next_sweep(&self) -> Option<ClusterTime> {
        self.unswept().map(|_| ClusterTime(0))
    }
}

impl Record for pb::Resource {
    type Tables = Tables;

    fn changed(tables: &mut Tables, serial: &Index, new: Option<Self>) {
        let table = &mut tables.resources;
        let old = table.all.get(serial).map(Arc::as_ref);
        for (it, delta) in replacement(old, new.as_ref()) {
            let keys = match it.garbage_from_ms {
                0 => vec![
                    By::Name(it.job.clone(), it.id.clone()),
                    By::Job(it.job.clone()),
                    By::Creator(creator(it).to_owned()),
                ],
                _ => vec![By::Garbage(it.executor, it.store.clone())],
            };
            keys.into_iter()
                .chain([By::Executor(it.executor)])
                .for_each(|by| index(&mut table.index, (by, *serial), delta));
        }

        set(&mut table.all, serial, new.map(Arc::new));
    }

    fn stored(tables: &Tables, serial: &Index) -> Option<Self> {
        tables.resources.all.get(serial).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, serial: &Index) -> Result<(), String> {
        require_own_id(self.serial == serial.0)
    }
}

impl Record for v2::StrandedResource {
    type Tables = Tables;

    fn changed(tables: &mut Tables, serial: &Index, new: Option<Self>) {
        let Table { stranded, stranded_index, .. } = &mut tables.resources;
        for (it, delta) in replacement(stranded.get(serial).map(Arc::as_ref), new.as_ref()) {
            let job = it.resource.as_ref().map(|resource| resource.job.clone()).unwrap_or_default();
            index(stranded_index, (StrandedBy::Job(job), *serial), delta);
            index(stranded_index, (StrandedBy::Directory(it.directory), *serial), delta);
        }
        set(stranded, serial, new.map(Arc::new));
    }

    fn stored(tables: &Tables, serial: &Index) -> Option<Self> {
        tables.resources.stranded.get(serial).map(|it| it.as_ref().clone())
    }

    fn validate(&self, _: &Tables, serial: &Index) -> Result<(), String> {
        require_own_id(self.resource.as_ref().is_some_and(|resource| resource.serial == serial.0))
    }
}

/// The id of the job whose attempt created a resource.
pub(crate) fn creator(resource: &pb::Resource) -> &str {
    resource.creator.as_ref().map_or("", |attempt| &attempt.job)
}
