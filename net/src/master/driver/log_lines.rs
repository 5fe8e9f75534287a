//! Writes events to the log. Changes that a user sees are INFO, alarms are WARN.

use quorate_core::{
    trace::{ClusterEvent, StepDown},
    types::NodeId,
};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply, client_request::Body as Ask};
use tracing::{debug, error, info, warn};

/// The target of the lines of the audit log.
pub const AUDIT: &str = "audit";

/// Writes a line of the audit log. `index`: the action's entry, if it has one. Texts are quoted, so no name can forge a line.
pub(crate) fn audit(caller: &pb::Caller, action: &str, index: Option<u64>, refused: Option<pb::RefusalCode>) {
    let refused = refused.map(|code| format!("{code:?}"));
    info!(target: AUDIT, user = caller.user, address = caller.address, action, index, refused);
}

/// Audits a user's request to transfer the leadership: that is the one change that has no log entry.
pub(super) fn asked(caller: &pb::Caller, request: &pb::ClientRequest) {
    if let (Some(Ask::TransferLeader(it)), false) = (&request.body, caller.user.is_empty()) {
        audit(caller, &format!("ask for node {} as the leader", it.to), None, None);
    }
}

/// Warns of a denied request. Anybody can cause one, so it stays out of the audit log, whose rate has no limit.
pub(super) fn answered(reply: &pb::ClientReply) {
    if let Some(Reply::Refusal(refusal)) = &reply.body
        && refusal.code() == pb::RefusalCode::Denied
    {
        warn!(why = refusal.message, "a request is denied");
    }
}

/// Writes one event.
pub(crate) fn write(node: NodeId, event: &ClusterEvent) {
    match event {
        ClusterEvent::PreVoteStarted { term } => {
            debug!(%node, %term, "asks whether it could win an election");
        }
        ClusterEvent::ElectionStarted { term } => info!(%node, %term, "asks for votes"),
        ClusterEvent::LeaderElected { term } => info!(%node, %term, "leads"),
        ClusterEvent::Following { term, leader: Some(leader) } => info!(%node, %term, %leader, "follows"),
        ClusterEvent::Following { term, leader: None } => info!(%node, %term, "knows no leader"),
        ClusterEvent::SteppedDown { term, reason } => {
            warn!(%node, %term, reason = step_down(*reason), "leads no more");
        }
        ClusterEvent::NoVote { message } => warn!(%node, %message, "takes no part in votes"),
        ClusterEvent::Removed { message } => warn!(%node, %message, "takes no part any more"),
        ClusterEvent::MembershipChanged { index, membership } => {
            info!(%node, %index, %membership, "who takes part has changed");
        }
        ClusterEvent::Bootstrapped => info!(%node, "the cluster began"),
        ClusterEvent::SnapshotInstalled { index } => info!(%node, %index, "took a peer's snapshot in"),
        ClusterEvent::Compacted { index } => debug!(%node, %index, "shortened its log"),
        ClusterEvent::Audit { index, caller, action, refused } => {
            audit(caller, action, Some(index.0), *refused);
        }
        ClusterEvent::TransferBegun { .. } | ClusterEvent::TransferGivenUp { .. } => {
            debug!(%node, ?event, "an event");
        }
        ClusterEvent::ReadsHang => {
            warn!(%node, "a read of a value file does not return, so another master is asked to lead: look at the disk");
        }
        ClusterEvent::CheckpointBehind => {
            warn!(%node, "a checkpoint is far behind, so another master is asked to lead: look at the disk");
        }
        ClusterEvent::ApplicationUpgraded(it) => {
            info!(%node, name = it.name, version = it.version, "the cluster runs a new version of its application");
        }
        ClusterEvent::ApplicationEventFailed(it) => {
            error!(%node, event = ?it.key, failure = ?it.failure, "the application cannot handle an event, which will be tried again");
        }
        event => write_fleet(node, event),
    }
}

fn write_fleet(node: NodeId, event: &ClusterEvent) {
    match event {
        ClusterEvent::ExecutorRegistered { executor } => info!(%node, %executor, "an executor registered"),
        ClusterEvent::ExecutorGone { executor, lost: false } => info!(%node, %executor, "an executor left"),
        ClusterEvent::ExecutorGone { executor, lost: true } => warn!(%node, %executor, "an executor is lost"),
        ClusterEvent::ExecutorAside { executor, for_ms, message } => {
            warn!(%node, %executor, for_ms, %message, "an executor could not start a task, and is set aside");
        }
        ClusterEvent::LeaseMissed { lease } => warn!(%node, %lease, "a lease ran out"),
        ClusterEvent::TaskPlaced { attempt, executor } => {
            info!(%node, %attempt, %executor, "a task was placed");
        }
        ClusterEvent::TaskMoved { attempt, executor } => {
            warn!(%node, %attempt, %executor, "a task lost its executor");
        }
        ClusterEvent::TaskPreempted { task, by } => info!(%node, %task, %by, "a task is preempted"),
        ClusterEvent::TaskOnline { attempt } => info!(%node, %attempt, "a task runs"),
        ClusterEvent::TaskEnded { attempt, finished } => {
            info!(%node, %attempt, finished, "a task's attempt ended");
        }
        ClusterEvent::JobSubmitted { job } => info!(%node, %job, "a job was accepted"),
        ClusterEvent::JobEnded { job, state } => {
            info!(%node, %job, state = state.as_str_name(), "a job ended");
        }
        ClusterEvent::OrderGiven(order) => {
            // Its statements may hold the data of rows, so they are only counted.
            let statements = order.replace.len();
            info!(%node, source = order.source, task = order.task, at = order.at, to = order.to, statements, "a subtask has an order to skip");
        }
        _ => error!(%node, "an event has no line for the log: this is a bug"),
    }
}

const fn step_down(reason: StepDown) -> &'static str {
    match reason {
        StepDown::HigherTerm => "a higher term was seen",
        StepDown::NoQuorum => "no quorum answered in time",
        StepDown::DiskStall => "its disk did not finish a write in time",
        StepDown::NoVote => "it lost its vote",
        StepDown::Removed => "it votes no more",
    }
}
