//! The log of one channel: the rows that proxies wrote, which are the truth about its segments.

use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// Some rows with one timestamp.
#[derive(Clone, Copy, Debug)]
struct Batch {
    timestamp: u64,
    segment: u64,
    rows: u64,
}

/// What was written, and what was read.
#[derive(Debug, Default)]
pub(super) struct Log {
    batches: Vec<Batch>,
    /// The newest tick of the proxies, up to which the writer has read.
    pub(super) tick: u64,
    /// How many ticks there were.
    pub(super) ticks: u64,
    /// Rows and ticks that came behind a higher tick.
    pub(super) behind: Vec<String>,
    /// Segments whose writer was told to flush them.
    flushed: BTreeSet<u64>,
    /// Rows that came to a segment after that.
    pub(super) late: Vec<String>,
    /// When each proxy had written, and since when it had tried.
    pub(super) writes: Vec<(usize, Instant, Instant)>,
    /// Rows that got no timestamp before their room had expired.
    pub(super) unused: u64,
}

impl Log {
    /// The proxies' tick has come here.
    pub(super) fn ticked(&mut self, tick: u64) {
        if tick <= self.tick {
            self.behind.push(format!("tick {tick} behind {}", self.tick));
        }
        (self.tick, self.ticks) = (tick, self.ticks + 1);
    }

    /// A proxy that had begun at this time got a timestamp: it writes its rows if their room may still be used.
    pub(super) fn append(
        &mut self,
        proxy: usize,
        began: Instant,
        timestamp: u64,
        assigned: &pb::AssignSegmentsReply,
    ) {
        let rooms = assigned.assignments.iter().flat_map(|assignment| &assignment.rooms);
        if timestamp < assigned.expires {
            rooms.for_each(|room| self.write(timestamp, room.segment, room.rows));
            self.writes.push((proxy, began, Instant::now()));
        } else {
            self.unused += rooms.map(|room| room.rows).sum::<u64>();
        }
    }

    /// A proxy writes rows.
    fn write(&mut self, timestamp: u64, segment: u64, rows: u64) {
        if self.flushed.contains(&segment) {
            self.late.push(format!("{rows} rows of segment {segment} at {timestamp}"));
        }
        if timestamp < self.tick {
            self.behind.push(format!("{rows} rows at {timestamp} behind {}", self.tick));
        }
        self.batches.push(Batch { timestamp, segment, rows });
    }

    /// The rows of each segment below a timestamp.
    pub(super) fn rows(&self, below: u64) -> BTreeMap<u64, u64> {
        let mut rows = BTreeMap::new();
        for batch in self.batches.iter().filter(|batch| batch.timestamp < below) {
            *rows.entry(batch.segment).or_default() += batch.rows;
        }
        rows
    }

    /// The writer is told to flush a segment. Returns whether that is news.
    pub(super) fn flush(&mut self, segment: u64) -> bool {
        self.flushed.insert(segment)
    }

    /// The segments that were flushed.
    pub(super) fn flushed(&self) -> Vec<u64> {
        self.flushed.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_ticks_behind_a_tick_are_noticed() {
        let mut log = Log::default();
        log.ticked(10);
        log.write(10, 7, 3);
        assert!(log.behind.is_empty());
        log.write(9, 7, 2);
        log.ticked(10);
        assert_eq!(log.behind.len(), 2);
    }

    #[test]
    fn rows_after_the_flush_of_their_segment_are_noticed() {
        let mut log = Log::default();
        log.write(1, 7, 3);
        assert!(log.flush(7) && !log.flush(7));
        log.write(2, 8, 3);
        assert!(log.late.is_empty());
        log.write(3, 7, 3);
        assert_eq!(log.late.len(), 1);
    }
}
