//! The steps of one place: copies are made, loaded and released, and it enters and leaves the routes.

use super::{
    super::{
        Tables, Txn,
        states::{
            replica::{self, Effect, Event},
            route,
        },
        table::Segment,
    },
    spread::{most_crowded, note_spread},
    table::{count, staying},
    usage::serves,
};
use crate::{
    command::row_bytes,
    level::RECONCILER_LEVEL,
    limits::HANDED_OVER_SEGMENTS,
    mark::{self, CodePath},
    types::{CollectionId, ParticipantId, SegmentId},
};
use quorate_proto::{
    message,
    v2::{
        self,
        CopyState::{self, Away, Leaving, Loaded, Loading, Overdue, Queued, Releasing},
        PlaceStage,
    },
};

/// The place of a flushed segment that has none yet. Until a node reports on it, each row counts with its largest size.
pub(super) fn new_place(tables: &Tables, segment: &Segment, has_predecessors: bool) -> v2::Place {
    let collection = CollectionId(segment.collection);
    let row = tables.catalog.collections.get(&collection).map_or(1, |it| row_bytes(&it.fields));

    message!(v2::Place {
        segment: segment.id,
        collection: segment.collection,
        partition: segment.partition,
        rows: segment.rows,
        memory_bytes: segment.rows.saturating_mul(row),
        stage: route::initial(has_predecessors).into(),
        replicas: tables.places.load(collection).map_or(0, |load| load.replicas),
    })
}

/// Gives a segment that was just flushed its place, if its collection is loaded. `is_served`: its writer can serve it until it is
/// loaded. Returns whether the writer is to do so.
pub(crate) fn flushed(txn: &mut Txn<'_>, segment: &Segment, is_served: bool) -> bool {
    let tables = txn.tables();
    let collection = CollectionId(segment.collection);
    if tables.places.load(collection).is_none() {
        return false;
    }

    // While no query node has room, a writer must not have to keep ever more.
    let waiting = tables.catalog.handing_over_in((collection, segment.channel)).count();
    let hands_over = is_served && waiting < HANDED_OVER_SEGMENTS;

    let mut place = new_place(tables, segment, hands_over);
    fill_up(txn, &mut place);
    save(txn, place);
    hands_over
}

fn has_memory_for(tables: &Tables, id: ParticipantId, place: &v2::Place) -> bool {
    let used = tables.places.usage(id).bytes.saturating_add(place.memory_bytes);
    tables.places.node(id).is_some_and(|node| used <= node.memory_bytes)
}

/// Whether a node can take a copy: it has none, and has room.
fn can_take(tables: &Tables, id: ParticipantId, place: &v2::Place) -> bool {
    has_memory_for(tables, id, place) && place.copies.iter().all(|copy| copy.node != id.0)
}

/// The nodes to which a place is bound, if its collection belongs to a tenant.
pub(super) fn tenant_nodes<'a>(tables: &'a Tables, place: &v2::Place) -> Option<&'a [u64]> {
    let load =
        tables.places.loads.get(&CollectionId(place.collection)).filter(|load| !load.tenant.is_empty())?;
    Some(tables.places.tenant_nodes.get(&load.tenant).map_or(&[], |it| &it.nodes))
}

/// The emptiest node that can take a copy, behind the share of its memory that is in use.
pub(super) fn choose_node(tables: &Tables, place: &v2::Place) -> Option<(u64, ParticipantId)> {
    let fits = |(_, id): &(u64, ParticipantId)| can_take(tables, *id, place);

    match tenant_nodes(tables, place) {
        Some(nodes) => {
            nodes.iter().filter_map(|id| tables.places.fill_of(ParticipantId(*id))).filter(fits).min()
        }
        None => tables.places.by_fill.iter().copied().find(fits),
    }
}

pub(super) fn add_copy(txn: &Txn<'_>, place: &mut v2::Place, node: ParticipantId) {
    place.copies.push(replica::initial(node, txn.index));
    // Only the reconciler has load queues.
    if txn.level() < RECONCILER_LEVEL {
        handle_on(place, node, Event::Admitted);
    }
}

