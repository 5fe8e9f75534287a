//! The commands in the log, each with the facts that its proposer knew, and the requests that they are made from.
//!
//! The files in `command/` check the fields of requests against their limits, before anything is proposed.

use crate::{
    config::LeaseTimes,
    level::{
        DEDICATED_LEVEL, FIRST_LEVEL, JOBS_LEVEL, KEYS_LEVEL, OPERATED_LEVEL, TICKS_LEVEL, TIMESTAMPS_LEVEL,
        USERS_LEVEL,
    },
    limits::{CANCEL_TIMEOUT_MS, LARGE_REQUEST_BYTES, REQUEST_BYTES, SESSION_TTL_MS, TIMESTAMPS},
    mark::{self, CoverageMark},
    offer,
    refuse::invalid,
    types::{
        AttemptId, ClusterTime, ExecutorId, Incarnation, JobId, LeaseId, NodeId, Revision, SessionId,
        StorageId, Timestamp,
    },
};
use bytes::Bytes;
use field::{above_zero, job_id, number, value};
use pb::{client_request::Body, define_request::Definition};
use prost::Message as _;
use quorate_proto::v1 as pb;
use std::sync::Arc;

mod added;
mod alarms;
mod catalog;
pub mod configuration;
mod container;
mod definition;
mod engine;
mod extension;
mod field;
pub(crate) mod jobs;
pub(crate) mod keys;
mod members;
mod options;
mod participants;
mod places;
pub(crate) mod sources;
mod specification;
mod users;
mod validate;

pub(crate) use added::FullKind;
pub use added::{AddedCommand, FullCommand, FullProposal};
pub(crate) use catalog::row_bytes;
pub use definition::applied_definition;
pub(crate) use options::pattern;
pub use options::{applied_specification, dependency_order, is_relative_path};
pub use sources::{check_source, check_task};
pub use users::is_bcrypt;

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

/// A command with the leader's time, and the client's request that it came from.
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

