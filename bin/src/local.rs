//! A cluster of child processes on loopback, for `dev`, `demo` and `bench`.

mod ports;

pub(crate) use ports::Ports;

use crate::{
    cluster::Client,
    config::{
        identity::random_id,
        values::{Members, format_members, parse_members},
    },
    failure::Failure,
    process,
};
use futures::future::try_join_all;
use ports::Held;
use quorate_core::types::NodeId;
use quorate_net::{agent::remove_tree, tls::TlsFiles};
use quorate_proto::v1 as pb;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, DirBuilder, OpenOptions},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::{
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep, timeout},
};

/// The masters' addresses, stored so that the cluster can be restarted from the same directory.
const MEMBERS_FILE: &str = "members";
const READY_WITHIN: Duration = Duration::from_secs(30);
const STOP_WITHIN: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);
/// A master counts as caught up if it lacks at most this many entries.
const MAX_LAG: u64 = 50;
/// How many lines of a child's log an error message quotes.
const LOG_LINES: usize = 5;
/// Only the owner has access to directories and files.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// A directory that is removed when this is dropped, unless it is to be kept.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    keep: bool,
}

impl Directory {
    /// Uses the given directory, and keeps it; or creates a new temporary one.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub(crate) fn new(given: Option<PathBuf>, prefix: &str, keep: bool) -> Result<Self, Failure> {
        let keep = keep || given.is_some();
        let (path, is_given) = match given {
            Some(path) => (path, true),
            None => (std::env::temp_dir().join(format!("{prefix}-{:016x}", random_id()?)), false),
        };

        let failed =
            |error| Failure::refused(format!("directory {} cannot be made: {error}", path.display()));
        let parent = path.parent().unwrap_or_else(|| Path::new(""));
        fs::create_dir_all(parent).map_err(failed)?;
        match DirBuilder::new().mode(DIRECTORY_MODE).create(&path) {
            // Only a given directory may already exist: a temporary one will be removed.
            Err(error) if error.kind() == ErrorKind::AlreadyExists && is_given && path.is_dir() => {}
            made => made.map_err(failed)?,
        }

        let path = fs::canonicalize(&path).map_err(failed)?;
        Ok(Self { path, keep })
    }

    /// Where the directory is.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the directory is kept.
    pub(crate) const fn is_kept(&self) -> bool {
        self.keep
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !self.keep {
            for left in remove_tree(&self.path) {
                // Only a note, because temporary files are cleaned up by the system.
                let _gone = writeln!(io::stderr(), "not removed: {left}");
            }
        }
    }
}

/// One child process, running or not.
#[derive(Debug)]
pub(crate) struct Process {
    /// Such as `master-1` or `agent-2`. Its directory and its log have the same name.
    pub(crate) name: String,
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
}

impl Process {
    fn new(directory: &Path, name: String, mut arguments: Vec<String>) -> Self {
        let data = directory.join(&name).to_string_lossy().into_owned();
        arguments.extend(["--data-dir".to_owned(), data, "--exit-with-parent".to_owned()]);
        Self { log: directory.join(format!("{name}.log")), name, arguments, child: None }
    }

    /// Starts the process. It watches its stdin, a pipe, and ends when this process is killed.
    ///
    /// # Errors
    /// The process cannot be started.
    pub(crate) fn start(&mut self) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure::refused(format!("{} cannot be started: {error}", self.name));
        let mut options = OpenOptions::new();
        let log = options.create(true).append(true).mode(FILE_MODE).open(&self.log).map_err(failed)?;

        // `/proc/self/exe` is the running program, even if its file was replaced by another version.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0(process::NAME)
            .args(&self.arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true);

        // The child gets its own process group: Ctrl-C signals a whole group, and this process must end the children in order.
        command.process_group(0);

        // The user's own settings must not reach the children.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("QUORATE_") {
                command.env_remove(name);
            }
        }

        self.child = Some(command.spawn().map_err(failed)?);
        Ok(())
    }

    /// Describes how the process ended, if it ended by itself. Each end is reported once.
    pub(crate) fn ended(&mut self) -> Option<String> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.child = None;
        Some(format!("{} ended by itself ({status}){}", self.name, self.last_lines()))
    }

    /// Kills the process with SIGKILL and waits for its end.
    pub(crate) async fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Fails only if the process has already ended.
            let _ended = child.kill().await;
        }
    }

    /// Stops the process gracefully, and starts it again. Kills it if it has not ended within `patience`.
    ///
    /// # Errors
    /// The process cannot be started.
    pub(crate) async fn restart(&mut self, patience: Duration) -> Result<(), Failure> {
        self.terminate();
        self.wait(Instant::now() + patience).await;
        self.start()
    }

    fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends the process a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        let id = self.child.as_ref().and_then(Child::id).and_then(|id| i32::try_from(id).ok());
        if let Some(id) = id.and_then(Pid::from_raw) {
            // Fails only if the process has already ended.
            let _ended = kill_process(id, signal);
        }
    }

    /// Waits for the process to end, and kills it at the deadline.
    async fn wait(&mut self, deadline: Instant) {
        if let Some(child) = self.child.as_mut() {
            let left = deadline.saturating_duration_since(Instant::now());
            if timeout(left, child.wait()).await.is_err() {
                self.kill().await;
            }
            self.child = None;
        }
    }

    fn last_lines(&self) -> String {
        let bytes = match fs::read(&self.log) {
            Ok(bytes) => bytes,
            Err(error) => return format!("\n  its log {} cannot be read: {error}", self.log.display()),
        };

        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().rev().take(LOG_LINES).collect();
        lines.iter().rev().map(|line| format!("\n  {line}")).collect()
    }
}

