//! A single master as a real process: its log, its directory, and the keys and snapshots that the command line gets from it.

use quorate_net::ports::ReservedPort;
use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

const SOON: Duration = Duration::from_secs(30);

fn quorate(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("QUORATE_") {
            command.env_remove(name);
        }
    }
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// A directory, and the ports of a master in it.
struct Place {
    path: PathBuf,
    peer: ReservedPort,
    client: ReservedPort,
}

impl Place {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("quorate-master-{name}-{}", std::process::id()));
        fs::create_dir_all(&path).expect("the test sees to it");
        Self {
            path,
            peer: ReservedPort::new().expect("the test sees to it"),
            client: ReservedPort::new().expect("the test sees to it"),
        }
    }

    fn file(&self, name: &str) -> String {
        self.path.join(name).to_str().expect("the test sees to it").to_owned()
    }

    fn members(&self) -> String {
        format!("1={}/{}", self.peer.address(), self.client.address())
    }

    fn server(&self, members: &str, log: impl Into<Stdio>, more: &[&str]) -> Running {
        let data = self.file("data");
        let words = [&["server", "--node", "1", "--members", members, "--data-dir", &data], more].concat();
        Running(quorate(&words).stdout(Stdio::null()).stderr(log).spawn().expect("the test sees to it"))
    }

    /// A command that asks this master.
    fn cli(&self, arguments: &[&str]) -> Command {
        let mut command = quorate(arguments);
        command.env("QUORATE_ENDPOINTS", self.client.address().to_string());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.cli(arguments).output().expect("the test sees to it")
    }

    fn ok(&self, arguments: &[&str]) -> Vec<u8> {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        output.stdout
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _left = fs::remove_dir_all(&self.path);
    }
}

/// A process that is killed when this value is dropped.
struct Running(Child);

