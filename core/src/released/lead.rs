//! The methods of [`LeaderState`] that use released types. They omit what those types cannot express.

use super::{command::Command, record_key::RecordKey};
use crate::{
    command::{LogCommand, Purpose},
    lead::LeaderState,
    state::State,
    trace::TraceEvent,
    types::{CallKey, ExecutorId, Index, LeaseId, NodeId, Time},
};
use quorate_proto::v1 as pb;

/// The kinds of released commands that a leader proposes by itself. At most one proposal of each kind is in
/// flight.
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

conversions! {
    ProposalKind => Purpose {
        Expire, Place, ForceCancel, Forget, Report(id), Found, LeaveJoint, Level, Know(id), Differs(id),
        Timestamps, CleanCatalog, ExpireKeys, CompactKeys, Runs, Worker(id),
    }
}

fn narrow((purpose, command): (Purpose, LogCommand)) -> Option<(ProposalKind, Command)> {
    ProposalKind::narrow(purpose).ok().zip(Command::narrow(command).ok())
}

impl LeaderState {
    /// Follows an applied entry: tracks the leases that it has touched, and queues calls to executors.
    pub fn applied(&mut self, now: Time, state: &State, touched: &[RecordKey]) {
        self.follow_entry(now, state, &RecordKey::widen_all(touched));
    }

    /// The commands up to feature level 9 that are due, each with its purpose. The caller reports with
    /// [`proposed`](Self::proposed) which ones were accepted.
    #[must_use]
    pub fn due(&mut self, now: Time, state: &State) -> Vec<(ProposalKind, Command)> {
        self.due_commands(now, state).into_iter().filter_map(narrow).collect()
    }

    /// A higher bound for timestamps, if one is due.
    #[must_use]
    pub fn timestamps_due(&self, state: &State) -> Option<(ProposalKind, Command)> {
        self.timestamp_bound_due(state).and_then(narrow)
    }

    /// Whether no proposal of this kind is in flight.
    #[must_use]
    pub fn is_free(&self, kind: ProposalKind) -> bool {
        self.can_propose(kind.widen())
    }

    /// Notes that Raft has accepted a proposal. Returns an event for each missed lease that it ends.
    pub fn proposed(&mut self, kind: ProposalKind, command: &Command, index: Index) -> Vec<TraceEvent> {
        let events = self.note_proposed(kind.widen(), &command.clone().widen(), index);
        events.into_iter().filter_map(|event| event.try_into().ok()).collect()
    }

    /// The command for an executor's reports that are worth an entry, unless such a command is in flight.
    #[must_use]
    pub fn report(&self, state: &State, request: &pb::HeartbeatRequest) -> Option<(ProposalKind, Command)> {
        self.attempt_reports(state, request).and_then(narrow)
    }

    /// A call has ended. Returns a command if the executor refused for good.
    pub fn call_done(&mut self, key: CallKey, reply: Option<&pb::ExecutorCallReply>) -> Option<Command> {
        Command::narrow(self.finish_call(key, reply)?).ok()
    }
}
