//! What a leader knows of one follower.

use crate::{
    config::FlowControl,
    entry::LogPosition,
    fingerprint::Fingerprint,
    types::{Index, Time},
};
use std::collections::VecDeque;

/// How a leader sends to a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    /// It is not known where the logs agree: one append at a time.
    Probe {
        /// The end of the log when a probe was sent, or when probing became pointless until the next heartbeat. If there was
        /// nothing to send then, a newer entry may be sent all the same.
        waiting: Option<Index>,
    },
    /// The logs agree up to `matched`: appends follow each other without waiting for answers.
    Replicate,
    /// The follower needs entries that were compacted away: it is sent a snapshot.
    Snapshot {
        /// The snapshot's last entry.
        at: LogPosition,
        /// The chunk in flight.
        number: u64,
        /// When the chunk was last asked for or sent.
        since: Time,
        /// The chunk is still to be read: sending is throttled.
        waits: bool,
        /// Whether a chunk of this snapshot was read. Before that, and when the follower starts again, a newer snapshot may
        /// take its place.
        begun: bool,
    },
}

/// One follower, as its leader sees it.
#[derive(Clone, Debug)]
pub struct Progress {
    /// Up to here, the follower's log is durable and equal to the leader's.
    pub matched: Index,
    /// The next entry to send.
    pub next: Index,
    /// How to send.
    pub mode: Mode,
    /// The highest read position that the follower has confirmed.
    pub position: u64,
    /// The leader's clock when it sent the newest heartbeat that this follower has answered with a lease promise.
    pub promised_at: Option<Time>,
    /// When the follower last answered in this term; before its first answer, when the leader began to wait for it.
    pub active_at: Time,
    /// Since when the follower has answered without a break longer than the longest election timeout.
    pub answers_since: Time,
    /// Whether the follower has answered in this term, or was added in this term.
    pub answered: bool,
    /// When an append was last acknowledged, or the first one in flight was sent.
    pub moved_at: Time,
    /// The send window: how many appends may be in flight. Halved after one arrived out of order, and one larger with each
    /// acknowledgement.
    window: usize,
    /// The last index and the payload bytes of each append in flight.
    inflight: VecDeque<(Index, usize)>,
    inflight_bytes: usize,
    /// How many snapshots were begun for the follower since it last held all that was committed.
    pub(crate) snapshots: u8,
}

impl Progress {
    /// A follower of which nothing is known yet.
    #[must_use]
    pub const fn new(next: Index, now: Time) -> Self {
        Self {
            matched: Index(0),
            next,
            mode: Mode::Probe { waiting: None },
            position: 0,
            promised_at: None,
            active_at: now,
            answers_since: now,
            answered: false,
            moved_at: now,
            window: usize::MAX,
            inflight: VecDeque::new(),
            inflight_bytes: 0,
            snapshots: 0,
        }
    }

    /// Whether the follower is sent new entries at once, and was sent everything up to `last`.
    #[must_use]
    #[inline]
    pub fn is_close(&self, last: Index) -> bool {
        self.mode == Mode::Replicate && self.next > last
    }

    /// A follower that was just added. It counts as responsive, because it may need a snapshot at once.
    #[must_use]
    #[inline]
    pub const fn of_new_member(next: Index, now: Time) -> Self {
        let mut new = Self::new(next, now);
        new.answered = true;
        new
    }

    /// Whether the send window allows one more append.
    #[must_use]
    #[inline]
    pub fn has_window(&self, flow: &FlowControl) -> bool {
        let messages = flow.inflight_messages.min(self.window);
        let fits = self.inflight_bytes < flow.inflight_bytes;
        self.inflight.len() < messages && fits
    }

    /// The former name of [`has_window`](Self::has_window).
    #[must_use]
    #[inline]
    pub fn has_room(&self, flow: &FlowControl) -> bool {
        self.has_window(flow)
    }

    /// Whether an append can be sent now, if the log ends at `last`.
    #[must_use]
    pub fn wants_append(&self, last: Index) -> bool {
        match self.mode {
            Mode::Probe { waiting: None } => true,
            Mode::Probe { waiting: Some(end) } => end < self.next && self.next <= last,
            Mode::Replicate => self.next <= last,
            Mode::Snapshot { .. } => false,
        }
    }

