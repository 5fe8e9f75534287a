//! Reads requests, replies and records, for all oracles.

use bytes::Bytes;
use quorate_core::{
    command::LogCommand,
    level::IDENTITY_LEVEL,
    state::{RecordId, State},
};
use quorate_proto::{
    v1::{
        self as pb, JobState, change_users_request::Change, client_reply::Body, client_request::Body as Ask,
    },
    v2::{self, request::Body as AskV2},
    wire::Wire,
};
use std::fmt::Debug;

/// Values may be large.
pub(crate) fn short(value: &impl Debug) -> String {
    format!("{value:?}").replace("........", "").chars().take(1_500).collect()
}

/// A value and its revision.
pub type Item = (Bytes, u64);

/// The refusal in a reply, if it is one.
#[must_use]
pub const fn refusal(reply: &pb::ClientReply) -> Option<&pb::Refusal> {
    if let Some(Body::Refusal(refusal)) = &reply.body { Some(refusal) } else { None }
}

/// A record as it is stored, and not as a table has it.
pub(super) fn record<M: Wire>(state: &State, key: &RecordId) -> Option<M> {
    let get = pb::GetRequest { key: key.public_key(), stale: true };
    let Body::Get(got) = state.query(&pb::ClientRequest { body: Some(get.into()) }).body? else {
        return None;
    };
    M::decode(got.item?.value).ok()
}

/// Whether a caller was refused for who it is.
#[must_use]
pub fn is_denial(reply: &pb::ClientReply) -> bool {
    refusal(reply)
        .is_some_and(|it| matches!(it.code(), pb::RefusalCode::Denied | pb::RefusalCode::Unauthenticated))
}

/// Whether a job in this state has ended.
#[must_use]
pub const fn job_ended(state: JobState) -> bool {
    matches!(state, JobState::Finished | JobState::Failed | JobState::Canceled)
}

/// The request id, if the request is a change.
#[must_use]
pub fn request_id(request: &pb::ClientRequest) -> Option<&pb::RequestId> {
    request.body.as_ref()?.request_id()
}

/// A client's request of either package.
#[derive(Clone, Copy)]
pub(crate) struct RequestView<'a> {
    /// The request, or its [form](crate::common::v1_form) in `quorate.v1`.
    pub(crate) v1: &'a pb::ClientRequest,
    pub(crate) v2: Option<&'a v2::Request>,
}

impl<'a> From<&'a pb::ClientRequest> for RequestView<'a> {
    fn from(v1: &'a pb::ClientRequest) -> Self {
        Self { v1, v2: None }
    }
}

impl<'a> RequestView<'a> {
    /// `None`: the request has no counterpart in `quorate.v1`.
    pub(crate) const fn body(self) -> Option<&'a Ask> {
        self.v1.body.as_ref()
    }

    pub(crate) fn v2_body(self) -> Option<&'a AskV2> {
        self.v2?.body.as_ref()
    }

    /// The request id, if the request is a change within a session.
    pub(crate) fn id(self) -> Option<&'a pb::RequestId> {
        self.v2.map_or_else(|| request_id(self.v1), |request| request.id_field()?.as_ref())
    }

    pub(crate) fn encoded_len(self) -> usize {
        self.v2.map_or_else(|| self.v1.encoded_len(), Wire::encoded_len)
    }

    /// A short description.
    pub(crate) fn brief(self) -> String {
        match (self.body(), self.v2_body()) {
            (None, Some(body)) => short(body),
            _ => brief(self.v1),
        }
    }
}

/// A value, or its beginning.
fn short_value(value: &Bytes) -> String {
    const SHOWN: usize = 40;
    if value.len() <= SHOWN {
        return format!("{value:?}");
    }
    format!("{:?}... of {} bytes", value.slice(..SHOWN), value.len())
}

/// A short description of a request.
#[must_use]
pub fn brief(request: &pb::ClientRequest) -> String {
    let id = request_id(request).map_or_else(String::new, |id| format!(" {}/{}", id.session, id.sequence));
    let what = match &request.body {
        Some(Ask::Put(ask)) => format!("put {:?}={}", ask.key, short_value(&ask.value)),
        Some(Ask::Get(ask)) => format!("get {:?}{}", ask.key, if ask.stale { " stale" } else { "" }),
        Some(Ask::Delete(ask)) => format!("delete {:?}", ask.key),
        Some(Ask::CompareAndSet(ask)) => format!("cas {:?} {:?}->{:?}", ask.key, ask.expected, ask.new_value),
        Some(Ask::List(_)) => "list".to_owned(),
        Some(Ask::SubmitJob(ask)) => format!("submit {:?}", ask.id),
        Some(Ask::CancelJob(ask)) => format!("cancel {:?}", ask.id),
        Some(Ask::GetJob(ask)) => format!("job {:?}", ask.id),
        Some(Ask::ListJobs(_)) => "jobs".to_owned(),
        Some(Ask::DeleteJob(ask)) => format!("delete job {:?}", ask.id),
        Some(Ask::Heartbeat(ask)) => format!("heartbeat {}.{}", ask.executor, ask.sequence),
        Some(Ask::RegisterExecutor(ask)) => format!("register {}", ask.name),
        Some(Ask::OpenSession(_)) => "open session".to_owned(),
        Some(call @ (Ask::Keys(_) | Ask::ChangeKeys(_))) => short(call),
        // Tapes of real masters are shown with this as well.
        Some(Ask::ChangeUsers(ask)) => match &ask.change {
            Some(Change::Enable(_)) => "enable authentication".to_owned(),
            Some(Change::AddUser(it)) => format!("add user {:?}", it.user),
            Some(Change::SetPassword(it)) => format!("set the password of {:?}", it.user),
            without_secrets => format!("{without_secrets:?}"),
        },
        Some(other) => format!("{other:?}"),
        None => "nothing".to_owned(),
    };
    format!("{what}{id}")
}

/// The registration of an executor that a command carries, with or without a durable identity.
pub(crate) fn registration(command: &LogCommand) -> Option<&pb::RegisterExecutorRequest> {
    match command {
        LogCommand::RegisterExecutor { request, .. } => Some(request),
        LogCommand::JoinExecutor { request, .. } => request.released.as_ref(),
        _ => None,
    }
}

/// Whether the last entry has given a task back to an attempt that was lost with its executor. The task may have ended
/// with that attempt's result.
pub(crate) fn is_resumed(state: &State, old: Option<&pb::Task>, new: &pb::Task) -> bool {
    let was_lost = old.is_none_or(|old| {
        // The success of an attempt also counts if the later ones have never come online.
        let mut later = old.attempts.iter().filter(|it| it.epoch > new.epoch);
        let is_own = old.epoch == new.epoch
            || (new.state() == pb::TaskState::Finished && later.all(|it| it.online_wall_ms == 0));
        old.executor == 0 && (old.epoch == 0 || (is_own && old.last_end() == pb::AttemptEnd::Lost))
    });
    let is_back = new.executor != 0 || new.last_end() != pb::AttemptEnd::Lost;

    state.feature_level() >= IDENTITY_LEVEL
        && was_lost
        && is_back
        && (1..state.index().0).contains(&new.epoch)
}
