//! How a guard starts its task as another user.
//!
//! The guard has the executor's rights, so nothing that a job says may act on it: a variable such as `LD_PRELOAD` would. The task's
//! variables and directory reach the guard under other names, and take effect only in the task's process.

use super::super::users::CAPABILITIES;
use rustix::{
    fs::Mode,
    process::umask,
    thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities, set_no_new_privs},
};
use std::{
    env,
    ffi::{OsStr, OsString},
    io,
    os::unix::{ffi::OsStrExt as _, fs::fchown, process::CommandExt as _},
    process::Command,
};

/// The ids of the task's user and group, as `USER:GROUP`.
pub(in crate::executor::agent) const ACCOUNT: &str = "QUORATE_GUARD_ACCOUNT";
/// The directory that the job names, which the task must reach by its own rights.
pub(in crate::executor::agent) const DIRECTORY: &str = "QUORATE_GUARD_DIRECTORY";
const VARIABLE_PREFIX: &str = "QUORATE_GUARD_VARIABLE_";
/// Tasks share `/tmp`, so their files are closed to others unless they say otherwise.
const UMASK: u32 = 0o027;

/// The name under which a variable of the task is given to its guard.
pub(in crate::executor::agent) fn wrapped(name: &OsStr) -> OsString {
    OsString::from_iter([VARIABLE_PREFIX.as_ref(), name])
}

/// The effective capabilities that the guard does without while it starts the task. It gets them back when this is dropped,
/// because it may need them for the data directory.
#[must_use]
pub(super) struct SuspendedCapabilities(CapabilitySet);

impl Drop for SuspendedCapabilities {
    fn drop(&mut self) {
        // They are still permitted, so this does not fail. If it did, whatever needs them would report an error.
        _ = capabilities(None)
            .and_then(|own| set_capabilities(None, CapabilitySets { effective: self.0, ..own }));
    }
}

/// Makes `command` start as the task's user, if the executor has named one.
pub(super) fn switch(command: &mut Command) -> io::Result<Option<SuspendedCapabilities>> {
    let Ok(account) = env::var(ACCOUNT) else { return Ok(None) };
    let ids = account.split_once(':').and_then(|(user, group)| user.parse().ok().zip(group.parse().ok()));
    let (user, group) = ids.ok_or_else(|| io::Error::other(format!("{ACCOUNT} is {account:?}")))?;

    // Setting the user also clears the supplementary groups.
    command.uid(user).gid(group).env_clear();
    for (name, value) in env::vars_os() {
        if let Some(name) = name.as_bytes().strip_prefix(VARIABLE_PREFIX.as_bytes()) {
            command.env(OsStr::from_bytes(name), value);
        }
    }
    if let Some(directory) = env::var_os(DIRECTORY) {
        command.current_dir(directory);
    }

    // Whatever has started the executor may have left it files that are not for tasks.
    close_fds::set_fds_cloexec(3, &[]);

    // The task may open its output again, as `/dev/stderr`.
    fchown(io::stderr(), Some(user), Some(group))?;
    umask(Mode::from_raw_mode(UMASK));
    set_no_new_privs(true)?;
    drop_capabilities().map(Some)
}

/// Keeps the executor's capabilities from the task. Unless the executor is root, a change of the user clears none of them.
fn drop_capabilities() -> io::Result<SuspendedCapabilities> {
    let mut own = capabilities(None)?;
    let suspended = SuspendedCapabilities(own.effective);

    // The task's process enters its directory and finds its program before `exec` takes the effective ones.
    own.effective &= CapabilitySet::SETUID | CapabilitySet::SETGID | CapabilitySet::KILL;
    // What is not inheritable is not ambient either. Others that the operator has given, such as for low ports, stay.
    own.inheritable.remove(CAPABILITIES);
    set_capabilities(None, own)?;
    Ok(suspended)
}
