//! Receives and sends the messages between masters.

use super::{Node, compat::Forward, waiting::Requester, wire::Request};
use crate::{
    contract::{Lane, NodeOutput, Output},
    fingerprint::Fingerprint,
    identity::DirectoryStatus,
    level::V2_LEVEL,
    mark::{self, CodePath},
    query::Response,
    raft::{message::Message, wire},
    types::{Index, NodeId, StorageId, Term, Time},
};
use quorate_proto::{
    v1::{self as pb, RefusalReason, envelope::Body},
    v2,
};
use std::collections::BTreeMap;

/// What a node has heard from the other masters, apart from Raft's own state.
#[derive(Clone, Debug)]
pub(super) struct Peers {
    /// Peers that refuse this node's messages, and their reasons.
    refusals: BTreeMap<NodeId, String>,
    /// The newest feature level that each peer's program supports, as it said since this node started or last
    /// lost the connection.
    levels: BTreeMap<NodeId, u32>,
    /// The application in each peer's program, as it said during the same period.
    pub(super) applications: BTreeMap<NodeId, Option<v2::ApplicationVersion>>,
    /// When the next round of handshakes is due.
    hello_at: Time,
    /// When the last message came from the node that this one followed then.
    leader_heard_at: Time,
}

impl Peers {
    pub(super) const fn new(now: Time) -> Self {
        Self {
            refusals: BTreeMap::new(),
            levels: BTreeMap::new(),
            applications: BTreeMap::new(),
            hello_at: now,
            leader_heard_at: Time(0),
        }
    }

    /// A new connection makes a handshake due, and the peer's earlier refusal obsolete.
    pub(super) fn connected(&mut self, peer: NodeId, now: Time) {
        self.hello_at = now;
        self.refusals.remove(&peer);
    }

    pub(super) fn refused(&mut self, peer: NodeId, reason: String) {
        self.refusals.insert(peer, reason);
    }

    pub(super) const fn refusals(&self) -> &BTreeMap<NodeId, String> {
        &self.refusals
    }

    pub(super) fn level(&self, peer: NodeId) -> Option<u32> {
        self.levels.get(&peer).copied()
    }

    pub(super) fn levels(&self) -> impl Iterator<Item = u32> {
        self.levels.values().copied()
    }

    pub(super) fn set_level(&mut self, peer: NodeId, level: u32) {
        self.levels.insert(peer, level);
    }

    /// For a peer that may come back with another binary.
    pub(super) fn forget_level(&mut self, peer: NodeId) {
        self.levels.remove(&peer);
        self.applications.remove(&peer);
    }

    /// Makes a round of handshakes due by this time at the latest.
    pub(super) fn greet_by(&mut self, time: Time) {
        self.hello_at = self.hello_at.min(time);
    }

    pub(super) const fn hello_at(&self) -> Time {
        self.hello_at
    }

    pub(super) const fn leader_heard_at(&self) -> Time {
        self.leader_heard_at
    }

    pub(super) fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((&self.refusals, &self.levels)).add_time(self.hello_at);
    }
}

