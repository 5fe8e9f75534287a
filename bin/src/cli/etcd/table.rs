//! What becomes of each of etcd's settings here. `docs/reference/etcd-flags.md` is made from these lists.

#[cfg(test)]
mod tests;

/// What becomes of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Honoured,
    /// It tunes what Quorate does not have, or decides by itself.
    Meaningless(&'static str),
    /// It would mean something, but has no effect. The text says what happens instead.
    Missing(&'static str),
    /// It would be unsafe to ignore. The text says what to do.
    Refused(&'static str),
}

/// The settings that have an effect, each with its default and its meaning.
#[rustfmt::skip]
pub(super) const HONOURED: [(&str, &str, &str); 53] = [
    ("name", "default", "Name of this member"),
    ("data-dir", "", "Directory for the log and snapshots [default: NAME.etcd]"),
    ("wal-dir", "", "Write-ahead log directory of the existing etcd member whose data this member takes over [default: DATA-DIR/member/wal]"),
    ("config-file", "", "Read all settings from this YAML file instead of flags and ETCD_ variables"),
    ("listen-client-urls", "http://localhost:2379", "URLs to listen on for clients"),
    ("listen-client-http-urls", "", "Additional URLs to listen on for clients"),
    ("listen-metrics-urls", "", "URLs that serve only health probes and metrics"),
    ("listen-peer-urls", "http://localhost:2380", "URLs to listen on for other members"),
    ("advertise-client-urls", "http://localhost:2379", "URLs that clients use to connect to this member"),
    ("initial-advertise-peer-urls", "http://localhost:2380", "URL that other members use to connect to this member. If you give several URLs, only the first in alphabetical order is used"),
    ("initial-cluster", "", "Comma-separated NAME=URL pairs for all initial members [default: only this member]"),
    ("initial-cluster-state", "new", "Set to `existing` to join a cluster after `etcdctl member add`"),
    ("initial-cluster-token", "etcd-cluster", "Token that distinguishes clusters with the same members"),
    ("force-new-cluster", "false", "Create a single-member cluster from this member's entire log"),
    ("heartbeat-interval", "", "Heartbeat interval in milliseconds [default: 50]"),
    ("election-timeout", "", "Election timeout in milliseconds [default: 10 times --heartbeat-interval if that flag is set, otherwise 250; raised to at least 64 per MiB of --max-request-bytes if that limit exceeds 4 MiB]"),
    ("quota-backend-bytes", "0", "Storage quota for keys and their history. 0 means 2 GiB, and a negative value disables the quota"),
    ("max-txn-ops", "128", "Maximum number of operations in a transaction"),
    ("max-request-bytes", "1572864", "Maximum size of a request in bytes, up to 32 MiB"),
    ("grpc-keepalive-interval", "3s", "Idle time after which the server pings a client. 0 disables pings"),
    ("grpc-keepalive-timeout", "20s", "How long the server waits for the response to a ping"),
    ("max-concurrent-streams", "131072", "Maximum number of concurrent streams on a connection"),
    ("auto-compaction-mode", "periodic", "Automatic compaction mode: `periodic` or `revision`"),
    ("auto-compaction-retention", "0", "History to retain. In periodic mode, give a duration or a number of hours. In revision mode, give a number of revisions. 0 disables automatic compaction"),
    ("watch-progress-notify-interval", "10m", "Interval between progress notifications on idle watches"),
    ("cert-file", "", "Server certificate for https client URLs"),
    ("key-file", "", "Private key for --cert-file"),
    ("trusted-ca-file", "", "Require client certificates that are signed by a CA in this file"),
    ("client-cert-auth", "false", "Authenticate each client as the user in its certificate's common name"),
    ("client-crl-file", "", "Revocation list for client certificates"),
    ("client-cert-allowed-hostname", "", "Require client certificates to be valid for one of these host names"),
    ("client-cert-allowed-cn", "", "Require client certificates to have one of these common names"),
    ("auto-tls", "false", "Generate a self-signed certificate if --cert-file is not set"),
    ("peer-cert-file", "", "Certificate for https peer URLs"),
    ("peer-key-file", "", "Private key for --peer-cert-file"),
    ("peer-client-cert-file", "", "Separate certificate for outgoing connections to peers"),
    ("peer-client-key-file", "", "Private key for --peer-client-cert-file"),
    ("peer-trusted-ca-file", "", "Require peer certificates that are signed by a CA in this file"),
    ("peer-client-cert-auth", "false", "Require peers to present a certificate that is signed by a CA in --peer-trusted-ca-file"),
    ("peer-crl-file", "", "Revocation list for peer certificates"),
    ("peer-cert-allowed-cn", "", "Require peer certificates to have one of these common names"),
    ("peer-cert-allowed-hostname", "", "Require peer certificates to be valid for one of these host names"),
    ("peer-skip-client-san-verification", "false", "Accept a peer that connects from an address that is not in its certificate"),
    ("peer-auto-tls", "false", "Generate a self-signed certificate if --peer-cert-file is not set, and do not verify peer certificates"),
    ("self-signed-cert-validity", "1", "Validity of generated certificates in years"),
    ("tls-min-version", "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3"),
    ("tls-max-version", "TLS1.3", "Maximum TLS version: TLS1.2 or TLS1.3"),
    ("cipher-suites", "", "Comma-separated TLS 1.2 cipher suites [default: all ECDHE suites with GCM or ChaCha20]"),
    ("auth-token", "simple", "Type of authentication token: `simple` or `jwt,sign-method=RS256,priv-key=FILE`"),
    ("auth-token-ttl", "300", "Lifetime of an authentication token in seconds"),
    ("bcrypt-cost", "10", "Cost factor for hashing new passwords with bcrypt"),
    ("log-level", "", "Minimum log level: debug, info, warn or error [default: info]"),
    ("log-format", "", "Log format: json or console [default: console]"),
];

/// Settings that stop the start: the ends of their names, separated by spaces.
const REFUSED: [(&str, &str); 1] = [(
    "discovery discovery-srv discovery-token discovery-endpoints",
    "list the members in --initial-cluster; like etcd, a member that already has data ignores the discovery flags",
)];

/// Settings whose effect is missing: the beginnings of their names, separated by spaces.
#[rustfmt::skip]
const MISSING: [(&str, &str); 10] = [
    ("cors host-whitelist", "the JSON gateway rejects all cross-origin browser requests"),
    ("enable-grpc-gateway", "the JSON gateway is always enabled"),
    ("enable-v2", "the v2 API is not supported"),
    ("enable-distributed-tracing distributed-tracing", "a build with the `otel` feature exports traces, and is configured with OpenTelemetry's environment variables"),
    ("grpc-keepalive-min-time", "client pings are not rate-limited"),
    ("log-output log-rotation enable-log-rotation", "logs are always written to stderr"),
    ("max-learners strict-reconfig-check", "membership limits are fixed, and every new member starts as a learner"),
    ("memory-mlock", "memory is not locked"),
    ("socket-reuse-", "a port cannot be shared with another process"),
    ("unsafe-no-fsync", "every write is synced to disk"),
];

/// Settings without a meaning here: the beginnings of their names, separated by spaces.
#[rustfmt::skip]
const MEANINGLESS: [(&str, &str); 11] = [
    ("backend- bootstrap-defrag stop-grpc-service-on-defrag txn-mode-", "Quorate does not use bbolt"),
    ("client-cert-file client-key-file", "the JSON gateway runs in-process, and needs no client certificate"),
    ("compaction-", "compaction is always incremental"),
    ("compact- corrupt-check initial-corrupt-check", "members always compare their states to detect corruption"),
    ("debug log-package logger warning-", "these flags configure etcd's logger"),
    ("discovery- proxy-", "discovery and proxy mode are not supported"),
    ("downgrade-check feature-gates next-cluster-version v2-deprecation", "these flags control etcd's versioning; use `quorate level` instead"),
    ("enable-lease-checkpoint", "the remaining time of a lease always survives a leader change"),
    ("enable- metrics", "there is no Go runtime to profile, and all metrics are always enabled"),
    ("initial-election-tick pre-vote raft-", "Quorate has its own election logic and peer transport"),
    ("max-snapshots max-wals snapshot-", "snapshots are triggered by the size of the log"),
];

/// What becomes of a setting, by its name without `experimental-`. `None`: etcd has no such setting.
pub(super) fn treatment(name: &str) -> Option<Treatment> {
    let find = |rows: &[(&str, &'static str)], fits: fn(&str, &str) -> bool| {
        rows.iter().find(|(parts, _)| parts.split(' ').any(|part| fits(name, part))).map(|(_, text)| *text)
    };

    if HONOURED.iter().any(|(honoured, ..)| *honoured == name) {
        return Some(Treatment::Honoured);
    }
    if name == "proxy" {
        return Some(Treatment::Refused("there is no proxy mode; connect clients directly to any member"));
    }
    (find(&REFUSED, |name, end| name.ends_with(end)).map(Treatment::Refused))
        .or_else(|| find(&MISSING, |name, begin| name.starts_with(begin)).map(Treatment::Missing))
        .or_else(|| find(&MEANINGLESS, |name, begin| name.starts_with(begin)).map(Treatment::Meaningless))
}

/// Whether an honoured flag needs no value.
pub(super) fn is_switch(name: &str) -> bool {
    HONOURED.iter().any(|(honoured, default, _)| *honoured == name && *default == "false")
}
