//! Starts the process of a node, and waits until the cluster sees it working.

use super::layout::{Layout, failed};
use crate::{failure::Failure, output};
use quorate_net::{ClientOptions, storage::private_file};
use std::{
    fs::{self, TryLockError},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(100);
const SILENT_WAIT: Duration = Duration::from_secs(10);
/// The caller's choice of a cluster must not override the new settings.
const CLIENT_VARIABLES: [&str; 6] = [
    "QUORATE_ENDPOINTS",
    "QUORATE_CREDENTIALS",
    "QUORATE_CACERT",
    "QUORATE_CERT",
    "QUORATE_KEY",
    "QUORATE_USER",
];

fn systemctl(verb: &str, unit: &str) -> Result<(), Failure> {
    let why = match Command::new("systemctl").args([verb, unit]).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::refused(format!(
        "the settings are written, but `systemctl {verb} {unit}` has failed: {why}"
    ))
    .with_next("fix that and run this command again, or start the process with another service manager"))
}

impl Layout {
    fn log_file(&self) -> PathBuf {
        self.settings.with_extension("log")
    }

    /// Tells the operator how to find the process.
    pub(super) fn describe_process(&self) -> String {
        match self.account {
            Some(_) => format!("the systemd service {}", self.service.unit()),
            None => format!(
                "a background process, whose ID is in {}",
                self.settings.with_extension("pid").display()
            ),
        }
    }

    fn where_to_look(&self) -> String {
        match self.account {
            Some(_) => format!("`journalctl -u {}`", self.service.unit()),
            None => self.log_file().display().to_string(),
        }
    }

    /// Starts the node unless it is running, and returns its member id once it works. `has_new_settings`: a service that is
    /// running has the package's defaults.
    pub(super) async fn start(
        &self,
        has_new_settings: bool,
        endpoints: &[String],
        options: ClientOptions,
        wait: Duration,
    ) -> Result<u64, Failure> {
        let mut child = match self.account {
            Some(_) => {
                systemctl("enable", &self.service.unit())?;
                systemctl(if has_new_settings { "restart" } else { "start" }, &self.service.unit())?;
                None
            }
            None => self.spawn()?,
        };

        let (deadline, mut explain_at) = (Instant::now() + wait, Some(Instant::now() + SILENT_WAIT));
        let options = ClientOptions { deadline: options.deadline.min(Duration::from_secs(2)), ..options };
        let next = format!("read {}, and then run this command again", self.where_to_look());
        loop {
            let why = match self.credentials.progress(endpoints, options).await {
                Ok(Some(progress)) if progress.is_working => return Ok(progress.member),
                Ok(Some(progress)) if progress.member != 0 => {
                    "it has not caught up with the leader".to_owned()
                }
                Ok(Some(_)) => "it has not registered".to_owned(),
                Ok(None) => return Err(Failure::refused("this node was removed from the cluster")),
                Err(error) => error.to_string(),
            };

            if let Some(status) = child.as_mut().and_then(|it| it.try_wait().ok().flatten()) {
                return Err(Failure::refused(format!("the process has ended with {status}")).with_next(next));
            }
            if explain_at.take_if(|at| Instant::now() >= *at).is_some() {
                output::note(&format!("the process is started; waiting until it works: {why}"));
            }
            if Instant::now() >= deadline {
                return Err(Failure::refused(format!("the node is set up, but is not working yet: {why}"))
                    .with_next(next));
            }
            sleep(POLL).await;
        }
    }

    /// The process inherits a lock on its log, which shows later calls that it is running.
    fn spawn(&self) -> Result<Option<Child>, Failure> {
        let path = self.log_file();
        let log = private_file().create(true).append(true).open(&path).map_err(failed(&path))?;
        match log.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            locked => locked.map_err(|error| failed(&path)(error.into()))?,
        }

        let mut command = Command::new(std::env::current_exe()?);
        command.args(self.service.command).arg("--config").arg(&self.settings);
        CLIENT_VARIABLES.iter().for_each(|name| _ = command.env_remove(name));
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).process_group(0).spawn()?;

        let path = self.settings.with_extension("pid");
        fs::write(&path, format!("{}\n", child.id())).map_err(failed(&path))?;
        Ok(Some(child))
    }
}
