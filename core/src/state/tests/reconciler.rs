//! The reconciler: priorities, failure domains, pools, deadlines, memory and restarts.

use super::{World, catalog::photos, channels::LATE};
use crate::{
    command::Command,
    level::{RECONCILER_LEVEL, V2_LEVEL},
    limits::{
        HEARTBEAT_COPIES, LOAD_BACKOFF_MS, LOAD_QUEUE, LOAD_TIMEOUT_MS, RESTART_GRACE_MS, TROUBLED_REPLICAS,
    },
    types::ParticipantId,
};
use pb::{ParticipantRole::QueryNode, RefusalCode, client_reply::Body};
use quorate_proto::{calls::CallV2 as _, message, v1 as pb, v2};
use std::collections::{BTreeMap, BTreeSet};

/// What a full segment takes in memory.
const FULL: u64 = 65_600;

fn load(collection: &str, replicas: u32) -> v2::LoadRequest {
    message!(v2::LoadRequest { collection: collection.into(), replicas: replicas })
}

/// A query node with memory for so many segments.
fn node(host: &str, zone: &str, segments: u64) -> v2::JoinRequest {
    message!(v2::JoinRequest {
        role: QueryNode.into(),
        name: host.into(),
        address: format!("{host}:1"),
        ttl_ms: 60_000,
        memory_bytes: segments * FULL,
        labels: vec![pb::Pair { name: "zone".into(), value: zone.into() }],
    })
}

fn durable(host: &str) -> v2::JoinRequest {
    let mut request = node(host, "z", 100);
    request.identity = host.into();
    request
}

fn file(collection: &str, location: String) -> v2::RegisterSegmentRequest {
    message!(v2::RegisterSegmentRequest { collection: collection.into(), rows: 100, location: location })
}

struct Fleet {
    world: World,
    /// The nodes that load nothing.
    broken: BTreeSet<u64>,
    /// The size that the nodes report for each segment.
    size: u64,
}

impl Fleet {
    fn new() -> Self {
        Self { world: World::at_level(RECONCILER_LEVEL), broken: BTreeSet::new(), size: FULL }
    }

    fn create(&mut self, name: &str, segments: usize) -> Vec<u64> {
        self.world.call(pb::CreateCollectionRequest { name: name.into(), ..photos() }, LATE);
        (0..segments).map(|number| self.world.added(file(name, format!("{name}/{number}"))).id).collect()
    }

    fn join(&mut self, request: v2::JoinRequest) -> u64 {
        self.world.added(request).id
    }

    fn stop(&mut self, id: u64) {
        self.world.call(pb::RemoveParticipantRequest { request_id: None, id, stopped: true }, LATE);
        self.world.tend();
    }

    fn wait(&mut self, ms: u64) {
        self.world.time += ms;
        self.world.tend();
    }

    fn list(&mut self) -> v2::ListQueryNodesReply {
        self.world.added(v2::ListQueryNodesRequest::default())
    }

    fn counts(&mut self) -> Vec<u64> {
        self.list().nodes.iter().map(|node| node.serving).collect()
    }

    fn duties(&self, node: u64) -> v2::ParticipantHeartbeatReply {
        let mut answer = v2::ParticipantHeartbeatReply::default();
        let state = &self.world.state;
        state.catalog().query_node_duties(ParticipantId(node), state.write_level(), &mut answer);
        answer
    }

    /// The nodes do what they are told, until nothing is left. Returns the nodes that have loaded, once for each load.
    fn obey(&mut self) -> Vec<u64> {
        let mut loaders = Vec::new();
        loop {
            let nodes = Vec::from_iter(self.list().nodes.iter().map(|node| node.participant));
            let mut reports = nodes.into_iter().map(|node| {
                let duties = self.duties(node);
                let loads = duties.load.iter().filter(|_| !self.broken.contains(&node));
                let loaded = loads
                    .map(|it| message!(v2::LoadedCopy { copy: it.copy, memory_bytes: self.size }))
                    .collect();
                message!(v2::ReportCopiesRequest {
                    participant: node,
                    loaded: loaded,
                    released: duties.release
                })
            });

            let Some(report) = reports.find(|it| it.loaded.len() + it.released.len() > 0) else {
                return loaders;
            };
            loaders.extend(report.loaded.iter().map(|_| report.participant));
            self.world.added(report);
        }
    }

