//! Refusals, one function for each code.

use pb::RefusalCode;
use quorate_proto::v1 as pb;

const fn refusal(code: RefusalCode, message: String) -> pb::Refusal {
    pb::Refusal { code: code as i32, message, leader: 0 }
}

/// A field has a value that it cannot have.
pub(crate) const fn invalid(message: String) -> pb::Refusal {
    refusal(RefusalCode::Invalid, message)
}

/// There is no such thing.
pub(crate) const fn not_found(message: String) -> pb::Refusal {
    refusal(RefusalCode::NotFound, message)
}

/// The name is taken.
pub(crate) const fn already_exists(message: String) -> pb::Refusal {
    refusal(RefusalCode::AlreadyExists, message)
}

/// The state of the object does not allow it.
pub(crate) const fn precondition(message: String) -> pb::Refusal {
    refusal(RefusalCode::Precondition, message)
}

/// A limit is reached.
pub(crate) const fn exhausted(message: String) -> pb::Refusal {
    refusal(RefusalCode::Exhausted, message)
}

/// This master cannot answer now.
pub(crate) const fn unavailable(message: String) -> pb::Refusal {
    refusal(RefusalCode::Unavailable, message)
}

/// The session is not known, or has forgotten so old a request.
pub(crate) const fn session_expired(message: String) -> pb::Refusal {
    refusal(RefusalCode::SessionExpired, message)
}

/// Something newer has replaced what the request refers to.
pub(crate) const fn stale(message: String) -> pb::Refusal {
    refusal(RefusalCode::Stale, message)
}

/// The request needs a higher feature level than the cluster has.
pub(crate) fn lacks_level(level: u32, needed: u32) -> pb::Refusal {
    invalid(format!(
        "the cluster is at feature level {level}, and this needs {needed}: upgrade all masters, or run `quorate level release`"
    ))
}
