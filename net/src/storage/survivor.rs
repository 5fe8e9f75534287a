//! Examines the directory of a master that survived the loss of its cluster's majority, and makes a new cluster from it.

use super::{
    choice::begin,
    differs,
    disk::Disk,
    error::{OpenError, StorageError},
    heir::{self, Heir},
    identity::Identity,
    lineage::ClusterOrigin,
    own,
    recovery::Torn,
    snapshots::SnapshotStore,
};
use quorate_application::Hosted;
use quorate_core::{
    codec,
    command::LogCommand,
    contract::{Entry, LogPosition, Recovered, Snapshot},
    level::FEATURE_LEVEL,
    state::{self, InheritError, RecoveryBlocker},
    types::{Index, StorageId},
};
use quorate_proto::v1 as pb;
use std::{ops::RangeInclusive, sync::Arc};

/// The content of a directory after applying its whole log.
#[derive(Clone, Debug)]
pub struct Survivor {
    /// The owner of the directory.
    pub identity: Identity,
    /// The state and the members after applying the whole log.
    pub held: state::RecoverySource,
    /// The newest intact snapshot.
    pub snapshot: Option<LogPosition>,
    /// Interrupted writes, which were never acknowledged.
    pub torn: Vec<Torn>,
    /// The text that was recorded when its state was found to differ from the majority's. Do not use such a directory.
    pub differs: Option<String>,
    lineage: Option<ClusterOrigin>,
    /// The end of the log that an operator has asked to leave out.
    dropped: Vec<Entry>,
    skipped_revisions: u64,
}

