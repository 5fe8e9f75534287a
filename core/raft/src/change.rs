//! How a node's membership follows the log (Ongaro's dissertation, chapter 4).
//!
//! A change is an entry like any other, and takes effect at a node when the node applies it, so nodes may use different
//! memberships at the same time. Four rules ensure that any two memberships by which a decision could be made are at most one
//! change apart, so that their majorities overlap:
//!
//! * A leader proposes a change only after it has applied every earlier change, and an entry of its own term.
//! * A node that holds a change knows that the previous one is committed: the append that carried it says so, and a crash that
//!   keeps the entry keeps that commit index too (see `Write` in `entry.rs`).
//! * A change is complete when a majority of the new members holds a later entry. Only then is the request answered, and only
//!   then may removed members be shut down.
//! * A node stands for election only after it has applied everything that it knows to be committed. Each answer to a candidate
//!   names the voter's commit index: if the candidate holds that entry, it must have applied it before it can win.

use super::{Effect, ProposeError, Raft, Role, membership::Membership, message::Message, progress::Progress};
use crate::{
    entry::{Entry, LogPosition},
    limits::{INHERITED_INDEXES, PROMOTED_PERCENT},
    mark::{self, CodePath},
    trace::{StepDown, TraceEvent},
    types::{Index, NodeId, Time},
};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Whether a follower that holds the log up to `matched` has nearly all of a log that ends at `last`. The indexes that a
/// restored cluster has skipped are not counted.
pub(super) fn has_most(matched: Index, last: Index) -> bool {
    let all = last.0 % INHERITED_INDEXES;
    let has = matched.0.saturating_sub(last.0 - all);
    u128::from(has) * 100 >= u128::from(all) * u128::from(PROMOTED_PERCENT)
}

impl Raft {
    /// Like [`propose`](Self::propose), for an entry that may change the membership.
    ///
    /// # Errors
    /// Also `ChangePending` until the previous change is applied here.
    pub fn propose_change(&mut self, data: Bytes) -> Result<Index, ProposeError> {
        if self.leading.is_none() {
            return Err(ProposeError::NotLeader);
        }
        if self.has_change_pending() {
            return Err(ProposeError::ChangePending);
        }

        let index = self.propose(data)?;
        if let Some(leading) = &mut self.leading {
            leading.changes_until = index;
        }
        Ok(index)
    }

    /// Whether the previous change is not applied here yet, so that this leader refuses another one.
    #[must_use]
    #[inline]
    pub fn has_change_pending(&self) -> bool {
        let pending = self.is_changing();
        mark::reach_if(pending, CodePath::ChangeWaits);
        pending
    }

