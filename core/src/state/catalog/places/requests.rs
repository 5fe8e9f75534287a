//! What users and query nodes ask for: collections are loaded and released, nodes come and go, and report on their copies.

use super::{
    super::{
        Txn,
        states::replica::{self, Event},
    },
    copies::{handle, save, wake, wake_reconciler},
    reconciler,
    search::renew_tenant,
};
use crate::{
    level::RECONCILER_LEVEL,
    mark::{self, CodePath},
    refuse::{invalid, not_found, precondition},
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::{
    message, v1 as pb,
    v2::{self, CopyState},
};

/// Has query nodes hold the flushed segments of a collection.
pub(crate) fn load(txn: &mut Txn<'_>, request: &v2::LoadRequest) -> Result<(), pb::Refusal> {
    let tables = txn.tables();
    let v2::LoadRequest { collection: name, replicas, tenant, .. } = request;
    let id = CollectionId(tables.catalog.named(name)?.id);

    if !tenant.is_empty() {
        let found = tables.tenants.get(tenant);
        let nodes = found
            .ok_or_else(|| not_found(format!("tenant {tenant}: there is none; create it first")))?
            .query_nodes;
        if *replicas > nodes {
            return Err(invalid(format!(
                "replicas is {replicas}: tenant {tenant} has {nodes} query nodes, and each holds one"
            )));
        }
    }

    let old = tables.places.loads.get(&id);
    if let Some(old) = old.filter(|old| old.tenant != *tenant) {
        let remedy = if old.replicas == 0 {
            "it is being released, so try again in a moment"
        } else {
            "release it first"
        };
        return Err(precondition(format!(
            "tenant is {tenant:?}: collection {name} is loaded for {:?}; {remedy}",
            old.tenant
        )));
    }
    let options = (&request.required, &request.spread, request.load_timeout_ms);
    if old.is_some_and(|it| {
        it.replicas == *replicas && (&it.required, &it.spread, it.load_timeout_ms) == options
    }) {
        return Ok(());
    }

    mark::reach_when(|| old.is_some_and(|old| old.replicas == 0), CodePath::LoadedWhileReleasing);
    let mut load = old
        .cloned()
        .unwrap_or_else(|| message!(v2::CollectionLoad { collection: id.0, tenant: tenant.clone() }));
    load.complete &= load.replicas > 0;
    load.replicas = *replicas;
    load.required.clone_from(&request.required);
    load.spread.clone_from(&request.spread);
    load.load_timeout_ms = request.load_timeout_ms;
    load.scanned = Some(0);
    txn.put(&id, load);

    if txn.level() >= RECONCILER_LEVEL {
        wake_reconciler(txn, true);
    } else {
        renew_tenant(txn, tenant);
    }
    Ok(())
}

/// Follows a change of the query nodes that take segments.
fn nodes_changed(txn: &mut Txn<'_>) {
    if txn.level() >= RECONCILER_LEVEL {
        return wake_reconciler(txn, true);
    }
    for tenant in txn.tables().places.tenant_nodes.clone().keys() {
        renew_tenant(txn, tenant);
    }
    wake(txn);
}

/// Has the query nodes release the segments of a collection. One that is not loaded stays as it is.
pub(crate) fn release(txn: &mut Txn<'_>, request: &v2::ReleaseRequest) -> Result<(), pb::Refusal> {
    let id = CollectionId(txn.tables().catalog.named(&request.collection)?.id);

    if txn.tables().places.load(id).is_some() {
        txn.edit(&id, |load: &mut v2::CollectionLoad| {
            load.replicas = 0;
            load.scanned = Some(0);
        });
    }
    Ok(())
}

/// Deletes the load of a dropped collection, whose segments have ended.
pub(crate) fn drop_load(txn: &mut Txn<'_>, id: CollectionId) {
    if txn.tables().places.loads.contains_key(&id) {
        txn.delete::<v2::CollectionLoad>(&id);
        if txn.level() >= RECONCILER_LEVEL {
            wake_reconciler(txn, true);
        }
    }
}

/// Lets go of the query nodes of a tenant that is about to be dropped. Refuses if a collection is loaded for it.
pub(crate) fn drop_tenant(txn: &mut Txn<'_>, tenant: &String) -> Result<(), pb::Refusal> {
    let tables = txn.tables();
    let first = tables.places.loads_of.get_next(&(tenant.clone(), CollectionId(0)));

    if let Some((_, id)) = first.filter(|(of, _)| of == tenant) {
        let name = tables.catalog.collections.get(id).map_or("", |it| &it.name);
        return Err(precondition(format!(
            "collection {name} is loaded for tenant {tenant}: release it first"
        )));
    }
    if tables.places.tenant_nodes.contains_key(tenant) {
        txn.delete::<v2::TenantNodes>(tenant);
    }
    Ok(())
}

/// Lets a query node that was just registered take segments.
pub(crate) fn enlist(txn: &mut Txn<'_>, id: ParticipantId, memory_bytes: u64) {
    txn.put(&id, message!(v2::QueryNode { participant: id.0, memory_bytes: memory_bytes }));
    nodes_changed(txn);
}

/// Has the segments of a participant placed elsewhere, if it is a query node that takes any.
pub(crate) fn discharge(txn: &mut Txn<'_>, id: ParticipantId) {
    if txn.tables().places.node(id).is_some_and(|node| !node.gone) {
        txn.edit(&id, |node: &mut v2::QueryNode| node.gone = true);
        nodes_changed(txn);
    }
}

/// Has a query node's segments moved to others, or lets it take some again.
pub(crate) fn drain(txn: &mut Txn<'_>, request: &v2::DrainQueryNodeRequest) -> Result<(), pb::Refusal> {
    let id = ParticipantId(request.participant);
    // A drain of a node that is away says that the node will not return soon.
    if !request.undo && txn.tables().places.node(id).is_some_and(|node| node.away_until_ms != 0) {
        txn.edit(&id, |node: &mut v2::QueryNode| node.away_until_ms = 0);
        nodes_changed(txn);
        return Ok(());
    }
    if txn.tables().places.node(id).is_none_or(|node| node.gone) {
        return Err(not_found(format!("query node {id}: there is none that takes segments")));
    }

    let was_draining = txn.tables().places.draining.contains(&id);
    txn.edit(&id, |node: &mut v2::QueryNode| node.draining = !request.undo);
    nodes_changed(txn);

    if request.undo && was_draining {
        mark::reach(CodePath::QueryNodeUndrained);
        if txn.level() < RECONCILER_LEVEL {
            rescan_other_tenants(txn, id);
        }
    }
    Ok(())
}

/// Has the copies looked for that a node must still give up after a drain was cut short: its tenants have got other nodes for it.
fn rescan_other_tenants(txn: &mut Txn<'_>, node: ParticipantId) {
    let table = txn.tables().places.clone();
    if table.on(node, CopyState::Loading).chain(table.on(node, CopyState::Loaded)).next().is_none() {
        return;
    }

    for (tenant, collection) in &table.loads_of {
        if table.tenant_nodes.get(tenant).is_some_and(|bound| !bound.nodes.contains(&node.0)) {
            txn.edit(collection, |load: &mut v2::CollectionLoad| load.scanned = Some(0));
        }
    }
}

/// Takes a query node's word about its copies. What is about no present copy has come late, and is skipped.
pub(crate) fn report(txn: &mut Txn<'_>, request: &v2::ReportCopiesRequest) -> Result<(), pb::Refusal> {
    let node = joined(txn, request.participant)?;

    for loaded in &request.loaded {
        let key = loaded.copy.unwrap_or_default();
        let Some(mut place) = after_report(txn, node, key, Event::LoadReported) else { continue };
        if loaded.memory_bytes > 0 {
            place.memory_bytes = loaded.memory_bytes;
        }
        reconciler::load_succeeded(txn, node, &mut place);
        save(txn, place);
    }

    for failed in &request.failed {
        let key = failed.copy.unwrap_or_default();
        let Some(mut place) = after_report(txn, node, key, Event::FailureReported) else { continue };
        reconciler::load_failed(txn, node, &mut place, &failed.reason);
        save(txn, place);
    }

    for released in &request.released {
        let Some(place) = after_report(txn, node, *released, Event::ReleaseReported) else { continue };
        save(txn, place);
    }

    reconciler::reclaim(txn, node, &request.cached);
    wake(txn);
    Ok(())
}

/// The record to save after a node's report on one replica, or `None` if the report is outdated.
fn after_report(txn: &Txn<'_>, node: ParticipantId, key: v2::CopyKey, event: Event) -> Option<v2::Place> {
    let place = txn.tables().places.place(SegmentId(key.segment))?;
    let at = place.copies.iter().position(|copy| copy.node == node.0 && copy.epoch == key.epoch)?;

    let is_accepted = replica::accepts(&place.copies[at], event);
    mark::reach_if(!is_accepted, CodePath::ReplicaReportIgnored);
    is_accepted.then(|| {
        let mut place = place.clone();
        handle(&mut place, at, event);
        place
    })
}

/// The id of a query node that takes segments, and is still heard.
fn joined(txn: &Txn<'_>, participant: u64) -> Result<ParticipantId, pb::Refusal> {
    let id = ParticipantId(txn.tables().participants.heard(participant)?.id);
    match txn.tables().places.node(id) {
        Some(_) => Ok(id),
        None => Err(invalid(format!(
            "participant is {id}: it must be a query node that has joined in quorate.v2"
        ))),
    }
}

/// Has all readers of routes begin again in a restore, because they may have seen what is lost.
pub(crate) fn restore(txn: &mut Txn<'_>) {
    let index = txn.index.0;
    for id in txn.tables().places.loads.clone().keys() {
        txn.edit(id, |load: &mut v2::CollectionLoad| load.kept_after = index);
    }
}

/// Deletes all records, before a downgrade to a level whose programs do not know them.
pub(crate) fn forget(txn: &mut Txn<'_>) {
    let table = txn.tables().places.clone();

    table.all.keys().for_each(|id| txn.delete::<v2::Place>(id));
    table.nodes.keys().for_each(|id| txn.delete::<v2::QueryNode>(id));
    table.tenant_nodes.keys().for_each(|tenant| txn.delete::<v2::TenantNodes>(tenant));
    if table.search.due {
        txn.delete::<v2::PlaceSearch>(&());
    }
}
