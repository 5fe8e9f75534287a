//! Refusals on the wire: a gRPC code and text for every client, and the refusal itself in the details for Quorate's own.
//!
//! The details are a `google.rpc.Status`, as gRPC's richer error model requires: Go reports anything else as an internal error,
//! and Python raises an exception. The first release put the bare refusal there and reads only that. The bytes cannot serve both,
//! because field 1 is a code in each, with different values. So the user agent tells which form a client gets
//! (`net/src/shared/serving/released.rs`), and [`refusal_of`] reads both.

use crate::limits::REFUSAL_BYTES;
use bytes::Bytes;
use prost::Message;
use quorate_proto::v1 as pb;
use tonic::{Code, Status};

/// A refusal without a leader.
#[must_use]
pub fn refusal(code: pb::RefusalCode, message: impl Into<String>) -> pb::Refusal {
    pb::Refusal { code: code.into(), message: message.into(), leader: 0 }
}

/// The gRPC code of a refusal.
#[must_use]
pub const fn grpc_code(code: pb::RefusalCode) -> Code {
    match code {
        pb::RefusalCode::Invalid => Code::InvalidArgument,
        pb::RefusalCode::NotFound => Code::NotFound,
        pb::RefusalCode::AlreadyExists => Code::AlreadyExists,
        pb::RefusalCode::Precondition | pb::RefusalCode::Stale => Code::FailedPrecondition,
        pb::RefusalCode::Exhausted => Code::ResourceExhausted,
        pb::RefusalCode::Unavailable => Code::Unavailable,
        pb::RefusalCode::SessionExpired => Code::Aborted,
        pb::RefusalCode::Unauthenticated => Code::Unauthenticated,
        pb::RefusalCode::Denied => Code::PermissionDenied,
        pb::RefusalCode::Unspecified => Code::Unknown,
    }
}

/// A refusal as the answer of a service: code and text for every client, the refusal itself in the details. A text that may be
/// too long for a client's header limit loses its middle.
#[must_use]
pub fn status_of(refusal: &pb::Refusal) -> Status {
    let code = grpc_code(refusal.code());
    let message = shortened(&refusal.message);

    // Some clients check that code and text equal those in the details, so both are there. The refusal inside does not repeat the
    // text.
    let own = pb::Refusal { message: String::new(), ..refusal.clone() };
    let own = Any { type_url: REFUSAL_TYPE.to_owned(), value: own.encode_to_vec().into() };
    let rich = RichStatus { code: code.into(), message: message.clone(), details: vec![own] };
    Status::with_details(code, message, rich.encode_to_vec().into())
}

/// The refusal in an answer, of this release or an earlier one. `None`: the status is not a refusal of a Quorate process, but of
/// the transport.
#[must_use]
pub fn refusal_of(status: &Status) -> Option<pb::Refusal> {
    if status.details().is_empty() {
        return None;
    }

    let rich = RichStatus::decode(status.details()).ok();
    let refusal = match rich.and_then(|rich| rich.details.into_iter().find(|it| it.type_url == REFUSAL_TYPE))
    {
        Some(own) => {
            pb::Refusal { message: status.message().to_owned(), ..pb::Refusal::decode(own.value).ok()? }
        }
        None => pb::Refusal::decode(status.details()).ok()?,
    };

    (refusal.code() != pb::RefusalCode::Unspecified).then_some(refusal)
}

/// Converts an answer to the first release's form, which has the bare refusal as its details.
#[doc(hidden)]
pub fn with_bare_details(status: &Status) -> Option<Status> {
    let refusal = refusal_of(status)?;
    Some(Status::with_details(status.code(), status.message(), refusal.encode_to_vec().into()))
}

/// The type name of a refusal in the details.
const REFUSAL_TYPE: &str = "type.googleapis.com/quorate.v1.Refusal";

/// `google.rpc.Status`, the content of `grpc-status-details-bin`.
#[derive(Clone, PartialEq, Message)]
struct RichStatus {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    #[prost(message, repeated, tag = "3")]
    details: Vec<Any>,
}

/// `google.protobuf.Any`.
#[derive(Clone, PartialEq, Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// Cuts the middle out of a long message. Keeps the beginning, which says what is wrong, and the end, which says what would
/// be right.
fn shortened(message: &str) -> String {
    if message.len() <= REFUSAL_BYTES {
        return message.to_owned();
    }

    let end = message.ceil_char_boundary(message.len() - REFUSAL_BYTES / 3);
    let start = message.floor_char_boundary(REFUSAL_BYTES - REFUSAL_BYTES / 3 - CUT.len());
    format!("{}{CUT}{}", &message[..start], &message[end..])
}

