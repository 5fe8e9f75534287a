//! What a leader answers from its state, without an entry in the log.

use super::ticket::Ticket;
use crate::command::LogCommand;
use quorate_proto::{
    v1::client_request::Body,
    v2::{AddedRequest, added_request::Body as Added},
};

/// A question that is answered once this node has confirmed that it leads.
#[derive(Clone, Debug)]
pub(super) enum Question {
    /// A read, a heartbeat, or the renewal of a session.
    Request(Body),
    /// The same in `quorate.v2`.
    Added(Box<AddedRequest>),
    /// Up to which index a follower must have applied the log, to answer the reads that wait there.
    Index,
    /// Whether the cluster lacks disk space for the change with this request id. The change may be large, so it is not kept.
    Space(Option<Ticket>),
    /// Whether the caller really lacks the right to this change: a leader that is new, or deposed, may not know of a grant.
    /// A change also waits here until a new leader knows the feature level, and so does a keep-alive that may
    /// need no commit.
    Right(Option<Ticket>, Box<LogCommand>),
}

impl Question {
    pub(super) const fn renews_lease(&self) -> bool {
        match self {
            Self::Request(body) => {
                matches!(body, Body::Heartbeat(_) | Body::WorkerHeartbeat(_) | Body::KeepSession(_))
            }
            Self::Added(request) => {
                matches!(
                    request.body,
                    Some(Added::Heartbeat(_) | Added::WorkerHeartbeat(_) | Added::ParticipantHeartbeat(_))
                )
            }
            Self::Index | Self::Space(_) | Self::Right(..) => false,
        }
    }
}