/// Passes an event to the state machine of the replica at this position, and carries out the effect.
pub(super) fn handle(place: &mut v2::Place, at: usize, event: Event) {
    let is_loading = || place.copies[at].state() == Loading;
    mark::reach_when(|| matches!(event, Event::Evicted) && is_loading(), CodePath::ReplicaEvictedLoading);
    mark::reach_when(|| matches!(event, Event::Surplus) && is_loading(), CodePath::ReplicaSurplusLoading);
    mark::reach_when(|| matches!(event, Event::NodeGone) && serves(&place.copies[at]), CodePath::ReplicaLost);

    match replica::apply(&mut place.copies[at], event) {
        Effect::Ignore | Effect::Update => {}
        Effect::Delete => _ = place.copies.remove(at),
    }
}

/// Like [`handle`], for the replica on a node. A node holds at most one replica of a segment.
pub(super) fn handle_on(place: &mut v2::Place, node: ParticipantId, event: Event) {
    if let Some(at) = place.copies.iter().position(|copy| copy.node == node.0) {
        handle(place, at, event);
    }
}

/// Below the level of the reconciler, adds copies until a place has its replicas, or no node has room. Returns whether it has
/// added any.
pub(super) fn fill_up(txn: &Txn<'_>, place: &mut v2::Place) -> bool {
    if txn.level() >= RECONCILER_LEVEL {
        return false;
    }
    let tables = txn.tables();
    let before = staying(place);

    while staying(place) < place.replicas {
        // A copy whose successor has failed, or whose node is no longer drained, is cheaper than a new one.
        let bound = tenant_nodes(tables, place);
        let may_stay = |copy: &v2::Copy| {
            let is_open = tables.places.fill_of(ParticipantId(copy.node)).is_some();
            copy.state() == Leaving && is_open && bound.is_none_or(|nodes| nodes.contains(&copy.node))
        };

        if let Some(at) = place.copies.iter().position(may_stay) {
            mark::reach(CodePath::ReplicaReinstated);
            handle(place, at, Event::Reinstated);
        } else if let Some((_, node)) = choose_node(tables, place) {
            add_copy(txn, place, node);
        } else {
            mark::reach(CodePath::ReplicaUnplaced);
            break;
        }
    }
    staying(place) > before
}

/// Releases the copies that a place has too many. One that is leaving goes only when enough others are loaded.
fn release_surplus(place: &mut v2::Place) {
    for state in [Loading, Loaded] {
        while staying(place) > place.replicas
            && let Some(at) = place.copies.iter().rposition(|copy| copy.state() == state)
        {
            handle(place, at, Event::Surplus);
        }
    }

    while place.copies.iter().filter(|copy| serves(copy)).count() > place.replicas as usize
        && let Some(at) = place.copies.iter().position(|copy| copy.state() == Leaving)
    {
        handle(place, at, Event::Surplus);
    }
}

/// The same from the level of the reconciler, which also notes how well the remaining replicas are spread.
fn settle(tables: &Tables, place: &mut v2::Place) {
    let spread = tables.places.loads.get(&CollectionId(place.collection)).map_or("", |load| &load.spread);
    let has_departed = |copy: &v2::Copy| {
        copy.state() != Away && tables.places.node(ParticipantId(copy.node)).is_some_and(|node| node.gone)
    };

    if place.replicas == 0 {
        while let Some(at) = place.copies.iter().position(|copy| copy.state() != Releasing) {
            handle(place, at, Event::Surplus);
        }
        place.failures = 0;
    } else if !place.copies.iter().any(has_departed) {
        // Otherwise a replica that serves nobody would count. The place is written again when that replica is cleared.
        while let Some(state) = surplus_state(place) {
            let at = most_crowded(tables, place, spread, state);
            handle(place, at, Event::Surplus);
        }
    }
    note_spread(tables, place, spread);
}

/// The state of a replica that a place has too many.
fn surplus_state(place: &v2::Place) -> Option<CopyState> {
    let wanted = place.replicas;
    let (loaded, away) = (count(place, Loaded), count(place, Away));
    let serving = place.copies.iter().filter(|copy| serves(copy)).count() as u32;
    // A segment does not wait for a node that is away while it has no other replica.
    let has_enough = staying(place) + away > wanted && staying(place) > 1;

    let rules = [
        (Away, loaded + away > wanted),
        (Queued, has_enough),
        (Loading, has_enough),
        (Overdue, loaded >= wanted),
        (Leaving, serving > wanted),
        (Loaded, loaded > wanted),
    ];
    rules
        .into_iter()
        .find(|(state, is_surplus)| *is_surplus && count(place, *state) > 0)
        .map(|(state, _)| state)
}

