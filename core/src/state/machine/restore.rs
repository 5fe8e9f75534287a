//! The state with which a new cluster begins when it takes over that of an old one, from a snapshot or from a data directory
//! that outlived the others.
//!
//! The old cluster may have gone on after this state, and nobody knows what it decided. So:
//!
//! * Whatever is named by the index of an entry (attempts, jobs) or by a counter (executors, leases) gets numbers that the old
//!   cluster never reached: no id is used twice.
//! * Every executor counts as lost, because it may run tasks that this state does not know. It is refused, stops its work, and
//!   registers again.
//! * No task runs before the longest lease of an executor would have expired, so that whatever the old cluster placed has
//!   ended.
//! * No segment gets more rows, because the old cluster may have filled it.
//! * Proxies, writers and query nodes are refused, and register again. Each holds its barrier for one more lease, because it
//!   may still write.
//! * Workers of a migration are offline, and no source is bound before the longest of their leases would have ended.
//! * Readers of feeds begin again, because they may have seen what is lost.
//! * Leases of keys get their whole time again. If revisions are skipped, the history of keys is given up, so that watchers begin
//!   again.
//! * The old members are forgotten.

use super::checkpoint::missing_value;
use super::{
    Features, State,
    apply::{self, ApplyContext},
};
use crate::{
    codec,
    command::LogCommand,
    config::LeaseTimes,
    entry::Entry,
    level::FEATURE_LEVEL,
    limits::{INHERITED_IDS, INHERITED_INDEXES},
    raft::membership::MemberRole,
    state::{
        feature::{Restore, RestoreStep},
        hash::{Kind, digest},
        poison::naming_panics,
        txn::{ApplyTxn, Effects},
    },
    types::{ClusterId, ClusterTime, Index, NodeId, Revision, StorageId},
};
use pb::lease::Holder;
use quorate_proto::v1 as pb;

/// What a new cluster takes over.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoreParams {
    /// How much to add to the newest revision, so that revisions which the old cluster assigned later are not assigned again.
    pub revisions: u64,
    /// Whether sessions stay, with their answers. If not, they end, and their clients learn that the outcome of their last
    /// requests is unknown.
    pub sessions: bool,
    /// The only master, if its data directory is known. `None`: the masters write themselves down when the cluster begins.
    pub alone: Option<pb::MemberRecord>,
}

/// Why a state cannot be inherited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} is {found}, and would have to grow by {by}: there are no numbers left")]
pub struct InheritError {
    /// Which number.
    pub what: &'static str,
    /// Its value.
    pub found: u64,
    /// What was to be added.
    pub by: u64,
}

/// Why a cluster should not be recovered from a data directory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryBlocker {
    /// There was no cluster yet.
    #[error(
        "its log does not say who takes part: no cluster has begun with it, so there is nothing to recover"
    )]
    NotBegun,
    /// The node is the only member already.
    #[error("node {0} is the only member already: nothing has to be recovered, start it")]
    Alone(NodeId),
    /// The node is no member.
    #[error(
        "node {0} is no member as far as its log says: it was removed, and may lack whatever came after that"
    )]
    NoMember(NodeId),
    /// The node does not vote.
    #[error(
        "node {0} is a learner as far as its log says: it never acknowledged anything, and may lack much of what was acknowledged"
    )]
    Learner(NodeId),
    /// Another data directory has replaced this one.
    #[error("this directory of node {0} was given up: another one came in its place, and decides")]
    GivenUp(NodeId),
}

impl RecoveryBlocker {
    /// Whether an operator who has nothing better may insist.
    #[must_use]
    pub const fn may_insist(&self) -> bool {
        matches!(self, Self::NoMember(_) | Self::Learner(_) | Self::GivenUp(_))
    }
}

