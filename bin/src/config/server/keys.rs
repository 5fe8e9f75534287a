//! The names, flags, variables and help texts of a master's settings.

use crate::config::{
    backups,
    keys::{Key, Role, key},
    logs, metastore, tls,
};

/// `quorate server`.
#[derive(Clone, Debug)]
pub(crate) struct ServerRole;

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
        tls::KEYS[0], tls::KEYS[1], tls::KEYS[2], tls::KEYS[3], tls::KEYS[4], tls::KEYS[5],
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
        backups::KEYS[0], backups::KEYS[1], backups::KEYS[2], backups::KEYS[3], backups::KEYS[4],
        key("scrub.rate", "scrub-rate", "QUORATE_SCRUB_RATE", "SIZE", "Bytes per second at which a master rereads the files that it has finished writing, to detect corruption. This background check is called scrubbing, and 0 disables it [default: 4MiB]"),
        key("scrub.pause", "scrub-pause", "QUORATE_SCRUB_PAUSE", "DURATION", "Pause between passes of the background check that rereads the master's files to detect corruption [default: 1h]"),
        key("threads", "threads", "QUORATE_THREADS", "NUMBER", "Number of threads for connections and the main loop, excluding disk threads. Additional threads use more CPU per request, but increase throughput under heavy load [default: half the number of CPUs, up to 4]"),
        key("record_tape", "record-tape", "QUORATE_RECORD_TAPE", "FILE", "Record all of this master's inputs in this file, for replay in the simulator. The file contains all data that clients write. While recording is enabled, the master keeps all newly written values in memory [default: off]"),
        key("record_tape_limit", "record-tape-limit", "QUORATE_RECORD_TAPE_LIMIT", "SIZE", "Recording stops when the `record_tape` file reaches this size [default: 1GiB]"),
        logs::FORMAT,
        logs::LEVEL,
    ];
}
