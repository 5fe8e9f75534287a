//! The commands in the log: a [`LogCommand`] says what to do, and a [`LogProposal`] adds when and for whom.
//!
//! `command/table.rs` declares every command, and `command/requests.rs` creates commands from requests. Most
//! other files in `command/` check the fields of requests against their limits, before anything is proposed.

use crate::{
    level::{FIRST_LEVEL, USERS_LEVEL},
    types::{ClusterTime, SessionId},
};
use bytes::Bytes;
use quorate_proto::v1 as pb;
use std::sync::Arc;
use table::Sender;

mod alarms;
mod application;
mod catalog;
pub mod configuration;
mod container;
mod definition;
mod engine;
mod enrollment;
mod executors;
mod extension;
mod field;
pub(crate) mod jobs;
pub(crate) mod keys;
mod members;
mod options;
mod participants;
mod places;
pub(crate) mod properties;
mod purpose;
pub mod references;
mod requests;
pub(crate) mod sources;
mod specification;
mod table;
mod users;
mod validate;

pub(crate) use catalog::row_bytes;
pub use definition::{applied_definition, definition_level};
pub(crate) use definition::{needs_identity, needs_job_actions};
pub use field::is_volume_name;
pub(crate) use options::default_update;
pub(crate) use options::pattern;
pub use options::{applied_specification, dependency_order, is_relative_path};
pub(crate) use purpose::Purpose;
pub use requests::request_limit;
pub use sources::{check_source, check_task};
pub use table::LogCommand;
pub(crate) use table::{FeatureId, with_commands};
pub use users::is_bcrypt;

pub use crate::released::{
    command::Command,
    command_v2::AddedCommand,
    lead::ProposalKind,
    proposal::{FullCommand, FullProposal, Proposal},
};

/// The commands from this tag on, which came with feature level 10, have a field for the caller in their
/// entries. The state machine also checks their level before it applies them.
pub(crate) const FIRST_V2_TAG: u16 = 256;

/// Names one change that a client asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The client's session.
    pub session: SessionId,
    /// Its number in the session.
    pub sequence: u64,
    /// The lowest number that the client still waits for: answers below it can be forgotten.
    pub lowest_open: u64,
}

/// What a compare-and-set expects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// No such key.
    Absent,
    /// This value.
    Value(Bytes),
    /// Last changed at this revision.
    ModRevision(u64),
}

/// The content of a log entry: a command, with the leader's time and the request that it came from.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct LogProposal {
    /// The leader's cluster time when it proposed. The state takes the later of this and its own time.
    pub time: ClusterTime,
    /// The leader's wall clock in Unix milliseconds, which is only shown to people.
    pub wall_ms: u64,
    /// Set if a client asked for the command within a session.
    pub request: Option<RequestId>,
    /// Identifies what the client has asked for under [`request`](Self::request). From feature level 11 on.
    pub digest: Option<u64>,
    /// Who asked for the command. A client's command without a caller is anonymous.
    pub caller: Option<Arc<pb::Caller>>,
    /// What to do.
    pub command: LogCommand,
}

impl LogProposal {
    /// A proposal without a request or a caller.
    #[must_use]
    pub fn new(time: ClusterTime, wall_ms: u64, command: LogCommand) -> Self {
        Self { time, wall_ms, request: None, digest: None, caller: None, command }
    }

    /// The feature level that a binary must support to read the command and its caller.
    pub(crate) fn level(&self) -> u32 {
        self.command.level().max(if self.caller.is_some() { USERS_LEVEL } else { FIRST_LEVEL })
    }
}

impl LogCommand {
    /// The command's name for operators. It reveals none of the content, which may be secret.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.variant_name().trim_end_matches("V2")
    }

    /// Whether a client asks for this command within a session, so that a retry must be recognised.
    #[must_use]
    pub fn needs_request(&self) -> bool {
        self.sender() == Sender::Session
    }

    /// Whether masters propose this command by themselves. Without a caller, it needs no permission.
    pub(crate) fn is_of_masters(&self) -> bool {
        self.sender() == Sender::Masters
    }

    /// Whether this command may change the membership. Only one such entry may be unapplied at a time.
    #[must_use]
    pub fn changes_membership(&self) -> bool {
        matches!(
            self,
            Self::ChangeMembers { .. }
                | Self::FoundMembers { .. }
                | Self::KnowMember { .. }
                | Self::LeaveJoint
        )
    }

    /// The feature level of the data that this command stores. `None`: its rule checks the level itself.
    pub(crate) fn stored_level(&self) -> Option<u32> {
        match self {
            // A job that `quorate.v1` can express needs no higher level than it would there.
            Self::ApplyJob { request, tail: None }
                if request.specification.as_ref().is_some_and(|job| job.tasks > 0) =>
            {
                Some(properties::jobs_level(&pb::ClientRequest {
                    body: Some(request.as_ref().clone().into()),
                }))
            }
            // Clients rely on these renewals, so a pending downgrade must not refuse them.
            Self::RenewKeyLeases { .. } => Some(FIRST_LEVEL),
            other => (other.tag() >= FIRST_V2_TAG).then(|| other.level()),
        }
    }
}

#[cfg(test)]
mod tests;
