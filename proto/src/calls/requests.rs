//! A request of either package. The build script derives the conversions into [`Request`].

use crate::{
    v1,
    v2::{AnyRequest, Request, any_request},
};

impl From<v1::ClientRequest> for AnyRequest {
    fn from(request: v1::ClientRequest) -> Self {
        Self { request: Some(any_request::Request::Released(request)) }
    }
}

impl From<Request> for AnyRequest {
    fn from(request: Request) -> Self {
        Self { request: Some(any_request::Request::Added(request)) }
    }
}
