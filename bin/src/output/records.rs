//! The cluster's records as JSON, and the names of their states.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use quorate_core::{calendar::NEVER, offer};
use quorate_proto::{v1 as pb, v2};
use serde_json::{Map, Value, json};

/// The name of a job's type.
pub(crate) fn job_type(value: i32) -> &'static str {
    match pb::JobType::try_from(value).unwrap_or_default() {
        pb::JobType::Unspecified => "unknown",
        pb::JobType::Batch => "batch",
        pb::JobType::Service => "service",
    }
}

/// The name of a job's state.
pub(crate) fn job_state(value: i32) -> &'static str {
    match pb::JobState::try_from(value).unwrap_or_default() {
        pb::JobState::Unspecified => "unknown",
        pb::JobState::Created => "created",
        pb::JobState::Running => "running",
        pb::JobState::Finished => "finished",
        pb::JobState::Failed => "failed",
        pb::JobState::Canceling => "canceling",
        pb::JobState::Canceled => "canceled",
    }
}

/// The name of a task's state.
pub(crate) fn task_state(value: i32) -> &'static str {
    match pb::TaskState::try_from(value).unwrap_or_default() {
        pb::TaskState::Unspecified => "unknown",
        pb::TaskState::Pending => "pending",
        pb::TaskState::Assigned => "assigned",
        pb::TaskState::Online => "online",
        pb::TaskState::Finished => "finished",
        pb::TaskState::Failed => "failed",
        pb::TaskState::Canceled => "canceled",
    }
}

/// The name of an attempt's end; empty if it has not ended.
pub(crate) fn attempt_end(value: i32) -> &'static str {
    // An end that only a later version knows is an end all the same.
    let Ok(end) = pb::AttemptEnd::try_from(value) else { return "unknown" };

    match end {
        pb::AttemptEnd::Unspecified => "",
        pb::AttemptEnd::Exited => "exited",
        pb::AttemptEnd::Signaled => "signaled",
        pb::AttemptEnd::NotStarted => "not-started",
        pb::AttemptEnd::Stopped => "stopped",
        pb::AttemptEnd::Lost => "lost",
    }
}

/// The name of a master's role.
pub(crate) fn role(value: i32) -> &'static str {
    match pb::Role::try_from(value).unwrap_or_default() {
        pb::Role::Unspecified => "unknown",
        pb::Role::Follower => "follower",
        pb::Role::PreCandidate => "pre-candidate",
        pb::Role::Candidate => "candidate",
        pb::Role::Leader => "leader",
        pb::Role::NoVote => "no-vote",
    }
}

/// Whether a job has reached a final state.
pub(crate) fn is_terminal(state: i32) -> bool {
    use pb::JobState::{Canceled, Failed, Finished};
    matches!(pb::JobState::try_from(state), Ok(Finished | Failed | Canceled))
}

/// Whether a task has reached a final state.
pub(crate) fn is_task_terminal(state: i32) -> bool {
    use pb::TaskState::{Canceled, Failed, Finished};
    matches!(pb::TaskState::try_from(state), Ok(Finished | Failed | Canceled))
}

/// An id that is a hash or a random number. As text, because many JSON parsers round numbers above 2^53.
pub(crate) fn hex(id: u64) -> String {
    format!("{id:016x}")
}

/// The name of a job's type, whether built in or registered.
pub(crate) fn type_of(specification: &pb::JobSpecification) -> &str {
    match &specification.options().engine {
        Some(engine) => &engine.r#type,
        None if specification.is_system() => "system",
        None => job_type(specification.r#type),
    }
}

/// What a job runs: its image, if it has one, and its command.
pub(crate) fn program(specification: &pb::JobSpecification) -> String {
    let image = specification.options().extension().container.map(|container| container.image);
    Vec::from_iter(image.iter().chain(&specification.argv).map(String::as_str)).join(" ")
}

/// Whether a job is a service that is to have no tasks. In a submitted job, 0 stands for the default.
pub(crate) fn is_scaled_to_zero(job: &pb::Job) -> bool {
    job.specification().options.is_some() && job.specification().tasks == 0
}

/// The state of a job for people, who also want to know what holds it up.
pub(crate) fn phase(job: &pb::Job) -> &'static str {
    match job.progress() {
        _ if is_terminal(job.state) || job.state() == pb::JobState::Canceling => job_state(job.state),
        pb::JobProgress { paused: true, .. } => "paused",
        _ if job.missed_run().is_some() => "failing",
        pb::JobProgress { cursor: Some(_), .. } => "scheduled",
        progress if let Some(change) = progress.change() => {
            if change.failure.is_empty() {
                "rolling"
            } else {
                "halted"
            }
        }
        pb::JobProgress { awaits, .. } if !awaits.is_empty() => "waiting",
        _ => job_state(job.state),
    }
}

