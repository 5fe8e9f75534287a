//! Members whose state has diverged from the majority's. An alarm in the log records them, so that the next leader knows them
//! too.

use super::Node;
use crate::{
    command::{LogCommand, Purpose},
    types::{Index, NodeId},
};
use quorate_proto::v1 as pb;

/// Whether an alarm is about the state of this member.
pub(super) fn reports_divergence(alarm: &pb::Alarm, node: NodeId) -> bool {
    alarm.node == node.0 && alarm.kind() == pb::AlarmKind::Differs
}

/// The text of the alarm about a diverged member.
pub(super) fn divergence_message(node: NodeId, at: Index) -> String {
    format!("the state of node {node} at index {at} differs from the majority's: it serves nothing")
}

impl Node {
    /// A leader raises an alarm for each member that it has found to have diverged. If there is another alarm for that member,
    /// this one waits until the other is taken back.
    pub(super) fn raise_divergence_alarms(&mut self) {
        let Some(lead) = self.lead.as_ref().filter(|lead| lead.is_ready(self.now.time)) else { return };

        let has_no_alarm = |node: NodeId| self.state.alarms().all(|alarm| alarm.node != node.0);
        let member = |node: NodeId| self.state.members().is_some_and(|members| members.get(node).is_some());
        let due =
            |node: NodeId| has_no_alarm(node) && member(node) && lead.can_propose(Purpose::Differs(node));
        let diverged: Vec<_> = self.raft.differing().filter(|(node, _)| due(*node)).collect();

        for (node, at) in diverged {
            let storage =
                self.state.members().and_then(|members| members.get(node)).map_or(0, |it| it.storage);
            let kind = pb::AlarmKind::Differs.into();
            let message = divergence_message(node, at);
            let alarm = pb::Alarm { node: node.0, kind, message, raised_wall_ms: 0, index: at.0, storage };
            self.propose_tracked(Purpose::Differs(node), LogCommand::RaiseAlarm { alarm });
        }
    }

    /// The members that have diverged according to an alarm.
    pub(super) fn diverged_members(&self) -> Vec<NodeId> {
        let named = self.state.alarms().filter(|alarm| alarm.kind() == pb::AlarmKind::Differs);
        named.map(|alarm| NodeId(alarm.node)).collect()
    }

    /// Alarms were raised or taken back. `before`: the members that had diverged according to the alarms until now.
    pub(super) fn alarms_changed(&mut self, before: &[NodeId]) {
        // A new snapshot lets the log be compacted, which frees disk space. Without an alarm, a follower's snapshot goes first.
        if self.state.alarms().next().is_some() {
            self.save();
        } else {
            self.save_unless_sending();
        }

        // An alarm for disk space takes the place of the one about the state, and takes nothing back.
        let taken_back = |node: &&NodeId| self.state.alarms().all(|alarm| alarm.node != node.0);
        for node in before.iter().filter(taken_back).copied().collect::<Vec<_>>() {
            self.raft.forget_diverged(node);
        }
    }
}
