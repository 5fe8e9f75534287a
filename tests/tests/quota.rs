//! Data directories that are full, handled as the manual describes.

use quorate_tests::{Cli, Cluster, Options};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path, thread, time::Duration};

/// Longer than the second between two checks of the disk space.
const LOOKED: Duration = Duration::from_millis(2_500);
/// The largest value, in bytes.
const VALUE_BYTES: usize = 1024 * 1024;

fn alarms(cluster: &Cluster) -> Value {
    cluster.cli().json(&["alarm", "list"])["alarms"].take()
}

/// Puts large values until one is refused. Returns how many were accepted.
fn fill(cluster: &Cluster, prefix: &str, value: &[u8], most: usize) -> usize {
    for taken in 0..most {
        let output = cluster.cli().run_with(&["kv", "put", &format!("{prefix}/{taken}"), "-"], value);
        if output.code != 0 {
            output.refused(1, &["has no more room", "disk.quota is 268435456", "quorate alarm disarm"]);
            return taken;
        }
    }
    panic!("{most} values of {} bytes are taken", value.len());
}

#[test]
fn deleting_large_values_frees_an_exhausted_quota() {
    let mut cluster = Cluster::prepare(Options::default());
    for id in cluster.ids() {
        cluster.master(id).set("QUORATE_DISK_QUOTA", "256MiB");
        cluster.master(id).set("QUORATE_DISK_RESERVE", "0");
    }
    cluster.start_all();
    cluster.wait_ready();
    let value = vec![b'v'; VALUE_BYTES];
    let taken = fill(&cluster, "large", &value, 400);
    assert!(taken > 20, "{taken} values are little");
    // A refused write is not stored.
    for number in 0..5 {
        let key = format!("refused/{number}");
        cluster.cli().run_with(&["kv", "put", &key, "-"], &value).refused(1, &["has no more room"]);
    }
    let before = alarms(&cluster);
    assert!(before[0]["message"].to_string().contains("disk.quota"), "{before}");

    // The log is read now, because it is compacted when the space comes back.
    cluster.cli().run(&["kv", "delete", "large/0"]).ok();
    assert_refused_puts_are_not_logged(&mut cluster);

    // As the manual says: delete keys, then disarm the alarm unless it has ended by itself, repeatedly if it returns.
    for number in 1..taken {
        cluster.cli().run(&["kv", "delete", &format!("large/{number}")]).ok();
    }
    let mut rounds = 0;
    while alarms(&cluster) != serde_json::json!([]) {
        rounds += 1;
        assert!(rounds <= 2, "there is still no room: {}", alarms(&cluster));
        cluster.cli().run(&["alarm", "disarm"]).ok();
        thread::sleep(LOOKED);
    }
    for number in 0..10 {
        cluster.cli().run_with(&["kv", "put", &format!("again/{number}"), "-"], &value).ok();
    }
    thread::sleep(LOOKED);
    assert_eq!(alarms(&cluster), serde_json::json!([]), "after {rounds} rounds");

    let follower = cluster.others(cluster.leader())[0];
    cluster.wait_caught_up(follower);
    cluster.cli_to(&[follower]).run(&["kv", "get", "--stale", "again/9"]).ok();
}

/// Checks in a follower's log that no put follows the alarm. The follower is restarted for this.
fn assert_refused_puts_are_not_logged(cluster: &mut Cluster) {
    let id = cluster.others(cluster.leader())[0];
    cluster.wait_caught_up(id);
    cluster.master(id).kill();
    let commands = commands(&cluster.data(id));
    cluster.master(id).start();
    cluster.wait_caught_up(id);

    // One master without disk space limits nothing; the second one does.
    let mut raised = commands.iter().enumerate().filter(|(_, command)| *command == "RaiseAlarm");
    let (begin, _) = raised.nth(1).expect("two masters have no room");
    let alarmed = &commands[begin..];

    // One write may have been in progress when the alarm was raised.
    let puts = alarmed.iter().filter(|command| *command == "Put").count();
    assert!(puts <= 1 && alarmed.iter().any(|command| command == "Delete"), "{alarmed:?}");
}

/// The commands in a master's log, in order.
fn commands(data: &Path) -> Vec<String> {
    let text = Cli::alone().run(&["-o", "json", "wal", "dump", "--data-dir", &data.to_string_lossy()]).ok();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("each line is JSON"));
    let command = |line: Value| Some((line["index"].as_u64()?, line["command"].as_str()?.to_owned()));
    lines.filter_map(command).collect::<BTreeMap<_, _>>().into_values().collect()
}
