//! What a leader does for followers that need a snapshot (Raft, section 7): it sends the chunks no faster than configured, and
//! keeps the log entries that they will need afterwards.

use super::{
    Effect, Raft,
    message::Message,
    progress::{Mode, Progress},
};
use crate::{
    entry::LogPosition,
    fingerprint::Fingerprint,
    mark::{self, CodePath},
    types::{Index, NodeId, Time},
};
use bytes::Bytes;
use core::{ops::Bound, time::Duration};
use std::collections::BTreeMap;

/// The throttle for snapshot chunks: when a leader may read the next one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Chunks {
    next_at: Time,
    /// Whether a follower waits for `next_at`.
    wait: bool,
    /// The follower that the last chunk was for; the other followers come first.
    last_for: NodeId,
}

impl Chunks {
    pub(crate) const fn new(now: Time) -> Self {
        Self { next_at: now, wait: false, last_for: NodeId(0) }
    }

    pub(crate) fn fingerprint(&self, now: Time, print: &mut Fingerprint) {
        print.add((self.wait, self.last_for)).add_time(self.next_at.max(now));
    }

    /// Lets the next chunk be read earlier.
    fn sooner(&mut self, by: Duration) {
        let by = u64::try_from(by.as_nanos()).unwrap_or(u64::MAX);
        self.next_at = Time(self.next_at.0.saturating_sub(by));
    }

    /// When a chunk that waits is to be read; `Time::FAR`: none waits.
    pub(crate) const fn due(&self) -> Time {
        if self.wait { self.next_at } else { Time::FAR }
    }

    /// The follower whose chunk is read next: the first one that waits, in the order of ids after the one that had the last.
    fn chunk_wanted(&self, followers: &BTreeMap<NodeId, Progress>) -> Option<NodeId> {
        let last = self.last_for;
        let behind = followers.range((Bound::Excluded(last), Bound::Unbounded));
        let waits = |progress: &Progress| matches!(progress.mode, Mode::Snapshot { waits: true, .. });
        let wanted = behind.chain(followers.range(..=last)).find(|(_, progress)| waits(progress));
        wanted.map(|(&peer, _)| peer)
    }
}

/// How long `bytes` of snapshot data take at `rate` bytes per second; 0 = no time.
fn time_of(bytes: usize, rate: u64) -> Duration {
    let nanos = (bytes as u64).saturating_mul(1_000_000_000).checked_div(rate);
    Duration::from_nanos(nanos.unwrap_or(0))
}

impl Raft {
    /// Reads the wanted chunks, follower by follower, as fast as the throttle allows.
    pub(crate) fn read_chunks(&mut self) {
        let now = self.now;
        let gap = time_of(self.flow.snapshot_chunk_bytes, self.snapshot_rate);
        let Some(leading) = &mut self.leading else { return };

        leading.chunks.wait = false;
        while let Some(peer) = leading.chunks.chunk_wanted(&leading.progress) {
            if now < leading.chunks.next_at {
                mark::reach(CodePath::ChunkThrottled);
                leading.chunks.wait = true;
                return;
            }

            let Some(progress) = leading.progress.get_mut(&peer) else { return };
            let Mode::Snapshot { at, number, since, waits, begun } = &mut progress.mode else { return };
            // No chunk was read yet, so a newer snapshot does as well; the older one may have been deleted.
            if !*begun && let Some(newest) = self.snapshot {
                *at = newest.max(*at);
            }

            *since = now;
            *waits = false;
            *begun = true;
            leading.chunks.next_at = now + gap;
            leading.chunks.last_for = peer;
            let at = *at;
            let number = *number;
            self.effects.push_back(Effect::ReadSnapshotChunk { peer, at, number });
        }
    }

    /// The last entry that all responsive followers hold. A leader that compacts its log beyond it has to send one of them a
    /// snapshot. `None`: no follower responds, or this node does not lead.
    #[must_use]
    pub fn held_by_all(&self) -> Option<Index> {
        let now = self.now;
        let patience = self.timing.election_max;
        let followers = self.leading.as_ref()?.progress.values();
        let answering = followers.filter(|progress| now.since(progress.active_at) <= patience);
        answering
            .map(|progress| match progress.mode {
                Mode::Snapshot { at, .. } => at.index,
                Mode::Probe { .. } | Mode::Replicate => progress.matched,
            })
            .min()
    }

    /// The last entry that all silent followers hold, of those that could go on from this log if they came back now.
    #[doc(hidden)]
    #[must_use]
    pub fn held_by_absent(&self) -> Option<Index> {
        let start = self.log.start().index;
        let absent =
            self.leading.as_ref()?.progress.values().filter(|progress| !self.answers(Some(progress)));

        // Of a follower that left before this term, it is only known that it holds nothing from `next` on.
        let near = absent
            .filter(|progress| progress.next > start && !matches!(progress.mode, Mode::Snapshot { .. }));
        near.map(|progress| progress.matched.max(start)).min()
    }

    /// Whether a responsive follower is being sent a snapshot that is not the newest: one more new snapshot would delete it.
    #[must_use]
    pub fn sends_older_snapshot(&self) -> bool {
        let now = self.now;
        let patience = self.timing.election_max;
        let newest = self.snapshot;
        self.leading.as_ref().is_some_and(|leading| {
            leading.progress.values().any(|progress| {
                matches!(progress.mode, Mode::Snapshot { at, .. } if Some(at) != newest)
                    && now.since(progress.active_at) <= patience
            })
        })
    }

