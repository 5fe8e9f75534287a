//! The command line of podman or docker. It has the executor's environment, and never a variable of a job.

use super::super::{guard::may_kill_others, object_store};
use crate::{
    executor::agent::launch::arguments::{ContainerEngine, Enforcement},
    shared::limits::ENGINE_CALL,
};
use rustix::process::{PidfdFlags, getpid, pidfd_open};
use serde_json::Value;
use std::{
    env,
    ffi::OsString,
    fmt,
    io::{self, Write as _},
    path::Path,
    process::Stdio,
    str::FromStr,
    time::Duration,
};
use tokio::{process::Command, time::timeout};

/// These separate or quote the parts of a mount, in the arguments of an engine.
const NOT_IN_MOUNTS: [char; 4] = [',', ':', '"', '\n'];

/// An image without files, which the executor makes to try its engine.
const EMPTY_IMAGE: &str = "localhost/quorate-empty:1";
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];
const ABSENT_COMMAND: &str = "/absent-on-purpose";

impl Enforcement {
    /// The resources that are not enforced, if there are any.
    pub(super) const fn missing(self) -> Option<&'static str> {
        match (self.cpu, self.memory) {
            (true, true) => None,
            (true, false) => Some("memory"),
            (false, true) => Some("cpu"),
            (false, false) => Some("cpu, memory"),
        }
    }
}

/// Why a call of an engine has failed.
#[derive(Debug)]
pub(super) struct EngineError {
    pub(super) message: String,
    /// False if the engine could not be run, or has not ended in time.
    pub(super) has_answered: bool,
}

impl ContainerEngine {
    /// The label of an executor that lists the resources which its engine does not enforce; absent if it enforces all.
    pub const UNENFORCED: &str = quorate_core::offer::CONTAINERS_UNENFORCED;