    /// Whether this leader was elected so recently that it may not know the last change of the membership, or which members
    /// respond.
    #[must_use]
    #[inline]
    pub fn is_new_leader(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| {
            leading.first_of_term > self.applied || self.now.since(leading.since) < self.timing.election_max
        })
    }

    /// Whether this leader accepts a change to the membership `next`. A majority of the new voters must respond, and must be
    /// able to elect a leader if the current voters can. A voter that is added must have nearly all of the log, so that commits
    /// do not wait for it, and must not have diverged. `named`: the members that have diverged according to an alarm, although
    /// this leader may not have compared their states itself.
    ///
    /// # Errors
    /// The reason, and what would be right. `Ok` if this node does not lead.
    pub fn check_change(&self, next: &Membership, named: &[NodeId]) -> Result<(), String> {
        let Some(leading) = &self.leading else { return Ok(()) };

        let answers = |node: NodeId| match leading.progress.get(&node) {
            // A peer that has not answered since the election may have been down before it.
            Some(peer) => peer.answered && self.now.since(peer.active_at) <= self.timing.election_max,
            None => node == self.id,
        };
        let enough = next.reached(|node| u64::from(answers(node))) > 0;
        if !enough {
            mark::reach(CodePath::ChangeUnhealthy);
            let silent: Vec<_> = next.all_voters().filter(|node| !answers(*node)).collect();
            return Err(format!(
                "of the voters after this change ({next}), {silent:?} do not answer: too few would be left to decide anything"
            ));
        }

        // A diverged member acknowledges entries, but does not vote.
        let is_diverged =
            |node: NodeId| named.contains(&node) || self.differing().any(|(other, _)| other == node);
        let elects = |node: NodeId| u64::from(answers(node) && !is_diverged(node));
        if next.reached(elects) == 0 && self.membership.reached(elects) > 0 {
            let diverged: Vec<_> = next.all_voters().filter(|node| is_diverged(*node)).collect();
            return Err(format!(
                "of the voters after this change ({next}), the states of {diverged:?} differ from the majority's: too few would be \
                 left to elect a leader; replace those first, or take the alarm back if they are mended"
            ));
        }

        let last = self.log.last().index;
        for node in next.voters().difference(self.membership.voters()).filter(|node| **node != self.id) {
            if is_diverged(*node) {
                return Err(format!(
                    "the state of node {node} differs from the majority's: replace it first, or take the alarm back if it is mended"
                ));
            }
            let matched = leading.progress.get(node).map_or(Index(0), |peer| peer.matched);
            if !has_most(matched, last) {
                mark::reach(CodePath::ChangeTooEarly);
                return Err(format!(
                    "node {node} has {matched} of {last} entries: it must have {PROMOTED_PERCENT} % to vote; try again later"
                ));
            }
        }
        Ok(())
    }

    /// Tells Raft that this node has applied everything up to `index`.
    #[inline]
    pub fn applied(&mut self, index: Index) {
        self.applied = self.applied.max(index);
        self.recount_votes();
    }

    /// Counts the votes again: a majority may have voted before this node had applied everything that it knows to be committed.
    fn recount_votes(&mut self) {
        self.is_applied_reported = true;
        let stands = matches!(self.role, Role::Candidate | Role::PreCandidate);
        if stands && self.applied >= self.hard_state.commit {
            self.count_votes();
        }
    }

    /// Tells Raft that this node has applied everything up to `index`, and has this membership from there on. `known`: false if
    /// the membership names this node with another data directory.
    pub fn follow(&mut self, index: Index, membership: Membership, known: bool) {
        self.applied = self.applied.max(index);
        self.membership_at = index;
        self.membership = membership;
        self.known = known;
        self.trace(TraceEvent::MembershipChanged { index, membership: self.membership.to_string() });

        let votes = self.is_voter();
        if self.leading.is_some() {
            self.follow_members();
            // The new majority may be smaller, and have reached more.
            self.advance_commit();
            self.confirm_reads();
        } else if !votes && self.role != Role::Follower {
            self.become_follower(self.hard_state.term, None, StepDown::Removed);
        }

        if self.leading.is_none() && self.election_at == Time::FAR {
            self.reset_election_timer();
        }
        self.recount_votes();
    }

    /// A leader adds an empty entry after the change that it has just applied. When a majority of the new members holds that
    /// entry, they know that the change is committed, whatever happens to the others: then [`Effect::MembershipConfirmed`]
    /// follows, and a leader that was removed steps down. Does nothing if this node does not lead.
    pub fn confirm_membership(&mut self) {
        let term = self.hard_state.term;
        let index = self.log.last().index.next();
        let Some(leading) = &mut self.leading else { return };

        leading.changes_until = index;
        leading.confirms = Some(index);
        self.log.push(Entry { term, index, data: Bytes::new() });
    }

    /// Whether this leader's log may hold a change of the membership that is not applied yet.
    #[must_use]
    #[inline]
    pub fn is_changing(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.changes_until > self.applied)
    }

    /// Whether this leader still waits for the confirmation of the newest membership.
    #[must_use]
    #[inline]
    pub fn is_confirming(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.confirms.is_some())
    }

    /// Called when a majority of the members holds everything up to `commit`: completes the change that waited for that.
    pub(crate) fn membership_confirmed(&mut self, commit: Index) {
        let Some(leading) = &mut self.leading else { return };
        if leading.confirms.take_if(|index| *index <= commit).is_some() {
            mark::reach(CodePath::MembershipConfirmed);
            self.effects.push_back(Effect::MembershipConfirmed);
            self.hand_over();
            self.resign_if_removed();
        }
    }

    /// A leader that is no longer a voter steps down, and tells a voter that holds the whole log to stand for election at once.
    /// Only needed by callers that do not use [`confirm_membership`](Self::confirm_membership).
    pub fn resign_if_removed(&mut self) {
        if self.leading.is_none() || self.is_voter() {
            return;
        }

        mark::reach(CodePath::DeposedRemoved);
        // The others may not know yet that the removal is committed.
        self.send_heartbeats();

        // A voter that holds everything need not wait for an election timeout.
        let last = self.log.last().index;
        let successor = self.successor().filter(|to| self.matched(*to) >= Some(last));
        if let Some(to) = successor {
            self.send(to, Message::TimeoutNow);
        }

        self.become_follower(self.hard_state.term, None, StepDown::Removed);
    }

    /// Whether this node is a voter with its current data directory, as far as it knows.
    #[doc(hidden)]
    #[inline]
    pub fn is_voter(&self) -> bool {
        self.known && self.membership.is_voter(self.id)
    }

    /// Whether this node votes, and no other does.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_voter() && self.membership.all_voters().all(|voter| voter == self.id)
    }

    /// Makes a leader replicate to exactly the current members.
    fn follow_members(&mut self) {
        // The first probe of a new member brings it the last entry.
        let now = self.now;
        let next = self.log.last().index.max(Index(1));
        let members = self.peers();
        let Some(leading) = &mut self.leading else { return };

        leading.progress.retain(|peer, _| members.contains(peer));
        for peer in members {
            leading.progress.entry(peer).or_insert_with(|| Progress::of_new_member(next, now));
        }
    }

    /// Forgets what these peers have acknowledged, because their data directories were replaced.
    pub fn forget_peers(&mut self, peers: &BTreeSet<NodeId>) {
        for peer in peers {
            self.forget_diverged(*peer);
        }

        let now = self.now;
        let next = self.log.last().index.next();
        let Some(leading) = &mut self.leading else { return };
        for (peer, progress) in &mut leading.progress {
            if peers.contains(peer) {
                mark::reach(CodePath::ProgressOfAnother);
                *progress = Progress::new(next, now);
            }
        }
    }

    /// A voter has named its commit index. If this node holds the same entry there, that entry and all before it are committed
    /// here too (log matching; Raft, section 5.3). A leader counts acknowledgements instead.
    pub(crate) fn hear_commit(&mut self, commit: LogPosition) {
        if self.leading.is_none() && commit.index > self.hard_state.commit && self.log.holds(commit) {
            mark::reach(CodePath::CommitByVote);
            self.set_commit(commit.index);
        }
    }

    /// This node's commit index, with the term of that entry.
    pub(crate) fn committed(&self) -> LogPosition {
        let index = self.hard_state.commit;
        LogPosition { term: self.log.term_at(index).unwrap_or_default(), index }
    }

    /// The members, as of the last entry that this node has applied.
    #[must_use]
    #[inline]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The entry that made the membership; 0 = none.
    #[must_use]
    #[inline]
    pub const fn membership_index(&self) -> Index {
        self.membership_at
    }

    /// The last entry that this node has applied.
    #[must_use]
    #[inline]
    pub const fn applied_index(&self) -> Index {
        self.applied
    }
}
