//! Records in the data directory that the node's state differs from the majority's, so that a restart does not forget it.

use crate::{
    shared::rt::{self, oneshot},
    storage::{Disk, differs},
};
use std::sync::Arc;

/// Waits until the state is found to differ, and records that on the disk. Returns early if the node stops.
pub(super) async fn remember(disk: Arc<dyn Disk>, found: oneshot::Receiver<String>) {
    let Ok(said) = found.await else { return };
    if let Some(Err(error)) = rt::blocking(move || differs::note(&*disk, &said)).await {
        tracing::error!(%error, "it is not kept that the state differs: do not start this master again");
    }
}
