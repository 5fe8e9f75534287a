//! How a guard treats signals. It catches those that would end it and does nothing: they are meant for all processes of a service
//! or machine, and the agent, which gets them too, ends the tasks in order. They are caught instead of ignored or blocked, because
//! a task would inherit that.

use rustix::pipe::{PipeFlags, pipe_with};
use signal_hook::{
    consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM},
    flag, low_level,
};
use std::{
    io,
    os::fd::OwnedFd,
    sync::{Arc, atomic::AtomicBool},
};

/// Installs the handlers. Returns a descriptor that is readable when a child has ended. SIGCHLD gets a handler even if it was
/// ignored before: otherwise the system would not report how a child ended.
pub(super) fn take() -> io::Result<OwnedFd> {
    for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT] {
        // The flag is never read; it only gives the signal a handler.
        flag::register(signal, Arc::new(AtomicBool::new(false)))?;
    }

    let (ended, end) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
    low_level::pipe::register(SIGCHLD, end)?;
    Ok(ended)
}

/// Empties the pipe.
pub(super) fn clear(ended: &OwnedFd) {
    let mut bytes = [0; 64];
    while rustix::io::read(ended, &mut bytes).is_ok_and(|count| count == bytes.len()) {}
}
