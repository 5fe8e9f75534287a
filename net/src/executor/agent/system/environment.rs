//! The variables that a task inherits from its executor.

use crate::executor::agent::{
    launch::environment::{Environment, is_clean},
    machine::TaskAttempt,
};
use std::{env, ffi::OsString};

/// The variables that a clean environment inherits from the executor's.
const INHERITED: [&str; 3] = ["PATH", "LANG", "TZ"];
/// It may have been set for the command line, in the shell that started the executor.
const PASSWORD: &str = "QUORATE_PASSWORD";

impl Environment {
    /// What an attempt gets of the executor's variables. `withheld` names those that no task inherits.
    pub(crate) fn inherited(attempt: &TaskAttempt, withheld: &[&str]) -> Self {
        let is_inherited = |name: &OsString| {
            if is_clean(attempt) {
                INHERITED.iter().any(|it| name == it)
            } else {
                name != PASSWORD && withheld.iter().all(|it| name != it)
            }
        };
        Self(env::vars_os().filter(|(name, _)| is_inherited(name)).collect())
    }
}
