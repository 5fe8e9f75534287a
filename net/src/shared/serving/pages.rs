//! Answers of plain HTTP: their headers, and failures as JSON.

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    HeaderMap, Response, StatusCode,
    header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE},
};
use serde_json::{Value, json};
use tonic::{Code, Status, body::Body};

pub(crate) const JSON: &str = "application/json";
pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const JSON_LINES: &str = "application/x-ndjson";
pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The content security policy of every page. With trusted types required, a browser refuses to turn any text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

pub(crate) fn page(code: StatusCode, kind: &'static str, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(text.into())));
    *response.status_mut() = code;
    for (name, value) in [
        ("content-type", kind),
        ("x-content-type-options", "nosniff"),
        ("content-security-policy", POLICY),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"))
}

/// A failure, in the protocol of the request with these headers.
pub(crate) fn turned_away(request: &HeaderMap, status: Status) -> Response<Body> {
    failed(is_grpc(request), status)
}

pub(crate) fn failed(is_grpc: bool, status: Status) -> Response<Body> {
    if is_grpc {
        return status.into_http();
    }

    let mut response = page(http_code(status.code()), JSON, failure(&status).to_string());
    // Not `Basic`: a browser would remember the password, and send it for any page.
    response.headers_mut().extend(
        (status.code() == Code::Unauthenticated)
            .then_some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))),
    );
    response.extensions_mut().insert(status.code());
    response
}

/// A failure as JSON. The text is there twice: older clients read `error`, newer ones `message`.
pub(crate) fn failure(status: &Status) -> Value {
    let mut failure =
        json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() });
    if let Some(refused) = crate::errors::refusal_of(status) {
        failure["reason"] = refused.code().as_str_name().into();
    }
    failure
}

/// The HTTP status for a gRPC code, as in `google/rpc/code.proto`. The exception is 412 for a failed precondition: etcd up to 3.5
/// sends that, and its clients tell it from 400.
const fn http_code(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
