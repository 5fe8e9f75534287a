//! Where the files of a node are, and which of them may be written.

use crate::{
    config::{
        agent::AgentRole,
        file,
        keys::Role as _,
        packaged::{self, Packaged, SETTINGS_DIRECTORY},
        server::ServerRole,
        worker::WorkerRole,
    },
    failure::Failure,
};
use quorate_maintenance::credentials::CredentialsDirectory;
use quorate_net::{agent::Account, storage::make_directory};
use quorate_proto::v2::NodeRole;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{PermissionsExt as _, lchown},
    path::{self, Path, PathBuf},
};

/// The files of a master, an executor or a worker.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) service: Packaged,
    pub(super) settings: PathBuf,
    pub(super) credentials: CredentialsDirectory,
    pub(super) data: PathBuf,
    /// For a master.
    pub(super) backups: PathBuf,
    /// For a worker.
    pub(super) shared: PathBuf,
    /// The user of the systemd service. `None`: the node runs as a background process of the caller.
    pub(super) account: Option<Account>,
}

pub(super) fn failed(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(format!("{}: {error}", path.display()))
}

/// The directory for an admin's credentials.
pub(super) fn admin_directory(dir: Option<&Path>) -> Result<CredentialsDirectory, Failure> {
    let [own, of_root] = packaged::admin_directories();
    let path = match dir {
        Some(dir) => Some(path::absolute(dir)?.join("admin")),
        None if rustix::process::geteuid().is_root() => of_root,
        None => own,
    };
    path.map(CredentialsDirectory::at)
        .ok_or_else(|| Failure::usage("HOME is not set").with_next("pass --dir"))
}

impl Layout {
    /// # Errors
    /// Wrong use: there is no `dir`, and the systemd service cannot be set up.
    pub(super) fn of(role: NodeRole, dir: Option<&Path>) -> Result<Self, Failure> {
        let service = match role {
            NodeRole::Master => packaged::MASTER,
            NodeRole::Executor => packaged::EXECUTOR,
            _ => packaged::WORKER,
        };

        let (settings, state, account) = match dir.map(path::absolute).transpose()? {
            Some(dir) => (service.settings_in(&dir), dir.join(service.name), None),
            None => (
                service.settings_in(Path::new(SETTINGS_DIRECTORY)),
                service.data_dir(),
                Some(account(service)?),
            ),
        };
        let Some(prefix) = state.to_str() else { return Err(Failure::usage("--dir is not UTF-8")) };

        Ok(Self {
            service,
            settings,
            credentials: CredentialsDirectory::at(format!("{prefix}-credentials")),
            backups: format!("{prefix}-backups").into(),
            shared: state.join("shared"),
            data: if role == NodeRole::Worker { state.join("data") } else { state },
            account,
        })
    }

    /// Whether an earlier run has written the settings. The operator may have edited them since.
    ///
    /// # Errors
    /// The file has other settings than the package's defaults.
    pub(super) fn is_configured(&self) -> Result<bool, Failure> {
        match fs::read(&self.settings) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Ok(bytes) if bytes == self.service.shipped_settings.as_bytes() => return Ok(false),
            read => drop(read.map_err(failed(&self.settings))?),
        }

        let keys = match self.service.name {
            "server" => ServerRole::KEYS,
            "agent" => AgentRole::KEYS,
            _ => WorkerRole::KEYS,
        };
        let layer = file::read(&self.settings, keys, &format!("quorate {}", self.service.command.join(" ")))?;
        if layer.get("tls.directory").is_some_and(|it| Path::new(&it.text) == self.credentials.path()) {
            return Ok(true);
        }
        Err(Failure::refused(format!("{} has settings that this command did not write", self.settings.display()))
            .with_next("move that file away, run this command again, and then copy the settings that you need to the new file"))
    }

    /// Fails if a master has left files in the data directory.
    pub(super) fn require_no_data(&self) -> Result<(), Failure> {
        let entries = fs::read_dir(&self.data).into_iter().flatten().flatten();
        if entries.map(|it| it.file_name()).all(|name| name == "lost+found") {
            return Ok(());
        }
        Err(Failure::refused(format!(
            "{} is not empty, and a new master needs an empty data directory",
            self.data.display()
        ))
        .with_next("stop the master that uses it, and move the directory away"))
    }

    /// Gives the node's directories to the user of its service, and then writes the settings.
    pub(super) fn finish(&self, settings: &str) -> Result<(), Failure> {
        self.hand_over(self.credentials.path())?;
        match self.service.name {
            "server" if self.data.exists() => self.hand_over(&self.data)?,
            "worker" if self.account.is_none() => {
                make_directory(&self.shared).map_err(failed(&self.shared))?;
            }
            _ => {}
        }

        let (directory, aside) = (
            self.settings.parent().unwrap_or(&self.settings),
            self.settings.with_added_extension("quorate-new"),
        );
        let write = || {
            fs::create_dir_all(directory)?;
            let mut file = File::create(&aside)?;
            file.set_permissions(fs::Permissions::from_mode(0o644))?;
            file.write_all(settings.as_bytes())?;
            file.sync_all()?;
            fs::rename(&aside, &self.settings)?;
            File::open(directory)?.sync_all()
        };
        write().map_err(failed(&self.settings))
    }

    /// The directories in question have no subdirectories. The directory itself comes last, so that its new owner cannot
    /// interfere.
    fn hand_over(&self, directory: &Path) -> Result<(), Failure> {
        let Some(Account { user, group, .. }) = self.account else { return Ok(()) };

        let give = |path: &Path| lchown(path, Some(user), Some(group));
        let all =
            fs::read_dir(directory).and_then(|mut entries| entries.try_for_each(|it| give(&it?.path())));
        all.and_then(|()| give(&directory.canonicalize()?)).map_err(failed(directory))
    }
}

fn account(service: Packaged) -> Result<Account, Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::usage("only root can set up a systemd service")
            .with_next("use sudo, or pass --dir to keep all files in a directory of your own"));
    }

    Account::find(service.user).map_err(|why| {
        Failure::usage(format!("the user of the service is missing: {why}"))
            .with_next("install Quorate as described in docs/getting-started/install.md, or pass --dir")
    })
}