/// What a reader is told of a place. `None`: nothing.
pub(super) fn route(place: &v2::Place) -> Option<v2::Route> {
    (place.stage() != PlaceStage::Standby).then(|| {
        message!(v2::Route {
            segment: place.segment,
            partition: place.partition,
            nodes: place.copies.iter().filter(|copy| serves(copy)).map(|copy| copy.node).collect(),
            ended: place.stage() == PlaceStage::Ended,
        })
    })
}

/// Writes a place, with all that follows from its copies and its replicas.
pub(super) fn save(txn: &mut Txn<'_>, place: v2::Place) {
    store(txn, place);
    if txn.level() >= RECONCILER_LEVEL {
        wake(txn);
    }
}

/// Like [`save`], for the reconciler, which knows what it has changed.
pub(super) fn store(txn: &mut Txn<'_>, mut place: v2::Place) {
    let id = SegmentId(place.segment);
    if txn.level() >= RECONCILER_LEVEL {
        settle(txn.tables(), &mut place);
    } else {
        release_surplus(&mut place);
    }

    // A compaction stands by through a release, because only a load shows that its file can be read.
    let waits_for_load = place.replicas > 0 || !place.replaces.is_empty();
    if !waits_for_load || place.copies.iter().any(serves) {
        handle_route(txn, &mut place, route::Event::Ready);
    }

    let old = txn.tables().places.place(id);
    if old.and_then(route) != route(&place) {
        place.changed = txn.index.0;
    }

    if place.stage() == PlaceStage::Routed && place.replicas == 0 && place.copies.is_empty() {
        if old.is_some() {
            txn.delete::<v2::Place>(&id);
        }
    } else if old != Some(&place) {
        txn.put(&id, place);
    }
}

/// Raises an event of a segment's route, and carries out its effect. The caller saves the place.
pub(super) fn handle_route(txn: &mut Txn<'_>, place: &mut v2::Place, event: route::Event) {
    match route::apply(place, event) {
        route::Effect::TakeOver => take_over(txn, place),
        route::Effect::Update | route::Effect::Ignore => {}
    }
}

/// Takes out of the routes what has served the rows of a place that stood by.
pub(super) fn take_over(txn: &mut Txn<'_>, place: &mut v2::Place) {
    txn.edit(&SegmentId(place.segment), |segment: &mut Segment| {
        segment.facts.handing_over = false;
        segment.facts.start.clear();
    });

    for id in core::mem::take(&mut place.replaces) {
        if let Some(replaced) = txn.tables().places.place(SegmentId(id)).cloned() {
            retire(txn, replaced);
        }
    }
}

/// Takes a place out of the routes for good, and has its copies released.
pub(super) fn retire(txn: &mut Txn<'_>, mut place: v2::Place) {
    handle_route(txn, &mut place, route::Event::Retired);
    place.replicas = 0;
    save(txn, place);
}

/// Has the copy on a node replaced: one that is loaded serves until then.
pub(super) fn vacate(place: &mut v2::Place, node: ParticipantId) {
    handle_on(place, node, Event::Evicted);
}

/// Has the leader search for places, because there may be more room or more need than at its last search.
pub(super) fn wake(txn: &mut Txn<'_>) {
    if txn.tables().places.loads.is_empty() {
        return;
    }
    if txn.level() >= RECONCILER_LEVEL {
        return wake_reconciler(txn, false);
    }

    let mut search = txn.tables().places.search;
    search.again = (search.copies, search.collection) != (0, 0);
    search.due = true;
    if search != txn.tables().places.search {
        txn.put(&(), search);
    }
}

/// Has the reconciler make all its passes again, because there may be more memory or more need than at their last visit.
pub(super) fn wake_reconciler(txn: &mut Txn<'_>, nodes_changed: bool) {
    let table = &txn.tables().places;
    let old = &table.reconciliation;
    if (old.woken && (old.nodes_changed || !nodes_changed))
        || (table.loads.is_empty() && table.tenant_nodes.is_empty())
    {
        return;
    }

    let mut record = old.clone();
    record.woken = true;
    record.nodes_changed |= nodes_changed;
    txn.put(&(), record);
}
