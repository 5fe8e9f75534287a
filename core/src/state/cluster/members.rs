//! The commands that found a cluster and change its masters.

use super::alarms;
use crate::{
    mark::{self, CodePath},
    refuse::precondition,
    state::{feature::Outcome, shared::members::Members, txn::ApplyTxn},
    types::{NodeId, StorageId},
};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

/// Records the voters that a cluster's first leader has proposed. Does nothing if that was done before.
pub(crate) fn found(txn: &mut ApplyTxn<'_>, members: &[pb::MemberRecord]) {
    if txn.shared().members.get().is_some() {
        return;
    }

    txn.put(&(), Members::founded(members, txn.index).record());
}

/// Changes the members, if that is possible in the current state.
pub(crate) fn change(txn: &mut ApplyTxn<'_>, changes: &[pb::MemberChange]) -> Outcome {
    let Some(members) = txn.shared().members.get() else {
        return Err(precondition("the cluster has not begun: it has no members yet".to_owned()));
    };
    let next = members.changed(changes)?.counted(txn.index);

    let membership = Some(next.record());
    mark::reach_if(next.membership().is_joint(), CodePath::JointEntered);
    txn.put(&(), next.record());
    alarms::follow(txn);
    Ok(Body::ChangeMembers(pb::ChangeMembersReply { membership }))
}

/// Leaves a joint configuration. Does nothing if it was left already.
pub(crate) fn leave_joint(txn: &mut ApplyTxn<'_>) {
    let left = txn.shared().members.get().and_then(|members| members.left_joint(txn.index));
    if let Some(left) = left {
        txn.put(&(), left.record());
        alarms::follow(txn);
    }
}

/// Records the data directory of a member, when it is seen for the first time.
pub(crate) fn know(txn: &mut ApplyTxn<'_>, node: NodeId, storage: StorageId) {
    let known = txn.shared().members.get().and_then(|members| members.with_storage(node, storage));
    if let Some(known) = known {
        txn.put(&(), known.record());
        alarms::follow(txn);
    }
}

/// Forgets the masters of the old cluster and their alarms, in a restore. Without `only_master`, the new masters write
/// themselves down when their cluster begins.
pub(crate) fn forget_all(txn: &mut ApplyTxn<'_>, only_master: Option<&pb::MemberRecord>) {
    let changes = txn.shared().members.get().map_or(0, Members::changes);
    let alarms = Vec::from_iter(txn.shared().alarms.iter().map(|alarm| NodeId(alarm.node)));

    alarms.iter().for_each(|node| txn.delete::<pb::Alarm>(node));
    txn.delete::<pb::Membership>(&());

    if let Some(record) = only_master {
        txn.put(&(), Members::alone(record.clone(), txn.index, changes).record());
    }
}
