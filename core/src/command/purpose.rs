//! Why a leader proposes a command by itself.

use crate::types::{ExecutorId, LeaseId, NodeId};

/// The purpose of a leader's own proposal. At most one proposal for each purpose is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Purpose {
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
    /// Records which job options one executor supports.
    ExecutorLevel(ExecutorId),
    /// Records which images one executor has fetched.
    Images(ExecutorId),
    /// Publishes the ticks of proxies and writers.
    PublishTicks,
    /// Assigns and balances channels.
    TendCatalog,
    /// Assigns segments to query nodes.
    PlaceSegments,
    /// Records the news about one executor's identity, readiness checks and volumes.
    ExecutorReport(ExecutorId),
    /// Starts or upgrades the application.
    ApplicationVersion,
    /// Delivers the application's timers and expired leases.
    ApplicationTimers,
}

impl Purpose {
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
            Self::TendCatalog | Self::PlaceSegments => 8,
            Self::Place => u8::MAX,
            _ => 7,
        }
    }
}
