//! Hands out what a run has committed, so that another version of the core can apply it.

use super::World;
use crate::record::outcome::Outcome;
use quorate_core::{contract::Entry, state::State, types::Index};

/// The committed log of one cluster.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct CommittedLog {
    /// The state before the first entry: an empty one, or what a recovered cluster has taken over.
    pub start: State,
    /// The entries, without a gap.
    pub entries: Vec<Entry>,
}

impl World {
    /// Runs the plan, and returns the log of each of its clusters. Only the oracles know what is committed.
    #[must_use]
    pub fn run_keeping_logs(mut self) -> (Outcome, Vec<CommittedLog>) {
        assert!(self.oracles.is_some(), "a run without oracles has no committed log");
        self.committed = vec![CommittedLog::default()];

        self.go(u64::MAX);
        self.keep_entries();

        let logs = core::mem::take(&mut self.committed);
        (self.end().into(), logs)
    }

    /// A cluster is given up, and another begins with this state.
    pub(super) fn begin_next_log(&mut self, start: &State) {
        if !self.committed.is_empty() {
            self.keep_entries();
            self.committed.push(CommittedLog { start: start.clone(), entries: Vec::new() });
        }
    }

    fn keep_entries(&mut self) {
        let (Some(oracles), Some(log)) = (&self.oracles, self.committed.last_mut()) else { return };
        let indexes = oracles.consensus.inherited().0 + 1..;
        log.entries = indexes.map_while(|index| oracles.consensus.entry(Index(index)).cloned()).collect();
    }
}