/// The processes of a cluster.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    /// The masters, in the order of their ids.
    pub(crate) masters: Vec<Process>,
    /// The executors, in the order of their numbers.
    pub(crate) agents: Vec<Process>,
    /// Client addresses of the masters, in the same order.
    pub(crate) endpoints: Vec<String>,
    /// Reserves the masters' ports while the masters are down.
    _ports: Held,
}

impl LocalCluster {
    /// Starts this many masters and executors in a directory. Reuses the ports of the last start there, or chooses
    /// `ports`.
    ///
    /// # Errors
    /// No port is free, or a process cannot be started.
    pub(crate) fn start(
        directory: &Path,
        ports: Ports,
        masters: u64,
        agents: u64,
        slots: u32,
        agent_flags: &[&str],
    ) -> Result<Self, Failure> {
        let mut cluster = Self::start_masters(directory, ports, masters, &[])?;

        let (endpoints, slots) = (cluster.endpoints.join(","), slots.to_string());
        for number in 1..=agents {
            let name = format!("agent-{number}");
            let zone = if number % 2 == 1 { "zone=a" } else { "zone=b" };
            let arguments =
                ["agent", "--endpoints", &endpoints, "--name", &name, "--slots", &slots, "--labels", zone];
            cluster.add(directory, &name, &[&arguments, agent_flags].concat())?;
        }
        Ok(cluster)
    }

    /// Starts only masters, which use these files for mutual TLS on all ports.
    ///
    /// # Errors
    /// No port is free, or a process cannot be started.
    pub(crate) fn start_with_tls(directory: &Path, masters: u64, files: &TlsFiles) -> Result<Self, Failure> {
        let flags = [("ca", &files.ca), ("cert", &files.cert), ("key", &files.key)]
            .into_iter()
            .filter_map(|(name, path)| Some(format!("--tls-{name}={}", path.as_ref()?.display())));
        Self::start_masters(directory, Ports::Any, masters, &Vec::from_iter(flags))
    }

    fn start_masters(
        directory: &Path,
        ports: Ports,
        masters: u64,
        flags: &[String],
    ) -> Result<Self, Failure> {
        // If SIGCHLD is ignored, as some shells leave it, the end of a process would not be noticed.
        let _children = signal(SignalKind::child())?;

        let (members, held) = members(directory, ports, masters)?;
        let endpoints: Vec<String> = members.values().map(|address| address.client.clone()).collect();
        let list = format_members(&members);

        let master = |id: &NodeId| {
            let arguments = ["server", "--node", &id.to_string(), "--members", &list].map(str::to_owned);
            Process::new(directory, format!("master-{id}"), [&arguments, flags].concat())
        };

        let masters = members.keys().map(master).collect();
        let mut cluster = Self { masters, agents: Vec::new(), endpoints, _ports: held };
        cluster.processes().try_for_each(Process::start)?;
        Ok(cluster)
    }

    /// Starts one more process with a data directory. It counts among the executors.
    ///
    /// # Errors
    /// The process cannot be started.
    pub(crate) fn add(&mut self, directory: &Path, name: &str, arguments: &[&str]) -> Result<(), Failure> {
        let mut process =
            Process::new(directory, name.to_owned(), arguments.iter().map(|&it| it.to_owned()).collect());
        process.start().map(|()| self.agents.push(process))
    }

    /// All processes, masters first.
    pub(crate) fn processes(&mut self) -> impl Iterator<Item = &mut Process> {
        self.masters.iter_mut().chain(&mut self.agents)
    }

    /// Checks whether a process has ended by itself.
    ///
    /// # Errors
    /// How the first such process ended, with the end of its log.
    pub(crate) fn check(&mut self) -> Result<(), Failure> {
        match self.processes().find_map(Process::ended) {
            Some(end) => Err(Failure::refused(end)),
            None => Ok(()),
        }
    }

