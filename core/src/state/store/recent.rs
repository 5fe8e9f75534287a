//! The values that are in memory, by the serials of their versions. Serials only grow, so a new value needs no search.

use super::Version;
use bytes::Bytes;
use imbl::OrdMap;
use std::sync::Arc;

/// The most values of a run. The first change after a clone copies one run. Tests take few, so that they get many runs.
const RUN_VALUES: usize = if cfg!(test) { 3 } else { 32 };

/// Values with their serials, in order.
type Run = Arc<Vec<(u64, (Version, Bytes))>>;

/// Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    /// Each by the last serial that it had when it was full. None is empty.
    closed: OrdMap<u64, Run>,
    open: Run,
}

fn place_in(run: &Run, serial: u64) -> Option<usize> {
    run.binary_search_by_key(&serial, |(own, _)| *own).ok()
}

impl Recent {
    pub(super) fn push(&mut self, serial: u64, version: Version, value: Bytes) {
        debug_assert!(self.open.last().is_none_or(|(last, _)| *last < serial), "serials only grow");
        Arc::make_mut(&mut self.open).push((serial, (version, value)));

        if self.open.len() == RUN_VALUES {
            let full = core::mem::replace(&mut self.open, Arc::new(Vec::with_capacity(RUN_VALUES)));
            self.closed.insert(serial, full);
        }
    }

    pub(super) fn get(&self, serial: u64) -> Option<&Bytes> {
        let run = self.closed.get_next(&serial).map_or(&self.open, |(_, run)| run);
        let (_, (_, value)) = &run[place_in(run, serial)?];
        Some(value)
    }

    pub(super) fn remove(&mut self, serial: u64) {
        let last = self.closed.get_next(&serial).map(|(last, _)| *last);
        let run = last.and_then(|last| self.closed.get_mut(&last)).unwrap_or(&mut self.open);
        let Some(place) = place_in(run, serial) else { return };

        let run = Arc::make_mut(run);
        run.remove(place);
        match last {
            Some(last) if run.is_empty() => _ = self.closed.remove(&last),
            Some(_) if run.len() < run.capacity() / 2 => run.shrink_to_fit(),
            _ => {}
        }
    }

    /// The values from a serial on, in order.
    pub(super) fn from(&self, first: u64) -> impl Iterator<Item = &(u64, (Version, Bytes))> {
        let runs = self.closed.range(first..).map(|(_, run)| run).chain([&self.open]);
        runs.flat_map(|run| run.iter()).filter(move |(serial, _)| *serial >= first)
    }

    pub(super) fn remove_below(&mut self, end: u64) {
        for (serial, (version, value)) in core::mem::take(self).from(end) {
            self.push(*serial, version.clone(), value.clone());
        }
    }
}