impl State {
    /// Applies the entries of a log that follow this state, in order; earlier ones are skipped.
    ///
    /// # Errors
    /// An entry that cannot be read, with its index. The state then holds everything before it.
    pub fn replay<'a>(
        &mut self,
        entries: impl IntoIterator<Item = &'a Entry>,
    ) -> Result<(), (Index, codec::CodecError)> {
        for entry in entries {
            if entry.index <= self.contents.index {
                continue;
            }

            if entry.data.is_empty() {
                self.skip(entry.index);
                continue;
            }

            let proposal =
                codec::decode_proposal(&entry.data, FEATURE_LEVEL).map_err(|error| (entry.index, error))?;
            if let LogCommand::SetLevel { level } = proposal.command
                && proposal.caller.is_none()
                && level > FEATURE_LEVEL
                && self.takes_level(level)
            {
                let why = format!("feature level {level}: this program knows up to {FEATURE_LEVEL}");
                return Err((entry.index, codec::CodecError(why)));
            }

            let context = ApplyContext { index: entry.index };
            let applied = naming_panics(entry, || self.apply_proposal(&context, proposal));
            if let Some(why) = missing_value(&applied.reply).or(applied.blocker.as_deref()) {
                return Err((entry.index, codec::CodecError(why.to_owned())));
            }
        }
        Ok(())
    }

    /// Whether a cluster may go on with only this node, whose data directory holds this state.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check_survivor(&self, node: NodeId, storage: StorageId) -> Result<(), RecoveryBlocker> {
        let members = self.members().ok_or(RecoveryBlocker::NotBegun)?;
        let membership = members.membership();
        if membership.members().eq([node]) && !membership.is_joint() {
            return Err(RecoveryBlocker::Alone(node));
        }

        let record = members.get(node).ok_or(RecoveryBlocker::NoMember(node))?;
        // The members learn the id of a directory only when a leader has heard from it.
        if record.given_up.contains(&storage.0) || (record.storage != 0 && record.storage != storage.0) {
            return Err(RecoveryBlocker::GivenUp(node));
        }

        match membership.part(node) {
            MemberRole::Voter => Ok(()),
            MemberRole::Learner => Err(RecoveryBlocker::Learner(node)),
            MemberRole::None => Err(RecoveryBlocker::NoMember(node)),
        }
    }

    /// The state with which a new cluster begins.
    ///
    /// # Errors
    /// If a number would overflow.
    pub fn inherited(mut self, what: &RestoreParams) -> Result<Self, InheritError> {
        let indexes = INHERITED_INDEXES;
        let ids = INHERITED_IDS;
        let index = Index(plus("the index", self.contents.index.0, indexes)?);
        let mut counters = self.contents.counters;
        counters.executors = plus("the number of executors", counters.executors, ids)?;
        counters.leases = plus("the number of leases", counters.leases, ids)?;
        let revision = Revision(plus("the revision", self.contents.user_keys.revision().0, what.revisions)?);
        let records =
            Revision(plus("the records' revision", self.contents.records.revision().0, what.revisions)?);

        // Before any feature acts, so that what it writes has the new index, and a lease that it grants has a new id.
        self.contents.index = index;
        self.contents.counters = counters;

        let restore = Restore {
            keeps_sessions: what.sessions,
            only_master: what.alone.as_ref(),
            executors_stopped: self.executors_stopped(),
        };
        let mut effects = Effects::default();
        let (mut txn, mut features) = self.begin(&mut effects, 0);
        take_over(&mut txn, &mut features, &restore);

        self.contents.user_keys.raise(revision);
        self.contents.records.raise(records);
        Ok(self)
    }

    /// The id of a restored cluster that begins with this state, which was [inherited](Self::inherited) from the cluster `of`.
    /// `configured`: the id that its masters would have by their settings. `salt`: distinguishes clusters that are equal
    /// otherwise.
    #[must_use]
    pub fn heir(&self, of: ClusterId, configured: ClusterId, salt: u64) -> ClusterId {
        let state = self.hash().0.to_le_bytes();
        let hash = digest(Kind::RestoredCluster, &[of.0, configured.0, salt], &[&state]);
        ClusterId(u64::try_from(hash >> u64::BITS).unwrap_or(0).max(1))
    }

    /// When every lease has expired that the old cluster may have granted to an executor.
    fn executors_stopped(&self) -> ClusterTime {
        let default = LeaseTimes::default();
        let default = u64::try_from((default.ttl + default.grace).as_millis()).unwrap_or(u64::MAX);

        let given = self.leases().filter(|lease| matches!(lease.holder, Some(Holder::Executor(_))));
        let given = given.map(|lease| lease.ttl_ms.saturating_add(lease.grace_ms));
        self.contents.time.plus_ms(given.fold(default, u64::max))
    }
}

/// Leads the features through the steps of a restore.
fn take_over(txn: &mut ApplyTxn<'_>, features: &mut Features<'_>, restore: &Restore<'_>) {
    let old_leases = Vec::from_iter(txn.shared().leases.iter().copied());
    features.iter_mut().for_each(|feature| feature.on_restore(txn, RestoreStep::Begin, restore));

    for lease in &old_leases {
        if !features.iter_mut().any(|feature| feature.carry_over_lease(txn, lease, restore)) {
            apply::end_lease(txn, features, lease);
        }
    }

    for step in [RestoreStep::Fence, RestoreStep::Resume] {
        features.iter_mut().for_each(|feature| feature.on_restore(txn, step, restore));
    }
}

/// Adds `by` to the number that `what` names; fails on overflow.
fn plus(what: &'static str, found: u64, by: u64) -> Result<u64, InheritError> {
    found.checked_add(by).ok_or(InheritError { what, found, by })
}
