//! Finds or builds the programs under test.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::OnceLock,
};

/// The program that `QUORATE_BIN` names; otherwise the `quorate` that `cargo test --workspace` builds.
///
/// Cargo gives that one the simulator's features of the core, where they lie idle. `cargo xtask` names one without them.
///
/// # Panics
/// If it cannot be built, or is not there.
#[must_use]
pub fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| named("QUORATE_BIN").unwrap_or_else(|| of_the_workspace("quorate")))
}

/// The program that `QUORATE_NEXT_BIN` names: `quorate` with one more feature level.
///
/// # Panics
/// If it is not named, or is not there.
#[must_use]
pub fn next_binary() -> &'static Path {
    static NEXT: OnceLock<PathBuf> = OnceLock::new();
    NEXT.get_or_init(|| named("QUORATE_NEXT_BIN").expect("QUORATE_NEXT_BIN is set: run `cargo xtask system`"))
}

/// The program that `QUORATE_SIM_BIN` names; otherwise the `quorate-sim` that `cargo test --workspace` builds.
///
/// # Panics
/// If it cannot be built, or is not there.
#[must_use]
pub fn simulator() -> &'static Path {
    static SIMULATOR: OnceLock<PathBuf> = OnceLock::new();
    SIMULATOR.get_or_init(|| named("QUORATE_SIM_BIN").unwrap_or_else(|| of_the_workspace("quorate-sim")))
}

/// With a test among the targets, cargo takes the features that `cargo test --workspace` has, and builds nothing again after it.
fn of_the_workspace(program: &str) -> PathBuf {
    build(sources(), &["build", "--quiet", "--workspace", "--bin", program, "--test", "e2e"])
}

/// The root of the original sources, even if the tests were built from the copy for planted bugs.
#[must_use]
pub fn sources() -> &'static Path {
    static SOURCES: OnceLock<PathBuf> = OnceLock::new();
    SOURCES
        .get_or_init(|| std::env::var_os("QUORATE_SOURCES").map_or_else(|| root().to_owned(), PathBuf::from))
}

/// The root of the workspace.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are a folder of the workspace")
}

/// The program that an environment variable names.
fn named(variable: &str) -> Option<PathBuf> {
    let path = sources().join(std::env::var_os(variable)?);
    assert!(path.is_file(), "{variable} is {}: there is no such file", path.display());
    Some(path)
}

/// Builds a program with cargo in this directory, and returns its path. The arguments must contain `--bin` and its name.
///
/// # Panics
/// If it cannot be built.
#[must_use]
pub fn build(directory: &Path, words: &[&str]) -> PathBuf {
    let name = words.iter().skip_while(|word| **word != "--bin").nth(1).expect("the words name a program");

    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(words).args(["--message-format", "json-render-diagnostics"]).current_dir(directory);

    // Cargo has set these for the test. Build scripts watch some of them, and would run again.
    for (variable, _) in std::env::vars_os() {
        let text = variable.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&variable);
        }
    }

    let built = cargo.stderr(Stdio::inherit()).output().expect("cargo can be started");
    assert!(built.status.success(), "`cargo {}` failed", words.join(" "));

    let executable = |line: &str| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let of = &message["target"];
        let wanted = of["name"] == *name && of["kind"][0] == "bin" && message["profile"]["test"] == false;
        wanted.then(|| message["executable"].as_str().map(PathBuf::from))?
    };
    let messages = String::from_utf8_lossy(&built.stdout);
    messages.lines().find_map(executable).expect("cargo names the program that it built")
}
