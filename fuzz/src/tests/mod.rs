//! Every input that was ever kept, and some that nobody chose, without libFuzzer.
//!
//! These are tests of the library, because for a test in `tests/` cargo would link the program of every target. The core's
//! targets are tested in the build without the feature `full`, which is optimised.

#[cfg(feature = "full")]
mod corpus;
#[cfg(feature = "full")]
mod programs;

use crate::{
    Target,
    explore::{self, failure::Program},
};
use std::fs;

/// Random inputs for each target, and as many that are altered seeds.
const INPUTS: u64 = 2_000;
/// The same for the targets that make whole states, where an input takes a hundred times as long.
const SLOW_INPUTS: u64 = 500;

fn kept(target: &str) -> Vec<(String, Vec<u8>)> {
    let folder = crate::home().join("corpus").join(target);
    let files = fs::read_dir(folder).expect("each target has a corpus");
    let read = |file: std::io::Result<fs::DirEntry>| {
        let path = file.expect("a folder can be read").path();
        let name = path.file_name().expect("it has a name").to_string_lossy().into_owned();
        (name, fs::read(&path).expect("a seed can be read"))
    };
    let mut files: Vec<_> = files.map(read).collect();
    files.sort();
    files
}

fn try_all(name: &str, target: Target) {
    let program = Program::new(name, target);
    let try_one = |label: String, bytes: &[u8]| {
        if let Err(report) = program.check(&label, bytes) {
            panic!("{report}");
        }
    };

    let files = kept(name);
    assert!(!files.is_empty(), "{name} has no corpus");
    for (file, bytes) in &files {
        try_one(format!("seed-{file}"), bytes);
    }

    let inputs = if ["cluster", "command", "etcd_files"].contains(&name) { SLOW_INPUTS } else { INPUTS };
    for number in 0..inputs {
        try_one(format!("input-{number}"), &explore::input(number));

        let (file, bytes) = &files[usize::try_from(number).unwrap_or(0) % files.len()];
        try_one(format!("seed-{file}-altered-by-{number}"), &explore::altered(bytes, number));
    }
}

/// Makes a test for each target, and lists their names.
macro_rules! targets {
    ($($name:ident if $build:meta),*) => {
        const REPLAYED: &[&str] = &[$(stringify!($name)),*];

        $(#[test]
        #[cfg($build)]
        fn $name() {
            try_all(stringify!($name), crate::$name);
        })*
    };
}

targets!(
    authority if feature = "full",
    binlog if feature = "full",
    cluster if not(feature = "full"),
    command if not(feature = "full"),
    etcd_files if feature = "full",
    grpc if feature = "full",
    job_file if feature = "full",
    json_route if feature = "full",
    peer_message if not(feature = "full"),
    settings if feature = "full",
    snapshot if feature = "full",
    tape if not(feature = "full"),
    value if feature = "full",
    wal if feature = "full"
);

#[cfg(not(feature = "full"))]
#[test]
fn the_first_inputs_of_the_command_in_the_readme_pass() {
    const README_INPUTS: u64 = 50_000;

    match explore::search::run(
        &Program::new("cluster", crate::cluster),
        0..README_INPUTS,
        std::time::Duration::MAX,
    ) {
        Ok(tried) => assert_eq!(tried, README_INPUTS),
        Err(report) => panic!("{report}"),
    }
}
