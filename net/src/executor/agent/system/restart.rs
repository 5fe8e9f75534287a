//! Restarts an executor in place, while its tasks run on.
//!
//! The process executes its program anew, so the guards stay its children, and a service manager sees no end. Their pipes travel in a
//! socket that becomes the new program's stdin. If that program dies, the pipes close, and the guards kill as after any crash.

use super::{container::Enforcement, descriptors};
use crate::executor::agent::machine::Loan;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::{
    ffi::OsString,
    fs::File,
    io,
    net::SocketAddr,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{fs::FileExt as _, net::UnixStream, process::CommandExt as _},
    },
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Of all that is handed over, and of the guards' protocol. It changes only if an older or a newer program could not go on.
pub(super) const FORMAT: u32 = 1;
/// The term that holds a program's feature level. It is the only one that may change, and it may only rise.
pub(super) const LEVEL: &str = "feature level";
/// How long the next program may take to name its terms.
const CHECK: Duration = Duration::from_secs(30);

/// How an executor starts itself again when it gets SIGURG. Unlike SIGHUP and SIGUSR2, that signal does not kill a program which does
/// not listen for it yet.
#[derive(Clone, Debug)]
pub struct Restart {
    program: PathBuf,
    arguments: Vec<OsString>,
    pub(super) step: Option<RestartStep>,
    flush_log: fn(),
}

/// What a program is started for by the executor that it is to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestartStep {
    /// `check`: it prints the settings that must stay the same, and ends.
    Check,
    /// `resume`: it takes over.
    Resume,
}

impl Restart {
    /// The program gets these arguments, and then the word of a [`RestartStep`]. `step` is the one that this process has got.
    #[must_use]
    pub fn new(program: PathBuf, arguments: Vec<OsString>, step: Option<RestartStep>) -> Self {
        Self { program, arguments, step, flush_log: || () }
    }

    /// For a program that queues its log: the lines that still wait would be lost when the next program replaces it.
    #[must_use]
    pub fn flushing_log(self, flush_log: fn()) -> Self {
        Self { flush_log, ..self }
    }

    fn command(&self, step: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).arg(step);
        command
    }
}

/// What the first program has found out at its start. The next has no time for that, or would find something else.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Findings {
    pub(super) bound: SocketAddr,
    pub(super) labels: Vec<(String, String)>,
    pub(super) open_files: Option<u64>,
    pub(super) cgroup: Option<PathBuf>,
    pub(super) enforcement: Enforcement,
}

/// All that a program gets from the last.
pub(super) struct Inheritance {
    pub(super) findings: Findings,
    pub(super) agent: Vec<u8>,
    pub(super) guards: Vec<Loan>,
}

impl Inheritance {
    pub(super) fn receive() -> io::Result<Self> {
        let mut descriptors = receive()?.into_iter();
        let mut next = || descriptors.next().ok_or_else(|| io::Error::other("its stdin has no handover"));

        let (findings, descriptions): (_, Vec<Value>) = serde_json::from_slice(&read(next()?)?)?;
        let agent = read(next()?)?;
        let guards = descriptions
            .into_iter()
            .map(|description| Ok(Loan { description, pipes: [next()?, next()?, next()?] }));
        Ok(Self { findings, agent, guards: guards.collect::<io::Result<_>>()? })
    }
}

pub(super) struct Restarter {
    how: Restart,
    terms: Value,
    findings: Findings,
    signal: tokio::sync::Mutex<Signal>,
    /// SIGUSR1: the executor ends, and something else starts it again.
    exit: tokio::sync::Mutex<Signal>,
}

impl Restarter {
    pub(super) fn new(how: Restart, terms: Value, findings: Findings) -> io::Result<Self> {
        let exit = signal(SignalKind::user_defined1())?;
        let signal = signal(SignalKind::from_raw(rustix::process::Signal::URG.as_raw()))?;
        Ok(Self { how, terms, findings, signal: signal.into(), exit: exit.into() })
    }

    pub(super) async fn exit_asked(&self) {
        self.exit.lock().await.recv().await;
    }

    /// Waits for a signal after which the program, as it is installed then, can take over.
    pub(super) async fn asked(&self) {
        loop {
            self.signal.lock().await.recv().await;

            let Err(why) = self.check().await else { return };
            tracing::error!(why, "the executor does not restart, and goes on as it is");
        }
    }

    async fn check(&self) -> Result<(), String> {
        let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", self.how.program.display());
        let mut command = tokio::process::Command::from(self.how.command("check"));
        let output =
            tokio::time::timeout(CHECK, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;

        let output = output.map_err(|late| failed(&late))?.map_err(|error| failed(&error))?;
        if !output.status.success() {
            return Err(failed(&format!(
                "{}: {}",
                output.status,
                String::from_utf8_lossy(&output.stderr).trim()
            )));
        }

        let next: Map<String, Value> =
            serde_json::from_slice(&output.stdout).map_err(|error| failed(&error))?;
        // The masters would keep placing tasks here whose options the older program ignores.
        if next.get(LEVEL).and_then(Value::as_u64) < self.terms[LEVEL].as_u64() {
            return Err(failed(
                &"it is an older version: for that, drain the executor, stop it and start it",
            ));
        }

        let terms = self.terms.as_object().into_iter().flatten();
        match terms.filter(|(name, _)| *name != LEVEL).find(|(name, value)| next.get(*name) != Some(value)) {
            Some((name, _)) => {
                Err(format!("{name} has changed: for that, drain the executor, stop it and start it"))
            }
            None => Ok(()),
        }
    }

    /// Returns only if the program cannot be executed.
    pub(super) fn restart(&self, agent: &[u8], guards: &[Loan]) -> io::Error {
        let socket = match self.pack(agent, guards) {
            Ok(socket) => socket,
            Err(error) => return error,
        };

        tracing::info!(program = %self.how.program.display(), tasks = guards.len(), "restarts");
        (self.how.flush_log)();
        let error = self.how.command("resume").stdin(OwnedFd::from(socket)).exec();

        // By now the socket is this process's stdin, and SIGPIPE would end it.
        drop(receive());
        drop(signal(SignalKind::pipe()));
        error
    }

    fn pack(&self, agent: &[u8], guards: &[Loan]) -> io::Result<UnixStream> {
        let descriptions = Vec::from_iter(guards.iter().map(|guard| &guard.description));
        let files = [in_memory(&serde_json::to_vec(&(&self.findings, descriptions))?)?, in_memory(agent)?];
        let all = Vec::from_iter(
            files.iter().chain(guards.iter().flat_map(|guard| &guard.pipes)).map(|it| it.as_fd()),
        );

        let (own, other) = UnixStream::pair()?;
        all.chunks(descriptors::PER_MESSAGE).try_for_each(|some| descriptors::send(&own, some))?;
        Ok(other)
    }
}

/// A file that is on no disk: what is handed over has secrets.
fn in_memory(bytes: &[u8]) -> io::Result<OwnedFd> {
    let file = File::from(memfd_create("handover", MemfdFlags::CLOEXEC)?);
    file.write_all_at(bytes, 0)?;
    Ok(file.into())
}

fn read(file: OwnedFd) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::copy(&mut File::from(file), &mut bytes)?;
    Ok(bytes)
}

/// Takes all descriptors that wait in stdin.
fn receive() -> io::Result<Vec<OwnedFd>> {
    let mut all = Vec::new();

    loop {
        let some = descriptors::receive(io::stdin())?;
        if some.is_empty() {
            return Ok(all);
        }
        all.extend(some);
    }
}
