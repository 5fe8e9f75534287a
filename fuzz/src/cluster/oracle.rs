//! The rules that must hold, whatever has happened.

use super::{disk::Disk, id_of};
use bytes::Bytes;
use quorate_core::{
    Node,
    contract::LogPosition,
    raft::{Role, membership::Membership},
    state::StateHash,
    types::{Index, NodeId, Term},
};
use quorate_proto::v1::{self as pb, client_reply::Body as Reply, envelope::Body};
use std::collections::{BTreeMap, BTreeSet};

/// How far a node had come at the last check, in its current run.
#[derive(Clone, Debug, Default)]
struct Seen {
    term: Term,
    commit: Index,
    leads: Option<Term>,
    membership: Option<Membership>,
}

/// The history of the cluster that the rules need.
#[derive(Clone, Debug, Default)]
pub(crate) struct Oracle {
    leaders: BTreeMap<Term, NodeId>,
    /// The vote of a node in a term.
    votes: BTreeMap<(NodeId, Term), NodeId>,
    /// The committed entries, starting at index 1.
    committed: Vec<(Term, Bytes)>,
    hashes: BTreeMap<Index, StateHash>,
    seen: BTreeMap<NodeId, Seen>,
    /// The highest revision of the key-value space that any client has seen.
    pub(crate) told_revision: u64,
    /// The answers to requests with an id.
    answers: BTreeMap<(u64, u64), Reply>,
    /// A membership change is committed. Members may now be missing, and a founder that is still empty must join.
    pub(crate) members_change: bool,
    /// The members whose data directories were replaced. What they have acknowledged may be gone from their disks.
    replaced: BTreeSet<NodeId>,
}

impl Oracle {
    /// A node starts a new run.
    pub(crate) fn restarted(&mut self, id: NodeId) {
        self.seen.remove(&id);
    }