/// The commands up to feature level 9; a newer one is an [`AddedCommand`]. Each variant has its tag in [`codec`](crate::codec).
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the fields are those of the requests")]
pub enum Command {
    OpenSession {
        ttl_ms: u64,
    },
    CloseSession {
        session: SessionId,
    },
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    CompareAndSet {
        key: Bytes,
        expected: Expected,
        value: Bytes,
    },
    RegisterExecutor {
        request: pb::RegisterExecutorRequest,
        ttl_ms: u64,
        grace_ms: u64,
    },
    DeregisterExecutor {
        executor: ExecutorId,
        incarnation: Incarnation,
    },
    RemoveExecutor {
        executor: ExecutorId,
    },
    /// An operator drains an executor, or takes that back. From feature level 2 on.
    DrainExecutor {
        executor: ExecutorId,
        drain: pb::ExecutorDrain,
        deadline_ms: u64,
    },
    SubmitJob {
        id: Option<JobId>,
        specification: pb::JobSpecification,
    },
    CancelJob {
        id: JobId,
        timeout_ms: u64,
    },
    DeleteJob {
        id: JobId,
    },
    /// The leader found these leases expired: all of them, in one entry.
    ExpireLeases {
        leases: Vec<LeaseId>,
    },
    /// An executor reported the states of its attempts.
    ReportAttempts {
        executor: ExecutorId,
        incarnation: Incarnation,
        reports: Vec<pb::AttemptReport>,
    },
    /// An executor said for good that it has not started this attempt and never will.
    AttemptRefused {
        executor: ExecutorId,
        attempt: AttemptId,
    },
    /// A task waits, and may now have a free slot: place what can be placed.
    Place,
    /// The cancels of these jobs are overdue: end the jobs without waiting for their tasks.
    ForceCancel {
        jobs: Vec<JobId>,
    },
    /// These jobs ended long ago, or too many have ended since: delete them. From feature level 2 on.
    ForgetJobs {
        jobs: Vec<JobId>,
    },
    ChangeMembers {
        changes: Vec<pb::MemberChange>,
    },
    /// The leader refuses a change of the members. The refusal goes through the log, so that the request has exactly one
    /// answer: if an earlier attempt was applied after all, the answer to that.
    RefuseChange {
        reason: String,
    },
    /// A cluster's first leader writes down who its voters are.
    FoundMembers {
        members: Vec<pb::MemberRecord>,
    },
    /// A member's data directory was seen for the first time.
    KnowMember {
        node: NodeId,
        storage: StorageId,
    },
    /// The leader has applied the joint configuration: leave it.
    LeaveJoint,
    /// A master lacks disk space, or its state has diverged.
    RaiseAlarm {
        alarm: pb::Alarm,
    },
    /// A master has had enough disk space again for a while. From feature level 2 on.
    ClearAlarm {
        node: NodeId,
    },
    /// An operator sets the highest feature level that the cluster may reach. 0 = no bound.
    HoldLevel {
        most: u32,
    },
    /// All members' programs support this feature level, or an operator wants the cluster at no higher one.
    SetLevel {
        level: u32,
    },
    /// The leader is about to give out timestamps up to here. From feature level 3 on.
    RaiseTimestampBound {
        until_ms: u64,
    },
    /// A request that changes what is kept for a vector database, as it was asked, with the time by which the leader gives
    /// timestamps. From feature level 3 or 4 on, by the request.
    Catalog {
        request: Box<pb::ClientRequest>,
        at: Timestamp,
    },
    /// Collections were dropped: delete some of what is left of them. From feature level 3 on.
    CleanCatalog,
    /// A call of etcd's API, as it was asked. `once`: it has a request id. From feature level 5 on, as are the next two.
    Keys {
        request: Box<pb::KeysRequest>,
        once: bool,
    },
    /// End the leases of keys that have expired by the time of this entry.
    ExpireKeyLeases,
    /// Give up the history of keys before this revision, and free some of it.
    CompactKeys {
        revision: Revision,
    },
    /// An operator takes back the alarms of a master. `None`: of all masters.
    DisarmAlarm {
        node: Option<NodeId>,
    },
    /// A change of users, roles or limits. From feature level 6 on, as is the next one.
    Users {
        change: Box<pb::change_users_request::Change>,
    },
    /// Another command, and who has asked for it. A client's command without this is that of nobody.
    As {
        caller: Arc<pb::Caller>,
        command: Box<Self>,
    },
    /// A request about applied jobs, projects or job types, as it was asked. From feature level 7 on, as is the next one.
    Jobs {
        request: Box<pb::ClientRequest>,
    },
    /// Schedules have come due by the leader's wall clock.
    StartRuns {
        runs: Vec<pb::DueRun>,
    },
    /// A request about sources or of a worker, as it was asked; or a worker's heartbeat that has news. From feature level 7 on.
    Sources {
        request: Box<pb::ClientRequest>,
    },
}

/// The most bytes that a request of this kind may have at the newest feature level.
#[must_use]
pub const fn request_limit(request: &pb::ClientRequest) -> usize {
    use pb::{KeysRequest, keys_request::Call::Imported};

    match request.body {
        Some(
            Body::Keys(_)
            | Body::ChangeKeys(pb::ChangeKeysRequest {
                change: Some(KeysRequest { call: Some(Imported(_)) }),
                ..
            }),
        ) => LARGE_REQUEST_BYTES,
        _ => REQUEST_BYTES,
    }
}

impl Command {
    /// Makes a command of a request that changes something, after checking every field against its limits.
    /// `None` for requests that only read.
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_request(
        request: &pb::ClientRequest,
        lease: &LeaseTimes,
    ) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        let Some(body) = &request.body else {
            mark::hit(CoverageMark::InvalidBody);
            return Err(invalid("body is missing: there is nothing asked".to_owned()));
        };

        let size = request.encoded_len();
        let limit = request_limit(request);
        if size > limit {
            return Err(invalid(format!("request has {size} bytes: {limit} is the limit")));
        }

