//! Lets the calls of clients end before a master stops, so that a stop fails none of them.

use crate::shared::{
    limits::{DRAIN_CALLS, DRAIN_QUIET},
    rt::{sleep, timeout},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use tokio::sync::watch;

/// The calls of all client ports that have no answer yet. A stream counts only until it has begun: its client reconnects.
#[derive(Debug)]
pub(crate) struct Drain {
    has_begun: watch::Sender<bool>,
    /// Each open call holds a clone. It counts the calls that have ever come.
    calls: Arc<AtomicU64>,
}

impl Default for Drain {
    fn default() -> Self {
        Self { has_begun: watch::Sender::new(false), calls: Arc::default() }
    }
}

impl Drain {
    /// Counts a call as open until the result is dropped.
    pub(crate) fn count_call(&self) -> impl Send + use<> {
        self.calls.fetch_add(1, Relaxed);
        Arc::clone(&self.calls)
    }

    /// Resolves when the ports are to close, and to tell their clients to go elsewhere.
    pub(crate) async fn has_begun(&self) {
        drop(self.has_begun.subscribe().wait_for(|begun| *begun).await);
    }

    /// Closes the ports, and waits until no call is open and none has come for [`DRAIN_QUIET`]: a client sends calls until it
    /// learns of the close. Gives up after [`DRAIN_CALLS`], because a call for a lock may wait for ever.
    pub(crate) async fn run(&self) {
        self.has_begun.send_replace(true);

        let quiet = async {
            loop {
                let before = self.calls.load(Relaxed);
                sleep(DRAIN_QUIET).await;
                if self.calls.load(Relaxed) == before && Arc::strong_count(&self.calls) == 1 {
                    break;
                }
            }
        };
        timeout(DRAIN_CALLS, quiet).await;
    }
}
