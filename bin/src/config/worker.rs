//! The settings of a migration worker.

use super::{
    agent::host_name,
    file,
    keys::{Key, Role, key},
    layer::{Layer, Origin},
    logs, paths,
    values::{parse_period, parse_size},
};
use crate::failure::Failure;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

const LEASE: Duration = Duration::from_secs(5);
const RELAY_BYTES: u64 = 1 << 30;

/// `quorate worker run`.
#[derive(Clone, Debug)]
pub(crate) struct WorkerRole;

impl Role for WorkerRole {
    const COMMAND: &'static str = "quorate worker run";
    /// Most keys have no variable: a worker may share its environment with a master or an executor, whose variables it has
    /// always ignored.
    #[rustfmt::skip]
    const KEYS: &'static [Key] = &[
        key("endpoints", "endpoints", "QUORATE_ENDPOINTS", "LIST", ""),
        key("name", "name", "WORKER_NAME", "NAME", "A unique name for the worker; always use the same name with the same data directory [default: the host name]"),
        key("shared_dir", "shared-dir", "WORKER_SHARED_DIR", "DIRECTORY", "The directory that all workers share; the paths of the files that migrations read, and of the directories that they write to, are relative to it"),
        key("data_dir", "data-dir", "", "DIRECTORY", "The local directory in which the worker keeps copies of a source's existing data (dumps) and recent changes (the relay log)"),
        key("lease", "lease", "", "DURATION", "The lease duration; the worker stops all work if it cannot reach the masters for this long [default: 5s]"),
        key("relay_lease", "relay-lease", "", "DURATION", "Lease duration while this worker runs a relay, a local copy of a source's changes (see `quorate relay start`) [default: the value of --lease]"),
        key("relay_size", "relay-size", "", "SIZE", "The maximum size of the worker's local copy of a source's recent changes (the relay log); the oldest data is deleted first [default: 1GiB]"),
        key("tls.ca", "tls-ca", "", "FILE", "File of trusted CA certificates, unless --cacert is given"),
        key("tls.cert", "tls-cert", "", "FILE", "Client certificate of this worker, unless --cert is given"),
        key("tls.key", "tls-key", "", "FILE", "Private key for `tls.cert`, unless --key is given"),
        key("tls.directory", "tls-directory", "", "DIRECTORY", "Credentials from `quorate join`, which this worker renews automatically. Use it instead of `tls.ca`, `tls.cert` and `tls.key`"),
        logs::FORMAT,
        logs::LEVEL,
    ];
}

/// Merges the file, the environment and the flags.
pub(crate) fn gather(file: Option<&Path>, flags: Layer) -> Result<Layer, Failure> {
    let file = file.map(|path| file::read(path, WorkerRole::KEYS, WorkerRole::COMMAND));
    let mut layer = file.transpose()?.unwrap_or_default();

    for key in WorkerRole::KEYS.iter().filter(|key| !key.variable.is_empty()) {
        if let Some(text) = std::env::var_os(key.variable) {
            let not_text =
                |_| Failure::usage(format!("environment variable {}: its value is not UTF-8", key.variable));
            layer.set(
                key.name,
                text.into_string().map_err(not_text)?,
                Origin::Variable(key.variable.to_owned()),
            );
        }
    }

    let mut layer = layer.under(flags);
    paths::check(&mut layer, WorkerRole::KEYS)?;
    Ok(layer)
}

/// What a worker runs with, apart from its connection and its log.
#[derive(Clone, Debug)]
pub(crate) struct WorkerSettings {
    pub(crate) name: String,
    pub(crate) shared_dir: PathBuf,
    pub(crate) data_dir: PathBuf,
    pub(crate) lease: Duration,
    pub(crate) relay_lease: Option<Duration>,
    pub(crate) relay_size: u64,
}

impl WorkerSettings {
    /// # Errors
    /// Wrong use: the first setting that is missing or wrong.
    pub(crate) fn resolve(layer: &Layer) -> Result<Self, Failure> {
        let directory = |name: &str| {
            let missing = || {
                Failure::usage(format!("{name} is missing: a worker needs this directory")).with_next(
                    format!("pass --{}, or set {name} in the file of --config", name.replace('_', "-")),
                )
            };
            layer
                .get(name)
                .filter(|it| !it.text.is_empty())
                .map(|it| PathBuf::from(&it.text))
                .ok_or_else(missing)
        };

        Ok(Self {
            name: layer.read("name", host_name(), |text| Ok(text.to_owned()))?,
            shared_dir: directory("shared_dir")?,
            data_dir: directory("data_dir")?,
            lease: layer.read("lease", LEASE, parse_period)?,
            relay_lease: layer.read("relay_lease", None, |text| parse_period(text).map(Some))?,
            relay_size: layer.read("relay_size", RELAY_BYTES, parse_size)?,
        })
    }
}
