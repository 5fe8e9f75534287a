//! The settings of a master.

use super::{
    check_loopback,
    identity::{self, node},
    keys::{Key, Role, key},
    known::Known,
    layer::Layer,
    logs::{self, Logs},
    metastore,
    tls::{self, TlsSettings},
    values::{
        Members, format_duration, parse_address, parse_bool, parse_drift, parse_duration, parse_members,
        parse_number, parse_period, parse_size,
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
    storage::{
        SpaceLimits,
        space::{QUOTA_BYTES_MIN, RESERVE_BYTES},
        values::VALUE_MEMORY_BYTES,
    },
    tls::ClientAuth,
};
use std::{
    fmt::Write as _,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// `quorate server`.
#[derive(Clone, Debug)]
pub(crate) struct ServerRole;

/// Whether a master supports the feature level after the shipped one. A build of the whole workspace gives the core that level, for
/// the simulator, but a master must use it only in tests of upgrades.
pub(crate) static USES_NEXT_FORMAT: AtomicBool = AtomicBool::new(cfg!(feature = "next-format"));

/// The default: snapshots depend on the size of the log alone.
const SNAPSHOT_ENTRIES: u64 = 0;

/// The prefixes of the settings that other modules read. [`ServerSettings::to_toml`] prints them as they were given.
const AS_GIVEN: [&str; 4] = ["tls.", "auth.", "kubernetes.", "metastore"];

impl Role for ServerRole {
    const COMMAND: &'static str = "quorate server";
    #[rustfmt::skip]
    const KEYS: &'static [Key] = &[
        key("node", "node", "QUORATE_NODE", "ID", "Node ID of this master, which must be one of the members"),
        key("members", "members", "QUORATE_MEMBERS", "LIST", "Initial members of a new cluster. After the first start, the member list is read from the data directory instead. The format is 1=host:peerport/host:clientport,2=..."),
        key("join", "join", "QUORATE_JOIN", "ADDRESSES", "Join an existing cluster through these client addresses, instead of bootstrapping a cluster from `members`. Run `quorate member add` first"),
        key("cluster_token", "cluster-token", "QUORATE_CLUSTER_TOKEN", "TEXT", "Token that distinguishes clusters with the same members. It is not a secret [default: empty]"),
        key("data_dir", "data-dir", "QUORATE_DATA_DIR", "DIRECTORY", "Directory for the log and snapshots, which must be on a local disk"),
        metastore::KEYS[0], metastore::KEYS[1], metastore::KEYS[2], metastore::KEYS[3], metastore::KEYS[4], metastore::KEYS[5],
        key("listen.peer", "listen-peer", "QUORATE_LISTEN_PEER", "ADDRESS", "Address to listen on for other masters [default: this member's peer address]"),
        key("listen.client", "listen-client", "QUORATE_LISTEN_CLIENT", "ADDRESS", "Address to listen on for clients and executors [default: this member's client address]"),
        key("listen.probes", "listen-probes", "QUORATE_LISTEN_PROBES", "ADDRESS", "Additional address that serves only health probes and metrics, without TLS or authentication [default: none]"),
        key("insecure", "insecure", "QUORATE_INSECURE", "", "Allow listening on non-loopback addresses without TLS"),
        tls::KEYS[0], tls::KEYS[1], tls::KEYS[2], tls::KEYS[3], tls::KEYS[4],
        key("tls.require_certificates", "tls-require-certificates", "QUORATE_TLS_REQUIRE_CERTIFICATES", "", "Reject clients without a certificate during the TLS handshake. By default, these clients can use health probes and authenticate with a password"),
        key("auth.token", "auth-token", "QUORATE_AUTH_TOKEN", "TEXT", "Type of authentication token: `simple`, or `jwt,sign-method=RS256,priv-key=FILE` to sign tokens with your own key. Use the same value on all masters [default: simple]"),
        key("auth.token_ttl", "auth-token-ttl", "QUORATE_AUTH_TOKEN_TTL", "DURATION", "Lifetime of an authentication token. A simple token expires this long after its last use. A JWT expires this long after it is issued [default: 5m]"),
        key("kubernetes.pod", "kubernetes-pod", "QUORATE_KUBERNETES_POD", "NAME", "Name of this master's pod in a StatefulSet. Use it instead of `node` and `members`. The cluster's membership then follows the StatefulSet's replica count"),
        key("kubernetes.addresses", "kubernetes-addresses", "QUORATE_KUBERNETES_ADDRESSES", "TEXT", "Template for each pod's peer and client addresses, in which {} stands for the pod's ordinal. In the default, SET is the name of the StatefulSet [default: SET-{}.SET:7702/SET-{}.SET:7701]"),
        key("kubernetes.founders", "kubernetes-founders", "QUORATE_KUBERNETES_FOUNDERS", "NUMBER", "Number of pods that bootstrap the cluster. Do not change it when you scale the StatefulSet [default: 3]"),
        key("kubernetes.account", "kubernetes-account", "QUORATE_KUBERNETES_ACCOUNT", "DIRECTORY", "Directory that contains the credentials of the pod's service account [default: /var/run/secrets/kubernetes.io/serviceaccount]"),
        key("timing.heartbeat", "timing-heartbeat", "QUORATE_TIMING_HEARTBEAT", "DURATION", "Interval between the leader's heartbeats [default: 50ms]"),
        key("timing.election_min", "timing-election-min", "QUORATE_TIMING_ELECTION_MIN", "DURATION", "Minimum time without contact from the leader before a follower starts an election [default: 250ms]"),
        key("timing.election_max", "timing-election-max", "QUORATE_TIMING_ELECTION_MAX", "DURATION", "Maximum time without contact from the leader before a follower starts an election [default: 450ms]"),
        key("timing.disk_stall", "timing-disk-stall", "QUORATE_TIMING_DISK_STALL", "DURATION", "A leader steps down if its disk stalls for this long and the other voters are much faster. The value cannot exceed `timing.election_max` minus `timing.heartbeat` [default: 400ms, lowered to that limit or raised to `timing.heartbeat` if necessary]"),
        key("timing.request_timeout", "timing-request-timeout", "QUORATE_TIMING_REQUEST_TIMEOUT", "DURATION", "How long a request waits for a leader and a quorum. The maximum is 60s [default: 5s]"),
        key("timing.read_lease_drift_ppm", "timing-read-lease-drift-ppm", "QUORATE_TIMING_READ_LEASE_DRIFT_PPM", "NUMBER", "Maximum clock drift between masters, in parts per million. A value above 0 enables lease-based reads. All masters must use the same value and the same election timeouts. Lease-based reads are unsafe on machines that can be suspended. With 0, every read is confirmed by a quorum [default: 0]"),
        key("executor.ttl", "executor-ttl", "QUORATE_EXECUTOR_TTL", "DURATION", "Time to live of an executor's lease, which the executor renews with each heartbeat. An executor that cannot reach the leader stops its tasks within this time [default: 5s]"),
        key("executor.grace", "executor-grace", "QUORATE_EXECUTOR_GRACE", "DURATION", "How long the masters wait after an executor's lease expires before they restart its tasks elsewhere [default: 2s]"),
        key("executor.check", "executor-check", "QUORATE_EXECUTOR_CHECK", "DURATION", "The masters assume that each executor checks at least this often whether its lease has expired [default: 200ms]"),
        key("executor.kill", "executor-kill", "QUORATE_EXECUTOR_KILL", "DURATION", "The masters assume that an executor can kill a task within this time [default: 500ms]"),
        key("executor.drift_ppm", "executor-drift-ppm", "QUORATE_EXECUTOR_DRIFT_PPM", "NUMBER", "Maximum clock drift between a master and an executor, in parts per million [default: 1000]"),
        key("value_memory", "value-memory", "QUORATE_VALUE_MEMORY", "SIZE", "Memory for recently written values and for caching values from disk. Keys use additional memory. The minimum is 1MiB [default: 64MiB]"),
        key("snapshot_entries", "snapshot-entries", "QUORATE_SNAPSHOT_ENTRIES", "NUMBER", "Number of log entries between snapshots. With 0, a snapshot is taken when the log has grown by a quarter of `value_memory` or by the size of the last snapshot, whichever is larger [default: 0]"),
        key("held_log", "held-log", "QUORATE_HELD_LOG", "SIZE", "Maximum size of the log that a leader retains for lagging followers. Until its log reaches this size, the leader also postpones any new snapshot that would delete one that it is still sending. With 0, the leader does neither, unless `snapshot_entries` is so small that a follower needs a second snapshot to catch up [default: 256MiB]"),
        key("snapshot_rate", "snapshot-rate", "QUORATE_SNAPSHOT_RATE", "SIZE", "Maximum bytes per second that a leader uses to send snapshots, in total for all followers. 0 means unlimited [default: 64MiB]"),
        key("disk.quota", "disk-quota", "QUORATE_DISK_QUOTA", "SIZE", "The master is considered out of space when its data directory reaches this size. The minimum is 256MiB, and 0 disables the quota [default: 0]"),
        key("disk.reserve", "disk-reserve", "QUORATE_DISK_RESERVE", "SIZE", "The master is considered out of space when its file system has less free space than this. 0 disables the check [default: 256MiB]"),
        key("scrub.rate", "scrub-rate", "QUORATE_SCRUB_RATE", "SIZE", "Bytes per second at which a master rereads the files that it has finished writing, to detect corruption. This background check is called scrubbing, and 0 disables it [default: 4MiB]"),
        key("scrub.pause", "scrub-pause", "QUORATE_SCRUB_PAUSE", "DURATION", "Pause between passes of the background check that rereads the master's files to detect corruption [default: 1h]"),
        key("threads", "threads", "QUORATE_THREADS", "NUMBER", "Number of threads for connections and the main loop, excluding disk threads. Additional threads use more CPU per request, but increase throughput under heavy load [default: half the number of CPUs, up to 4]"),
        key("record_tape", "record-tape", "QUORATE_RECORD_TAPE", "FILE", "Record all of this master's inputs in this file, for replay in the simulator. The file contains all data that clients write. While recording is enabled, the master keeps all newly written values in memory [default: off]"),
        key("record_tape_limit", "record-tape-limit", "QUORATE_RECORD_TAPE_LIMIT", "SIZE", "Recording stops when the `record_tape` file reaches this size [default: 1GiB]"),
        logs::FORMAT,
        logs::LEVEL,
    ];
}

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

    /// The settings as a configuration file with the same effect.
    pub(crate) fn to_toml(&self) -> String {
        let mut out = String::new();
        let quote = |text: &str| toml::Value::String(text.to_owned()).to_string();
        let span = |duration| quote(&format_duration(duration));
        let lease = self.lease;
        let Timing {
            heartbeat,
            election_min,
            election_max,
            disk_stall,
            request_timeout,
            read_lease_drift_ppm,
        } = self.timing;
        let (format, level) = self.logs.names();

        let mut line = |text: String| {
            // Writing to a string cannot fail.
            let _written = writeln!(out, "{text}");
        };

        let is_pod = self.others.iter().any(|(name, _)| *name == "kubernetes.pod");
        if !is_pod {
            line(format!("node = {}", self.node));
        }
        self.others.iter().for_each(|(name, text)| line(format!("{name} = {}", quote(text))));
        line(format!("cluster_token = {}", quote(&self.token)));
        line(format!("data_dir = {}", quote(&self.data_dir.to_string_lossy())));
        line(format!("insecure = {}", self.insecure));
        line(format!("value_memory = {}", self.value_memory));
        line(format!("snapshot_entries = {}", self.snapshot_entries));
        line(format!("held_log = {}\nsnapshot_rate = {}", self.held_log, self.snapshot_rate));
        line(format!("threads = {}", self.threads));
        let tape = self.tape.as_deref().map(std::path::Path::to_string_lossy).unwrap_or_default();
        line(format!("record_tape = {}\nrecord_tape_limit = {}", quote(&tape), self.tape_limit));
        line(format!("join = {}", quote(&self.join)));

        // A master that joins or runs in a pod finds out its members by itself.
        if self.join.is_empty() && !is_pod {
            line("\n[members]".to_owned());
        }
        for (id, address) in self.members.iter().filter(|_| self.join.is_empty() && !is_pod) {
            line(format!(
                "{id} = {{ peer = {}, client = {} }}",
                quote(&address.peer),
                quote(&address.client)
            ));
        }

        line(format!(
            "\n[listen]\npeer = {}\nclient = {}",
            quote(&self.listen_peer),
            quote(&self.listen_client)
        ));
        self.listen_probes.iter().for_each(|address| line(format!("probes = {}", quote(address))));

        line(format!("\n[timing]\nheartbeat = {}\nelection_min = {}", span(heartbeat), span(election_min)));
        line(format!("election_max = {}\ndisk_stall = {}", span(election_max), span(disk_stall)));
        line(format!("request_timeout = {}", span(request_timeout)));
        line(format!("read_lease_drift_ppm = {}", read_lease_drift_ppm.unwrap_or(0)));

        line(format!(
            "\n[executor]\nttl = {}\ngrace = {}\ncheck = {}",
            span(lease.ttl),
            span(lease.grace),
            span(lease.check)
        ));
        line(format!("kill = {}\ndrift_ppm = {}", span(lease.kill), lease.drift_ppm));

        let SpaceLimits { quota, reserve } = self.space;
        line(format!("\n[disk]\nquota = {}\nreserve = {reserve}", quota.unwrap_or(0)));
        line(format!("\n[scrub]\nrate = {}\npause = {}", self.scrub.rate, span(self.scrub.pause)));
        line(format!("\n[log]\nformat = {}\nlevel = {}", quote(format), quote(level)));
        out
    }
}

