use super::*;
use std::{collections::BTreeMap, fmt::Write as _, fs};

/// The flags of etcd 3.4.45, 3.5.33 and 3.6.14, without `experimental-`.
const FLAGS: &str = "advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls \
    backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost bootstrap-defrag-threshold-megabytes \
    cert-file cipher-suites client-cert-allowed-cn client-cert-allowed-hostname client-cert-auth client-cert-file client-crl-file client-key-file \
    compact-hash-check-enabled compact-hash-check-time compaction-batch-limit compaction-sleep-interval config-file \
    corrupt-check-time cors data-dir debug discovery discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints \
    discovery-fallback discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time \
    discovery-keepalive-timeout discovery-key discovery-password discovery-proxy discovery-request-timeout discovery-srv \
    discovery-srv-name discovery-token discovery-user distributed-tracing-address distributed-tracing-instance-id \
    distributed-tracing-sampling-rate distributed-tracing-service-name downgrade-check-time election-timeout \
    enable-distributed-tracing enable-grpc-gateway enable-lease-checkpoint enable-lease-checkpoint-persist enable-log-rotation \
    enable-pprof enable-v2 enable-v2v3 feature-gates force-new-cluster grpc-keepalive-interval grpc-keepalive-min-time \
    grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls initial-cluster initial-cluster-state \
    initial-cluster-token initial-corrupt-check initial-election-tick-advance key-file listen-client-http-urls listen-client-urls \
    listen-metrics-urls listen-peer-urls log-format log-level log-output log-outputs log-package-levels log-rotation-config-json \
    logger max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock metrics name \
    next-cluster-version-compatible peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file \
    peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file \
    peer-skip-client-san-verification peer-trusted-ca-file pre-vote proxy proxy-dial-timeout proxy-failure-wait \
    proxy-read-timeout proxy-refresh-interval proxy-write-timeout quota-backend-bytes raft-read-timeout raft-write-timeout \
    self-signed-cert-validity snapshot-catchup-entries snapshot-count socket-reuse-address socket-reuse-port \
    stop-grpc-service-on-defrag strict-reconfig-check tls-max-version tls-min-version trusted-ca-file \
    txn-mode-write-with-shared-buffer unsafe-no-fsync v2-deprecation wal-dir warning-apply-duration \
    warning-unary-request-duration watch-progress-notify-interval";

const INTRODUCTION: &str = "# etcd's flags

This page shows how `quorate etcd` handles each flag of etcd 3.4 to 3.7. Check your configuration against it before you
[replace etcd](../guides/replacing-etcd.md). What the page says about a flag also applies to its `ETCD_…` variable, its key in a `--config-file`,
and its `experimental-` form.

The page is generated from the source code.
";

const REJECTED: &str = "Rejected flags\n\nA member does not start if any of these flags is set.";
const UNSUPPORTED: &str = "Unsupported flags\n\nA member ignores these flags, and logs a warning at startup.";
const NOT_APPLICABLE: &str = "Flags that do not apply\n\n\
    These flags tune etcd's internals. A member ignores them, and logs a warning at startup.";

/// A table of the flags for which `reason` has a text. Those with the same text share a row.
fn table(heading: &str, column: &str, reason: fn(Treatment) -> Option<&'static str>) -> String {
    let mut rows: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for flag in FLAGS.split(' ') {
        let treatment = treatment(flag).unwrap_or_else(|| panic!("--{flag} is in no list"));
        if let Some(reason) = reason(treatment) {
            rows.entry(reason).or_default().push(format!("`--{flag}`"));
        }
    }

    let mut rows = Vec::from_iter(
        rows.into_iter().map(|(reason, flags)| format!("| {} | {reason} |\n", flags.join(", "))),
    );
    rows.sort();
    format!("\n## {heading}\n\n| Flags | {column} |\n|---|---|\n{}", rows.concat())
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    page += &table(REJECTED, "What to do", |it| match it {
        Treatment::Refused(advice) => Some(advice),
        _ => None,
    });
    page += &table(UNSUPPORTED, "Behavior in Quorate", |it| match it {
        Treatment::Missing(instead) => Some(instead),
        _ => None,
    });
    page += &table(NOT_APPLICABLE, "Reason", |it| match it {
        Treatment::Meaningless(why) => Some(why),
        _ => None,
    });

    page += "\n## Supported flags\n\n| Flag | Default | Description |\n|---|---|---|\n";
    for (name, default, meaning) in HONOURED {
        let (meaning, default) = match meaning.split_once(" [default: ") {
            Some((meaning, described)) => (meaning, described.trim_end_matches(']').to_owned()),
            None if default.is_empty() => (meaning, String::new()),
            None => (meaning, format!("`{default}`")),
        };
        let meaning = meaning
            .split(' ')
            .map(|word| if word.starts_with("--") { format!("`{word}`") } else { word.to_owned() });
        writeln!(page, "| `--{name}` | {default} | {} |", Vec::from_iter(meaning).join(" ")).unwrap();
    }
    page
}

#[test]
fn the_page_of_flags_says_what_becomes_of_each() {
    let unknown = HONOURED.iter().find(|(name, ..)| !FLAGS.split(' ').any(|flag| flag == *name));
    assert_eq!(unknown, None, "etcd has no such flag");

    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/etcd-flags.md");
    if std::env::var_os("QUORATE_WRITE_DOCS").is_some() {
        fs::write(path, page()).unwrap();
    }
    assert!(
        fs::read_to_string(path).unwrap() == page(),
        "docs/reference/etcd-flags.md is out of date: run this test with QUORATE_WRITE_DOCS=1"
    );
}
