//! The command that starts a guard.

use std::{ffi::OsString, fs, io, path::PathBuf};

/// The running program, even if its file was moved, replaced or removed since.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// How a guard is started: the program, and the arguments before the guard's own.
#[derive(Clone, Debug)]
pub struct GuardCommand {
    /// The program; must lead to [`run_guard`](super::run_guard).
    pub program: PathBuf,
    /// Its first arguments.
    pub arguments: Vec<OsString>,
}

impl GuardCommand {
    /// The running program itself with the subcommand `task-guard`, even if its file was replaced by another version.
    ///
    /// # Errors
    /// The system does not say which program runs.
    pub fn current() -> io::Result<Self> {
        fs::metadata(OWN_PROGRAM).map_err(|error| {
            io::Error::new(error.kind(), format!("{OWN_PROGRAM}: {error}: an executor needs /proc"))
        })?;
        Ok(Self { program: OWN_PROGRAM.into(), arguments: vec!["task-guard".into()] })
    }
}
