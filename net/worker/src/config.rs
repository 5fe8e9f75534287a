//! What this worker reads in the `config` of a migration task, if that is a JSON object.

use super::Outcome;
use quorate_migration::{openapi, options::Options, task::Task};
use quorate_net::worker::{WorkerError, rule_for_tables};
use quorate_proto::v1 as pb;
use serde_json::Value;

/// Why a source with `enable-gtid` is not copied into a directory.
pub const GTID_NEEDS_DATABASE: &str =
    "enable-gtid is true: a task into a directory follows positions; set it to false";

/// A config that is no JSON is meant for a custom worker, and is null here.
pub(super) fn parse(subtask: &pb::Subtask) -> Value {
    serde_json::from_str(&subtask.config).unwrap_or_default()
}

/// Checks the config of a subtask whose target is a directory.
pub(super) fn check_for_directory(subtask: &pb::Subtask) -> Outcome {
    match rule_for_tables(&parse(subtask)) {
        Some(why) => Err(WorkerError::Lasting(why)),
        None => Ok(()),
    }
}

/// The task of a subtask whose target is a database: one from a file, or one from DM's OpenAPI.
pub(super) fn task(subtask: &pb::Subtask) -> Outcome<(Task, Options)> {
    let read = || match Task::of_config(&subtask.config)? {
        Some(task) => Ok((task, Options::of_config(&subtask.config)?)),
        None => Ok((openapi::read(&parse(subtask))?.0, openapi::options(&parse(subtask))?)),
    };
    read().map_err(WorkerError::Lasting)
}
