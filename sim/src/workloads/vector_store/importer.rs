//! The keeper's other collections. Their segments are imported files that nobody reads, so they can compete for the query
//! nodes with any options, and fail to fit.

use super::{
    process::{Context, Next},
    world::{IMPORTS, ZONE},
};
use crate::workloads::segments::Rows;
use quorate_proto::{
    message, v1 as pb,
    v2::{self, Comparison},
};

const COLLECTIONS: [&str; 2] = ["import_a", "import_b"];

/// Creates each collection, and a tenant of the same name.
pub(super) fn set_up(context: &mut Context<'_>) -> Vec<Next> {
    let requests = COLLECTIONS.map(|name| {
        let query_nodes = context.draws.range(1, 3) as u32;
        let tenant = pb::CreateTenantRequest { name: name.to_owned(), query_nodes, ..Default::default() };
        let pb::client_request::Body::CreateCollection(create) = Rows::create(name) else {
            unreachable!("it creates a collection")
        };
        [Next::released(pb::CreateCollectionRequest { channels: 2, ..create }), Next::released(tenant)]
    });
    requests.into_iter().flatten().collect()
}

pub(super) fn drop_all() -> impl Iterator<Item = Next> {
    let drop = |name: &str| pb::DropCollectionRequest { request_id: None, name: name.to_owned() };
    COLLECTIONS.map(drop).into_iter().map(Next::released)
}

pub(super) fn some_work(context: &mut Context<'_>) -> Next {
    let collection = COLLECTIONS[context.draws.range(0, 1) as usize].to_owned();
    match context.draws.range(0, 19) {
        // Only the leader may say how far the proxies are.
        0 => Next::v2(message!(v2::ReportChannelRequest {
            ownership: Some(v2::Ownership::default()),
            written_below: u64::MAX,
        })),
        kind @ 1..12 => Next::v2(message!(v2::RegisterSegmentRequest {
            collection: collection,
            partition: if kind % 3 == 0 { "_default" } else { "" }.to_owned(),
            channel: (kind % 2) as u32,
            rows: context.draws.range(1, 65),
            location: format!("{IMPORTS}{}", context.now()),
        })),
        12..18 => Next::v2(load(context, collection)),
        18 => Next::v2(message!(v2::ReleaseRequest { collection: collection })),
        // A proxy of this collection dies at once, which must not hold up the store.
        _ => Next::v2(message!(v2::JoinRequest {
            role: pb::ParticipantRole::Proxy.into(),
            name: "importer".to_owned(),
            ttl_ms: 1_000,
            collections: vec![collection],
        })),
    }
}

fn load(context: &mut Context<'_>, collection: String) -> v2::LoadRequest {
    let mut request = message!(v2::LoadRequest { replicas: context.draws.range(1, 3) as u32 });
    let selector = |label: &str, comparison: Comparison, value: &str| {
        message!(v2::Selector {
            label: label.into(),
            comparison: comparison.into(),
            values: vec![value.into()]
        })
    };

    match context.draws.range(0, 5) {
        0 | 1 => request.required.push(selector("pool", Comparison::In, "small")),
        2 => request.required.push(selector(ZONE, Comparison::NotIn, "0")),
        3 | 4 => (request.tenant, request.replicas) = (collection.clone(), 1),
        _ => {}
    }
    request.collection = collection;
    with_options(context, request)
}

/// Adds the options that every load may have.
pub(super) fn with_options(context: &mut Context<'_>, mut request: v2::LoadRequest) -> v2::LoadRequest {
    request.spread = if context.one_in(3) { "" } else { ZONE }.to_owned();
    request.load_timeout_ms = *context.any_of(&[1_000, 1_000, 2_000]).unwrap_or(&0);
    request
}
