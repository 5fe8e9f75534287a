//! The places of flushed segments, their routes, and their end.

use super::{
    World,
    catalog::{at, refused},
    channels::LATE,
};
use crate::{
    level::{RECONCILER_LEVEL, V2_LEVEL},
    limits::HANDED_OVER_SEGMENTS,
    routes::Routes,
    types::ParticipantId,
};
use pb::{
    ParticipantRole::{QueryNode, Writer},
    RefusalCode::{Invalid, NotFound, Precondition},
    client_reply::Body,
};
use quorate_proto::{message, v1 as pb, v2};
use std::collections::BTreeMap;

/// What a full segment takes in memory.
const FULL: u64 = 65_600;

fn load(replicas: u32, tenant: &str) -> v2::LoadRequest {
    message!(v2::LoadRequest { collection: "photos".into(), replicas: replicas, tenant: tenant.into() })
}

fn release() -> v2::ReleaseRequest {
    message!(v2::ReleaseRequest { collection: "photos".into() })
}

fn replace(segments: &[u64], rows: u64, location: &str) -> v2::ReplaceSegmentsRequest {
    message!(v2::ReplaceSegmentsRequest {
        segments: segments.to_vec(),
        rows: rows,
        location: location.into()
    })
}

fn verified(mut request: v2::ReplaceSegmentsRequest) -> v2::ReplaceSegmentsRequest {
    request.verified = true;
    request
}

/// A collection with a writer, and a reader that follows its routes.
struct Store {
    world: World,
    collection: u64,
    routes: Routes,
}

impl Store {
    /// With so many full segments that are flushed.
    fn new(segments: usize) -> (Self, Vec<u64>) {
        let mut world = World::at_level(V2_LEVEL);
        let collection = world.photos();
        world.join(Writer, 0);

        let mut store = Self { world, collection, routes: Routes::new("photos".into()) };
        let ids = (0..segments).map(|_| store.flush().0).collect();
        (store, ids)
    }

    /// Has a full segment written and stored. Returns it, and whether its writer is told to forget it.
    fn flush(&mut self) -> (u64, bool) {
        let id = self.world.room(self.collection, 100, 0).0[0].0;
        assert_eq!(self.world.reports("", &[(id, 100)], &[]).store, [id]);
        (id, self.world.reports("", &[(id, 100)], &[id]).forget == [id])
    }

    fn duties(&self, node: u64) -> v2::ParticipantHeartbeatReply {
        let mut answer = v2::ParticipantHeartbeatReply::default();
        let state = &self.world.state;
        state.catalog().query_node_duties(ParticipantId(node), state.write_level(), &mut answer);
        answer
    }

    fn report_of(&self, node: u64) -> v2::ReportCopiesRequest {
        let duties = self.duties(node);
        let loaded = duties.load.iter().map(|it| message!(v2::LoadedCopy { copy: it.copy })).collect();
        message!(v2::ReportCopiesRequest { participant: node, loaded: loaded, released: duties.release })
    }

    /// All query nodes do what they are told, until nothing is left. Returns how many copies they have loaded.
    fn obey(&mut self) -> usize {
        let mut loaded = 0;
        loop {
            let mut reports = self.nodes().into_keys().map(|node| self.report_of(node));
            let Some(report) = reports.find(|it| it.loaded.len() + it.released.len() > 0) else {
                return loaded;
            };
            loaded += report.loaded.len();
            self.world.added(report);
        }
    }

    /// How many copies each query node has.
    fn nodes(&mut self) -> BTreeMap<u64, u64> {
        let list = self.world.added(v2::ListQueryNodesRequest::default());
        list.nodes.iter().map(|node| (node.participant, node.segments)).collect()
    }

    fn counts(&mut self) -> Vec<u64> {
        self.nodes().into_values().collect()
    }

    /// The routed segments with their nodes, and the segments of the writer. The reader reads two routes at a time.
    fn routes(&mut self) -> (BTreeMap<u64, Vec<u64>>, Vec<u64>) {
        loop {
            let mut request = self.routes.request();
            request.limit = 2;
            self.routes.apply(self.world.added(request));
            if self.routes.is_complete() {
                let segments = self.routes.segments().map(|route| (route.segment, route.nodes.clone()));
                return (segments.collect(), self.routes.channels()[0].segments.clone());
            }
        }
    }

