//! `cargo planted`: a build in which bugs can be switched on, to check that the tests and the simulator notice them.
//!
//! The sources themselves contain no planted bug. Each bug is an edit in `bugs/`. This program copies the sources and makes each edit
//! depend on a switch, so that one build serves for all bugs.

mod bugs;
mod copy;
mod mutants;
mod noticed;
#[cfg(test)]
mod watched;

use bugs::Bug;
use std::{
    env, fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

const USAGE: &str = "\
Runs a command on a copy of the sources in which bugs can be planted. The copy is target/planted; sim/planted/bugs says what each bug is.

Usage: cargo planted COMMAND [ARGUMENT]...

  sim, sim-fast, sim-stack   the simulator, as `cargo sim` runs it, with `bugs` and `--bug`
  mutants --draw NUMBER      builds --sample [default: 40] random changes of the core instead of the planted bugs, and
                             scores the simulator on them; docs/internals/mutants.md has the other options
  noticed                    runs each test that is named to notice a bug: it must fail with its bug, and pass without
  anything else              a command of cargo, in the copy

Examples:
  cargo planted sim bugs                        every bug, and how soon the simulator notices it
  cargo planted sim shrink 0 --bug raft-votes-twice
  cargo planted mutants --draw 7                how many of 40 random bugs the simulator catches
  QUORATE_BUG=raft-votes-twice cargo planted test -p quorate-raft
";

/// The directories.
struct Places {
    /// The sources.
    root: PathBuf,
    copy: PathBuf,
    /// Where cargo builds both the sources and the copy, so that dependencies are built once.
    target: PathBuf,
}

impl Places {
    fn find() -> Self {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        // Tests in the copy start this program too: it must still find the sources.
        let root = env::var_os("QUORATE_SOURCES").map_or_else(|| here.join("../.."), PathBuf::from);
        let root = root.canonicalize().unwrap_or(root);
        let target = env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |it| root.join(it));
        Self { copy: root.join("target/planted"), root, target }
    }

    fn cargo(&self) -> Command {
        let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        cargo
            .current_dir(&self.copy)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("QUORATE_SOURCES", &self.root);
        // Cargo set these variables for this program. They would be wrong for the next one.
        for (name, _) in env::vars_os() {
            if name.to_string_lossy().starts_with("CARGO_PKG_") || name == "CARGO_MANIFEST_DIR" {
                cargo.env_remove(name);
            }
        }
        cargo
    }
}

fn all_bugs(root: &Path) -> Result<Vec<Bug>, String> {
    let directory = root.join("sim/planted/bugs");
    let wrong = |what: &Path, why: &dyn std::fmt::Display| format!("{}: {why}", what.display());
    let entries = fs::read_dir(&directory).map_err(|error| wrong(&directory, &error))?;
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.sort();

    let mut all: Vec<Bug> = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).map_err(|error| wrong(&file, &error))?;
        for bug in bugs::parse(&text).map_err(|error| wrong(&file, &error))? {
            if all.iter().any(|other| other.name == bug.name) {
                return Err(wrong(&file, &format!("{} is there twice", bug.name)));
            }
            all.push(bug);
        }
    }
    Ok(all)
}

/// The command that builds the simulator of the copy, and the path of the program.
fn simulator(places: &Places, which: &str) -> Option<(Command, PathBuf)> {
    let mut build = places.cargo();
    build.args(["build", "--quiet", "--locked", "--package", "quorate-sim"]);
    let stack = which == "sim-stack";
    let (profile, program) = match which {
        "sim" | "sim-stack" => ("sim", if stack { "quorate-sim-stack" } else { "quorate-sim" }),
        "sim-fast" => ("sim-fast", "quorate-sim"),
        _ => return None,
    };
    build.args(["--profile", profile, "--bin", program]);
    let mut target = places.target.clone();
    if stack {
        // The same flags as those of the alias `sim-stack` in .cargo/config.toml.
        target = places.root.join("target-sim");
        build.arg("--target-dir").arg(&target);
        build.args(["--config", "target.'cfg(all())'.rustflags=['--cfg=madsim','--cfg=tokio_unstable']"]);
    }
    Some((build, target.join(profile).join(program)))
}

fn run(arguments: &[String]) -> Result<ExitCode, String> {
    let Some((first, rest)) = arguments.split_first().filter(|(first, _)| !first.starts_with('-')) else {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    };
    let places = Places::find();
    if first == "mutants" {
        return execute(mutants::prepare(&places, rest)?);
    }

    let bugs = all_bugs(&places.root)?;
    copy::make(&places.root, &places.copy, copy::edited(&places.root, &bugs)?, &bugs)?;
    if first == "noticed" {
        return noticed::check(&places, &bugs, rest);
    }
    let command = if let Some((mut build, program)) = simulator(&places, first) {
        let built = build.status().map_err(|error| format!("cargo: {error}"))?;
        if !built.success() {
            return Ok(ExitCode::FAILURE);
        }
        // It runs in the caller's directory, where its files are expected.
        let mut program = Command::new(program);
        program.args(rest);
        program
    } else {
        let mut cargo = places.cargo();
        cargo.args(arguments);
        cargo
    };
    execute(command)
}

/// Replaces this process, and so returns only if that fails.
fn execute(mut command: Command) -> Result<ExitCode, String> {
    Err(format!("{command:?}: {}", command.exec()))
}

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    run(&arguments).unwrap_or_else(|error| {
        eprintln!("cargo planted: {error}");
        ExitCode::FAILURE
    })
}
