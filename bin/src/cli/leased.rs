//! Runs a command under a lease, for `lock` and `elect`. A guard kills all that it has started before the lease can end, even if this
//! process is stopped or killed.

use crate::{failure::Failure, output};
use futures::future::select_all;
use quorate_core::types::Time;
use quorate_net::agent::{Guarded, ignores_hangup, time};
use rustix::process::Signal;
use std::{ffi::OsString, io, os::fd::BorrowedFd, time::Duration};
use tokio::signal::unix::{self, SignalKind};

/// How long before the end of the lease the command is killed.
const KILL_MARGIN: Duration = Duration::from_millis(100);
/// A second Ctrl-C kills at once, unless it comes within this time: `timeout` and `sudo` may deliver one signal twice.
const ECHO: Duration = Duration::from_millis(200);

/// The signals that ask this process to end. SIGINT is the first.
pub(super) struct Interruptions(Vec<unix::Signal>);

impl Interruptions {
    /// Listens from now on. Ctrl-Z has no effect: the lease would run out meanwhile.
    pub(super) fn listen() -> io::Result<Self> {
        let listen = |which: Signal| unix::signal(SignalKind::from_raw(which.as_raw()));
        drop(listen(Signal::TSTP)?);

        let mut all = vec![listen(Signal::INT)?, listen(Signal::TERM)?, listen(Signal::QUIT)?];
        // A handler would undo `nohup`. Where that cannot be known, a hangup still gives the lease up.
        if !ignores_hangup().unwrap_or(false) {
            all.push(listen(Signal::HUP)?);
        }
        Ok(Self(all))
    }

    /// Resolves at the next one, with whether it is Ctrl-C.
    pub(super) async fn next(&mut self) -> bool {
        let (_, index, _) = select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
        index == 0
    }
}

/// The right to work: a lock, or a reign.
pub(super) trait Tenure {
    /// Nobody else has it before this time.
    fn until(&self) -> Time;

    /// Resolves with `true` when that time has changed, and once with `false` when the work must stop. It may be canceled.
    async fn goes_on(&mut self) -> bool;
}

/// Why a command has ended, unless it has failed by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Succeeded,
    Interrupted,
    TenureLost,
}

/// A command of the user.
pub(super) struct Leased<'a> {
    /// The program and its arguments; not empty.
    pub(super) words: &'a [OsString],
    pub(super) environment: [(&'static str, OsString); 2],
    /// With one, the guard is [transparent](Guarded::start_with).
    pub(super) stdin: Option<BorrowedFd<'a>>,
    /// The longest time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
    /// `--child-exit-code`
    pub(super) passes_code: bool,
}

impl Leased<'_> {
    /// Returns when no process of the command is left.
    pub(super) async fn run(
        &self,
        tenure: &mut impl Tenure,
        interruptions: &mut Interruptions,
    ) -> Result<End, Failure> {
        let program = self.words[0].display();
        let unable = |error| Failure::refused(format!("the command cannot be run: {error}"));

        let transparent = self.stdin.map(|stdin| (stdin, self.grace));
        let mut deadline = kill_time(tenure);
        let mut command =
            Guarded::start_with(self.words, &self.environment, deadline, transparent).map_err(unable)?;
        let mut cause = None;
        let mut grace_end = None;
        let mut first_ctrl_c = None;

        let ended = loop {
            tokio::select! {
                biased;
                // A service manager signals all processes at once, so the command may have ended of the same signal.
                is_ctrl_c = interruptions.next() => {
                    cause = Some(End::Interrupted);
                    if is_ctrl_c && time().since(*first_ctrl_c.get_or_insert_with(time)) > ECHO {
                        deadline = Time::default();
                        command.kill_at(deadline).await;
                    }
                }
                ended = command.ended() => break ended,
                goes_on = tenure.goes_on() => if !goes_on {
                    cause = cause.or(Some(End::TenureLost));
                },
            }

            if cause.is_some() && grace_end.is_none() {
                grace_end = Some(time() + self.grace);
                command.terminate().await;
            }
            // Once the guard has begun to kill, no renewal takes that back.
            if time() < deadline {
                deadline = kill_time(tenure).min(grace_end.unwrap_or(Time::FAR));
                command.kill_at(deadline).await;
            }
        };

        let is_killed = deadline <= time();
        if is_killed && grace_end == Some(deadline) {
            let note = format!(
                "warning: {program} was killed {:?} after SIGTERM; use --grace to allow more time",
                self.grace
            );
            output::stderr::note(&output::harmless(&note));
        }

        match cause {
            Some(cause) => Ok(cause),
            // The guard has acted while this process stood still.
            None if is_killed => Ok(End::TenureLost),
            None => match ended.map_err(unable)? {
                status if status.success() => Ok(End::Succeeded),
                status => Err(Failure::child(program, status, self.passes_code)),
            },
        }
    }
}

fn kill_time(tenure: &impl Tenure) -> Time {
    Time::default() + tenure.until().since(Time::default() + KILL_MARGIN)
}
