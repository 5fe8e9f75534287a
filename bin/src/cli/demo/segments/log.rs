//! The row log: the rows that proxies wrote, which are the truth about the segments.

use quorate_proto::v1 as pb;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// Some rows of one segment.
#[derive(Clone, Copy, Debug)]
struct Batch {
    channel: u32,
    segment: u64,
    rows: u64,
}

/// One completed write of a proxy.
#[derive(Debug)]
pub(super) struct ProxyWrite {
    pub(super) proxy: usize,
    /// When the proxy began to ask for room.
    pub(super) began: Instant,
    /// When the rows reached the log.
    pub(super) ended: Instant,
}

/// What was written, and what was read.
#[derive(Debug, Default)]
pub(super) struct Log {
    batches: Vec<Batch>,
    /// The newest tick in the feed of the proxies.
    pub(super) tick: u64,
    /// How many ticks there were.
    pub(super) ticks: u64,
    /// Rows and ticks that came behind a higher tick.
    pub(super) behind: Vec<String>,
    /// Segments whose writer was told to flush them.
    flushed: BTreeSet<u64>,
    /// Rows that came to a segment after its writer was told to flush it.
    pub(super) late: Vec<String>,
    pub(super) writes: Vec<ProxyWrite>,
    /// Rows that got no timestamp before their room had expired.
    pub(super) unused: u64,
}

impl Log {
    /// Records a tick of the proxies.
    pub(super) fn ticked(&mut self, tick: u64) {
        if tick <= self.tick {
            self.behind.push(format!("tick {tick} behind {}", self.tick));
        }

        self.tick = tick;
        self.ticks += 1;
    }

    /// Writes a proxy's rows at `timestamp`, unless their room has expired. Each proxy writes to the channel of its own number.
    /// `began`: when the proxy asked for the room.
    pub(super) fn append(
        &mut self,
        proxy: usize,
        began: Instant,
        timestamp: u64,
        assigned: &pb::AssignSegmentsReply,
    ) {
        let rooms = assigned.assignments.iter().flat_map(|assignment| &assignment.rooms);
        if timestamp < assigned.expires {
            rooms.for_each(|room| self.write(proxy as u32, timestamp, room.segment, room.rows));
            self.writes.push(ProxyWrite { proxy, began, ended: Instant::now() });
        } else {
            self.unused += rooms.map(|room| room.rows).sum::<u64>();
        }
    }

    /// Appends a batch, and notes if it is late for its segment or behind a tick.
    fn write(&mut self, channel: u32, timestamp: u64, segment: u64, rows: u64) {
        if self.flushed.contains(&segment) {
            self.late.push(format!("{rows} rows of segment {segment} at {timestamp}"));
        }
        if timestamp < self.tick {
            self.behind.push(format!("{rows} rows at {timestamp} behind {}", self.tick));
        }

        self.batches.push(Batch { channel, segment, rows });
    }

    /// Adds the rows of a channel from a position on to those of their segments. Returns the position of the log's end.
    pub(super) fn read(&self, channel: u32, from: usize, rows: &mut BTreeMap<u64, u64>) -> usize {
        for batch in self.batches.iter().skip(from).filter(|batch| batch.channel == channel) {
            *rows.entry(batch.segment).or_default() += batch.rows;
        }
        self.batches.len()
    }

    /// The rows of each segment.
    pub(super) fn rows(&self) -> BTreeMap<u64, u64> {
        let mut rows = BTreeMap::new();
        for batch in &self.batches {
            *rows.entry(batch.segment).or_default() += batch.rows;
        }
        rows
    }

    /// Records that a writer was told to flush a segment.
    pub(super) fn flush(&mut self, segment: u64) {
        self.flushed.insert(segment);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_ticks_behind_a_tick_are_noticed() {
        let mut log = Log::default();
        log.ticked(10);
        log.write(0, 10, 7, 3);
        assert!(log.behind.is_empty());
        log.write(0, 9, 7, 2);
        log.ticked(10);
        assert_eq!(log.behind.len(), 2);
    }

    #[test]
    fn rows_after_the_flush_of_their_segment_are_noticed() {
        let mut log = Log::default();
        log.write(0, 1, 7, 3);
        log.flush(7);
        log.write(0, 2, 8, 3);
        assert!(log.late.is_empty());
        log.write(0, 3, 7, 3);
        assert_eq!(log.late.len(), 1);
    }
}
