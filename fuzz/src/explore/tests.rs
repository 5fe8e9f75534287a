//! The runner, with a target that fails on purpose.

use super::{failure::shown, *};
use std::process::Command;

/// Tells a copy of this test program to be the runner.
const AS_RUNNER: &str = "QUORATE_FUZZ_TEST_RUNNER";

/// Fails if a 7 comes before a 9. It also fails if a 9 is the only byte, but in another place.
fn flawed(bytes: &[u8]) {
    assert!(bytes != [9], "another failure");

    let mut from_seven = bytes.iter().skip_while(|byte| **byte != 7);
    assert!(!from_seven.any(|byte| *byte == 9), "7 before 9");
}

fn first_failure(from: u64) -> u64 {
    (from..).find(|number| panics::of(flawed, &input(*number)).is_some()).unwrap()
}

/// [`flawed`], with a folder of its own that is removed in the end.
struct Flawed(Program);

impl Flawed {
    fn new(test: &str) -> Self {
        let artifacts = env::temp_dir().join(format!("quorate-fuzz-{}-{test}", process::id()));
        Self(Program { artifacts, ..Program::new("flawed", flawed) })
    }

    fn run(&self, arguments: &[&str]) -> Result<(), String> {
        run(&self.0, &Vec::from_iter(arguments.iter().map(ToString::to_string)))
    }
}

impl Drop for Flawed {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0.artifacts);
    }
}

#[test]
fn a_failure_is_saved_made_smaller_and_printed_with_its_command() {
    let program = Flawed::new("saved");
    let number = first_failure(100);
    let whole = program.0.artifacts.join(format!("input-{number}"));
    let small = program.0.artifacts.join(format!("input-{number}-small"));

    let report = program.run(&["60", "100"]).unwrap_err();
    assert_eq!(fs::read(whole).unwrap(), input(number));
    assert_eq!(fs::read(&small).unwrap(), [7, 9], "the 9 alone fails too, but in another place");

    assert!(report.starts_with(&format!("flawed: input-{number} panics at {}:", file!())), "{report}");
    assert!(report.contains("7 before 9"), "{report}");

    let command = report.lines().last().unwrap().trim();
    assert!(command.starts_with("cargo run --release --manifest-path "), "{command}");
    assert!(command.ends_with(&format!(" --bin flawed -- {}", shown(&small))), "{command}");

    let replayed = std::panic::catch_unwind(|| program.run(&[small.to_str().unwrap()]));
    assert_eq!(replayed.unwrap_err().downcast_ref(), Some(&"7 before 9"));
}

#[test]
fn the_command_names_the_feature_only_for_a_target_that_requires_it() {
    let mut program = Flawed::new("feature");
    let programs = Vec::from_iter(include_str!("../../Cargo.toml").split("[[bin]]\nname = \"").skip(1));
    assert!(!programs.is_empty(), "the manifest is read wrongly");

    for lines in programs {
        let (name, rest) = lines.split_once('"').unwrap();
        let requires = rest.split("\n\n").next().unwrap().contains("required-features");

        program.0.name = name.to_owned();
        let report = program.0.check("input", &[7, 9]).unwrap_err();
        assert_eq!(report.contains(" --features full "), requires, "{report}");
    }
}

#[test]
fn an_input_that_cannot_be_saved_is_printed() {
    let program = Flawed::new("unsaved");
    fs::create_dir_all(program.0.artifacts.join("taken")).unwrap();

    let report = program.0.check("taken", &[7, 8, 9]).unwrap_err();
    assert!(report.contains("cannot be written") && report.ends_with("[7, 8, 9]"), "{report}");
}

#[test]
fn a_search_tries_its_inputs_and_no_others() {
    let program = Flawed::new("range");
    let failure = first_failure(100);

    assert_eq!(search::run(&program.0, 100..failure, Duration::MAX), Ok(failure - 100));
    assert_eq!(search::run(&program.0, failure..u64::MAX, Duration::ZERO), Ok(0));
    assert!(search::run(&program.0, 100..failure + 1, Duration::MAX).is_err());
}

#[test]
fn a_missing_file_starts_no_search() {
    let message = Flawed::new("missing").run(&["no-such-file"]).unwrap_err();
    assert!(message.starts_with("no-such-file is no file and no number"), "{message}");
}

#[test]
fn a_shell_reads_each_path_as_one_word() {
    let path = "/my files/it's $HOME";
    let echo = Command::new("sh").arg("-c").arg(format!("printf %s {}", shown(Path::new(path)))).output();
    assert_eq!(echo.unwrap().stdout, path.as_bytes());
}

#[test]
fn a_failure_ends_the_process_with_1() {
    if env::var_os(AS_RUNNER).is_some() {
        let outcome = Flawed::new("exit").run(&["60"]);
        return end(outcome);
    }

    let output = Command::new(env::current_exe().unwrap())
        .args(["--no-capture", "a_failure_ends_the_process_with_1"])
        .env(AS_RUNNER, "1")
        .output()
        .unwrap();

    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(printed.starts_with("flawed: input-") && printed.contains("cargo run"), "{printed}");
}
