//! Stages with real processes.

use crate::{
    builds::{WORKSPACE_TESTS, planted_simulator, shipped_program, simulator},
    checks, dist,
    needs::namespace_flags,
    shell::{Outcome, Run as _, at, cargo, counted, root, target, words},
    tools,
};
use std::{env, fs, path::Path, process::Command};

/// The one end-to-end test that needs the simulator with planted bugs.
pub(crate) const TAPE_UNDER_A_BUG: &str = "differs_under_a_planted_bug";

/// The folders of `tests/python` that leave slow tests to the stage `extended`.
pub(crate) const EXTENDED_FOLDERS: [&str; 6] = ["etcd", "election", "http", "jobs", "security", "sources"];
/// The exit code of pytest when it has selected no test.
const NO_TESTS: i32 = 5;

/// A leader steps down if its sync waits for what a build has written, so the files of the servers are in memory.
const SET_UP_NAMESPACE: &str = r#"ip link set lo up && mount -t tmpfs tmpfs "$TMPDIR" && exec "$@""#;

pub(crate) fn unit(filter: &[String]) -> Outcome {
    cargo(WORKSPACE_TESTS).args(["--no-fail-fast", "--"]).args(filter).env_remove("QUORATE_BIN").run()
}

/// The end-to-end tests that [`unit`] leaves out.
pub(crate) fn system(filter: &[String]) -> Outcome {
    end_to_end(&shipped_program()).args(["--ignored", "--skip", TAPE_UNDER_A_BUG]).args(filter).run()
}

pub(crate) fn e2e(filter: &[String]) -> Outcome {
    all_end_to_end(&shipped_program(), filter)
}

pub(crate) fn optimised(filter: &[String]) -> Outcome {
    let program = target("release/quorate");
    all_end_to_end(&program, filter)?;

    if filter.is_empty() {
        counted("the size of the program", dist::check_size(&program))?;
    }
    Ok(())
}

fn all_end_to_end(program: &Path, filter: &[String]) -> Outcome {
    end_to_end(program).args(["--include-ignored", "--skip", TAPE_UNDER_A_BUG]).args(filter).run()
}

/// Further arguments go to the test harness.
pub(crate) fn end_to_end(program: &Path) -> Command {
    let mut tests = cargo(WORKSPACE_TESTS);
    tests.args(["--test", "e2e", "--"]);
    tests.env("QUORATE_BIN", program).env("QUORATE_NEXT_BIN", target("next/debug/quorate"));
    tests
}

pub(crate) fn pytest(stage: &str, folder: &str, filter: &[String]) -> Outcome {
    alone_with_pytest(stage, folder)?.args(filter).run()
}

/// Each folder gets a pytest of its own, because their modules have the same names.
pub(crate) fn extended(filter: &[String]) -> Outcome {
    checks::all(EXTENDED_FOLDERS.map(|folder| {
        let status = alone_with_pytest("extended", folder)?.args(filter).status();
        let status = status.map_err(at(Path::new("unshare")))?;

        // A filter need not match in every folder. The stage fails if it matches in none.
        let is_filtered_out = !filter.is_empty() && status.code() == Some(NO_TESTS);
        if status.success() || is_filtered_out {
            Ok(())
        } else {
            Err(format!("pytest failed in tests/python/{folder}: {status}"))
        }
    }))
}

pub(crate) fn timeline(filter: &[String]) -> Outcome {
    let simulator = planted_simulator("quorate-sim");
    alone_with_pytest("timeline", "timeline")?.env("QUORATE_SIM_BIN", simulator).args(filter).run()
}

pub(crate) fn dependencies(filter: &[String]) -> Outcome {
    // cargo-deny reads the crates of all systems, and has no network.
    cargo("fetch --locked").run()?;
    pytest("dependencies", "dependencies", filter)
}

pub(crate) fn package(filter: &[String]) -> Outcome {
    dist::pack(&target("release/quorate"), &target("package/files"))?;
    pytest("package", "package", filter)
}

pub(crate) fn cgroups() -> Outcome {
    words(root().join("tests/cgroups"), "").arg(target("release/quorate")).check("the limits of tasks")
}

/// Writes the figures of `docs/reference/performance.md`.
pub(crate) fn performance(options: &[String]) -> Outcome {
    measurement("page.py", options).check("the figures of docs/reference/performance.md")
}

pub(crate) fn counts(options: &[String]) -> Outcome {
    measurement("counts.py", options).check("the counts of requests")
}

pub(crate) fn compare(options: &[String]) -> Outcome {
    measurement("compare.py", options).check("the comparison with etcd and Nomad")
}

pub(crate) fn migration(options: &[String]) -> Outcome {
    measurement("migrating.py", options)
        .env("PYTHONPATH", "tests/python/harness:tests/python/jobs:tests/python/sources")
        .check("the comparison with MariaDB's tools")
}

/// A program of `tests/python/performance`. Unlike those of the tests, its servers keep their files on the real disk.
fn measurement(program: &str, options: &[String]) -> Command {
    let mut python = words("unshare", &namespace_flags());
    python
        .args(["sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(tools::path("python/bin/python"))
        .args(["-u", &format!("tests/python/performance/{program}")])
        .args(options)
        .current_dir(root())
        .env("QUORATE_BIN", target("release/quorate"))
        .env("QUORATE_SIM_BIN", simulator("quorate-sim"))
        .env("PYTHONPATH", "tests/python/harness:tests/python/security")
        .env("PYTHONPYCACHEPREFIX", tools::path("python/cache"));
    python
}

/// Runs pytest in a network where nobody else has any port. What it leaves running ends with it.
fn alone_with_pytest(stage: &str, folder: &str) -> Outcome<Command> {
    // Only a place to mount on: all stages share it, and none sees the files of another.
    let memory = env::temp_dir().join("quorate-tests");
    fs::create_dir_all(&memory).map_err(at(&memory))?;

    let mut pytest = words("unshare", &namespace_flags());
    pytest
        .args(["sh", "-c", SET_UP_NAMESPACE, "sh"])
        .arg(tools::path("python/bin/python"))
        .args(["-u", "-m", "pytest", "--color=no", folder, "--stage", stage])
        .current_dir(root().join("tests/python"))
        .env("QUORATE_BIN", shipped_program())
        .env("TMPDIR", memory)
        .env("PYTHONPYCACHEPREFIX", tools::path("python/cache"))
        // Without that cache, each process of a test compiles all that it imports.
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("GRPC_VERBOSITY", "NONE");
    Ok(pytest)
}
