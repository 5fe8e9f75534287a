//! What tests need of the machine. They install nothing: a test fails, and says what to do.

use std::process::{Command, Stdio};

/// Makes sure that a program is installed. A test is never skipped for want of one.
///
/// # Panics
/// If it is missing. The message has the command that installs it.
pub fn need(program: &str, package: &str) {
    assert!(is_there(program), "`{program}` is missing: run `apt-get install {package}`");
}

/// Makes sure that the test runs as root.
///
/// # Panics
/// If it does not. The message says why root is needed.
pub fn need_root(what: &str) {
    assert!(is_root(), "{what} needs root: run `sudo -E tests/run system`");
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn is_there(program: &str) -> bool {
    let look = format!("command -v {program}");
    let found = Command::new("sh").args(["-c", &look]).stdout(Stdio::null()).status();
    found.is_ok_and(|status| status.success())
}
