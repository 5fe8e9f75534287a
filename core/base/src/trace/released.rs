//! The closed enum of events, which Raft's effects and a node's basic outputs hold.

use super::{ClusterEvent, StepDown};
use crate::types::{AttemptId, ExecutorId, Index, JobId, LeaseId, NodeId, TaskKey, Term};
use quorate_proto::v1::{Caller, JobState, RefusalCode};
use std::sync::Arc;

/// Declares [`TraceEvent`], and its conversions from and to [`ClusterEvent`].
macro_rules! trace_events {
    ($($name:ident $({ $($field:ident: $type:ty),* })?,)*) => {
        /// The events of release 0.3.0. Each converts into the [`ClusterEvent`] of the same name.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "`ClusterEvent` documents the same variants")]
        pub enum TraceEvent {
            $($name $({ $($field: $type),* })?,)*
        }

        impl From<TraceEvent> for ClusterEvent {
            fn from(event: TraceEvent) -> Self {
                match event {
                    $(TraceEvent::$name $({ $($field),* })? => Self::$name $({ $($field),* })?,)*
                }
            }
        }

        impl TryFrom<ClusterEvent> for TraceEvent {
            type Error = ClusterEvent;

            fn try_from(event: ClusterEvent) -> Result<Self, ClusterEvent> {
                match event {
                    $(ClusterEvent::$name $({ $($field),* })? => Ok(Self::$name $({ $($field),* })?),)*
                    other => Err(other),
                }
            }
        }
    };
}

trace_events! {
    PreVoteStarted { term: Term },
    ElectionStarted { term: Term },
    LeaderElected { term: Term },
    Following { term: Term, leader: Option<NodeId> },
    TransferBegun { to: NodeId },
    TransferGivenUp { to: NodeId },
    SteppedDown { term: Term, reason: StepDown },
    MembershipChanged { index: Index, membership: String },
    NoVote { message: String },
    Removed { message: String },
    Bootstrapped,
    SnapshotInstalled { index: Index },
    Compacted { index: Index },
    ExecutorRegistered { executor: ExecutorId },
    ExecutorGone { executor: ExecutorId, lost: bool },
    ExecutorAside { executor: ExecutorId, for_ms: u64, message: String },
    LeaseMissed { lease: LeaseId },
    TaskPlaced { attempt: AttemptId, executor: ExecutorId },
    TaskMoved { attempt: AttemptId, executor: ExecutorId },
    TaskOnline { attempt: AttemptId },
    TaskEnded { attempt: AttemptId, finished: bool },
    JobSubmitted { job: JobId },
    JobEnded { job: JobId, state: JobState },
    Audit { index: Index, caller: Arc<Caller>, action: String, refused: Option<RefusalCode> },
    TaskPreempted { task: TaskKey, by: TaskKey },
}

impl TraceEvent {
    /// See [`ClusterEvent::is_repeated_at_start`].
    #[must_use]
    #[inline]
    pub const fn of_state(&self) -> bool {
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
