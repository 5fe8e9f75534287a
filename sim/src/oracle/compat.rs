//! For the released entry points of oracles, whose callers hand in a reply without its reason. The simulator itself does not use this.

use super::reading::refusal;
use quorate_proto::v1::{self as pb, RefusalReason};

/// Whether the text of a refusal speaks of disk space, as a reason.
pub(super) fn reason_in_text(reply: &pb::ClientReply) -> RefusalReason {
    match refusal(reply) {
        Some(refusal) if refusal.message.contains("has no more room") => RefusalReason::NoSpace,
        _ => RefusalReason::Unspecified,
    }
}
