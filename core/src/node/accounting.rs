//! Checks that a node's counters and indexes agree with what they count, so that nothing bounded is used up by a leak.

use super::Node;
use crate::{lead::LeaderState, types::CallKey};

impl Node {
    /// Counts everything again. It takes time in proportion to the log, so only tests call it.
    ///
    /// # Errors
    /// The first counter or index that is wrong.
    #[doc(hidden)]
    pub fn check_books(&self) -> Result<(), String> {
        self.raft.check_books()?;
        self.waiting.check_books()?;
        self.lead.as_ref().map_or(Ok(()), |lead| lead.check_books(&self.state))
    }

    /// The calls to executors whose outcome this node waits for.
    #[doc(hidden)]
    pub fn open_calls(&self) -> impl Iterator<Item = CallKey> {
        self.lead.iter().flat_map(LeaderState::open_calls)
    }
}