impl Node {
    /// Handles a message from the network. Nothing about it is trusted.
    pub(super) fn peer(&mut self, envelope: pb::Envelope) {
        let from = NodeId(envelope.from);
        let term = Term(envelope.term);
        let storage = StorageId(envelope.storage);
        let mine = self.is_addressed(&envelope);
        let level = envelope.level;
        let Some(body) = envelope.body.filter(|_| mine) else { return };

        // A handshake may name newer members, which decide whether its own sender is admitted.
        let newest = self.newest_members();
        if let Body::Hello(hello) = &body {
            self.identity.learn(hello);
            self.tell_newer_members(newest);
            self.raise_removal_alarm();
        }
        if let Some(farewell) = self.farewell(from, storage, &body) {
            self.send(from, Lane::Control, farewell);
        }

        if self.screens_out((from, storage), level, Some(&body)) {
            return;
        }

        let handshake = matches!(body, Body::Hello(_) | Body::Denied(_));
        if let Err(answer) = self.identity.admit(from, storage, handshake) {
            // A rejected answer is not answered, or two nodes would reject each other forever.
            let answers = matches!(body, Body::Denied(_) | Body::Hello(pb::Hello { ask: false, .. }));
            if let Some(answer) = answer.filter(|_| !answers) {
                self.send(from, Lane::Control, *answer);
            }
            return;
        }

        if self.lead.is_some() {
            self.record_directory(from, storage);
        }

        let body = match body {
            Body::Hello(hello) => {
                self.identity.heard(from);
                let held = (self.raft.term(), self.raft.held_index());
                let newest = self.newest_members();
                let (answer, verdict) = self.identity.hello_heard(from, storage, &hello, held);
                self.tell_newer_members(newest);
                self.apply_verdict(verdict);
                if let Some(answer) = answer {
                    self.send(from, Lane::Control, answer);
                }
                return;
            }
            Body::Denied(denial) => {
                if let Some(correction) = self.identity.correction(from, &denial) {
                    return self.send(from, Lane::Control, correction);
                }
                let verdict = self.identity.denied_heard(from, &denial);
                self.apply_verdict(verdict);
                return;
            }
            other => other,
        };

        if !self.listens_to(from, storage, level) {
            return;
        }

        match body {
            Body::Forward(forward) => match Forward::of(forward.request) {
                Forward::Request(request) => {
                    self.forward_asked(from, term, forward.id, forward.caller, Request::V1(request));
                }
                Forward::ReadIndex => self.index_asked(Requester::Peer { node: from, id: forward.id }),
            },
            Body::ForwardReply(answer) => self.forward_replied(from, answer),
            Body::ForwardRefusal(answer) => {
                let reason = answer.reason();
                self.forward_answered(from, answer.id, answer.reply.unwrap_or_default().into(), reason);
            }
            body => {
                let message = wire::decode(term, body);
                let heard = |it: &Message| !it.is_answer() || self.identity.counts(from, storage);
                if let Some(message) = message.filter(heard) {
                    self.remember_promise((from, storage), term, &message);
                    if let Message::Append { commit, .. } = &message {
                        self.news.committed(*commit);
                    }
                    if self.raft.leader() == Some(from) {
                        self.peers.leader_heard_at = self.now.time;
                    }
                    self.raft.receive(from, term, message);
                }
            }
        }
    }

    /// Handles a message of `quorate.v2` from the network. Nothing about it is trusted.
    pub(super) fn peer_v2(&mut self, envelope: v2::Envelope) {
        let (Some(head), Some(body)) = (envelope.head, envelope.body) else { return };
        if let v2::envelope::Body::History(other) = &body {
            return self.history_received(&head, other);
        }

        // A program of a lower level would not read the message at all.
        if self.config.level < V2_LEVEL || !self.admits_v2(&head) {
            return;
        }

        let from = NodeId(head.from);
        match body {
            v2::envelope::Body::Forward(forward) => {
                let request = Request::V2(Box::new(forward.request.unwrap_or_default()));
                self.forward_asked(from, Term(head.term), forward.id, forward.caller, request);
            }
            v2::envelope::Body::ForwardReply(answer) => {
                let (reply, tail) = answer.reply.unwrap_or_default().into_parts();
                self.forward_answered(
                    from,
                    answer.id,
                    Response::new(reply, tail),
                    RefusalReason::Unspecified,
                );
            }
            v2::envelope::Body::ApplicationProbe(probe) => self.application_probed(&head, probe),
            other => unreachable!("the node does not handle {other:?}"),
        }
    }

    /// Whether both this program and a peer's know the messages of `quorate.v2`.
    pub(super) fn shares_v2_with(&self, peer: NodeId) -> bool {
        self.peers.level(peer).is_some_and(|level| self.config.level.min(level) >= V2_LEVEL)
    }

    /// Whether a message is for this node, and from another one of its cluster.
    pub(super) fn is_addressed(&self, envelope: &pb::Envelope) -> bool {
        let from = NodeId(envelope.from);

        // No master has the id 0, which means "nobody" in messages and on the disk: a vote for it would be forgotten in a restart.
        envelope.to == self.config.node.0
            && envelope.cluster == self.config.cluster.0
            && from != self.config.node
            && from != NodeId(0)
    }

    /// Whether this node takes messages other than handshakes. If so, it notes that the peer is there, and its level.
    fn listens_to(&mut self, from: NodeId, storage: StorageId, level: u32) -> bool {
        // Until a majority has confirmed that this node has lost nothing, any answer of it could break an earlier promise.
        if *self.identity.standing() != DirectoryStatus::Member {
            mark::reach(CodePath::IdentityDeaf);
            return false;
        }

        self.identity.heard(from);
        // Only a member's current data directory counts: the machine that replaces another one may run another program.
        if self.identity.carried().get(&from) == Some(&storage) {
            self.peers.set_level(from, level);
        }
        true
    }