fn timing(layer: &Layer) -> Result<Timing, Failure> {
    let default = Timing::default();
    let heartbeat = layer.read("timing.heartbeat", default.heartbeat, parse_duration)?;
    let election_max = layer.read("timing.election_max", default.election_max, parse_duration)?;
    let disk_stall = default.disk_stall.max(heartbeat).min(disk_stall_max(heartbeat, election_max));

    Ok(Timing {
        heartbeat,
        election_min: layer.read("timing.election_min", default.election_min, parse_duration)?,
        election_max,
        disk_stall: layer.read("timing.disk_stall", disk_stall, parse_duration)?,
        request_timeout: layer.read("timing.request_timeout", default.request_timeout, parse_duration)?,
        read_lease_drift_ppm: Some(layer.read("timing.read_lease_drift_ppm", 0, parse_drift)?)
            .filter(|drift| *drift > 0),
    })
}

fn lease(layer: &Layer) -> Result<LeaseTimes, Failure> {
    let default = LeaseTimes::default();
    Ok(LeaseTimes {
        ttl: layer.read("executor.ttl", default.ttl, parse_duration)?,
        grace: layer.read("executor.grace", default.grace, parse_duration)?,
        check: layer.read("executor.check", default.check, parse_duration)?,
        kill: layer.read("executor.kill", default.kill, parse_duration)?,
        drift_ppm: layer.read("executor.drift_ppm", default.drift_ppm, parse_drift)?,
    })
}

