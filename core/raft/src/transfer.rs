//! A leader hands over to a voter that holds its whole log (Ongaro's dissertation, section 3.10).
//!
//! During a transfer the leader accepts no proposals, so that its log does not grow. As soon as the successor holds all of it,
//! the leader tells it to stand for election at once, without a pre-vote; the other voters are told that the leader wants this.
//! If the successor does not lead after an election timeout, the old leader accepts proposals again, and for a while starts no
//! transfer by itself.

use super::{Raft, Role, message::Message, progress::Progress};
use crate::{
    mark::{self, CodePath},
    trace::{StepDown, TraceEvent},
    types::{NodeId, Time},
};

/// A transfer that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    to: NodeId,
    /// When the transfer is given up.
    pub(crate) until: Time,
    /// Whether the successor was told to stand since the last heartbeat.
    told: bool,
}

/// Why a leader does not hand over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// Ask the leader.
    #[error("this node does not lead")]
    NotLeader,
    /// Choose a voter.
    #[error("node {0} has no vote: only a voter can lead")]
    NoVote(NodeId),
    /// Choose another voter, or raise this one's priority.
    #[error("node {0} is not to lead: its priority is below 0")]
    NotEligible(NodeId),
    /// Choose another voter, or repair this one.
    #[error("the state of node {0} differs from the majority's: it takes no part")]
    Differs(NodeId),
    /// Choose a voter that answers, or wait until this one does.
    #[error("node {0} does not answer its leader")]
    Silent(NodeId),
    /// Add another voter.
    #[error("there is no other voter")]
    Alone,
    /// Wait until another voter answers.
    #[error("no other voter answers")]
    Nobody,
    /// Wait until that transfer is over.
    #[error("leadership is being handed to node {0} already")]
    UnderWay(NodeId),
}

impl Transfer {
    pub(crate) const fn to(self) -> NodeId {
        self.to
    }
}

impl Raft {
    /// Hands over to this voter, or to the best successor. Returns the target; this node, if it was named
    /// itself. The new leader's heartbeats show that the transfer succeeded, [`TraceEvent::TransferGivenUp`] that it failed.
    ///
    /// # Errors
    /// See [`TransferError`]. Ask again when its reason is gone.
    pub fn transfer(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let Some(leading) = &self.leading else { return Err(TransferError::NotLeader) };
        if to == Some(self.id) {
            return Ok(self.id);
        }
        if let Some(transfer) = &leading.transfer {
            let same = to.is_none_or(|to| to == transfer.to);
            return if same { Ok(transfer.to) } else { Err(TransferError::UnderWay(transfer.to)) };
        }

        let to = match to {
            Some(to) if !self.membership.is_voter(to) => return Err(TransferError::NoVote(to)),
            Some(to) if !self.is_eligible(to) => return Err(TransferError::NotEligible(to)),
            Some(to) if self.is_diverged(to) => return Err(TransferError::Differs(to)),
            Some(to) if !self.answers(leading.progress.get(&to)) => return Err(TransferError::Silent(to)),
            Some(to) => to,
            None if self.membership.all_voters().all(|voter| voter == self.id) => {
                return Err(TransferError::Alone);
            }
            None => self.successor().ok_or(TransferError::Nobody)?,
        };

        mark::reach(CodePath::TransferBegins);
        let until = self.now + self.timing.election_max + self.allowance();
        if let Some(leading) = &mut self.leading {
            leading.transfer = Some(Transfer { to, until, told: false });
        }
        self.trace(TraceEvent::TransferBegun { to });
        self.hand_over();
        Ok(to)
    }

    /// Lets another voter lead, because this leader cannot apply its log. Returns false if none answers.
    #[doc(hidden)]
    pub fn give_way(&mut self) -> bool {
        // A transfer would wait until that entry is applied.
        let is_stuck = self.leading.as_ref().is_some_and(|leading| leading.changes_until > self.applied);
        if is_stuck && self.successor().is_some() {
            self.become_follower(self.hard_state.term, None, StepDown::DiskStall);
            return true;
        }
        self.transfer(None).is_ok()
    }