/// Replaces what was left out.
const CUT: &str = " [...] ";

/// A status as one line for people: its code, its text and its causes.
#[must_use]
pub fn describe(status: &Status) -> String {
    let mut text = format!("{:?}: {}", status.code(), status.message());
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        let more = error.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        source = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_survives_conversion_to_a_status_and_back() {
        for code in 1..=8 {
            let code = pb::RefusalCode::try_from(code).unwrap();
            let refused =
                pb::Refusal { code: code.into(), message: "slots is 0: 1 to 1,000".into(), leader: 3 };
            let status = status_of(&refused);
            assert_ne!(status.code(), Code::Internal, "{code:?} is no bug");
            assert_ne!(status.code(), Code::Unknown, "{code:?} has a code");
            assert_eq!(status.message(), refused.message);
            assert_eq!(refusal_of(&status), Some(refused));
        }
    }

    /// Decodes as the first release does.
    fn released(status: &Status) -> Option<pb::Refusal> {
        pb::Refusal::decode(status.details()).ok().filter(|it| it.code() != pb::RefusalCode::Unspecified)
    }

    #[test]
    fn a_status_has_standard_details_and_bare_ones_for_the_first_release() {
        let refused = pb::Refusal { leader: 3, ..refusal(pb::RefusalCode::NotFound, "job j: there is none") };
        let status = status_of(&refused);
        let rich = RichStatus::decode(status.details()).unwrap();
        assert_eq!((rich.code, rich.message.as_str()), (i32::from(status.code()), status.message()));
        assert_eq!(rich.details[0].type_url, "type.googleapis.com/quorate.v1.Refusal");
        assert_eq!(released(&status), None, "it would take this for a broken connection");
        let bare = with_bare_details(&status).unwrap();
        assert_eq!((bare.code(), bare.message()), (status.code(), status.message()));
        assert_eq!(released(&bare).as_ref(), Some(&refused));
        // This release also reads what the first one answers.
        assert_eq!(refusal_of(&bare), Some(refused));
        assert_eq!(
            refusal_of(&Status::with_details(
                Code::NotFound,
                "",
                RichStatus::default().encode_to_vec().into()
            )),
            None
        );
    }

    #[test]
    fn a_long_refusal_fits_into_the_headers_and_keeps_both_ends() {
        // Each of its bytes takes three in the header.
        let message = format!("key is {}: 1 to 4096 bytes", "\u{e4}".repeat(4_096));
        let status = status_of(&refusal(pb::RefusalCode::Invalid, message));
        assert!(status.message().starts_with("key is") && status.message().ends_with(": 1 to 4096 bytes"));
        for status in [with_bare_details(&status).unwrap(), status] {
            let mut headers = tonic::codegen::http::HeaderMap::new();
            status.add_header(&mut headers).unwrap();
            let bytes: usize =
                headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
            assert!(bytes < 7 * 1024, "{bytes}: clients take 8 KiB by default");
        }
    }

    #[test]
    fn refusals_have_the_documented_grpc_codes() {
        let documented = [
            (pb::RefusalCode::Invalid, Code::InvalidArgument),
            (pb::RefusalCode::NotFound, Code::NotFound),
            (pb::RefusalCode::AlreadyExists, Code::AlreadyExists),
            (pb::RefusalCode::Precondition, Code::FailedPrecondition),
            (pb::RefusalCode::Exhausted, Code::ResourceExhausted),
            (pb::RefusalCode::Unavailable, Code::Unavailable),
            (pb::RefusalCode::SessionExpired, Code::Aborted),
            (pb::RefusalCode::Stale, Code::FailedPrecondition),
        ];
        for (refused, code) in documented {
            assert_eq!(grpc_code(refused), code);
        }
    }

    #[test]
    fn a_status_with_foreign_details_is_no_refusal() {
        assert_eq!(refusal_of(&Status::unavailable("connection reset")), None);
        let strange = Status::with_details(Code::Unavailable, "", vec![0xFF, 0x01, 0x02].into());
        assert_eq!(refusal_of(&strange), None);
        let empty =
            Status::with_details(Code::Unavailable, "", pb::Refusal::default().encode_to_vec().into());
        assert_eq!(refusal_of(&empty), None);
    }
}
