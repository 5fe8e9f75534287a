//! How a guard treats signals. It catches those that would end it, and goes on: they are meant for all processes of a service
//! or machine, and the agent, which gets them too, ends the tasks in order. They are caught instead of ignored or blocked, because
//! a task would inherit that.

use super::protocol::Mode;
use rustix::{
    net::sockopt::socket_peercred,
    pipe::{PipeFlags, pipe_with},
    process::{Pid, Signal, getppid, kill_process},
};
use signal_hook::{
    consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM},
    flag, low_level,
};
use std::{
    fs, io,
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

pub(super) struct Signals {
    /// Readable when a child has ended, or a signal was caught.
    pub(super) pipe: OwnedFd,
    is_interrupted: Arc<AtomicBool>,
    /// Who is told of a caught signal. A command that takes the guard for the process that has started it may signal `$PPID`.
    starter: Option<Pid>,
}

impl Signals {
    /// Installs the handlers. SIGCHLD gets one even if it was ignored before: otherwise the system would not report how a child
    /// ended.
    pub(super) fn take(mode: Mode) -> io::Result<Self> {
        let (pipe, wake) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        let is_interrupted = Arc::new(AtomicBool::new(false));

        for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT] {
            // A user's command is to inherit what `nohup` has set.
            if signal == SIGHUP && mode != Mode::Task && ignores_hangup()? {
                continue;
            }
            flag::register(signal, Arc::clone(&is_interrupted))?;
            low_level::pipe::register(signal, wake.try_clone()?)?;
        }
        low_level::pipe::register(SIGCHLD, wake)?;

        let starter = if mode.is_transparent() { Some(socket_peercred(io::stdin())?.pid) } else { None };
        Ok(Self { pipe, is_interrupted, starter })
    }

    /// Empties the pipe, and passes an interruption on. Returns whether there was one.
    pub(super) fn handle(&self) -> bool {
        let mut bytes = [0; 64];
        while rustix::io::read(&self.pipe, &mut bytes).is_ok_and(|count| count == bytes.len()) {}

        let is_interrupted = self.is_interrupted.swap(false, SeqCst);
        // A parent that has died may have left its id to another process.
        if is_interrupted
            && let Some(starter) = self.starter
            && getppid() == Some(starter)
        {
            _ = kill_process(starter, Signal::TERM);
        }
        is_interrupted
    }
}

/// Whether this process ignores SIGHUP, as it does under `nohup`.
///
/// # Errors
/// `/proc` does not say.
pub fn ignores_hangup() -> io::Result<bool> {
    let status = fs::read("/proc/self/status")?;
    let status = String::from_utf8_lossy(&status);

    let mask =
        status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let mask = mask.ok_or_else(|| io::Error::other("/proc/self/status names no ignored signals"))?;
    Ok(mask & (1 << (SIGHUP - 1)) != 0)
}
