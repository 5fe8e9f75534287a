//! Kills a container without its engine, which may be slow, hung or gone.
//!
//! When the first process of a PID namespace ends, the kernel ends all others in it. So one signal kills a container. A container
//! that is still being started has no such process yet: it is kept from starting by taking away the directory that it must mount.

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};
use std::{
    env,
    ffi::OsStr,
    fs,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// Tells a guard that its command attaches to a container, and names the enclosure's directory.
pub(in crate::executor::agent) const DIRECTORY: &str = "QUORATE_GUARD_CONTAINER";
/// Tells a guard the id of that container.
const ID: &str = "QUORATE_GUARD_CONTAINER_ID";
const MOUNTED: &str = "files";
/// The name of the mounted directory once the container must not start any more.
const WITHDRAWN: &str = "withdrawn";

/// A container, as the kernel shows it.
#[derive(Debug)]
pub(in crate::executor::agent) struct Enclosure {
    /// It has the container's name, which no other container of the machine has.
    pub(in crate::executor::agent) directory: PathBuf,
    /// The id that the engine has given to the container.
    pub(in crate::executor::agent) id: OnceLock<String>,
    /// A descriptor of the container's first process. Unlike a process id, it never comes to mean another process.
    first: OnceLock<OwnedFd>,
}

impl Enclosure {
    pub(in crate::executor::agent) const fn new(directory: PathBuf) -> Self {
        Self { directory, id: OnceLock::new(), first: OnceLock::new() }
    }

    /// The variables that describe the enclosure to a guard.
    pub(in crate::executor::agent) fn variables(&self) -> [(&str, &OsStr); 2] {
        [(DIRECTORY, self.directory.as_os_str()), (ID, self.id.get().map(OsStr::new).unwrap_or_default())]
    }

    /// The inverse of [`variables`](Self::variables).
    pub(super) fn of_this_guard() -> Option<Self> {
        let id = env::var(ID).ok().filter(|id| !id.is_empty())?;
        Some(Self { id: id.into(), ..Self::new(env::var_os(DIRECTORY)?.into()) })
    }

    /// The container's name.
    pub(in crate::executor::agent) fn name(&self) -> &str {
        self.directory.file_name().and_then(OsStr::to_str).unwrap_or_default()
    }

    /// The directory that the container mounts.
    pub(in crate::executor::agent) fn mounted(&self) -> PathBuf {
        self.directory.join(MOUNTED)
    }

    /// Notes the container's first process, which spares a kill the search. Returns false if `process` is not that, or not any more.
    pub(in crate::executor::agent) fn adopt(&self, process: Pid) -> bool {
        let Some(first) = self.open(process) else { return false };
        _ = self.first.set(first);
        true
    }

    /// Whether the container is known to have run and ended.
    pub(super) fn has_ended(&self) -> bool {
        self.first.get().is_some_and(|first| is_dead(first, Some(&Timespec::default())))
    }

    /// Blocks until no process of the container is left, and none can start. Returns whether any was alive.
    pub(in crate::executor::agent) fn kill(&self) -> bool {
        if let Some(first) = self.first.get() {
            return kill(first);
        }

        // The first search does not depend on the disk. The second finds a container that has mounted the directory meanwhile.
        let was_alive = self.search_and_kill();
        let is_withdrawn = fs::rename(self.mounted(), self.directory.join(WITHDRAWN)).is_ok();
        (is_withdrawn && self.search_and_kill()) || was_alive
    }

    fn search_and_kill(&self) -> bool {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
        processes.filter_map(|process| self.open(process)).filter(kill).count() > 0
    }

    /// Opens a process if it is the container's first. It is opened before it is examined, in case its id is reused.
    fn open(&self, process: Pid) -> Option<OwnedFd> {
        let descriptor = pidfd_open(process, PidfdFlags::empty()).ok()?;
        let read = |file: &str| {
            let path = Path::new("/proc").join(process.as_raw_nonzero().to_string()).join(file);
            String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
        };

        // A container enters its control group before it mounts anything, but one without root may have no group.
        let is_in_group = || self.id.get().is_some_and(|id| read("cgroup").contains(id));
        let has_mount = || read("mountinfo").contains(&format!("/{}/", self.name()));
        (leads_namespace(&read("status")) && (is_in_group() || has_mount())).then_some(descriptor)
    }
}

/// Whether the process with this `/proc/ID/status` is the first of a PID namespace below that of the reader.
fn leads_namespace(status: &str) -> bool {
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    ids.split_whitespace().skip(1).last() == Some("1")
}

/// Kills a process, and waits for its end. Returns whether it was alive.
fn kill(process: &OwnedFd) -> bool {
    let was_alive = !is_dead(process, Some(&Timespec::default()));
    _ = pidfd_send_signal(process, Signal::KILL);

    // A signal to this process interrupts the wait.
    while !is_dead(process, None) {}
    was_alive
}

fn is_dead(process: &OwnedFd, wait: Option<&Timespec>) -> bool {
    poll(&mut [PollFd::new(process, PollFlags::IN)], wait) == Ok(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_process_of_a_nested_namespace_leads_one() {
        for (ids, leads) in [("812\t1", true), ("812\t7\t1", true), ("1", false), ("812\t11", false)] {
            assert_eq!(leads_namespace(&format!("Name:\tsh\nNSpid:\t{ids}\n")), leads, "{ids}");
        }
        assert!(!leads_namespace(""));
    }
}
