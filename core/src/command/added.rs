//! The commands that were added since [`Command`] was closed, and [`FullCommand`], which is either kind.
//!
//! A new command is a variant of [`AddedCommand`]. The compiler then asks for its profile here and for its bytes in the codec. One
//! that a leader proposes by itself also needs a variant of [`FullKind`].

use super::{
    Command, Profile, Proposal, ProposalKind, RequestId, Sender, catalog, definition, field::Checked, jobs,
    keys, participants, places, sources, validate,
};
use crate::{
    level::{EARLY_RENEWALS_LEVEL, FIRST_LEVEL, V2_LEVEL},
    limits::REQUEST_BYTES,
    refuse::invalid,
    types::{ClusterTime, ExecutorId, Incarnation, Timestamp},
};
use prost::Message as _;
use quorate_proto::{
    v1 as pb,
    v2::{self, added_request::Body},
};
use std::sync::Arc;

/// A command of feature level 10 or higher.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "a `FullCommand` holds it in a box")]
pub enum AddedCommand {
    /// Gives a job a whole definition: unlike a request of `quorate.v1`, it removes a tail that it does not have.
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
        request: v2::AddedRequest,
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
    /// Moves some of the channels that lack an owner or are spread unevenly, and forgets what departed query nodes have said.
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
    /// Renews key leases whose keep-alives a leader has already acknowledged.
    #[non_exhaustive]
    RenewKeyLeases {
        /// The leases. Those that have ended are skipped.
        ids: Vec<i64>,
        /// Whether further acknowledged keep-alives may be missing from the log after this entry.
        early: bool,
    },
}

impl AddedCommand {
    /// Makes a command of a request that changes something, after checking every field against its limits. `None` for the other
    /// requests.
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_request(
        request: &v2::AddedRequest,
    ) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        let size = request.encoded_len();
        if size > REQUEST_BYTES {
            return Err(invalid(format!("request has {size} bytes: {REQUEST_BYTES} is the limit")));
        }

        let command = match &request.body {
            Some(Body::ApplyJob(it)) => apply_job(it)?,
            Some(Body::Skip(it)) => Self::Skip { request: sources::skip(it)?, report: None, progress: None },
            Some(Body::WorkerHeartbeat(it)) => return sources::heartbeat_with_progress(it).map(|()| None),
            Some(Body::Join(it)) => Self::catalog(participants::join(it)?),
            Some(Body::ReportChannel(it)) => Self::catalog(participants::report_channel(it)?),
            Some(Body::ConfigureTicks(it)) => Self::catalog(participants::configure_ticks(it)?),
            Some(Body::Load(it)) => Self::catalog(places::load(it)?),
            Some(Body::Release(it)) => Self::catalog(places::release(it)?),
            Some(Body::ReportCopies(it)) => Self::catalog(places::report_copies(it)?),
            Some(Body::DrainQueryNode(it)) => Self::catalog(*it),
            Some(Body::ReplaceSegments(it)) => Self::catalog(places::replace(it)?),
            Some(Body::DeleteSegment(it)) => Self::catalog(*it),
            Some(Body::ForgetGarbage(it)) => Self::catalog(places::forget_garbage(it)?),
            Some(Body::FreeCompacted(_)) => Self::FreeCompacted,
            Some(Body::NoteBackup(_)) => Self::NoteBackup,
            Some(Body::EndLogin(it)) => Self::EndLogin(it.clone()),
            Some(Body::PutBatch(it)) => keys::check_batch(it).map(|()| Self::PutBatch(it.clone()))?,
            Some(Body::Describe(it)) => {
                return catalog::name("the collection's name", &it.collection).map(|()| None);
            }
            Some(Body::ParticipantHeartbeat(it)) => return participants::heartbeat(it).map(|()| None),
            Some(
                Body::PlanJob(_)
                | Body::GetVersion(_)
                | Body::Heartbeat(_)
                | Body::ListChannels(_)
                | Body::GetTicks(_)
                | Body::GetSegment(_)
                | Body::ListQueryNodes(_)
                | Body::GetRoutes(_)
                | Body::ListGarbage(_),
            ) => return Ok(None),
            Some(_) | None => {
                return Err(invalid("body is missing, or newer than this master's program".to_owned()));
            }
        };

