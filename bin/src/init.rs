//! Runs `quorate` as process 1, as in a container without an init. The system gives that process every orphan to reap, and
//! signals without a handler do not end it. So it starts itself again as a child, and only forwards signals and reaps.

use crate::{failure::Failure, process::NAME};
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use signal_hook::{
    consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGURG, SIGUSR1, SIGUSR2},
    iterator::Signals,
};
use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

/// Shells add this to the number of the signal that ended a process.
const SIGNALED: i32 = 128;

/// Whether this is process 1 of its machine or container.
pub(crate) fn is_first() -> bool {
    getpid().is_init()
}

/// Runs the same command as a child, and returns its exit code.
///
/// # Errors
/// The child cannot be started.
pub(crate) fn run(arguments: &[OsString]) -> Result<ExitCode, Failure> {
    // The handlers are installed before the child is started, so that its end cannot be missed.
    let mut signals = Signals::new([SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGURG, SIGUSR1, SIGUSR2])?;
    let child = Command::new("/proc/self/exe").arg0(NAME).args(arguments).spawn()?;
    let child = Pid::from_child(&child);

    for signal in signals.forever() {
        if signal == SIGCHLD {
            if let Some(code) = reap(child) {
                return Ok(ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX)));
            }
        } else if let Some(signal) = Signal::from_named_raw(signal) {
            // Fails only if the child has ended, which the next SIGCHLD reports.
            let _ended = kill_process(child, signal);
        }
    }
    Ok(ExitCode::FAILURE)
}

/// Reaps all processes that have ended. Returns the child's exit code if it is among them.
fn reap(child: Pid) -> Option<i32> {
    let mut code = None;
    while let Ok(Some((process, status))) = wait(WaitOptions::NOHANG) {
        if process == child {
            code =
                status.exit_status().or_else(|| status.terminating_signal().map(|signal| SIGNALED + signal));
        }
    }
    code
}
