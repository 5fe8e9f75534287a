//! The persisted local files of a job outlive the leases and the restarts of an executor with a durable identity.

use crate::{
    failover::Failover,
    judge::{Judge, Promise},
    status::Commit,
};
use core::time::Duration;
use quorate_core::types::{ExecutorId, Index, Time};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

#[derive(Clone)]
struct File {
    resource: pb::Resource,
    machine: u8,
    /// The registration under which the file was written.
    creator: ExecutorId,
    changed_at: Time,
}

#[derive(Clone, Default)]
pub(crate) struct Files {
    /// The files that are promised to stay, by their serials.
    promised: BTreeMap<Index, File>,
    /// The job, the id and the executor of every resource that is not garbage.
    names: BTreeMap<Index, (String, String, ExecutorId)>,
}

impl Files {
    /// `fleet` does not know this entry yet.
    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, fleet: &Failover, commit: &Commit<'_>) {
        // An executor that registers without its identity deletes all files.
        for status in commit.executors.iter().filter_map(|(_, status)| status.as_ref()) {
            let name = |file: &File| &judge.settings.machines[usize::from(file.machine)];
            self.promised.retain(|_, file| status.has_joined || name(file) != status.name);
        }

        for (serial, resource) in &commit.resources {
            self.names.remove(serial);
            let live = resource.iter().filter(|it| it.garbage_from_ms == 0);
            self.names
                .extend(live.map(|it| (*serial, (it.job.clone(), it.id.clone(), ExecutorId(it.executor)))));
        }

        for (serial, resource) in &commit.resources {
            let old = self.promised.remove(serial);
            if let Some((old, new)) = old.as_ref().zip(resource.as_ref()) {
                // A file gets another name only if its job has created a new one while it was away.
                let is_named = new.id == old.resource.id || self.named_like(old).next().is_some();
                judge.check(Promise::ResourceKept, is_named, || {
                    format!("{} of job {} is renamed to {} without a cause", old.resource.id, new.job, new.id)
                });
            }

            match (old, resource) {
                (Some(old), None) => check_loss(judge, fleet, commit, &old),
                (old, Some(new)) if new.persisted && new.garbage_from_ms == 0 => {
                    let owner = old.map(|old| (old.machine, old.creator)).or_else(|| {
                        let executor = ExecutorId(new.executor);
                        Some((fleet.registration(executor).filter(|it| it.has_joined)?.machine?, executor))
                    });
                    let file = |(machine, creator)| File {
                        resource: new.clone(),
                        machine,
                        creator,
                        changed_at: judge.now,
                    };
                    self.promised.extend(owner.map(|owner| (*serial, file(owner))));
                }
                _ => {}
            }
        }
    }

    /// The executors of the other resources with the name of a file.
    fn named_like(&self, file: &File) -> impl Iterator<Item = ExecutorId> {
        let pb::Resource { serial, job, id, .. } = &file.resource;
        let others = self.names.iter().filter(move |(it, _)| it.0 != *serial);
        others.filter(move |(_, it)| (&it.0, &it.1) == (job, id)).map(|(_, it)| it.2)
    }

    /// An executor deletes the files of its earlier registrations, except these.
    pub(crate) fn kept(&self, judge: &mut Judge<'_>, fleet: &Failover, machine: u8, serials: &[Index]) {
        for (serial, file) in self.promised.iter().filter(|(_, file)| file.machine == machine) {
            let is_earlier = fleet.leased(judge, machine).is_some_and(|it| it != file.creator);
            let is_kept = serials.contains(serial) || !is_earlier || is_exempt(fleet, file);
            judge.check(Promise::ResourceKept, is_kept, || {
                format!("machine {machine} deletes {} of job {}", file.resource.id, file.resource.job)
            });
        }
    }

    /// A job gets its files back when their executor has returned.
    pub(crate) fn check_deadlines(&self, judge: &mut Judge<'_>, fleet: &Failover) {
        for file in self.promised.values().filter(|file| !is_exempt(fleet, file)) {
            let is_away = fleet.registration(ExecutorId(file.resource.executor)).is_none();
            let is_ambiguous = !is_away && self.named_like(file).any(|it| fleet.registration(it).is_some());
            judge.check(Promise::ResourceKept, !is_ambiguous, || {
                format!("job {} has two resources named {}", file.resource.job, file.resource.id)
            });

            let Some(executor) = fleet.leased(judge, file.machine).filter(|_| is_away) else { continue };

            let due = (file.changed_at, Duration::ZERO);
            judge.check_deadline(Promise::ResourceKept, fleet.calm_of(judge, executor), due, || {
                format!(
                    "job {} does not get {} back from executor {executor}",
                    file.resource.job, file.resource.id
                )
            });
        }
    }
}

/// A removed executor deletes its files, and the masters cannot tell a machine from its clone.
fn is_exempt(fleet: &Failover, file: &File) -> bool {
    fleet.was_removed(file.machine) || fleet.is_clone(file.machine)
}

fn check_loss(judge: &mut Judge<'_>, fleet: &Failover, commit: &Commit<'_>, file: &File) {
    let pb::Resource { id, job, .. } = &file.resource;
    let is_job_deleted = commit.jobs.iter().any(|(id, status)| id.as_str() == job && status.is_none());

    judge.check(
        Promise::ResourceKept,
        is_job_deleted || commit.removes_executor() || is_exempt(fleet, file),
        || format!("{id} of job {job} is forgotten, although machine {} still has it", file.machine),
    );
}
