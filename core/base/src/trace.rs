//! What happened, as values: drivers turn them into log lines and metrics, tests check them.

mod released;

pub use released::TraceEvent;

// A former name.
#[doc(no_inline)]
pub use self::ClusterEvent as AddedEvent;

use crate::types::{AttemptId, ExecutorId, Index, JobId, LeaseId, NodeId, TaskKey, Term};

/// An event that operators may want to know.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// An operator has ordered a subtask of a migration to leave something out.
    OrderGiven(Box<quorate_proto::v2::Order>),
    /// The leader asks another master to lead, because a read of its value files does not return.
    ReadsHang,
    /// The same, because its checkpoint takes so long that it refuses puts.
    CheckpointBehind,
    /// The node asks the others whether it could win an election.
    PreVoteStarted {
        /// The term that it would start.
        term: Term,
    },
    /// The node asks for votes.
    ElectionStarted {
        /// The new term.
        term: Term,
    },
    /// The node leads.
    LeaderElected {
        /// Its term.
        term: Term,
    },
    /// The node follows.
    Following {
        /// The term.
        term: Term,
        /// Its leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The leader begins to hand over to this node, and accepts no proposals meanwhile.
    TransferBegun {
        /// The successor.
        to: NodeId,
    },
    /// The successor did not lead within an election timeout: the old leader goes on.
    TransferGivenUp {
        /// The successor.
        to: NodeId,
    },
    /// The node stopped leading.
    SteppedDown {
        /// The term that it led.
        term: Term,
        /// Why.
        reason: StepDown,
    },
    /// The membership has changed.
    MembershipChanged {
        /// The entry that changed it.
        index: Index,
        /// The new membership, as operators read it.
        membership: String,
    },
    /// The node may not vote.
    NoVote {
        /// What an operator has to know.
        message: String,
    },
    /// The node learned that its data directory was given up: it serves nothing.
    Removed {
        /// What an operator has to know.
        message: String,
    },
    /// The founders have found each other: the cluster begins, and the node may vote.
    Bootstrapped,
    /// A snapshot of a peer replaced the state.
    SnapshotInstalled {
        /// Its last entry.
        index: Index,
    },
    /// The log was compacted.
    Compacted {
        /// The last entry that was removed.
        index: Index,
    },
    /// An executor registered.
    ExecutorRegistered {
        /// Its id.
        executor: ExecutorId,
    },
    /// An executor's lease expired, or it left.
    ExecutorGone {
        /// Its id.
        executor: ExecutorId,
        /// Whether its lease expired.
        lost: bool,
    },
    /// An executor could not start a task, for a reason of its own: nothing is placed on it for a while.
    ExecutorAside {
        /// Its id.
        executor: ExecutorId,
        /// For how long, in milliseconds.
        for_ms: u64,
        /// The reason.
        message: String,
    },
    /// A lease expired by this leader's clock; the proposal that ends it is in flight.
    LeaseMissed {
        /// The lease.
        lease: LeaseId,
    },
    /// A task was given to an executor.
    TaskPlaced {
        /// The new attempt.
        attempt: AttemptId,
        /// Where it is to run.
        executor: ExecutorId,
    },
    /// A task's executor was lost or has left, and the task will run elsewhere.
    TaskMoved {
        /// The attempt that has ended.
        attempt: AttemptId,
        /// The executor that is gone.
        executor: ExecutorId,
    },
    /// An attempt came online.
    TaskOnline {
        /// The attempt.
        attempt: AttemptId,
    },
    /// An attempt ended, and its end was recorded.
    TaskEnded {
        /// The attempt.
        attempt: AttemptId,
        /// Whether the task has finished.
        finished: bool,
    },
    /// A job was submitted.
    JobSubmitted {
        /// Its id.
        job: JobId,
    },
    /// A job ended, and will not change any more.
    JobEnded {
        /// Its id.
        job: JobId,
        /// Its last state.
        state: quorate_proto::v1::JobState,
    },
    /// A user has changed something, or has tried to: a line of the audit log.
    Audit {
        /// The entry.
        index: Index,
        /// Who asked for the change.
        caller: std::sync::Arc<quorate_proto::v1::Caller>,
        /// What was asked for, without any value or secret.
        action: String,
        /// Why the change was refused; `None`: it was made.
        refused: Option<quorate_proto::v1::RefusalCode>,
    },
    /// A task has to give up its room for one of higher priority.
    TaskPreempted {
        /// The victim.
        task: TaskKey,
        /// The task that gets the room.
        by: TaskKey,
    },
    /// The cluster has started its application, or has switched to a higher version of it.
    ApplicationUpgraded(Box<quorate_proto::v2::ApplicationVersion>),
    /// The application cannot handle an event, which is tried again later.
    ApplicationEventFailed(Box<quorate_proto::v2::FailingTimer>),
}

impl ClusterEvent {
    /// Whether a node outputs the event again when it replays its log (see `quorate_core::node::News`).
    #[must_use]
    #[inline]
    pub fn is_repeated_at_start(&self) -> bool {
        matches!(
            self,
            Self::ExecutorRegistered { .. }
                | Self::ExecutorGone { .. }
                | Self::ExecutorAside { .. }
                | Self::TaskPlaced { .. }
                | Self::TaskMoved { .. }
                | Self::TaskPreempted { .. }
                | Self::TaskOnline { .. }
                | Self::TaskEnded { .. }
                | Self::JobSubmitted { .. }
                | Self::JobEnded { .. }
                | Self::Audit { .. }
        )
    }
}

/// Why a leader stopped leading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepDown {
    /// A higher term was seen.
    HigherTerm,
    /// No quorum answered within an election timeout.
    NoQuorum,
    /// The leader's disk did not finish a write in time.
    DiskStall,
    /// The leader lost its right to vote.
    NoVote,
    /// The leader is no longer a voter: it was removed, or became a learner.
    Removed,
}