    /// Whether the last transfer to this voter was given up, and the voter still has much of the log to receive.
    #[doc(hidden)]
    #[must_use]
    pub fn is_too_far_behind(&self, to: NodeId) -> bool {
        let leading = self.leading.as_ref().filter(|it| it.given_up_on == Some(to) && it.transfer.is_none());
        leading.and_then(|it| it.progress.get(&to)).is_some_and(|it| !it.is_close(self.log.last().index))
    }

    /// The target of the current transfer.
    #[must_use]
    #[inline]
    pub fn transferring(&self) -> Option<NodeId> {
        self.leading.as_ref()?.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// The best successor among the responsive voters. It prefers, in this order: a priority of at least 0, holding the whole
    /// log, having been sent all of it, not being the target of the last failed transfer, a higher priority, more of the log, a
    /// lower id.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        let leading = self.leading.as_ref()?;
        let others = leading
            .progress
            .iter()
            .filter(|(_, progress)| progress.answered && self.answers(Some(progress)))
            .filter(|(peer, _)| self.membership.is_voter(**peer) && !self.is_diverged(**peer));

        let last = self.log.last().index;
        let rank = |(peer, progress): &(&NodeId, &Progress)| {
            let peer = **peer;
            let close = progress.is_close(last);
            let holds = (progress.matched >= last, close);
            let again = leading.given_up_on == Some(peer);
            (self.is_eligible(peer), holds, !again, self.priority_of(peer), progress.matched)
        };
        others.rev().max_by_key(rank).map(|(peer, _)| *peer)
    }

    /// Whether a follower has answered within the longest election timeout.
    pub(crate) fn answers(&self, peer: Option<&Progress>) -> bool {
        peer.is_some_and(|peer| self.now.since(peer.active_at) <= self.timing.election_max)
    }

    /// Tells the successor to stand for election as soon as it holds the whole log. Called after each acknowledgement.
    pub(crate) fn hand_over(&mut self) {
        let last = self.log.last().index;
        let Some(leading) = &mut self.leading else { return };
        let Some(transfer) = &mut leading.transfer else { return };
        // An unfinished change of the membership will add another entry.
        if leading.changes_until > self.applied || leading.confirms.is_some() {
            return;
        }

        let holds = leading.progress.get(&transfer.to).is_some_and(|peer| peer.matched >= last);
        if holds && !transfer.told {
            transfer.told = true;
            leading.sent_timeout_now = true;
            let to = transfer.to;
            self.send(to, Message::TimeoutNow);
        }
    }

    /// Called with each heartbeat: tells the successor again, because the message may be lost, and gives up a transfer that
    /// takes too long.
    pub(crate) fn transfer_due(&mut self) {
        let now = self.now;
        let Some(leading) = &mut self.leading else { return };
        let Some(transfer) = &mut leading.transfer else { return };

        if now >= transfer.until {
            let to = transfer.to;
            mark::reach(CodePath::TransferGivenUp);
            leading.transfer = None;
            leading.given_up_on = Some(to);
            self.hand_over_failed();
            self.trace(TraceEvent::TransferGivenUp { to });
            return;
        }

        transfer.told = false;
        self.hand_over();
    }

    /// Stands for election at once, because the leader has told this node to.
    pub(crate) fn timeout_now_heard(&mut self, from: NodeId) {
        if self.leader == Some(from) && self.role == Role::Follower {
            // The leader itself releases this node from its lease promise.
            self.no_vote_until = self.now;
        }
        if self.leader != Some(from) || self.role != Role::Follower || !self.may_campaign() {
            mark::reach(CodePath::TransferRefused);
            return;
        }

        mark::reach(CodePath::TransferTaken);
        self.stand(true);
    }
}
