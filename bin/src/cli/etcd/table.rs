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
    ("name", "default", "this member's name"),
    ("data-dir", "", "where the log and the snapshots are kept [NAME.etcd]"),
    ("wal-dir", "", "where the log is of an etcd that is taken over [DATA-DIR/member/wal]"),
    ("config-file", "", "read all settings from this YAML file instead"),
    ("listen-client-urls", "http://localhost:2379", "where to listen for clients"),
    ("listen-client-http-urls", "", "more such addresses"),
    ("listen-metrics-urls", "", "where to serve only probes and metrics"),
    ("listen-peer-urls", "http://localhost:2380", "where to listen for other members"),
    ("advertise-client-urls", "http://localhost:2379", "where clients reach this member"),
    ("initial-advertise-peer-urls", "http://localhost:2380", "where other members reach it; of several URLs, at the first by name"),
    ("initial-cluster", "", "NAME=URL of all members, by commas [this one alone]"),
    ("initial-cluster-state", "new", "`existing` after `etcdctl member add`"),
    ("initial-cluster-token", "etcd-cluster", "tells clusters with the same members apart"),
    ("force-new-cluster", "false", "go on as the only member, with all that is in this one's log"),
    ("heartbeat-interval", "", "milliseconds [50]"),
    ("election-timeout", "", "milliseconds [250; or 10 heartbeats if those are set, or 64 for each MiB of requests above 4 MiB]"),
    ("quota-backend-bytes", "0", "keys and their history; 0 = 2 GiB, below 0 = no quota"),
    ("max-txn-ops", "128", "operations of one transaction"),
    ("max-request-bytes", "1572864", "the size of one request, up to 32 MiB"),
    ("grpc-keepalive-interval", "3s", "after how long a quiet client gets a ping; 0 = never"),
    ("grpc-keepalive-timeout", "20s", "how long its answer may take"),
    ("max-concurrent-streams", "131072", "open calls on one connection"),
    ("auto-compaction-mode", "periodic", "or `revision`"),
    ("auto-compaction-retention", "0", "a duration, hours, or revisions; 0 = until a client compacts"),
    ("watch-progress-notify-interval", "10m", "how often quiet watches hear the revision"),
    ("cert-file", "", "the certificate for client URLs with https"),
    ("key-file", "", "its key"),
    ("trusted-ca-file", "", "clients there need a certificate of these authorities"),
    ("client-cert-auth", "false", "the common name of a client's certificate logs it in as that user"),
    ("client-crl-file", "", "revoked certificates of clients"),
    ("client-cert-allowed-hostname", "", "their certificates must be for one of these hosts"),
    ("client-cert-allowed-cn", "", "or have one of these common names"),
    ("auto-tls", "false", "without --cert-file, make a self-signed certificate"),
    ("peer-cert-file", "", "the certificate for peer URLs with https"),
    ("peer-key-file", "", "its key"),
    ("peer-client-cert-file", "", "another one for connections to peers"),
    ("peer-client-key-file", "", "its key"),
    ("peer-trusted-ca-file", "", "peers need a certificate of these authorities"),
    ("peer-client-cert-auth", "false", "the same"),
    ("peer-crl-file", "", "revoked certificates of peers"),
    ("peer-cert-allowed-cn", "", "their certificates must have one of these common names"),
    ("peer-cert-allowed-hostname", "", "or be for one of these hosts"),
    ("peer-skip-client-san-verification", "false", "a peer may call from an address that its certificate does not name"),
    ("peer-auto-tls", "false", "without --peer-cert-file, make a self-signed certificate, and check none"),
    ("self-signed-cert-validity", "1", "years"),
    ("tls-min-version", "TLS1.2", "or TLS1.3"),
    ("tls-max-version", "TLS1.3", "or TLS1.2"),
    ("cipher-suites", "", "of TLS 1.2, by commas [all with ECDHE and GCM or ChaCha20]"),
    ("auth-token", "simple", "or jwt,sign-method=RS256,priv-key=FILE"),
    ("auth-token-ttl", "300", "seconds"),
    ("bcrypt-cost", "10", "of new passwords"),
    ("log-level", "", "debug, info, warn or error [info]"),
    ("log-format", "", "json or console [console]"),
];

/// Settings that stop the start: the ends of their names, separated by spaces.
const REFUSED: [(&str, &str); 1] = [(
    "discovery discovery-srv discovery-token discovery-endpoints",
    "name the members with --initial-cluster; a member that has its data ignores these, as etcd does",
)];

/// Settings whose effect is missing: the beginnings of their names, separated by spaces.
#[rustfmt::skip]
const MISSING: [(&str, &str); 10] = [
    ("cors host-whitelist", "the JSON gateway refuses the pages of all other sites"),
    ("enable-grpc-gateway", "the JSON gateway is always on"),
    ("enable-v2", "there is no v2 API"),
    ("enable-distributed-tracing distributed-tracing", "a build with the feature `otel` sends traces, by OpenTelemetry's variables"),
    ("grpc-keepalive-min-time", "clients may ping as often as they like"),
    ("log-output log-rotation enable-log-rotation", "the log goes to stderr"),
    ("max-learners strict-reconfig-check", "the limits on members are fixed, and each new member begins as a learner"),
    ("memory-mlock", "memory is not locked"),
    ("socket-reuse-", "a port cannot be shared with another process"),
    ("unsafe-no-fsync", "each write is synced"),
];

/// Settings without a meaning here: the beginnings of their names, separated by spaces.
#[rustfmt::skip]
const MEANINGLESS: [(&str, &str); 11] = [
    ("backend- bootstrap-defrag stop-grpc-service-on-defrag txn-mode-", "there is no bbolt database"),
    ("client-cert-file client-key-file", "the JSON gateway makes no connection of its own"),
    ("compaction-", "history is freed in small steps anyway"),
    ("compact- corrupt-check initial-corrupt-check", "members always compare their states"),
    ("debug log-package logger warning-", "these tune etcd's own log"),
    ("discovery- proxy-", "what these tune is refused"),
    ("downgrade-check feature-gates next-cluster-version v2-deprecation", "these concern etcd's own versions; see `quorate level`"),
    ("enable-lease-checkpoint", "the time that a lease has left always outlasts its leader"),
    ("enable- metrics", "there is no Go runtime to profile, and all metrics are always on"),
    ("initial-election-tick pre-vote raft-", "elections and connections between members are Quorate's own"),
    ("max-snapshots max-wals snapshot-", "snapshots follow the size of the log"),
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
        return Some(Treatment::Refused("any member serves any client"));
    }
    (find(&REFUSED, |name, end| name.ends_with(end)).map(Treatment::Refused))
        .or_else(|| find(&MISSING, |name, begin| name.starts_with(begin)).map(Treatment::Missing))
        .or_else(|| find(&MEANINGLESS, |name, begin| name.starts_with(begin)).map(Treatment::Meaningless))
}

/// Whether an honoured flag needs no value.
pub(super) fn is_switch(name: &str) -> bool {
    HONOURED.iter().any(|(honoured, default, _)| *honoured == name && *default == "false")
}
