//! Places in the checkout, and running other programs.

use std::{
    env,
    ffi::OsStr,
    fmt::Display,
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// A failure is a sentence for the person who runs the tests.
pub(crate) type Outcome<T = ()> = Result<T, String>;

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this is tests/xtask")
}

/// A path in the directory that cargo builds in.
pub(crate) fn target(path: &str) -> PathBuf {
    root().join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into())).join(path)
}

/// The variable that names a program through which cargo compiles the members of the workspace.
pub(crate) const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// Whether clippy is the compiler of unoptimised builds.
pub(crate) fn lints_on_builds() -> bool {
    env::var_os("LINT_ON_BUILDS").is_some()
}

/// A program that runs in the root of the checkout, and asks no questions.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root()).stdin(Stdio::null());

    // Cargo has set these for xtask. Build scripts watch some of them, and would run again.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }

    // Tests call cargo too, and would build everything again with another wrapper.
    if lints_on_builds() {
        command.env(WRAPPER, root().join(".ci/lint-and-build"));
    }
    command
}

/// A program with arguments that are separated by spaces. Paths are added with [`Command::arg`].
pub(crate) fn words(program: impl AsRef<OsStr>, arguments: &str) -> Command {
    let mut command = command(program);
    command.args(arguments.split_whitespace());
    command
}

pub(crate) fn cargo(arguments: &str) -> Command {
    words("cargo", arguments)
}

/// Ways to run a command, which all fail unless it ends with 0.
pub(crate) trait Run {
    fn run(&mut self) -> Outcome;

    /// Returns what it printed to stdout.
    fn read(&mut self) -> Outcome<String>;

    /// Counts as one test in the summary.
    fn check(&mut self, name: &str) -> Outcome {
        counted(name, self.run())
    }
}

impl Run for Command {
    fn run(&mut self) -> Outcome {
        let status = self.status().map_err(|error| format!("{}: {error}", shown(self)))?;
        if status.success() { Ok(()) } else { Err(format!("{} failed: {status}", shown(self))) }
    }

    fn read(&mut self) -> Outcome<String> {
        let output =
            self.stderr(Stdio::inherit()).output().map_err(|error| format!("{}: {error}", shown(self)))?;
        if !output.status.success() {
            return Err(format!("{} failed: {}", shown(self), output.status));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Prints the line by which the summary counts a check that no test runner knows of.
pub(crate) fn counted(name: &str, outcome: Outcome) -> Outcome {
    println!("check {name} ... {}", if outcome.is_ok() { "ok" } else { "FAILED" });
    outcome
}

fn shown(command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    format!("`{}`", words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" "))
}

/// Names the file in an error.
pub(crate) fn at<E: Display>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// Makes a directory below [`target`] anew, empty.
pub(crate) fn empty_directory(path: &Path) -> Outcome {
    assert!(path.starts_with(target("")), "{} is not ours to delete", path.display());

    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => fs::create_dir_all(path).map_err(at(path)),
    }
}

/// The entries of a directory whose names fit.
pub(crate) fn files_in(directory: &Path, fits: impl Fn(&str) -> bool) -> Outcome<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(at(directory))? {
        let entry = entry.map_err(at(directory))?;
        if fits(&entry.file_name().to_string_lossy()) {
            found.push(entry.path());
        }
    }
    Ok(found)
}