        let command = match body {
            Body::OpenSession(it) => {
                let (least, most, default) = SESSION_TTL_MS;
                Self::OpenSession { ttl_ms: number("ttl_ms", it.ttl_ms, least, most, default)? }
            }
            Body::CloseSession(it) => Self::CloseSession { session: SessionId(it.session) },
            Body::Put(it) => {
                Self::Put { key: validate::own_key(&it.key)?, value: value("value", &it.value)? }
            }
            Body::Delete(it) => Self::Delete { key: validate::own_key(&it.key)? },
            Body::CompareAndSet(it) => validate::compare_and_set(it)?,
            Body::RegisterExecutor(it) => validate::register(it, lease)?,
            Body::DeregisterExecutor(it) => {
                let executor = ExecutorId(above_zero("executor", it.executor)?);
                Self::DeregisterExecutor { executor, incarnation: Incarnation(it.incarnation) }
            }
            Body::RemoveExecutor(it) => {
                Self::RemoveExecutor { executor: ExecutorId(above_zero("executor", it.executor)?) }
            }
            Body::DrainExecutor(it) => validate::drain(it)?,
            Body::SubmitJob(it) => {
                let id = if it.id.is_empty() { None } else { Some(job_id(&it.id)?) };
                let specification = specification::submitted(it.specification.as_ref());
                mark::hit_if(specification.is_err(), CoverageMark::InvalidSpecification);
                Self::SubmitJob { id, specification: specification? }
            }
            Body::CancelJob(it) => {
                let (most, default) = CANCEL_TIMEOUT_MS;
                let timeout_ms = number("timeout_ms", it.timeout_ms, 1, most, default)?;
                Self::CancelJob { id: job_id(&it.id)?, timeout_ms }
            }
            Body::DeleteJob(it) => Self::DeleteJob { id: job_id(&it.id)? },
            Body::ChangeMembers(it) => members::change(it)?,
            Body::HoldLevel(it) => validate::level(it.most)?,
            Body::RaiseAlarm(it) => alarms::raise(it)?,
            Body::DisarmAlarm(it) => alarms::disarm(it),
            Body::ClearAlarm(it) => Self::ClearAlarm { node: NodeId(above_zero("node", it.node)?) },
            Body::AllocateTimestamps(it) => {
                if !(1..=TIMESTAMPS).contains(&it.count) {
                    return Err(invalid(format!("count is {}: it must be 1 to {TIMESTAMPS}", it.count)));
                }
                return Ok(None);
            }
            Body::CreateCollection(it) => catalog::command(catalog::create(it)?),
            Body::DropCollection(it) => catalog::command(catalog::drop_collection(it)?),
            Body::CreatePartition(it) => catalog::command(catalog::create_partition(it)?),
            Body::DropPartition(it) => catalog::command(catalog::drop_partition(it)?),
            Body::SealSegments(it) => catalog::seal(it)?,
            Body::AllocateIds(it) => catalog::ids(it)?,
            Body::AssignSegments(it) => catalog::assign(it)?,
            Body::ReportRows(it) => catalog::report(it)?,
            Body::Define(it) => catalog::define(it)?,
            Body::RegisterParticipant(it) => participants::register(it)?,
            Body::RemoveParticipant(it) => catalog::command(*it),
            Body::Tick(it) => catalog::command(*it),
            Body::ReportStatistics(it) => participants::statistics(it)?,
            Body::CreateTenant(it) => participants::create_tenant(it)?,
            Body::DropTenant(it) => participants::drop_tenant(it)?,
            Body::Configure(it) => configuration::configure(it)?,
            Body::Keys(it) => return Ok(keys::command(it)?.map(|command| (None, command))),
            Body::ChangeKeys(it) => keys::once(it)?,
            Body::ChangeUsers(it) => users::change(it)?,
            Body::ApplyJob(it) => jobs::apply(it)?,
            Body::ControlJob(it) => jobs::control(it)?,
            Body::RunJob(it) => jobs::run(it)?,
            Body::ChangeRegistry(it) => jobs::registry(it)?,
            Body::Engine(it) => return Ok(engine::command(it)?.map(|command| (None, command))),
            Body::ChangeSources(it) => sources::change(it)?,
            Body::RegisterWorker(it) => sources::register(it)?,
            Body::LeaveWorker(it) => sources::leave(it)?,
            Body::WorkerHeartbeat(it) => return sources::heartbeat(it).map(|()| None),
            Body::KeepSession(_)
            | Body::ListSources(_)
            | Body::ListWorkers(_)
            | Body::PlanJob(_)
            | Body::DescribeJob(_)
            | Body::ListEndpoints(_)
            | Body::ListPolicies(_)
            | Body::LocateAttempt(_)
            | Body::GetRegistry(_)
            | Body::Get(_)
            | Body::List(_)
            | Body::Heartbeat(_)
            | Body::ListExecutors(_)
            | Body::GetExecutor(_)
            | Body::GetJob(_)
            | Body::ListJobs(_)
            | Body::Status(_)
            | Body::GetLeader(_)
            | Body::ListMembers(_)
            | Body::GetCollection(_)
            | Body::ListCollections(_)
            | Body::ListPartitions(_)
            | Body::ListSegments(_)
            | Body::GetPartition(_)
            | Body::ReadFeed(_)
            | Body::GetParticipant(_)
            | Body::ListParticipants(_)
            | Body::GetStatistics(_)
            | Body::GetTenant(_)
            | Body::ListTenants(_)
            | Body::GetConfiguration(_)
            | Body::TransferLeader(_) => return Ok(None),
        };

