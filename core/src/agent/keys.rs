//! The ids of attempts in messages.

use crate::types::{AttemptId, Epoch, JobId, TaskKey};
use quorate_proto::v1 as pb;

/// Parses the id of an attempt from a message. `None` if it is missing or invalid.
pub(super) fn attempt_id(key: Option<&pb::AttemptKey>) -> Option<AttemptId> {
    let key = key?;
    let task = TaskKey { job: JobId::parse(&key.job)?, number: key.number };
    Some(AttemptId { task, epoch: Epoch(key.epoch) })
}

pub(super) fn attempt_key(id: &AttemptId) -> pb::AttemptKey {
    pb::AttemptKey { job: id.task.job.to_string(), number: id.task.number, epoch: id.epoch.0 }
}
