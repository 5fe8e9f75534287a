//! Masters with two different histories meet: after a wipe, an old copy, a restore or a recovery.

use quorate_tests::{Cli, Cluster, Options, wait_until};
use std::{fs, process::Command, time::Duration};

fn put(cluster: &Cluster, ids: &[u64]) {
    cluster.cli_to(ids).within("30s").run(&["kv", "put", "a", "1"]).ok();
}

/// Three masters that have each applied a write.
fn three() -> Cluster {
    let cluster = Cluster::start(Options::default());
    put(&cluster, &[1, 2, 3]);
    cluster.ids().into_iter().for_each(|id| cluster.wait_caught_up(id));
    cluster
}

fn kill(cluster: &mut Cluster, ids: &[u64]) {
    ids.iter().for_each(|&id| cluster.master(id).kill());
}

fn start(cluster: &mut Cluster, ids: &[u64]) {
    ids.iter().for_each(|&id| cluster.master(id).start());
}

/// Runs a command on the directory of a stopped master.
fn offline(cluster: &Cluster, id: u64, words: &[&str]) {
    let data = cluster.data(id);
    Cli::alone()
        .run(&[words, &["--node", &id.to_string(), "--data-dir", &data.to_string_lossy()]].concat())
        .ok();
}

fn recover(cluster: &Cluster, id: u64) {
    offline(cluster, id, &["recover", "--force-new-cluster", "--yes"]);
}

fn wait_file(cluster: &Cluster, id: u64, name: &str) {
    wait_until(Duration::from_secs(30), name, || match fs::read(cluster.data(id).join(name)) {
        Ok(bytes) if !bytes.is_empty() => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// These masters get fenced while the others serve, and stay so when they restart without the others.
fn assert_fenced(cluster: &mut Cluster, fenced: &[u64], why: &str, others: &[u64]) {
    fenced.iter().for_each(|&id| wait_file(cluster, id, "fenced"));
    put(cluster, others);
    assert!(others.iter().all(|&id| !cluster.data(id).join("fenced").exists()));

    kill(cluster, &[fenced, others].concat());
    start(cluster, fenced);
    for &id in fenced {
        assert_eq!(cluster.wait_alarm(id, &["is fenced", why])["role"], "no-vote");
    }
    cluster.cli_to(fenced).within("500ms").run(&["kv", "put", "lost", "write"]).refused(3, &[]);
    kill(cluster, fenced);
}

#[test]
fn the_founder_of_a_grown_cluster_is_fenced_with_an_empty_directory_or_an_old_copy() {
    let mut cluster = Cluster::start(Options { masters: 1, ..Options::default() });
    let data = cluster.data(1);
    let copy = data.with_extension("copy");
    put(&cluster, &[1]);
    kill(&mut cluster, &[1]);
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());

    start(&mut cluster, &[1]);
    cluster.grow(2, &[1]);
    cluster.grow(3, &[1]);
    kill(&mut cluster, &[1]);
    put(&cluster, &[2, 3]);
    kill(&mut cluster, &[2, 3]);

    fs::remove_dir_all(&data).unwrap();
    fs::rename(&copy, &data).unwrap();
    for why in ["an old copy", "a second cluster"] {
        start(&mut cluster, &[1]);
        put(&cluster, &[1]);
        start(&mut cluster, &[2, 3]);
        assert_fenced(&mut cluster, &[1], why, &[2, 3]);
        fs::remove_dir_all(&data).unwrap();
    }

    // The operator replaces the member and forgets --join. The cluster must still await the proper directory.
    start(&mut cluster, &[2, 3]);
    put(&cluster, &[2, 3]);
    wait_until(Duration::from_secs(30), "the replacement", || {
        cluster.cli_to(&[2, 3]).try_json(&["member", "replace", "1"])
    });
    start(&mut cluster, &[1]);
    wait_file(&cluster, 1, "fenced");
    kill(&mut cluster, &[1]);

    fs::remove_dir_all(&data).unwrap();
    cluster.joiner(1, &[2, 3]);
    start(&mut cluster, &[1]);
    cluster.promote(1, &[2, 3]);
}

#[test]
fn old_masters_that_return_after_a_recovery_are_fenced_in_either_order() {
    let mut cluster = three();
    kill(&mut cluster, &[1, 2, 3]);
    recover(&cluster, 1);
    start(&mut cluster, &[1]);
    wait_file(&cluster, 1, "ancestry");
    start(&mut cluster, &[2, 3]);
    assert_fenced(&mut cluster, &[2, 3], "was given up", &[1]);

    // An operator lifts the fences, so the old masters have a quorum before they meet the recovered one again.
    for id in [2, 3] {
        fs::remove_file(cluster.data(id).join("fenced")).unwrap();
    }
    start(&mut cluster, &[2, 3]);
    put(&cluster, &[2, 3]);
    start(&mut cluster, &[1]);
    assert_fenced(&mut cluster, &[2, 3], "was given up", &[1]);
}

#[test]
fn a_recovery_or_a_restore_of_one_master_does_not_condemn_a_healthy_cluster() {
    let mut cluster = Cluster::prepare(Options::default());
    // A busy machine must not look like a suspension of the healthy masters.
    cluster.start_with(&["--timing-election-max", "2s"]);
    let backup = cluster.directory().path().join("backup").to_string_lossy().into_owned();
    put(&cluster, &[1, 2, 3]);
    cluster.cli().run(&["snapshot", "save", &backup]).ok();
    cluster.ids().into_iter().for_each(|id| cluster.wait_caught_up(id));

    kill(&mut cluster, &[3]);
    recover(&cluster, 3);
    start(&mut cluster, &[3]);
    assert_fenced(&mut cluster, &[3], "still has a quorum", &[1, 2]);

    let restore = |cluster: &mut Cluster, id| {
        kill(cluster, &[id]);
        fs::remove_dir_all(cluster.data(id)).unwrap();
        offline(cluster, id, &["snapshot", "restore", &backup, "--members", cluster.members()]);
        start(cluster, &[id]);
    };
    start(&mut cluster, &[1, 2]);
    restore(&mut cluster, 3);
    put(&cluster, &[1, 2]);
    for id in cluster.ids() {
        drop(cluster.wait_alarm(id, &["node 3 holds a restored backup"]));
        let advice = cluster.cli_to(&[id]).run(&["doctor"]).stdout;
        assert!(advice.contains("member replace 3"), "{advice}");
        for wrong in ["stop node 1", "stop node 2", "A majority is lost"] {
            assert!(!advice.contains(wrong), "{advice}");
        }
    }

    // The operator may also be restoring all masters, one after the other.
    restore(&mut cluster, 2);
    restore(&mut cluster, 1);
    put(&cluster, &[1, 2, 3]);
}

#[test]
fn masters_that_joined_a_recovered_cluster_fence_its_wiped_founder() {
    let mut cluster = Cluster::start(Options { masters: 1, ..Options::default() });
    cluster.grow(2, &[1]);
    kill(&mut cluster, &[1, 2]);
    recover(&cluster, 1);
    start(&mut cluster, &[1]);
    for id in [2, 3] {
        cluster.grow(id, &[1]);
        wait_file(&cluster, id, "ancestry");
    }

    kill(&mut cluster, &[1, 2, 3]);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    start(&mut cluster, &[1, 2, 3]);
    assert_fenced(&mut cluster, &[1], "a second cluster", &[2, 3]);
}
