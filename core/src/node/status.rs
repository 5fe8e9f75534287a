//! What a node tells operators about itself.

use super::{Node, diverged};
use crate::{raft::Role, types::NodeId};
use quorate_proto::v1 as pb;

impl Node {
    /// The faults that an operator should know of; empty if the node is healthy.
    #[must_use]
    pub fn alarms(&self) -> Vec<String> {
        let refusals = self.peers.refusals().iter().filter(|(peer, _)| !self.history_explains(**peer));
        let refusals = refusals.map(|(peer, said)| format!("node {peer} refuses this node: {said}"));
        let denials = self
            .identity
            .denials()
            .filter(|(peer, _)| !self.history_explains(*peer))
            .map(|(peer, said)| format!("node {peer} does not hear this directory: {said}"));
        let space = self.state.alarms().filter(|alarm| alarm.kind() == pb::AlarmKind::Space);
        let space = space.map(|alarm| format!("node {} has no more room: {}", alarm.node, alarm.message));

        let alone = self.lacks_majority().filter(|_| self.is_serving());
        let identity = self.history_alarms().chain(self.identity.waits_for()).chain(alone).chain(denials);

        let raised =
            |node: NodeId| self.state.alarms().any(|alarm| diverged::reports_divergence(alarm, node));
        let diverged = self
            .raft
            .differing()
            .filter(|(node, _)| !raised(*node))
            .map(|(node, at)| diverged::divergence_message(node, at));
        let known = self.state.alarms().filter(|alarm| alarm.kind() != pb::AlarmKind::Space);
        let diverged = diverged.chain(known.map(|alarm| alarm.message.clone()));

        let disk = space.chain(self.alarm_for_reads()).chain(self.alarm_for_tail());
        self.health
            .alarm()
            .map(str::to_owned)
            .into_iter()
            .chain(diverged)
            .chain(identity)
            .chain(refusals)
            .chain(disk)
            .collect()
    }

    /// Explains why a node with an uncertain tail does not vote. With a leader, that ends by itself.
    fn alarm_for_tail(&self) -> Option<String> {
        let awaited = Vec::from_iter(self.raft.awaited_voters().map(|voter| voter.to_string()));
        (self.raft.leader().is_none() && !awaited.is_empty()).then(|| {
            format!(
                "the end of its log was unreadable and may have held acknowledged writes, so it does not vote until \
                 it hears from a leader or from nodes {}; start them, or see `quorate wal repair --help`",
                awaited.join(", ")
            )
        })
    }

    /// What the node knows of itself.
    #[must_use]
    pub fn status(&self) -> pb::StatusReply {
        let role = match self.raft.role() {
            _ if !self.raft.has_vote() || self.identity.is_removed() => pb::Role::NoVote,
            Role::Follower => pb::Role::Follower,
            Role::PreCandidate => pb::Role::PreCandidate,
            Role::Candidate => pb::Role::Candidate,
            Role::Leader => pb::Role::Leader,
        };

        let (executors, jobs, keys) = self.state.sizes();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        pb::StatusReply {
            cluster: self.config.cluster.0,
            node: self.config.node.0,
            storage: self.config.storage.0,
            role: role.into(),
            term: self.raft.term().0,
            leader: self.raft.leader().map_or(0, |leader| leader.0),
            commit_index: self.raft.commit().0,
            applied_index: self.state.index().0,
            durable_index: self.raft.durable_index().0,
            first_index: self.raft.first_index().0,
            feature_level: self.state.feature_level(),
            program_level: self.config.level,
            data_level: self.data_level(),
            executors: count(executors),
            jobs: count(jobs),
            keys: keys as u64,
            alarms: self.alarms(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state_hash: self.state.hash().0.to_le_bytes().to_vec().into(),
            work: None,
        }
    }
}
