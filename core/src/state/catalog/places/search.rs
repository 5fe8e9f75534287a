//! Assigns segments at feature level 10, where logs must replay as they were written. `reconciler/` replaces this.
//!
//! Each entry does a piece. The most urgent comes first: the segments of nodes that are gone,
//! then those of collections that were loaded or released, of drained nodes, and that lack copies. Balance comes last.

use super::{
    super::{
        Tables, Txn,
        states::replica::Event,
        table::{ALL_SEGMENTS, beside},
    },
    copies::{add_copy, choose_node, fill_up, handle_on, new_place, save, tenant_nodes, vacate, wake},
    table::{Lacking, Table, staying},
    usage::fill,
};
use crate::{
    limits::{BALANCING_LOADS, IMBALANCE_PERCENT, PLACED_SEGMENTS, piece},
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId, SegmentId},
};
use pb::SegmentState;
use quorate_proto::{
    message, v1 as pb,
    v2::{self, CopyState},
};

/// After this many segments of a collection fit nowhere, the larger ones are not tried.
const MISSES: usize = 16;
/// So many of the fullest nodes, and of the oldest and newest segments of each, are looked at for one move.
const CANDIDATES: usize = 8;

const STATES: [CopyState; 4] =
    [CopyState::Loaded, CopyState::Leaving, CopyState::Loading, CopyState::Releasing];

/// Whether [`search`] has anything to do.
pub(crate) fn is_due(table: &Table) -> bool {
    table.search.due || !table.gone.is_empty() || !table.scanning.is_empty()
}

/// Does the next piece of the work.
pub(crate) fn search(txn: &mut Txn<'_>) {
    let mut left = piece(PLACED_SEGMENTS);

    while left > 0 {
        let table = &txn.tables().places;
        let spent = if let Some(&node) = table.gone.get_min() {
            clear_node(txn, node, left)
        } else if let Some(&collection) = table.scanning.get_min() {
            scan(txn, collection, left, follow_load)
        } else if table.search.due {
            go_on(txn, left)
        } else {
            return;
        };
        left = left.saturating_sub(spent.max(1));
    }
}

/// Changes some places. Returns how many.
fn change_each(txn: &mut Txn<'_>, ids: Vec<SegmentId>, change: impl Fn(&mut v2::Place)) -> usize {
    for id in &ids {
        let Some(mut place) = txn.tables().places.place(*id).cloned() else { continue };
        change(&mut place);
        fill_up(txn, &mut place);
        save(txn, place);
    }
    ids.len()
}

/// Gives the segments of a node that is gone other places, and at last deletes its record.
fn clear_node(txn: &mut Txn<'_>, node: ParticipantId, most: usize) -> usize {
    let table = &txn.tables().places;
    let ids: Vec<SegmentId> = STATES.into_iter().flat_map(|state| table.on(node, state)).take(most).collect();

    if ids.is_empty() {
        txn.delete::<v2::QueryNode>(&node);
    }
    change_each(txn, ids, |place| handle_on(place, node, Event::NodeGone))
}

