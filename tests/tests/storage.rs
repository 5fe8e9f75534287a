//! The newest file of a master's log is lost: the master refuses to start, unless its peers make up for it.

use quorate_tests::{Cli, Cluster, Options, Output};
use std::{fs, path::Path, time::Duration};

const SOON: Duration = Duration::from_secs(30);

/// Runs `quorate wal` on a master's data directory.
fn wal(data: &Path, words: &[&str]) -> Output {
    let data = data.to_string_lossy();
    Cli::alone().run(&[&["wal"], words, &["--data-dir", &data]].concat())
}

/// The newest segment of a master's log.
fn newest(data: &Path) -> String {
    let names = fs::read_dir(data).expect("it is there").flatten();
    let names = names.map(|file| file.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("wal-")).max().expect("there is a log")
}

/// Starts a master that must end by itself, with these texts in its log.
#[track_caller]
fn refuses_to_start(cluster: &mut Cluster, id: u64, parts: &[&str]) {
    let before = cluster.master(id).log().len();
    cluster.master(id).start();
    let status = cluster.master(id).ended(SOON);
    let said = cluster.master(id).log().split_off(before);
    assert_eq!(status.code(), Some(1), "{said}");
    assert!(parts.iter().all(|part| said.contains(part)), "{parts:?} are not in: {said}");
}

#[test]
fn a_cluster_of_one_continues_without_its_newest_log_file_only_if_told_to() {
    type Lose = fn(&Path);
    let ways: [(&str, Lose); 3] = [
        ("is gone", |path| fs::remove_file(path).expect("it can be removed")),
        ("is empty", |path| fs::write(path, "").expect("it can be emptied")),
        ("does not begin as it was written", |path| {
            let size = fs::metadata(path).expect("it is there").len();
            let size = usize::try_from(size).expect("a file fits into memory");
            fs::write(path, vec![0; size]).expect("it can be wiped");
        }),
    ];
    for (said, lose) in ways {
        let mut cluster = Cluster::start(Options { masters: 1, ..Options::default() });
        let data = cluster.data(1);
        cluster.cli().run(&["kv", "put", "first", "1"]).ok();
        cluster.master(1).terminate();
        cluster.master(1).start();
        cluster.wait_ready();
        cluster.cli().run(&["kv", "put", "second", "2"]).ok();
        cluster.master(1).kill();
        assert!(wal(&data, &["verify"]).ok().ends_with("whole\n"));
        let name = newest(&data);
        lose(&data.join(&name));

        let parts = [&*name, said, "quorate wal repair --accept-loss"];
        wal(&data, &["verify"]).refused(1, &parts);
        wal(&data, &["repair"]).refused(1, &parts);
        refuses_to_start(&mut cluster, 1, &parts);
        let would = wal(&data, &["repair", "--accept-loss", "--dry-run"]).ok();
        assert!(would.contains(&name) && would.contains("would go on"), "{would}");
        wal(&data, &["verify"]).refused(1, &parts);
        let goes_on = wal(&data, &["repair", "--accept-loss"]).ok();
        assert!(goes_on.contains(&name) && goes_on.contains("is lost"), "{goes_on}");
        wal(&data, &["verify"]).ok();
        cluster.master(1).start();
        cluster.wait_ready();
        assert_eq!(cluster.cli().run(&["kv", "get", "first"]).ok(), "1");
        assert_ne!(cluster.cli().run(&["kv", "get", "second"]).code, 0, "nobody has it any more");
        cluster.cli().run(&["kv", "put", "second", "3"]).ok();
    }
}

#[test]
fn a_master_whose_newest_log_file_is_gone_starts_only_when_all_others_answer() {
    let mut cluster = Cluster::start(Options::default());
    cluster.cli().run(&["kv", "put", "a", "1"]).ok();
    let id = cluster.others(cluster.leader())[0];
    cluster.wait_caught_up(id);
    cluster.master(id).terminate();
    cluster.master(id).start();
    cluster.wait_caught_up(id);
    cluster.master(id).kill();
    let data = cluster.data(id);
    let name = newest(&data);
    fs::remove_file(data.join(&name)).expect("it can be removed");
    let replace = format!("quorate member replace {id}");
    wal(&data, &["repair", "--accept-loss"]).refused(1, &["is not the whole cluster", &replace]);

    let other = cluster.others(id)[0];
    cluster.master(other).kill();
    refuses_to_start(&mut cluster, id, &[&name, "is gone", "have no leader", "replace the member"]);

    cluster.master(other).start();
    cluster.master(id).start();
    cluster.wait_ready();
    // The other two serve by themselves, so a ready cluster does not show that the directory is rebuilt.
    cluster.wait_caught_up(id);

    cluster.master(other).kill();
    assert_eq!(cluster.cli().run(&["kv", "get", "a"]).ok(), "1");
}

#[test]
fn a_recovery_can_skip_the_revisions_of_lost_writes() {
    let put = |cluster: &Cluster, key| {
        cluster.cli().json(&["kv", "put", key, "1"])["revision"].as_u64().expect("it is a number")
    };
    let mut cluster = Cluster::start(Options { masters: 1, ..Options::default() });
    let data = cluster.data(1);
    let kept = put(&cluster, "kept");
    cluster.master(1).terminate();
    cluster.master(1).start();
    cluster.wait_ready();
    let lost = put(&cluster, "lost");
    cluster.master(1).kill();
    fs::remove_file(data.join(newest(&data))).expect("it can be removed");

    let repaired = wal(&data, &["repair", "--accept-loss"]);
    assert!(repaired.stderr.contains("--bump-revision"), "{}", repaired.stderr);

    let data = data.to_string_lossy();
    let recover = |flags: &[&str]| {
        let words = ["recover", "--data-dir", &data, "--node", "1", "--force-new-cluster", "--yes"];
        Cli::alone().run(&[&words[..], flags].concat())
    };
    for invalid in ["0", "9223372036854775808"] {
        recover(&["--bump-revision", invalid]).refused(2, &["--bump-revision", invalid]);
    }
    recover(&["--bump-revision", "1000", "--before", "3"]).refused(2, &["--bump-revision", "--before"]);
    let said = recover(&["--bump-revision", "1000"]).ok();
    assert!(said.contains("skips: 1000 revisions"), "{said}");

    cluster.master(1).start();
    cluster.wait_ready();
    assert_eq!(cluster.cli().run(&["kv", "get", "kept"]).ok(), "1");
    let next = put(&cluster, "next");
    assert!(next == kept + 1_001 && next > lost, "kept {kept}, lost {lost}, next {next}");
}
