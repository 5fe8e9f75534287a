//! What a leader answers from its state, without an entry in the log.

use super::{ticket::Ticket, wire::Request};
use crate::{command::LogCommand, query::Query};

/// A question that is answered once this node has confirmed that it leads.
#[derive(Clone, Debug)]
pub(super) enum Question {
    /// A read, a heartbeat, or the renewal of a session.
    Request(Request),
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
    pub(super) fn query(&self) -> Option<Query<'_>> {
        match self {
            Self::Request(request) => Some(request.query()),
            Self::Index | Self::Space(_) | Self::Right(..) => None,
        }
    }

    pub(super) fn renews_lease(&self) -> bool {
        self.query().is_some_and(Query::renews_lease)
    }
}
