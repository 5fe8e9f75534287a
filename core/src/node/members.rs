//! Passes changes of the membership on to Raft, to the identity and to the driver.

use super::Node;
use crate::{
    command::{LogCommand, Purpose, RequestId},
    contract::{MemberAddress, Output},
    lead::LeaderState,
    mark::{self, CodePath},
    refuse::precondition,
    state::Members,
    trace::ClusterEvent,
    types::{Index, NodeId, StorageId},
};
use quorate_proto::v1 as pb;
use std::collections::BTreeMap;

impl Node {
    /// The entry at `index` has changed the membership, or a snapshot up to it has.
    pub(super) fn follow_members(&mut self, index: Index) {
        let Some(members) = self.state.members() else { return };

        let changed = self.identity.follow(members);
        if let Some(others) = changed.as_ref().filter(|others| !others.is_empty()) {
            self.raft.forget_peers(others);
            self.raft.keep_voters(self.identity.carried().clone());
            others.iter().for_each(|node| self.peers.forget_level(*node));
        }

        self.raft.follow(index, members.membership().clone(), changed.is_some());
        self.raft.set_priorities(members.priorities());
        // A joint configuration is left automatically: only that entry is confirmed.
        if !members.membership().leaves_itself() {
            self.raft.confirm_membership();
        }

        let verdict = self.identity.decide();
        self.apply_verdict(verdict);
        self.raise_removal_alarm();

        // A membership from before this directory was added may lack the members that can bring it up to date.
        if changed.is_some() {
            self.tell_members();
        }
    }

    /// A master whose directory was given up raises an alarm, and does not answer from its outdated state.
    pub(super) fn raise_removal_alarm(&mut self) {
        if let Some(message) = self.identity.removal().filter(|_| self.is_serving()) {
            self.trace(ClusterEvent::Removed { message: message.clone() });
            self.health.raise_alarm(message);
        }
    }

    /// Tells the driver the addresses of the members.
    pub(super) fn tell_members(&mut self) {
        self.outputs.push_back(Output::Members(self.addresses()));
    }

    /// The members as this node knows them.
    pub(super) fn list_members(&self) -> pb::ListMembersReply {
        let records = match self.state.members() {
            Some(members) => members.record().members,
            None => self.founders(),
        };

        let leader = self.raft.leader().map_or(0, |leader| leader.0);
        let member = |record: pb::MemberRecord| pb::Member {
            is_leader: record.id == leader,
            part: record.part,
            id: record.id,
            peer_address: record.peer_address,
            client_address: record.client_address,
            storage: record.storage,
            priority: record.priority,
        };

        pb::ListMembersReply {
            members: records.into_iter().map(member).collect(),
            cluster: self.config.cluster.0,
            index: self.state.members().map_or(0, Members::index),
        }
    }

    /// The addresses of the members. Those that a peer has named count if they are newer: a restarted node may need their
    /// greetings before it has applied that change.
    pub(super) fn addresses(&self) -> BTreeMap<NodeId, MemberAddress> {
        let address = |record: &pb::MemberRecord| {
            let peer = record.peer_address.clone();
            let client = record.client_address.clone();
            (NodeId(record.id), MemberAddress { peer, client })
        };

        let own = self.state.members();
        let newer = |it: &&pb::Membership| own.is_none_or(|own| own.index() < it.index);
        match (self.identity.newest_members().filter(newer), own) {
            (Some(told), _) => told.members.iter().map(address).collect(),
            (None, Some(own)) => own.iter().map(|(_, record)| address(record)).collect(),
            (None, None) => self.config.members.clone(),
        }
    }

    /// Gives the driver the addresses if a peer has just named members that are newer than those of the entry `before`.
    pub(super) fn tell_newer_members(&mut self, before: u64) {
        if self.newest_members() > before {
            self.tell_members();
        }
    }

    /// The index of the entry that made the newest membership that this node knows.
    pub(super) fn newest_members(&self) -> u64 {
        self.identity.newest_members().map_or(0, |it| it.index)
    }

    /// The voters that found the cluster, if this node is a founder. The id of a data directory that is not known yet is 0.
    pub(super) fn founders(&self) -> Vec<pb::MemberRecord> {
        let known = self.identity.known();
        let founders = self.config.members.iter().filter(|_| !self.config.joins);
        let record = |(node, address): (&NodeId, &MemberAddress)| pb::MemberRecord {
            id: node.0,
            peer_address: address.peer.clone(),
            client_address: address.client.clone(),
            storage: known.get(node).map_or(0, |storage| storage.0),
            part: pb::MemberPart::Voter.into(),
            replaced: false,
            given_up: Vec::new(),
            priority: 0,
        };
        founders.map(record).collect()
    }

    /// What to propose for a client's request. A leader refuses a change of the members after which no majority would respond,
    /// or a new voter would lack much of the log: only the leader knows that. But the same request may already be in flight, in
    /// this log or from a follower. So the refusal is an entry as well, and whatever comes first in the log is the answer.
    ///
    /// # Errors
    /// If this leader was elected too recently to know, or is making a change of its own. The client retries in both cases,
    /// because its user can neither see nor avoid them.
    pub(super) fn command_to_propose(
        &self,
        request: Option<RequestId>,
        command: LogCommand,
    ) -> Result<LogCommand, pb::Refusal> {
        let LogCommand::ChangeMembers { changes } = &command else { return Ok(command) };
        let answered = request.is_some_and(|request| self.state.has_answered(&request));
        let reason = if answered { Some("it was answered".to_owned()) } else { self.objection(changes) };

        match (reason, request) {
            (None, _) => Ok(command),
            (Some(reason), _) if !answered && self.raft.is_new_leader() => {
                mark::reach(CodePath::ChangeTooSoon);
                Err(self.unavailable(&format!("this node was just elected ({reason})")))
            }
            _ if !answered && self.lead.as_ref().is_some_and(LeaderState::is_changing_members) => {
                Err(self.unavailable("the leader is updating its record of the members"))
            }
            (Some(reason), Some(_)) => {
                mark::reach_if(answered, CodePath::ChangeAskedAgain);
                Ok(LogCommand::RefuseChange { reason })
            }
            (Some(reason), _) => Err(precondition(reason)),
        }
    }

    /// Why this leader refuses a change of the members now, if it does.
    pub(super) fn objection(&self, changes: &[pb::MemberChange]) -> Option<String> {
        if self.raft.has_change_pending() {
            return Some("another change of the members is under way; try again when it is done".to_owned());
        }

        // A change that is invalid in itself is refused when it is applied.
        let next = self.state.members()?.changed(changes).ok()?;
        self.raft.check_change(next.membership(), &self.diverged_members()).err()
    }

    /// Proposes to record a member's storage id, if the membership does not name its data directory yet.
    pub(super) fn record_directory(&mut self, node: NodeId, storage: StorageId) {
        let asks = |lead: &LeaderState| lead.is_active() && lead.can_propose(Purpose::Know(node));
        let awaited = self.state.members().is_some_and(|members| members.awaits(node, storage));
        if awaited && self.lead.as_ref().is_some_and(asks) {
            self.propose_tracked(Purpose::Know(node), LogCommand::KnowMember { node, storage });
        }
    }
}