    /// Whether the log has outrun a responsive follower: one snapshot was not enough, because the log had been compacted further,
    /// or the snapshot deleted, before the follower had it. It stays so until the follower has caught up.
    #[must_use]
    pub fn outruns_follower(&self) -> bool {
        let answers = |progress: &Progress| self.now.since(progress.active_at) <= self.timing.election_max;
        let mut followers = self.leading.iter().flat_map(|leading| leading.progress.values());
        followers.any(|progress| progress.snapshots > 1 && answers(progress))
    }

    /// Starts to send the newest snapshot, chunk by chunk, to a peer that lacks entries that were compacted away.
    pub(crate) fn start_snapshot(&mut self, peer: NodeId) {
        let now = self.now;
        let Some(at) = self.snapshot.filter(|at| at.index >= self.log.start().index) else { return };
        let Some(leading) = &mut self.leading else { return };
        let Some(progress) = leading.progress.get_mut(&peer) else { return };

        progress.probe(at.index.next());
        progress.snapshots = progress.snapshots.saturating_add(1);
        mark::reach(CodePath::SnapshotNeeded);
        progress.mode = Mode::Snapshot { at, number: 0, since: now, waits: true, begun: false };
        self.read_chunks();
    }

    /// Sends chunks again that were not answered, and notes which followers have caught up.
    pub(crate) fn resume_snapshots(&mut self) {
        let patience = self.timing.election_max.max(Duration::from_millis(500));
        let now = self.now;
        let Some(leading) = &mut self.leading else { return };
        for progress in leading.progress.values_mut() {
            if progress.matched >= self.hard_state.commit {
                progress.snapshots = 0;
            }

            // Chunks for a silent follower would only take bandwidth from the others.
            let silent = now.since(progress.active_at) > self.timing.election_max;
            if let Mode::Snapshot { since, waits, .. } = &mut progress.mode
                && !*waits
                && !silent
                && now.since(*since) > patience
            {
                mark::reach(CodePath::SnapshotResumed);
                *waits = true;
            }
        }

        self.read_chunks();
    }

    /// Handles a follower's answer to a chunk: it wants chunk `next`, or has installed the snapshot that ends at `index`.
    pub(crate) fn chunk_answered(&mut self, from: NodeId, index: Index, next: u64, installed: bool) {
        let now = self.now;
        let last = self.log.last().index;
        let start = self.log.start().index;
        let Some(progress) = self.active(from) else { return };

        if installed && index <= last {
            // This holds for any snapshot of any leader: what it covers is committed, and equal everywhere.
            progress.acknowledged(now, index);
            progress.skip_snapshot(start);
            self.advance_commit();
            self.replicate();
            return;
        }

        let Mode::Snapshot { at, number, waits, begun, .. } = &mut progress.mode else { return };
        if at.index != index || installed {
            mark::reach(CodePath::SnapshotAnswerOld);
            return;
        }

        if next == 0 || next != *number {
            // An outdated answer may have moved the leader away from the chunk that the follower wants, so the newest answer
            // always counts.
            mark::reach_if(next < *number, CodePath::SnapshotAgain);
            mark::reach_if(next > number.saturating_add(1), CodePath::SnapshotCatchesUp);
            *number = next;
            *waits = true;
            *begun &= next > 0;
            self.read_chunks();
        }
    }

    /// Sends a chunk that was read for a follower. `None`: the snapshot was deleted, and a newer one is sent instead; or it is
    /// the newest one, and cannot be read. Returns true in the second case: the caller must write a new snapshot, or the follower
    /// never gets one.
    pub fn chunk_read(
        &mut self,
        peer: NodeId,
        at: LogPosition,
        number: u64,
        chunk: Option<(Bytes, bool)>,
    ) -> bool {
        let now = self.now;
        let newest = self.snapshot == Some(at);
        let Some(leading) = &mut self.leading else { return false };

        // The throttle counted a full chunk: a shorter one takes less time, also if nobody wants it any more.
        let bytes = chunk.as_ref().map_or(0, |(data, _)| data.len());
        let less = self.flow.snapshot_chunk_bytes.saturating_sub(bytes);
        leading.chunks.sooner(time_of(less, self.snapshot_rate));

        let Some(progress) = leading.progress.get_mut(&peer) else { return false };
        match &mut progress.mode {
            Mode::Snapshot { at: wanted, number: chunk_number, since, .. }
                if *wanted == at && *chunk_number == number =>
            {
                *since = now;
            }
            _ => {
                mark::reach(CodePath::ChunkReadLate);
                return false;
            }
        }

        match chunk {
            Some((data, last)) => self.send(peer, Message::SnapshotChunk { at, number, data, last }),
            // Asking again at once would repeat the failing read without a pause: `resume_snapshots` waits.
            None if newest => {
                mark::reach(CodePath::SnapshotUnreadable);
                return true;
            }
            None => {
                mark::reach(CodePath::SnapshotGone);
                progress.probe(progress.matched.next());
            }
        }
        false
    }
}
