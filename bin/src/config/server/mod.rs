//! The settings of a master.

mod keys;
mod print;
mod tuning;

pub(crate) use keys::ServerRole;

use super::{
    check_loopback,
    identity::{self, node},
    keys::Role as _,
    known::Known,
    layer::Layer,
    logs::Logs,
    tls::{self, TlsSettings},
    values::{
        Members, parse_address, parse_bool, parse_duration, parse_members, parse_number, parse_period,
        parse_size,
    },
};
use crate::failure::Failure;
use quorate_core::{
    contract::{Config, ConfigError, FlowControl, LeaseTimes, LogBytes, Timing},
    level::{FEATURE_LEVEL, SHIPPED_LEVEL},
    limits,
    types::{ClusterId, NodeId, StorageId},
};
use quorate_net::{
    SCRUB_PAUSE, SCRUB_RATE, ScrubOptions,
    limits::{TAPE_BYTES, TOKEN_TTL},
    server::Security,
    storage::{SpaceLimits, values::VALUE_MEMORY_BYTES},
    tls::ClientAuth,
};
use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
};
use tuning::{
    check_disk_stall, default_threads, lease, size_or_0, snapshot_rate, space, threads, timing, value_memory,
};

/// Whether a master supports the feature level after the shipped one. A build of the whole workspace gives the core that level, for
/// the simulator, but a master must use it only in tests of upgrades.
pub(crate) static USES_NEXT_FORMAT: AtomicBool = AtomicBool::new(cfg!(feature = "next-format"));

/// The default: snapshots depend on the size of the log alone.
const SNAPSHOT_ENTRIES: u64 = 0;

/// The prefixes of the settings that other modules read. [`ServerSettings::to_toml`] prints them as they were given.
const AS_GIVEN: [&str; 5] = ["tls.", "auth.", "backup.", "kubernetes.", "metastore"];

/// The settings with which a master runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerSettings {
    pub(crate) node: NodeId,
    pub(crate) members: Members,
    /// The cluster that the master joins. `None`: the master is one of the founders.
    pub(crate) joins: Option<ClusterId>,
    /// What the data directory knows about the cluster. It takes precedence over the members in the settings.
    pub(crate) begun: Option<Known>,
    /// The addresses that the master asks about the cluster, as given; empty if it does not join one.
    pub(crate) join: String,
    pub(crate) token: String,
    /// Empty in external mode.
    pub(crate) data_dir: PathBuf,
    pub(crate) listen_peer: String,
    pub(crate) listen_client: String,
    pub(crate) listen_probes: Option<String>,
    /// The names and texts of the given settings that match [`AS_GIVEN`].
    pub(crate) others: Vec<(&'static str, String)>,
    pub(crate) insecure: bool,
    pub(crate) timing: Timing,
    pub(crate) lease: LeaseTimes,
    pub(crate) value_memory: u64,
    pub(crate) snapshot_entries: u64,
    pub(crate) held_log: u64,
    pub(crate) snapshot_rate: u64,
    pub(crate) space: SpaceLimits,
    pub(crate) scrub: ScrubOptions,
    pub(crate) threads: u16,
    pub(crate) tape: Option<PathBuf>,
    pub(crate) tape_limit: u64,
    pub(crate) logs: Logs,
}

/// The data directory.
///
/// # Errors
/// Wrong use: it is missing.
pub(crate) fn data_dir(layer: &Layer) -> Result<PathBuf, Failure> {
    match layer.get("data_dir") {
        Some(setting) if !setting.text.is_empty() => Ok(PathBuf::from(&setting.text)),
        _ if layer.get("metastore").is_some_and(|it| !it.text.is_empty()) => Ok(PathBuf::new()),
        Some(_) | None => Err(Failure::usage("data_dir is missing: a master needs a directory for its log")
            .with_next("pass --data-dir with a directory on a local disk")),
    }
}

/// Reads the certificates and keys that the settings name.
///
/// # Errors
/// Wrong use: one of them is missing, or cannot be used.
pub(crate) fn security(layer: &Layer) -> Result<Security, Failure> {
    let tls = TlsSettings::resolve(layer)?;
    let requires_certificates = layer.read("tls.require_certificates", false, parse_bool)?;
    let mut security = match (tls, requires_certificates) {
        (Some(tls), true) => tls.of_master(ClientAuth::Certificate)?,
        (Some(tls), false) => tls.of_master(ClientAuth::CertificateOrPassword)?,
        (None, true) => {
            return Err(Failure::usage(
                "tls.require_certificates is set, but TLS is not configured: set tls.ca, tls.cert and tls.key",
            ));
        }
        (None, false) => Security::default(),
    };

    let ttl = layer.read("auth.token_ttl", TOKEN_TTL, parse_period)?;
    security.tokens =
        layer.read("auth.token", quorate_net::tokens::Tokens::simple(ttl), |text| tls::tokens(text, ttl))?;
    Ok(security)
}