/// Brings the next segments of a collection into line with its load, by calling `follow_load` with the wanted replicas.
pub(super) fn scan(
    txn: &mut Txn<'_>,
    collection: CollectionId,
    most: usize,
    mut follow_load: impl FnMut(&mut Txn<'_>, SegmentId, u32) -> usize,
) -> usize {
    let Some(mut load) = txn.tables().places.loads.get(&collection).cloned() else { return 0 };

    let after = SegmentId(load.scanned.unwrap_or(0)).next()..=*ALL_SEGMENTS.end();
    let ids: Vec<SegmentId> =
        beside(&txn.tables().catalog.segments_of, collection, after).take(most).collect();
    let mut spent = 0;
    for id in &ids {
        spent += follow_load(txn, *id, load.replicas);
        load.scanned = Some(id.0);
        if spent >= most {
            break;
        }
    }

    if ids.is_empty() {
        load.scanned = None;
        if !load.complete {
            load.complete = true;
            load.kept_after = txn.index.0;
        }
        wake(txn);
    }
    match (load.replicas, load.scanned) {
        (0, None) => txn.delete::<v2::CollectionLoad>(&collection),
        _ => txn.put(&collection, load),
    }
    spent
}

/// Gives a segment, and those that serve in its stead, so many copies on the nodes of its tenant. Returns how many places that were.
fn follow_load(txn: &mut Txn<'_>, id: SegmentId, replicas: u32) -> usize {
    let tables = txn.tables();
    if let Some(place) = tables.places.place(id) {
        // A compaction comes first: if there is no room for all, it is the one that frees some.
        let ids = [id].into_iter().chain(place.replaces.iter().map(|it| SegmentId(*it))).collect();
        let bound = tenant_nodes(tables, place).map(<[u64]>::to_vec);

        return change_each(txn, ids, |place| {
            place.replicas = replicas;
            if let Some(nodes) = &bound {
                vacate_all_but(place, nodes);
            }
        });
    }

    if let Some(segment) = tables.catalog.segments.get(&id).filter(|it| it.state() == SegmentState::Flushed) {
        let mut place = new_place(tables, segment, false);
        fill_up(txn, &mut place);
        save(txn, place);
    }
    1
}

fn vacate_all_but(place: &mut v2::Place, nodes: &[u64]) {
    let holders = place.copies.iter().map(|copy| copy.node);
    for node in Vec::from_iter(holders.filter(|node| !nodes.contains(node))) {
        vacate(place, ParticipantId(node));
    }
}

/// Takes the next step of a search. Returns how many places it has looked at.
fn go_on(txn: &mut Txn<'_>, most: usize) -> usize {
    let table = &txn.tables().places;
    let mut search = table.search;

    for &node in &table.draining {
        let staying = table.on(node, CopyState::Loading).chain(table.on(node, CopyState::Loaded));
        let ids: Vec<SegmentId> = staying.take(most).collect();
        if !ids.is_empty() {
            return change_each(txn, ids, |place| vacate(place, node));
        }
    }

    let from = (search.copies, CollectionId(search.collection), 0, SegmentId(0));
    if let Some(&first @ (copies, collection, ..)) = table.lacking.get_next(&from) {
        let (spent, has_more) = place_lacking(txn, first, most);
        search.copies = copies;
        search.collection = collection.0 + u64::from(!has_more);
        txn.put(&(), search);
        return spent;
    }

    if search.again {
        txn.put(&(), message!(v2::PlaceSearch { due: true }));
    } else if let Some((id, from, to)) = next_move(txn.tables()) {
        move_copy(txn, id, from, to);
    } else {
        txn.delete::<v2::PlaceSearch>(&());
    }
    1
}

/// Looks for memory for `first`, and for the larger segments of its collection that have as many replicas. Returns how
/// many it has tried, and whether more of them may fit.
fn place_lacking(txn: &mut Txn<'_>, first: Lacking, most: usize) -> (usize, bool) {
    let last = (first.0, first.1, u64::MAX, SegmentId(u64::MAX));
    let lacking =
        Vec::from_iter(txn.tables().places.lacking.range(first..=last).copied().take(most + MISSES));
    let mut placed = 0;
    let mut missed = 0;

    for (.., id) in lacking {
        let Some(mut place) = txn.tables().places.place(id).cloned() else { continue };
        if fill_up(txn, &mut place) {
            save(txn, place);
            placed += 1;
        } else {
            missed += 1;
        }

        if placed == most || missed == MISSES {
            break;
        }
    }
    (placed + missed, placed == most)
}

/// A segment to move from a full node to an empty one. The move leaves both emptier than the full one was, so none is undone.
fn next_move(tables: &Tables) -> Option<(SegmentId, ParticipantId, ParticipantId)> {
    let table = &tables.places;
    let &(least, _) = table.by_fill.get_min()?;
    let is_uneven = |most: u64, least: u64| most.saturating_sub(least) > most / 100 * IMBALANCE_PERCENT;

    for &(most, from) in
        table.by_fill.iter().rev().take(CANDIDATES).take_while(|(most, _)| is_uneven(*most, least))
    {
        // The oldest and the newest segments are likely to be of different collections, and of different sizes.
        let loaded = || table.on(from, CopyState::Loaded);
        let ends = loaded().take(CANDIDATES).chain(loaded().rev().take(CANDIDATES));

        for place in ends.filter_map(|id| table.place(id)) {
            let is_settled =
                staying(place) == place.replicas && place.copies.len() == place.replicas as usize;
            let Some((before, to)) = is_settled.then(|| choose_node(tables, place)).flatten() else {
                continue;
            };

            let usage = table.usage(to);
            let after = fill(usage.staying_bytes.saturating_add(place.memory_bytes), table.node(to)?);
            if is_uneven(most, before) && after < most && usage.loading < BALANCING_LOADS {
                return Some((SegmentId(place.segment), from, to));
            }
        }
    }
    None
}

fn move_copy(txn: &mut Txn<'_>, id: SegmentId, from: ParticipantId, to: ParticipantId) {
    let Some(mut place) = txn.tables().places.place(id).cloned() else { return };

    mark::reach(CodePath::ReplicaRebalanced);
    vacate(&mut place, from);
    add_copy(txn, &mut place, to);
    save(txn, place);
}

/// Gives a tenant as many query nodes as it may have: it keeps those that take segments, and gets the emptiest others.
pub(super) fn renew_tenant(txn: &mut Txn<'_>, name: &String) {
    let tables = txn.tables();
    let Some(tenant) = tables.tenants.get(name) else { return };

    let record = tables.places.tenant_nodes.get(name);
    let before = record.map_or(&[][..], |it| &it.nodes);
    let kept = before.iter().copied().filter(|id| tables.places.fill_of(ParticipantId(*id)).is_some());
    let others = tables.places.by_fill.iter().map(|(_, id)| id.0).filter(|id| !before.contains(id));
    let nodes: Vec<u64> = kept.chain(others).take(tenant.query_nodes as usize).collect();

    if record.is_none() || nodes != before {
        mark::reach_if(!before.is_empty(), CodePath::TenantNodesChanged);
        txn.put(name, message!(v2::TenantNodes { nodes: nodes }));
    }
}
