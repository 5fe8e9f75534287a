//! Bugs that hardly any seed of the simulator finds: each names a test that notices it.

use crate::{Places, bugs::Bug};
use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, ExitCode, Stdio},
};

/// Runs each named test with its bug, where it must fail, and without, where it must pass. With the `features` of the last test build,
/// nothing is built again.
///
/// # Errors
/// The tests cannot be built, or a named test does not exist.
pub(crate) fn check(places: &Places, bugs: &[Bug], features: &[String]) -> Result<ExitCode, String> {
    let programs = programs(places, features)?;
    let mut unnoticed = Vec::new();
    let mut passing = BTreeSet::new();
    let mut count = 0;
    for bug in bugs {
        let Some((program, test)) = &bug.test else { continue };
        let path = find(&programs, program, test).map_err(|why| format!("{}: {why}", bug.name))?;
        let runs = |planted: &str| passes(places, path, test, planted);
        // Many bugs share one test, which may be long.
        if passing.insert((program, test)) && !runs("")? {
            return Err(format!("{}: {program} {test} fails without the bug", bug.name));
        }
        count += 1;
        if runs(&bug.name)? {
            unnoticed.push(format!("{} by {program} {test}", bug.name));
        }
    }
    println!("{} of {count} bugs are noticed by their tests", count - unnoticed.len());
    for bug in &unnoticed {
        println!("not noticed: {bug}");
    }
    Ok(if unnoticed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The test binaries of the copy.
fn programs(places: &Places, features: &[String]) -> Result<Vec<String>, String> {
    let mut cargo = places.cargo();
    cargo
        .args(["test", "--no-run", "--locked", "--workspace", "--message-format", "json-render-diagnostics"])
        .args(features);
    let built = cargo.stderr(Stdio::inherit()).output().map_err(|error| format!("cargo: {error}"))?;
    if !built.status.success() {
        return Err("the tests cannot be built".to_owned());
    }
    // Only messages with the path of a program matter: https://doc.rust-lang.org/cargo/reference/external-tools.html
    let text = String::from_utf8_lossy(&built.stdout).into_owned();
    let path = |line: &str| Some(line.split_once("\"executable\":\"")?.1.split_once('"')?.0.to_owned());
    Ok(text.lines().filter_map(path).collect())
}

/// The binary of this name that has the test. Several crates can have a test binary of the same name.
fn find<'a>(programs: &'a [String], name: &str, test: &str) -> Result<&'a Path, String> {
    let has_name = |path: &&Path| {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        file.rsplit_once('-').is_some_and(|(stem, _)| stem == name)
    };

    for path in programs.iter().map(Path::new).filter(has_name) {
        let listed = Command::new(path).args(["--list", "--exact", test]).output();
        let listed = listed.map_err(|error| format!("{}: {error}", path.display()))?;
        if String::from_utf8_lossy(&listed.stdout).contains(&format!("{test}: test")) {
            return Ok(path);
        }
    }
    Err(format!("no test binary named {name} has the test {test}"))
}

/// Whether one test passes.
fn passes(places: &Places, program: &Path, test: &str, bug: &str) -> Result<bool, String> {
    let mut command = Command::new(program);
    command.args(["--exact", test]).current_dir(&places.copy).stderr(Stdio::null());
    if !bug.is_empty() {
        command.env("QUORATE_BUG", bug);
    }
    let output = command.output().map_err(|error| format!("{}: {error}", program.display()))?;
    let said = String::from_utf8_lossy(&output.stdout);
    // A run without any test is reported as a success.
    if !said.contains("running 1 test") {
        return Err(format!("{}: there is no test {test}", program.display()));
    }
    Ok(output.status.success())
}
