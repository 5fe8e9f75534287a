//! Raises and clears the alarms about masters.

use crate::{
    level::MEMBER_QUOTA_ALARMS_LEVEL,
    mark::{self, CodePath},
    state::{
        feature::Outcome,
        shared::{alarms, members::Members},
        txn::ApplyTxn,
    },
    types::NodeId,
};
use pb::{AlarmKind, client_reply::Body};
use quorate_proto::v1 as pb;

/// Raises an alarm: a master lacks disk space, its state has diverged, or an operator stops puts in its name. Does nothing if the
/// master is no member, or already has an alarm that is as important.
pub(crate) fn raise(txn: &mut ApplyTxn<'_>, alarm: pb::Alarm) -> Outcome {
    if alarm.kind() == AlarmKind::Quota {
        txn.view().require_level(MEMBER_QUOTA_ALARMS_LEVEL)?;
    }

    let node = NodeId(alarm.node);
    let tables = txn.shared();
    let member = tables.members.get().is_some_and(|members| alarms::counts(members, node));
    let of_another = tables.members.get().is_some_and(|members| is_over(members, &alarm));
    // A lack of disk space concerns the whole cluster, so it replaces an alarm about diverged state.
    let less = |known: &pb::Alarm| known.kind() == AlarmKind::Differs && alarm.kind() == AlarmKind::Space;

    if member && !of_another && tables.alarms.get(node).is_none_or(less) {
        txn.put(&node, pb::Alarm { raised_wall_ms: txn.wall_ms, ..alarm });
    }
    Ok(Body::RaiseAlarm(pb::RaiseAlarmReply {}))
}

/// Whether an alarm is about a data directory that no longer belongs to a member.
fn is_over(members: &Members, alarm: &pb::Alarm) -> bool {
    let storage = members.get(NodeId(alarm.node)).map_or(0, |record| record.storage);
    alarm.kind() == AlarmKind::Differs && storage != alarm.storage
}

/// Deletes the alarms about data directories that are gone. Called after every change of the members or their directories.
pub(crate) fn follow(txn: &mut ApplyTxn<'_>) {
    let tables = txn.shared();
    let Some(members) = tables.members.get() else { return };

    let over = tables.alarms.iter().filter(|alarm| is_over(members, alarm));
    for node in over.map(|alarm| NodeId(alarm.node)).collect::<Vec<_>>() {
        txn.delete::<pb::Alarm>(&node);
    }
}

/// Deletes the alarm of one node, or all alarms, when an operator says that the causes are repaired.
pub(crate) fn disarm(txn: &mut ApplyTxn<'_>, node: Option<NodeId>) -> Outcome {
    let wanted = |alarm: &&pb::Alarm| node.is_none_or(|node| node.0 == alarm.node);
    let alarms: Vec<_> = txn.shared().alarms.iter().filter(wanted).cloned().collect();
    for alarm in &alarms {
        txn.delete::<pb::Alarm>(&NodeId(alarm.node));
    }
    Ok(Body::DisarmAlarm(pb::DisarmAlarmReply { alarms }))
}

/// Deletes the disk space alarm of a master that has had enough space again for a while. An alarm about its state stays.
pub(crate) fn clear(txn: &mut ApplyTxn<'_>, node: NodeId) -> Outcome {
    if txn.shared().alarms.get(node).is_some_and(|alarm| alarm.kind() == AlarmKind::Space) {
        mark::reach(CodePath::AlarmCleared);
        txn.delete::<pb::Alarm>(&node);
    }
    Ok(Body::ClearAlarm(pb::ClearAlarmReply {}))
}
