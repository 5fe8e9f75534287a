//! Carries the calls as JSON under `/v3/`, as <https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/> describes it: bytes in base64,
//! numbers of 64 bits as strings, and each message of a stream on a line, inside `result`.

use super::{
    Answer, Etcd,
    methods::{METHODS, PREFIX_BYTES, Reply, no_authentication},
    probes::{JSON, page},
};
use crate::{
    limits::{GATEWAY_INLINE_BYTES, GATEWAY_REPLY_BYTES, GATEWAY_REQUEST_BYTES, GATEWAY_STALL},
    rt::timeout,
    services::BoxStream,
};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    Request, Response, StatusCode,
    body::{Frame, Incoming},
    header::ORIGIN,
};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, SerializeOptions,
};
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock};
use tonic::{Code, Status, body::Body};

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(quorate_proto::FILE_DESCRIPTOR_SET).expect("the build has compiled them")
});

impl Etcd {
    /// Answers whatever is no gRPC.
    pub(crate) async fn http(self: Arc<Self>, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path();
        let Some(route) = ["/v3/", "/v3beta/", "/v3alpha/"].iter().find_map(|root| path.strip_prefix(root))
        else {
            return self.probe(request.uri()).await;
        };
        if request.method() != "POST" {
            return page(
                StatusCode::METHOD_NOT_ALLOWED,
                JSON,
                failure(&Status::unimplemented("Method Not Allowed: use POST")).to_string(),
            );
        }
        let answer = self.gateway(route.to_owned(), request).await;
        answer.unwrap_or_else(|status| page(http_code(status.code()), JSON, failure(&status).to_string()))
    }

    async fn gateway(self: Arc<Self>, route: String, request: Request<Incoming>) -> Answer<Response<Body>> {
        // Otherwise any page in a browser could write to a cluster that listens on that browser's machine.
        if request.headers().contains_key(ORIGIN) {
            return Err(Status::permission_denied(
                "the request has an Origin: pages in browsers may not use this API",
            ));
        }
        let unknown =
            || if route.starts_with("auth/") { no_authentication() } else { Status::not_found("Not Found") };
        let method = METHODS.iter().find(|it| it.routes.contains(&route.as_str())).ok_or_else(unknown)?;
        let service = DESCRIPTORS.get_service_by_name(method.service).ok_or_else(unknown)?;
        let described = service.methods().find(|it| it.name() == method.name).ok_or_else(unknown)?;
        let needs_leader = request.headers().get("grpc-metadata-hasleader").is_some_and(|it| it == "true");
        let mut reader = Reader {
            etcd: Arc::clone(&self),
            body: request.into_body(),
            unread: BytesMut::new(),
            kind: described.input(),
        };
        let first = timeout(GATEWAY_STALL, reader.message()).await.ok_or_else(stalled)??.unwrap_or_default();
        let later = stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.message().await?.map(|it| (it, reader)))
        });
        let (requests, kind) = (stream::iter([Ok(first)]).chain(later).boxed(), described.output());
        let message = match method.call(Arc::clone(&self), requests, needs_leader).await? {
            Reply::One(message) => message,
            Reply::Many(messages) if described.is_server_streaming() => {
                return Ok(page(StatusCode::OK, JSON, "").map(|_| lines(kind, messages)));
            }
            Reply::Many(pieces) => joined(pieces).await?,
        };
        Ok(page(StatusCode::OK, JSON, self.convert(message.len(), move || json_of(kind, &message)).await?))
    }

    /// Converts so many bytes to JSON or from it; many of them on another thread than that of the node's loop.
    async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        if bytes <= GATEWAY_INLINE_BYTES { work() } else { self.beside(work).await? }
    }
}

fn stalled() -> Status {
    Status::deadline_exceeded(format!("the request did not come within {GATEWAY_STALL:?}"))
}

