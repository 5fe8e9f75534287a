//! Checks that a node leads when it may: after votes of a majority, or when a leader transfers its leadership.

use super::{Invariant, Ledger, NodeView, Stepped};
use crate::{metrics::situation::Situation, oracle::quorum::is_quorum};
use quorate_core::{
    Node,
    identity::DirectoryStatus,
    limits::APPLY_ENTRIES,
    point::FaultPoint,
    raft::Role,
    types::{NodeId, StorageId, Term},
};
use quorate_proto::v1::{self as pb, envelope::Body};

impl NodeView {
    /// A node handles a message, and accepts its sender.
    pub(super) fn asked_to_lead(&mut self, node: &Node, envelope: &pb::Envelope) {
        let (raft, from, term) = (node.raft(), NodeId(envelope.from), Term(envelope.term));
        let identity = node.identity();
        if *identity.standing() != DirectoryStatus::Member || term != raft.term() {
            return;
        }
        match &envelope.body {
            Some(Body::VoteReply(reply))
                if raft.role() == Role::Candidate && identity.counts(from, StorageId(envelope.storage)) =>
            {
                if self.votes.0 != term {
                    self.votes = (term, Default::default());
                }
                // The last answer of each voter counts.
                if reply.granted {
                    self.votes.1.insert(from)
                } else {
                    self.votes.1.remove(&from)
                };
            }
            Some(Body::TimeoutNow(_)) => {
                let follows = raft.role() == Role::Follower && raft.leader() == Some(from);
                self.handed = follows.then_some(from);
            }
            _ => {}
        }
    }

    /// Checks a node that has just begun to stand for election: it must have applied all entries that it knew to be
    /// committed. With older members, its majority might not overlap with that of the present ones.
    fn carried_first(&self, ledger: &mut Ledger, Stepped { master, raft, .. }: Stepped<'_>, node: &Node) {
        let (role, term, owed) = self.before;
        let stands = matches!(raft.role(), Role::PreCandidate | Role::Candidate | Role::Leader);
        if !stands || (role, term) == (Some(raft.role()), raft.term()) {
            return;
        }
        let applied = node.state().index();
        ledger.check(Invariant::CarriedFirst, owed.is_none_or(|owed| applied >= owed), || {
            format!(
                "node {} becomes {:?} in term {}; it knew {owed:?} to be committed, and has carried out {applied}",
                master.id,
                raft.role(),
                raft.term()
            )
        });
    }

    /// Checks a node after a step.
    pub(super) fn leads_when_it_may(&mut self, ledger: &mut Ledger, step: Stepped<'_>) {
        let Stepped { master, raft, .. } = step;
        let handed = self.handed.take();
        let Some(node) = &master.node else { return };
        self.carried_first(ledger, step, node);
        let able = raft.has_vote() && raft.membership().is_voter(master.id) && !raft.is_stalled();
        let (applied, commit) = (node.state().index(), raft.commit());
        // Committed entries are applied first, but each input applies only a limited number.
        let owed = commit.0.saturating_sub(applied.0);
        let waits_for_values = master.values.fetched_for == applied.next();
        let applies_one = self.armed.contains(&FaultPoint::ApplyOne);
        let slowly = applies_one || waits_for_values || owed >= APPLY_ENTRIES as u64;
        // The order to lead came before this step applied the last of them.
        let carried_slowly = self.carries_slowly;
        self.carries_slowly = slowly || (self.carries_slowly && owed > 0);
        if let Some(from) = handed {
            if applies_one && master.point_rate(FaultPoint::ApplyOne) == 0 {
                ledger.reach(Situation::HandedUnderEndedPoint);
            }

            let stands = raft.role() != Role::Follower;
            let busy = carried_slowly || self.carries_slowly;
            ledger.check(Invariant::HandedStands, stands || !able || busy, || {
                format!(
                    "leader {from} tells node {} to lead, which does not stand; {commit} is committed, {applied} carried out",
                    master.id
                )
            });
        }
        if raft.role() != Role::Candidate || self.votes.0 != raft.term() {
            return;
        }
        // Votes are requested only after the node's own vote is durable.
        let votes = |place: usize| {
            let node = NodeId(place as u64 + 1);
            node == master.id || self.votes.1.contains(&node)
        };
        let won = is_quorum(raft.membership(), votes) && applied >= commit;
        ledger.check(Invariant::VotesElect, !won || !able, || {
            format!(
                "node {} has the votes of {:?} in term {}, and does not lead; {commit} is committed, {applied} carried out",
                master.id,
                self.votes.1,
                raft.term()
            )
        });
    }
}
