//! Converts the records when the cluster enters or leaves the feature level of the reconciler.

use super::super::{
    super::{Txn, profiles, states::replica::Event},
    copies::{handle, save, wake_reconciler},
    search::renew_tenant,
};
use quorate_proto::{
    message,
    v2::{self, CopyState},
};

/// Has all places written again, by a search or the reconciler.
fn scan_all(txn: &mut Txn<'_>) {
    for id in txn.tables().places.loads.clone().keys() {
        txn.edit(id, |load: &mut v2::CollectionLoad| load.scanned = Some(0));
    }
}

pub(crate) fn start(txn: &mut Txn<'_>) {
    for id in txn.tables().places.nodes.clone().keys() {
        if let Some(it) = txn.tables().participant(*id) {
            let request = message!(v2::JoinRequest { name: it.name.clone(), address: it.address.clone() });
            profiles::record(txn, *id, &request);
        }
    }

    if txn.tables().places.search != v2::PlaceSearch::default() {
        txn.delete::<v2::PlaceSearch>(&());
    }
    scan_all(txn);
    wake_reconciler(txn, true);
}

/// The level has been lowered already.
pub(crate) fn stop(txn: &mut Txn<'_>) {
    let table = txn.tables().places.clone();
    let is_unknown = |copy: &v2::Copy| {
        matches!(copy.state(), CopyState::Queued | CopyState::Overdue | CopyState::Failed | CopyState::Away)
    };

    for (id, old) in &table.all {
        let has_news = old.copies.iter().any(|copy| is_unknown(copy) || copy.due_ms != 0);
        let place =
            txn.tables().places.place(*id).filter(|_| has_news || (old.failures, old.domains) != (0, 0));
        let Some(mut place) = place.cloned() else { continue };

        while let Some(at) = place.copies.iter().position(is_unknown) {
            handle(&mut place, at, Event::Surplus);
        }
        place.copies.iter_mut().for_each(|copy| copy.due_ms = 0);
        (place.failures, place.domains, place.hosts) = (0, 0, 0);
        save(txn, place);
    }

    for (id, &v2::QueryNode { participant, memory_bytes, draining, gone, .. }) in &table.nodes {
        let plain = message!(v2::QueryNode {
            participant: participant,
            memory_bytes: memory_bytes,
            draining: draining,
            gone: gone
        });
        txn.edit(id, |node: &mut v2::QueryNode| *node = plain);
    }
    if table.reconciliation != v2::Reconciliation::default() {
        txn.delete::<v2::Reconciliation>(&());
    }

    for (tenant, _) in &table.loads_of {
        renew_tenant(txn, tenant);
    }
    scan_all(txn);
}
