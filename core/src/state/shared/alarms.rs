//! Alarms: a master lacks disk space, or its state has diverged.

use super::{SharedTables, members::Members};
use crate::{
    level::OPERATED_LEVEL,
    mark::{self, CodePath},
    raft::quorum::Decision,
    refuse::exhausted,
    state::records::{Record, require_own_id},
    types::NodeId,
};
use pb::AlarmKind;
use quorate_proto::v1 as pb;
use std::{collections::BTreeMap, sync::Arc};

/// The node that the alarm of the quota is filed under, since it is about no single master.
pub(crate) const WHOLE_CLUSTER: NodeId = NodeId(0);

/// The alarms by the member that they are about, at most one for each; derived from the records.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Table(Arc<BTreeMap<NodeId, pb::Alarm>>);

impl Table {
    /// Follows a record that was put, or deleted (`None`).
    fn changed(&mut self, node: NodeId, new: Option<pb::Alarm>) {
        let all = Arc::make_mut(&mut self.0);
        match new {
            Some(alarm) => _ = all.insert(node, alarm),
            None => _ = all.remove(&node),
        }
    }

    /// The alarm about one node.
    pub(crate) fn get(&self, node: NodeId) -> Option<&pb::Alarm> {
        self.0.get(&node)
    }

    /// The alarms that refuse puts: that of the quota, and those that an operator has raised for members.
    pub(crate) fn of_quota(&self) -> impl Iterator<Item = &pb::Alarm> {
        self.iter().filter(|alarm| alarm.kind() == AlarmKind::Quota)
    }

    /// All alarms, in order of the nodes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &pb::Alarm> {
        self.0.values()
    }
}

impl Record for pb::Alarm {
    type Tables = SharedTables;

    fn changed(tables: &mut SharedTables, node: &NodeId, new: Option<Self>) {
        tables.alarms.changed(*node, new);
    }

    fn stored(tables: &SharedTables, node: &NodeId) -> Option<Self> {
        tables.alarms.get(*node).cloned()
    }

    fn validate(&self, _: &SharedTables, node: &NodeId) -> Result<(), String> {
        require_own_id(self.node == node.0)
    }
}

/// Why a command that makes the state larger is refused now, if it is. Alarms about former members do not count.
pub(crate) fn refusal(tables: &SharedTables, level: u32) -> Option<pb::Refusal> {
    let members = tables.members.get()?;
    let counts = |alarm: &&pb::Alarm| alarm.kind() == AlarmKind::Space && counts(members, NodeId(alarm.node));
    let alarm = tables.alarms.iter().find(counts)?;

    if level >= OPERATED_LEVEL && has_majority_with_disk_space(tables, members) {
        mark::reach(CodePath::AlarmOfFew);
        return None;
    }
    Some(exhausted(format!(
        "node {} has no more room ({}): delete what is not needed or make room on its disk, then run `quorate alarm disarm`",
        alarm.node, alarm.message
    )))
}

/// Whether alarms about this node count: only if it is a member.
pub(crate) fn counts(members: &Members, node: NodeId) -> bool {
    members.get(node).is_some()
}

/// Whether the voters with enough disk space are a majority. Then a full disk is the failure of one master, and does not stop
/// writes.
fn has_majority_with_disk_space(tables: &SharedTables, members: &Members) -> bool {
    let has_room =
        |node: &NodeId| tables.alarms.get(*node).is_none_or(|alarm| alarm.kind() != AlarmKind::Space);
    let membership = members.membership();
    let voters = membership.members().map(|node| (node, has_room(&node))).collect();
    membership.decide(&voters) == Decision::Won
}
