//! Holds tasks to their processors and memory, with the files of <https://docs.kernel.org/admin-guide/cgroup-v2.html>.
//!
//! ```text
//! DELEGATED/executor         this process and the guards: a group with limited children can have no processes itself
//! DELEGATED/JOB@TASK@EPOCH   the processes of one attempt
//! ```

use crate::executor::agent::logs::{attempt_of, name_of};
use quorate_core::{
    offer::{CPU, MEMORY, shown},
    types::AttemptId,
};
use quorate_proto::v1 as pb;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Tells a guard the group of its task.
pub(super) const VARIABLE: &str = "QUORATE_GUARD_CGROUP";
const MOUNT: &str = "/sys/fs/cgroup";
const OWN: &str = "executor";
const PERIOD_US: u64 = 100_000;
/// The least quota that the kernel takes.
const QUOTA_US: u64 = 1_000;

/// Below which control group an executor puts its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CgroupChoice {
    /// The executor's own group, if systemd has delegated it (<https://systemd.io/CGROUP_DELEGATION/>).
    #[default]
    Auto,
    /// No group: resources are only counted.
    Off,
    /// This group, which is for the executor alone.
    At(PathBuf),
}

fn write(path: PathBuf, text: &str) -> io::Result<()> {
    fs::write(&path, text)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// Moves this process into a group.
pub(super) fn join(group: &Path) -> io::Result<()> {
    write(group.join("cgroup.procs"), "0")
}

/// Moves a guard back from the group of its task.
pub(super) fn leave(group: &Path) -> io::Result<()> {
    join(&group.with_file_name(OWN))
}

/// The group that this process is in.
fn own() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    Some(Path::new(MOUNT).join(groups.lines().find_map(|line| line.strip_prefix("0::/"))?))
}

/// The lowest memory limit of this process's group and of its ancestors.
pub(super) fn memory_limit() -> Option<u64> {
    own()?
        .ancestors()
        .filter_map(|group| fs::read_to_string(group.join("memory.max")).ok()?.trim().parse().ok())
        .min()
}

/// Takes a group over. The error says why nothing can be enforced.
pub(super) fn prepare(choice: &CgroupChoice) -> Result<PathBuf, String> {
    let is_delegated = |group: &Path| {
        ["user.delegate", "trusted.delegate"]
            .iter()
            .any(|mark| rustix::fs::getxattr(group, *mark, &mut [0_u8; 8]).is_ok())
    };
    let own = own().unwrap_or_else(|| MOUNT.into());
    // With `DelegateSubgroup=executor`, systemd starts the executor in the subgroup, beside the guards that have survived.
    let parent = own.parent().filter(|parent| own.ends_with(OWN) && is_delegated(parent));

    let group = match choice {
        CgroupChoice::Off => return Err("its setting cgroup is off".to_owned()),
        CgroupChoice::At(group) => std::path::absolute(group).map_err(|error| error.to_string())?,
        CgroupChoice::Auto => parent.unwrap_or(&own).to_owned(),
    };
    let controllers = fs::read_to_string(group.join("cgroup.controllers"))
        .map_err(|_| format!("{} is no group of cgroups v2", group.display()))?;

    let is_alone = || {
        fs::read_to_string(group.join("cgroup.procs"))
            .is_ok_and(|all| all.trim() == std::process::id().to_string())
    };
    if *choice == CgroupChoice::Auto && parent.is_none() && !(is_delegated(&group) && is_alone()) {
        return Err(
            "no control group is delegated to it: run it with Delegate=yes, or give it --cgroup".to_owned()
        );
    }

    if let Some(missing) =
        [CPU, MEMORY].iter().find(|name| !controllers.split_whitespace().any(|it| it == **name))
    {
        return Err(format!("{} lacks the controller {missing}", group.display()));
    }

    // Remove the groups of attempts that an earlier run has left.
    for left in fs::read_dir(&group)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|it| it.file_name().to_str().and_then(attempt_of).is_some())
    {
        _ = fs::remove_dir(left.path());
    }

    let moved = fs::create_dir_all(group.join(OWN)).and_then(|()| join(&group.join(OWN)));
    moved
        .and_then(|()| write(group.join("cgroup.subtree_control"), "+cpu +memory"))
        .map_err(|error| error.to_string())?;
    Ok(group)
}

/// The group of one attempt. It is removed when this is dropped.
pub(super) struct Group {
    pub(super) path: PathBuf,
    memory: Option<u64>,
}

impl Group {
    /// Creates the attempt's group with its limits. `None`: the task has no limits.
    pub(super) fn create(
        below: &Path,
        attempt: &AttemptId,
        resources: &[pb::Amount],
    ) -> io::Result<Option<Self>> {
        let [cpu, memory] =
            [CPU, MEMORY].map(|name| resources.iter().find(|it| it.name == name).map(|it| it.amount));
        if cpu.or(memory).is_none() {
            return Ok(None);
        }

        let group = Self { path: below.join(name_of(attempt)), memory };
        fs::create_dir_all(&group.path)?;
        if let Some(thousandths) = cpu {
            write(
                group.path.join("cpu.max"),
                &format!("{} {PERIOD_US}", thousandths.saturating_mul(PERIOD_US / 1_000).max(QUOTA_US)),
            )?;
        }

        if let Some(bytes) = memory {
            write(group.path.join("memory.max"), &bytes.to_string())?;
            // Kill the task as a whole: after losing one of its processes it would go on, half alive.
            write(group.path.join("memory.oom.group"), "1")?;
            // Missing in kernels without swap.
            _ = write(group.path.join("memory.swap.max"), "0");
        }
        Ok(Some(group))
    }

    /// The attempt's end message, if the kernel has killed a process of this group for lack of memory.
    pub(super) fn out_of_memory(&self) -> Option<String> {
        let events = fs::read_to_string(self.path.join("memory.events")).ok()?;
        let happened = |name| {
            events
                .lines()
                .filter_map(|line| line.split_once(' '))
                .any(|(event, count)| event == name && count != "0")
        };

        happened("oom_kill").then(|| killed_for_memory(self.memory.filter(|_| happened("oom"))))
    }
}

/// The end message of an attempt that was killed for memory. `limit` is its own, if it has reached that.
pub(super) fn killed_for_memory(limit: Option<u64>) -> String {
    match limit {
        Some(bytes) => format!("killed for memory: it needs more than its {}", shown(MEMORY, bytes)),
        None => "killed for memory: its machine has run out of it".to_owned(),
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        _ = fs::remove_dir(&self.path);
    }
}
