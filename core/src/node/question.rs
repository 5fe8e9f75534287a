//! What a leader answers from its state, without an entry in the log.

use crate::command::{Command, RequestId};
use quorate_proto::v1::client_request::Body;

/// A question that is answered once this node has confirmed that it leads.
#[derive(Clone, Debug)]
pub(super) enum Question {
    /// A read, a heartbeat, or the renewal of a session.
    Request(Body),
    /// Up to which index a follower must have applied the log, to answer the reads that wait there.
    Index,
    /// Whether the cluster lacks disk space for the change with this request id. The change may be large, so it is not kept.
    Space(Option<RequestId>),
    /// Whether the caller really lacks the right to this change: a leader that is new, or deposed, may not know of a grant.
    Right(Option<RequestId>, Box<Command>),
}

impl Question {
    pub(super) const fn renews_lease(&self) -> bool {
        matches!(self, Self::Request(Body::Heartbeat(_) | Body::WorkerHeartbeat(_) | Body::KeepSession(_)))
    }
}