    /// How many appends are in flight.
    #[must_use]
    #[inline]
    pub fn inflight(&self) -> usize {
        self.inflight.len()
    }

    /// The bytes in flight: as they are counted, and summed up again.
    pub(crate) fn inflight_bytes(&self) -> (usize, usize) {
        (self.inflight_bytes, self.inflight.iter().map(|(_, bytes)| bytes).sum())
    }

    /// Whether appends are in flight.
    #[must_use]
    #[inline]
    pub fn is_waiting(&self) -> bool {
        !self.inflight.is_empty()
    }

    /// Whether everything up to `last` was sent and acknowledged.
    #[must_use]
    #[inline]
    pub fn is_idle(&self, last: Index) -> bool {
        self.mode == Mode::Replicate && !self.is_waiting() && self.next > last
    }

    /// Notes that an append up to `last` was sent.
    pub fn sent(&mut self, now: Time, last: Index, bytes: usize) {
        if self.inflight.is_empty() {
            self.moved_at = now;
        }
        self.inflight.push_back((last, bytes));
        self.inflight_bytes += bytes;
        self.next = last.next();
    }

    /// Notes that everything up to `index` is durable at the follower, and equal to the leader's log.
    pub fn acknowledged(&mut self, now: Time, index: Index) {
        self.window = self.window.saturating_add(1);
        while let Some(&(last, bytes)) = self.inflight.front()
            && last <= index
        {
            self.inflight.pop_front();
            self.inflight_bytes -= bytes;
            self.moved_at = now;
        }

        if index > self.matched {
            self.matched = index;
            self.moved_at = now;
        }
        self.next = self.next.max(self.matched.next());

        let agreed = match self.mode {
            Mode::Probe { .. } => true,
            Mode::Snapshot { at, .. } => index >= at.index,
            Mode::Replicate => false,
        };
        if agreed {
            self.replicate();
        }
    }

    /// Ends a snapshot that the follower no longer needs, because it holds everything up to `start`, where the leader's log begins.
    pub(crate) fn skip_snapshot(&mut self, start: Index) {
        if matches!(self.mode, Mode::Snapshot { .. }) && self.matched >= start {
            self.replicate();
        }
    }

    /// An append was refused, because earlier ones were lost or overtaken. The window is halved: if as many were sent again,
    /// each of them could be refused and cause as many more.
    pub fn refused(&mut self, next: Index) {
        if self.mode == Mode::Replicate {
            self.window = (self.inflight.len() / 2).max(1);
        }
        self.probe(next);
    }

    /// The logs agree up to `matched`: appends follow each other from there on.
    #[inline]
    pub fn replicate(&mut self) {
        self.probe(self.matched.next());
        self.mode = Mode::Replicate;
    }

    /// The appends in flight were lost, and new ones would be as well: wait for the next heartbeat before the next probe. If
    /// the follower already held the whole log, which ends at `last`, wait only for the next entry.
    pub fn lost(&mut self, last: Index) {
        if self.mode == Mode::Replicate {
            self.probe(self.matched.next());
            self.mode = Mode::Probe { waiting: Some(last) };
        }
    }

    /// Goes back to one append at a time, from `next` on.
    pub fn probe(&mut self, next: Index) {
        self.mode = Mode::Probe { waiting: None };
        self.next = next.max(self.matched.next());
        self.inflight.clear();
        self.inflight_bytes = 0;
    }

    pub(crate) fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((self.matched, self.next, self.position, &self.inflight, self.answered, self.window));
        print.add(self.snapshots.min(2));
        print.add_time(self.active_at).add_time(self.moved_at);
        match &self.mode {
            Mode::Probe { waiting } => print.add((0, waiting)),
            Mode::Replicate => print.add(1),
            Mode::Snapshot { at, number, since, waits, begun } => {
                print.add((2, at, number, waits, begun)).add_time(*since)
            }
        };
    }
}
