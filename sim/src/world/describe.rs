//! Describes events as lines for the log.

use crate::{
    common::{v1_form, wire::Answer},
    plan::MessageKind,
};
use quorate_core::{Input, NodeInput, contract::Write};
use quorate_proto::{
    v1::{self as pb, client_reply, envelope::Body, executor_call},
    v2,
};

/// A message between masters.
pub(crate) fn envelope(envelope: &pb::Envelope) -> String {
    let what = match &envelope.body {
        Some(Body::Append(append)) => {
            let last = append.entries.last().map(|entry| format!(" ..{}.{}", entry.term, entry.index));
            format!(
                "append {} behind {}.{}{} commit {}",
                append.entries.len(),
                append.prev_term,
                append.prev_index,
                last.unwrap_or_default(),
                append.commit
            )
        }
        Some(Body::SnapshotChunk(chunk)) => {
            format!(
                "snapshot {}.{} chunk {} last {}",
                chunk.entry_term, chunk.index, chunk.number, chunk.last
            )
        }
        Some(Body::Forward(forward)) => {
            let request = forward.request.as_ref().map(crate::oracle::reading::brief);
            format!("forward {}: {}", forward.id, request.as_deref().unwrap_or("read index"))
        }
        Some(Body::ForwardReply(forward)) => {
            format!(
                "forward reply {}: {}",
                forward.id,
                forward.reply.as_ref().map_or_else(String::new, reply)
            )
        }
        Some(Body::ForwardRefusal(forward)) => {
            let refusal = forward.reply.as_ref().map_or_else(String::new, reply);
            format!("forward reply {}: {refusal} ({:?})", forward.id, forward.reason())
        }
        Some(other) => format!("{other:?}"),
        None => "nothing".to_owned(),
    };
    format!("term {} {what}", envelope.term)
}

/// A message of either package. With `in_v2`, `released` is its form in `quorate.v1`.
pub(super) fn either_envelope(released: &pb::Envelope, in_v2: Option<&v2::Envelope>) -> String {
    if in_v2.is_some_and(|it| matches!(it.body, Some(v2::envelope::Body::History(_)))) {
        return "history".to_owned();
    }

    if let Some(v2::envelope::Body::ApplicationProbe(probe)) = in_v2.and_then(|it| it.body.as_ref()) {
        return format!("application {:?}", probe.application.as_ref().map(|it| it.version));
    }

    if let Some(v2::envelope::Body::Forward(forward)) = in_v2.and_then(|it| it.body.as_ref())
        && let Some(request) = &forward.request
    {
        return format!("term {} forward {}: {}", released.term, forward.id, v2_request(request));
    }

    let package = if in_v2.is_some() { " (v2)" } else { "" };
    format!("{}{package}", envelope(released))
}

/// The kind of a message.
pub(super) const fn kind(envelope: &pb::Envelope) -> MessageKind {
    match &envelope.body {
        Some(Body::Append(_)) => MessageKind::Append,
        Some(Body::AppendReply(_)) => MessageKind::AppendReply,
        Some(Body::PreVote(_) | Body::Vote(_)) => MessageKind::Vote,
        Some(Body::PreVoteReply(_) | Body::VoteReply(_)) => MessageKind::VoteReply,
        Some(Body::Heartbeat(_)) => MessageKind::Heartbeat,
        Some(Body::HeartbeatAnswer(_)) => MessageKind::HeartbeatAnswer,
        Some(Body::SnapshotChunk(_)) => MessageKind::Snapshot,
        Some(Body::SnapshotReply(_)) => MessageKind::SnapshotReply,
        Some(Body::Forward(_) | Body::ForwardReply(_) | Body::ForwardRefusal(_)) => MessageKind::Forward,
        Some(Body::Hello(_)) => MessageKind::Hello,
        Some(Body::Denied(_) | Body::TimeoutNow(_)) | None => MessageKind::Other,
    }
}

/// A write.
pub(crate) fn write(write: &Write) -> String {
    let mut text = format!("{}", write.io);
    if let Some(start) = write.start {
        text += &format!(" start {start:?}");
    }
    if let (Some(first), Some(last)) = (write.entries.first(), write.entries.last()) {
        text += &format!(" entries {:?} to {:?}", first.position(), last.position());
    }
    if let Some(hard_state) = write.hard_state {
        text += &format!(" {hard_state:?}");
    }
    if let Some(voters) = &write.voters {
        text += &format!(" voters {voters:?}");
    }
    text
}

