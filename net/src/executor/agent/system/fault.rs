//! Tells whether the executor or the job is at fault when an attempt could not be started.

use quorate_core::agent::ProcessEvent;
use rustix::io::Errno;
use std::io;

/// Errors that mean that this machine lacks or has broken something, whatever it was asked to run.
const OF_THE_MACHINE: [Errno; 12] = [
    Errno::AGAIN,
    Errno::NOMEM,
    Errno::MFILE,
    Errno::NFILE,
    Errno::NOSPC,
    Errno::DQUOT,
    Errno::ROFS,
    Errno::IO,
    Errno::STALE,
    Errno::NOBUFS,
    Errno::NOSYS,
    Errno::NODEV,
];

/// Whether an error is due to this machine, such as too little memory, disk space or processes. Otherwise it is due to the job:
/// a command or directory that is missing or not accessible.
pub(super) fn is_of_the_machine(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|error| OF_THE_MACHINE.contains(&error))
}

/// The event for an attempt that could not be started.
pub(super) fn not_started(of_the_machine: bool, message: String) -> ProcessEvent {
    if of_the_machine { ProcessEvent::Unable { message } } else { ProcessEvent::NotStarted { message } }
}
