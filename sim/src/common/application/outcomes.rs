//! What a master's reply means for a client of an application.

use super::Outcome;
use quorate_proto::{
    calls::CallV2 as _,
    v1::{self as pb, client_reply::Body},
    v2::{self, application_reply},
};

/// After any other refusal, an earlier try of the request may have been applied.
pub(crate) fn outcome_of_refusal(code: pb::RefusalCode, message: String) -> Outcome<String, String> {
    match code {
        pb::RefusalCode::Precondition | pb::RefusalCode::Invalid => Outcome::Refused(message),
        _ => Outcome::Unknown,
    }
}

pub(crate) fn outcome_of_reply(reply: &pb::ClientReply) -> Outcome<String, String> {
    if let Some(Body::Refusal(refusal)) = &reply.body {
        return outcome_of_refusal(refusal.code(), refusal.message.clone());
    }

    let decoded = v2::CallApplicationRequest::reply(v2::Reply::new(reply.clone(), v2::ReplyTail::default()));
    match decoded.and_then(|it| it.outcome) {
        Some(application_reply::Outcome::Reply(json)) => Outcome::Done(json),
        Some(application_reply::Outcome::Rejection(json)) => Outcome::Rejected(json),
        _ => panic!("a request for the application is answered with {reply:?}"),
    }
}
