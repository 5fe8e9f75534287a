//! The guard of one attempt: a process between the agent and the task.

mod command;
mod descendants;
pub(super) mod enclosure;
mod guarded;
mod orders;
mod protocol;
mod signals;
mod survival;
pub(super) mod user;
mod warning;
mod wind_down;

pub use command::GuardCommand;
pub(super) use descendants::groups_in_session;
pub(super) use enclosure::Enclosure;
pub use guarded::Guarded;
pub(crate) use protocol::{Adoption, Mode, Report, Terms};
pub(super) use protocol::{SurvivalTerms, Survive};
pub use signals::ignores_hangup;
pub(super) use survival::GuardDirectory;
pub(super) use wind_down::REMOVE;

use super::{cgroups, descriptors, fault::is_of_the_machine};
use crate::executor::agent::clock;
use quorate_core::types::Time;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, retry_on_intr},
    process::{
        Pid, Resource, Rlimit, Signal, WaitStatus, geteuid, getpid, getrlimit, set_child_subreaper, setpgid,
        setrlimit, setsid,
    },
    thread::{CapabilitySet, capabilities, set_name, set_no_new_privs},
    time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime},
};
use signals::Signals;
use std::{
    ffi::OsString,
    fs::File,
    io::{self, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    process::{Command, ExitCode, Stdio},
};
use survival::Survival;

/// The name of a guard's process: `pkill quorate` is meant to end the agent, not its guards.
const NAME: &core::ffi::CStr = c"task-guard";
/// The longest time between two looks at the children, in seconds.
const REAP_SECONDS: i64 = 1;

/// The body of `quorate task-guard DEADLINE[/FILES] COMMAND [ARGUMENT]...`; `arguments` begin with the deadline.
///
/// The deadline is in nanoseconds of `CLOCK_BOOTTIME`; FILES is how many files the task may have open. Orders arrive on stdin,
/// reports leave on stdout, and the task writes both its outputs to the guard's stderr. The guard kills everything below it
/// when stdin closes, when the deadline passes, when it is told to, and when the task's first process has ended without being
/// asked to; it sends its last report when nothing is left. The task inherits the guard's environment and working directory,
/// unless it runs as another user.
/// After `@DEADLINE`, stdin is a socket that takes the reports as well, and the task has the guard's stdout.
///
/// Must run in a process of its own with one thread: it reaps every child that it has. Exit code 0 if the task was
/// started, 1 if not, 2 if the arguments are wrong.
pub fn run_guard(arguments: &[String]) -> ExitCode {
    run_guard_os(&Vec::from_iter(arguments.iter().map(OsString::from)))
}

/// Like [`run_guard`], for a command whose words need not be UTF-8.
pub fn run_guard_os(arguments: &[OsString]) -> ExitCode {
    let Some((terms, argv)) = arguments.split_first() else { return ExitCode::from(2) };
    let (Some(terms), Some((program, rest))) = (terms.to_str().and_then(Terms::parse), argv.split_first())
    else {
        return ExitCode::from(2);
    };

    let mut command = Command::new(program);
    command.args(rest);
    match Guard::start(terms, command) {
        Ok(mut guard) => {
            guard.report_start();
            guard.watch();

            let end = match guard.container.take() {
                Some(container) => guard.finish_container(&container, program),
                None => guard.finish(),
            };
            guard.handle_signals();
            guard.survival.iter_mut().for_each(|survival| survival.finish(&end));
            report(terms.mode, &end);
            ExitCode::SUCCESS
        }
        Err(why) => {
            report(terms.mode, &why);
            ExitCode::FAILURE
        }
    }
}

/// Sends one line to the agent. An error is ignored: if the agent is gone, nobody needs the report.
fn report(mode: Mode, report: &Report) {
    if mode != Mode::Task {
        _ = rustix::io::write(io::stdin(), report.line().as_bytes());
        return;
    }

    let mut out = io::stdout();
    let _ = out.write_all(report.line().as_bytes()).and_then(|()| out.flush());
}

struct Guard {
    mode: Mode,
    /// The task's first process; it leads a process group of its own.
    first: Pid,
    /// How the first process ended.
    status: Option<WaitStatus>,
    signals: Signals,
    /// Readable when the deadline has passed.
    timer: OwnedFd,
    deadline: Time,
    /// Since when the grace of the processes runs that have outlived the first one.
    outlived: Option<Time>,
    /// Whether all processes get SIGTERM.
    is_asked: bool,
    /// The process groups that were asked to end.
    terminated: Vec<Pid>,
    /// The first bytes of an order that has not arrived completely.
    partial: Vec<u8>,
    /// The container to which the first process attaches, if the task is one.
    container: Option<Enclosure>,
    /// The reading end of the task's output, from the start of a task without a deadline until its survival begins.
    output: Option<File>,
    survival: Option<Survival>,
}

impl Guard {
    fn start(terms: Terms, mut command: Command) -> Result<Self, Report> {
        let deadline = terms.deadline;
        let unable = |error| Report::Unable { message: format!("its guard: {error}") };
        let (signals, timer) = prepare(terms).map_err(unable)?;
        if clock::time() >= deadline {
            return Err(Report::Unable {
                message: "its deadline had passed before it could start".to_owned(),
            });
        }

        // The task must begin in its control group, and the guard must not stay there: it would be throttled and killed with it.
        let group = std::env::var_os(cgroups::VARIABLE).map(std::path::PathBuf::from);
        group.as_deref().map_or(Ok(()), cgroups::join).map_err(unable)?;
        // The pipe can be opened only before it is given to the task's user.
        let output = (terms.mode == Mode::Task && deadline == Time::FAR)
            .then(survival::open_output)
            .and_then(Result::ok);
        let suspended = user::switch(&mut command).map_err(unable)?;
        let child = spawn(command.env_remove(cgroups::VARIABLE), terms.mode);
        drop(suspended);
        if let Some(Err(error)) = group.as_deref().map(cgroups::leave) {
            descendants::kill_all(&mut |_, _| {});
            return Err(unable(error));
        }

        let child = child.map_err(|error| {
            let place =
                command.get_current_dir().map(|path| format!(" in {}, as the task's user", path.display()));
            let message =
                format!("{}{}: {error}", command.get_program().to_string_lossy(), place.unwrap_or_default());
            if is_of_the_machine(&error) {
                Report::Unable { message }
            } else {
                Report::NotStarted { message }
            }
        })?;
        Ok(Self {
            mode: terms.mode,
            outlived: None,
            is_asked: false,
            first: child,
            status: None,
            signals,
            timer,
            deadline,
            terminated: Vec::new(),
            partial: Vec::new(),
            container: Enclosure::of_this_guard(),
            output,
            survival: None,
        })
    }

    fn report_start(&self) {
        report(self.mode, &Report::Started { process: self.first.as_raw_nonzero().get() });
    }

    /// Follows orders and reaps children. Returns when everything is to be killed.
    fn watch(&mut self) {
        loop {
            let any_left = self.reap();
            if !any_left
                || (self.status.is_some() && !self.spares_the_rest())
                || clock::time() >= self.deadline
            {
                return;
            }
            if self.container.as_ref().is_some_and(Enclosure::has_ended) {
                return;
            }
            if self.is_asked {
                descendants::terminate_groups(&mut self.terminated);
            }

            // Without new orders the guard cannot know how long the task may run.
            let Ok(has_input) = self.wait() else { return };
            let goes_on = match self.survival.as_mut().filter(|it| it.is_orphan()) {
                Some(orphan) => orphan.await_executor(has_input),
                None => !has_input || self.obey(),
            };
            if !goes_on {
                return;
            }
            // This comes last, so that a signal right after the executor's end finds an orphan.
            self.handle_signals();
        }
    }

    /// Waits until there may be work. Returns whether there are orders or, for an orphan, a connection.
    fn wait(&self) -> Result<bool, Errno> {
        let stdin = io::stdin();
        let orphan = self.survival.as_ref().filter(|it| it.is_orphan());
        let inputs = orphan.map_or_else(|| vec![stdin.as_fd()], |orphan| orphan.descriptors().to_vec());

        let all = inputs.into_iter().chain([self.signals.pipe.as_fd(), self.timer.as_fd()]);
        let mut ready = Vec::from_iter(all.map(|it| PollFd::from_borrowed_fd(it, PollFlags::IN)));
        retry_on_intr(|| poll(&mut ready, Some(&Timespec { tv_sec: REAP_SECONDS, tv_nsec: 0 })))?;
        Ok(!ready[0].revents().is_empty())
    }

    /// An orphan has no executor that would stop the task after a signal, so it does that itself.
    fn handle_signals(&mut self) {
        let is_interrupted = self.signals.handle();
        let Some(survival) = self.survival.as_mut().filter(|_| is_interrupted) else { return };

        survival.distrust_result();
        if survival.is_orphan()
            && let Some(stop_timeout) = survival.stop()
        {
            self.set_deadline(clock::time() + stop_timeout);
            self.terminate();
        }
    }

    /// Whether the processes that have outlived the first one may still run.
    fn spares_the_rest(&mut self) -> bool {
        // A shell ends at once on SIGTERM, and leaves the program that it runs behind. So after the order to terminate, the end of
        // the first process kills nothing: every process gets its time to end.
        if self.is_asked && self.outlived.is_none() {
            return true;
        }
        // A script does not wait for the `tee` or `gzip` that takes its output.
        let Mode::Transparent(grace) = self.mode else { return false };

        let now = clock::time();
        if now.since(*self.outlived.get_or_insert(now)) < grace {
            return true;
        }
        if self.is_asked {
            return false;
        }

        warning::warn(&format!("processes that have outlived the command by {grace:?} are ended"));
        self.is_asked = true;
        self.outlived = Some(now);
        true
    }

    /// Reaps dead children, and notes how the first process ended. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        let first = self.first;
        let status = &mut self.status;
        descendants::reap(&mut |process, how| {
            if process == first {
                *status = Some(how);
            }
        })
    }

    /// Kills all that is left, and says how the first process ended.
    fn finish(&mut self) -> Report {
        let first = self.first;
        let status = &mut self.status;
        descendants::kill_all(&mut |process, how| {
            if process == first {
                *status = Some(how);
            }
        });

        let killed = Signal::KILL.as_raw();
        self.status.map_or(Report::Signaled { signal: killed }, |status| match status.exit_status() {
            Some(code) => Report::Exited { code },
            None => Report::Signaled { signal: status.terminating_signal().unwrap_or(killed) },
        })
    }
}

