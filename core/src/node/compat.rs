//! What the messages of `quorate.v1` between masters say without a field for it. Released programs depend on these encodings.

use quorate_proto::v1::{self as pb, RefusalCode, RefusalReason};

/// What a follower asks the leader for.
#[allow(
    clippy::large_enum_variant,
    reason = "it is matched at once, and a box would cost each request an allocation"
)]
pub(super) enum Forward {
    /// The answer to a client's request.
    Request(pb::ClientRequest),
    /// The index at which it may answer reads itself.
    ReadIndex,
}

impl Forward {
    /// Reads the field `request` of a forwarded request.
    pub(super) fn of(request: Option<pb::ClientRequest>) -> Self {
        request.map_or(Self::ReadIndex, Self::Request)
    }
}

/// The message that is read as [`Forward::ReadIndex`].
pub(super) const fn read_index_request(id: u64) -> pb::ForwardRequest {
    pb::ForwardRequest { id, request: None, caller: None }
}

/// Programs below [`SAFEGUARDS_LEVEL`](crate::level::SAFEGUARDS_LEVEL) send no reason, so it is read from their texts.
///
/// Those programs read this program's texts in the same way, so the texts must keep the words that are matched here.
pub(super) fn reason_in_text(refusal: &pb::Refusal) -> RefusalReason {
    const NOT_PROPOSED: [&str; 3] =
        ["this node does not lead", "this node has just been elected", "leadership is being handed"];

    let text = &refusal.message;
    match refusal.code() {
        RefusalCode::Unavailable if NOT_PROPOSED.iter().any(|start| text.starts_with(start)) => {
            RefusalReason::NotProposed
        }
        RefusalCode::Exhausted if text.contains("no more room") => RefusalReason::NoSpace,
        RefusalCode::Exhausted if text.ends_with("later") => RefusalReason::Busy,
        _ => RefusalReason::Unspecified,
    }
}
