//! Stages that only compute: linters, seeds, planted bugs and the fuzz corpus.

use crate::{
    builds::{self, WORKSPACE_TESTS, planted_simulator, simulator},
    shell::{Outcome, Run as _, WRAPPER, cargo, counted, files_in, lints_on_builds, root, target, words},
    suites::{self, TAPE_UNDER_A_BUG},
    tools,
};
use std::{env, path::Path, process::Command, thread, time::SystemTime};

/// So many seeds from 0 on reach every mark.
const SEEDS_FOR_ALL_MARKS: u64 = 20_000;
/// The core, and the crates below it.
const PURE_CRATES: [&str; 4] = ["quorate-base", "quorate-raft", "quorate-election-core", "quorate-core"];

/// The first failure. All checks have run by then, so one run shows all that is wrong.
pub(crate) fn all(outcomes: impl IntoIterator<Item = Outcome>) -> Outcome {
    outcomes.into_iter().collect::<Vec<_>>().into_iter().collect()
}

pub(crate) fn format() -> Outcome {
    let ruff = tools::path("python/bin/ruff");
    all([
        cargo("fmt --all --check").check("rustfmt"),
        cargo("fmt --check --manifest-path fuzz/Cargo.toml").check("rustfmt of fuzz"),
        words(ruff, "format --check --no-cache").check("ruff format"),
    ])
}

/// Clippy on the targets that the arguments select, and on the members that those depend on.
fn clippy(arguments: &str) -> Command {
    let mut clippy = cargo(&format!("clippy {arguments} -- --deny warnings"));
    clippy.env("CARGO_TARGET_DIR", target(""));
    clippy
}

/// Clippy on these targets of the workspace.
fn lint_workspace(targets: &str) -> Outcome {
    let arguments = format!("--locked --workspace {targets}");
    if !lints_on_builds() {
        return clippy(&arguments).run();
    }

    // Clippy is the compiler, and cargo repeats the warnings of whatever is built already.
    let build = || cargo(&format!("build --keep-going {arguments}"));
    build().run()?;
    let messages = build().args(["--quiet", "--message-format", "json"]).read()?;
    if messages.contains(r#""reason":"compiler-message""#) {
        return Err("clippy has printed warnings".to_owned());
    }
    Ok(())
}

pub(crate) fn lint() -> Outcome {
    let python = |program: &str, arguments| words(tools::path("python/bin").join(program), arguments);
    let node =
        |program: &str, arguments| words(tools::path("node/node_modules/.bin").join(program), arguments);

    all([
        python("ruff", "check --no-cache").check("ruff"),
        python("mypy", "--strict --cache-dir")
            .arg(tools::path("python/mypy"))
            .args(["net/election/examples/plan.py", "net/python/quorate", "net/python/examples/vector_store"])
            .check("mypy"),
        node("eslint", "--config tests/javascript/eslint.config.cjs --max-warnings 0")
            .env("NODE_PATH", tools::path("node/node_modules"))
            .check("eslint"),
        node("tsc", "--project tests/javascript").check("tsc"),
        words(tools::path("actionlint/bin/actionlint"), "-shellcheck= -pyflakes=")
            .args(files_in(&root().join(".github/workflows"), |_| true)?)
            .check("actionlint"),
        counted("clippy", lint_workspace("--lib --bins --tests --examples --bench *")),
        counted("clippy of the fuzz targets", lint_workspace("--test fuzz")),
        // Only net has code for this feature, and an example selects it without changing the features of its dependencies.
        counted("clippy with traces", lint_workspace("--features quorate/otel --example keys")),
        // No stage builds this, so there is nothing to lint on.
        clippy("--locked --manifest-path fuzz/Cargo.toml --bins").check("clippy of fuzz, with only the core"),
    ])
}

