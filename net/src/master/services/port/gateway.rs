//! Carries the calls as JSON, by protobuf's mapping: bytes in base64, 64-bit numbers as strings, and each message of a stream on
//! a line, inside `result`. Under `/v3/` this is the gateway of <https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/>. Under
//! `/v1/`, an unknown field is refused, answers have all their fields, and a change needs no request id.

use super::{Port, embedded_json};
use crate::{
    errors::status_of,
    master::{
        quotas::CallerQuota,
        services::{
            BoxStream,
            etcd::{
                Answer, Etcd, error,
                methods::{PREFIX_BYTES, Reply},
            },
            refuse,
            route::Route,
        },
    },
    shared::{
        limits::{GATEWAY_INLINE_BYTES, GATEWAY_REPLY_BYTES, GATEWAY_REQUEST_BYTES, GATEWAY_STALL},
        rt::timeout,
        serving::pages::{JSON, JSON_LINES, failure, page},
    },
};
use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    Request, Response, StatusCode,
    body::Frame,
    header::{ALLOW, HeaderValue},
};
use prost::Message as _;
use prost_reflect::{DeserializeOptions, DynamicMessage, SerializeOptions};
use quorate_core::limits::COLD_ANSWER_BYTES;
use quorate_core::{key_error::KeyError, limits::REQUEST_BYTES};
use serde_json::json;
use std::sync::Arc;
use tonic::{Status, body::Body};

impl Port {
    pub(super) async fn gateway(
        &self,
        route: &'static Route,
        quota: &Arc<CallerQuota>,
        request: Request<Body>,
    ) -> Answer<Response<Body>> {
        if request.method() != "POST" {
            let text = failure(&Status::unimplemented("Method Not Allowed: use POST")).to_string();
            let mut response = page(StatusCode::METHOD_NOT_ALLOWED, JSON, text);
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            return Ok(response);
        }

        let etcd = self.etcd.as_caller(quota);
        let needs_leader = request.headers().get("grpc-metadata-hasleader").is_some_and(|it| it == "true");
        let limit = GATEWAY_REQUEST_BYTES.max(2 * etcd.message_bytes());
        let objects = Objects { limit, is_etcds: route.etcd.is_some(), ..Objects::new(request.into_body()) };
        let mut reader = Reader { etcd: Arc::clone(&etcd), objects, route };

        let first = timeout(GATEWAY_STALL, reader.message()).await.ok_or_else(stalled)??.unwrap_or_default();
        if !route.method.is_client_streaming()
            && timeout(GATEWAY_STALL, reader.message()).await.ok_or_else(stalled)??.is_some()
        {
            return Err(Status::invalid_argument("this call takes exactly one request"));
        }
        let later = stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.message().await?.map(|it| (it, reader)))
        });
        let requests = |first| stream::iter([Ok(first)]).chain(later).boxed();

        let reply = match (route.etcd, missing_id(route, &first)) {
            (Some(method), _) => method.call(Arc::clone(&etcd), requests(first), needs_leader).await,
            (None, None) => self.call_service(route, quota, requests(first)).await,
            (None, Some(field)) => {
                let change = etcd.in_session(|id| {
                    let mut first = first.to_vec();
                    // Protobuf merges appended fields into the message, so the request need not be decoded.
                    prost::encoding::message::encode(field, &id, &mut first);
                    self.call_service(route, quota, requests(first.into()))
                });
                change.await.map_err(|refused| status_of(&refused.refusal))?
            }
        };

        let message = match reply? {
            Reply::One(message) => message,
            Reply::Many(messages) if route.method.is_server_streaming() => {
                let kind = if route.etcd.is_some() { JSON } else { JSON_LINES };
                return Ok(page(StatusCode::OK, kind, "").map(|_| lines(route, messages)));
            }
            Reply::Many(pieces) => joined(pieces, quota).await?,
        };

        let _waiting = quota.hold(message.len());
        if embedded_json::is_reply(&route.method.output()) {
            return embedded_json::response(message.slice(PREFIX_BYTES..));
        }
        Ok(page(StatusCode::OK, JSON, etcd.convert(message.len(), move || json_of(route, &message)).await?))
    }
}

