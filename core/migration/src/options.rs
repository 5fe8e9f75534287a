//! The settings of a task that a [`Task`] has no field for. A subtask's config has them under a key of their own.

use crate::task::{CONFIG_KEY, Instance, Task};
use regex_lite::Regex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const KEY: &str = "options";

/// Those settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Options {
    /// Whether a change by gh-ost or pt-online-schema-change is run as its `ALTER`, and the tool's tables are left out.
    pub online_ddl: bool,
    /// Expressions for the tables that such a tool fills. Empty: those of both tools.
    pub shadow_tables: Vec<String>,
    /// Expressions for its other tables.
    pub trash_tables: Vec<String>,
    /// The sources whose load leaves a row out if the target has one with its key.
    pub ignoring_duplicates: BTreeSet<String>,
}

impl Options {
    /// Reads the options in a subtask's config.
    ///
    /// # Errors
    /// Names what is wrong in them.
    pub fn of_config(config: &str) -> Result<Self, String> {
        let config: serde_json::Value = serde_json::from_str(config).unwrap_or_default();
        let options = Option::deserialize(&config[KEY]).map_err(|error| format!("config: {KEY}: {error}"))?;
        Ok(options.unwrap_or_default())
    }

    /// The config of the subtasks of a task that has these options.
    #[must_use]
    pub fn to_config(&self, task: &Task) -> String {
        if *self == Self::default() {
            return task.to_config();
        }
        serde_json::json!({ CONFIG_KEY: task, KEY: self }).to_string()
    }
}

/// What a load does with a row whose key the target has: DM's `on-duplicate`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDuplicate {
    /// It pauses.
    #[default]
    Error,
    /// The source's row wins.
    Replace,
    /// The target's row stays.
    Ignore,
}

impl OnDuplicate {
    /// # Errors
    /// Names the values that there are.
    pub fn parse(text: &str) -> Result<Self, String> {
        match Instance::replaces(text) {
            Ok(true) => Ok(Self::Replace),
            Ok(false) => Ok(Self::Error),
            Err(_) if text.eq_ignore_ascii_case("ignore") => Ok(Self::Ignore),
            Err(_) => Err(format!("{text:?} is not supported: it must be error, replace or ignore")),
        }
    }
}

/// Compiles an expression for shadow or trash tables.
///
/// # Errors
/// It is no regular expression with exactly one group.
pub fn helper_pattern(text: &str) -> Result<Regex, String> {
    let regex = Regex::new(text).map_err(|error| format!("{text:?} is no regular expression: {error}"))?;
    if regex.captures_len() != 2 {
        return Err(format!(
            "{text:?} must have exactly one group, for the name of the table that is changed"
        ));
    }
    Ok(regex)
}