/// Why a directory was not examined or recovered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SurvivorError {
    /// The directory cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The directory cannot be written. It is unchanged, or already the new one.
    #[error(transparent)]
    Write(#[from] StorageError),
    /// An entry of the log has an unknown version, or needs a value that is damaged.
    #[error(
        "the entry at {index} cannot be read ({what}): run a version that knows it, or, if a file is damaged, use another \
         master's directory"
    )]
    Entry {
        /// Its index.
        index: Index,
        /// What does not decode.
        what: String,
    },
    /// A cluster should not continue with this directory.
    #[error(transparent)]
    Unfit(#[from] RecoveryBlocker),
    /// The state cannot be taken over.
    #[error(transparent)]
    Inherit(#[from] InheritError),
}

static APPLICATION: std::sync::OnceLock<Hosted> = std::sync::OnceLock::new();

/// Sets the application with which this process applies the logs that it examines. Only the first call has an effect.
#[doc(hidden)]
pub fn examine_with(application: Hosted) {
    APPLICATION.get_or_init(|| application);
}

/// Reads everything in a directory, as a start does, and applies its whole log. Changes nothing.
///
/// # Errors
/// Like [`Storage::open`](super::Storage::open); or an entry cannot be read.
pub fn examine(disk: &Arc<dyn Disk>) -> Result<Survivor, SurvivorError> {
    let identity = own::identity(&**disk)?;
    examine_beside(&SnapshotStore::new(Arc::clone(disk), identity))
}

/// Like [`examine`], for the directory of this snapshot store.
pub(super) fn examine_beside(store: &SnapshotStore) -> Result<Survivor, SurvivorError> {
    examine_before(store, None, None).map(|(survivor, _)| survivor)
}

/// Whether an entry changes keys, and so can fail only for lack of a value.
fn changes_keys(entry: &Entry) -> bool {
    codec::decode_proposal(&entry.data, FEATURE_LEVEL).is_ok_and(|proposal| {
        matches!(proposal.command, LogCommand::Keys { .. } | LogCommand::CompareAndSet { .. })
    })
}

/// The same, but the log ends before the entry `failed` if that has lacked a value. Also returns the entries that are left out.
/// The entries from `before` on are dropped in any case, except those that the snapshot includes.
pub(super) fn examine_before(
    store: &SnapshotStore,
    failed: Option<Index>,
    before: Option<Index>,
) -> Result<(Survivor, Option<RangeInclusive<Index>>), SurvivorError> {
    let (disk, identity) = store.directory();
    let (recovery, choice) = begin(store, SnapshotStore::load)?;
    let mut content = recovery.content;
    let snapshot = choice.snapshot;
    let at = snapshot.as_ref().map(|(at, _)| *at);

    let before = before.map(|before| at.map_or(before, |at| before.max(at.index.next())));
    let first_dropped = content.entries.iter().position(|entry| Some(entry.index) == before);
    let dropped = first_dropped.map(|first| content.entries.split_off(first).into()).unwrap_or_default();

    let cut = content.entries.iter().position(|entry| Some(entry.index) == failed && changes_keys(entry));
    let left_out = cut.and(failed).map(|first| first..=content.shape.last().index);
    content.entries.truncate(cut.unwrap_or(usize::MAX));

    let recovered = Recovered {
        hard_state: content.hard_state,
        voters: content.voters,
        start: content.shape.start,
        entries: content.entries.into(),
        snapshot: snapshot.map(|(at, state)| Snapshot { at, state }),
    };
    let ids = (identity.cluster, identity.node, identity.storage);
    let held = state::RecoverySource::hosting(APPLICATION.get().cloned(), ids, recovered)
        .map_err(|(index, error)| SurvivorError::Entry { index, what: error.to_string() })?;

    let lineage = ClusterOrigin::load(&*disk)?;
    let differs = differs::said(&*disk).map_err(OpenError::from)?;
    let torn = recovery.torn;
    let survivor =
        Survivor { identity, held, snapshot: at, torn, differs, lineage, dropped, skipped_revisions: 0 };
    Ok((survivor, left_out))
}

impl Survivor {
    /// Whether a cluster may continue with this directory.
    ///
    /// # Errors
    /// Why not, according to its log. See also [`differs`](Self::differs).
    pub fn check(&self) -> Result<(), RecoveryBlocker> {
        self.held.check()
    }

    /// The entries that [`Salvage::before`](super::salvage::Salvage::before) has left out.
    #[must_use]
    pub fn dropped(&self) -> &[Entry] {
        &self.dropped
    }

    /// Makes the recovery skip this many revisions, so that those of lost writes are not used again. A
    /// recovery that [drops entries](Self::dropped) skips a fixed number instead.
    pub fn skip_revisions(&mut self, count: u64) {
        self.skipped_revisions = count;
    }

    /// The number that was given to [`skip_revisions`](Self::skip_revisions), or 0.
    #[must_use]
    pub fn skipped_revisions(&self) -> u64 {
        self.skipped_revisions
    }

    /// Whether the log contains the address of its own node. A removed member has none there: then an operator must give it.
    #[must_use]
    pub fn knows_own_address(&self) -> bool {
        self.held.state.members().is_some_and(|members| members.get(self.identity.node).is_some())
    }

    /// The members that are dropped when this node continues alone.
    #[must_use]
    pub fn forgotten(&self) -> Vec<pb::MemberRecord> {
        let members = self.held.state.members().map(|members| members.record().members).unwrap_or_default();
        members.into_iter().filter(|record| record.id != self.identity.node.0).collect()
    }

    /// Makes the directory that of a new cluster with this node as its only member and everything in its log. `storage`: a new
    /// random id for the directory. `insist`: recovers even if [`check`](Self::check) advises against it.
    ///
    /// # Errors
    /// Like [`check`](Self::check), where insisting does not help; the state differs from the majority's; or an error of the
    /// disk, after which the directory is unchanged or already the new one.
    pub fn recover(
        self,
        disk: &dyn Disk,
        storage: StorageId,
        insist: bool,
    ) -> Result<Identity, SurvivorError> {
        let checked = self.check();
        self.recover_if(checked, disk, storage, insist)
    }

    pub(super) fn recover_if(
        self,
        checked: Result<(), RecoveryBlocker>,
        disk: &dyn Disk,
        storage: StorageId,
        insist: bool,
    ) -> Result<Identity, SurvivorError> {
        if let Err(blocker) = checked
            && !(insist && blocker.may_insist())
        {
            return Err(blocker.into());
        }
        differs::check(disk)?;

        let heir = self.heir(storage)?;
        heir::install(disk, &heir)?;
        Ok(heir.identity)
    }

    /// The content of the new directory.
    fn heir(self, storage: StorageId) -> Result<Heir, InheritError> {
        let Self { identity: old, held, lineage, dropped, skipped_revisions, .. } = self;
        let configured = lineage.map_or(old.cluster, |lineage| lineage.configured);
        let state::RestoredCluster { cluster, at, voters, state } = if dropped.is_empty() {
            held.alone_skipping(configured, storage, skipped_revisions)?
        } else {
            held.alone_after_cut(configured, storage)?
        };
        Ok(Heir {
            identity: Identity::new(cluster, old.node, storage),
            lineage: ClusterOrigin { configured, from: old.cluster },
            at,
            voters,
            state,
        })
    }
}
