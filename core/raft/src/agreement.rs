//! Finds replicas whose states have diverged: a leader compares the hashes of their states at the same index.
//!
//! With its heartbeats, the leader names an index, and each member answers with the hash of its own state there, if it still
//! has it. The hash that a majority of the voters has is right: a member with another one stops serving, even if it is the
//! leader. If no hash can get a majority, or none has got one after a while although some differ, no state is known to be
//! right, and all members stop serving.

pub use super::message::{HashVerdict, HashVerdict as Judged};

use super::{Effect, Raft, message::Message};
use crate::{
    limits::{AGREEMENT_ROUNDS, CHECKPOINTS_KEPT},
    mark::{self, CodePath},
    types::StateHash,
    types::{Index, NodeId, Time},
};
use std::collections::{BTreeMap, BTreeSet};

/// The state hashes that a leader has received, and its judgement of them.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Agreement {
    question: Option<Question>,
    judged: Option<HashVerdict>,
    /// Members whose state has diverged, and the index at which that was found.
    diverged: BTreeMap<NodeId, Index>,
}

#[derive(Clone, Debug, Hash)]
struct Question {
    index: Index,
    /// Heartbeats since the question was first asked.
    rounds: u32,
    hashes: BTreeMap<NodeId, StateHash>,
}

impl Agreement {
    /// The index that is being compared, with the leader's own hash there.
    pub(crate) fn asked(&self, own: NodeId) -> Option<(Index, StateHash)> {
        let question = self.question.as_ref()?;
        question.hashes.get(&own).map(|hash| (question.index, *hash))
    }

    pub(crate) const fn judged(&self) -> Option<HashVerdict> {
        self.judged
    }
}

impl Raft {
    /// Records the hash of this node's state at a checkpoint. The indexes must grow.
    pub fn set_checkpoint(&mut self, index: Index, hash: StateHash) {
        self.checkpoints.push_back((index, hash));
        if self.checkpoints.len() > CHECKPOINTS_KEPT {
            self.checkpoints.pop_front();
        }
    }

    /// Drops the recorded hashes, because another state replaces this one.
    #[inline]
    pub fn forget_checkpoints(&mut self) {
        self.checkpoints.clear();
    }

    /// The hash of this node's state at a checkpoint, if it is still known.
    #[must_use]
    #[inline]
    pub fn checkpoint_at(&self, index: Index) -> Option<(Index, StateHash)> {
        self.checkpoints.iter().rev().find(|(at, _)| *at == index).copied()
    }

    /// The newest checkpoint, with the hash of this node's state there.
    #[must_use]
    #[inline]
    pub fn newest_checkpoint(&self) -> Option<(Index, StateHash)> {
        self.checkpoints.back().copied()
    }

    /// A leader's judgement of the last index that it could judge.
    #[must_use]
    #[inline]
    pub fn judged(&self) -> Option<HashVerdict> {
        self.leading.as_ref()?.agreement.judged
    }

    /// The index at which a leader is comparing states.
    #[must_use]
    #[inline]
    pub fn asked_index(&self) -> Option<Index> {
        Some(self.leading.as_ref()?.agreement.question.as_ref()?.index)
    }

    /// The members whose state a leader has found to diverge from the majority's, and the index of each.
    pub fn differing(&self) -> impl Iterator<Item = (NodeId, Index)> {
        let diverged = self.leading.as_ref().map(|leading| &leading.agreement.diverged);
        diverged.into_iter().flatten().map(|(node, index)| (*node, *index))
    }

    /// Whether a leader has found that this member's state has diverged. Such a member keeps the log, but does not vote.
    pub(crate) fn is_diverged(&self, node: NodeId) -> bool {
        self.differing().any(|(other, _)| other == node)
    }

    /// Call when a diverged member was repaired, or its data directory replaced: only the hashes that it sends from now on count.
    pub fn forget_diverged(&mut self, node: NodeId) {
        let own = self.id;
        let Some(leading) = &mut self.leading else { return };

        leading.agreement.diverged.remove(&node);
        if let Some(question) = leading.agreement.question.as_mut().filter(|_| node != own) {
            question.hashes.remove(&node);
        }
    }

    /// Called with each heartbeat: judges the current index, and moves on to the next when all have answered or enough time has
    /// passed.
    pub(crate) fn ask_agreement(&mut self) {
        let newest = self.newest_checkpoint();
        let Some(leading) = &mut self.leading else { return };
        let everybody = leading.progress.len() + 1;
        if let Some(question) = &mut leading.agreement.question {
            question.rounds = question.rounds.saturating_add(1);
        }

        self.judge();

        // Nodes that are no members any more are forgotten.
        let Some(leading) = &mut self.leading else { return };
        let progress = &leading.progress;
        leading.agreement.diverged.retain(|node, _| progress.contains_key(node));
        if let Some(question) = &mut leading.agreement.question {
            question.hashes.retain(|node, _| *node == self.id || progress.contains_key(node));
        }

        let asked = leading.agreement.question.as_ref();
        let over = asked.is_none_or(|it| it.hashes.len() >= everybody || it.rounds >= AGREEMENT_ROUNDS);
        if let Some((index, hash)) = newest
            && over
            && asked.is_none_or(|question| question.index < index)
        {
            let hashes = BTreeMap::from([(self.id, hash)]);
            leading.agreement.question = Some(Question { index, rounds: 0, hashes });
        }
    }

