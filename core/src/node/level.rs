//! The feature levels that this node's and its peers' programs support, and the entries of a higher level that are left in its
//! log.

use super::{Node, ticket::Ticket};
use crate::{
    command::LogCommand,
    contract::StopReason,
    level::{AWAITED_RISE_LEVEL, FIRST_LEVEL, LARGE_REQUESTS_LEVEL, REQUEST_DIGESTS_LEVEL},
    limits::REQUEST_BYTES,
    mark::{self, CodePath},
    refuse,
};
use quorate_proto::{v1 as pb, wire::Wire as _};

impl Node {
    /// The newest level that the programs of all members support, as they said since this node started or lost the connection.
    /// `None` while a member has not said so, or a change may add another one.
    pub(super) fn level_known_by_all(&self) -> Option<u32> {
        if self.raft.is_changing() {
            return None;
        }

        let members = self.state.members()?;
        let known = |node| match self.peers.level(node) {
            _ if node == self.config.node => Some(self.config.level),
            known => known,
        };

        // This node's level counts even while it leads its own removal.
        let own = core::iter::once(Some(self.config.level));
        members.membership().members().map(known).chain(own).min().flatten()
    }

    /// The level at which this node's proposals are written. Programs that support a higher one read them as well.
    pub(super) fn write_level(&self) -> u32 {
        // Until a new leader has applied the entries that it took over, one of them may still lower the level.
        if !self.lead.as_ref().is_some_and(crate::lead::LeaderState::is_active) {
            return FIRST_LEVEL;
        }
        self.state.write_level()
    }

    /// The digest of a request, if the cluster's level has those.
    pub(super) fn digest_of(&self, ticket: Ticket) -> Option<u64> {
        (self.write_level() >= REQUEST_DIGESTS_LEVEL).then_some(ticket.digest)
    }

    /// Whether this leader is too new to know if entries need digests.
    pub(super) fn may_omit_digests(&self) -> bool {
        self.config.level >= REQUEST_DIGESTS_LEVEL
            && !self.lead.as_ref().is_some_and(crate::lead::LeaderState::is_active)
    }

    /// The refusal of a command that needs a higher level than the cluster's.
    pub(super) fn is_too_new(&self, command: &LogCommand) -> Option<pb::Refusal> {
        let is_large =
            matches!(command, LogCommand::Keys { request, .. } if request.encoded_len() > REQUEST_BYTES);
        self.lacks_level(if is_large { LARGE_REQUESTS_LEVEL } else { command.level() })
    }

    /// The refusal of a request that needs this level, if the cluster is at a lower one.
    pub(super) fn lacks_level(&self, needed: u32) -> Option<pb::Refusal> {
        if needed <= self.write_level() {
            return None;
        }
        if !self.lead.as_ref().is_some_and(crate::lead::LeaderState::is_active) {
            return Some(self.unavailable("this node has just been elected"));
        }

        Some(refuse::lacks_level(self.state.write_level(), needed))
    }

    /// Whether this refusal is for a feature level that the cluster is about to reach. Every new cluster starts at the
    /// first level, and its first clients must retry instead of being told to upgrade.
    pub(super) fn is_premature(&self, refusal: &pb::Refusal) -> bool {
        let Some(lead) = &self.lead else { return false };
        if self.config.level < AWAITED_RISE_LEVEL {
            return false;
        }

        // A new leader expects the best of the members that have not reported yet, but not for long: they may be down.
        let is_new = lead.tenure(self.now.time) < self.config.timing.request_timeout;
        let reported = self.peers.levels().fold(self.config.level, u32::min);
        let Some(supported) = self.level_known_by_all().or(is_new.then_some(reported)) else { return false };

        let most = self.state.level_record().most;
        let target = if most == 0 { supported } else { supported.min(most) };
        let level = self.state.feature_level();
        (level + 1..=target).any(|needed| *refusal == refuse::lacks_level(level, needed))
    }

    /// Stops the node if its program does not support a state of this level. Returns whether it has stopped it.
    pub(super) fn stops_at(&mut self, level: u32) -> bool {
        let known = self.config.level;
        if level <= known {
            return false;
        }

        mark::reach(CodePath::LevelTooOld);
        self.stop(StopReason::TooOld { level, known });
        true
    }

    /// Stops the node if a command would set a level that its program does not support. Returns whether it has stopped it.
    pub(super) fn is_too_old(&mut self, command: &LogCommand) -> bool {
        matches!(command, LogCommand::SetLevel { level } if self.state.takes_level(*level) && self.stops_at(*level))
    }

    /// The level that a program must support to start with this node's data directory, and to receive what this node may send.
    #[must_use]
    pub fn data_level(&self) -> u32 {
        let record = self.state.level_record();
        let level = self.state.feature_level();
        if self.raft.first_index().0 <= record.lowered_at { level.max(record.lowered_from) } else { level }
    }
}
