//! The replies to the requests about a user's application.

use super::CallV2;
use crate::{
    v1::client_reply::Body,
    v2::{self, Reply, application_reply::Outcome},
};

impl Reply {
    /// A session keeps only replies of `quorate.v1`, so the one with a flag and a value carries the outcome.
    fn into_application_reply(self) -> Option<v2::ApplicationReply> {
        let Body::CompareAndSet(carrier) = self.released?.body? else { return None };
        let json = String::from_utf8(carrier.current?.value.into()).ok()?;
        let outcome = if carrier.succeeded { Outcome::Reply(json) } else { Outcome::Rejection(json) };
        Some(v2::ApplicationReply { outcome: Some(outcome) })
    }
}

impl CallV2 for v2::CallApplicationRequest {
    type Reply = v2::ApplicationReply;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        reply.into_application_reply()
    }
}

impl CallV2 for v2::QueryApplicationRequest {
    type Reply = v2::ApplicationReply;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        reply.into_application_reply()
    }
}

impl CallV2 for v2::ApplicationStatusRequest {
    type Reply = v2::ApplicationStatus;

    fn reply(reply: Reply) -> Option<Self::Reply> {
        reply.tail?.application.map(|status| *status)
    }
}
