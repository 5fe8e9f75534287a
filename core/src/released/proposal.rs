//! The proposals that hold the released enums of commands.

use super::{command::Command, command_v2::AddedCommand};
use crate::{
    command::{LogProposal, RequestId},
    types::ClusterTime,
};
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// A [`Command`] with the leader's time and the request that it came from. New code uses [`LogProposal`].
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    /// The leader's cluster time when it proposed. `apply` takes the later of this and the state's own.
    pub time: ClusterTime,
    /// The leader's wall clock, Unix milliseconds: only shown to people.
    pub wall_ms: u64,
    /// Set if a client asked for the command.
    pub request: Option<RequestId>,
    /// What to do.
    pub command: Command,
}

/// Any command, with its caller. New code uses [`LogCommand`](crate::command::LogCommand).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum FullCommand {
    /// One of feature level 9 or lower.
    Released(Command),
    /// A newer one, and who has asked for it; see [`Command::As`].
    Added(Box<AddedCommand>, Option<Arc<pb::Caller>>),
}

impl From<Command> for FullCommand {
    fn from(command: Command) -> Self {
        Self::Released(command)
    }
}

impl From<AddedCommand> for FullCommand {
    fn from(command: AddedCommand) -> Self {
        Self::Added(Box::new(command), None)
    }
}

impl FullCommand {
    /// The command, if it is a released one.
    #[must_use]
    pub fn released(&self) -> Option<&Command> {
        match self {
            Self::Released(command) => Some(command),
            Self::Added(..) => None,
        }
    }

    /// The same command, as this caller has asked for it.
    #[must_use]
    pub fn asked_by(self, caller: Arc<pb::Caller>) -> Self {
        match self {
            Self::Released(command) => Command::As { caller, command: Box::new(command) }.into(),
            Self::Added(command, _) => Self::Added(command, Some(caller)),
        }
    }

    /// See [`Command::split`].
    #[must_use]
    pub fn split(self) -> (Option<Arc<pb::Caller>>, Self) {
        match self {
            Self::Released(command) => {
                let (caller, command) = command.split();
                (caller, command.into())
            }
            Self::Added(command, caller) => (caller, Self::Added(command, None)),
        }
    }

    /// See [`Command::needs_request`].
    #[must_use]
    pub fn needs_request(&self) -> bool {
        match self {
            Self::Released(command) => command.needs_request(),
            Self::Added(command, _) => command.clone().widen().needs_request(),
        }
    }

    /// See [`Command::level`].
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Released(command) => command.level(),
            Self::Added(command, _) => command.clone().widen().level(),
        }
    }

    /// See [`Command::takes_room`].
    #[must_use]
    pub fn takes_room(&self) -> bool {
        match self {
            Self::Released(command) => command.takes_room(),
            Self::Added(command, _) => command.clone().widen().grows(),
        }
    }
}

/// A [`Proposal`] of any command. New code uses [`LogProposal`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct FullProposal {
    /// See [`Proposal::time`].
    pub time: ClusterTime,
    /// See [`Proposal::wall_ms`].
    pub wall_ms: u64,
    /// Set if a client asked for the command.
    pub request: Option<RequestId>,
    /// What to do.
    pub command: FullCommand,
    /// Identifies what the client has asked for under [`request`](Self::request). From feature level 11 on.
    pub digest: Option<u64>,
}

impl FullProposal {
    /// A proposal with these fields.
    #[must_use]
    pub fn new(time: ClusterTime, wall_ms: u64, request: Option<RequestId>, command: FullCommand) -> Self {
        Self { time, wall_ms, request, command, digest: None }
    }

    /// The proposal without its digest, if its command is a released one.
    #[must_use]
    pub fn into_released(self) -> Option<Proposal> {
        let Self { time, wall_ms, request, command: FullCommand::Released(command), .. } = self else {
            return None;
        };
        Some(Proposal { time, wall_ms, request, command })
    }
}

impl From<Proposal> for FullProposal {
    fn from(Proposal { time, wall_ms, request, command }: Proposal) -> Self {
        Self::new(time, wall_ms, request, command.into())
    }
}

impl From<FullProposal> for LogProposal {
    fn from(FullProposal { time, wall_ms, request, command, digest }: FullProposal) -> Self {
        let (caller, command) = command.split();
        let command = match command {
            FullCommand::Released(command) => command.widen(),
            FullCommand::Added(command, _) => command.widen(),
        };
        Self { time, wall_ms, request, digest, caller, command }
    }
}

impl From<LogProposal> for FullProposal {
    fn from(LogProposal { time, wall_ms, request, digest, caller, command }: LogProposal) -> Self {
        let mut command = match Command::narrow(command) {
            Ok(command) => FullCommand::from(command),
            Err(command) => AddedCommand::narrow(command).into(),
        };
        if let Some(caller) = caller {
            command = command.asked_by(caller);
        }
        Self { time, wall_ms, request, command, digest }
    }
}
