//! The writers and query nodes of the client library.

use super::until;
use bytes::Bytes;
use quorate_core::{
    level::{FEATURE_LEVEL, V2_LEVEL},
    routes::Routes,
};
use quorate_net::{
    Client, ClientError, TestCluster,
    client::{Batch, QueryNode, Writer},
    rt::{Duration, lock},
};
use quorate_proto::{message, v1 as pb, v2};
use std::sync::{Arc, Mutex};

const NAME: &str = "photos";

/// A loaded collection with one channel and one row.
struct Store {
    cluster: TestCluster,
    client: Client,
    writer: Writer<&'static str>,
    segment: u64,
}

fn request(identity: &str, memory_bytes: u64) -> v2::JoinRequest {
    message!(v2::JoinRequest {
        name: "a".into(),
        identity: identity.into(),
        memory_bytes: memory_bytes,
        ttl_ms: 3_000
    })
}

impl Store {
    async fn start(level: u32) -> Self {
        let cluster = TestCluster::builder(3).configure(|it| it.level = level).start().await.unwrap();
        let client = cluster.client();
        let settings = message!(v2::TickSettings { reservation_ms: 500 });
        let configure = message!(v2::ConfigureTicksRequest { settings: Some(settings) });
        until("the level is reached", || async { client.call_v2(configure).await.is_ok() }).await;

        let kind = pb::FieldType::Int64.into();
        let fields =
            vec![pb::Field { name: "id".into(), r#type: kind, primary_key: true, ..Default::default() }];
        let create =
            pb::CreateCollectionRequest { name: NAME.into(), fields, channels: 1, ..Default::default() };
        let collection = client.call(create).await.unwrap().id;
        client.call_v2(message!(v2::LoadRequest { collection: NAME.into() })).await.unwrap();

        let mut join = request("", 0);
        join.collections.extend((level > V2_LEVEL).then(|| NAME.to_owned()));
        let proxy = client.join_as_proxy(join).await.unwrap();
        let batch = loop {
            let demands = vec![pb::SegmentDemand { collection, channel: 0, rows: 1, partition: 0 }];
            let assigned = client.call(pb::AssignSegmentsRequest { demands }).await.unwrap();
            let timestamp = proxy.write(async |timestamp| timestamp).await.unwrap();
            if timestamp < assigned.expires {
                break Batch::new(assigned.assignments[0].rooms[0].segment, timestamp, 1, "row");
            }
        };
        proxy.leave().await.unwrap();

        let segment = batch.segment;
        let read = move |_, position: Bytes| {
            let batches = Vec::from_iter(position.is_empty().then(|| batch.clone()));
            async { Ok((batches, "end".into())) }
        };
        let store = |owned: v2::Ownership, id, _| async move { Ok(format!("{id}-{}", owned.epoch)) };
        let writer = Writer::join(&client, request("", 0), read, store).await.unwrap();
        Self { cluster, client, writer, segment }
    }

    async fn flush(&self) {
        let seal = pb::SealSegmentsRequest { collection: NAME.into(), partition: String::new() };
        self.client.flush(seal, Duration::from_secs(20)).await.unwrap();
    }

    /// A node whose first loads fail, and the epochs of all its loads.
    async fn node(&self, identity: &str, failures: usize) -> (QueryNode<String>, Arc<Mutex<Vec<u64>>>) {
        let epochs = Arc::new(Mutex::new(Vec::new()));
        let calls = Arc::clone(&epochs);
        let load = move |assignment: v2::CopyAssignment| {
            lock(&calls).push(assignment.copy.unwrap().epoch);
            let fails = lock(&calls).len() <= failures;
            // The error is longer than a report allows.
            async move { if fails { Err("€".repeat(100).into()) } else { Ok((assignment.location, 100)) } }
        };
        (QueryNode::join(&self.client, request(identity, 1 << 30), load).await.unwrap(), epochs)
    }

    async fn await_segment(&self, node: &QueryNode<String>) {
        until("the node holds the segment", || async { node.segment(self.segment).is_ok() }).await;
    }
}

#[tokio::test]
async fn a_writer_rejects_outdated_reads_and_serves_stale_ones_without_masters() {
    let mut store = Store::start(FEATURE_LEVEL).await;
    let owner =
        |routes: &Routes| routes.channels().first()?.status.as_ref()?.ownership.filter(|it| it.epoch > 0);
    let follow = async || {
        let mut routes = Routes::new(NAME.into());
        store.client.follow_routes(&mut routes).await.unwrap();
        routes
    };
    until("the writer serves", || async {
        let routes = follow().await;
        store.writer.rows(owner(&routes).unwrap_or_default(), routes.version(), 0, |_| true).await.is_ok()
    })
    .await;

    let routes = follow().await;
    let (owned, version) = (owner(&routes).unwrap(), routes.version());
    let timestamp = store.client.timestamp().await.unwrap();
    let rows = store.writer.rows(owned, version, timestamp, |_| true).await.unwrap();
    assert!(rows.tick >= timestamp && rows.batches.len() == 1, "{rows:?}");

    let mut later = owned;
    later.epoch += 1;
    assert!(store.writer.rows(later, version, 0, |_| true).await.is_err());
    assert!(store.writer.rows(owned, 0, 0, |_| true).await.is_err());

    for id in store.cluster.masters() {
        store.cluster.kill(id).await;
    }
    assert_eq!(store.writer.rows(owned, version, 0, |_| true).await.unwrap().batches[0].data, "row");
}

#[tokio::test]
async fn a_failed_load_is_repeated_with_a_new_epoch_or_on_an_older_cluster_with_the_same() {
    for level in [FEATURE_LEVEL, V2_LEVEL] {
        let store = Store::start(level).await;
        let (node, epochs) = store.node("", 1).await;
        assert!(node.segment(store.segment).is_err());

        store.flush().await;
        store.await_segment(&node).await;
        let epochs = lock(&epochs).clone();
        assert_eq!((epochs.len(), epochs[0] == epochs[1]), (2, level == V2_LEVEL), "{epochs:?}");

        node.leave().await.unwrap();
        assert!(node.segment(store.segment).is_err() && node.check().is_err());
    }
}

#[tokio::test]
async fn a_removed_node_keeps_its_data_but_does_not_take_back_its_identity() {
    let store = Store::start(FEATURE_LEVEL).await;
    let (node, epochs) = store.node("one", 0).await;
    store.flush().await;
    store.await_segment(&node).await;

    let id = node.id();
    store.client.call(pb::RemoveParticipantRequest { request_id: None, id, stopped: true }).await.unwrap();
    until("the node joins again", || async { node.id() != id }).await;
    store.await_segment(&node).await;
    assert_eq!(lock(&epochs).len(), 1);

    let (successor, _) = store.node("one", 0).await;
    let is_replaced =
        || matches!(node.check(), Err(ClientError::Refused { code: pb::RefusalCode::AlreadyExists, .. }));
    until("the node is refused", || async { is_replaced() }).await;
    store.await_segment(&successor).await;
    assert!(node.segment(store.segment).is_err());
}