    /// Waits until a master leads and all executors are registered.
    ///
    /// # Errors
    /// A process has ended, or it takes too long.
    pub(crate) async fn ready(&mut self, cluster: &Client) -> Result<(), Failure> {
        let deadline = Instant::now() + READY_WITHIN;
        let mut missing = "no master answered".to_owned();
        while Instant::now() < deadline {
            self.check()?;
            match cluster.call(pb::ListExecutorsRequest::default()).await {
                Ok(reply) if reply.executors.len() >= self.agents.len() => return Ok(()),
                Ok(reply) => {
                    missing =
                        format!("{} of {} executors registered", reply.executors.len(), self.agents.len());
                }
                Err(error) => missing = error.to_string(),
            }
            sleep(POLL).await;
        }

        let log = self.masters.first().map(Process::last_lines).unwrap_or_default();
        Err(Failure::refused(format!("the cluster was not ready within {READY_WITHIN:?}: {missing}{log}")))
    }

    /// Waits until a new cluster has reached the feature level of its programs, which takes a report from every master.
    ///
    /// # Errors
    /// A process has ended, or it takes too long.
    pub(crate) async fn at_newest_level(&mut self, cluster: &Client) -> Result<(), Failure> {
        let deadline = Instant::now() + READY_WITHIN;
        for endpoint in self.endpoints.clone() {
            while !cluster.status(&endpoint).await.is_ok_and(|it| it.feature_level == it.program_level) {
                self.check()?;
                if Instant::now() > deadline {
                    return Err(Failure::refused(format!(
                        "the feature level did not rise within {READY_WITHIN:?}"
                    )));
                }
                sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Waits until all masters respond, know the same leader and have almost all of its log. Returns the leader's
    /// position in [`masters`](Self::masters).
    ///
    /// # Errors
    /// It takes longer than `patience`.
    pub(crate) async fn settled_leader(
        &self,
        cluster: &Client,
        patience: Duration,
    ) -> Result<usize, Failure> {
        let deadline = Instant::now() + patience;
        while Instant::now() < deadline {
            let statuses = try_join_all(self.endpoints.iter().map(|endpoint| cluster.status(endpoint))).await;
            if let Ok(statuses) = statuses
                && let Some(position) = statuses.iter().position(|status| status.role() == pb::Role::Leader)
                && let leader = &statuses[position]
                && statuses
                    .iter()
                    .all(|it| it.leader == leader.node && it.applied_index + MAX_LAG >= leader.commit_index)
            {
                return Ok(position);
            }
            sleep(POLL).await;
        }
        Err(Failure::refused(format!("not all masters came back within {patience:?}")))
    }

    /// Stops all processes, executors before masters. Kills those that take too long.
    pub(crate) async fn stop(&mut self) {
        for group in [&mut self.agents, &mut self.masters] {
            group.iter().for_each(Process::terminate);
            let deadline = Instant::now() + STOP_WITHIN;
            for process in group {
                process.wait(deadline).await;
            }
        }
    }
}

/// The masters' addresses from the directory, or new ones with free ports, which are stored there and reserved.
fn members(directory: &Path, ports: Ports, masters: u64) -> Result<(Members, Held), Failure> {
    let path = directory.join(MEMBERS_FILE);
    let broken = |why: String| Failure::refused(format!("{} cannot be used: {why}", path.display()));
    match fs::read_to_string(&path) {
        Ok(text) => {
            let members = parse_members(text.trim())
                .map_err(|why| broken(why).with_next("name another directory, a new or empty one"))?;
            return ports.take_again(&members).map(|held| (members, held));
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(broken(error.to_string())),
    }

    let (members, held) = ports.choose(masters)?;

    let mut options = OpenOptions::new();
    let file = options.write(true).create_new(true).mode(FILE_MODE).open(&path);
    let mut file = file.map_err(|error| broken(error.to_string()))?;
    writeln!(file, "{}", format_members(&members)).map_err(|error| broken(error.to_string()))?;
    Ok((members, held))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_ports() {
        let directory = Directory::new(None, "quorate-test", false).unwrap();
        let file = directory.path().join(MEMBERS_FILE);
        // A foreign file with the same name, which must not be overwritten.
        fs::write(&file, [0xff, 0xfe]).unwrap();
        assert!(members(directory.path(), Ports::Any, 3).is_err());
        assert_eq!(fs::read(&file).unwrap(), [0xff, 0xfe]);
        fs::remove_file(&file).unwrap();
        let (first, _held) = members(directory.path(), Ports::Any, 3).unwrap();
        assert_eq!(first.len(), 3);
        assert_eq!(members(directory.path(), Ports::Any, 3).unwrap().0, first);
    }

    #[test]
    fn a_temporary_directory_goes_away_and_a_given_one_stays() {
        let outer = Directory::new(None, "quorate-test", false).unwrap();
        let path = outer.path().to_owned();
        let given = Directory::new(Some(path.join("given")), "unused", false).unwrap();
        drop(given);
        assert!(path.join("given").is_dir());
        drop(outer);
        assert!(!path.exists());
    }

    #[test]
    fn a_log_that_cannot_be_read_is_not_taken_for_an_empty_one() {
        let directory = Directory::new(None, "quorate-test", false).unwrap();
        let process = Process::new(directory.path(), "master-1".to_owned(), Vec::new());

        assert!(process.last_lines().contains("master-1.log cannot be read"));
    }
}
