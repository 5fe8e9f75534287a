//! Every input that was ever kept, and some that nobody chose, without libFuzzer.

use quorate_fuzz::{corpus, explore, reach};
use std::{collections::BTreeSet, fs};

/// Random inputs for each target, and as many that are altered seeds.
const INPUTS: u64 = 2_000;
/// The same for the targets that make whole states, where an input takes a hundred times as long.
const SLOW_INPUTS: u64 = 500;
/// Most files of one corpus, and most bytes of one file.
const FILES: usize = 40;
const FILE_BYTES: usize = 8 * 1024;

fn kept(target: &str) -> Vec<(String, Vec<u8>)> {
    let files = fs::read_dir(corpus::folder(target)).expect("each target has a corpus");
    let read = |file: std::io::Result<fs::DirEntry>| {
        let path = file.expect("a folder can be read").path();
        let name = path.file_name().expect("it has a name").to_string_lossy().into_owned();
        (name, fs::read(&path).expect("a seed can be read"))
    };
    let mut files: Vec<_> = files.map(read).collect();
    files.sort();
    files
}

fn try_all(name: &str, target: fn(&[u8])) {
    let try_one = |which: String, bytes: &[u8]| {
        let result = std::panic::catch_unwind(|| target(bytes));
        assert!(result.is_ok(), "{name}: {which} fails: {bytes:?}");
    };
    let files = kept(name);
    assert!(!files.is_empty(), "{name} has no corpus");
    for (file, bytes) in &files {
        try_one(format!("seed {file}"), bytes);
    }
    let inputs = if ["cluster", "command", "etcd_files"].contains(&name) { SLOW_INPUTS } else { INPUTS };
    for number in 0..inputs {
        try_one(format!("random input {number}"), &explore::input(number));
        let (file, bytes) = &files[usize::try_from(number).unwrap_or(0) % files.len()];
        try_one(format!("seed {file}, altered by {number}"), &explore::altered(bytes, number));
    }
}

/// Makes a test for each target, and lists their names.
macro_rules! targets {
    ($($name:ident),*) => {
        const REPLAYED: &[&str] = &[$(stringify!($name)),*];

        $(#[test]
        fn $name() {
            try_all(stringify!($name), quorate_fuzz::$name);
        })*
    };
}

targets!(
    authority,
    binlog,
    cluster,
    command,
    etcd_files,
    grpc,
    job_file,
    json_route,
    peer_message,
    settings,
    snapshot,
    tape,
    value,
    wal
);

fn assert_applies_every_command(target: &str, applied: fn(&[u8]) -> BTreeSet<String>) {
    let all = reach::all();
    assert!(all.contains("tag 160") && all.contains("EngineChange.put"), "they are found wrongly: {all:?}");

    let applied: BTreeSet<String> = kept(target).iter().flat_map(|(_, bytes)| applied(bytes)).collect();
    let missed = Vec::from_iter(all.difference(&applied));
    assert!(missed.is_empty(), "the corpus of {target} never applies {missed:?}: see fuzz/README.md");
}

#[test]
fn the_corpus_of_command_applies_every_command() {
    assert_applies_every_command("command", reach::of_command);
}

#[test]
fn the_corpus_of_cluster_commits_every_command() {
    assert_applies_every_command("cluster", reach::of_cluster);
}

#[test]
fn the_corpus_of_each_target_is_small_and_is_replayed() {
    assert_eq!(REPLAYED, quorate_fuzz::TARGETS.map(|(name, _)| name));
    assert_eq!(REPLAYED.len(), fs::read_dir(corpus::folder("")).unwrap().count(), "a folder has no target");

    for target in REPLAYED {
        let files = kept(target);
        assert!(files.len() <= FILES, "{target}: {} files, at most {FILES} are kept", files.len());
        let large = files.iter().find(|(_, bytes)| bytes.len() > FILE_BYTES);
        assert!(large.is_none(), "{target}: {large:?} is over {FILE_BYTES} bytes");
    }
}

#[test]
fn the_corpus_holds_every_seed_as_it_is_made() {
    assert!(corpus::all() == corpus::all(), "seeds are the same each time");
    for (target, seeds) in corpus::all() {
        let files = kept(target);
        // A seed of an older format is refused at its first bytes, and tries nothing.
        let stale = seeds.iter().find(|seed| !files.contains(seed)).map(|(name, _)| name);
        assert!(stale.is_none(), "{target}: {stale:?} is not as it is made: cargo run --example make-corpus");
    }
}
