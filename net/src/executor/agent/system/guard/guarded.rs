//! A command of the user's own under a guard: it ends in time even if this process is stopped or killed.

use super::{super::descriptors, Mode, Report, Terms};
use crate::executor::agent::{GuardCommand, machine::Order};
use quorate_core::types::Time;
use std::{
    ffi::OsStr,
    io,
    os::{
        fd::{BorrowedFd, OwnedFd},
        unix::process::ExitStatusExt as _,
    },
    process::ExitStatus,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    process::Command,
};

/// A running command with all its descendants. It has this process's stdout and stderr. Dropping it kills them.
#[derive(Debug)]
pub struct Guarded {
    orders: OwnedWriteHalf,
    reports: Lines<BufReader<OwnedReadHalf>>,
    /// The command's process group, once the guard has reported it.
    group: Option<rustix::process::Pid>,
}

impl Guarded {
    /// Starts the command, without stdin. It is killed at `deadline`, on the clock of [`time`](crate::executor::agent::time).
    ///
    /// # Errors
    /// The guard cannot be started.
    pub fn start(argv: &[String], environment: &[(&str, String)], deadline: Time) -> io::Result<Self> {
        Self::start_with(argv, environment, deadline, None)
    }

    /// Like [`start`](Self::start). With `transparent`, a stdin and a grace, the command runs as a child of this process would: it
    /// keeps the terminal, its signals to its parent interrupt this process, and it may use `sudo`. What it leaves behind has the
    /// grace to end by itself, and again after SIGTERM. A process that cannot be killed is waited for.
    ///
    /// # Errors
    /// The guard cannot be started.
    pub fn start_with(
        argv: &[impl AsRef<OsStr>],
        environment: &[(&str, impl AsRef<OsStr>)],
        deadline: Time,
        transparent: Option<(BorrowedFd<'_>, Duration)>,
    ) -> io::Result<Self> {
        let guard = GuardCommand::current()?;
        let (own, other) = std::os::unix::net::UnixStream::pair()?;
        let mode = transparent.map_or(Mode::Attached, |(_, grace)| Mode::Transparent(grace));
        if let Some((stdin, _)) = transparent {
            // The guard's own stdin is the socket, on which this must come before the first order.
            descriptors::send(&own, &[stdin])?;
        }

        Command::new(guard.program)
            .args(guard.arguments)
            .arg(Terms { deadline, files: None, mode }.text())
            .args(argv)
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .stdin(OwnedFd::from(other))
            .spawn()?;

        own.set_nonblocking(true)?;
        let (reports, orders) = UnixStream::from_std(own)?.into_split();
        Ok(Self { orders, reports: BufReader::new(reports).lines(), group: None })
    }

    async fn order(&mut self, order: Order) {
        // If the guard has ended, `ended` says how.
        _ = self.orders.write_all(&order.encode()).await;
    }

    /// Moves the deadline, forward or back.
    pub async fn kill_at(&mut self, deadline: Time) {
        self.order(Order::Deadline(deadline)).await;
    }

    /// Sends SIGTERM to the command's process group.
    pub async fn terminate(&mut self) {
        self.order(Order::Terminate).await;
    }

    /// Waits until no process of the command is left. The call may be canceled, and made again.
    ///
    /// # Errors
    /// The command could not be started, or its guard was killed.
    pub async fn ended(&mut self) -> io::Result<ExitStatus> {
        while let Ok(Some(line)) = self.reports.next_line().await {
            match Report::parse(&line) {
                Some(Report::Started { process }) => self.group = rustix::process::Pid::from_raw(process),
                Some(Report::Exited { code }) => return Ok(ExitStatus::from_raw(code << 8)),
                Some(Report::Signaled { signal }) => return Ok(ExitStatus::from_raw(signal)),
                Some(Report::NotStarted { message } | Report::Unable { message }) => {
                    return Err(io::Error::other(message));
                }
                None => {}
            }
        }

        // The guard has died without a last report, so nobody else would kill the command.
        self.group
            .take()
            .map(|group| rustix::process::kill_process_group(group, rustix::process::Signal::KILL));
        Err(io::Error::other("its guard was killed"))
    }
}
