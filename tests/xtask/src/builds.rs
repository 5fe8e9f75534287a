//! The builds that stages share.

use crate::{
    needs::Need,
    shell::{Outcome, Run as _, WRAPPER, at, cargo, empty_directory, root, target, words},
    step::{Action, Load, Step},
};
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The commit of the last release.
macro_rules! released_commit {
    () => {
        "7da0ec59"
    };
}

pub(crate) const LAST_RELEASE: &str = released_commit!();
/// The commits of all releases.
pub(crate) const HISTORY: Need = Need::Other {
    probe: concat!("git cat-file -e ", released_commit!()),
    advice: "it needs the history, with the releases: run `git fetch --unshallow`",
};

/// The test command of the README.
pub(crate) const WORKSPACE_TESTS: &str = "test --workspace --locked";
/// Builds for madsim, in a directory of their own, because every crate is built anew for it.
const SIMULATED: &str = "--locked --target-dir target-sim --config target.'cfg(all())'.rustflags=['--cfg=madsim','--cfg=tokio_unstable']";
/// The crates that have a simulated build. Every command names the same ones, or cargo takes other features and builds again.
const SIMULATED_CRATES: &str =
    "--profile seeds --package quorate-sim --package quorate-net --package quorate-client";

/// The integration tests that do more in an optimised build. The others would repeat the stage `unit`.
pub(crate) const OPTIMISED_TESTS: [&str; 4] = ["determinism", "plans", "seeds", "tapes"];
/// Those that only the simulated build has, or that run on the stack level there.
pub(crate) const STACK_TESTS: [&str; 3] = ["application", "simulated", "stack"];

const fn build(name: &'static str, load: Load, action: fn() -> Outcome) -> Step {
    Step { name, load, needs: &[], after: &[], action: Action::Call(action) }
}

/// The tests of the workspace, with the examples and the simulator.
pub(crate) static TESTS: Step =
    build("build tests", Load::Builds, || cargo(WORKSPACE_TESTS).arg("--no-run").run());

/// `quorate` with the features of a release, unless the user has named a program.
pub(crate) static SHIPPED: Step = build("build shipped", Load::Builds, || {
    if env::var_os("QUORATE_BIN").is_some() { Ok(()) } else { variant("shipped", "--package quorate") }
});

/// `quorate` with one more feature level. It is one of the examples that [`TESTS`] builds.
pub(crate) static NEXT: Step = build("build next", Load::Builds, || {
    cargo("build --locked --workspace --example next_format").run()?;

    // Tests find the processes of `quorate` by the name of its file.
    let folder = target("next/debug");
    empty_directory(&folder)?;
    fs::hard_link(target("debug/examples/next_format"), folder.join("quorate")).map_err(at(&folder))
});

pub(crate) static TRACES: Step =
    build("build traces", Load::Builds, || variant("traces", "--package quorate --features otel"));

pub(crate) static RELEASE: Step =
    build("build release", Load::Builds, || cargo("build --locked --release").run());

/// The sources and the program of the last release.
pub(crate) static RELEASED: Step =
    Step { needs: &[HISTORY], ..build("build released", Load::Builds, build_released) };

/// The simulator on madsim, optimised. It runs the core level as well.
pub(crate) static SIMULATOR: Step = build("build simulator", Load::Simulates, || {
    simulated_tests("test --no-run").args(only_tests(&OPTIMISED_TESTS)).args(only_tests(&STACK_TESTS)).run()
});

/// The same from the copy of the sources in which bugs can be planted.
pub(crate) static PLANTED: Step =
    build("build planted", Load::Simulates, || planted_tests().arg("--no-run").run());

/// Gives a build of `quorate` a directory of its own, where no other build replaces it. What it is made of is shared.
fn variant(name: &str, arguments: &str) -> Outcome {
    cargo("build --locked")
        .args(arguments.split(' '))
        .arg("--target-dir")
        .arg(target(name))
        .env("CARGO_BUILD_BUILD_DIR", target(""))
        .env_remove(WRAPPER)
        .run()
}

pub(crate) fn shipped_program() -> PathBuf {
    env::var_os("QUORATE_BIN").map_or_else(|| target("shipped/debug/quorate"), |named| root().join(named))
}

pub(crate) fn simulated_tests(command: &str) -> Command {
    cargo(&format!("{command} {SIMULATED_CRATES} {SIMULATED}"))
}

/// Cargo's arguments that select these integration tests.
pub(crate) fn only_tests<'a>(names: &[&'a str]) -> Vec<&'a str> {
    names.iter().flat_map(|name| ["--test", name]).collect()
}

/// It runs in `target/planted`, so its programs are below that, and replace none of the real sources.
pub(crate) fn planted_tests() -> Command {
    let mut tests = simulated_tests("planted test");
    tests.args(["--test", "*"]).env("CARGO_BUILD_BUILD_DIR", root().join("target-sim"));
    tests
}

pub(crate) fn simulator(program: &str) -> PathBuf {
    root().join("target-sim/seeds").join(program)
}

pub(crate) fn planted_simulator(program: &str) -> PathBuf {
    root().join("target/planted/target-sim/seeds").join(program)
}

/// Puts the sources of a commit into `sources` of this folder, and returns that path.
pub(crate) fn extract(commit: &str, folder: &Path) -> Outcome<PathBuf> {
    let sources = folder.join("sources");
    let archive = folder.join("sources.tar");
    empty_directory(&sources)?;

    // The files get the time of the commit, so cargo builds them only once.
    words("git", "archive --output").arg(&archive).arg(commit).run()?;
    words("tar", "--extract --file").arg(&archive).current_dir(&sources).run()?;
    Ok(sources)
}

fn build_released() -> Outcome {
    let folder = target("released");
    let stamp = folder.join("commit");

    // Cargo would take what it has built of an earlier release for fresh, because the sources look older than that.
    if !fs::read_to_string(&stamp).is_ok_and(|commit| commit == LAST_RELEASE) {
        empty_directory(&folder)?;
        fs::write(&stamp, LAST_RELEASE).map_err(at(&stamp))?;
    }
    let sources = extract(LAST_RELEASE, &folder)?;

    let mut build = cargo("build --locked --config profile.dev.debug=false");
    for package in ["quorate-core", "quorate-proto"] {
        build.arg("--config").arg(format!("profile.dev.package.{package}.opt-level=0"));
    }
    build.env("CARGO_TARGET_DIR", &folder).current_dir(&sources).run()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shell::files_in;

    #[test]
    fn the_simulated_build_runs_each_test_that_differs_there() {
        let mut differing = Vec::new();
        for folder in ["sim/tests", "net/tests"] {
            for file in files_in(&root().join(folder), |name| name.contains('.')).unwrap() {
                let source = fs::read_to_string(&file).unwrap();
                if source.contains("debug_assertions") || source.contains("cfg(madsim)") {
                    differing.push(file.file_stem().unwrap().to_string_lossy().into_owned());
                }
            }
        }

        let mut listed = [&OPTIMISED_TESTS[..], &STACK_TESTS].concat();
        listed.sort_unstable();
        differing.sort_unstable();
        assert_eq!(differing, listed);
    }
}
