//! The server of the client port without any work behind it: the least that a call can cost.

use crate::shared::{
    rt::Listener,
    serving::{
        http::{Handler, PortLimits, serve},
        incoming::{everybody, incoming},
    },
};
use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::{Frame, Incoming},
    header::{CONTENT_TYPE, HeaderValue},
};
use tonic::{Status, body::Body, metadata::GRPC_CONTENT_TYPE};

/// A message without fields, behind its gRPC prefix.
const EMPTY_MESSAGE: Bytes = Bytes::from_static(&[0; 5]);

/// Answers every unary call of etcd's API or of an executor with an empty message, until `stop` resolves.
pub async fn serve_floor(listener: Listener, stop: BoxFuture<'_, ()>) {
    let connections = incoming(listener, everybody()).boxed();
    serve(connections, PortLimits::CLIENTS, &|_| Some(Handler::new(answer)), stop).await;
}

async fn answer(request: Request<Incoming>) -> Response<Body> {
    // A client that took this for a master would wait for its members.
    let path = request.uri().path();
    if path.starts_with("/quorate.") && !path.contains("Executor") {
        return Status::unimplemented(format!("unknown method {path}")).into_http();
    }

    let mut body = request.into_body();
    while let Some(Ok(_)) = body.frame().await {}

    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(EMPTY_MESSAGE), Frame::trailers(trailers)].map(Ok::<_, Status>);

    let mut response = Response::new(Body::new(StreamBody::new(stream::iter(frames))));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}