/// Makes this process a guard. The descriptor is readable when the deadline has passed.
fn prepare(terms: Terms) -> io::Result<(Signals, OwnedFd)> {
    // Signals of a terminal, or for the parent's process group, must not reach the guard.
    match terms.mode {
        // This fails harmlessly if it already leads a session.
        Mode::Task | Mode::Attached => _ = setsid(),
        Mode::Transparent(_) => setpgid(None, None)?,
    }
    let signals = Signals::take(terms.mode)?;
    set_name(NAME)?;
    set_child_subreaper(Some(getpid()))?;

    if !terms.mode.is_transparent() && !may_kill_others() {
        // Without this a child could become another user, with `sudo` for instance, and this guard could not kill it.
        set_no_new_privs(true)?;
    }
    if let Some(files) = terms.files {
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: Some(files), ..limit })?;
    }

    let timer = timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?;
    set_timer(&timer, terms.deadline)?;
    Ok((signals, timer))
}

/// Whether this process may kill processes of every user.
pub(super) fn may_kill_others() -> bool {
    capabilities(None).map_or_else(|_| geteuid().is_root(), |own| own.effective.contains(CapabilitySet::KILL))
}

/// Starts the task's first process, in a process group of its own.
fn spawn(command: &mut Command, mode: Mode) -> io::Result<Pid> {
    let stdin = || {
        descriptors::receive(io::stdin())?
            .pop()
            .ok_or_else(|| io::Error::other("its guard was given no stdin"))
    };
    let output = || io::stderr().as_fd().try_clone_to_owned().map(Stdio::from);
    command
        .process_group(0)
        .stdin(if mode.is_transparent() { stdin()?.into() } else { Stdio::null() })
        .stdout(if mode == Mode::Task { output()? } else { Stdio::inherit() })
        .stderr(output()?);
    Ok(Pid::from_child(&command.spawn()?))
}

fn set_timer(timer: &OwnedFd, deadline: Time) -> io::Result<()> {
    let seconds = i64::try_from(deadline.0 / 1_000_000_000).unwrap_or(i64::MAX);
    let nanoseconds = i64::try_from(deadline.0 % 1_000_000_000).unwrap_or(0);
    // A time of zero would disarm the timer.
    let at = Timespec { tv_sec: seconds, tv_nsec: nanoseconds.max(1) };
    let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: at };
    timerfd_settime(timer, TimerfdTimerFlags::ABSTIME, &once)?;
    Ok(())
}
