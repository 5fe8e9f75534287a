//! What the released records of subtasks say without a field for it.

use crate::level::{DATABASES_LEVEL, V2_LEVEL};
use quorate_proto::v1 as pb;
use serde::{Deserialize, de::IgnoredAny};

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

/// The keys by which a config names a database.
#[derive(Deserialize)]
struct Config {
    /// In a task from a file.
    migration: Option<IgnoredAny>,
    /// In a task from DM's OpenAPI.
    target_config: Option<IgnoredAny>,
}

impl TargetKind {
    /// The kind of a subtask's target.
    #[must_use]
    pub fn of(subtask: &pb::Subtask) -> Self {
        if !subtask.target.is_empty() {
            return Self::Directory;
        }
        if subtask.has_database() {
            return Self::Database;
        }

        // Serde would also read a struct from a list. And the config for a user's own worker need not be JSON at all.
        let is_object = subtask.config.trim_start().starts_with('{');
        match serde_json::from_str::<Config>(&subtask.config) {
            Ok(config) if is_object && config.migration.or(config.target_config).is_some() => Self::Database,
            Ok(_) | Err(_) => Self::Custom,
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
