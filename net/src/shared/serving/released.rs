//! Makes refusals readable for clients of the first release, which understands only the bare refusal in the details (see
//! [`errors`](crate::errors)).
//!
//! That release sends the plain user agent of `tonic`. Clients with another user agent, such as this release or other libraries,
//! get the details of gRPC's richer error model.

use crate::errors::with_bare_details;
use futures::{FutureExt, future::BoxFuture};
use http_body_util::BodyExt;
use std::{
    convert::Infallible,
    task::{Context, Poll},
};
use tonic::{
    Status,
    body::Body,
    codegen::{
        Service,
        http::{HeaderMap, Request, Response, header::USER_AGENT},
    },
    server::NamedService,
};

/// Wraps a service so that the first release can read its refusals.
#[derive(Clone, Debug)]
pub(crate) struct Readable<S>(pub(crate) S);

impl<S: NamedService> NamedService for Readable<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Readable<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let released = is_released(request.headers());
        let answer = self.0.call(request);
        if !released {
            return answer.boxed();
        }
        answer.map(|answer| answer.map(bare)).boxed()
    }
}

fn is_released(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|name| name.as_bytes().starts_with(b"tonic/"))
}

/// Converts a refusal, which is in the headers if the reply has no message, and otherwise in the trailers.
fn bare(answer: Response<Body>) -> Response<Body> {
    let (mut parts, body) = answer.into_parts();
    bare_details(&mut parts.headers);
    let body = body.map_frame(|mut frame| {
        if let Some(trailers) = frame.trailers_mut() {
            bare_details(trailers);
        }
        frame
    });
    Response::from_parts(parts, Body::new(body))
}

fn bare_details(headers: &mut HeaderMap) {
    if let Some(status) = Status::from_header_map(headers).as_ref().and_then(with_bare_details) {
        // Cannot fail for its length: the details are shorter than before.
        let _ = status.add_header(headers);
    }
}