/// The number of the field `request_id`, if the request has one that is not set.
fn missing_id(route: &Route, request: &Bytes) -> Option<u32> {
    let field = route.method.input().get_field_by_name("request_id")?;
    (!DynamicMessage::decode(route.method.input(), request.clone()).ok()?.has_field(&field))
        .then(|| field.number())
}

impl Etcd {
    /// Runs a conversion to or from JSON. A large one runs on another thread, so that it does not block the node's loop.
    async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> Answer<T> + Send + 'static,
    ) -> Answer<T> {
        if bytes <= GATEWAY_INLINE_BYTES { work() } else { self.run_blocking(work).await? }
    }
}

fn stalled() -> Status {
    Status::deadline_exceeded(format!("the request did not come within {GATEWAY_STALL:?}"))
}

/// Joins the pieces of a large answer, within the caller's memory and [`GATEWAY_REPLY_BYTES`].
async fn joined(mut pieces: BoxStream<Bytes>, quota: &Arc<CallerQuota>) -> Answer<Bytes> {
    let mut whole = BytesMut::new();
    let memory = quota.hold(0);
    while let Some(piece) = pieces.try_next().await? {
        quota
            .has_room(piece.len(), quorate_proto::v1::RefusalCode::Unavailable)
            .map_err(|refused| status_of(&refused.refusal))?;

        whole.extend_from_slice(&piece);
        memory.resize(whole.len());
        if whole.len() > GATEWAY_REPLY_BYTES {
            let message =
                format!("the answer has more than {GATEWAY_REPLY_BYTES} bytes: set a limit, or use gRPC");
            return Err(Status::resource_exhausted(message));
        }
    }
    Ok(whole.freeze())
}

/// The next message of a stream, which may come in pieces.
async fn next_whole(pieces: &mut BoxStream<Bytes>) -> Answer<Option<Bytes>> {
    let Some(first) = pieces.try_next().await? else { return Ok(None) };
    let length = PREFIX_BYTES + bytes::Buf::get_u32(&mut &first[1..]) as usize;
    if first.len() == length {
        return Ok(Some(first));
    }
    if length > COLD_ANSWER_BYTES {
        return Err(Status::resource_exhausted(format!(
            "a message has more than {COLD_ANSWER_BYTES} bytes: use gRPC"
        )));
    }

    let mut whole = BytesMut::from(first);
    while whole.len() < length {
        whole.extend_from_slice(
            &pieces.try_next().await?.ok_or_else(|| Status::internal("a message is cut short"))?,
        );
    }
    Ok(Some(whole.freeze()))
}

/// A body with one line of JSON for each message. An error is the last line.
fn lines(route: &'static Route, messages: BoxStream<Bytes>) -> Body {
    Body::new(StreamBody::new(stream::unfold(Some(messages), move |open| async move {
        let mut messages = open?;
        let (line, open) =
            match next_whole(&mut messages).await.transpose()?.and_then(|message| json_of(route, &message)) {
                Ok(text) => ([&b"{\"result\":"[..], &text, b"}\n"].concat(), Some(messages)),
                Err(status) => (format!("{}\n", json!({ "error": failure(&status) })).into_bytes(), None),
            };
        Some((Answer::Ok(Frame::data(Bytes::from(line))), open))
    })))
}

fn json_of(route: &Route, framed: &Bytes) -> Answer<Vec<u8>> {
    let message = DynamicMessage::decode(route.method.output(), framed.slice(PREFIX_BYTES..))
        .map_err(|it| Status::internal(it.to_string()))?;

    let mut text = serde_json::Serializer::new(Vec::new());
    let written = message.serialize_with_options(
        &mut text,
        &SerializeOptions::new().use_proto_field_name(true).skip_default_fields(route.etcd.is_some()),
    );
    written.map(|()| text.into_inner()).map_err(|it| Status::internal(it.to_string()))
}

