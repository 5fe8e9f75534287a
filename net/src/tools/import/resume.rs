//! Whether an import may write to its target. A pass deletes each key that the source lacks, so no client must have written there.

use super::{
    ImportError,
    compat::{Mark, TargetState},
    is_compacted,
    source::{counting, range},
};
use crate::{Client, ClientError};
use futures::TryStreamExt as _;
use quorate_proto::etcd::{UNBOUNDED, WatchCreateRequest};

/// What an import finds at its target.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target {
    state: TargetState,
    revision: i64,
    /// A client has made that revision.
    is_written: bool,
}

impl Target {
    pub(super) async fn read(target: &Client, mark: Mark) -> Result<Self, ClientError> {
        let state = mark.look_at(target).await?;
        if !matches!(state, TargetState::Unfinished) {
            return Ok(Self { state, revision: 0, is_written: false });
        }

        let revision = range(target, counting(0)).await?.header.unwrap_or_default().revision;
        let is_written = revision > 1 && has_event(target, revision).await?;
        Ok(Self { state, revision, is_written })
    }

    /// The revision that the next write expects; 0 = a target without keys.
    pub(super) const fn revision_to_go_on_from(self, source_revision: i64) -> Result<i64, ImportError> {
        match self.state {
            TargetState::Unmarked => Ok(0),
            TargetState::InUse { leases } => Err(ImportError::HasLeases(leases)),
            TargetState::Unfinished if self.is_written => {
                Err(ImportError::NotResumable("somebody has written to it since"))
            }
            TargetState::Unfinished if self.revision > source_revision => Err(WENT_BACK),
            TargetState::Unfinished => Ok(self.revision),
        }
    }
}

/// The source was restored from a backup.
pub(super) const WENT_BACK: ImportError = ImportError::NotResumable("the etcd is at an older revision");

/// An import leaves no event. Any other write does, and no compaction takes those of the newest revision.
async fn has_event(target: &Client, start_revision: i64) -> Result<bool, ClientError> {
    let all =
        WatchCreateRequest { key: UNBOUNDED, range_end: UNBOUNDED, start_revision, ..Default::default() };

    match target.watch(all).try_any(|response| async move { !response.events.is_empty() }).await {
        Err(error) if is_compacted(&error) => Ok(false),
        found => found,
    }
}