        let id = body.id_field().map(|id| validate::request_id(id.as_ref())).transpose()?;
        Ok(Some((id, command)))
    }

    /// The command itself, whoever has asked for it.
    #[must_use]
    pub const fn bare(&self) -> &Self {
        if let Self::As { command, .. } = self { command } else { self }
    }

    /// Who has asked, and for what.
    #[must_use]
    pub fn split(self) -> (Option<Arc<pb::Caller>>, Self) {
        match self {
            Self::As { caller, command } => (Some(caller), *command),
            command => (None, command),
        }
    }

    /// Whether a client asks for this command within a session, so that a retry must be recognized.
    #[must_use]
    pub fn needs_request(&self) -> bool {
        match self {
            Self::Catalog { request, .. } | Self::Jobs { request } | Self::Sources { request } => {
                request.body.as_ref().is_some_and(|body| body.id_field().is_some())
            }
            Self::Keys { once, .. } => *once,
            Self::As { command, .. } => command.needs_request(),
            other => other.profile().sender == Sender::Session,
        }
    }

    /// The feature level that introduced this command.
    #[must_use]
    pub const fn level(&self) -> u32 {
        self.profile().level
    }

    /// Whether this is a client's command that makes the state larger. Such commands are refused while a master lacks disk space.
    #[must_use]
    pub fn takes_room(&self) -> bool {
        match self.bare() {
            Self::Keys { request, .. } => keys::grows(request),
            Self::Jobs { request } => jobs::grows(request),
            Self::Sources { request } => sources::grows(request),
            Self::Catalog { request, .. } => match &request.body {
                Some(Body::CreateCollection(_) | Body::CreatePartition(_) | Body::CreateTenant(_)) => true,
                Some(Body::Configure(request)) => !request.set.is_empty(),
                Some(Body::ReportStatistics(request)) => !request.indexes.is_empty(),
                Some(Body::Define(request)) => matches!(
                    request.definition,
                    Some(Definition::CreateCollection(_) | Definition::CreatePartition(_))
                ),
                _ => false,
            },
            other => other.profile().grows,
        }
    }

    /// Whether masters propose this command by themselves. An entry with such a command and no caller needs no right.
    pub(crate) const fn is_of_masters(&self) -> bool {
        match self {
            Self::Sources { request } => matches!(request.body, Some(Body::WorkerHeartbeat(_))),
            other => matches!(other.profile().sender, Sender::Masters),
        }
    }

    /// What the methods above say of each kind of command. The match has no default, so that a new command must decide.
    const fn profile(&self) -> Profile {
        use Sender::{Client, Masters, Session};
        const fn profile(level: u32, sender: Sender) -> Profile {
            Profile { level, sender, grows: false }
        }

        match self {
            Self::OpenSession { .. } => profile(FIRST_LEVEL, Client),
            Self::Put { .. } | Self::CompareAndSet { .. } | Self::SubmitJob { .. } => {
                Profile { grows: true, ..profile(FIRST_LEVEL, Session) }
            }
            Self::RegisterExecutor { request, .. } if offer::is_dedicated(request.labels.as_slice()) => {
                profile(DEDICATED_LEVEL, Session)
            }
            Self::Delete { .. }
            | Self::RegisterExecutor { .. }
            | Self::DeregisterExecutor { .. }
            | Self::RemoveExecutor { .. }
            | Self::CancelJob { .. }
            | Self::DeleteJob { .. }
            | Self::ChangeMembers { .. }
            | Self::RefuseChange { .. }
            | Self::HoldLevel { .. }
            | Self::DisarmAlarm { .. } => profile(FIRST_LEVEL, Session),
            Self::CloseSession { .. }
            | Self::ExpireLeases { .. }
            | Self::ReportAttempts { .. }
            | Self::AttemptRefused { .. }
            | Self::Place
            | Self::ForceCancel { .. }
            | Self::FoundMembers { .. }
            | Self::KnowMember { .. }
            | Self::LeaveJoint
            | Self::RaiseAlarm { .. }
            | Self::SetLevel { .. } => profile(FIRST_LEVEL, Masters),

            Self::DrainExecutor { .. } => profile(OPERATED_LEVEL, Session),
            Self::ForgetJobs { .. } | Self::ClearAlarm { .. } => profile(OPERATED_LEVEL, Masters),
            Self::RaiseTimestampBound { .. } | Self::CleanCatalog => profile(TIMESTAMPS_LEVEL, Masters),
            Self::ExpireKeyLeases | Self::CompactKeys { .. } => profile(KEYS_LEVEL, Masters),
            Self::Users { .. } => profile(USERS_LEVEL, Session),
            Self::StartRuns { .. } => profile(JOBS_LEVEL, Masters),

            // These wrap a request or a command, by which the methods above decide whether it has an id and whether it grows.
            Self::Catalog { request, .. } => profile(level_of(request), Client),
            Self::Keys { request, .. } => profile(keys::level(request), Client),
            Self::Jobs { request } => profile(jobs::level(request), Client),
            Self::Sources { request } => profile(sources::level(request), Client),
            Self::As { command, .. } if command.level() > USERS_LEVEL => profile(command.level(), Client),
            Self::As { .. } => profile(USERS_LEVEL, Client),
        }
    }

    /// Whether this command may change the membership. Only one such entry may be unapplied at a time.
    #[must_use]
    pub const fn changes_membership(&self) -> bool {
        matches!(
            self.bare(),
            Self::ChangeMembers { .. }
                | Self::FoundMembers { .. }
                | Self::KnowMember { .. }
                | Self::LeaveJoint
        )
    }
}

