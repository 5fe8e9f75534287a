//! Stores the node's provenance whenever it changes, so that a restart does not lift a fence.

use super::scrub;
use crate::{
    master::driver::NodeHandle,
    shared::{
        limits::SAVE_RETRY,
        rt::{self, mpsc},
    },
    storage::{Disk, provenance},
};
use quorate_proto::v2::Provenance;
use std::sync::Arc;

/// Runs until the node has stopped, and its last change is stored.
pub(super) async fn keep(
    disk: Arc<dyn Disk>,
    mut changes: mpsc::UnboundedReceiver<Provenance>,
    node: NodeHandle,
) {
    while let Some(mut newest) = changes.recv().await {
        loop {
            while let Ok(newer) = changes.try_recv() {
                newest = newer;
            }

            let disk = Arc::clone(&disk);
            let stored = newest.clone();
            let Some(Err(error)) = rt::blocking(move || provenance::store(&*disk, stored)).await else {
                break;
            };

            if newest.fenced.is_empty() {
                tracing::warn!(%error, "the ancestry of the cluster is not stored yet");
            } else {
                tracing::error!(%error, "the fence may not be stored yet: do not start this master again");
            }
            if !scrub::wait(&node, SAVE_RETRY).await {
                break;
            }
        }
    }
}