    /// Whether a message of `quorate.v2` with this head is taken. A sender that is rejected learns why from its other messages.
    fn admits_v2(&mut self, head: &pb::Envelope) -> bool {
        let from = NodeId(head.from);
        let storage = StorageId(head.storage);

        self.is_addressed(head)
            && !self.screens_out((from, storage), head.level, None)
            && self.identity.admit(from, storage, false).is_ok()
            && self.listens_to(from, storage, head.level)
    }

    /// The answer to a peer that does not know yet that its data directory was given up.
    fn farewell(&self, from: NodeId, storage: StorageId, body: &Body) -> Option<Body> {
        let farewell = self.identity.farewell(from, storage, body);
        if farewell.is_some() || !self.identity.is_removed() {
            return farewell;
        }

        self.identity.farewell_by(&self.state.members()?.record(), (from, storage), body)
    }

    /// Remembers what a peer has promised, in case its data directory comes back without it.
    fn remember_promise(&mut self, from: (NodeId, StorageId), term: Term, message: &Message) {
        match message {
            Message::Appended { index } => self.identity.saw(from, term, *index),
            Message::VoteReply { granted: true, .. } => self.identity.saw(from, term, Index(0)),
            // A peer sends an index above 0 only if its term is on the disk as well.
            Message::HeartbeatReply { verified, .. } if *verified > Index(0) => {
                self.identity.saw(from, term, *verified);
            }
            Message::TimeoutNow
            | Message::PreVote { .. }
            | Message::PreVoteReply { .. }
            | Message::Vote { .. }
            | Message::VoteReply { granted: false, .. }
            | Message::Append { .. }
            | Message::AppendRefused { .. }
            // The peer's term may be in memory only.
            | Message::HeartbeatReply { .. }
            | Message::Heartbeat { .. }
            | Message::SnapshotChunk { .. }
            | Message::SnapshotReply { .. } => {}
        }
    }

    /// Sends a Raft message on the lane that suits its urgency and size.
    pub(super) fn send_raft(&mut self, to: NodeId, message: Message) {
        let lane = match &message {
            Message::Append { .. } | Message::Appended { .. } | Message::AppendRefused { .. } => Lane::Data,
            Message::SnapshotChunk { .. } => Lane::Bulk,
            Message::TimeoutNow
            | Message::PreVote { .. }
            | Message::PreVoteReply { .. }
            | Message::Vote { .. }
            | Message::VoteReply { .. }
            | Message::Heartbeat { .. }
            | Message::HeartbeatReply { .. }
            | Message::SnapshotReply { .. } => Lane::Control,
        };
        self.send(to, lane, wire::encode(message));
    }

    pub(super) fn send(&mut self, to: NodeId, lane: Lane, body: Body) {
        let envelope = Box::new(pb::Envelope { body: Some(body), ..self.envelope_for(to) });
        self.outputs.push_back(Output::Send { to, lane, envelope });
    }

    pub(super) fn send_v2(&mut self, to: NodeId, body: v2::envelope::Body) {
        debug_assert!(self.shares_v2_with(to), "node {to} reads messages of quorate.v2");

        let mut envelope = Box::<v2::Envelope>::default();
        envelope.head = Some(self.envelope_for(to));
        envelope.body = Some(body);
        self.outputs.push_back(NodeOutput::Send { to, lane: Lane::Data, envelope });
    }

    /// An envelope without a body.
    pub(super) const fn envelope_for(&self, to: NodeId) -> pb::Envelope {
        pb::Envelope {
            cluster: self.config.cluster.0,
            from: self.config.node.0,
            to: to.0,
            storage: self.config.storage.0,
            term: self.raft.term().0,
            level: self.config.level,
            body: None,
        }
    }

    /// Sends the handshakes that are due, to members that may know what this node waits for.
    pub(super) fn hello_due(&mut self) {
        if self.now.time < self.peers.hello_at {
            return;
        }

        let is_lost = self.raft.leader().is_none() && !self.identity.is_removed();
        let mut questions = self.identity.questions(is_lost);
        if self.raft.is_voter() && *self.identity.standing() == DirectoryStatus::Member {
            // Voters answer its requests for votes. But they may all be gone, and only a learner may know of its removal.
            questions.retain(|(peer, _)| self.raft.membership().all_voters().all(|voter| voter != *peer));
        }

        self.peers.hello_at =
            if questions.is_empty() { Time::FAR } else { self.now.time + self.config.timing.heartbeat * 2 };

        for (peer, hello) in questions {
            self.send(peer, Lane::Control, hello);
        }
    }
}
