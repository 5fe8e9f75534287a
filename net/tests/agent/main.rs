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
    let (filters, flags) = split_filters(&arguments);
    let options = Arguments::from_iter(["agent"].into_iter().chain(flags));
    let fits = |name: &str, filter: &str| if options.exact { name == filter } else { name.contains(filter) };
    let is_wanted = |name: &str| filters.is_empty() || filters.iter().any(|filter| fits(name, filter));

    let tests = guard::TESTS.iter().chain(runtime::TESTS);
    let trials = tests.filter(|(name, _)| is_wanted(name)).map(trial).collect();

    // One after the other, because they watch short deadlines.
    let options = Arguments { test_threads: Some(1), ..options };
    let conclusion = libtest_mimic::run(&options, trials);

    let _ = std::fs::remove_dir_all(guard::own_directory());
    conclusion.exit_code()
}

/// Separates the filters from the flags: cargo passes any number of filters to every test program, and libtest-mimic takes one.
#[cfg(not(madsim))]
fn split_filters(arguments: &[String]) -> (Vec<&str>, Vec<&str>) {
    const WITH_A_VALUE: [&str; 6] = ["--skip", "--test-threads", "--format", "--color", "--logfile", "-Z"];

    let mut is_value = false;
    arguments.iter().map(String::as_str).partition(|argument| {
        let is_filter = !is_value && !argument.starts_with('-');
        is_value = WITH_A_VALUE.contains(argument);
        is_filter
    })
}