    fn garbage(&mut self) -> Vec<String> {
        self.world
            .added(v2::ListGarbageRequest::default())
            .garbage
            .into_iter()
            .map(|it| it.location)
            .collect()
    }
}

#[test]
fn segments_are_spread_by_memory_with_their_replicas_and_released_again() {
    let (mut store, _) = Store::new(12);
    store.world.refuses(store.routes.request(), Precondition, "is not loaded");
    let nodes = [100, 100, 200].map(|segments| store.world.join(QueryNode, segments * FULL));

    store.world.added(load(0, ""));
    assert_eq!(store.obey(), 12);
    assert_eq!(store.counts(), [3, 3, 6]);

    store.world.added(load(3, ""));
    store.obey();
    assert!(store.routes().0.values().all(|held| nodes.iter().all(|node| held.contains(node))));

    store.world.added(load(1, ""));
    store.obey();
    assert_eq!(store.counts().iter().sum::<u64>(), 12);
    assert!(store.routes().0.values().all(|held| held.len() == 1));

    store.world.added(release());
    assert_eq!((store.obey(), store.counts(), store.garbage().len()), (0, vec![0; 3], 0));
}

#[test]
fn a_node_that_joins_dies_or_is_drained_moves_only_its_share() {
    let (mut store, _) = Store::new(24);
    let nodes = [(); 3].map(|()| store.world.join(QueryNode, 100 * FULL));
    store.world.added(load(1, ""));
    store.obey();

    let before = store.routes().0;
    store.world.join(QueryNode, 100 * FULL);
    assert_eq!(store.routes().0, before, "nothing leaves its route before it is loaded elsewhere");
    assert_eq!((store.obey(), store.counts()), (6, vec![6; 4]));

    store.world.dies(nodes[0]);
    assert_eq!(store.routes().0.values().filter(|held| held.is_empty()).count(), 6);
    assert_eq!((store.obey(), store.counts()), (6, vec![8; 3]));

    store.world.added(message!(v2::DrainQueryNodeRequest { participant: nodes[1] }));
    assert_eq!(store.duties(nodes[1]).release, []);
    assert_eq!((store.obey(), store.counts()), (8, vec![0, 12, 12]));

    store.world.added(message!(v2::DrainQueryNodeRequest { participant: nodes[1], undo: true }));
    assert_eq!((store.obey(), store.counts()), (8, vec![8; 3]));
}

#[test]
fn segments_without_room_wait_until_a_node_reports_less_or_another_joins() {
    let (mut store, _) = Store::new(5);
    let small = store.world.join(QueryNode, 2 * FULL);
    store.world.added(load(1, ""));
    assert_eq!(store.world.state.unsettled_segments(), (5, 0));
    assert_eq!(store.world.state.unserved_segments(), 5);

    let mut report = store.report_of(small);
    report.loaded.iter_mut().for_each(|loaded| loaded.memory_bytes = FULL / 2);
    store.world.added(report);
    assert_eq!(store.counts(), [3]);

    store.world.join(QueryNode, 100 * FULL);
    assert_eq!(store.world.state.query_nodes().lacking, 0);
    assert_eq!(store.world.state.unsettled_segments(), (3, 0));
    assert_eq!(store.world.state.unserved_segments(), 3, "they have places, and are not loaded yet");
}

#[test]
fn a_tenant_bounds_the_nodes_of_its_collections() {
    let (mut store, _) = Store::new(6);
    let nodes = [(); 4].map(|()| store.world.join(QueryNode, 100 * FULL));
    store.world.refuses(load(1, "acme"), NotFound, "tenant acme");
    store
        .world
        .call(pb::CreateTenantRequest { name: "acme".into(), query_nodes: 2, ..Default::default() }, at(0));
    store.world.refuses(load(3, "acme"), Invalid, "has 2 query nodes");

    store.world.added(load(1, "acme"));
    store.obey();
    assert_eq!(store.counts(), [3, 3, 0, 0]);
    store.world.refuses(load(1, ""), Precondition, "release it first");

    store.world.dies(nodes[0]);
    store.obey();
    assert_eq!(store.counts(), [3, 3, 0], "another node takes the place of the dead one");

    let drop = pb::DropTenantRequest { request_id: None, name: "acme".into() };
    refused(store.world.ask(drop.clone(), LATE), Precondition, "photos is loaded for tenant acme");
    store.world.added(release());
    store.world.call(drop, LATE);
}

