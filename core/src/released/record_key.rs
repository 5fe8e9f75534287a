//! The closed enum of the kinds of records up to feature level 9.

use crate::{
    state::RecordId,
    types::{
        CollectionId, ExecutorId, Index, JobId, LeaseId, NodeId, ParticipantId, PartitionId, Position,
        SegmentId, TaskKey,
    },
};
use bytes::Bytes;
use quorate_proto::v1 as pb;

/// Names one record of feature level 9 or lower. New code uses [`RecordId`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "`RecordId` documents the same variants")]
pub enum RecordKey {
    Alarm(NodeId),
    Collection(CollectionId),
    Setting(String),
    Drained(ExecutorId),
    Executor(ExecutorId),
    Feed(pb::Feed),
    JobType(String),
    JobVersion((JobId, u32)),
    Job(JobId),
    KeyLease(i64),
    Lease(LeaseId),
    Message(Position),
    Name(NodeId),
    Owner(LeaseId),
    Participant(ParticipantId),
    Partition(PartitionId),
    Project(String),
    Resource(Index),
    Role(String),
    Segment(SegmentId),
    Statistics(SegmentId),
    Task(TaskKey),
    Tenant(String),
    User(String),
    Source(String),
    Worker(String),
    Bound(String),
    WorkerBound(String),
    Subtask((String, String)),
    Password(String),
    Reservation(TaskKey),
    Ports(TaskKey),
    Published(TaskKey),
    Restart(JobId),
    Deadline(JobId),
    Policy(String),
    Ids,
    KeyLimits,
    Level,
    Membership,
    Placement,
    Timestamps,
    Access,
    SourceFence,
    Preemption,
}

conversions! {
    RecordKey => RecordId {
        Alarm(id), Collection(id), Setting(id), Drained(id), Executor(id), Feed(id), JobType(id),
        JobVersion(id), Job(id), KeyLease(id), Lease(id), Message(id), Name(id), Owner(id), Participant(id),
        Partition(id), Project(id), Resource(id), Role(id), Segment(id), Statistics(id), Task(id), Tenant(id),
        User(id), Source(id), Worker(id), Bound(id), WorkerBound(id), Subtask(id), Password(id),
        Reservation(id), Ports(id), Published(id), Restart(id), Deadline(id), Policy(id), Ids, KeyLimits,
        Level, Membership, Placement, Timestamps, Access, SourceFence, Preemption,
    }
}

impl RecordKey {
    /// The key under which clients read the record.
    #[must_use]
    pub fn public_key(&self) -> Bytes {
        self.clone().widen().public_key()
    }

    pub(super) fn widen_all(keys: &[Self]) -> Vec<RecordId> {
        keys.iter().cloned().map(Self::widen).collect()
    }
}
