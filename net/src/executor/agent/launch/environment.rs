//! The environment variables of an attempt's processes.

use crate::executor::{
    agent::machine::TaskAttempt,
    engine::{ADDRESS_VARIABLE, TOKEN_VARIABLE},
};
use std::{collections::BTreeMap, ffi::OsString, path::Path};

/// The variables that a clean environment inherits from the executor's.
const INHERITED: [&str; 3] = ["PATH", "LANG", "TZ"];
/// It may have been set for the command line, in the shell that started the executor.
const PASSWORD: &str = "QUORATE_PASSWORD";

/// Variables by their names. A later value replaces an earlier one.
#[derive(Default)]
pub(crate) struct Environment(pub(crate) BTreeMap<OsString, OsString>);

impl Environment {
    /// What an attempt gets of the executor's `variables`. `withheld` names those that no task inherits.
    pub(crate) fn inherited(
        attempt: &TaskAttempt,
        variables: impl Iterator<Item = (OsString, OsString)>,
        withheld: &[&str],
    ) -> Self {
        let is_inherited = |name: &OsString| {
            if is_clean(attempt) {
                INHERITED.iter().any(|it| name == it)
            } else {
                name != PASSWORD && withheld.iter().all(|it| name != it)
            }
        };
        Self(variables.filter(|(name, _)| is_inherited(name)).collect())
    }

    /// Makes the attempt's directory its home, unless it inherits the executor's and can use that.
    pub(crate) fn set_home(&mut self, attempt: &TaskAttempt, directory: &Path, is_other_user: bool) {
        if is_clean(attempt) || is_other_user {
            self.set("HOME", directory);
        }
        if is_other_user {
            // Programs fall back to these when their user is not in `/etc/passwd`.
            self.set("USER", attempt.id.task.job.as_str());
            self.set("LOGNAME", attempt.id.task.job.as_str());
        }
    }

    /// Adds the job's own variables, its secrets, and those that name the attempt.
    pub(crate) fn add_own(&mut self, attempt: &TaskAttempt, secrets: &[(String, OsString)]) {
        // A job may have had a variable of this name before the executor provided it.
        attempt.definition.tasks.into_iter().for_each(|tasks| self.set("QUORATE_TASKS", tasks.to_string()));
        attempt.definition.environment.iter().for_each(|pair| self.set(&pair.name, &pair.value));
        secrets.iter().for_each(|(name, value)| self.set(name, value));

        if let Some(broker) = &attempt.broker {
            self.set(ADDRESS_VARIABLE, &broker.address);
            self.set(TOKEN_VARIABLE, &broker.token);
        }
        if port(attempt) != 0 {
            self.set("PORT", port(attempt).to_string());
        }

        self.set("QUORATE_JOB", attempt.id.task.job.as_str());
        self.set("QUORATE_TASK", attempt.id.task.number.to_string());
        self.set("QUORATE_EPOCH", attempt.id.epoch.to_string());
        self.set("QUORATE_EXECUTOR", attempt.executor.to_string());
    }

    fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.0.insert(name.into(), value.into());
    }
}

fn is_clean(attempt: &TaskAttempt) -> bool {
    !attempt.definition.inherit_environment
}

/// The port that follows from the job's `first_port`; 0 if it has none.
pub(crate) fn port(attempt: &TaskAttempt) -> u32 {
    match attempt.definition.first_port {
        0 => 0,
        first => first.saturating_add(attempt.id.task.number),
    }
}