    fn fail_loads(&mut self, node: u64) -> usize {
        let loads = self.duties(node).load;
        let failed = loads
            .iter()
            .map(|it| message!(v2::FailedCopy { copy: it.copy, reason: "no file".into() }))
            .collect();
        self.world.added(message!(v2::ReportCopiesRequest { participant: node, failed: failed }));
        loads.len()
    }

    fn routes(&mut self, collection: &str) -> BTreeMap<u64, Vec<u64>> {
        let reply = self.world.added(message!(v2::GetRoutesRequest { collection: collection.into() }));
        reply.routes.into_iter().filter(|it| !it.ended).map(|it| (it.segment, it.nodes)).collect()
    }

    fn statistics(&mut self, collection: &str) -> v2::Statistics {
        let request = message!(v2::DescribePartitionRequest { collection: collection.into() });
        self.world.added(request).statistics.unwrap()
    }
}

#[test]
fn replicas_are_spread_across_hosts_and_zones_in_whatever_order_the_nodes_join() {
    let hosts = [("a", "1"), ("a", "1"), ("b", "1"), ("b", "1"), ("c", "2"), ("d", "3")];
    for (replicas, spread) in [(2, ""), (3, ""), (2, "zone"), (3, "zone")] {
        for (joined_before, loads_between) in [(6, false), (0, false), (0, true), (2, true)] {
            let mut fleet = Fleet::new();
            fleet.create("photos", 12);
            let mut request = load("photos", replicas);
            request.spread = spread.into();

            let mut domains = BTreeMap::new();
            for (at, (host, zone)) in hosts.into_iter().enumerate() {
                domains
                    .insert(fleet.join(node(host, zone, 100)), if spread.is_empty() { host } else { zone });
                if at + 1 >= joined_before {
                    fleet.world.added(request.clone());
                }
                if loads_between {
                    fleet.obey();
                }
            }
            fleet.obey();

            for nodes in fleet.routes("photos").values() {
                let covered = BTreeSet::from_iter(nodes.iter().map(|node| domains[node])).len();
                assert_eq!([nodes.len(), covered], [replicas as usize; 2], "{request:?}, {joined_before}");
            }
            assert_eq!(fleet.statistics("photos").colocated, 0);
        }
    }
}

#[test]
fn every_segment_is_served_before_any_has_a_second_replica() {
    for (memory, replicas) in [(8, 2), (12, 2), (9, 3), (20, 3)] {
        let mut fleet = Fleet::new();
        fleet.create("old", 8);
        let nodes = ["a", "b", "c"].map(|host| fleet.join(node(host, "z", memory)));
        fleet.world.added(load("old", replicas));
        fleet.obey();

        fleet.create("new", 8);
        fleet.world.added(load("new", replicas));
        fleet.obey();
        assert_eq!(fleet.list().unserved, 0, "{memory} and {replicas}");

        fleet.stop(nodes[0]);
        fleet.obey();
        assert_eq!(fleet.list().unserved, 0, "{memory} and {replicas}");
        assert!(fleet.list().nodes.iter().all(|node| node.used_bytes <= node.memory_bytes));
    }
}

#[test]
fn a_load_queue_is_bounded_and_what_waits_behind_it_moves_for_free() {
    let mut fleet = Fleet::new();
    fleet.create("photos", 300);
    let first = fleet.join(node("a", "z", 1_000));
    fleet.world.added(load("photos", 1));
    assert_eq!(fleet.duties(first).load.len() as u64, LOAD_QUEUE);
    assert!(fleet.duties(first).more_loads);

    fleet.join(node("b", "z", 1_000));
    fleet.join(node("c", "z", 1_000));
    assert_eq!(fleet.obey().len(), 300, "no segment is loaded twice");
    assert!(fleet.counts().iter().all(|count| (90..=110).contains(count)), "{:?}", fleet.counts());
}

