//! Carries the calls over gRPC, as `doc/PROTOCOL-HTTP2.md` of that project describes it.

use super::{
    Answer, Etcd,
    methods::{METHODS, PREFIX_BYTES, Reply, no_authentication},
};
use crate::limits::ETCD_MESSAGE_BYTES;
use bytes::{Buf as _, Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::{Frame, Incoming},
    header::{CONTENT_TYPE, HeaderValue},
};
use std::sync::Arc;
use tonic::{Status, body::Body, metadata::GRPC_CONTENT_TYPE};

impl Etcd {
    /// Whether a path is that of a call of etcd's.
    pub(crate) fn has_service(path: &str) -> bool {
        ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb."].iter().any(|package| path.starts_with(package))
    }

    pub(crate) async fn grpc(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let (service, name) = request.uri().path()[1..].split_once('/').unwrap_or_default();
        let method = match METHODS.iter().find(|it| it.name == name && it.service == service) {
            Some(method) => method,
            None if service == "etcdserverpb.Auth" => return no_authentication().into_http(),
            None => {
                return Status::unimplemented(format!("unknown method {name} for service {service}"))
                    .into_http();
            }
        };
        let needs_leader = request.headers().get("hasleader").is_some_and(|it| it == "true");
        let reader = Reader { body: request.into_body(), unread: Bytes::new() };
        let requests = stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.message().await?.map(|it| (it, reader)))
        });
        let body = match method.call(self, requests.boxed(), needs_leader).await {
            Err(status) => return status.into_http(),
            Ok(Reply::One(message)) => {
                Body::new(StreamBody::new(stream::iter([Ok(Frame::data(message)), trailers(None)])))
            }
            Ok(Reply::Many(messages)) => {
                Body::new(StreamBody::new(stream::unfold(Some(messages), |messages| async move {
                    let mut messages = messages?;
                    Some(match messages.next().await {
                        Some(Ok(bytes)) => (Ok(Frame::data(bytes)), Some(messages)),
                        end => (trailers(end.and_then(Result::err)), None),
                    })
                })))
            }
        };
        let mut response = Response::new(body);
        response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        response
    }
}

fn trailers(failure: Option<Status>) -> Answer<Frame<Bytes>> {
    let mut trailers = HeaderMap::with_capacity(1);
    match failure {
        Some(status) => status.add_header(&mut trailers)?,
        None => _ = trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0")),
    }
    Ok(Frame::trailers(trailers))
}

/// Takes the messages out of a request's body.
struct Reader {
    body: Incoming,
    unread: Bytes,
}

impl Reader {
    async fn message(&mut self) -> Answer<Option<Bytes>> {
        if !self.has_more().await? {
            return Ok(None);
        }
        let mut prefix = self.take(PREFIX_BYTES).await?;
        match (prefix.get_u8(), prefix.get_u32() as usize) {
            (0, length @ ..=ETCD_MESSAGE_BYTES) => self.take(length).await.map(Some),
            (0, length) => Err(Status::resource_exhausted(format!(
                "grpc: received message larger than max ({length} vs. {ETCD_MESSAGE_BYTES})"
            ))),
            _ => Err(Status::unimplemented("the request is compressed: send it without grpc-encoding")),
        }
    }

    async fn has_more(&mut self) -> Answer<bool> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.frame().await else { return Ok(false) };
            self.unread =
                frame.map_err(|error| Status::cancelled(error.to_string()))?.into_data().unwrap_or_default();
        }
        Ok(true)
    }

    async fn take(&mut self, length: usize) -> Answer<Bytes> {
        if self.unread.len() >= length {
            return Ok(self.unread.split_to(length));
        }
        // Grows with what arrives, not with what is announced.
        let mut joined = BytesMut::new();
        while joined.len() < length {
            if !self.has_more().await? {
                return Err(Status::invalid_argument("the request ends in the middle of a message"));
            }
            joined.extend_from_slice(&self.unread.split_to(self.unread.len().min(length - joined.len())));
        }
        Ok(joined.freeze())
    }
}