#[test]
fn a_drain_that_is_undone_at_once_leaves_a_tenant_no_further_node() {
    let (mut store, _) = Store::new(6);
    let nodes = [(); 3].map(|()| store.world.join(QueryNode, 100 * FULL));
    let tenant = pb::CreateTenantRequest { name: "acme".into(), query_nodes: 2, ..Default::default() };
    store.world.call(tenant, at(0));
    store.world.added(load(1, "acme"));
    store.obey();

    store.world.ask_only(message!(v2::DrainQueryNodeRequest { participant: nodes[0] }));
    store.world.added(message!(v2::DrainQueryNodeRequest { participant: nodes[0], undo: true }));
    store.obey();
    assert_eq!(store.counts(), [0, 3, 3]);
}

#[test]
fn a_writer_serves_a_flushed_segment_until_it_is_loaded_but_not_too_many() {
    let (mut store, _) = Store::new(0);
    store.world.added(load(1, ""));

    let held = Vec::from_iter((0..HANDED_OVER_SEGMENTS).map(|_| store.flush()));
    assert!(held.iter().all(|(_, is_forgotten)| !is_forgotten));
    let (last, is_forgotten) = store.flush();
    assert!(is_forgotten);
    assert_eq!(store.routes(), ([(last, vec![])].into(), held.iter().map(|(id, _)| *id).collect()));

    let node = store.world.join(QueryNode, 100 * FULL);
    assert_eq!(store.duties(node).load[0].location, format!("file-{}", held[0].0));
    store.obey();
    let (routed, at_writer) = store.routes();
    assert_eq!((routed.len(), at_writer), (HANDED_OVER_SEGMENTS + 1, vec![]));
    assert_eq!(store.world.reports("", &[(held[0].0, 100)], &[]).forget, [held[0].0]);
}

#[test]
fn a_compaction_enters_the_routes_in_one_step_and_leaves_garbage_when_nobody_holds_it() {
    let (mut store, ids) = Store::new(3);
    let node = store.world.join(QueryNode, 100 * FULL);
    store.world.added(load(1, ""));
    store.obey();

    let before = store.routes();
    let new = store.world.added(verified(replace(&ids[..2], 90, "merged"))).id;
    assert_eq!(Vec::from_iter(store.world.segments(store.collection).iter().map(|it| it.0)), [ids[2], new]);
    assert_eq!(store.routes(), before);
    store.world.refuses(replace(&[new, ids[2]], 1, "again"), Precondition, "not loaded yet");

    store.world.added(store.report_of(node));
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), [ids[2], new]);
    assert!(store.garbage().is_empty());
    let forget = message!(v2::ForgetGarbageRequest { segments: ids[..2].to_vec() });
    store.world.refuses(forget.clone(), Precondition, "still needed");

    store.obey();
    assert_eq!(store.garbage(), [format!("file-{}", ids[0]), format!("file-{}", ids[1])]);
    store.world.added(forget.clone());
    store.world.added(forget);
    assert!(store.garbage().is_empty());
}

#[test]
fn a_compaction_that_cannot_be_loaded_is_corrected_while_its_segments_serve() {
    let (mut store, ids) = Store::new(2);
    store.world.join(QueryNode, 100 * FULL);
    store.world.added(load(1, ""));
    store.obey();

    let before = store.routes();
    let faulty = store.world.added(replace(&ids, 90, "faulty")).id;
    store.world.refuses(message!(v2::DeleteSegmentRequest { id: faulty }), Precondition, "replace it alone");
    let right = store.world.added(replace(&[faulty], 90, "right")).id;
    assert_eq!((store.routes(), store.garbage()), (before, vec![]));

    assert_eq!(store.obey(), 1);
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), [right]);
    assert_eq!(store.garbage().len(), 3);
}

