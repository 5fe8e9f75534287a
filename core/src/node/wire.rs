//! A client's request in the form in which it arrived, which is kept so that it can be forwarded.

use crate::{
    command::{LogCommand, RequestId, request_limit},
    config::LeaseTimes,
    level::LARGE_REQUESTS_LEVEL,
    limits::REQUEST_BYTES,
    query::Query,
};
use quorate_proto::{
    v1::{self as pb, client_request::Body},
    v2::{self, request::Body as BodyV2},
    wire::Wire as _,
};

/// A request of either API package.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each forwarded put an allocation")]
pub(super) enum Request {
    V1(pb::ClientRequest),
    V2(Box<v2::Request>),
}

impl Request {
    /// Validates the request, and returns its id and its command. `None`: it is a [query](Self::query).
    pub(super) fn command(
        &self,
        lease: &LeaseTimes,
    ) -> Result<Option<(Option<RequestId>, LogCommand)>, pb::Refusal> {
        match self {
            Self::V1(request) => LogCommand::from_v1(request, lease),
            Self::V2(request) => LogCommand::from_v2(request),
        }
    }

    pub(super) fn query(&self) -> Query<'_> {
        match self {
            Self::V1(request) => Query::from_v1(request.body.as_ref()),
            Self::V2(request) => Query::from_v2(request.body.as_ref()),
        }
    }

    pub(super) fn encoded_len(&self) -> usize {
        match self {
            Self::V1(request) => request.encoded_len(),
            Self::V2(request) => request.encoded_len(),
        }
    }

    /// The most bytes that the request may have in a cluster at this feature level.
    pub(super) const fn size_limit(&self, level: u32) -> usize {
        match self {
            // Masters of a lower level would not even read a large request that is forwarded to them.
            Self::V1(request) if level >= LARGE_REQUESTS_LEVEL => request_limit(request),
            Self::V1(_) | Self::V2(_) => REQUEST_BYTES,
        }
    }

    pub(super) const fn opens_session(&self) -> bool {
        matches!(self, Self::V1(pb::ClientRequest { body: Some(Body::OpenSession(_)) }))
    }

    /// Whether the request cancels a job, and leaves the timeout to the job's own settings.
    pub(super) const fn omits_cancel_timeout(&self) -> bool {
        matches!(self, Self::V1(pb::ClientRequest { body: Some(Body::CancelJob(it)) }) if it.timeout_ms == 0)
    }

    /// Whether the request has no id, and may do harm if it is applied twice.
    pub(super) fn is_unrepeatable(&self) -> bool {
        match self {
            Self::V1(request) => matches!(&request.body, Some(Body::Keys(call)) if is_unrepeatable(call)),
            Self::V2(request) => matches!(request.body, Some(BodyV2::PutBatch(_))),
        }
    }
}

/// Whether a call without a request id may do harm if it is applied twice.
pub(super) fn is_unrepeatable(call: &pb::KeysRequest) -> bool {
    !call.only_reads() && !call.is_keep_alive()
}