/// When a schedule starts its next run, in Unix milliseconds.
pub(crate) fn next_run(job: &pb::Job) -> Option<u64> {
    Some(job.progress().cursor?.next_wall_ms)
        .filter(|next| matches!(phase(job), "scheduled" | "failing") && (1..NEVER).contains(next))
}

/// Where a task listens.
pub(crate) fn endpoint(endpoint: &pb::Endpoint) -> Value {
    json!({
        "task": endpoint.number,
        "host": endpoint.host,
        "ports": endpoint.ports.iter().map(|port| (&port.name, port.number)).collect::<Value>(),
        "serving": endpoint.serving,
    })
}

/// The labels that an operator has given an executor, without those that Quorate adds.
pub(crate) fn own_labels(executor: &pb::Executor) -> Vec<pb::Pair> {
    executor.labels.iter().filter(|label| !label.name.starts_with(offer::PREFIX)).cloned().collect()
}

/// A job with its counts, and its tasks if they are included.
pub(crate) fn job(status: &pb::JobStatus) -> Value {
    let job = status.job.clone().unwrap_or_default();
    let specification = job.specification.clone().unwrap_or_default();
    let may_have_none = specification.is_system() || is_scaled_to_zero(&job);
    let mut value = json!({
        "id": job.id,
        "type": type_of(&specification),
        "state": job_state(job.state),
        "message": job.message,
        "argv": specification.argv,
        "environment": pairs(&specification.environment),
        "tasks": if may_have_none { status.size() } else { specification.tasks.max(1) },
        "slots_per_task": specification.slots_per_task.max(1),
        "created_wall_ms": job.created_wall_ms,
        "ended_wall_ms": job.ended_wall_ms,
        "counts": counts(&status.counts.unwrap_or_default()),
    });

    if let Some(container) = specification.options().extension().container {
        value["image"] = container.image.into();
    }
    if let Some(progress) = &job.progress {
        value["progress"] = json!({
            "version": progress.version,
            "paused": progress.paused,
            "rolling": progress.change().is_some(),
            "awaits": progress.awaits,
            "parent": progress.parent,
            "next_run_wall_ms": next_run(&job),
            "detail": String::from_utf8_lossy(&progress.detail),
        });
    }

    if let (false, Some(fields)) =
        (status.tasks.is_empty() && status.waiting.is_empty(), value.as_object_mut())
    {
        fields.insert("task_list".to_owned(), status.tasks.iter().map(task).collect());
        fields.insert("more_tasks".to_owned(), json!(status.more_tasks));
        fields.insert("waiting".to_owned(), status.waiting.iter().map(waiting).collect());
    }
    value
}

fn counts(counts: &pb::TaskCounts) -> Value {
    json!({
        "pending": counts.pending,
        "assigned": counts.assigned,
        "online": counts.online,
        "finished": counts.finished,
        "failed": counts.failed,
        "canceled": counts.canceled,
    })
}

/// Why tasks wait.
fn waiting(tasks: &pb::WaitingTasks) -> Value {
    json!({
        "tasks": tasks.tasks,
        "reason": tasks.reason,
        "next_ms": tasks.next_ms,
        "since_wall_ms": tasks.since_wall_ms,
    })
}

/// A task as JSON.
pub(crate) fn task(task: &pb::Task) -> Value {
    json!({
        "number": task.number,
        "state": task_state(task.state),
        "epoch": task.epoch,
        "version": task.version,
        "executor": task.executor,
        "failures": task.failures_total,
        "moves": task.moves,
        "starts": task.starts,
        "since_wall_ms": task.since_wall_ms,
        "last_end": attempt_end(task.last_end),
        "last_code": task.last_code,
        "last_message": task.last_message,
        "last_executor": task.last_executor,
    })
}

/// An executor, and its attempts if they are included.
pub(crate) fn executor(status: &pb::ExecutorStatus) -> Value {
    let executor = status.executor.clone().unwrap_or_default();
    let attempts: Vec<Value> = status
        .attempts
        .iter()
        .map(|key| json!({ "job": key.job, "task": key.number, "epoch": key.epoch }))
        .collect();
    json!({
        "id": executor.id,
        "name": executor.name,
        "address": executor.address,
        "slots": executor.slots,
        "slots_used": status.slots_used,
        "labels": pairs(&own_labels(&executor)),
        "resources": offer::amounts(&executor).collect::<Value>(),
        "unenforced": executor.label(offer::UNENFORCED),
        "projects": offer::projects(&executor.labels).collect::<Value>(),
        "task_users": executor.label(offer::TASK_USERS),
        "containers": executor.label(offer::CONTAINERS),
        "containers_unenforced": executor.label(quorate_net::agent::ContainerEngine::UNENFORCED),
        "incarnation": hex(executor.incarnation),
        "registered_wall_ms": executor.registered_wall_ms,
        "state": executor_state(status),
        "unable": executor.unable,
        "unable_message": executor.unable_message,
        "attempts": attempts,
    })
}