/// An input of a master.
pub(super) fn input(input: &Input) -> String {
    match input {
        Input::Deadline => "deadline".to_owned(),
        Input::Peer(message) => format!("<- {} {}", message.from, envelope(message)),
        Input::Request { key, request } => {
            format!("request {key}: {}", crate::oracle::reading::brief(request))
        }
        Input::RequestAs { key, caller, request } => {
            format!("request {key} of {:?}: {}", caller.user, crate::oracle::reading::brief(request))
        }
        Input::WriteDone { io } => format!("write {io} done"),
        Input::SnapshotLoaded { at, state } => format!("snapshot {at:?} loaded: {}", state.is_some()),
        Input::SnapshotChunkRead { peer, at, number, chunk } => {
            format!("snapshot {at:?} chunk {number} for {peer}: {}", chunk.is_some())
        }
        other => format!("{other:?}"),
    }
}

/// Like [`input`], for any input.
pub(crate) fn node_input(full: &NodeInput) -> String {
    match full {
        NodeInput::Released(released) => input(released),
        NodeInput::Peer(envelope) if matches!(envelope.body, Some(v2::envelope::Body::ForwardReply(_))) => {
            format!("{} (v2)", input(&v1_form::of_input(full)))
        }
        // Not by its form in `quorate.v1`: the tape of a real master may hold an invalid request, which has none.
        NodeInput::Peer(envelope) if let Some(v2::envelope::Body::Forward(forward)) = &envelope.body => {
            let from = envelope.head.as_ref().map_or(0, |head| head.from);
            let request = forward.request.as_ref().map_or_else(|| "nothing".to_owned(), v2_request);
            format!("<- {from} forward {}: {request}", forward.id)
        }
        NodeInput::Request(key, _, request) => format!("request {key}: {}", v2_request(request)),
        other => format!("{other:?}"),
    }
}

/// A request of `quorate.v2`.
pub(super) fn v2_request(request: &v2::Request) -> String {
    use v2::request::Body as AskV2;

    match &request.body {
        Some(AskV2::Heartbeat(_)) => {
            format!("{} (v2)", crate::oracle::reading::brief(&v1_form::of_request(request)))
        }
        Some(AskV2::CallApplication(call)) => format!("command {}", call.command),
        Some(AskV2::QueryApplication(query)) => format!("query {}", query.query),
        other => format!("{other:?}"),
    }
}

/// An answer with its tail.
pub(super) fn answer(answer: &Answer) -> String {
    match answer.tail.as_ref().filter(|tail| !tail.is_empty()) {
        Some(tail) => format!("{} with {tail:?}", reply(&answer.reply)),
        None => reply(&answer.reply),
    }
}

/// An answer.
pub(crate) fn reply(reply: &pb::ClientReply) -> String {
    let what = match &reply.body {
        Some(client_reply::Body::Refusal(refusal)) => {
            format!("{} {} (leader {})", refusal.code().as_str_name(), refusal.message, refusal.leader)
        }
        Some(client_reply::Body::Heartbeat(beat)) => {
            let name = |desired: &pb::DesiredAttempt| {
                let attempt = desired.attempt.clone().unwrap_or_default();
                let stop = if desired.stop { " stop" } else { "" };
                format!("{}/{}@{}{stop}", attempt.job, attempt.number, attempt.epoch)
            };
            let desired: Vec<String> = beat.desired.iter().map(name).collect();
            format!("heartbeat {} index {} desired [{}]", beat.sequence, beat.index, desired.join(", "))
        }
        Some(client_reply::Body::Job(status)) => job(status),
        Some(client_reply::Body::ListJobs(list)) => list.jobs.iter().map(job).collect::<Vec<_>>().join("; "),
        Some(other) => format!("{other:?}"),
        None => "nothing".to_owned(),
    };
    format!("@{} {what}", reply.index)
}

fn job(status: &pb::JobStatus) -> String {
    let Some(job) = &status.job else { return "no job".to_owned() };
    let task =
        |task: &pb::Task| format!("{}:{:?}@{} on {}", task.number, task.state(), task.epoch, task.executor);
    let tasks: Vec<String> = status.tasks.iter().map(task).collect();
    format!("{} {:?} {}", job.id, job.state(), tasks.join(" "))
}

/// The answer to a call.
pub(super) fn call_reply(reply: &pb::ExecutorCallReply) -> String {
    reply.body.as_ref().map_or_else(|| "nothing".to_owned(), |body| format!("{body:?}"))
}

/// A call to an executor.
pub(crate) fn call(call: &pb::ExecutorCall) -> String {
    let (name, header, attempt) = match &call.body {
        Some(executor_call::Body::PreDispatch(call)) => ("pre-dispatch", &call.header, &call.attempt),
        Some(executor_call::Body::Confirm(call)) => ("confirm", &call.header, &call.attempt),
        Some(executor_call::Body::Stop(call)) => ("stop", &call.header, &call.attempt),
        None => return "nothing".to_owned(),
    };
    let attempt = attempt.clone().unwrap_or_default();
    let header = header.unwrap_or_default();
    format!(
        "{name} {}/{}@{} term {} index {}",
        attempt.job, attempt.number, attempt.epoch, header.term, header.index
    )
}
