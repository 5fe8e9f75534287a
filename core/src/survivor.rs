//! A data directory that outlived the majority of its cluster, and the new cluster that starts from it.

use crate::{
    codec::CodecError,
    contract::Recovered,
    entry::{HardState, LogPosition, Voters},
    limits::LOST_REVISIONS,
    state::{InheritError, RecoveryBlocker, RestoreParams, State},
    types::{ClusterId, Index, NodeId, StorageId, Term},
};
use quorate_proto::v1 as pb;

pub use crate::state::poison::command_kind;

/// The content of a data directory, with its whole log applied.
#[derive(Clone, Debug)]
pub struct RecoverySource {
    /// The node that the directory belongs to.
    pub node: NodeId,
    /// The directory's own id.
    pub storage: StorageId,
    /// The cluster that the directory belongs to.
    pub cluster: ClusterId,
    /// The newest hard state. Entries up to its `commit` are known to be committed; later ones may be.
    pub hard_state: HardState,
    /// The last entry.
    pub last: LogPosition,
    /// The state after that entry.
    pub state: State,
}

/// The former name of [`RecoverySource`].
pub use RecoverySource as Survivor;

/// The start of a new cluster that takes over the state of another one.
#[derive(Clone, Debug)]
pub struct RestoredCluster {
    /// The new cluster's id. It differs from the old one, so that both clusters ignore each other's messages.
    pub cluster: ClusterId,
    /// The position after which the new log begins. If it continues a log, the term is higher than any that the source has seen.
    pub at: LogPosition,
    /// The data directories of its voters. Empty: the founders still have to find each other.
    pub voters: Voters,
    /// The state at that position.
    pub state: State,
}

/// The former name of [`RestoredCluster`].
pub use RestoredCluster as Heir;

impl RestoredCluster {
    /// The start of a new cluster from a saved snapshot: all keys and records, without the clients' sessions. `from`: the old
    /// cluster; `configured`: the id that the founders would have by their settings; `term`: the snapshot's; `revisions`: how
    /// much to add to the newest revision of the keys.
    ///
    /// # Errors
    /// If a number would overflow.
    pub fn of_snapshot(
        (from, configured): (ClusterId, ClusterId),
        term: Term,
        state: State,
        revisions: u64,
    ) -> Result<Self, InheritError> {
        let state = state.inherited(&RestoreParams { revisions, sessions: false, alone: None })?;
        let cluster = state.heir(from, configured, 0);
        let at = LogPosition { term, index: state.index() };
        Ok(Self { cluster, at, voters: Voters::new(), state })
    }

    /// The hard state of the new cluster's data directories.
    #[must_use]
    pub const fn hard_state(&self) -> HardState {
        HardState { term: self.at.term, vote: None, commit: self.at.index }
    }
}

impl RecoverySource {
    /// Applies the whole log of a data directory, also entries that may not be committed: no other member is left to ask, and
    /// they may have been acknowledged.
    ///
    /// # Errors
    /// An entry that cannot be read, with its index.
    pub fn of(
        (cluster, node, storage): (ClusterId, NodeId, StorageId),
        recovered: Recovered,
    ) -> Result<Self, (Index, CodecError)> {
        Self::hosting(None, (cluster, node, storage), recovered)
    }

    /// Like [`of`](Self::of), for a log that may have the entries of a user's application.
    ///
    /// # Errors
    /// An entry that cannot be read, or that needs another application, with its index.
    pub fn hosting(
        application: Option<quorate_base::host::Hosted>,
        (cluster, node, storage): (ClusterId, NodeId, StorageId),
        recovered: Recovered,
    ) -> Result<Self, (Index, CodecError)> {
        let Recovered { hard_state, start, entries, snapshot, .. } = recovered;
        let last = entries.last().map_or(start, |entry| entry.position());

        let of_log = |at: LogPosition| {
            let place =
                at.index.0.checked_sub(start.index.0 + 1).and_then(|place| usize::try_from(place).ok());
            place.and_then(|place| entries.get(place)).is_some_and(|entry| entry.position() == at)
        };
        // A snapshot that was received just before a crash replaces the log, if the log does not lead to it.
        let follows = snapshot.as_ref().is_none_or(|it| it.at.index <= start.index || of_log(it.at));

        let at = snapshot.as_ref().map(|snapshot| snapshot.at);
        let mut state = snapshot.map(|snapshot| snapshot.state).unwrap_or_default();
        state.host(application);
        if follows {
            state.replay(entries.iter())?;
        }

        let last = if follows { last } else { at.unwrap_or(last) };
        Ok(Self { node, storage, cluster, hard_state, last, state })
    }

    /// Checks whether a new cluster may start from this directory.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check(&self) -> Result<(), RecoveryBlocker> {
        self.state.check_survivor(self.node, self.storage)
    }

    /// The start of a new cluster with this node as its only member, which keeps everything in its log. `configured`: the id
    /// that its masters would have by their settings; `storage`: a new random id for the data directory.
    ///
    /// # Errors
    /// If a number would overflow.
    pub fn alone(self, configured: ClusterId, storage: StorageId) -> Result<RestoredCluster, InheritError> {
        self.alone_skipping(configured, storage, 0)
    }

    /// Like [`alone`](Self::alone), but skips this many revisions, which lost writes may have used.
    ///
    /// # Errors
    /// If a number would overflow.
    pub fn alone_skipping(
        self,
        configured: ClusterId,
        storage: StorageId,
        revisions: u64,
    ) -> Result<RestoredCluster, InheritError> {
        self.alone_with(configured, storage, RestoreParams { revisions, sessions: true, alone: None })
    }

    /// Like [`alone`](Self::alone), for a log whose end was dropped. It skips the revisions that clients may have
    /// seen, and ends all sessions, because a client would otherwise retry a dropped request.
    ///
    /// # Errors
    /// If a number would overflow.
    pub fn alone_after_cut(
        self,
        configured: ClusterId,
        storage: StorageId,
    ) -> Result<RestoredCluster, InheritError> {
        self.alone_with(
            configured,
            storage,
            RestoreParams { revisions: LOST_REVISIONS, sessions: false, alone: None },
        )
    }

    fn alone_with(
        self,
        configured: ClusterId,
        storage: StorageId,
        params: RestoreParams,
    ) -> Result<RestoredCluster, InheritError> {
        let Self { node, cluster: old, hard_state, last, state, .. } = self;
        let known = state.members().and_then(|members| members.get(node)).cloned();
        let alone = pb::MemberRecord {
            id: node.0,
            storage: storage.0,
            replaced: false,
            given_up: Vec::new(),
            ..known.unwrap_or_default()
        };
        let state = state.inherited(&RestoreParams { alone: Some(alone), ..params })?;

        // The new cluster's id depends on the storage id: two directories that are recovered separately become two clusters, even
        // if they hold the same.
        let cluster = state.heir(old, configured, storage.0);
        let term = Term(hard_state.term.max(last.term).0.saturating_add(1));
        let at = LogPosition { term, index: state.index() };
        Ok(RestoredCluster { cluster, at, voters: [(node, storage)].into(), state })
    }
}
