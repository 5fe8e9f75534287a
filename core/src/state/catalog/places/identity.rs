//! A query node with an identity keeps its replicas through a restart.
//!
//! When the node stops, its record stays for its restart grace period, and its replicas become `Away`. The next
//! registration with the same identity is its *successor*, to which the reconciler then transfers those replicas.

use super::{
    super::{Tables, Txn},
    copies::wake_reconciler,
};
use crate::{refuse::already_exists, types::ParticipantId};
use quorate_proto::{v1 as pb, v2};

/// The registration whose replicas a joining query node takes over.
pub(crate) fn predecessor(
    tables: &Tables,
    request: &v2::JoinRequest,
) -> Result<Option<ParticipantId>, pb::Refusal> {
    let Some(id) = tables.profiles.newest_with_identity(&request.identity) else { return Ok(None) };
    let Some(node) = tables.places.node(id) else { return Ok(None) };

    // Otherwise two processes with one identity would end each other's registrations indefinitely.
    if !node.gone && ![0, id.0].contains(&request.previous) {
        return Err(already_exists(format!(
            "identity is {:?}: query node {id} has taken it over; give each process its own identity",
            request.identity
        )));
    }
    Ok((!node.gone || node.away_until_ms != 0).then_some(id))
}

/// Starts the restart grace period of a participant that has stopped, if it is a query node with an identity.
pub(crate) fn await_return(txn: &mut Txn<'_>, id: ParticipantId) {
    let grace_ms = txn.tables().profiles.get(id).map_or(0, |profile| profile.restart_grace_ms);
    let until_ms = txn.time.plus_ms(grace_ms).0;

    if grace_ms != 0 && txn.tables().places.node(id).is_some_and(|node| !node.gone) {
        txn.edit(&id, |node: &mut v2::QueryNode| node.away_until_ms = until_ms);
    }
}

/// Gives a node that has just joined the replicas, the drain and the tenants of its predecessor.
pub(crate) fn succeed(txn: &mut Txn<'_>, predecessor: ParticipantId, successor: ParticipantId) {
    let mut is_draining = false;
    txn.edit(&predecessor, |node: &mut v2::QueryNode| {
        debug_assert!(node.gone, "the predecessor's registration has ended");
        is_draining = node.draining;
        node.away_until_ms = 0;
        node.successor = successor.0;
    });
    txn.edit(&successor, |node: &mut v2::QueryNode| node.draining = is_draining);

    if txn.tables().places.tenants_on.contains_key(&predecessor) {
        for (tenant, record) in &txn.tables().places.tenant_nodes.clone() {
            if let Some(at) = record.nodes.iter().position(|node| *node == predecessor.0) {
                txn.edit(tenant, |record: &mut v2::TenantNodes| record.nodes[at] = successor.0);
            }
        }
    }
    wake_reconciler(txn, true);
}