/// Half of the processors, which leaves the others to the disk and the system. The node's loop does about a third of the work of
/// all these threads, so more than four would only wait for it.
fn default_threads() -> u16 {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    (processors / 2).clamp(1, 4) as u16
}

/// The most threads of a master.
const THREADS_MAX: u64 = 256;

fn threads(text: &str) -> Result<u16, String> {
    let number = parse_number(text, 1, THREADS_MAX)?;
    u16::try_from(number).map_err(|error| error.to_string())
}

fn size_or_0(text: &str) -> Result<u64, String> {
    if text.trim() == "0" { Ok(0) } else { parse_size(text) }
}

/// With a lower rate a follower would never catch up.
const SNAPSHOT_RATE_MIN: u64 = 64 * 1024;

fn snapshot_rate(text: &str) -> Result<u64, String> {
    match size_or_0(text)? {
        rate if rate == 0 || rate >= SNAPSHOT_RATE_MIN => Ok(rate),
        _ => Err(format!(
            "`{text}` is too slow for a follower to catch up: it must be at least 64KiB, or 0 for no limit"
        )),
    }
}

fn value_memory(text: &str) -> Result<u64, String> {
    const LEAST: u64 = 1024 * 1024;

    let bytes = size_or_0(text)?;
    if bytes < LEAST {
        return Err(format!("`{text}` is too small: it must be at least 1MiB"));
    }
    Ok(bytes)
}

