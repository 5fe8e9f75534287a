//! Serves a call with one request message.
//!
//! [`unary`] and [`server_streaming`] are compiled for every method, so they do as little as possible.

use super::{Encoded, encode, undecodable};
use crate::wire::Wire;
use bytes::Bytes;
use std::{
    convert::Infallible,
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Request, Response, Status,
    codec::EnabledCompressionEncodings,
    codegen::{
        Body, BoxFuture, Service, StdError, http,
        tokio_stream::{Stream, StreamExt as _},
    },
    server::Grpc,
};

/// The settings of a generated server.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) accepted_encodings: EnabledCompressionEncodings,
    pub(crate) sent_encodings: EnabledCompressionEncodings,
    pub(crate) max_request_bytes: Option<usize>,
    pub(crate) max_response_bytes: Option<usize>,
}

impl Settings {
    fn server(self) -> Grpc<Encoded> {
        Grpc::new(Encoded)
            .apply_compression_config(self.accepted_encodings, self.sent_encodings)
            .apply_max_message_size_config(self.max_request_bytes, self.max_response_bytes)
    }
}

/// A method of a generated service trait.
type Method<S, Q, A> =
    for<'a> fn(&'a S, Request<Q>) -> Pin<Box<dyn Future<Output = Result<Response<A>, Status>> + Send + 'a>>;

type Messages = Pin<Box<dyn Stream<Item = Result<Vec<u8>, Status>> + Send>>;
type Reply<A> = BoxFuture<Response<A>, Status>;
type HttpResponse = BoxFuture<http::Response<tonic::body::Body>, Infallible>;

/// A method whose types are erased. `A` is its encoded response: one message, or [`Messages`].
pub(crate) struct Handler<A>(Box<dyn Fn(Request<Bytes>) -> Reply<A> + Send>);

pub(crate) fn unary<S, Q, A>(service: &Arc<S>, method: Method<S, Q, A>) -> Handler<Vec<u8>>
where
    S: Send + Sync + 'static,
    Q: Wire + 'static,
    A: Wire + 'static,
{
    handler(service, method, encode)
}

pub(crate) fn server_streaming<S, Q, A, M>(service: &Arc<S>, method: Method<S, Q, A>) -> Handler<Messages>
where
    S: Send + Sync + 'static,
    Q: Wire + 'static,
    A: Stream<Item = Result<M, Status>> + Send + 'static,
    M: Wire,
{
    handler(service, method, |messages| Box::pin(messages.map(|message| message.map(encode))))
}

fn handler<S, Q, A, E>(service: &Arc<S>, method: Method<S, Q, A>, encode: fn(A) -> E) -> Handler<E>
where
    S: Send + Sync + 'static,
    Q: Wire + 'static,
    A: 'static,
    E: 'static,
{
    let service = Arc::clone(service);

    Handler(Box::new(move |request| {
        let service = Arc::clone(&service);
        Box::pin(async move {
            let response = method(&service, decode(request)?);
            Ok(response.await?.map(encode))
        })
    }))
}

fn decode<Q: Wire>(mut request: Request<Bytes>) -> Result<Request<Q>, Status> {
    match Q::decode(mem::take(request.get_mut())) {
        Ok(message) => Ok(request.map(|_| message)),
        Err(error) => Err(undecodable(error)),
    }
}

impl<A> Service<Request<Bytes>> for Handler<A> {
    type Response = Response<A>;
    type Error = Status;
    type Future = Reply<A>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        (self.0)(request)
    }
}

impl Handler<Vec<u8>> {
    pub(crate) fn serve<B>(self, settings: Settings, request: http::Request<B>) -> HttpResponse
    where
        B: Body<Error: Into<StdError> + Send> + Send + 'static,
    {
        Box::pin(async move { Ok(settings.server().unary(self, request).await) })
    }
}

impl Handler<Messages> {
    pub(crate) fn serve<B>(self, settings: Settings, request: http::Request<B>) -> HttpResponse
    where
        B: Body<Error: Into<StdError> + Send> + Send + 'static,
    {
        Box::pin(async move { Ok(settings.server().server_streaming(self, request).await) })
    }
}
