//! Executors on real machines: directories with foreign files, mounts, strict limits, service managers, upgrades.

use quorate_tests::{Cli, Cluster, Directory, Options, Process, binary, need, need_root, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

const SOON: Duration = Duration::from_secs(30);

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are a folder of the workspace")
}

fn run(words: &[&str]) {
    let output = Command::new(words[0]).args(&words[1..]).output().expect("the program is there");
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// A cluster of one master. Returns its directory as well.
fn master() -> (Cluster, PathBuf) {
    let cluster = Cluster::start(Options { masters: 1, ..Options::default() });
    let directory = cluster.directory().path().to_owned();
    (cluster, directory)
}

/// An executor that is started through `prefix`, with its data in `data`.
fn executor(cluster: &Cluster, prefix: &[&str], program: &Path, more: &[&str]) -> Process {
    let directory = cluster.directory().path();
    let (program, data) = (program.to_string_lossy(), directory.join("data"));
    let (data, masters) = (data.to_string_lossy(), cluster.endpoints().join(","));
    let words = [&*program, "agent", "--name", "w", "--endpoints", &masters, "--data-dir", &data];
    let words = [prefix, &words[..], more].concat().into_iter().map(str::to_owned).collect();
    Process::new(directory, "w", words)
}

fn wait_file(path: &Path) -> String {
    wait_until(SOON, &format!("{}", path.display()), || {
        fs::read_to_string(path)
            .map_err(|error| error.to_string())
            .and_then(|text| if text.ends_with('\n') { Ok(text) } else { Err(text) })
    })
}

/// Unmounts everything below a directory when it is dropped.
struct Mounts(PathBuf);

impl Drop for Mounts {
    fn drop(&mut self) {
        let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let places = table.lines().filter_map(|line| line.split(' ').nth(4));
        for place in places.filter(|place| Path::new(place).starts_with(&self.0)) {
            let _ended = Command::new("umount").args(["--lazy", place]).output();
        }
    }
}

#[test]
#[ignore = "needs root: cargo xtask system"]
fn an_executor_deletes_only_files_of_its_own() {
    need_root("to mount a directory");
    let (cluster, directory) = master();
    let _mounts = Mounts(directory.clone());
    let precious = directory.join("precious");
    fs::create_dir_all(precious.join("work/thesis")).unwrap();
    fs::write(precious.join("work/thesis/text"), "years\n").unwrap();
    fs::write(precious.join("lock"), "combination\n").unwrap();
    let text = || fs::read_to_string(precious.join("work/thesis/text")).unwrap_or_default();

    let folder = precious.to_string_lossy().into_owned();
    cluster
        .cli()
        .run(&["agent", "--data-dir", &folder])
        .refused(1, &[&folder, "no executor made it", "data_dir"]);
    assert_eq!(
        (text().as_str(), fs::read_to_string(precious.join("lock")).unwrap().as_str()),
        ("years\n", "combination\n")
    );
    assert_eq!(fs::read_dir(&precious).unwrap().count(), 2, "nothing was added either");

    // The task mounts the folder in its own directory, and creates a link to it.
    let mut agent = executor(&cluster, &[], binary(), &[]);
    agent.start();
    let script = format!(
        "ln -s '{folder}' link; mkdir here; mount --bind '{folder}' here; pwd > '{folder}'.$QUORATE_EPOCH; exec sleep 1000"
    );
    cluster.cli().run(&["job", "submit", "--id", "j", "--", "sh", "-c", &script]).ok();
    let begun = || {
        let files = fs::read_dir(&directory).unwrap().flatten().map(|entry| entry.path());
        files.filter(|path| path.to_string_lossy().starts_with(&format!("{folder}."))).collect::<Vec<_>>()
    };
    let count = |count: usize| {
        wait_until(SOON, &format!("{count} attempts"), || {
            let begun = begun();
            if begun.len() == count { Ok(()) } else { Err(format!("{begun:?}")) }
        });
    };
    count(1);
    let place = PathBuf::from(wait_file(&begun()[0]).trim());
    assert_eq!(fs::read_to_string(place.join("here/lock")).unwrap(), "combination\n", "it is mounted");
    agent.kill();
    agent.start();
    count(2);
    assert!(agent.log().contains("something is mounted there"), "{}", agent.log());
    assert_eq!(text(), "years\n", "after a restart");
    cluster.cli().run(&["job", "cancel", "j"]).ok();
    let said = || agent.log().matches("something is mounted there").count();
    wait_until(SOON, "the second is cleared as well", || if said() > 1 { Ok(()) } else { Err(agent.log()) });
    assert_eq!(text(), "years\n", "after the end of its job");
}

#[test]
fn tasks_run_once_on_a_restricted_host_during_upgrades() {
    need("gcc", "gcc libc6-dev");
    let (cluster, directory) = master();
    let at = |name: &str| directory.join(name);
    let (wrapper, source) = (at("no_pidfd"), root().join("tests/shim/no_pidfd.c"));
    run(&["gcc", "-O2", "-Wall", "-Werror", "-o", &wrapper.to_string_lossy(), &source.to_string_lossy()]);
    for version in ["v1", "v2"] {
        fs::create_dir(at(version)).unwrap();
        fs::copy(binary(), at(version).join("quorate")).unwrap();
    }
    symlink("v1", at("current")).unwrap();

    // Without `pidfd_open`, with SIGCHLD ignored and few open files, and listening at all addresses.
    let wrapper = wrapper.to_string_lossy();
    let limit = "ulimit -Sn 100; exec \"$@\"";
    let prefix = ["sh", "-c", limit, "sh", "env", "--ignore-signal=CHLD", &*wrapper];
    let more = ["--slots", "60", "--listen", "0.0.0.0:0", "--insecure"];
    let mut agent = executor(&cluster, &prefix, &at("current").join("quorate"), &more);
    agent.start();
    cluster.submit("j", 2, &[]);
    let before = cluster.truth().wait_started("j", 2, &BTreeMap::new(), SOON);
    let executors = cluster.cli().json(&["executor", "list"]);
    let address = executors["executors"][0]["address"].as_str().unwrap_or_default();
    assert!(address.starts_with("127.0.0.1:") && !address.ends_with(":0"), "{executors}");

    // The program is upgraded by changing a link, and by `mv`. Each time the old one is removed.
    let work = ["--tasks", "50", "--", "sh", "-c", "[ $(ulimit -Sn) = 100 ] && sleep 1"];
    fs::remove_file(at("current")).unwrap();
    symlink("v2", at("current")).unwrap();
    fs::remove_dir_all(at("v1")).unwrap();
    cluster.cli().run(&[&["job", "submit", "--id", "k", "--watch"], &work[..]].concat()).ok();
    fs::write(at("other"), "no program").unwrap();
    fs::rename(at("other"), at("v2/quorate")).unwrap();
    cluster.cli().run(&["job", "submit", "--id", "l", "--watch", "--", "true"]).ok();
    assert_eq!(cluster.truth().newest("j"), before, "the same attempts went on");
    cluster.finish("j", SOON);
    let failures = cluster.job("k").map(|job| {
        job["task_list"].as_array().map(|tasks| tasks.iter().filter(|task| task["failures"] != 0).count())
    });
    assert_eq!(failures, Ok(Some(0)));
    assert!(agent.terminate().success());
}

#[test]
fn an_executor_says_once_that_the_masters_are_down_and_once_that_they_are_back() {
    let (mut cluster, _) = master();
    let mut agent = executor(&cluster, &[], binary(), &["--listen", "127.0.0.1:0"]);
    agent.start();
    cluster.cli().run(&["job", "submit", "--id", "j", "--watch", "--", "true"]).ok();

    cluster.master(1).kill();
    let lines = |log: &str, part: &str| log.lines().filter(|line| line.contains(part)).count();
    let (away, back) = ("the masters do not answer", "the masters answer again");
    wait_until(SOON, "it says that it is alone", || {
        if lines(&agent.log(), away) > 0 { Ok(()) } else { Err(agent.log()) }
    });
    wait_until(SOON, "its lease ends", || {
        if lines(&agent.log(), "fenced") > 0 { Ok(()) } else { Err(agent.log()) }
    });
    assert_eq!((lines(&agent.log(), away), lines(&agent.log(), back)), (1, 0), "{}", agent.log());
    cluster.master(1).start();
    wait_until(SOON, "it says so", || if lines(&agent.log(), back) == 1 { Ok(()) } else { Err(agent.log()) });
    assert!(agent.terminate().success());
}

/// A process and all its descendants.
fn family(process: u32) -> Vec<u32> {
    let mut all = vec![process];
    let mut at = 0;
    while let Some(parent) = all.get(at).copied() {
        let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
        for thread in threads {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            all.extend(children.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
        }
        at += 1;
    }
    all
}

fn signal(process: u32, signal: Signal) {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw).expect("a process has an id");
    // Fails only if the process has already ended.
    let _ended = kill_process(process, signal);
}

fn lives(process: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    !stat.is_empty() && !stat.contains(") Z ")
}

#[test]
fn a_stopped_executor_waits_for_its_tasks_and_leaves_no_process() {
    let (cluster, directory) = master();
    let mut agent = executor(&cluster, &[], binary(), &["--slots", "8"]);
    agent.start();
    // The task needs some time to end, has a child in another session, and must not be started more often than necessary.
    let saved = directory.join("saved");
    let script = "
save() { for step in 1 2 3 4 5 6; do sleep 0.1; done; echo $QUORATE_TASK $QUORATE_EPOCH >> \"$SAVED\"; exit 0; }
trap save TERM
setsid sleep 1000 &
echo x >> \"$SAVED.begun\"
while :; do sleep 0.1; done";
    let file = format!("SAVED={}", saved.display());
    cluster
        .cli()
        .run(&[
            "job",
            "submit",
            "--id",
            "j",
            "--tasks",
            "8",
            "--env",
            &file,
            "--retries",
            "1",
            "--",
            "sh",
            "-c",
            script,
        ])
        .ok();
    let begun = directory.join("saved.begun");
    let count = |file: &Path| fs::read_to_string(file).unwrap_or_default().lines().count();
    let wait = |many: usize| {
        wait_until(SOON, "all tasks run", || {
            if count(&begun) == many { Ok(()) } else { Err(format!("{}", count(&begun))) }
        });
    };
    wait(8);
    // Like systemd with `KillMode=control-group`: the main process first, then all others.
    let all = family(agent.pid());
    assert!(all.len() > 8 * 3, "{all:?}");
    all.iter().for_each(|&process| signal(process, Signal::TERM));
    assert!(agent.ended(SOON).success());
    assert_eq!(count(&saved), 8, "each had its time, once: {}", agent.log());
    let left: Vec<u32> = all.into_iter().filter(|&process| lives(process)).collect();
    assert!(left.is_empty(), "left behind: {left:?}");
    assert_eq!(fs::read_dir(directory.join("data/trash")).unwrap().count(), 0, "nor in its directory");

    // Being stopped does not count as a failure, so the tasks run again. Then the same with `KillMode=mixed`.
    agent.start();
    wait(16);
    let all = family(agent.pid());
    let name = |process: &u32| fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default();
    let named: Vec<u32> = all.iter().copied().filter(|process| name(process).contains("quorate")).collect();
    assert_eq!(named, [agent.pid()], "`pkill quorate` means the executor alone");
    assert!(agent.terminate().success());
    assert_eq!(count(&saved), 16);
    assert!(!all.into_iter().any(lives));
}

#[test]
#[ignore = "needs root: cargo xtask system"]
fn an_executor_can_be_the_first_process_of_a_container() {
    need_root("to make a process namespace");
    let directory = Directory::new();
    let data = directory.path().join("data").to_string_lossy().into_owned();
    let program = binary().to_string_lossy().into_owned();
    let words = [
        "unshare",
        "--pid",
        "--fork",
        "--mount-proc",
        "--kill-child",
        &program,
        "agent",
        "--data-dir",
        &data,
    ];
    let mut container = Process::new(directory.path(), "container", words.map(str::to_owned).to_vec());
    container.start();
    let first = wait_until(SOON, "it runs", || {
        let all = family(container.pid());
        if container.log().contains("data directory") {
            Ok(all[1])
        } else {
            Err(format!("{all:?} {}", container.log()))
        }
    });
    // An orphan, as an `exec` in the container can leave it.
    let target = first.to_string();
    run(&["nsenter", "--target", &target, "--pid", "--mount", "sh", "-c", "(sleep 0.1; exec true) & exit 0"]);
    wait_until(SOON, "nothing but the executor is left", || {
        let all = family(first);
        if all.len() == 2 { Ok(()) } else { Err(format!("{all:?}")) }
    });
    signal(first, Signal::TERM);
    assert!(container.ended(SOON).success(), "{}", container.log());
}

#[test]
#[ignore = "needs systemd-analyze: cargo xtask system"]
fn the_systemd_units_are_valid() {
    need("systemd-analyze", "systemd");
    let directory = Directory::new();
    let program = binary().to_string_lossy().into_owned();
    for unit in ["quorate-server.service", "quorate-agent.service", "quorate-worker.service"] {
        let text = fs::read_to_string(root().join("docs/deploy").join(unit)).unwrap();
        assert!(text.contains("ExecStart=/usr/bin/quorate "));
        let file = directory.path().join(unit);
        fs::write(&file, text.replace("/usr/bin/quorate", &program)).unwrap();
        let output = Command::new("systemd-analyze").arg("verify").arg(&file).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !said.contains(unit), "{said}");
    }
    // The programs accept the options that the units use.
    let help = |role: &str| Cli::alone().run(&[role, "--help"]).ok();
    for role in ["server", "agent"] {
        assert!(help(role).contains("--config") && help(role).contains("--data-dir"));
    }
}
