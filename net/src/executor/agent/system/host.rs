//! What an executor offers to applied jobs.

use super::{
    cgroups::{self, CgroupChoice},
    container::ContainerEngine,
    object_store::ObjectStore,
    restart::Restart,
};
use crate::executor::agent::{error::AgentError, launch::user_pool::TaskUsers};
use quorate_core::offer::{self, CPU, MEMORY};
use quorate_proto::v1 as pb;
use std::{io, path::PathBuf};

const MIB: u64 = 1024 * 1024;

/// An executor's resources, secrets and object store. Start with the default, and set what differs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HostConfig {
    /// What tasks may take together. Processors and memory that are not named here are those of the machine.
    pub resources: Vec<pb::Amount>,
    /// The control group in which processors and memory are enforced.
    pub cgroup: CgroupChoice,
    /// The directory with the files that secrets refer to.
    pub secrets: Option<PathBuf>,
    /// Where the resources `/s3/...` are.
    pub object_store: Option<ObjectStore>,
    /// As which users tasks run. `None`: as the executor's own, so that they can read all that it can.
    pub users: Option<TaskUsers>,
    /// What runs the tasks of jobs with an image. `None`: the executor gets no such tasks.
    pub containers: Option<ContainerEngine>,
    /// How it restarts in place. With this, the tasks of jobs with `disconnect` also survive a crash of the executor, and
    /// its exit after SIGUSR1. `None`: all tasks end with the executor.
    pub restart: Option<Restart>,
}

impl HostConfig {
    /// Takes the control group over. Returns its path, and the labels that tell the masters what this executor has.
    pub(super) fn prepare(&self) -> Result<(Option<PathBuf>, Vec<pb::Pair>), AgentError> {
        let cgroup = cgroups::prepare(&self.cgroup);

        let processors = std::thread::available_parallelism().ok().map(|count| 1_000 * count.get() as u64);
        let own = [(CPU, processors), (MEMORY, memory())]
            .into_iter()
            .filter(|(name, _)| self.resources.iter().all(|it| it.name != *name));
        let own =
            own.filter_map(|(name, amount)| Some(pb::Amount { name: name.to_owned(), amount: amount? }));

        let mut labels = offer::labels(&own.chain(self.resources.iter().cloned()).collect::<Vec<_>>());
        labels.push(pb::Pair { name: offer::DELAYS_STOPS.to_owned(), value: "1".to_owned() });
        labels.extend(
            self.object_store
                .iter()
                .map(|store| pb::Pair { name: offer::STORE.to_owned(), value: store.url().to_owned() }),
        );

        match (&cgroup, &self.cgroup) {
            (Ok(group), _) => tracing::info!(cgroup = %group.display(), "processors and memory are enforced"),
            (Err(why), CgroupChoice::At(_)) => {
                return Err(AgentError::System { source: io::Error::other(format!("cgroup: {why}")) });
            }
            (Err(why), _) => {
                tracing::info!(why, "processors and memory are counted, but not enforced");
                labels.push(pb::Pair { name: offer::UNENFORCED.to_owned(), value: why.clone() });
            }
        }

        labels.extend(self.users_label()?);
        Ok((cgroup.ok(), labels))
    }

    /// Checks the users of tasks, and returns the label that tells the masters of them.
    fn users_label(&self) -> Result<Option<pb::Pair>, AgentError> {
        let Some(users) = &self.users else {
            tracing::warn!(
                "tasks run as the executor's user, and can read its key and each other's secrets: task_users keeps them apart"
            );
            return Ok(None);
        };

        let refused = |why| AgentError::System { source: io::Error::other(format!("task_users: {why}")) };
        users.check().map_err(refused)?;

        let ids = format!("{}-{}", users.ids.start(), users.ids.end());
        tracing::info!(ids, "tasks run as users of their own");
        Ok(Some(pb::Pair { name: offer::TASK_USERS.to_owned(), value: ids }))
    }
}

/// The machine's memory in bytes, or the limit of this process if that is lower; rounded down to whole MiB.
fn memory() -> Option<u64> {
    let all = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib: u64 = all.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok()?;
    Some((kib * 1024).min(cgroups::memory_limit().unwrap_or(u64::MAX)) / MIB * MIB)
}
