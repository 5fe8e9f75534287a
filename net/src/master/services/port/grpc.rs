//! Carries the calls over gRPC, as gRPC's `doc/PROTOCOL-HTTP2.md` describes it.

use super::Port;
use crate::{
    errors::status_of,
    master::{
        quotas::CallerQuota,
        services::{
            BoxStream,
            etcd::{
                Answer,
                methods::{PREFIX_BYTES, Reply, prefix},
            },
            route::Route,
            unknown_fields,
        },
    },
    shared::limits::{DECODE_BYTES, GATEWAY_REPLY_BYTES},
};
use bytes::{Buf as _, Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::Frame,
    header::{CONTENT_TYPE, HeaderName, HeaderValue},
};
use std::sync::Arc;
use tonic::{Code, Status, body::Body, codegen::Service as _, metadata::GRPC_CONTENT_TYPE};

/// With this header, etcd's clients would rather fail than wait for a leader.
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");

impl Port {
    /// Calls a tonic service in this process as a gRPC client would, for the gateway.
    pub(super) async fn call_service(
        &self,
        route: &'static Route,
        quota: &Arc<CallerQuota>,
        requests: BoxStream<Bytes>,
    ) -> Answer<Reply> {
        let body = Body::new(StreamBody::new(requests.map(|request| prefixed(request).map(Frame::data))));
        let request =
            Request::post(&route.grpc).body(body).map_err(|error| Status::internal(error.to_string()))?;
        let (head, body) = self.grpc(route, quota, request).await?.into_parts();
        outcome(&head.headers)?;

        let mut replies = messages(body, GATEWAY_REPLY_BYTES).map(prefixed).boxed();
        if route.method.is_server_streaming() {
            return Ok(Reply::Many(replies));
        }
        replies.try_next().await?.map(Reply::One).ok_or_else(|| Status::internal("the call has no answer"))
    }

    pub(super) async fn grpc(
        &self,
        route: &'static Route,
        quota: &Arc<CallerQuota>,
        mut request: Request<Body>,
    ) -> Answer<Response<Body>> {
        let Some(method) = route.etcd else {
            if route.checks_fields {
                request = request.map(|body| with_known_fields(route, body));
            }
            request.extensions_mut().insert(Arc::clone(quota));
            let Ok(response) = Box::pin(self.services.clone().call(request)).await;
            return Ok(response);
        };

        let needs_leader = request.headers().get(HAS_LEADER).is_some_and(|it| it == "true");
        let body = match method
            .call(
                self.etcd.as_caller(quota),
                messages(request.into_body(), self.etcd.message_bytes()),
                needs_leader,
            )
            .await?
        {
            Reply::One(message) => {
                Body::new(StreamBody::new(stream::iter([Ok(Frame::data(message)), trailers(None)])))
            }
            Reply::Many(messages) => {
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
        Ok(response)
    }
}

/// The same body, which ends with an error at the first message that has an unknown field.
fn with_known_fields(route: &'static Route, body: Body) -> Body {
    let checked = messages(body, DECODE_BYTES).map(|message| {
        let message = message?;
        unknown_fields::refuse(route.method.input(), &message).map_err(|refusal| status_of(&refusal))?;
        prefixed(Ok(message)).map(Frame::data)
    });
    Body::new(StreamBody::new(checked))
}

fn prefixed(message: Answer<Bytes>) -> Answer<Bytes> {
    let message = message?;
    Ok([&prefix(message.len(), 0)?[..], &message].concat().into())
}

/// The error in the headers or trailers of a call, if they have one.
fn outcome(headers: &HeaderMap) -> Answer<()> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}

/// Splits a body into its messages. Each may have at most `limit` bytes.
pub(super) fn messages(body: Body, limit: usize) -> BoxStream<Bytes> {
    let reader = Reader { body, limit, unread: Bytes::new() };
    stream::try_unfold(reader, |mut reader| async move { Ok(reader.message().await?.map(|it| (it, reader))) })
        .boxed()
}

pub(super) fn trailers(failure: Option<Status>) -> Answer<Frame<Bytes>> {
    let mut trailers = HeaderMap::with_capacity(1);
    match failure {
        Some(status) => status.add_header(&mut trailers)?,
        None => _ = trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0")),
    }
    Ok(Frame::trailers(trailers))
}

/// Takes the messages out of a body.
struct Reader {
    body: Body,
    limit: usize,
    unread: Bytes,
}

impl Reader {
    async fn message(&mut self) -> Answer<Option<Bytes>> {
        if !self.has_more().await? {
            return Ok(None);
        }

        let mut prefix = self.take(PREFIX_BYTES).await?;
        match (prefix.get_u8(), prefix.get_u32() as usize) {
            (0, length) if length <= self.limit => self.take(length).await.map(Some),
            (0, length) => Err(Status::resource_exhausted(format!(
                "grpc: received message larger than max ({length} vs. {})",
                self.limit
            ))),
            _ => Err(Status::unimplemented(
                "the request is compressed, and not with gzip: use that, or no grpc-encoding",
            )),
        }
    }

    /// Waits for unread bytes. Returns false at the end of the body.
    async fn has_more(&mut self) -> Answer<bool> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.frame().await else { return Ok(false) };
            let frame = frame?;
            frame.trailers_ref().map(outcome).transpose()?;
            self.unread = frame.into_data().unwrap_or_default();
        }
        Ok(true)
    }

    async fn take(&mut self, length: usize) -> Answer<Bytes> {
        if self.unread.len() >= length {
            return Ok(self.unread.split_to(length));
        }

        // The buffer grows with the bytes that arrive, so that an announced length alone costs no memory.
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
