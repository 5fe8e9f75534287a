//! What a client does at a master of version 0.3.0 or older, which has no `quorate.v2`.

use crate::errors::refusal;
use quorate_base::level::V2_LEVEL;
use quorate_proto::{
    v1 as pb,
    v2::{self, any_request::Request},
};
use tonic::{Code, Status};

/// Whether a stream to `quorate.v2.Calls` has ended because its master lacks that service. Then none of its requests was read.
pub(super) fn lacks_calls(status: &Status) -> bool {
    status.code() == Code::Unimplemented
}

/// The request of `quorate.v1` that does the same, with the same request id.
pub(super) fn lowered(request: v2::AnyRequest, endpoint: &str) -> Result<pb::ClientRequest, pb::Refusal> {
    match request.request {
        Some(Request::Released(released)) => Ok(released),
        Some(Request::Added(added)) => added.to_released()?.ok_or_else(|| {
            let why = format!(
                "the master at {endpoint} is of version 0.3.0 or older, and this needs feature level {V2_LEVEL}: upgrade all masters"
            );
            refusal(pb::RefusalCode::Invalid, why)
        }),
        None => Ok(pb::ClientRequest::default()),
        Some(other) => unreachable!("the client does not send {other:?}"),
    }
}