/// Lints what the simulated build consists of. The other tests of its crates have no code for madsim.
pub(crate) fn lint_simulated() -> Outcome {
    let mut lint = builds::simulated_tests(if lints_on_builds() { "build --keep-going" } else { "clippy" });
    lint.args(["--lib", "--bins"]).args(builds::only_tests(&builds::STACK_TESTS));

    if lints_on_builds() {
        // Cargo keeps what another wrapper makes apart from the real builds of the members.
        lint.env(WRAPPER, root().join(".ci/lint-only"));
    } else {
        lint.args(["--", "--deny", "warnings"]);
    }
    lint.check("clippy on madsim")
}

pub(crate) fn fuzz(filter: &[String]) -> Outcome {
    cargo(WORKSPACE_TESTS).args(["--test", "fuzz", "--"]).args(filter).run()
}

/// The targets that need only the core, which the simulator's build has optimised.
pub(crate) fn fuzz_core(filter: &[String]) -> Outcome {
    builds::simulated_tests("test --package quorate-fuzz-tests --no-default-features --test fuzz")
        .arg("--")
        .args(filter)
        .run()
}

pub(crate) fn advisories() -> Outcome {
    words(tools::path("supply-chain/bin/cargo-deny"), "--locked check advisories").check("advisories")
}

/// A number of seeds from the environment.
pub(crate) fn seeds(variable: &str, default: u64) -> Outcome<u64> {
    let Some(text) = env::var_os(variable) else { return Ok(default) };
    let number = text.to_str().and_then(|text| text.parse().ok()).filter(|number| *number > 0);
    number.ok_or(format!("{variable} is {text:?}: it must be a number above 0, such as {}", default.max(1)))
}

/// Runs a program of the simulator as one check.
fn simulate(program: &Path, arguments: &str) -> Outcome {
    words(program, arguments).check(arguments)
}

/// So many seeds, from the usual first one unless the user asks for fresh ones.
fn seed_range(usual_first: u64, count: u64) -> Outcome<String> {
    let first = seeds("SIM_FIRST", usual_first)?;
    Ok(format!("{first}..{}", first.saturating_add(count)))
}

fn core_seeds(count: u64) -> Outcome {
    let marks = if count >= SEEDS_FOR_ALL_MARKS { " --all-marks --all-rules" } else { "" };
    let range = seed_range(0, count)?;
    simulate(&simulator("quorate-sim"), &format!("run --seeds {range} --duration 5..15{marks}"))
}

fn stack_seeds(count: u64) -> Outcome {
    simulate(
        &simulator("quorate-sim-stack"),
        &format!("run --seeds {} --check-tapes", seed_range(110, count)?),
    )
}

/// Runs these integration tests of the simulated build.
fn simulated_tests(names: &[&str]) -> Outcome {
    builds::simulated_tests("test --no-fail-fast").args(builds::only_tests(names)).run()
}

/// The unit tests of the core and a few seeds, side by side and built incrementally.
pub(crate) fn core(filter: &[String]) -> Outcome {
    let incremental = |arguments: &str| {
        let mut command = cargo(arguments);
        command.env("CARGO_INCREMENTAL", "1");
        command
    };
    let mut tests = incremental("test --locked --package quorate-core --all-features --lib --");
    let mut seeds = incremental("run --locked --package quorate-sim --bin quorate-sim -- run --no-shrink");
    seeds.args(["--seeds", &seed_range(0, 12)?, "--duration", "3..6"]);

    thread::scope(|scope| {
        let seeds = scope.spawn(|| seeds.check("twelve short seeds"));
        all([tests.args(filter).run(), seeds.join().expect("running a command does not panic")])
    })
}

pub(crate) fn sim() -> Outcome {
    // The tests run 300 longer seeds already.
    let count = seeds("SIM_SEEDS", 20)?;
    let program = simulator("quorate-sim");

    all([
        simulated_tests(&builds::OPTIMISED_TESTS),
        simulate(&program, "run --seeds 0..50 --duration 5..15 --check-determinism"),
        core_seeds(count),
        simulate(&program, "latency --ceilings --seeds 0..30"),
        simulate(&program, "fleet --executors 1000"),
        simulate(&program, "fleet --sources 100"),
    ])
}

