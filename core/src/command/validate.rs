//! Checks the requests of feature levels 1 and 2: request ids, keys, executors, and the bound on the level.

use super::{
    Expected, LogCommand, RequestId,
    field::{Checked, above_zero, address, at_most, number, pairs, value},
    options,
};
use crate::{
    config::LeaseTimes,
    level::{FEATURE_LEVEL, FIRST_LEVEL},
    limits::{
        DRAIN_DEADLINE_MS, EXECUTOR_NAME_CHARACTERS, EXECUTOR_SLOTS, FRAME_PREFIX, KEY_BYTES, OPTION_ITEMS,
    },
    mark::{self, CodePath},
    offer,
    refuse::invalid,
    types::{ExecutorId, SessionId},
};
use bytes::Bytes;
use core::time::Duration;
use pb::compare_and_set_request::Expected as WireExpected;
use quorate_proto::v1 as pb;
use std::collections::BTreeSet;

pub(super) fn level(most: u32) -> Checked<LogCommand> {
    if most > FEATURE_LEVEL {
        return Err(invalid(format!(
            "most is {most}: this master's program knows the levels {FIRST_LEVEL} to {FEATURE_LEVEL}; 0 lets the level rise"
        )));
    }
    Ok(LogCommand::HoldLevel { most })
}

pub(super) fn request_id(id: Option<&pb::RequestId>) -> Checked<RequestId> {
    let Some(&pb::RequestId { session, sequence, lowest_open }) = id else {
        return Err(invalid(
            "request_id is missing: every change names a session and a number of it".to_owned(),
        ));
    };

    if session == 0 {
        mark::reach(CodePath::InvalidSession);
        return Err(invalid("request_id.session is 0: it must be an open session".to_owned()));
    }
    if sequence == 0 {
        return Err(invalid("request_id.sequence is 0: the first request of a session has 1".to_owned()));
    }
    if lowest_open > sequence {
        mark::reach(CodePath::InvalidLowestOpen);
        let message =
            format!("request_id.lowest_open is {lowest_open}: it must be at most the sequence, {sequence}");
        return Err(invalid(message));
    }

    Ok(RequestId { session: SessionId(session), sequence, lowest_open })
}

pub(super) fn compare_and_set(request: &pb::CompareAndSetRequest) -> Checked<LogCommand> {
    let expected = match &request.expected {
        Some(WireExpected::Absent(true)) => Expected::Absent,
        Some(WireExpected::Absent(false)) | None => {
            return Err(invalid(
                "expected is missing: it must be absent, a value or a mod_revision".to_owned(),
            ));
        }
        Some(WireExpected::Value(bytes)) => Expected::Value(value("expected.value", bytes)?),
        Some(WireExpected::ModRevision(revision)) => {
            Expected::ModRevision(above_zero("mod_revision", *revision)?)
        }
    };

    let key = own_key(&request.key)?;
    let value = value("new_value", &request.new_value)?;
    Ok(LogCommand::CompareAndSet { key, expected, value })
}

pub(super) fn register(request: &pb::RegisterExecutorRequest, lease: &LeaseTimes) -> Checked<LogCommand> {
    Ok(LogCommand::RegisterExecutor {
        request: registration(request)?,
        ttl_ms: milliseconds(lease.ttl),
        grace_ms: milliseconds(lease.grace),
    })
}

/// Checks a registration, and returns it as it goes into the log.
pub(super) fn registration(request: &pb::RegisterExecutorRequest) -> Checked<pb::RegisterExecutorRequest> {
    let characters = request.name.chars().count();
    if characters == 0 || characters > EXECUTOR_NAME_CHARACTERS {
        let message =
            format!("name has {characters} characters: it must have 1 to {EXECUTOR_NAME_CHARACTERS}");
        return Err(invalid(message));
    }

    address("address", &request.address)?;
    if request.slots == 0 || request.slots > EXECUTOR_SLOTS {
        return Err(invalid(format!("slots is {}: it must be 1 to {EXECUTOR_SLOTS}", request.slots)));
    }
    above_zero("incarnation", request.incarnation)?;

    let labels = labels(&request.labels)?;
    Ok(pb::RegisterExecutorRequest { request_id: None, labels, ..request.clone() })
}

/// Checks the labels of an executor, and returns them sorted by name.
fn labels(given: &[pb::Pair]) -> Checked<Vec<pb::Pair>> {
    let projects = BTreeSet::from_iter(offer::projects(given));
    at_most("projects", &Vec::from_iter(&projects), OPTION_ITEMS)?;
    projects.iter().try_for_each(|project| options::name("projects: a name", project))?;

    let others = given.iter().filter(|label| !label.name.starts_with(offer::PROJECT));
    let mut labels = pairs("labels", &Vec::from_iter(others.cloned()))?;
    labels.extend(projects.into_iter().map(offer::dedication));
    labels.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(labels)
}

pub(super) fn drain(request: &pb::DrainExecutorRequest) -> Checked<LogCommand> {
    let executor = ExecutorId(above_zero("executor", request.executor)?);
    let drain = pb::ExecutorDrain::try_from(request.drain).map_err(|_| {
        let message = "it must be 0 (takes tasks), 1 (closed), 2 (moving) or 3 (leaving)";
        invalid(format!("drain is {}: {message}", request.drain))
    })?;

    let (most, default) = DRAIN_DEADLINE_MS;
    let deadline_ms = number("deadline_ms", request.deadline_ms, 1, most, default)?;
    Ok(LogCommand::DrainExecutor { executor, drain, deadline_ms })
}

/// A key that clients may write: none of Quorate's own records.
pub(super) fn own_key(key: &Bytes) -> Checked<Bytes> {
    if key.is_empty() || key.len() > KEY_BYTES {
        mark::reach(CodePath::InvalidKey);
        return Err(invalid(format!("key has {} bytes: it must have 1 to {KEY_BYTES}", key.len())));
    }
    if key.starts_with(FRAME_PREFIX) {
        mark::reach(CodePath::InvalidOwner);
        let message = "key begins with /_frame/: those are Quorate's own records, which only it writes";
        return Err(invalid(message.to_owned()));
    }
    Ok(key.clone())
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
