//! Checks that the counters of bytes agree with what they count.

use crate::{Raft, log::entry_bytes, types::Index};

impl Raft {
    /// Counts the log, the uncommitted entries and the appends in flight again.
    ///
    /// # Errors
    /// The first counter that is wrong.
    #[doc(hidden)]
    pub fn check_books(&self) -> Result<(), String> {
        let after = |index: Index| (index.0 + 1..=self.last_index().0).filter_map(|at| self.entry(Index(at)));
        let agrees = |what: &str, counted: u64, found: u64| {
            if counted == found {
                Ok(())
            } else {
                Err(format!("{what}: {counted} bytes are counted, and {found} are there"))
            }
        };

        agrees("the log", self.log_bytes(), after(Index(self.first_index().0 - 1)).map(entry_bytes).sum())?;

        let Some(leading) = &self.leading else { return Ok(()) };
        let uncommitted = after(self.commit()).map(|entry| entry.data.len() as u64).sum();
        agrees("uncommitted entries", leading.uncommitted_bytes as u64, uncommitted)?;

        leading.progress.values().try_for_each(|progress| {
            let (counted, found) = progress.inflight_bytes();
            agrees("appends in flight", counted as u64, found as u64)
        })
    }
}