#[test]
fn a_load_that_has_grown_waits_for_the_releases_that_make_room_for_it() {
    const MEMORY: u64 = 301;
    let first_releases = HEARTBEAT_COPIES as u64;

    for (size, fits_at_once) in [(first_releases + 1, true), (first_releases + 2, false), (MEMORY, false)] {
        let mut fleet = Fleet::new();
        fleet.create("old", MEMORY as usize - 1);
        fleet.create("new", 1);
        let [small, large] =
            [("a", MEMORY), ("b", 10_000)].map(|(host, most)| fleet.join(node(host, "z", most)));
        fleet.world.added(load("old", 2));
        fleet.obey();
        fleet.world.added(load("new", 2));
        fleet.world.added(message!(v2::ReleaseRequest { collection: "old".into() }));
        fleet.world.tend();

        fleet.size = size * FULL;
        let loaded =
            message!(v2::LoadedCopy { copy: fleet.duties(large).load[0].copy, memory_bytes: fleet.size });
        fleet.world.added(message!(v2::ReportCopiesRequest { participant: large, loaded: vec![loaded] }));

        let duties = fleet.duties(small);
        assert_eq!((duties.release.len(), duties.load.len()), (HEARTBEAT_COPIES, usize::from(fits_at_once)));
        assert_eq!(fleet.obey(), [small]);
    }
}

#[test]
fn a_node_that_hangs_or_fails_loses_its_share_and_is_tried_again_later() {
    for reports_failures in [false, true] {
        let mut fleet = Fleet::new();
        fleet.create("photos", 120);
        let [_, _, broken] = ["a", "b", "c"].map(|host| fleet.join(node(host, "z", 1_000)));
        fleet.broken.insert(broken);
        fleet.world.added(load("photos", 2));
        fleet.obey();
        assert!(fleet.list().under_replicated > 0);

        if reports_failures {
            fleet.fail_loads(broken);
        } else {
            fleet.wait(LOAD_TIMEOUT_MS.2 - 1);
            assert!(!fleet.list().nodes[2].suspect);
            fleet.wait(1);
        }
        fleet.obey();
        assert_eq!((fleet.counts(), fleet.list().under_replicated), (vec![120, 120, 0], 0));
        assert!(fleet.list().nodes[2].suspect && !fleet.list().nodes[2].failure.is_empty());

        fleet.broken.clear();
        fleet.wait(LOAD_BACKOFF_MS.1);
        fleet.obey();
        assert!(fleet.counts()[2] >= 70, "{:?}", fleet.counts());
        assert_eq!(fleet.list().nodes[2].failure, "");
    }
}

#[test]
fn a_slow_load_goes_on_after_its_deadline() {
    let mut fleet = Fleet::new();
    let ids = fleet.create("photos", 1);
    let [slow, other] = ["a", "b"].map(|host| fleet.join(node(host, "z", 10)));
    fleet.world.added(load("photos", 1));
    fleet.wait(LOAD_TIMEOUT_MS.2);
    assert_eq!([slow, other].map(|node| fleet.duties(node).load.len()), [1, 1]);

    fleet.broken.insert(other);
    fleet.obey();
    assert_eq!(fleet.routes("photos")[&ids[0]], [slow]);
    assert!(fleet.duties(other).load.is_empty());
}

#[test]
fn a_file_that_no_node_can_read_is_tried_on_a_few_and_blames_none() {
    let mut fleet = Fleet::new();
    fleet.create("photos", 1);
    let nodes = ["a", "b", "c", "d", "e"].map(|host| fleet.join(node(host, "z", 10)));
    fleet.world.added(load("photos", 1));

    for _ in 0..5 {
        let tries: usize = nodes.iter().chain(&nodes).map(|node| fleet.fail_loads(*node)).sum();
        assert_eq!(tries, TROUBLED_REPLICAS);
        fleet.wait(LOAD_BACKOFF_MS.1);
    }
    assert!(fleet.list().nodes.iter().all(|node| !node.suspect));
}

#[test]
fn a_node_whose_segments_are_larger_than_expected_returns_below_its_memory() {
    for (replicas, spare_memory) in [(1, 100), (2, 100), (2, 0)] {
        let mut fleet = Fleet::new();
        fleet.size = 2 * FULL;
        fleet.create("photos", 8);
        for host in ["a", "b"] {
            fleet.join(node(host, "z", 4 * u64::from(replicas)));
        }
        fleet.world.added(load("photos", replicas));
        fleet.obey();
        if spare_memory > 0 {
            fleet.join(node("c", "z", spare_memory));
            fleet.obey();
        }

        let list = fleet.list();
        assert_eq!(list.unserved, 0, "{list:?}");
        assert!(list.nodes.iter().all(|node| node.used_bytes <= node.memory_bytes), "{list:?}");
    }
}

