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

/// The files that are promised to stay, by their serials.
#[derive(Clone, Default)]
pub(crate) struct Files(BTreeMap<Index, File>);

impl Files {
    /// `fleet` does not know this entry yet.
    pub(crate) fn committed(&mut self, judge: &mut Judge<'_>, fleet: &Failover, commit: &Commit<'_>) {
        // An executor that registers without its identity deletes all files.
        for status in commit.executors.iter().filter_map(|(_, status)| status.as_ref()) {
            let name = |file: &File| &judge.settings.machines[usize::from(file.machine)];
            self.0.retain(|_, file| status.has_joined || name(file) != status.name);
        }

        for (serial, resource) in &commit.resources {
            let old = self.0.remove(serial);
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
                    self.0.extend(owner.map(|owner| (*serial, file(owner))));
                }
                _ => {}
            }
        }
    }

    /// An executor deletes the files of its earlier registrations, except these.
    pub(crate) fn kept(&self, judge: &mut Judge<'_>, fleet: &Failover, machine: u8, serials: &[Index]) {
        for (serial, file) in self.0.iter().filter(|(_, file)| file.machine == machine) {
            let is_earlier = fleet.leased(judge, machine).is_some_and(|it| it != file.creator);
            let is_kept = serials.contains(serial) || !is_earlier || is_exempt(fleet, file);
            judge.check(Promise::ResourceKept, is_kept, || {
                format!("machine {machine} deletes {} of job {}", file.resource.id, file.resource.job)
            });
        }
    }

    /// A job gets its files back when their executor has returned.
    pub(crate) fn check_deadlines(&self, judge: &mut Judge<'_>, fleet: &Failover) {
        for file in self.0.values().filter(|file| !is_exempt(fleet, file)) {
            let is_away = fleet.registration(ExecutorId(file.resource.executor)).is_none();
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
