//! The names that the Debian package and the systemd units use for each kind of process.

use std::path::{Path, PathBuf};

/// One systemd service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packaged {
    /// The name of the settings file is `NAME.toml`, and that of the unit is `quorate-NAME`.
    pub(crate) name: &'static str,
    /// The arguments before `--config`.
    pub(crate) command: &'static [&'static str],
    /// The system user, after whom the directories in `/var/lib` are named.
    pub(crate) user: &'static str,
    /// The settings file as the package installs it.
    pub(crate) shipped_settings: &'static str,
}

pub(crate) const SETTINGS_DIRECTORY: &str = "/etc/quorate";
/// systemd creates the directories of the units here.
pub(crate) const STATE_DIRECTORY: &str = "/var/lib";

pub(crate) const MASTER: Packaged = Packaged {
    name: "server",
    command: &["server"],
    user: "quorate",
    shipped_settings: include_str!("../../../docs/deploy/server.toml"),
};
pub(crate) const EXECUTOR: Packaged = Packaged {
    name: "agent",
    command: &["agent"],
    user: "quorate-agent",
    shipped_settings: include_str!("../../../docs/deploy/agent.toml"),
};
pub(crate) const WORKER: Packaged = Packaged {
    name: "worker",
    command: &["worker", "run"],
    user: "quorate-worker",
    shipped_settings: include_str!("../../../docs/deploy/worker.toml"),
};

impl Packaged {
    pub(crate) fn unit(self) -> String {
        format!("quorate-{}", self.name)
    }

    pub(crate) fn settings_in(self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.toml", self.name))
    }

    pub(crate) fn data_dir(self) -> PathBuf {
        Path::new(STATE_DIRECTORY).join(self.user)
    }
}

/// Where `quorate init` and `quorate join` store an admin's credentials: first the user's own place, then root's.
pub(crate) fn admin_directories() -> [Option<PathBuf>; 2] {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let own = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    [own.map(|it| it.join("quorate/admin")), Some(Path::new(SETTINGS_DIRECTORY).join("admin"))]
}
