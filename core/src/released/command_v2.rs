//! The enum of the commands from feature level 10 on. Its unboxed fields make it too large to serve as the
//! core's own type.

use crate::{
    command::{LogCommand, RequestId},
    types::{ExecutorId, Incarnation, Timestamp},
};
use quorate_proto::{v1 as pb, v2};

/// A command of feature level 10 or higher. New code uses [`LogCommand`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "a `FullCommand` holds it in a box")]
pub enum AddedCommand {
    /// Gives a job a whole definition: unlike a request of `quorate.v1`, it removes a tail that it does not
    /// have.
    #[non_exhaustive]
    ApplyJob {
        /// With the checked specification, in which 0 tasks are none.
        request: pb::ApplyJobRequest,
        /// What the specification cannot say.
        tail: Option<v2::JobDefinition>,
    },
    /// An operator's order for a subtask that an error has paused.
    #[non_exhaustive]
    Skip {
        /// As it was asked.
        request: v2::SkipRequest,
        /// What the subtask's worker has last told the leader.
        report: Option<pb::UnitReport>,
        /// What a worker that takes orders has added to that.
        progress: Option<v2::Progress>,
    },
    /// An executor has said in a heartbeat which options of jobs it knows.
    #[non_exhaustive]
    KnowExecutor {
        /// The executor.
        executor: ExecutorId,
        /// Its process.
        incarnation: Incarnation,
        /// The newest feature level whose options it knows.
        level: u32,
    },
    /// An executor has said in a heartbeat which images it has fetched.
    #[non_exhaustive]
    ReportImages {
        /// The executor.
        executor: ExecutorId,
        /// What is new.
        reports: Vec<v2::ImageReport>,
    },
    /// A request that changes the catalog.
    #[non_exhaustive]
    Catalog {
        /// It is checked, and its id is in the entry's header.
        request: v2::Request,
        /// The leader's timestamp.
        at: Timestamp,
    },
    /// Puts the ticks that the leader has gathered from heartbeats into their feeds.
    #[non_exhaustive]
    PublishTicks {
        /// The lowest tick of all proxies.
        proxies: u64,
        /// The lowest tick of all writers and their channels; 0 if no writer has joined.
        writers: u64,
    },
    /// Moves some of the channels that lack an owner or are spread unevenly, and forgets what departed query
    /// nodes have said.
    TendCatalog,
    /// Gives some segments places on query nodes, or better ones.
    PlaceSegments,
    /// A master has sent a whole backup to a client.
    NoteBackup,
    /// A user has logged out.
    EndLogin(v2::EndLoginRequest),
    /// Puts of etcd's API, each with a revision of its own.
    PutBatch(v2::PutBatch),
    /// Frees some of the versions that the compacted revision has replaced or deleted.
    FreeCompacted,
    /// A command that has no variant here or in [`Command`](crate::command::Command).
    Other(LogCommand),
}

impl AddedCommand {
    /// See [`LogCommand::from_v2`].
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_request(request: &v2::Request) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        Ok(LogCommand::from_v2(request)?.map(|(id, command)| (id, Self::narrow(command))))
    }

    /// Sets the timestamp of a request about the catalog, as a leader does. Other commands stay as they are.
    pub fn stamp(&mut self, now: impl FnOnce() -> Timestamp) {
        if let Self::Catalog { at, .. } = self {
            *at = now();
        }
    }

    /// The command by which a leader publishes the lowest ticks of proxies and writers.
    #[must_use]
    pub fn publish_ticks(proxies: u64, writers: u64) -> Self {
        Self::PublishTicks { proxies, writers }
    }

    /// The command by which a leader records the level of an executor.
    #[must_use]
    pub fn know_executor(executor: ExecutorId, incarnation: Incarnation, level: u32) -> Self {
        Self::KnowExecutor { executor, incarnation, level }
    }

    /// A [`ReportImages`](Self::ReportImages), for a driver that has no leader to make it.
    #[must_use]
    pub fn report_images(executor: ExecutorId, reports: Vec<v2::ImageReport>) -> Self {
        Self::ReportImages { executor, reports }
    }

    /// Adds to a skip what the leader has heard from the subtask's worker. Other commands stay as they are.
    pub fn set_report(&mut self, heard: Option<pb::UnitReport>, heard_progress: Option<v2::Progress>) {
        if let Self::Skip { report, progress, .. } = self {
            *report = heard;
            *progress = heard_progress;
        }
    }

    pub(super) fn widen(self) -> LogCommand {
        match self {
            Self::KnowExecutor { executor, incarnation, level } => {
                LogCommand::KnowExecutor { executor, incarnation, level }
            }
            Self::ReportImages { executor, reports } => LogCommand::ReportImages { executor, reports },
            Self::PublishTicks { proxies, writers } => LogCommand::PublishTicks { proxies, writers },
            Self::TendCatalog => LogCommand::TendCatalog,
            Self::PlaceSegments => LogCommand::PlaceSegments,
            Self::NoteBackup => LogCommand::NoteBackup,
            Self::FreeCompacted => LogCommand::FreeCompacted,
            Self::ApplyJob { request, tail } => {
                LogCommand::ApplyJob { request: Box::new(request), tail: tail.map(Box::new) }
            }
            Self::Skip { request, report, progress } => LogCommand::Skip {
                request: Box::new(request),
                report: report.map(Box::new),
                progress: progress.map(Box::new),
            },
            Self::Catalog { request, at } => LogCommand::CatalogV2 { request: Box::new(request), at },
            Self::EndLogin(request) => LogCommand::EndLogin { request },
            Self::PutBatch(batch) => LogCommand::PutBatch { batch },
            Self::Other(command) => command,
        }
    }

    pub(super) fn narrow(command: LogCommand) -> Self {
        match command {
            LogCommand::KnowExecutor { executor, incarnation, level } => {
                Self::KnowExecutor { executor, incarnation, level }
            }
            LogCommand::ReportImages { executor, reports } => Self::ReportImages { executor, reports },
            LogCommand::PublishTicks { proxies, writers } => Self::PublishTicks { proxies, writers },
            LogCommand::TendCatalog => Self::TendCatalog,
            LogCommand::PlaceSegments => Self::PlaceSegments,
            LogCommand::NoteBackup => Self::NoteBackup,
            LogCommand::FreeCompacted => Self::FreeCompacted,
            LogCommand::ApplyJob { request, tail } => {
                Self::ApplyJob { request: *request, tail: tail.map(|tail| *tail) }
            }
            LogCommand::Skip { request, report, progress } => Self::Skip {
                request: *request,
                report: report.map(|report| *report),
                progress: progress.map(|progress| *progress),
            },
            LogCommand::CatalogV2 { request, at } => Self::Catalog { request: *request, at },
            LogCommand::EndLogin { request } => Self::EndLogin(request),
            LogCommand::PutBatch { batch } => Self::PutBatch(batch),
            other => Self::Other(other),
        }
    }
}