fn space(layer: &Layer) -> Result<SpaceLimits, Failure> {
    let least = QUOTA_BYTES_MIN;
    let quota = |text: &str| {
        size_or_0(text).and_then(|bytes| {
            let fits = bytes == 0 || bytes >= least;
            if fits { Ok(bytes) } else { Err(format!("`{text}` is too small: log files are preallocated, so it must be at least {least}, or 0 for no quota")) }
        })
    };

    let quota = layer.read("disk.quota", 0, quota)?;
    Ok(SpaceLimits {
        quota: (quota > 0).then_some(quota),
        reserve: layer.read("disk.reserve", RESERVE_BYTES, size_or_0)?,
    })
}

/// The limit of `timing.disk_stall`. A leader checks its writes with each heartbeat, and if its disk hangs it must step down
/// within one election timeout, as quickly as a crashed leader is replaced.
const fn disk_stall_max(heartbeat: Duration, election_max: Duration) -> Duration {
    election_max.saturating_sub(heartbeat)
}

fn check_disk_stall(timing: &Timing) -> Result<(), ConfigError> {
    let field = "timing.disk_stall";
    let value = timing.disk_stall;
    let most = disk_stall_max(timing.heartbeat, timing.election_max);
    let why = "a leader checks its disk once per heartbeat, and must step down within timing.election_max if the disk hangs";
    if value > most { Err(ConfigError::TooLong { field, value, most, why }) } else { Ok(()) }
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
mod tests {
    use super::*;
    use crate::config::{file, layer::Origin};
    use std::path::Path;

    const LEAST: &str = "node = 1\ndata_dir = \"/tmp/x\"\n";
    const MEMBERS: &str = "[members]\n1 = { peer = \"127.0.0.1:2\", client = \"127.0.0.1:1\" }\n";

    fn layer(text: &str) -> Layer {
        file::parse(text, Path::new("q.toml"), ServerRole::KEYS, ServerRole::COMMAND).unwrap()
    }

    fn refused(text: &str) -> Failure {
        ServerSettings::resolve(&layer(text), None).unwrap_err()
    }

    #[test]
    fn a_minimal_file_gives_the_defaults() {
        let settings = ServerSettings::resolve(&layer(&format!("{LEAST}{MEMBERS}")), None).unwrap();
        assert_eq!(settings.timing, Timing::default());
        assert_eq!(settings.lease, LeaseTimes::default());
        assert_eq!(settings.listen_peer, "127.0.0.1:2");
        assert_eq!(settings.listen_client, "127.0.0.1:1");
    }

    #[test]
    fn a_small_disk_quota_shortens_the_log() {
        const MIB: u64 = 1 << 20;
        let log = |text: &str| {
            let layer = layer(&format!("{LEAST}held_log = \"200MiB\"\n{text}{MEMBERS}"));
            let bytes = ServerSettings::resolve(&layer, None).unwrap().core().log_bytes;
            (bytes.snapshot / MIB, bytes.trailing / MIB, bytes.held / MIB)
        };
        assert_eq!(log(""), (128, 64, 200));
        assert_eq!(log("disk.quota = \"256MiB\"\n"), (32, 16, 64));
        assert_eq!(log("disk.quota = \"100GiB\"\n"), (128, 64, 200));
    }

    #[test]
    fn a_snapshot_rate_too_low_to_catch_up_is_refused() {
        let failure = refused(&format!("{LEAST}snapshot_rate = \"64\"\n{MEMBERS}"));
        assert!(failure.message.contains("snapshot_rate") && failure.message.contains("64KiB"), "{failure}");
        for right in ["0", "64KiB"] {
            let layer = layer(&format!("{LEAST}snapshot_rate = \"{right}\"\n{MEMBERS}"));
            assert!(ServerSettings::resolve(&layer, None).is_ok(), "{right}");
        }
    }

    #[test]
    fn the_printed_configuration_gives_the_same_settings() {
        let text = format!(
            "{LEAST}cluster_token = \"a \\\"b\\\"\"\ntiming.heartbeat = \"61ms\"\nrecord_tape = \"/tmp/t\"\nrecord_tape_limit = \"3MiB\"\nthreads = 3\n{MEMBERS}"
        );
        let settings = ServerSettings::resolve(&layer(&text), None).unwrap();
        assert_eq!(ServerSettings::resolve(&layer(&settings.to_toml()), None).unwrap(), settings);
        assert_eq!(settings.timing.heartbeat, Duration::from_millis(61));
        assert_eq!(settings.threads, 3);
        assert_eq!((settings.tape, settings.tape_limit), (Some(PathBuf::from("/tmp/t")), 3 << 20));
    }

    #[test]
    fn every_key_is_in_the_printed_configuration() {
        let given = layer(&format!("listen.probes = '127.0.0.1:9'\nauth.token_ttl = '1m'\n{LEAST}{MEMBERS}"));
        let printed = layer(&ServerSettings::resolve(&given, None).unwrap().to_toml());
        let is_due =
            |name: &str| given.get(name).is_some() || !AS_GIVEN.iter().any(|table| name.starts_with(table));
        for key in ServerRole::KEYS.iter().filter(|key| is_due(key.name)) {
            assert!(printed.get(key.name).is_some(), "{} is not printed", key.name);
        }
    }

    #[test]
    fn missing_settings_are_named() {
        assert!(refused("").message.starts_with("members is missing"));
        assert!(refused(MEMBERS).message.starts_with("node is missing"));
        assert!(refused(&format!("node = 1\n{MEMBERS}")).message.starts_with("data_dir is missing"));
        let failure = refused(&format!("node = 7\ndata_dir = \"/tmp/x\"\n{MEMBERS}"));
        assert_eq!(failure.message, "q.toml, line 1: node is 7, but the members are 1");
    }

    #[test]
    fn a_grace_too_small_for_the_lease_is_refused_with_its_line() {
        let failure = refused(&format!("{LEAST}executor.grace = \"600ms\"\n{MEMBERS}"));
        assert!(failure.message.starts_with("q.toml, line 3: executor.grace"), "{failure}");
        assert!(failure.message.contains("600ms"), "{failure}");
    }

    #[test]
    fn a_leader_whose_disk_hangs_steps_down_within_an_election_timeout() {
        let read = |text: &str| ServerSettings::resolve(&layer(&format!("{LEAST}{text}{MEMBERS}")), None);
        let failure = read("timing.disk_stall = \"401ms\"\n").unwrap_err();
        assert!(failure.message.starts_with("q.toml, line 3: timing.disk_stall is 401ms"), "{failure}");
        assert!(failure.message.contains("at most 400ms"), "{failure}");
        let stall = |text| read(text).unwrap().timing.disk_stall.as_millis();
        assert_eq!(stall("timing.election_max = \"2s\"\ntiming.disk_stall = \"1950ms\"\n"), 1_950);
        assert_eq!(stall("timing.election_max = \"2s\"\n"), 400);
        assert_eq!(stall("timing.heartbeat = \"60ms\"\n"), 390);
    }

    #[test]
    fn a_listen_address_for_others_needs_insecure() {
        let text = format!("{LEAST}listen.client = \"0.0.0.0:7701\"\n{MEMBERS}");
        let failure = refused(&text);
        assert!(failure.message.starts_with("q.toml, line 3: listen.client is 0.0.0.0:7701"), "{failure}");
        let mut over = Layer::default();
        over.set("insecure", "true".to_owned(), Origin::Flag("insecure"));
        assert!(ServerSettings::resolve(&layer(&text).under(over), None).unwrap().insecure);
    }
}