/// What the masters must know of a command before they apply it.
struct Profile {
    /// The feature level that introduced the command.
    level: u32,
    sender: Sender,
    /// The command makes the state larger.
    grows: bool,
}

/// Who asks for a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    /// A client, with a request id by which its session recognizes a retry.
    Session,
    /// A client, without a request id.
    Client,
    /// The masters themselves, as for a timer.
    Masters,
}

/// The kinds of released commands that a leader proposes by itself. At most one proposal of each kind is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProposalKind {
    /// Ends the leases that have expired.
    Expire,
    /// Places tasks that are due, and wakes the timers of jobs.
    Place,
    /// Ends jobs whose cancel is overdue.
    ForceCancel,
    /// Deletes jobs that ended long ago.
    Forget,
    /// Records what one executor has reported.
    Report(ExecutorId),
    /// Writes down the founders of the cluster.
    Found,
    /// Leaves a joint configuration.
    LeaveJoint,
    /// Raises or lowers the feature level.
    Level,
    /// Records one member's data directory.
    Know(NodeId),
    /// Raises an alarm about a member whose state has diverged.
    Differs(NodeId),
    /// Raises the bound of timestamps.
    Timestamps,
    /// Deletes what is left of dropped collections.
    CleanCatalog,
    /// Ends the leases of keys that have expired.
    ExpireKeys,
    /// Frees the history of keys.
    CompactKeys,
    /// Starts the runs of schedules.
    Runs,
    /// Records what one migration worker has reported.
    Worker(LeaseId),
}

impl ProposalKind {
    /// Orders the proposals that are due at once. `Place` comes last, because the others may place its tasks.
    pub(crate) const fn rank(self) -> u8 {
        match self {
            Self::Expire => 0,
            Self::ForceCancel => 1,
            Self::Forget => 2,
            Self::CleanCatalog => 3,
            Self::ExpireKeys => 4,
            Self::CompactKeys => 5,
            Self::Runs => 6,
            Self::Place => u8::MAX,
            _ => 7,
        }
    }
}

/// The feature level that the request of a [`Command::Catalog`] came with.
pub(crate) const fn level_of(request: &pb::ClientRequest) -> u32 {
    match request.body {
        Some(
            Body::Define(_)
            | Body::RegisterParticipant(_)
            | Body::RemoveParticipant(_)
            | Body::Tick(_)
            | Body::ReportStatistics(_)
            | Body::CreateTenant(_)
            | Body::DropTenant(_)
            | Body::Configure(_),
        ) => TICKS_LEVEL,
        _ => TIMESTAMPS_LEVEL,
    }
}

#[cfg(test)]
mod tests;
