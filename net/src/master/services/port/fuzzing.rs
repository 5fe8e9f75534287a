//! The parsers of the client port, without a master behind them: the port's part of [`crate::fuzzing`].

use super::{
    bodies::Unfinished,
    data::{self, DataCall},
    engine::{
        self, EngineCall,
        migration::{self, MigrationCall, SourceCall, TaskCall},
        shapes,
    },
    gateway::{Objects, message_of},
    grpc,
    routes::Target,
};
use crate::master::services::route::Route;
use bytes::Bytes;
use futures::{StreamExt as _, executor::block_on, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost_reflect::DynamicMessage;
use quorate_proto::{
    etcd::TxnRequest,
    v1::{self as pb, change_sources_request::Change, client_request::Body as Request},
    v2,
};
use serde_json::Value;
use tonic::{Status, body::Body};

/// What the body of an HTTP request is read as.
#[derive(Debug, PartialEq)]
pub enum Parsed {
    /// The messages of a call through the JSON gateway.
    Messages(Vec<DynamicMessage>),
    /// The request that a route with a JSON of its own makes.
    Request(Box<Request>),
    /// There is no such route, or it reads no body.
    Nothing,
}

fn body(pieces: &[&[u8]]) -> Body {
    let frames = pieces.iter().map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece))));
    Body::new(StreamBody::new(stream::iter(Vec::from_iter(frames))))
}

/// The messages of a gRPC body that arrives in these pieces. An error is the last item.
#[must_use]
pub fn grpc_messages(pieces: &[&[u8]], limit: usize) -> Vec<Result<Bytes, Status>> {
    block_on(grpc::messages(body(pieces), limit).collect())
}

/// What a gRPC stream is charged for after each piece: the bytes of its unfinished message, and its longest announced length.
#[must_use]
pub fn grpc_charges(pieces: &[&[u8]]) -> Vec<(usize, usize)> {
    let mut stream = Unfinished::default();
    pieces.iter().map(|piece| (stream.take(piece), stream.longest)).collect()
}

/// Finds the route of a request, and parses a body that arrives in these pieces as that route does.
///
/// # Errors
/// The route's refusal.
pub fn http_request(method: &str, path: &str, pieces: &[&[u8]]) -> Result<Parsed, Status> {
    let invalid = |error: engine::Error| Status::invalid_argument(error.message);
    let object = || engine::parse_object(&pieces.concat()).map_err(invalid);
    let change = |change| pb::ChangeSourcesRequest { request_id: None, change: Some(change) }.into();

    let request: Request = match Target::of(method, path, false) {
        Some(Target::Json(route)) => return block_on(messages(route, body(pieces))).map(Parsed::Messages),
        Some(Target::Data(DataCall::Put)) => {
            let put = block_on(data::put(data::key_in(path), body(pieces)))?;
            pb::KeysRequest::from(TxnRequest::of(put)).into()
        }
        Some(Target::Engine(EngineCall::RegisterExecutor)) => {
            let new = shapes::registration(&object()?).map_err(invalid)?;
            pb::RegisterExecutorRequest { incarnation: 1, ..new }.into()
        }
        Some(Target::Engine(EngineCall::CreateJob)) => {
            let (id, specification) = shapes::new_job(&object()?, "").map_err(invalid)?;
            pb::ApplyJobRequest { id, specification: Some(specification), ..Default::default() }.into()
        }
        Some(Target::Migration(MigrationCall::Source(SourceCall::Create))) => {
            let sources = vec![migration::shapes::new_source(&object()?)?];
            change(Change::Create(pb::PutSources { sources }))
        }
        Some(Target::Migration(MigrationCall::Task(TaskCall::Create))) => {
            change(Change::StartTask(migration::shapes::new_task(&object()?)?))
        }
        _ => return Ok(Parsed::Nothing),
    };
    Ok(Parsed::Request(Box::new(request)))
}

async fn messages(route: &Route, body: Body) -> Result<Vec<DynamicMessage>, Status> {
    let mut objects = Objects::new(body);
    let mut all = Vec::new();

    while let Some(text) = objects.next().await? {
        let message = DynamicMessage::decode(route.method.input(), message_of(route, &text)?);
        all.push(message.map_err(|error| Status::internal(error.to_string()))?);
    }
    Ok(all)
}

/// These sources, and their migration tasks, as DM's routes show them.
#[must_use]
pub fn shown_by_dm(sources: &[pb::SourceStatus]) -> (Vec<Value>, Vec<Value>) {
    let tasks = migration::shapes::tasks(sources);
    (
        sources.iter().map(|source| migration::shapes::source(source, true)).collect(),
        tasks.values().map(|parts| migration::shapes::task(parts, &v2::ReplyTail::default(), true)).collect(),
    )
}
