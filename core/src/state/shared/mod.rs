//! What belongs to no single feature, and every feature may read.

pub(crate) mod alarms;
pub(crate) mod compat;
pub(crate) mod leases;
pub(crate) mod members;
pub(crate) mod owners;
pub(crate) mod sessions;

use super::{
    records::Record,
    rights::{Rights, Verdict},
    store::{Space, Store},
};
use crate::{
    level::FIRST_LEVEL,
    refuse::lacks_level,
    types::{ClusterTime, Index, LeaseId, SessionId},
};
use quorate_base::host::Hosted;
use quorate_proto::v1 as pb;
use sessions::Sessions;

/// The last ids that were assigned. No id is ever reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counters {
    /// The last id of an executor.
    pub(crate) executors: u64,
    /// The last id of a lease.
    pub(crate) leases: u64,
    /// Commands that were applied at the level of the next format.
    #[cfg(feature = "next-format")]
    pub(crate) next: u64,
}

/// Everything that a snapshot holds. All tables are derived from it.
#[derive(Clone, Debug)]
pub(crate) struct Contents {
    /// The last applied entry.
    pub(crate) index: Index,
    pub(crate) time: ClusterTime,
    /// The feature level.
    pub(crate) level: u32,
    pub(crate) counters: Counters,
    pub(crate) user_keys: Store,
    pub(crate) records: Store,
    pub(crate) sessions: Sessions,
    /// This master's code of the application: the one field that no snapshot holds.
    pub(crate) application: Option<Hosted>,
}

impl Default for Contents {
    fn default() -> Self {
        Self {
            index: Index(0),
            time: ClusterTime(0),
            level: FIRST_LEVEL,
            counters: Counters::default(),
            user_keys: Store::new(Space::User),
            records: Store::new(Space::System),
            sessions: Sessions::default(),
            application: None,
        }
    }
}

/// The tables of the records that several features decide by.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SharedTables {
    pub(crate) leases: leases::Table,
    pub(crate) owners: owners::Table,
    pub(crate) members: members::Table,
    pub(crate) alarms: alarms::Table,
    /// The operator's bound on the feature level, and when the level was last lowered.
    pub(crate) level: pb::FeatureLevel,
    /// The quota and the other limits of the users' keys.
    pub(crate) key_limits: pb::KeyLimits,
}

impl Record for pb::FeatureLevel {
    type Tables = SharedTables;

    fn changed(tables: &mut SharedTables, (): &(), new: Option<Self>) {
        tables.level = new.unwrap_or_default();
    }

    fn stored(tables: &SharedTables, (): &()) -> Option<Self> {
        Some(tables.level)
    }
}

impl Record for pb::KeyLimits {
    type Tables = SharedTables;

    fn changed(tables: &mut SharedTables, (): &(), new: Option<Self>) {
        tables.key_limits = new.unwrap_or_default();
    }

    fn stored(tables: &SharedTables, (): &()) -> Option<Self> {
        Some(tables.key_limits)
    }
}

/// What a feature sees of the state, besides its own tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View<'a> {
    /// The last applied entry.
    pub(crate) index: Index,
    /// Cluster time as of that entry.
    pub(crate) time: ClusterTime,
    /// The feature level.
    pub(crate) level: u32,
    pub(crate) user_keys: &'a Store,
    pub(crate) records: &'a Store,
    pub(crate) sessions: &'a Sessions,
    pub(crate) shared: &'a SharedTables,
    pub(crate) application: Option<&'a Hosted>,
}

impl<'a> View<'a> {
    pub(crate) const fn new(contents: &'a Contents, shared: &'a SharedTables) -> Self {
        let Contents { index, time, level, ref user_keys, ref records, ref sessions, .. } = *contents;
        Self {
            index,
            time,
            level,
            user_keys,
            records,
            sessions,
            shared,
            application: contents.application.as_ref(),
        }
    }

    pub(crate) const fn store(&self, space: Space) -> &'a Store {
        match space {
            Space::User => self.user_keys,
            Space::System => self.records,
        }
    }

    /// The highest feature level that a change may use. It is below the cluster's level once an operator has asked for a
    /// downgrade, because the entry that lowers the level may then come at any time.
    pub(crate) const fn write_level(&self) -> u32 {
        let most = self.shared.level.most;
        if most == 0 || most > self.level { self.level } else { most }
    }

    /// Refuses a change that needs a higher level than the [write level](Self::write_level). The leader has checked that too,
    /// but an operator's bound may have been applied since.
    pub(crate) fn require_level(&self, needed: u32) -> Result<(), pb::Refusal> {
        let level = self.write_level();
        if level < needed { Err(lacks_level(level, needed)) } else { Ok(()) }
    }

    /// Refuses a read or a change if the cluster has not reached this feature level.
    pub(crate) fn require_reached(&self, needed: u32) -> Result<(), pb::Refusal> {
        if self.level < needed { Err(lacks_level(self.level, needed)) } else { Ok(()) }
    }

    /// The refusal of commands that make the state larger, while the cluster lacks disk space.
    pub(crate) fn out_of_space(&self) -> Option<pb::Refusal> {
        alarms::refusal(self.shared, self.level)
    }

    /// Whether the caller may use a lease: it is the caller's own, has no owner, or does not exist.
    pub(crate) fn may_use_lease(&self, rights: &Rights<'_>, lease: Option<LeaseId>) -> bool {
        lease.and_then(|lease| self.shared.owners.user_of(lease)).is_none_or(|owner| owner == rights.name)
    }

    /// Refuses the session of another user, because a session keeps answers.
    pub(crate) fn require_own_session(&self, rights: &Rights<'_>, session: SessionId) -> Verdict {
        rights.require(
            || self.may_use_lease(rights, self.sessions.lease(session)),
            || format!("has not opened session {session}"),
        )
    }
}
