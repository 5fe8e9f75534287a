//! Whether a node may serve. A node with an alarm keeps running, so that an operator can ask it for the
//! cause. A stopped node takes no more inputs. Only a restart ends either condition.

use super::Node;
use crate::{
    contract::{Output, StopReason},
    identity::DirectoryStatus,
    trace::ClusterEvent,
    types::Index,
};

/// A node stopped serving, because a comparison of the replicas has found different states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Divergence {
    /// The index at which they differ.
    pub index: Index,
    /// Whether a majority has another state there; if not, nobody knows which state is right.
    pub decided: bool,
}

/// The former name of [`Divergence`].
pub type Doubt = Divergence;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Health {
    alarm: Option<String>,
    is_stopped: bool,
    divergence: Option<Divergence>,
}

impl Health {
    /// A fault that an operator has to repair. Until then, the node serves nothing.
    pub(super) fn alarm(&self) -> Option<&str> {
        self.alarm.as_deref()
    }

    pub(super) fn raise_alarm(&mut self, message: String) {
        self.alarm = Some(message);
    }

    /// Records the cause of the alarm that the caller is about to raise.
    pub(super) fn note_divergence(&mut self, divergence: Divergence) {
        debug_assert!(self.alarm.is_none(), "an earlier alarm has another cause");
        self.divergence = Some(divergence);
    }

    pub(super) const fn is_stopped(&self) -> bool {
        self.is_stopped
    }
}

impl Node {
    /// Raises this node's alarm: it neither votes nor answers from its state any more.
    pub(super) fn stop_serving(&mut self, message: String) {
        self.raft.withdraw_vote_right();
        self.trace(ClusterEvent::NoVote { message: message.clone() });
        self.health.raise_alarm(message);
    }

    pub(super) fn stop(&mut self, reason: StopReason) {
        self.health.is_stopped = true;
        self.outputs.push_back(Output::Stop(reason));
    }

    /// False once the node must not answer from its state, because the state is wrong or the node was removed.
    #[must_use]
    pub const fn is_serving(&self) -> bool {
        self.health.alarm.is_none()
    }

    /// Whether the node's data directory takes no part: it was removed or replaced, or has lost what it had acknowledged.
    #[must_use]
    pub fn is_excluded(&self) -> bool {
        self.health.alarm.is_some()
            && (self.identity.removal().is_some()
                || matches!(self.identity.standing(), DirectoryStatus::Denied(_)))
    }

    /// Set if the node stopped serving because states have diverged.
    #[must_use]
    pub const fn divergence(&self) -> Option<Divergence> {
        self.health.divergence
    }

    /// The former name of [`divergence`](Self::divergence).
    #[must_use]
    pub const fn doubt(&self) -> Option<Divergence> {
        self.health.divergence
    }
}