    /// The name of the program.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Podman => "podman",
            Self::Docker => "docker",
        }
    }

    /// Checks that the engine works, that it can mount from this data directory, and that this process can kill its containers.
    ///
    /// # Errors
    /// What is missing or wrong.
    pub async fn check(self, data: &Path) -> Result<(), String> {
        let data = std::path::absolute(data).map_err(|error| error.to_string())?;
        self.probe(&data).await.map(drop)
    }

    /// Like [`check`](Self::check), and returns what the engine enforces.
    pub(super) async fn probe(self, data: &Path) -> Result<Enforcement, String> {
        if data.to_str().is_none_or(|path| path.contains(NOT_IN_MOUNTS)) {
            return Err(format!(
                "{self} cannot mount from {}: choose a data_dir in UTF-8 without any of {NOT_IN_MOUNTS:?}",
                data.display()
            ));
        }
        pidfd_open(getpid(), PidfdFlags::empty())
            .map_err(|error| format!("pidfd_open: {error}: killing containers needs Linux 5.3"))?;

        let enforcement = match self {
            Self::Podman => self.probe_podman().await?,
            Self::Docker => self.probe_docker().await?,
        };
        self.try_start().await?;
        Ok(enforcement)
    }

    /// Starts a container whose command does not exist. The engine misses that only after it has set up storage, network and control
    /// groups, so any other error means that it can start no container.
    pub(super) async fn try_start(self) -> Result<(), String> {
        if self.call(&["image", "inspect", EMPTY_IMAGE], ENGINE_CALL).await.is_err() {
            let archive =
                io::pipe().and_then(|(reader, mut writer)| writer.write_all(&EMPTY_ARCHIVE).map(|()| reader));
            let archive = archive.map_err(|error| format!("a pipe to {self}: {error}"))?;
            let imported = self.call_with(archive.into(), &["import", "-", EMPTY_IMAGE], ENGINE_CALL).await;
            imported.map_err(|error| error.message)?;
        }

        let trial = ["run", "--rm", "--pull=never", "--init=false", EMPTY_IMAGE, ABSENT_COMMAND];
        match self.call(&trial, ENGINE_CALL).await {
            Err(error) if !error.message.contains(ABSENT_COMMAND) => Err(error.message),
            _ => Ok(()),
        }
    }

    /// Makes the files that containers have written in `directory` deletable, and returns whether that has changed anything.
    /// Without root, Podman gives them to user ids that only its own user namespace can change.
    pub(in crate::executor::agent) async fn reclaim(self, directory: &Path) -> bool {
        let Some(directory) = directory.to_str().filter(|_| self == Self::Podman) else { return false };
        let arguments =
            ["unshare", "find", directory, "-xdev", "-type", "d", "-exec", "chown", "-h", "0:0", "{}", "+"];
        self.call(&arguments, ENGINE_CALL).await.is_ok()
    }

    async fn probe_podman(self) -> Result<Enforcement, String> {
        let host = &self.info().await?["host"];
        if host["serviceIsRemote"] == true {
            return Err(
                "podman uses a service, whose containers a guard cannot kill: use a local podman".to_owned()
            );
        }

        let has =
            |name| host["cgroupControllers"].as_array().is_some_and(|all| all.iter().any(|it| it == name));
        // Without root, only systemd can give podman a control group.
        let has_groups = host["security"]["rootless"] != true || host["cgroupManager"] == "systemd";
        Ok(Enforcement { cpu: has_groups && has("cpu"), memory: has_groups && has("memory") })
    }

    async fn probe_docker(self) -> Result<Enforcement, String> {
        if !may_kill_others() {
            return Err("to kill docker's containers, the executor must be root or have CAP_KILL".to_owned());
        }

        let asked =
            self.call(&["context", "inspect", "--format={{.Endpoints.docker.Host}}"], ENGINE_CALL).await;
        let address = asked.map_err(|error| error.message)?;
        if !address.starts_with("unix://") {
            return Err(format!(
                "docker's daemon is at `{address}`: it must be on this machine, at a unix:// socket"
            ));
        }

        let info = self.info().await?;
        Ok(Enforcement { cpu: info["CpuCfsQuota"] == true, memory: info["MemoryLimit"] == true })
    }

    /// What the engine says of itself. It fails if the engine does not work.
    pub(super) async fn info(self) -> Result<Value, String> {
        let info = self.json(&["info", "--format={{json .}}"], ENGINE_CALL).await?;

        // With a format, docker succeeds even without its daemon.
        match info["ServerErrors"][0].as_str() {
            Some(why) => Err(format!("{self} info: {why}")),
            None => Ok(info),
        }
    }

    pub(super) async fn json(self, arguments: &[&str], limit: Duration) -> Result<Value, String> {
        let text = self.call(arguments, limit).await.map_err(|error| error.message)?;
        serde_json::from_str(&text).map_err(|error| format!("the answer of {self} is no JSON: {error}"))
    }

    /// Runs the engine, and returns what it has printed. Dropping the future kills it.
    pub(super) async fn call(self, arguments: &[&str], limit: Duration) -> Result<String, EngineError> {
        self.call_with(Stdio::null(), arguments, limit).await
    }

    async fn call_with(
        self,
        input: Stdio,
        arguments: &[&str],
        limit: Duration,
    ) -> Result<String, EngineError> {
        let verb = arguments.first().unwrap_or(&"");
        let failed =
            |has_answered, why| EngineError { message: format!("{self} {verb}: {why}"), has_answered };

        let mut command = Command::new(self.name());
        command.args(arguments).env_clear().envs(environment()).current_dir("/");
        // A process group of its own, so that Ctrl-C reaches only the executor.
        command.process_group(0).stdin(input).kill_on_drop(true);

        let output = timeout(limit, command.output())
            .await
            .map_err(|_| failed(false, format!("no answer within {limit:?}")))?
            .map_err(|error| failed(false, format!("the program cannot be run: {error}")))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }

        let why = complaint(&output.stderr).unwrap_or_else(|| output.status.to_string());
        Err(failed(output.status.code().is_some(), why))
    }
}

/// The executor's variables, without its own settings and keys.
pub(super) fn environment() -> impl Iterator<Item = (OsString, OsString)> {
    let is_own = |name: &str| name.starts_with("QUORATE_") || object_store::KEYS.contains(&name);
    env::vars_os().filter(move |(name, _)| !name.to_str().is_some_and(is_own))
}

/// An engine's error as one line, without the warnings before it.
pub(super) fn complaint(printed: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(printed);
    let lines = Vec::from_iter(text.lines().map(str::trim).filter(|line| !line.is_empty()));
    let first = lines.iter().position(|line| line.starts_with("Error")).unwrap_or(0);

    let error = lines[first..].join(" ");
    let error = error.trim_start_matches("Error: ").trim_start_matches("Error response from daemon: ");
    (!error.is_empty()).then(|| error.to_owned())
}

impl fmt::Display for ContainerEngine {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl FromStr for ContainerEngine {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Podman, Self::Docker].into_iter().find(|it| text.eq_ignore_ascii_case(it.name()));
        found.ok_or_else(|| format!("`{text}` is wrong: it must be podman or docker"))
    }
}
