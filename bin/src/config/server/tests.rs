//! Tests of reading and printing a master's settings.

use super::*;
use crate::config::{file, layer::Origin};
use std::{path::Path, time::Duration};

const LEAST: &str = "node = 1\ndata_dir = \"/tmp/x\"\n";
const MEMBERS: &str = "[members]\n1 = { peer = \"127.0.0.1:2\", client = \"127.0.0.1:1\" }\n";

fn layer(text: &str) -> Layer {
    file::parse(text, Path::new("q.toml"), ServerRole::KEYS, ServerRole::COMMAND).unwrap()
}

fn refused(text: &str) -> Failure {
    ServerSettings::resolve(&layer(text), None).unwrap_err()
}

#[test]
fn a_minimal_file_gives_the_defaults() {
    let settings = ServerSettings::resolve(&layer(&format!("{LEAST}{MEMBERS}")), None).unwrap();
    assert_eq!(settings.timing, Timing::default());
    assert_eq!(settings.lease, LeaseTimes::default());
    assert_eq!(settings.listen_peer, "127.0.0.1:2");
    assert_eq!(settings.listen_client, "127.0.0.1:1");
}

#[test]
fn a_small_disk_quota_shortens_the_log() {
    const MIB: u64 = 1 << 20;
    let log = |text: &str| {
        let layer = layer(&format!("{LEAST}held_log = \"200MiB\"\n{text}{MEMBERS}"));
        let bytes = ServerSettings::resolve(&layer, None).unwrap().core().log_bytes;
        (bytes.snapshot / MIB, bytes.trailing / MIB, bytes.held / MIB)
    };
    assert_eq!(log(""), (128, 64, 200));
    assert_eq!(log("disk.quota = \"256MiB\"\n"), (32, 16, 64));
    assert_eq!(log("disk.quota = \"100GiB\"\n"), (128, 64, 200));
}

#[test]
fn a_snapshot_rate_too_low_to_catch_up_is_refused() {
    let failure = refused(&format!("{LEAST}snapshot_rate = \"64\"\n{MEMBERS}"));
    assert!(failure.message.contains("snapshot_rate") && failure.message.contains("64KiB"), "{failure}");
    for right in ["0", "64KiB"] {
        let layer = layer(&format!("{LEAST}snapshot_rate = \"{right}\"\n{MEMBERS}"));
        assert!(ServerSettings::resolve(&layer, None).is_ok(), "{right}");
    }
}

#[test]
fn the_printed_configuration_gives_the_same_settings() {
    let text = format!(
        "{LEAST}cluster_token = \"a \\\"b\\\"\"\ntiming.heartbeat = \"61ms\"\nrecord_tape = \"/tmp/t\"\nrecord_tape_limit = \"3MiB\"\nthreads = 3\n{MEMBERS}"
    );
    let settings = ServerSettings::resolve(&layer(&text), None).unwrap();
    assert_eq!(ServerSettings::resolve(&layer(&settings.to_toml()), None).unwrap(), settings);
    assert_eq!(settings.timing.heartbeat, Duration::from_millis(61));
    assert_eq!(settings.threads, 3);
    assert_eq!((settings.tape, settings.tape_limit), (Some(PathBuf::from("/tmp/t")), 3 << 20));
}

#[test]
fn every_key_is_in_the_printed_configuration() {
    let given = layer(&format!("listen.probes = '127.0.0.1:9'\nauth.token_ttl = '1m'\n{LEAST}{MEMBERS}"));
    let printed = layer(&ServerSettings::resolve(&given, None).unwrap().to_toml());
    let is_due =
        |name: &str| given.get(name).is_some() || !AS_GIVEN.iter().any(|table| name.starts_with(table));
    for key in ServerRole::KEYS.iter().filter(|key| is_due(key.name)) {
        assert!(printed.get(key.name).is_some(), "{} is not printed", key.name);
    }
}

#[test]
fn missing_settings_are_named() {
    assert!(refused("").message.starts_with("members is missing"));
    assert!(refused(MEMBERS).message.starts_with("node is missing"));
    assert!(refused(&format!("node = 1\n{MEMBERS}")).message.starts_with("data_dir is missing"));
    let failure = refused(&format!("node = 7\ndata_dir = \"/tmp/x\"\n{MEMBERS}"));
    assert_eq!(failure.message, "q.toml, line 1: node is 7, but the members are 1");
}

#[test]
fn a_grace_too_small_for_the_lease_is_refused_with_its_line() {
    let failure = refused(&format!("{LEAST}executor.grace = \"600ms\"\n{MEMBERS}"));
    assert!(failure.message.starts_with("q.toml, line 3: executor.grace"), "{failure}");
    assert!(failure.message.contains("600ms"), "{failure}");
}

#[test]
fn a_leader_whose_disk_hangs_steps_down_within_an_election_timeout() {
    let read = |text: &str| ServerSettings::resolve(&layer(&format!("{LEAST}{text}{MEMBERS}")), None);
    let failure = read("timing.disk_stall = \"401ms\"\n").unwrap_err();
    assert!(failure.message.starts_with("q.toml, line 3: timing.disk_stall is 401ms"), "{failure}");
    assert!(failure.message.contains("at most 400ms"), "{failure}");
    let stall = |text| read(text).unwrap().timing.disk_stall.as_millis();
    assert_eq!(stall("timing.election_max = \"2s\"\ntiming.disk_stall = \"1950ms\"\n"), 1_950);
    assert_eq!(stall("timing.election_max = \"2s\"\n"), 400);
    assert_eq!(stall("timing.heartbeat = \"60ms\"\n"), 390);
}

#[test]
fn a_listen_address_for_others_needs_insecure() {
    let text = format!("{LEAST}listen.client = \"0.0.0.0:7701\"\n{MEMBERS}");
    let failure = refused(&text);
    assert!(failure.message.starts_with("q.toml, line 3: listen.client is 0.0.0.0:7701"), "{failure}");
    let mut over = Layer::default();
    over.set("insecure", "true".to_owned(), Origin::Flag("insecure"));
    assert!(ServerSettings::resolve(&layer(&text).under(over), None).unwrap().insecure);
}