#[test]
fn a_collection_stays_in_its_pool_and_follows_a_change_of_it() {
    let mut fleet = Fleet::new();
    fleet.create("photos", 6);
    for (host, zone) in [("a", "1"), ("b", "1"), ("c", "2")] {
        fleet.join(node(host, zone, 10));
    }

    for (zone, counts) in [("1", [3, 3, 0]), ("2", [0, 0, 6]), ("none", [0, 0, 6])] {
        let mut request = load("photos", 1);
        let comparison = v2::Comparison::In.into();
        request.required.push(message!(v2::Selector {
            label: "zone".into(),
            comparison: comparison,
            values: vec![zone.into()]
        }));
        fleet.world.added(request);
        fleet.obey();
        assert_eq!(fleet.counts(), counts, "zone {zone}");
    }
}

#[test]
fn tenants_get_separate_nodes_on_separate_hosts_as_soon_as_there_are_enough() {
    for joined_before in [0, 2, 6] {
        let mut fleet = Fleet::new();
        let mut hosts = BTreeMap::new();
        let mut nodes = ["a", "a", "b", "b", "c", "c"].into_iter();
        for host in nodes.by_ref().take(joined_before) {
            hosts.insert(fleet.join(node(host, "z", 100)), host);
        }

        for name in ["one", "two", "three"] {
            fleet.world.call(
                pb::CreateTenantRequest { name: name.into(), query_nodes: 2, ..Default::default() },
                LATE,
            );
            fleet.create(name, 4);
            let mut request = load(name, 2);
            request.tenant = name.into();
            fleet.world.added(request);
        }
        for host in nodes {
            fleet.obey();
            hosts.insert(fleet.join(node(host, "z", 100)), host);
        }
        fleet.obey();

        assert_eq!(fleet.counts(), [4; 6], "{joined_before} had joined");
        for name in ["one", "two", "three"] {
            assert!(
                fleet.routes(name).values().all(|it| hosts[&it[0]] != hosts[&it[1]]),
                "{joined_before}: {name}"
            );
        }
    }
}

#[test]
fn a_rolling_restart_moves_no_segment_to_another_node() {
    for stops_first in [true, false] {
        let mut fleet = Fleet::new();
        fleet.create("photos", 30);
        let hosts = ["a", "b", "c"];
        let nodes = hosts.map(|host| fleet.join(durable(host)));
        fleet.world.added(load("photos", 2));
        fleet.obey();

        for (host, old) in hosts.into_iter().zip(nodes) {
            assert!(fleet.list().nodes.iter().all(|node| node.last_replicas == 0));
            if stops_first {
                fleet.stop(old);
                fleet.wait(RESTART_GRACE_MS.1 - 1);
                assert_eq!((fleet.obey(), fleet.list().away.len()), (vec![], 1));
            }

            let new = fleet.join(durable(host));
            assert_eq!(fleet.list().nodes.iter().map(|node| node.last_replicas).sum::<u64>(), 20);
            assert_eq!(fleet.obey(), [new; 20]);
            assert_eq!((fleet.list().unserved, fleet.list().away.len()), (0, 0));
        }
    }
}

#[test]
fn a_node_is_not_awaited_beyond_its_grace_or_for_a_last_replica() {
    for (replicas, at_once, later) in [(1, 4, 0), (2, 0, 8)] {
        let mut fleet = Fleet::new();
        fleet.create("photos", 12);
        let [stopped, ..] = ["a", "b", "c"].map(|host| fleet.join(durable(host)));
        fleet.world.added(load("photos", replicas));
        fleet.obey();
        let own = Vec::from_iter(
            fleet.routes("photos").into_iter().filter(|(_, it)| it.contains(&stopped)).map(|(id, _)| id),
        );

        fleet.stop(stopped);
        assert_eq!(fleet.obey().len(), at_once);
        fleet.wait(RESTART_GRACE_MS.1);
        assert_eq!((fleet.obey().len(), fleet.list().away.len()), (later, 0));

        // The balance would have moved any segments to the node that returns late.
        let late = v2::JoinRequest::reply(fleet.world.ask_only(durable("a"))).unwrap().id;
        fleet.world.added(message!(v2::ReportCopiesRequest { participant: late, cached: own.clone() }));
        assert!(fleet.duties(late).load.iter().all(|it| own.contains(&it.copy.unwrap().segment)));
        assert_eq!(fleet.obey(), vec![late; own.len()]);
    }
}

