//! Fault points exist only for the simulator: the shipped program contains none.

use quorate_tests::{binary, simulator, sources};
use std::{fs, path::Path, process::Command};

/// The warning of a program that was built with fault points.
const CONFESSION: &str = "fault points are built in:";

/// The names of all fault points, from their declaration in the core.
fn keys() -> Vec<String> {
    let text = fs::read_to_string(sources().join("core/base/src/point.rs")).expect("the core declares them");
    let declared = text.split_once("\npoints! {\n").expect("in one place").1;
    let declared = declared.split_once("\n}\n").expect("which ends").0;
    // The formatter may break the lines of the macro, but a name is always the first text after an equals sign.
    let parts = declared.split('=').skip(1).filter_map(|part| part.split('"').nth(1));
    let keys: Vec<String> = parts.map(str::to_owned).collect();
    assert!(keys.len() >= 12, "{keys:?}");
    keys
}

/// Whether a program contains a text. An unoptimised search of our own would take a minute.
fn holds(program: &Path, text: &str) -> bool {
    let mut grep = Command::new("grep");
    grep.args(["--quiet", "--text", "--fixed-strings", "--regexp", text]).arg(program).env("LC_ALL", "C");

    let status = grep.status().expect("grep can be started");
    assert!(matches!(status.code(), Some(0 | 1)), "grep cannot search {}: {status}", program.display());
    status.success()
}

/// Those of these texts that a program contains.
fn held<'a>(program: &Path, texts: &[&'a str]) -> Vec<&'a str> {
    texts.iter().copied().filter(|text| holds(program, text)).collect()
}

#[test]
#[ignore = "needs a build with the features of a release: cargo xtask system"]
fn the_shipped_program_contains_no_fault_points() {
    let keys = keys();
    let mut texts: Vec<&str> = keys.iter().map(String::as_str).collect();
    texts.push(CONFESSION);
    assert_eq!(held(binary(), &texts), Vec::<&str>::new(), "{}", binary().display());
    assert_eq!(held(simulator(), &texts), texts, "the search does not find what is there");
}