#[test]
fn the_segments_of_a_compaction_that_was_never_loaded_outlast_a_release() {
    let (mut store, ids) = Store::new(2);
    store.world.join(QueryNode, 100 * FULL);
    store.world.added(load(1, ""));
    store.obey();

    let faulty = store.world.added(replace(&ids, 90, "faulty")).id;
    store.world.added(release());
    assert_eq!((store.obey(), store.counts(), store.garbage()), (0, vec![0], vec![]));
    store.world.refuses(message!(v2::DeleteSegmentRequest { id: faulty }), Precondition, "replace it alone");

    let right = store.world.added(replace(&[faulty], 90, "right")).id;
    assert_eq!(store.garbage(), ["faulty"]);

    store.world.added(load(1, ""));
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), ids);
    store.obey();
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), [right]);
    assert_eq!(store.garbage().len(), 3);
}

#[test]
fn a_compaction_without_room_is_loaded_after_a_release() {
    let (mut store, ids) = Store::new(2);
    store.world.join(QueryNode, 2 * FULL);
    store.world.added(load(1, ""));
    store.obey();

    let new = store.world.added(replace(&ids, 90, "merged")).id;
    store.world.added(release());
    assert_eq!(store.obey(), 0);

    store.world.added(load(1, ""));
    store.obey();
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), [new]);
}

#[test]
fn no_segment_gets_the_location_of_another_or_of_garbage() {
    let (mut store, ids) = Store::new(2);
    let new = store.world.added(verified(replace(&ids[..1], 1, "merged"))).id;

    for id in &ids {
        store.world.refuses(replace(&[new], 1, &format!("file-{id}")), Invalid, "must be a new one");
    }
    store.world.added(message!(v2::ForgetGarbageRequest { segments: vec![ids[0]] }));
    store.world.added(replace(&[new], 1, &format!("file-{}", ids[0])));

    let open = [(); 2].map(|()| store.world.room(store.collection, 100, 0).0[0].0);
    let rows = open.map(|id| (id, 100));
    assert_eq!(store.world.reports("", &rows, &[]).store, open);
    for (location, says) in [("merged", "must be a new one"), ("twice", "are both at")] {
        let mut report = store.world.report_of("", &rows, &open);
        report.stored.iter_mut().for_each(|stored| stored.location = location.into());
        store.world.refuses(report, Invalid, says);
    }
}

#[test]
fn a_drained_node_keeps_the_replicas_that_no_other_can_take() {
    let (mut store, _) = Store::new(3);
    let nodes = [(); 2].map(|()| store.world.join(QueryNode, 100 * FULL));
    store.world.added(load(2, ""));
    store.obey();

    let before = store.routes();
    store.world.added(message!(v2::DrainQueryNodeRequest { participant: nodes[0] }));
    assert_eq!((store.obey(), store.routes()), (0, before));
}

#[test]
fn what_cannot_be_replaced_or_deleted_is_refused_by_its_cause() {
    let (mut store, ids) = Store::new(2);
    let growing = store.world.room(store.collection, 1, 0).0[0].0;

    for (request, code, says) in [
        (replace(&[], 1, "new"), Invalid, "segments has 0 items"),
        (replace(&[ids[0], ids[0]], 1, "new"), Invalid, "is there twice"),
        (replace(&ids, 0, "new"), Invalid, "rows is 0"),
        (replace(&ids, 101, "new"), Invalid, "100 fit into one"),
        (replace(&ids, 1, ""), Invalid, "location has 0 bytes"),
        (replace(&ids, 1, &format!("file-{}", ids[1])), Invalid, "must be a new one"),
        (replace(&[ids[0], growing], 1, "new"), Precondition, "is not flushed"),
        (replace(&[ids[0], 7], 1, "new"), NotFound, "segment 7"),
    ] {
        store.world.refuses(request, code, says);
    }
    store.world.refuses(message!(v2::DeleteSegmentRequest { id: growing }), Precondition, "is not flushed");
}

