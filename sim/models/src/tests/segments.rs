//! The promises of segment assignment, in histories where the masters act in time and in which they do not.

use super::{Cluster, Reply};
use crate::Promise;
use quorate_core::{
    command::LogCommand,
    contract::LeaseTimes,
    limits::{LOAD_TIMEOUT_MS, SEGMENT_BYTES},
    types::Timestamp,
};
use quorate_proto::{message, v1 as pb, v2};

const ANY_ID: pb::RequestId = pb::RequestId { session: 1, sequence: 1, lowest_open: 1 };
/// Each row has only a key.
const ROW_BYTES: u64 = 8;
const ROWS: u64 = 100;

impl Cluster {
    const fn timestamp(&self) -> u64 {
        self.now_ms << 18
    }

    fn commit_stamped(&mut self, mut command: LogCommand) -> Reply {
        if let LogCommand::Catalog { at, .. } | LogCommand::CatalogV2 { at, .. } = &mut command {
            *at = Timestamp(self.timestamp());
        }
        self.commit(command)
    }

    fn ask(&mut self, request: impl Into<pb::client_request::Body>) -> Reply {
        let mut request = request.into();
        request.id_field_mut().into_iter().for_each(|id| *id = Some(ANY_ID));
        let request = pb::ClientRequest { body: Some(request) };
        self.commit_stamped(LogCommand::from_v1(&request, &LeaseTimes::default()).unwrap().unwrap().1)
    }

    fn ask_v2(&mut self, request: impl Into<v2::Request>) {
        self.commit_stamped(LogCommand::from_v2(&request.into()).unwrap().unwrap().1);
    }

    fn create(&mut self, name: &str) -> u64 {
        let key = pb::Field {
            name: "id".into(),
            r#type: pb::FieldType::Int64.into(),
            primary_key: true,
            ..Default::default()
        };
        let request = pb::CreateCollectionRequest {
            name: name.into(),
            fields: vec![key],
            segment_bytes: SEGMENT_BYTES.0,
            ..Default::default()
        };
        let Reply::Collection(collection) = self.ask(request) else { panic!("{name} is not created") };
        collection.id
    }

    /// Fills a segment of the collection `photos`. Its writer reports so many rows.
    fn flush(&mut self, collection: u64, rows: u64) {
        let demands = vec![pb::SegmentDemand { collection, rows: ROWS, ..Default::default() }];
        let Reply::AssignSegments(reply) = self.ask(pb::AssignSegmentsRequest { demands }) else {
            panic!("no room")
        };
        let segment = reply.assignments[0].rooms[0].segment;
        self.ask(pb::SealSegmentsRequest { collection: "photos".into(), ..Default::default() });
        self.wait(3_000);

        for flushed in [Vec::new(), vec![segment]] {
            let segments = vec![pb::SegmentRows { segment, rows }];
            self.ask(pb::ReportRowsRequest {
                collection,
                channel: 0,
                read_below: self.timestamp(),
                segments,
                flushed,
            });
        }
    }

    fn join(&mut self, address: &str, segments: u64) {
        self.ask_v2(message!(v2::JoinRequest {
            request_id: Some(ANY_ID),
            role: pb::ParticipantRole::QueryNode.into(),
            name: address.replace(':', "-"),
            address: address.to_owned(),
            memory_bytes: segments * ROWS * ROW_BYTES,
        }));
    }

    fn load(&mut self, collection: &str, replicas: u32, tenant: &str) {
        self.ask_v2(message!(v2::LoadRequest {
            request_id: Some(ANY_ID),
            collection: collection.to_owned(),
            replicas: replicas,
            tenant: tenant.to_owned(),
        }));
        self.commit(LogCommand::PlaceSegments);
    }
}

/// A history leaves the masters something to do. They keep their promise if they do it, and break it if they only wait.
#[track_caller]
fn needs_reconciler(history: impl Fn(&mut Cluster, u64), wait_ms: u64) {
    for acts in [true, false] {
        let mut cluster = Cluster::new();
        let photos = cluster.create("photos");
        history(&mut cluster, photos);

        if acts {
            cluster.wait(wait_ms.saturating_sub(1_000));
            cluster.commit(LogCommand::PlaceSegments);
        }
        cluster.wait(if acts { 1_000 } else { wait_ms + 1_000 });
        assert_eq!(cluster.verdicts.0, (!acts).then_some(Promise::ReplicaPlaced));
    }
}

#[test]
fn a_segment_without_a_replica_takes_the_memory_of_second_ones() {
    let history = |cluster: &mut Cluster, photos| {
        cluster.flush(photos, ROWS);
        cluster.join("a:1", 1);
        cluster.join("b:1", 1);
        cluster.load("photos", 2, "");
        cluster.flush(photos, ROWS);
    };
    needs_reconciler(history, 0);
}

#[test]
fn a_replica_moves_to_another_host() {
    let history = |cluster: &mut Cluster, photos| {
        cluster.flush(photos, ROWS);
        cluster.join("a:1", 10);
        cluster.join("a:2", 10);
        cluster.load("photos", 2, "");
        cluster.join("b:1", 1);
    };
    needs_reconciler(history, 0);
}

#[test]
fn a_node_that_cannot_load_loses_its_segment() {
    let history = |cluster: &mut Cluster, photos| {
        cluster.flush(photos, ROWS);
        cluster.join("a:1", 10);
        cluster.join("b:1", 10);
        cluster.load("photos", 1, "");
    };
    needs_reconciler(history, LOAD_TIMEOUT_MS.2 + 1_000);
}

#[test]
fn tenants_share_no_node_while_another_is_unused() {
    let history = |cluster: &mut Cluster, _| {
        cluster.join("a:1", 10);
        for name in ["one", "two"] {
            cluster.ask(pb::CreateTenantRequest { name: name.into(), query_nodes: 1, ..Default::default() });
            cluster.create(name);
            cluster.load(name, 1, name);
        }
        cluster.join("b:1", 10);
    };
    needs_reconciler(history, 0);
}