/// Turns the JSON objects in a request's body into messages, as they arrive.
struct Reader {
    etcd: Arc<Etcd>,
    objects: Objects,
    route: &'static Route,
}

impl Reader {
    async fn message(&mut self) -> Answer<Option<Bytes>> {
        let Some(text) = self.objects.next().await? else { return Ok(None) };

        let route = self.route;
        self.etcd.convert(text.len(), move || message_of(route, &text)).await.map(Some)
    }
}

/// Cuts a body into the texts of its JSON objects.
pub(super) struct Objects {
    body: Body,
    unread: BytesMut,
    /// The size of the largest object.
    limit: usize,
    /// Whether the call is one of etcd's, whose clients know an error by its text.
    is_etcds: bool,
}

impl Objects {
    pub(super) fn new(body: Body) -> Self {
        Self { body, unread: BytesMut::new(), limit: GATEWAY_REQUEST_BYTES, is_etcds: false }
    }

    fn too_large(&self) -> Status {
        if self.is_etcds {
            return error(KeyError::TooLarge);
        }

        let limit = self.limit;
        let message = format!(
            "the request has more than {limit} bytes of JSON: at most {limit} are read, \
             and at most {REQUEST_BYTES} are taken once it is encoded as protobuf"
        );
        refuse(quorate_proto::v1::RefusalCode::Invalid, message)
    }

    /// The next object, or what is left of a body that ends inside one.
    pub(super) async fn next(&mut self) -> Answer<Option<BytesMut>> {
        let mut nesting = Nesting::default();
        let mut seen = 0;
        loop {
            if let Some(end) = self.unread[seen..].iter().position(|byte| nesting.closes(*byte)) {
                return Ok(Some(self.unread.split_to(seen + end + 1)));
            }

            seen = self.unread.len();
            if seen > self.limit {
                return Err(self.too_large());
            }

            let Some(frame) = self.body.frame().await else {
                return Ok(Some(self.unread.split()).filter(|rest| !rest.trim_ascii().is_empty()));
            };
            self.unread.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
    }
}

pub(super) fn message_of(route: &Route, text: &[u8]) -> Answer<Bytes> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let kind = route.method.input();
    let options = DeserializeOptions::new().deny_unknown_fields(route.etcd.is_none());

    let wrong =
        |error| Status::invalid_argument(format!("the body is no {} as JSON in UTF-8: {error}", kind.name()));
    let quoted = embedded_json::quoted(&kind, text).map_err(wrong)?;

    let mut text = serde_json::Deserializer::from_slice(quoted.as_deref().unwrap_or(text));
    Ok(DynamicMessage::deserialize_with_options(kind.clone(), &mut text, &options)
        .map_err(wrong)?
        .encode_to_vec()
        .into())
}

/// Finds the end of a JSON object in one pass. Parsing again whenever more has arrived would take quadratic time.
#[derive(Default)]
struct Nesting {
    depth: usize,
    quoted: bool,
    escaped: bool,
}

impl Nesting {
    /// Consumes one byte, and returns whether it closes the outermost object.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oversize_request_is_refused_in_the_words_of_its_api() {
        let refusal = |is_etcds| {
            let body = Body::new(http_body_util::Full::new(Bytes::from_static(b"{\"description\": \"long")));
            let mut objects = Objects { limit: 8, is_etcds, ..Objects::new(body) };
            futures::executor::block_on(objects.next()).unwrap_err()
        };

        let own = refusal(false);
        assert_eq!(own.code(), tonic::Code::InvalidArgument);
        assert!(own.message().contains("more than 8 bytes") && own.message().contains("1572864"), "{own}");
        assert_eq!(refusal(true).message(), "etcdserver: request is too large");
    }
}