#[test]
fn without_a_load_only_a_verified_compaction_leaves_garbage() {
    let (mut store, ids) = Store::new(2);

    let faulty = store.world.added(replace(&ids, 100, "faulty")).id;
    assert!(store.garbage().is_empty());

    store.world.added(load(1, ""));
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), ids);
    store.world.added(release());

    store.world.added(verified(replace(&[faulty], 100, "right")));
    assert_eq!(store.garbage().len(), 3);
}

#[test]
fn a_reader_that_has_missed_an_end_or_a_restore_begins_again() {
    let (mut store, ids) = Store::new(3);
    store.world.added(load(1, ""));
    store.routes();

    store.world.added(message!(v2::DeleteSegmentRequest { id: ids[0] }));
    store.world.added(message!(v2::ForgetGarbageRequest { segments: vec![ids[0]] }));
    assert_eq!(Vec::from_iter(store.routes().0.into_keys()), ids[1..]);
    assert!(!store.world.added(store.routes.request()).reset);

    store.world.restores();
    assert!(store.world.added(store.routes.request()).reset);
}

#[test]
fn a_report_that_comes_late_says_nothing_of_a_later_copy() {
    let (mut store, ids) = Store::new(1);
    let node = store.world.join(QueryNode, FULL);
    store.world.added(load(1, ""));
    let late = store.report_of(node);

    store.world.added(release());
    store.obey();
    store.world.added(load(1, ""));
    store.world.added(late);
    assert_eq!(store.routes().0, [(ids[0], vec![])].into());
}

#[test]
fn a_dropped_collection_becomes_garbage_and_a_downgrade_waits_for_all_that_it_would_lose() {
    let (mut store, ids) = Store::new(2);
    let writer = store.world.channels()[0].writer;
    let node = store.world.join(QueryNode, 100 * FULL);
    store.world.added(load(1, ""));
    store.obey();
    store.world.added(replace(&ids[..1], 1, "merged"));
    refused(store.world.holds_level_9(), Precondition, "query nodes that take segments");

    store.world.call(pb::DropCollectionRequest { request_id: None, name: "photos".into() }, LATE);
    store.world.tend();
    assert!(store.garbage().is_empty());
    store.obey();
    assert_eq!(store.garbage().len(), 3);

    [node, writer].into_iter().for_each(|id| store.world.dies(id));
    refused(
        store.world.holds_level_9(),
        Precondition,
        "ended segments need feature level 10, and level 9 would lose 3",
    );
    let segments =
        store.world.added(v2::ListGarbageRequest::default()).garbage.iter().map(|it| it.segment).collect();
    store.world.added(message!(v2::ForgetGarbageRequest { segments: segments }));
    assert!(matches!(store.world.holds_level_9(), Body::HoldLevel(_)));
}

#[test]
fn a_missing_replica_is_placed_behind_any_number_of_segments_that_cannot_get_theirs() {
    for blocked in [1, 15, 16, 17, 40, 300] {
        for level in [V2_LEVEL, RECONCILER_LEVEL] {
            let mut world = World::at_level(level);
            let collection = world.photos();
            world.join(Writer, 0);
            let mut store = Store { world, collection, routes: Routes::new("photos".into()) };

            // A large node is filled with all segments but the last, which fills a small node.
            let ids = Vec::from_iter((0..blocked + 2).map(|_| store.flush().0));
            let large = store.world.join(QueryNode, (blocked + 1) * FULL);
            store.world.added(load(2, ""));
            store.obey();
            let small = store.world.join(QueryNode, FULL);
            store.obey();
            assert_eq!(store.nodes(), [(large, blocked + 1), (small, 1)].into());

            // Only the last segment can use the memory that this frees.
            store.world.added(message!(v2::DeleteSegmentRequest { id: ids[0] }));
            store.obey();
            let is_placed = store.routes().0[&ids[ids.len() - 1]].len() == 2;
            assert_eq!(is_placed, level == RECONCILER_LEVEL || blocked < 16, "{blocked} at level {level}");
        }
    }
}
