//! The timestamps that leaders have put into the entries of the committed log.

use quorate_core::{command::LogCommand, types::Index};
use std::collections::BTreeMap;

/// The timestamps in the entries that have taken effect.
#[derive(Default)]
pub struct Stamps {
    pub(super) by_index: BTreeMap<Index, u64>,
    /// The highest that was committed up to a time, by that time in nanoseconds.
    pub(super) highest: BTreeMap<u64, u64>,
}

impl Stamps {
    pub(super) fn applied(&mut self, time: u64, index: Index, command: &LogCommand) {
        if let LogCommand::Catalog { at, .. } | LogCommand::CatalogV2 { at, .. } = command {
            self.by_index.insert(index, at.0);
            self.highest.insert(time, newest_before(&self.highest, u64::MAX).max(at.0));
        }
    }

    /// Counts all entries as committed at `time`: a recovery commits entries that clients still wait for.
    pub fn recovered_at(&mut self, time: u64) {
        self.highest = BTreeMap::from([(time, newest_before(&self.highest, u64::MAX))]);
    }
}

pub(super) fn newest_before(by_time: &BTreeMap<u64, u64>, time: u64) -> u64 {
    by_time.range(..time).next_back().map_or(0, |(_, value)| *value)
}
