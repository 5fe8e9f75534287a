//! The plain key-value API: `/v1/data`, with keys and values as JSON strings.
//! The keys are those of etcd's API and of `quorate kv`.

use super::Port;
use crate::{
    master::quotas::CallerQuota,
    shared::{
        rt::timeout,
        serving::pages::{self, JSON, page},
    },
};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    header::{ALLOW, HeaderValue},
};
use percent_encoding::percent_decode_str;
use quorate_core::{key_error::KeyError, limits::REQUEST_BYTES};
use quorate_proto::etcd::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tonic::{Status, body::Body};

/// What a request does with its key.
#[derive(Clone, Copy, Debug)]
pub(super) enum DataCall {
    Get,
    Put,
    Delete,
    WrongMethod,
}

/// The key in a path of this API; empty if it names none.
pub(super) fn key_in(path: &str) -> Bytes {
    percent_decode_str(path.strip_prefix("/v1/data/").unwrap_or_default()).collect()
}

impl Port {
    /// Answers a call within `timing.request_timeout`, which covers the arrival of the body, an election, and
    /// the forward to the leader.
    pub(super) async fn data(
        &self,
        call: DataCall,
        quota: &Arc<CallerQuota>,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let key = key_in(head.uri.path());

        if matches!(call, DataCall::WrongMethod) {
            let why = format!("the method is {}: it must be GET, POST or DELETE", head.method);
            let mut refused = pages::failed(false, Status::unimplemented(why));
            *refused.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
            refused.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, POST, DELETE"));
            return Ok(refused);
        }

        let answer = async {
            let operation: RequestOp = match call {
                DataCall::Put => put(key.clone(), body).await?.into(),
                _ if key.is_empty() => {
                    return Err(Status::invalid_argument("the key is missing: the path is /v1/data/KEY"));
                }
                DataCall::Get => RangeRequest::of(key.clone()).into(),
                _ => DeleteRangeRequest::of(key.clone()).into(),
            };
            self.etcd.as_caller(quota).txn(TxnRequest::of(operation)).await
        };

        let limit = self.request_timeout;
        // After these errors the outcome is unknown: a master that stops does not know what becomes of its proposals either.
        let is_undecided = |status: &Status| {
            [KeyError::TimedOut, KeyError::Stopped].iter().any(|it| it.text() == status.message())
        };
        let done = match timeout(limit, answer).await {
            Some(Err(status)) if head.method == Method::GET || !is_undecided(&status) => return Err(status),
            Some(Ok(done)) => done,
            _ if head.method == Method::GET => {
                return Err(Status::deadline_exceeded(format!("no leader has answered within {limit:?}")));
            }
            _ => {
                let why = format!(
                    "no leader has confirmed it, and {limit:?} is the limit: the change may have been applied, or may still be"
                );
                return Err(Status::deadline_exceeded(why));
            }
        };

        let shown = match (head.method, done.found()) {
            (Method::GET, None) => {
                return Err(Status::not_found(format!("there is no key \"{}\"", key.escape_ascii())));
            }
            (_, Some(item)) => json!({ "k": text("key", &item.key)?, "v": text("value", &item.value)? }),
            _ => json!({ "revision": done.header.unwrap_or_default().revision }),
        };
        Ok(page(StatusCode::OK, JSON, shown.to_string()))
    }
}

fn text<'a>(what: &str, bytes: &'a [u8]) -> Result<&'a str, Status> {
    str::from_utf8(bytes).map_err(|_| {
        Status::failed_precondition(format!("the {what} is not UTF-8: /v3/kv/range has it in base64"))
    })
}

/// Parses the body `{"k": …, "v": …}`. `k` may be left out if the path has the key.
pub(super) async fn put(in_path: Bytes, body: Body) -> Result<PutRequest, Status> {
    let invalid = |why: String| {
        Status::invalid_argument(format!(
            "{why}: the body must be like {{\"k\": \"color\", \"v\": \"green\"}}"
        ))
    };

    let read = Limited::new(body, REQUEST_BYTES).collect().await;
    let bytes = read.map_err(|error| {
        Status::invalid_argument(format!("the body must have at most {REQUEST_BYTES} bytes: {error}"))
    })?;
    let bytes = bytes.to_bytes();
    let fields: Map<String, Value> =
        serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes))
            .map_err(|error| invalid(format!("this is no JSON object in UTF-8 ({error})")))?;

    let mut key = Some(in_path).filter(|key| !key.is_empty());
    let mut value = None;
    for (name, given) in fields {
        // Go's decoder takes names in any case, so its clients may rely on that.
        match (name.to_ascii_lowercase().as_str(), given) {
            ("k", Value::String(text)) if key.as_ref().is_none_or(|key| *key == text) => {
                key = Some(text.into());
            }
            ("k", Value::String(text)) => {
                return Err(invalid(format!("k is {text:.80?}, and the path has another key")));
            }
            ("v", Value::String(text)) => value = Some(text),
            ("k" | "v", other) => {
                return Err(invalid(format!("{name} is {:.80}, which is no string", other.to_string())));
            }
            _ => return Err(invalid(format!("there is no field \"{name:.80}\""))),
        }
    }

    let missing = |name| invalid(format!("{name} is missing"));
    Ok(PutRequest::of(key.ok_or_else(|| missing("k"))?, value.ok_or_else(|| missing("v"))?))
}

/// The paths of this API for the OpenAPI description.
pub(super) fn paths(error: &Value) -> [(String, Value); 2] {
    let content = |schema: Value| json!({ JSON: { "schema": schema } });
    let object = |fields: Value, required: &[&str]| {
        content(
            json!({ "type": "object", "properties": fields, "required": required, "additionalProperties": false }),
        )
    };
    let pair = |required| object(json!({ "k": { "type": "string" }, "v": { "type": "string" } }), required);
    let operation = |id: &str, description: &str, done: Value| {
        let failed = json!({ "description": "404: no such key. 503: not applied. 504: may be applied.", "content": content(error.clone()) });
        let responses = json!({ "200": { "description": "Done.", "content": done }, "default": failed });
        json!({ "operationId": id, "tags": ["Data"], "description": description, "responses": responses })
    };
    let changed = || object(json!({ "revision": { "type": "integer" } }), &["revision"]);
    let post = |id, required| {
        let mut post = operation(id, "Sets a key.", changed());
        post["requestBody"] = json!({ "required": true, "content": pair(required) });
        post
    };

    let of_key = json!({
        "parameters": [{ "name": "key", "in": "path", "required": true, "schema": { "type": "string", "minLength": 1 } }],
        "get": operation("Data_Get", "Reads a key.", pair(&["k", "v"])),
        "post": post("Data_Set", &["v"]),
        "delete": operation("Data_Delete", "Deletes a key, if it is there.", changed()),
    });
    [
        ("/v1/data".to_owned(), json!({ "post": post("Data_Put", &["k", "v"]) })),
        ("/v1/data/{key}".to_owned(), of_key),
    ]
}