impl Running {
    /// Sends SIGTERM. The process must end in time, and successfully.
    fn stop(mut self) {
        let id = rustix::process::Pid::from_child(&self.0);
        rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("the test sees to it");
        let begun = Instant::now();
        let status = loop {
            match self.0.try_wait().expect("the test sees to it") {
                Some(status) => break status,
                None => assert!(begun.elapsed() < SOON, "it does not end when it is asked to"),
            }
            std::thread::sleep(Duration::from_millis(10));
        };
        assert!(status.success(), "{status}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

#[test]
fn a_master_serves_and_stops_even_if_nobody_reads_its_log() {
    let place = Place::new("log");
    // Nobody reads: the log fills the pipe, and the master must stop all the same.
    let mut master = place.server(&place.members(), Stdio::piped(), &["--log-level", "trace"]);
    let unread = master.0.stderr.take();
    let value = "x".repeat(1_000);
    (0..40).for_each(|number| drop(place.ok(&["kv", "put", &number.to_string(), &value])));
    master.stop();
    drop(unread);
    // The reader is gone.
    let mut master = place.server(&place.members(), Stdio::piped(), &[]);
    drop(master.0.stderr.take());
    place.ok(&["kv", "get", "1"]);
    master.stop();
    // The disk is full.
    let master = place.server(
        &place.members(),
        File::options().write(true).open("/dev/full").expect("the test sees to it"),
        &[],
    );
    place.ok(&["kv", "get", "1"]);
    master.stop();
}

#[test]
fn a_restarted_master_does_not_log_old_events_again() {
    let place = Place::new("history");
    let log = |name: &str| File::create(place.file(name)).expect("the test sees to it");
    let said = |name: &str| fs::read_to_string(place.file(name)).expect("the test sees to it");
    let master = place.server(&place.members(), log("first"), &[]);
    let endpoint = place.client.address().to_string();
    let data = place.file("agent");
    let agent =
        quorate(&["agent", "--endpoints", &endpoint, "--data-dir", &data]).stderr(Stdio::null()).spawn();
    let agent = Running(agent.expect("the test sees to it"));
    let job = place.ok(&["job", "submit", "--id", "j", "--watch", "--", "true"]);
    assert!(!job.is_empty());
    agent.stop();
    master.stop();
    for part in ["an executor registered", "a job was accepted", "a job ended"] {
        assert!(said("first").contains(part), "`{part}` is news:\n{}", said("first"));
    }
    let master = place.server(&place.members(), log("second"), &[]);
    place.ok(&["job", "show", "j"]);
    master.stop();
    let said = said("second");
    assert!(!said.contains("a job") && !said.contains("an executor registered"), "{said}");
    assert!(said.contains("leads") && said.lines().count() < 12, "{said}");
}

#[test]
fn a_master_keeps_its_saved_members_when_the_settings_change() {
    let place = Place::new("members");
    let master = place.server(&place.members(), Stdio::null(), &[]);
    place.ok(&["kv", "put", "a", "1"]);
    master.stop();
    let other = ReservedPort::new().expect("the test sees to it");
    let more = format!("{},2={}/127.0.0.1:1", place.members(), other.address());
    let log = File::create(place.file("log")).expect("the test sees to it");
    let master = place.server(&more, log, &[]);
    assert_eq!(place.ok(&["kv", "get", "a"]), b"1", "it leads alone, as it did");
    master.stop();
    let said = fs::read_to_string(place.file("log")).expect("the test sees to it");
    assert!(said.contains("the settings name other members"), "{said}");
    // The directory of another cluster is still refused.
    let data = place.file("data");
    let foreign = format!("1={}/127.0.0.1:1", other.address());
    for (members, token, part) in [(&foreign, "", "none of these"), (&place.members(), "t", "cluster_token")]
    {
        let words =
            ["server", "--node", "1", "--members", members, "--data-dir", &data, "--cluster-token", token];
        let output = quorate(&words).output().expect("the test sees to it");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(1) && text.contains(part), "{text}");
    }
}

#[test]
fn the_command_line_prints_keys_and_values_unchanged() {
    let place = Place::new("bytes");
    let master = place.server(&place.members(), Stdio::null(), &[]);
    let all: Vec<u8> = (0..=255).collect();
    let put = |key: &str, value: &[u8]| {
        let mut command =
            place.cli(&["kv", "put", key, "-"]).stdin(Stdio::piped()).spawn().expect("the test sees to it");
        command.stdin.take().expect("the test sees to it").write_all(value).expect("the test sees to it");
        assert!(command.wait_with_output().expect("the test sees to it").status.success());
    };
    put("all", &all);
    assert_eq!(place.ok(&["kv", "get", "all"]), all);
    put("long", &vec![b'x'; 1 << 20]);
    place.ok(&["kv", "list"]);
    // Every key that `kv list` prints can be given to `kv get`.
    for key in ["a\\b", "it's \"that\"", "\u{2603} k", "-0", "--help"] {
        place.ok(&["kv", "put", "--", key, key]);
    }
    for key in place.ok(&["kv", "list", "--null"]).split(|byte| *byte == 0).filter(|key| !key.is_empty()) {
        let key = std::str::from_utf8(key).expect("the test sees to it");
        let value = place.ok(&["kv", "get", "--", key]);
        assert!(["all", "long"].contains(&key) || value == key.as_bytes(), "{key}");
    }
    let help = place.run(&["kv", "put", "all", "--help"]);
    let text = String::from_utf8_lossy(&help.stderr);
    assert!(help.status.code() == Some(2) && text.contains("-- --help"), "{text}");
    // A reader that closes the pipe ends the command without an error.
    let mut list = place.cli(&["kv", "list"]).spawn().expect("the test sees to it");
    list.stdout.take().expect("the test sees to it").read_exact(&mut [0; 3]).expect("the test sees to it");
    let output = list.wait_with_output().expect("the test sees to it");
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    snapshots(&place);
    master.stop();
}

/// Saves snapshots to files, links, pipes and the standard output. Only their owner may read new files.
fn snapshots(place: &Place) {
    let whole = |words: &[&str], from: Stdio| {
        let output = place.cli(words).stdin(from).output().expect("the test sees to it");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success() && text.contains("whole"), "{output:?}");
    };
    let file = place.file("saved");
    let link = place.file("link");
    let pipe = place.file("pipe");
    symlink(&file, &link).expect("the test sees to it");
    whole(&["snapshot", "save", &link], Stdio::null());
    assert!(fs::symlink_metadata(&link).expect("the test sees to it").is_symlink());
    assert_eq!(fs::metadata(&file).expect("the test sees to it").permissions().mode() & 0o777, 0o600);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("the test sees to it");
    whole(&["snapshot", "save", "--overwrite", &file], Stdio::null());
    assert_eq!(
        fs::metadata(&file).expect("the test sees to it").permissions().mode() & 0o777,
        0o640,
        "as its owner had it"
    );
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("the test sees to it").success());
    let reader = place.cli(&["snapshot", "status", &pipe]).spawn().expect("the test sees to it");
    whole(&["snapshot", "save", &pipe], Stdio::null());
    assert!(reader.wait_with_output().expect("the test sees to it").status.success());
    assert!(fs::metadata(&pipe).expect("the test sees to it").file_type().is_fifo());
    let saved = place.run(&["snapshot", "save", "-"]);
    assert!(saved.status.success() && String::from_utf8_lossy(&saved.stderr).contains("whole"), "{saved:?}");
    let copy = place.file("copy");
    fs::write(&copy, &saved.stdout).expect("the test sees to it");
    whole(&["snapshot", "status", "-"], File::open(&copy).expect("the test sees to it").into());
    let data = place.file("restored");
    let members = place.members();
    let words = ["snapshot", "restore", "-", "--node", "1", "--members", &members, "--data-dir", &data];
    let restored = place
        .cli(&words)
        .stdin(File::open(&copy).expect("the test sees to it"))
        .output()
        .expect("the test sees to it");
    assert!(restored.status.success() && Path::new(&data).join("identity").exists(), "{restored:?}");
}