async fn joined(mut pieces: BoxStream<Bytes>) -> Answer<Bytes> {
    let mut whole = BytesMut::new();
    while let Some(piece) = pieces.try_next().await? {
        whole.extend_from_slice(&piece);
        if whole.len() > GATEWAY_REPLY_BYTES {
            let message =
                format!("the answer has more than {GATEWAY_REPLY_BYTES} bytes: set a limit, or use gRPC");
            return Err(Status::resource_exhausted(message));
        }
    }
    Ok(whole.freeze())
}

fn lines(kind: MessageDescriptor, messages: BoxStream<Bytes>) -> Body {
    Body::new(StreamBody::new(stream::unfold(Some((kind, messages)), |open| async move {
        let (kind, mut messages) = open?;
        let (line, open) = match messages.next().await?.and_then(|message| json_of(kind.clone(), &message)) {
            Ok(text) => ([&b"{\"result\":"[..], &text, b"}\n"].concat(), Some((kind, messages))),
            Err(status) => (format!("{}\n", json!({ "error": failure(&status) })).into_bytes(), None),
        };
        Some((Answer::Ok(Frame::data(Bytes::from(line))), open))
    })))
}

fn json_of(kind: MessageDescriptor, framed: &Bytes) -> Answer<Vec<u8>> {
    let message = DynamicMessage::decode(kind, framed.slice(PREFIX_BYTES..))
        .map_err(|it| Status::internal(it.to_string()))?;
    let mut text = serde_json::Serializer::new(Vec::new());
    let written =
        message.serialize_with_options(&mut text, &SerializeOptions::new().use_proto_field_name(true));
    written.map(|()| text.into_inner()).map_err(|it| Status::internal(it.to_string()))
}

/// Older clients read `error`, newer ones `message`.
fn failure(status: &Status) -> Value {
    json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() })
}

/// As in `google/rpc/code.proto`; but etcd up to 3.5 has 412 for a failed precondition, and its clients tell that from 400.
const fn http_code(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Turns the JSON objects in a request's body into messages, as they arrive.
struct Reader {
    etcd: Arc<Etcd>,
    body: Incoming,
    unread: BytesMut,
    kind: MessageDescriptor,
}

impl Reader {
    async fn message(&mut self) -> Answer<Option<Bytes>> {
        let (mut nesting, mut seen) = (Nesting::default(), 0);
        loop {
            if let Some(end) = self.unread[seen..].iter().position(|byte| nesting.closes(*byte)) {
                return self.parse(seen + end + 1).await.map(Some);
            }
            seen = self.unread.len();
            if seen > GATEWAY_REQUEST_BYTES {
                return Err(super::error(super::KeyError::TooLarge));
            }
            let Some(frame) = self.body.frame().await else {
                return if self.unread.trim_ascii().is_empty() {
                    Ok(None)
                } else {
                    self.parse(seen).await.map(Some)
                };
            };
            let frame = frame.map_err(|error| Status::cancelled(error.to_string()))?;
            self.unread.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
    }

    async fn parse(&mut self, length: usize) -> Answer<Bytes> {
        let (kind, text) = (self.kind.clone(), self.unread.split_to(length));
        self.etcd.convert(length, move || message_of(&kind, &text)).await
    }
}

fn message_of(kind: &MessageDescriptor, text: &[u8]) -> Answer<Bytes> {
    let mut text =
        serde_json::Deserializer::from_slice(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text));
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let wrong =
        |error| Status::invalid_argument(format!("the body is no {} as JSON in UTF-8: {error}", kind.name()));
    Ok(DynamicMessage::deserialize_with_options(kind.clone(), &mut text, &options)
        .map_err(wrong)?
        .encode_to_vec()
        .into())
}

/// Finds the end of an object in one pass. To parse again whenever more has come would take quadratic time.
#[derive(Default)]
struct Nesting {
    depth: usize,
    quoted: bool,
    escaped: bool,
}

impl Nesting {
    const fn closes(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.escaped => self.escaped = false,
            b'\\' => self.escaped = true,
            b'"' => self.quoted = !self.quoted,
            b'{' if !self.quoted => self.depth += 1,
            b'}' if !self.quoted => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }
}
