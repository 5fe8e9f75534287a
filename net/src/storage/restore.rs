//! Creates a data directory for a new cluster from a snapshot file.

use super::{
    disk::Disk,
    error::{OpenError, StorageError},
    heir::{self, Heir},
    identity::Identity,
    lineage::ClusterOrigin,
    saved::Saved,
};
use quorate_core::{
    state::{self, InheritError},
    types::{ClusterId, NodeId, StorageId},
};

/// What a restored directory needs besides the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreOptions {
    /// The node that will own the directory.
    pub node: NodeId,
    /// The id that follows from the new cluster's members and token.
    pub configured: ClusterId,
    /// A random id for the directory.
    pub storage: StorageId,
    /// Added to the revision of the last change, so that revisions which the old cluster gave after the snapshot are not given again.
    pub revisions: u64,
}

/// Why a restore failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The directory is not empty.
    #[error(
        "data directory {directory} is not empty: {file} is in it; give a directory that is empty or not there"
    )]
    NotEmpty {
        /// The directory.
        directory: String,
        /// A file in it.
        file: String,
    },
    /// The disk failed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The disk failed. The directory is unchanged, or already the new one.
    #[error(transparent)]
    Write(#[from] StorageError),
    /// The state cannot be taken over.
    #[error(transparent)]
    Inherit(#[from] InheritError),
}

/// Makes an empty directory one of a new cluster that starts with the state in `saved`. All masters restore from the same
/// file, with the same options except for node and storage id; the cluster starts when all of them run. An interrupted call
/// can be repeated. Returns the identity of the new directory.
///
/// # Errors
/// `NotEmpty`, numbers that would overflow, or an error of the disk.
pub fn restore(disk: &dyn Disk, saved: Saved, options: RestoreOptions) -> Result<Identity, RestoreError> {
    let RestoreOptions { node, configured, storage, revisions } = options;
    let Saved { header, state } = saved;
    let from = header.identity.cluster;
    let made = state::RestoredCluster::of_snapshot((from, configured), header.at.term, state, revisions)?;
    let cluster = made.cluster;
    let identity = Identity::new(cluster, node, storage);

    // A repeated call is done if the interrupted one had reached its decision.
    if heir::finish(disk)? && is_same(disk, identity)? {
        return Ok(Identity {
            storage: Identity::load(disk)?.map_or(storage, |found| found.storage),
            ..identity
        });
    }

    let names = disk.list().map_err(OpenError::from)?;
    if let Some(file) = names.iter().find(|name| !heir::is_left_over(name, &names)).cloned() {
        return Err(RestoreError::NotEmpty { directory: disk.location(), file });
    }

    let state::RestoredCluster { at, voters, state, .. } = made;
    heir::install(disk, &Heir { identity, lineage: ClusterOrigin { configured, from }, at, state, voters })?;
    Ok(identity)
}

/// Whether an interrupted call for the same file and members was making this directory.
fn is_same(disk: &dyn Disk, wanted: Identity) -> Result<bool, OpenError> {
    let found = Identity::load(disk)?;
    Ok(found.is_some_and(|found| (found.cluster, found.node) == (wanted.cluster, wanted.node)))
}