    /// Records the hash that a member has sent for its state, and judges again if that is news.
    pub(crate) fn agreement_answered(&mut self, from: NodeId, (index, hash): (Index, StateHash)) {
        let Some(leading) = &mut self.leading else { return };
        if !leading.progress.contains_key(&from) {
            return;
        }

        let Some(question) = &mut leading.agreement.question else { return };
        if question.index == index && question.hashes.insert(from, hash) != Some(hash) {
            mark::reach(CodePath::CheckpointCompared);
            self.judge();
        }
    }

    /// Judges the hashes received so far. If they leave the result open, nothing changes.
    fn judge(&mut self) {
        let Some(leading) = &mut self.leading else { return };
        let Some(Question { index, rounds, hashes }) = leading.agreement.question.clone() else { return };

        // Whether a majority has this hash. `silent`: whether voters without an answer count as having it.
        let has = |hash: &StateHash, silent: bool| {
            let counts = |node: NodeId| u64::from(hashes.get(&node).map_or(silent, |its| its == hash));
            self.membership.reached(counts) == 1
        };
        let distinct: BTreeSet<u128> = hashes.values().map(|hash| hash.0).collect();
        let mut each = distinct.iter().map(|hash| StateHash(*hash));
        let Some(right) = each.find(|hash| has(hash, false)) else {
            // A majority's judgement stands, even if the voters have changed since.
            if leading.agreement.judged.is_some_and(|judged| judged.index == index && judged.hash.is_some()) {
                return;
            }

            let of_voters =
                |(node, hash): (&NodeId, &StateHash)| self.membership.is_voter(*node).then_some(hash.0);
            let distinct: BTreeSet<u128> = hashes.iter().filter_map(of_voters).collect();
            let decided = !distinct.iter().any(|hash| has(&StateHash(*hash), true));

            // A responsive voter that no longer has its hash for this index will have one for the next.
            let lately = |at: Time| self.now.since(at) < self.timing.election_max;
            let answers = |node: NodeId| {
                !hashes.contains_key(&node)
                    && leading.progress.get(&node).is_some_and(|peer| lately(peer.active_at))
            };
            let over = rounds >= AGREEMENT_ROUNDS && !self.membership.all_voters().any(answers);

            if distinct.len() > 1 && (decided || over) {
                leading.agreement.judged = Some(HashVerdict { index, hash: None });
                // One more heartbeat tells all members; after it, nobody leads.
                self.send_heartbeats();
                self.effects.push_back(Effect::Disagrees { index, with: None });
            }
            return;
        };

        leading.agreement.judged = Some(HashVerdict { index, hash: Some(right) });
        for (node, hash) in &hashes {
            match *hash == right {
                true => _ = leading.agreement.diverged.remove(node),
                false => _ = leading.agreement.diverged.insert(*node, index),
            }
        }

        if hashes.get(&self.id) != Some(&right) {
            let with: Vec<NodeId> =
                hashes.iter().filter(|(_, hash)| **hash == right).map(|(node, _)| *node).collect();
            self.hand_over_to_right_state(&with);
            self.effects.push_back(Effect::Disagrees { index, with: Some(with) });
        }
    }

    /// Tells a voter whose state is right to stand for election at once, if it holds the whole log.
    fn hand_over_to_right_state(&mut self, right: &[NodeId]) {
        let last = self.log.last().index;
        let holds = |node: &NodeId| self.progress(*node).is_some_and(|progress| progress.matched >= last);
        let voter = |node: &NodeId| self.membership.is_voter(*node) && self.is_eligible(*node);
        if let Some(to) = right.iter().copied().find(|node| voter(node) && holds(node)) {
            self.send(to, Message::TimeoutNow);
        }
    }

    /// Compares the leader's judgement with this node's state.
    pub(crate) fn judgement_heard(&mut self, judged: HashVerdict) {
        let Some((index, own)) = self.checkpoint_at(judged.index) else { return };
        match judged.hash {
            Some(right) if right == own => {}
            Some(_) => self.effects.push_back(Effect::Disagrees { index, with: Some(Vec::new()) }),
            None => self.effects.push_back(Effect::Disagrees { index, with: None }),
        }
    }
}
