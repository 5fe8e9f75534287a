//! The closed enum of the commands up to feature level 9.

use crate::{
    command::{Expected, LogCommand, RequestId, properties},
    config::LeaseTimes,
    level::{FIRST_LEVEL, JOBS_LEVEL, KEYS_LEVEL, OPERATED_LEVEL, TIMESTAMPS_LEVEL, USERS_LEVEL},
    types::{
        AttemptId, ExecutorId, Incarnation, JobId, LeaseId, NodeId, Revision, SessionId, StorageId, Timestamp,
    },
};
use bytes::Bytes;
use quorate_proto::v1 as pb;
use std::sync::Arc;

/// The commands up to feature level 9. New code uses [`LogCommand`].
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
    /// The leader refuses a change of the members. The refusal goes through the log, so that the request has
    /// exactly one answer: if an earlier attempt was applied after all, the answer to that.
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
    /// A request that changes what is kept for a vector database, as it was asked, with the time by which the
    /// leader gives timestamps. From feature level 3 or 4 on, by the request.
    Catalog {
        request: Box<pb::ClientRequest>,
        at: Timestamp,
    },
    /// Collections were dropped: delete some of what is left of them. From feature level 3 on.
    CleanCatalog,
    /// A call of etcd's API, as it was asked. `once`: it has a request id. From feature level 5 on, as are
    /// the next two.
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
    /// A request about applied jobs, projects or job types, as it was asked. From feature level 7 on, as is
    /// the next one.
    Jobs {
        request: Box<pb::ClientRequest>,
    },
    /// Schedules have come due by the leader's wall clock.
    StartRuns {
        runs: Vec<pb::DueRun>,
    },
    /// A request about sources or of a worker, as it was asked; or a worker's heartbeat that has news. From
    /// feature level 7 on.
    Sources {
        request: Box<pb::ClientRequest>,
    },
}

conversions! {
    Command => LogCommand {
        OpenSession { ttl_ms },
        CloseSession { session },
        ExpireLeases { leases },
        HoldLevel { most },
        SetLevel { level },
        ChangeMembers { changes },
        FoundMembers { members },
        KnowMember { node, storage },
        LeaveJoint,
        RefuseChange { reason },
        RaiseAlarm { alarm },
        DisarmAlarm { node },
        ClearAlarm { node },
        Put { key, value },
        Delete { key },
        CompareAndSet { key, expected, value },
        Keys { request, once },
        ExpireKeyLeases,
        CompactKeys { revision },
        RegisterExecutor { request, ttl_ms, grace_ms },
        DeregisterExecutor { executor, incarnation },
        RemoveExecutor { executor },
        ReportAttempts { executor, incarnation, reports },
        AttemptRefused { executor, attempt },
        DrainExecutor { executor, drain, deadline_ms },
        SubmitJob { id, specification },
        CancelJob { id, timeout_ms },
        DeleteJob { id },
        Place,
        ForceCancel { jobs },
        ForgetJobs { jobs },
        Jobs { request },
        StartRuns { runs },
        RaiseTimestampBound { until_ms },
        Catalog { request, at },
        CleanCatalog,
        Users { change },
        Sources { request },
    }
    // The first caller is split off before a command is widened. No log can hold a second one.
    Self::As { .. } => LogCommand::RefuseChange { reason: "a command has at most one caller".to_owned() },
}

impl Command {
    /// See [`LogCommand::from_v1`].
    ///
    /// # Errors
    /// A refusal that names the field, its value, and what would be right.
    pub fn from_request(
        request: &pb::ClientRequest,
        lease: &LeaseTimes,
    ) -> Result<Option<(Option<RequestId>, Self)>, pb::Refusal> {
        let Some((id, command)) = LogCommand::from_v1(request, lease)? else { return Ok(None) };
        Ok(Some((id, Self::narrow(command).expect("`quorate.v1` was frozen together with this enum"))))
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

    /// See [`LogCommand::needs_request`].
    #[must_use]
    pub fn needs_request(&self) -> bool {
        match self {
            Self::As { command, .. } => command.needs_request(),
            other => other.clone().widen().needs_request(),
        }
    }

    /// See [`LogCommand::grows`].
    #[must_use]
    pub fn takes_room(&self) -> bool {
        self.bare().clone().widen().grows()
    }

    /// See [`LogCommand::level`].
    #[must_use]
    pub const fn level(&self) -> u32 {
        // A `const fn` cannot widen the command. A test of the codec compares this list with the table.
        match self {
            Self::OpenSession { .. }
            | Self::CloseSession { .. }
            | Self::ExpireLeases { .. }
            | Self::HoldLevel { .. }
            | Self::SetLevel { .. }
            | Self::ChangeMembers { .. }
            | Self::FoundMembers { .. }
            | Self::KnowMember { .. }
            | Self::LeaveJoint
            | Self::RefuseChange { .. }
            | Self::RaiseAlarm { .. }
            | Self::DisarmAlarm { .. }
            | Self::Put { .. }
            | Self::Delete { .. }
            | Self::CompareAndSet { .. }
            | Self::DeregisterExecutor { .. }
            | Self::RemoveExecutor { .. }
            | Self::ReportAttempts { .. }
            | Self::AttemptRefused { .. }
            | Self::SubmitJob { .. }
            | Self::CancelJob { .. }
            | Self::DeleteJob { .. }
            | Self::Place
            | Self::ForceCancel { .. } => FIRST_LEVEL,
            Self::ClearAlarm { .. } | Self::DrainExecutor { .. } | Self::ForgetJobs { .. } => OPERATED_LEVEL,
            Self::Keys { request, .. } => properties::keys_level(request),
            Self::ExpireKeyLeases | Self::CompactKeys { .. } => KEYS_LEVEL,
            Self::RegisterExecutor { request, .. } => properties::registration_level(request),
            Self::Jobs { request, .. } => properties::jobs_level(request),
            Self::StartRuns { .. } => JOBS_LEVEL,
            Self::RaiseTimestampBound { .. } | Self::CleanCatalog => TIMESTAMPS_LEVEL,
            Self::Catalog { request, .. } => properties::catalog_level(request),
            Self::Users { .. } => USERS_LEVEL,
            Self::Sources { request, .. } => properties::sources_level(request),
            Self::As { command, .. } if command.level() > USERS_LEVEL => command.level(),
            Self::As { .. } => USERS_LEVEL,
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