    /// The committed entries, starting at index 1.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Bytes> {
        self.committed.iter().map(|(_, data)| data)
    }

    /// Checks a node after a step.
    pub(crate) fn observe(&mut self, id: NodeId, node: &Node, disks: &[&Disk], own: &Disk) {
        let raft = node.raft();
        let before = self.seen.get(&id).cloned().unwrap_or_default();
        let (term, commit) = (raft.term(), raft.commit());
        assert!(term >= before.term, "node {id}: its term went back from {} to {term}", before.term);
        assert!(commit >= before.commit, "node {id}: commit went back from {} to {commit}", before.commit);
        self.follow_members(node);
        for index in before.commit.0 + 1..=commit.0 {
            self.commit(id, node, Index(index), disks, before.membership.as_ref());
        }
        let mut leads = None;
        if raft.role() == Role::Leader {
            leads = Some(term);
            let first = *self.leaders.entry(term).or_insert(id);
            assert!(first == id, "nodes {first} and {id} both lead in term {term}");
            assert!(own.voted(term, id), "node {id} leads in term {term}: its own vote is not on its disk");
            if before.leads != leads {
                self.leader_holds_all(id, node);
            }
        }
        let (at, hash) = (node.state().index(), node.state().hash());
        assert!(at <= commit, "node {id} applied {at}, and {commit} is committed");
        let known = *self.hashes.entry(at).or_insert(hash);
        assert!(known == hash, "node {id}: its state at {at} differs");
        // A node that waits for other members reports that as an alarm, and clients cause those about space and the quota.
        let is_of_clients = |text: &str| {
            let mut raised = node.state().alarms().filter(|alarm| text.ends_with(&alarm.message));
            raised.any(|alarm| matches!(alarm.kind(), pb::AlarmKind::Space | pb::AlarmKind::Quota))
        };
        let is_expected = |text: &String| text.starts_with("waits until") || is_of_clients(text);
        let alarms = node.alarms();
        assert!(self.members_change || alarms.iter().all(is_expected), "node {id}: {alarms:?}");
        self.seen.insert(id, Seen { term, commit, leads, membership: Some(raft.membership().clone()) });
    }

    fn follow_members(&mut self, node: &Node) {
        let Some(members) = node.state().members().filter(|members| members.changes() > 0) else { return };

        let records = members.record().members;
        let replaced = records.iter().filter(|record| record.replaced || !record.given_up.is_empty());
        self.replaced.extend(replaced.map(|record| NodeId(record.id)));
        self.members_change = true;
    }

    /// Whether an entry is on the disks of a majority of the voters, and of the outgoing voters too.
    fn is_durable(&self, at: LogPosition, membership: &Membership, disks: &[&Disk]) -> bool {
        let holders = (0..).zip(disks).filter(|(_, disk)| disk.holds(at)).map(|(index, _)| id_of(index));
        let holders = BTreeSet::from_iter(holders.chain(self.replaced.iter().copied()));
        let has_majority =
            |voters: &BTreeSet<NodeId>| 2 * voters.intersection(&holders).count() > voters.len();
        has_majority(membership.voters()) && (!membership.is_joint() || has_majority(membership.outgoing()))
    }

    /// `earlier`: the node's membership before this step, which may have changed it.
    fn commit(
        &mut self,
        id: NodeId,
        node: &Node,
        index: Index,
        disks: &[&Disk],
        earlier: Option<&Membership>,
    ) {
        let place = usize::try_from(index.0 - 1).expect("an index fits");
        let entry = node.raft().entry(index);
        match (self.committed.get(place), entry) {
            (Some((term, data)), Some(entry)) => {
                let same = *term == entry.term && *data == entry.data;
                assert!(
                    same,
                    "node {id}: its committed entry {:?} is not the one of term {term}",
                    entry.position()
                );
            }
            (Some(_), None) => {}
            (None, Some(entry)) => {
                assert!(
                    place == self.committed.len(),
                    "node {id} committed {index} before the entry before it"
                );
                let at = LogPosition { term: entry.term, index };
                let membership = node.raft().membership();
                assert!(
                    earlier.into_iter().chain([membership]).any(|it| self.is_durable(at, it, disks)),
                    "node {id} committed {at:?}, which is not on the disks of a quorum of {membership}"
                );
                self.committed.push((entry.term, entry.data.clone()));
            }
            (None, None) => panic!("node {id} says that {index} is committed, and nobody ever had it"),
        }
    }

    // Raft, section 5.4: a leader holds every committed entry.
    fn leader_holds_all(&self, id: NodeId, node: &Node) {
        let raft = node.raft();
        for index in raft.first_index().0..=self.committed.len() as u64 {
            let place = usize::try_from(index - 1).expect("an index fits");
            let wanted = self.committed[place].0;
            let found = raft.term_at(Index(index));
            assert!(found == Some(wanted), "leader {id} holds {found:?} at {index}: {wanted} is committed");
        }
    }

    /// Checks a message to a peer: no promise may leave before it is durable.
    pub(crate) fn sent(&mut self, from: NodeId, to: NodeId, envelope: &pb::Envelope, own: &Disk) {
        let term = Term(envelope.term);
        match &envelope.body {
            Some(Body::VoteReply(reply)) if reply.granted => {
                let first = *self.votes.entry((from, term)).or_insert(to);
                assert!(first == to, "node {from} voted for {first} and {to} in term {term}");
                assert!(own.voted(term, to), "node {from}'s vote for {to} in {term} is not on its disk");
            }
            Some(Body::AppendReply(reply)) if reply.accepted && own.hard_state.term <= term => {
                let last = own.last().index;
                assert!(
                    last.0 >= reply.index,
                    "node {from} acknowledged {}, its disk ends at {last}",
                    reply.index
                );
            }
            Some(Body::HeartbeatAnswer(answer)) if own.hard_state.term <= term => {
                let (last, verified) = (own.last().index, answer.verified_index);
                assert!(last.0 >= verified, "node {from} acknowledged {verified}, its disk ends at {last}");
            }
            _ => {}
        }
    }

    /// Checks an answer to a client. `least`: the highest revision that any client had seen before this one asked.
    pub(crate) fn answered(
        &mut self,
        id: Option<(u64, u64)>,
        fresh: bool,
        least: u64,
        reply: &pb::ClientReply,
    ) {
        let Some(body) = &reply.body else { return };
        if matches!(body, Reply::Refusal(_)) {
            return;
        }
        assert!(
            reply.index <= self.committed.len() as u64,
            "answered from {}: it is not committed",
            reply.index
        );
        if let Some(id) = id {
            let first = self.answers.entry(id).or_insert_with(|| body.clone());
            assert!(first == body, "request {id:?} was answered {first:?} and {body:?}");
        }
        let revision = match body {
            Reply::Put(reply) => reply.revision,
            Reply::Delete(reply) => reply.revision,
            Reply::CompareAndSet(reply) => reply.revision,
            Reply::Get(reply) if fresh => {
                assert!(reply.revision >= least, "a read of revision {}: {least} was there", reply.revision);
                reply.revision
            }
            _ => return,
        };
        self.told_revision = self.told_revision.max(revision);
    }
}
