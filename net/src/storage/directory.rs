//! Opens a master's data directory, after the checks that decide whether a master may start on it.

use super::{
    Disk, Identity, OpenError, Storage, StorageOptions, ValueMemory, differs, identity,
    lineage::{self, ClusterOrigin},
    own,
    values::purge::BALLAST,
};
use quorate_core::contract::Recovered;
use std::sync::Arc;

/// Finds what would keep [`open`] from succeeding, as far as that shows without changing any file.
///
/// # Errors
/// The directory is another program's or another master's, or its state differs from the cluster's.
pub fn check(disk: &dyn Disk, configured: Identity) -> Result<(), OpenError> {
    own::check(disk)?;
    differs::check(disk)?;

    // A restored cluster has another id than its settings give.
    match (Identity::load(disk)?, ClusterOrigin::load(disk)?) {
        (Some(found), None) => configured.check(disk, identity::FILE, &found),
        _ => Ok(()),
    }
}

/// Completes an interrupted restore, and opens the log. A new directory gets the identity `configured`.
///
/// # Errors
/// Those of [`check`], damage, or an error of the disk.
pub fn open(
    disk: Arc<dyn Disk>,
    configured: Identity,
    options: StorageOptions,
) -> Result<(Storage, Recovered), OpenError> {
    open_with_values(disk, configured, options, None)
}

/// Like [`open`]. With `memory`, for a node that keeps its values in files.
///
/// # Errors
/// Like [`open`].
pub fn open_with_values(
    disk: Arc<dyn Disk>,
    configured: Identity,
    options: StorageOptions,
    memory: Option<ValueMemory>,
) -> Result<(Storage, Recovered), OpenError> {
    let open = || open_once(Arc::clone(&disk), configured, options, memory);
    match open() {
        // Each start writes a new segment of the log, and only a running master can give space back.
        Err(OpenError::Disk(error)) if error.is_full() && disk.remove(BALLAST).is_ok() => {
            tracing::warn!(%error, "the disk is full: this start uses the space of `{BALLAST}`");
            disk.sync_dir()?;
            open()
        }
        opened => opened,
    }
}

fn open_once(
    disk: Arc<dyn Disk>,
    configured: Identity,
    options: StorageOptions,
    memory: Option<ValueMemory>,
) -> Result<(Storage, Recovered), OpenError> {
    own::check(&*disk)?;
    let identity = lineage::adopt(&*disk, configured)?;
    differs::check(&*disk)?;

    Storage::open_with_values(disk, identity, options, memory).inspect_err(|error| {
        if let OpenError::Lost { file, what, .. } = error {
            tracing::error!(%file, "the newest file of the log {what}: this master does not start with it");
        }
    })
}