        let id = request.id_field().map(|id| validate::request_id(id.as_ref())).transpose()?;
        Ok(Some((id, command)))
    }

    /// A checked request as it goes into the log. The leader sets the timestamp.
    fn catalog(request: impl Into<v2::AddedRequest>) -> Self {
        let mut request = request.into();
        if let Some(id) = request.id_field_mut() {
            *id = None;
        }
        Self::Catalog { request, at: Timestamp(0) }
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

    /// A [`RenewKeyLeases`](Self::RenewKeyLeases), for a driver that has no leader to make it.
    #[must_use]
    pub fn renew_key_leases(ids: Vec<i64>, early: bool) -> Self {
        Self::RenewKeyLeases { ids, early }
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

    /// The feature level of what it stores. A job that `quorate.v1` can say needs no more than it would there.
    pub(crate) fn stored_level(&self) -> u32 {
        match self {
            Self::ApplyJob { request, tail: None }
                if request.specification.as_ref().is_some_and(|job| job.tasks > 0) =>
            {
                jobs::level(&pb::ClientRequest { body: Some(request.clone().into()) })
            }
            // Clients rely on it, so a pending downgrade must not refuse it. The leader lowers the level afterwards.
            Self::RenewKeyLeases { .. } => FIRST_LEVEL,
            other => other.profile().level,
        }
    }

    fn profile(&self) -> Profile {
        match self {
            Self::ApplyJob { .. } | Self::Skip { .. } => {
                Profile { level: V2_LEVEL, sender: Sender::Session, grows: true }
            }
            Self::Catalog { request, .. } => {
                let sender = if request.id_field().is_some() { Sender::Session } else { Sender::Client };
                Profile { level: V2_LEVEL, sender, grows: matches!(request.body, Some(Body::Load(_))) }
            }
            Self::PutBatch(_) => Profile { level: V2_LEVEL, sender: Sender::Client, grows: true },
            Self::NoteBackup | Self::EndLogin(_) | Self::FreeCompacted => {
                Profile { level: V2_LEVEL, sender: Sender::Client, grows: false }
            }
            Self::RenewKeyLeases { .. } => {
                Profile { level: EARLY_RENEWALS_LEVEL, sender: Sender::Masters, grows: false }
            }
            Self::KnowExecutor { .. }
            | Self::ReportImages { .. }
            | Self::PublishTicks { .. }
            | Self::TendCatalog
            | Self::PlaceSegments => Profile { level: V2_LEVEL, sender: Sender::Masters, grows: false },
        }
    }
}

fn apply_job(request: &v2::ApplyJobRequest) -> Checked<AddedCommand> {
    let (specification, tail) = definition::applied_definition(&request.id, request.definition.clone())?;

    let request = pb::ApplyJobRequest {
        request_id: None,
        id: request.id.clone(),
        specification: Some(specification),
        only_new: request.only_new,
    };
    Ok(AddedCommand::ApplyJob { request, tail })
}

/// Any command.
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

    /// The puts, if the command is a batch of them.
    pub(crate) fn put_batch(&self) -> Option<&v2::PutBatch> {
        let Self::Added(command, _) = self else { return None };
        if let AddedCommand::PutBatch(batch) = &**command { Some(batch) } else { None }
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
            Self::Added(command, _) => command.profile().sender == Sender::Session,
        }
    }

    /// See [`Command::level`].
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Released(command) => command.level(),
            Self::Added(command, _) => command.profile().level,
        }
    }

    /// See [`Command::takes_room`].
    #[must_use]
    pub fn takes_room(&self) -> bool {
        match self {
            Self::Released(command) => command.takes_room(),
            Self::Added(command, _) => command.profile().grows,
        }
    }

    /// See [`Command::is_of_masters`].
    pub(crate) fn is_of_masters(&self) -> bool {
        match self {
            Self::Released(command) => command.is_of_masters(),
            Self::Added(command, _) => command.profile().sender == Sender::Masters,
        }
    }
}

/// The kind of any command that a leader proposes by itself. At most one proposal of each kind is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum FullKind {
    Released(ProposalKind),
    /// Records which options of jobs one executor knows.
    ExecutorLevel(ExecutorId),
    Images(ExecutorId),
    PublishTicks,
    TendCatalog,
    PlaceSegments,
}

impl From<ProposalKind> for FullKind {
    fn from(kind: ProposalKind) -> Self {
        Self::Released(kind)
    }
}

impl FullKind {
    /// See [`ProposalKind::rank`]. An added kind comes just before `Place`.
    pub(crate) const fn rank(self) -> u8 {
        if let Self::Released(kind) = self { kind.rank() } else { ProposalKind::Place.rank() - 1 }
    }
}

/// A [`Proposal`] of any command.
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
