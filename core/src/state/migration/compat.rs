//! What the released records of subtasks say without a field for it.

use crate::level::{DATABASES_LEVEL, V2_LEVEL};
use quorate_proto::v1 as pb;

/// Where a subtask writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TargetKind {
    /// A directory that all workers share.
    Directory,
    /// A database, which keeps the checkpoint of a load itself.
    Database,
    /// Whatever a worker of the user's own makes of the config.
    Custom,
}

/// The keys by which a config names a database: that of a task from a file, and that of one from DM's OpenAPI.
const DATABASE_KEYS: [&str; 2] = [r#""migration""#, r#""target_config""#];

impl TargetKind {
    /// The kind of a subtask's target.
    #[must_use]
    pub fn of(subtask: &pb::Subtask) -> Self {
        if !subtask.target.is_empty() {
            Self::Directory
        } else if subtask.has_database() || names_database(&subtask.config) {
            Self::Database
        } else {
            Self::Custom
        }
    }

    /// The kind as the rules of a feature level see it: the lower ones do not know every database.
    pub(crate) fn at_level(subtask: &pb::Subtask, level: u32) -> Self {
        let known_from = if subtask.has_database() { DATABASES_LEVEL } else { V2_LEVEL };

        match Self::of(subtask) {
            Self::Database if level < known_from => Self::Custom,
            kind => kind,
        }
    }
}

/// Whether a config is a JSON object that has one of the [`DATABASE_KEYS`] itself. That of a user's own worker may be any text.
///
/// No library reads it, because every later program must replay a log to the same decisions. And linking `serde_json` gives numbers
/// further comparisons, with which programs that use this crate stop compiling where a type is inferred.
fn names_database(config: &str) -> bool {
    if !config.trim_start().starts_with('{') {
        return false;
    }

    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (at, sign) in config.char_indices() {
        match sign {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' if !is_in_string && depth == 1 && begins_with_database_key(&config[at..]) => return true,
            '"' => is_in_string = !is_in_string,
            '{' | '[' if !is_in_string => depth += 1,
            '}' | ']' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    false
}

fn begins_with_database_key(json: &str) -> bool {
    let value = DATABASE_KEYS.iter().find_map(|key| json.strip_prefix(key)?.trim_start().strip_prefix(':'));
    value.is_some_and(|value| !value.trim_start().starts_with("null"))
}