/// A drained or removed executor that is not registered at present.
pub(crate) fn away(away: &pb::DrainedExecutor) -> Value {
    json!({
        "id": away.executor,
        "name": away.name,
        "address": away.address,
        "removed": away.drain() == pb::ExecutorDrain::Leaving,
    })
}

/// An executor whose lease has ended.
pub(crate) fn lost(lost: &v2::LostExecutor) -> Value {
    json!({ "id": lost.executor, "name": lost.name, "address": lost.address, "lost_wall_ms": lost.lost_wall_ms })
}

/// Whether an executor takes tasks, and otherwise why not.
pub(crate) fn executor_state(status: &pb::ExecutorStatus) -> &'static str {
    let Some(executor) = &status.executor else { return "unknown" };
    match executor.drain() {
        _ if executor.removing => "leaving",
        pb::ExecutorDrain::Leaving => "leaving",
        pb::ExecutorDrain::Moving if status.slots_used > 0 => "draining",
        pb::ExecutorDrain::Closed | pb::ExecutorDrain::Moving => "drained",
        pb::ExecutorDrain::Unspecified if executor.aside_until_ms != 0 => "set aside",
        pb::ExecutorDrain::Unspecified => "ready",
    }
}

/// A member as JSON.
pub(crate) fn member(member: &pb::Member) -> Value {
    json!({
        "id": member.id,
        "part": part(member.part()),
        "peer_address": member.peer_address,
        "client_address": member.client_address,
        "is_leader": member.is_leader,
        "priority": member.priority,
        "storage": hex(member.storage),
    })
}

/// The name of a member's part in its cluster.
pub(crate) const fn part(part: pb::MemberPart) -> &'static str {
    match part {
        pb::MemberPart::Unspecified => "unknown",
        pb::MemberPart::Voter => "voter",
        pb::MemberPart::Learner => "learner",
        pb::MemberPart::Leaving => "leaving",
    }
}

/// The status of a master.
pub(crate) fn status(endpoint: &str, status: &pb::StatusReply) -> Value {
    json!({
        "endpoint": endpoint,
        "cluster": hex(status.cluster),
        "node": status.node,
        "storage": hex(status.storage),
        "role": role(status.role),
        "term": status.term,
        "leader": status.leader,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "durable_index": status.durable_index,
        "first_index": status.first_index,
        "feature_level": status.feature_level,
        "program_level": status.program_level,
        "data_level": status.data_level,
        "executors": status.executors,
        "jobs": status.jobs,
        "keys": status.keys,
        "alarms": status.alarms,
        "version": status.version,
        "state_hash": status.state_hash.iter().map(|byte| format!("{byte:02x}")).collect::<String>(),
    })
}

/// A key with its value, without loss of information.
pub(crate) fn key_value(item: &pb::KeyValue, keys_only: bool) -> Value {
    let mut fields = Map::new();
    insert_bytes(&mut fields, "key", &item.key);
    if !keys_only {
        insert_bytes(&mut fields, "value", &item.value);
    }
    fields.insert("create_revision".to_owned(), json!(item.create_revision));
    fields.insert("mod_revision".to_owned(), json!(item.mod_revision));
    fields.insert("version".to_owned(), json!(item.version));
    Value::Object(fields)
}

/// Adds bytes as text under `name`, or in base64 under `name_base64` if they are not UTF-8.
fn insert_bytes(fields: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => fields.insert(name.to_owned(), json!(text)),
        Err(_) => fields.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    };
}

fn pairs(pairs: &[pb::Pair]) -> Value {
    pairs.iter().map(|pair| (pair.name.clone(), json!(pair.value))).collect::<Map<String, Value>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_lossless_in_json() {
        let item = |value: &'static [u8]| pb::KeyValue {
            key: "k".into(),
            value: value.into(),
            ..Default::default()
        };
        assert_eq!(key_value(&item(b"line\n\0"), false)["value"], "line\n\0");
        let binary = key_value(&item(&[0xFF]), false);
        assert_eq!(binary["value_base64"], "/w==");
        assert_eq!(key_value(&item(&[0xFB, 0xFF]), false)["value_base64"], "+/8=", "the standard alphabet");
        assert!(binary.get("value").is_none());
        assert!(key_value(&item(b"x"), true).get("value").is_none());
    }

    #[test]
    fn an_unknown_end_differs_from_none() {
        assert_eq!([0, 1_000].map(attempt_end), ["", "unknown"]);
    }
}
