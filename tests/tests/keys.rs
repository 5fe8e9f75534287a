//! The commands for revisions, leases and locks. etcd's own clients are tried in `tests/etcd`.

use super::collections::tour;
use quorate_tests::{Cluster, Options, binary};

#[test]
fn the_commands_of_the_page_of_keys_work_as_they_stand_there() {
    tour(
        "docs/guides/keys.md",
        &[
            "revision 2\nrevision 3\n",
            "green\n3 put app/color blue\n3 put app/size 7\n",
            "1 key(s)\napp/owner",
            "alone since revision 6",
            "2 deleted, revision 8",
            "8589934592 bytes",
        ],
    );
}

#[test]
fn what_cannot_be_done_with_keys_is_refused_by_its_cause() {
    let cluster = Cluster::start(Options::default());
    cluster.wait_level();
    let run = |line: &str| cluster.cli().run(&line.split(' ').collect::<Vec<_>>());
    for line in ["kv put a 1", "kv put a 2", "kv compact 3"] {
        run(line).ok();
    }

    // What etcd's API takes can be read, deleted and put back.
    let long = "k".repeat(5_000);
    for line in [format!("kv put {long} 1"), format!("kv get {long}"), format!("kv delete {long}")] {
        run(&line).ok();
    }
    run(&format!("kv delete {long}")).refused(1, &["there is no key"]);
    cluster.cli().run_with(&["kv", "put", "large", "-"], &vec![b'x'; 1_200_000]).ok();

    run("kv get a --revision 2").refused(1, &["compacted"]);
    run("kv get a --revision 9").refused(1, &["future revision"]);
    run("kv watch a --revision 2").refused(1, &["begins with 3"]);
    run("kv put a 3 --lease 77").refused(1, &["lease not found"]);
    run("kv txn --if a size = 1").refused(2, &["size", "version"]);
    run("lease keep-alive 77").refused(1, &["no lease 0000000000000077"]);
    run("election leader none").refused(1, &["nobody leads none"]);
    run("lock door -- false").refused(1, &["exit status: 1"]);
    // The output ends only when the command and its child are gone.
    let (program, endpoints) = (binary().display().to_string(), cluster.endpoints().join(","));
    let steals = r#"sleep 600 & "$0" --endpoints "$1" kv delete "$QUORATE_LOCK_KEY" >/dev/null; wait"#;
    cluster
        .cli()
        .run(&["lock", "door", "--", "sh", "-c", steals, &program, &endpoints])
        .refused(1, &["the lock is lost"]);
    cluster
        .cli()
        .run(&["lock", "door", "--", "sh", "-c", "sleep 600 & kill -TERM $PPID; wait"])
        .refused(1, &["interrupted"]);
}
