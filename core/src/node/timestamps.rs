//! Answers requests for timestamps.

use super::Node;
use crate::{
    level::TIMESTAMPS_LEVEL,
    mark::{self, CodePath},
};
use pb::client_reply::Body;
use quorate_proto::v1 as pb;

impl Node {
    /// Gives out timestamps. A majority has confirmed, since they were asked for, that this node leads. `None`: the request waits
    /// until the bound is higher, which the leader proposes now.
    pub(super) fn allocate_timestamps(&mut self, count: u32) -> Option<Result<pb::ClientReply, pb::Refusal>> {
        if let Some(refusal) = self.lacks_level(TIMESTAMPS_LEVEL) {
            return Some(Err(refusal));
        }

        // A node that does not lead writes at the first level, so it was refused above.
        let lead = self.lead.as_mut()?;
        let first = lead.timestamps.allocate(self.now.wall_ms, self.state.timestamp_bound(), count);
        let Some(first) = first else {
            mark::reach(CodePath::TimestampsWait);
            if let Some((kind, command)) = lead.timestamp_bound_due(&self.state) {
                self.propose_tracked(kind, command);
            }
            return None;
        };

        let body = Body::AllocateTimestamps(pb::AllocateTimestampsReply { first: first.0, count });
        Some(Ok(pb::ClientReply { index: self.state.index().0, body: Some(body) }))
    }
}
