//! Writes the results of batch attempts to the disk in the background, so that a slow disk never delays a heartbeat.

use super::machine::Machine;
use crate::shared::{
    limits::RESULTS_PAUSE,
    rt::{self, AsyncMutex, Notify, lock},
};
use quorate_proto::v1 as pb;
use std::{convert::Infallible, sync::Mutex};

#[derive(Default)]
pub(super) struct ResultWriter {
    /// The results that are to replace those on the disk.
    pending: Mutex<Option<Vec<pb::AttemptReport>>>,
    changed: Notify,
    /// Held during a write, so that older results never replace newer ones.
    writing: AsyncMutex<()>,
}

impl ResultWriter {
    pub(super) fn store(&self, results: Vec<pb::AttemptReport>) {
        *lock(&self.pending) = Some(results);
        self.changed.notify_one();
    }

    pub(super) async fn run(&self, machine: &impl Machine) -> Infallible {
        let mut has_failed = false;

        loop {
            self.changed.notified().await;
            let outcome = self.flush(machine).await;
            if let (Err(error), false) = (&outcome, has_failed) {
                tracing::error!(%error, "the results of batch tasks cannot be stored; retrying");
            }

            has_failed = outcome.is_err();
            rt::sleep(RESULTS_PAUSE).await;
        }
    }

    /// Returns when all results so far are on the disk. After an error, they are written again later.
    pub(super) async fn flush(&self, machine: &impl Machine) -> std::io::Result<()> {
        let _writing = self.writing.lock().await;
        let Some(results) = lock(&self.pending).take() else { return Ok(()) };

        let outcome = machine.store_results(results.clone()).await;
        if outcome.is_err() {
            lock(&self.pending).get_or_insert(results);
            self.changed.notify_one();
        }
        outcome
    }
}