/// Counts the numbers that a double cannot hold, and checks that each has a field beside it with its digits as text.
fn large_numbers(value: &serde_json::Value) -> usize {
    let Some(fields) = value.as_object() else {
        return value.as_array().into_iter().flatten().map(large_numbers).sum();
    };

    let mut count = 0;
    for (name, field) in fields {
        if field.as_u64().is_some_and(|number| number > 1 << 53) {
            assert_eq!(value[format!("{name}_text")], field.to_string(), "{name} in {value}");
            count += 1;
        }
        count += large_numbers(field);
    }
    count
}

#[test]
fn a_timestamp_in_json_is_also_there_as_text() {
    let place = Place::new("timestamps");
    let _master = place.server(&place.members(), Stdio::null(), &[]);

    // The catalog needs a feature level that a new cluster reaches a moment after its start.
    let begun = Instant::now();
    while !place.run(&["collection", "create", "photos", "--field", "id:int64:key"]).status.success() {
        assert!(begun.elapsed() < SOON, "no collection can be created");
        std::thread::sleep(Duration::from_millis(50));
    }

    for command in [
        "tso get",
        "collection list",
        "collection watch --after 0 --count 1",
        "partition list photos",
        "tenant create acme",
    ] {
        let words: Vec<&str> = command.split(' ').chain(["-o", "json"]).collect();
        let value = serde_json::from_slice(&place.ok(&words)).unwrap();
        assert!(large_numbers(&value) > 0, "{command} prints no timestamp: {value}");
    }
}

#[test]
fn lock_and_elect_pass_on_the_exit_code_only_if_asked() {
    let place = Place::new("exit-codes");
    let _master = place.server(&place.members(), Stdio::null(), &[]);

    // Leases need a feature level that a new cluster reaches a moment after its start.
    let begun = Instant::now();
    while !place.run(&["lock", "door", "--", "true"]).status.success() {
        assert!(begun.elapsed() < SOON, "no lock can be taken");
        std::thread::sleep(Duration::from_millis(50));
    }

    for command in ["lock door", "elect --name boss"] {
        for (flag, script, code) in [
            ("", "exit 7", 1),
            ("--child-exit-code", "exit 7", 7),
            ("--child-exit-code", "kill -9 $$", 137),
            ("--child-exit-code", "exit 0", 0),
        ] {
            let flags = command.split(' ').chain(flag.split_whitespace());
            let words: Vec<&str> = flags.chain(["--", "sh", "-c", script]).collect();
            let output = place.run(&words);
            assert_eq!(output.status.code(), Some(code), "{words:?}: {output:?}");
        }
    }

    assert_eq!(
        place.run(&["lock", "door", "--child-exit-code"]).status.code(),
        Some(2),
        "it needs a command"
    );
}
