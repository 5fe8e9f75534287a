//! Guards and the agent's runtime with real processes. The guard is this program itself, started again.
#![allow(clippy::unwrap_used, reason = "all of it is test, but it has no test harness that would say so")]

#[cfg(madsim)]
fn main() {}

#[cfg(not(madsim))]
mod guard;
#[cfg(not(madsim))]
mod runtime;

#[cfg(not(madsim))]
fn main() -> std::process::ExitCode {
    use libtest_mimic::{Arguments, Trial};

    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.first().map(String::as_str) {
        Some("task-guard") => return quorate_net::agent::run_guard(&arguments[1..]),
        Some("hold-a-guard") => return guard::hold(&arguments[1..]),
        _ => {}
    }

    let trial = |&(name, test): &(&str, fn())| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let trials = guard::TESTS.iter().chain(runtime::TESTS).map(trial).collect();

    // One after the other, because they watch short deadlines.
    let options = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    let conclusion = libtest_mimic::run(&options, trials);

    let _ = std::fs::remove_dir_all(guard::own_directory());
    conclusion.exit_code()
}