impl ServerSettings {
    /// Reads and checks all settings. `joins`: the cluster that the master joins, if any.
    ///
    /// # Errors
    /// Wrong use: the first setting that is missing, wrong or unsafe, and where it was given.
    pub(crate) fn resolve(layer: &Layer, joins: Option<ClusterId>) -> Result<Self, Failure> {
        let text = |text: &str| Ok(text.to_owned());
        let members = layer.read("members", Members::new(), parse_members)?;
        if members.is_empty() {
            return Err(Failure::usage(
                "members is missing: a master needs the list of all masters in its cluster",
            )
            .with_next(
                "pass --members 1=127.0.0.1:7702/127.0.0.1:7701, or add [members] to the configuration file",
            ));
        }

        let node = node(layer)?;
        let Some(own) = members.get(&node) else {
            let known: Vec<String> = members.keys().map(ToString::to_string).collect();
            let blame = layer.blame("node");
            return Err(Failure::usage(format!(
                "{blame}node is {node}, but the members are {}",
                known.join(", ")
            ))
            .with_next("add the node to the members, or correct its id"));
        };

        let data_dir = data_dir(layer)?;
        let address = |text: &str| parse_address(text, false);
        let settings = Self {
            node,
            token: layer.read("cluster_token", String::new(), text)?,
            data_dir,
            listen_peer: layer.read("listen.peer", own.peer.clone(), address)?,
            listen_client: layer.read("listen.client", own.client.clone(), address)?,
            listen_probes: layer.read("listen.probes", None, |text| address(text).map(Some))?,
            others: (ServerRole::KEYS
                .iter()
                .filter(|key| AS_GIVEN.iter().any(|table| key.name.starts_with(table))))
            .filter_map(|key| Some((key.name, layer.get(key.name)?.text.clone())))
            .collect(),
            insecure: layer.read("insecure", false, parse_bool)?,
            timing: timing(layer)?,
            lease: lease(layer)?,
            value_memory: layer.read("value_memory", VALUE_MEMORY_BYTES, value_memory)?,
            snapshot_entries: layer
                .read("snapshot_entries", SNAPSHOT_ENTRIES, |text| parse_number(text, 0, u64::MAX))?,
            held_log: layer.read("held_log", limits::HELD_BYTES, size_or_0)?,
            snapshot_rate: layer.read("snapshot_rate", limits::SNAPSHOT_RATE, snapshot_rate)?,
            space: space(layer)?,
            scrub: ScrubOptions {
                rate: layer.read("scrub.rate", SCRUB_RATE, size_or_0)?,
                pause: layer.read("scrub.pause", SCRUB_PAUSE, parse_duration)?,
            },
            threads: layer.read("threads", default_threads(), threads)?,
            tape: layer
                .read("record_tape", None, |text| Ok((!text.is_empty()).then(|| PathBuf::from(text))))?,
            tape_limit: layer.read("record_tape_limit", TAPE_BYTES, parse_size)?,
            logs: Logs::resolve(layer)?,
            members,
            joins,
            begun: None,
            join: layer.read("join", String::new(), text)?,
        };

        if settings.tape.is_some() && settings.value_memory != VALUE_MEMORY_BYTES {
            return Err(Failure::usage(
                "value_memory has no effect with record_tape, which keeps new values in memory",
            )
            .with_next("remove one of the two settings"));
        }
        check_loopback(layer, "listen.peer", &settings.listen_peer, settings.insecure)?;
        check_loopback(layer, "listen.client", &settings.listen_client, settings.insecure)?;
        settings.core().validate().map_err(|error| unsafe_setting(layer, &error))?;
        check_disk_stall(&settings.timing).map_err(|error| unsafe_setting(layer, &error))?;
        Ok(settings)
    }

    /// The cluster as this master knows it, or as it is going to begin it.
    pub(crate) fn known(&self) -> Known {
        let members = &self.members;
        let joined = self.joins.is_some();
        let cluster = || self.joins.unwrap_or_else(|| identity::cluster_id(members, &self.token));
        self.begun.clone().unwrap_or_else(|| Known { cluster: cluster(), members: members.clone(), joined })
    }

    /// The configuration of the core. The storage id is a placeholder: the data directory has its own.
    pub(crate) fn core(&self) -> Config {
        let Known { cluster, members, joined } = self.known();
        Config {
            cluster,
            node: self.node,
            storage: StorageId(1),
            members,
            joins: joined,
            timing: self.timing,
            executor_lease: self.lease,
            snapshot_entries: self.snapshot_entries,
            trailing_entries: match self.snapshot_entries {
                0 => limits::TRAILING_ENTRIES,
                entries => limits::TRAILING_ENTRIES.min(entries),
            },
            log_bytes: self.log_bytes(),
            flow: FlowControl::default(),
            snapshot_rate: self.snapshot_rate,
            level: if USES_NEXT_FORMAT.load(Ordering::Relaxed) { FEATURE_LEVEL } else { SHIPPED_LEVEL },
        }
    }

    /// Limits the log to a part of a small quota, so that the log alone does not fill the directory.
    fn log_bytes(&self) -> LogBytes {
        /// The log before a snapshot may take the quota divided by this.
        const SNAPSHOT_DIVISOR: u64 = 8;
        /// The log kept for followers may take the quota divided by this.
        const HELD_DIVISOR: u64 = 4;

        let limit = LogBytes { held: self.held_log, ..LogBytes::default() };
        match self.space.quota {
            None => limit,
            Some(quota) => LogBytes {
                snapshot: limit.snapshot.min(quota / SNAPSHOT_DIVISOR),
                trailing: limit.trailing.min(quota / SNAPSHOT_DIVISOR / 2),
                held: limit.held.min(quota / HELD_DIVISOR),
            },
        }
    }
}

/// The error for a refused setting, with the place where it was given.
fn unsafe_setting(layer: &Layer, error: &ConfigError) -> Failure {
    let blame = match error {
        ConfigError::Zero { field }
        | ConfigError::TooShort { field, .. }
        | ConfigError::TooLong { field, .. }
        | ConfigError::OutOfRange { field, .. } => layer.blame(field),
        ConfigError::NotAMember { .. } => layer.blame("node"),
        ConfigError::MemberCount { .. } => layer.blame("members"),
    };
    Failure::usage(format!("{blame}{error}"))
        .with_next("correct the setting; `quorate server --help` lists the defaults")
}

#[cfg(test)]
mod tests;