#[test]
fn a_process_that_has_lost_its_identity_cannot_take_it_back() {
    let mut fleet = Fleet::new();
    let mut again = durable("a");
    again.previous = fleet.join(durable("a"));
    let second = fleet.join(durable("a"));

    fleet.world.refuses(again.clone(), RefusalCode::AlreadyExists, "has taken it over");
    fleet.stop(second);
    fleet.join(again);
}

#[test]
fn a_registered_file_enters_the_routes_when_it_is_loaded() {
    let mut fleet = Fleet::new();
    fleet.create("photos", 0);
    fleet.join(node("a", "z", 10));
    fleet.world.added(load("photos", 1));

    let id = fleet.world.added(file("photos", "first".into())).id;
    assert!(fleet.routes("photos").is_empty(), "no read waits for it");
    fleet.obey();
    assert_eq!(Vec::from_iter(fleet.routes("photos").into_keys()), [id]);
    assert_eq!(fleet.statistics("photos").stored_rows, 100);

    fleet.world.refuses(file("photos", "first".into()), RefusalCode::Invalid, "it must be a new one");
    let mut large = file("photos", "second".into());
    large.rows += 1;
    fleet.world.refuses(large, RefusalCode::Invalid, "holds at most 100");
}

#[test]
fn a_count_beyond_a_segments_capacity_is_refused() {
    let mut world = World::at_level(RECONCILER_LEVEL);
    let collection = world.photos();
    let segment = world.room(collection, 5, 0).0[0].0;

    for (rows, is_refused) in [(101, true), (u64::MAX, true), (100, false)] {
        let segments = vec![pb::SegmentRows { segment, rows }];
        let reply = world.ask(pb::ReportRowsRequest { collection, segments, ..Default::default() }, LATE);
        assert_eq!(matches!(reply, Body::Refusal(_)), is_refused, "{rows}: {reply:?}");
    }
}

#[test]
fn replicas_survive_an_upgrade_and_a_downgrade_in_the_middle_of_their_loads() {
    let mut fleet = Fleet::new();
    fleet.create("photos", 200);
    let set_level = |fleet: &mut Fleet, level| {
        assert!(matches!(
            fleet.world.client(Command::HoldLevel { most: level }).reply.body,
            Some(Body::HoldLevel(_))
        ));
        fleet.world.internal(Command::SetLevel { level });
        assert_eq!(fleet.world.state.feature_level(), level);
        fleet.world.tend();
    };

    let nodes = ["a", "a", "b"].map(|host| {
        let mut request = node(host, "z", 1_000);
        request.labels.clear();
        fleet.join(request)
    });
    fleet.world.added(load("photos", 2));
    fleet.fail_loads(nodes[0]);
    fleet.wait(LOAD_TIMEOUT_MS.2);

    set_level(&mut fleet, V2_LEVEL);
    fleet.obey();
    assert_eq!(fleet.counts().iter().sum::<u64>(), 400);

    set_level(&mut fleet, RECONCILER_LEVEL);
    fleet.obey();
    assert!(fleet.routes("photos").values().all(|it| it.len() == 2 && it.contains(&nodes[2])));

    fleet.join(durable("c"));
    let refusal = fleet.world.client(Command::HoldLevel { most: V2_LEVEL }).reply.body.unwrap();
    super::catalog::refused(refusal, RefusalCode::Precondition, "stop those participants");
}

#[test]
fn a_tenant_that_outgrows_its_node_gets_a_larger_one() {
    let mut fleet = Fleet::new();
    fleet.join(node("small", "z", 2));
    fleet.join(node("large", "z", 100));
    fleet
        .world
        .call(pb::CreateTenantRequest { name: "one".into(), query_nodes: 1, ..Default::default() }, LATE);
    fleet.create("photos", 0);
    let mut request = load("photos", 1);
    request.tenant = "one".into();
    fleet.world.added(request);

    for number in 0..3 {
        fleet.world.added(file("photos", number.to_string()));
        fleet.obey();
    }
    assert_eq!(fleet.counts(), [0, 3]);
}