pub(crate) fn sim_stack() -> Outcome {
    let count = seeds("SIM_STACK_SEEDS", 10)?;
    all([simulated_tests(&builds::STACK_TESTS), stack_seeds(count)])
}

pub(crate) fn long_seeds() -> Outcome {
    let mut migration = cargo("test --locked --profile seeds --package quorate-migration-sim");
    // Only these seeds run that crate for long enough to repay optimising it.
    migration.args(["--config", "profile.seeds.package.quorate-migration.opt-level=2"]);

    all([
        builds::simulated_tests("test")
            .args(["--test", "plans", "--", "--ignored", "no_real_bug_is_open"])
            .run(),
        core_seeds(SEEDS_FOR_ALL_MARKS),
        stack_seeds(300),
        migration.env("MIGRATION_SEEDS", "0..5000").run(),
    ])
}

/// The property tests, with many more cases than they have by themselves, and new ones each time.
pub(crate) fn properties(filter: &[String]) -> Outcome {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let seed = env::var("PROPERTY_SEED").unwrap_or_else(|_| now.as_secs().to_string());
    println!("to repeat this: PROPERTY_SEED={seed} cargo xtask properties");

    cargo("test --locked --profile seeds --lib --test differential")
        .args(PURE_CRATES.iter().flat_map(|name| ["--package", name]))
        .arg("--")
        .args(filter)
        .envs([("PROPTEST_RNG_SEED", seed.as_str()), ("PROPTEST_CASES", "2000")])
        .run()
}

/// The bugs that seeds must find, and the tests of the simulator that plant one.
pub(crate) fn gate() -> Outcome {
    all([
        counted("the copy runs as the sources do", same_without_bugs()),
        builds::planted_tests().args(["--no-fail-fast", "--", "--skip", "seeds_are_clean"]).run(),
        gate_of("quorate-sim", "core"),
        gate_of("quorate-sim-stack", "stack"),
    ])
}

/// Runs the gate of a level. A run that was interrupted goes on where it was.
fn gate_of(program: &str, level: &str) -> Outcome {
    words(planted_simulator(program), &format!("bugs --level {level} --gate --journal"))
        .arg(target(&format!("gate-{level}.jsonl")))
        .check(&format!("the gate of the {level} level"))
}

/// The bugs that a named test must notice, and the tests that plant one and need no madsim.
pub(crate) fn noticed() -> Outcome {
    let targets =
        ["--lib", "--test", "beside", "--test", "cluster", "--test", "exhaustive", "--test", "released"];

    all([
        cargo("planted noticed").args(targets).check("bugs that a test notices"),
        cargo("planted test --locked --workspace --lib --test exhaustive -- planted_bugs bugs::gate").run(),
        suites::end_to_end(&builds::shipped_program())
            .args(["--ignored", TAPE_UNDER_A_BUG])
            .env("QUORATE_SIM_BIN", planted_simulator("quorate-sim"))
            .run(),
    ])
}

fn same_without_bugs() -> Outcome {
    for seed in 0..8 {
        let hash = |program| words(program, &format!("hash {seed} --duration 3..6")).read();
        if hash(simulator("quorate-sim"))? != hash(planted_simulator("quorate-sim"))? {
            return Err(format!("seed {seed} runs differently where bugs can be planted, although none is"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// The stages build the feature `full` only through `tests/fuzz`, so they would miss a dependency that `fuzz` lacks.
    #[test]
    fn both_manifests_of_the_fuzz_targets_have_the_same_dependencies() {
        let dependencies = |manifest: &str| {
            let text = fs::read_to_string(root().join(manifest)).unwrap();
            let full = text.lines().find(|line| line.starts_with("full = ")).unwrap().to_owned();
            let table =
                text.lines().skip_while(|line| *line != "[dependencies]").take_while(|line| !line.is_empty());
            (full, Vec::from_iter(table.filter_map(|line| line.split([' ', '.']).next().map(str::to_owned))))
        };

        assert_eq!(dependencies("fuzz/Cargo.toml"), dependencies("tests/fuzz/Cargo.toml"));
    }
}
