//! Translates a `quorate.v2` request to `quorate.v1` where a master or the cluster is below feature level 10.

use super::{Node, wire::Request};
use crate::{lead::LeaderState, level::V2_LEVEL, query::Query, refuse::lacks_level};
use quorate_proto::v1 as pb;

impl Node {
    /// The request to route instead of this one, if it cannot be served in its own package.
    pub(super) fn fallback(
        &self,
        request: &Request,
        has_command: bool,
    ) -> Result<Option<Request>, pb::Refusal> {
        let Request::V2(message) = request else { return Ok(None) };

        // Below the level, the heartbeat of a participant is a change.
        let is_change = has_command || matches!(request.query(), Query::ParticipantHeartbeat(_));
        if self.takes_v2(is_change)? {
            return Ok(None);
        }

        let translated = message.to_released()?.ok_or_else(|| self.lacks_v2_level())?;
        Ok(Some(Request::V1(translated)))
    }

    /// Whether a request stays one of `quorate.v2` here. A follower leaves that to a leader that can tell,
    /// because its own state may be behind.
    fn takes_v2(&self, is_change: bool) -> Result<bool, pb::Refusal> {
        if self.config.level < V2_LEVEL {
            return Ok(false);
        }

        match self.raft.leader() {
            Some(leader) if leader == self.config.node => {
                // A new leader does not know the level yet, and asks its client to try again.
                let knows_level = self.lead.as_ref().is_some_and(LeaderState::is_active);
                Ok(!is_change || !knows_level || self.write_level() >= V2_LEVEL)
            }
            Some(leader) if self.peers.level(leader).is_some() => Ok(self.shares_v2_with(leader)),
            // A leader of level 10 would answer the request of `quorate.v1` without a worker's orders, or
            // refuse to drop a tail.
            Some(_) => Err(self.unavailable("this node does not lead, and has not heard from the leader")),
            // Nobody takes the request, in either package.
            None => Ok(true),
        }
    }

    /// The refusal of a request that no request of `quorate.v1` can stand for.
    fn lacks_v2_level(&self) -> pb::Refusal {
        let level = self.state.write_level();
        if level >= V2_LEVEL {
            // The leader runs an older program, so this state lacks the entry that has lowered the level.
            return self.unavailable("this node does not lead, and is behind the leader");
        }
        lacks_level(level, V2_LEVEL)
    }
}
