//! Does the node's work that needs values from files: at once if the cache has them, and otherwise on other threads.

use crate::{
    master::{
        lanes::{Lanes, Work},
        view::View,
    },
    shared::{
        limits::{COLD_READERS, LOG_READ_HANG, REPAIR_RETRY, REPAIR_WAIT},
        rt::{self, Instant, Semaphore},
    },
};
use quorate_core::{
    Input,
    node::{ColdResult, ColdWork},
    state::Reach,
};
use std::sync::Arc;

/// The threads that read values for one node.
#[derive(Debug)]
pub(super) struct ColdReaders {
    lanes: Lanes,
    view: Arc<View>,
    /// One permit for each thread. The queue for them needs no bound: the node bounds its work.
    threads: Arc<Semaphore>,
}

impl ColdReaders {
    pub(super) fn new(lanes: Lanes, view: Arc<View>) -> Self {
        Self { lanes, view, threads: Arc::new(Semaphore::new(COLD_READERS)) }
    }

    /// Returns the result if it takes no disk. Otherwise it arrives in the node's queue later.
    pub(super) fn start(&self, mut work: ColdWork) -> Option<ColdResult> {
        if work.is_quick()
            && let Ok(result) = work.attempt(Reach::Cache)
        {
            return Some(result);
        }

        let lanes = self.lanes.clone();
        let threads = Arc::clone(&self.threads);
        let view = Arc::clone(&self.view);
        rt::spawn(async move {
            let holds_up_log = work.holds_up_log();
            let read = read(work, &threads, &lanes, &view);
            let read = if holds_up_log { rt::timeout(LOG_READ_HANG, read).await } else { Some(read.await) };

            let news = match read {
                Some(Some(result)) => Work::Cold(result),
                Some(None) => return,
                None => {
                    let message = format!(
                        "an entry cannot be applied: a read of a value file has not returned for {LOG_READ_HANG:?}"
                    );
                    Work::Input(Input::WriteFailed { message })
                }
            };
            lanes.urgent(news).await;
        });
        None
    }
}

/// Reads from the disk. If a value is damaged, waits a while for its repair. `None`: the driver has ended.
async fn read(mut work: ColdWork, threads: &Semaphore, lanes: &Lanes, view: &View) -> Option<ColdResult> {
    let until = Instant::now() + if work.holds_up_log() { REPAIR_WAIT.1 } else { REPAIR_WAIT.0 };

    while !lanes.is_closed() {
        let thread = if work.is_urgent() { None } else { threads.acquire().await.ok() };
        let directory = work.holds_up_log().then(|| view.values()).flatten();
        let attempt = move || match work.attempt(Reach::Disk) {
            Err(_) if Instant::now() < until => Err(Box::new(work)),
            Err(failure) => {
                if let Some(Err(error)) = directory.map(|directory| directory.note_stuck()) {
                    tracing::warn!(%error, "the next start may not know that it needs a peer's state");
                }
                Ok(failure)
            }
            Ok(result) => Ok(result),
        };

        match rt::blocking(attempt).await? {
            Ok(result) => return Some(result),
            Err(unfinished) => work = *unfinished,
        }
        drop(thread);
        rt::sleep(REPAIR_RETRY.0).await;
    }
    None
}
