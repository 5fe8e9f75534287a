//! How a follower receives a leader's snapshot (Raft, section 7), and what a node knows of its own.

use super::{Effect, Raft, message::Message};
use crate::{
    entry::LogPosition,
    mark::{self, CodePath},
    point::FaultPoint,
    trace::TraceEvent,
    types::NodeId,
};
use bytes::Bytes;

/// A snapshot that is being received.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Receiving {
    from: NodeId,
    at: LogPosition,
    /// The chunk that is wanted next.
    next: u64,
    /// A chunk is being stored, or the snapshot loaded: a chunk that arrives meanwhile is a repetition.
    busy: bool,
}

impl Raft {
    /// Handles a chunk of the leader's snapshot. Chunks come one after the other; each is asked for by the answer to the one
    /// before.
    pub(crate) fn chunk_heard(
        &mut self,
        from: NodeId,
        at: LogPosition,
        number: u64,
        data: Bytes,
        last: bool,
    ) {
        self.hear_leader(from);
        if at.index <= self.hard_state.commit {
            mark::reach(CodePath::ChunkNotNeeded);
            self.receiving = None;
            self.promise(from, Message::SnapshotReply { index: at.index, next: 0, installed: true });
            return;
        }

        let same =
            self.receiving.as_ref().is_some_and(|receiving| receiving.at == at && receiving.from == from);
        if number == 0 && !same {
            mark::reach_if(self.receiving.is_some(), CodePath::ChunkOfAnother);
            self.receiving = Some(Receiving { from, at, next: 0, busy: false });
        }

        match &mut self.receiving {
            Some(receiving) if receiving.at == at && receiving.next == number && !receiving.busy => {
                receiving.busy = true;
                self.effects.push_back(Effect::StoreSnapshotChunk { at, number, data, last });
            }
            Some(receiving) if receiving.at == at && receiving.busy => mark::reach(CodePath::ChunkRepeated),
            Some(Receiving { at: other, next, .. }) if *other == at => {
                mark::reach(CodePath::ChunkOutOfOrder);
                let next = *next;
                self.send(from, Message::SnapshotReply { index: at.index, next, installed: false });
            }
            Some(_) | None => {
                mark::reach(CodePath::ChunkWithoutBegin);
                self.send(from, Message::SnapshotReply { index: at.index, next: 0, installed: false });
            }
        }
    }

    /// Notes that a chunk is stored, and asks for the next. `last`: the snapshot is complete, and is loaded next.
    pub fn chunk_stored(&mut self, at: LogPosition, number: u64, last: bool) {
        let Some(receiving) =
            self.receiving.as_mut().filter(|receiving| receiving.at == at && receiving.next == number)
        else {
            mark::reach(CodePath::ChunkStoredLate);
            return;
        };
        if last {
            self.effects.push_back(Effect::LoadSnapshot { at });
            return;
        }

        mark::reach(CodePath::ChunkFollows);
        receiving.busy = false;
        receiving.next = if self.points.should_fire(FaultPoint::SnapshotAnew) { 0 } else { number + 1 };
        let from = receiving.from;
        let next = receiving.next;
        self.send(from, Message::SnapshotReply { index: at.index, next, installed: false });
    }

    /// The chunk could not be stored, and the chunks before it were deleted. The leader gets no answer, repeats the chunk after
    /// a pause, and is then told to start again from the first one.
    pub fn chunk_refused(&mut self, at: LogPosition, number: u64) {
        // A repeated chunk was refused; the chunks stored after it were deleted as well.
        let again = |receiving: &Receiving| !receiving.busy && number < receiving.next;
        let refused =
            |receiving: &mut Receiving| receiving.at == at && (receiving.next == number || again(receiving));
        if self.receiving.take_if(refused).is_none() {
            return;
        }
        mark::reach(CodePath::ChunkRefused);
    }

    /// The snapshot was loaded; without `whole`, it is damaged. Returns true if the log now begins after it: the caller then
    /// replaces its state.
    pub fn snapshot_loaded(&mut self, at: LogPosition, whole: bool) -> bool {
        let Some(receiving) = self.receiving.take_if(|receiving| receiving.at == at) else {
            mark::reach(CodePath::SnapshotLoadedLate);
            return false;
        };

        mark::reach_if(!whole, CodePath::SnapshotDamaged);
        if !whole || at.index <= self.hard_state.commit {
            let installed = at.index <= self.hard_state.commit;
            let answer = Message::SnapshotReply { index: at.index, next: 0, installed };
            mark::reach_if(installed && whole, CodePath::SnapshotOvertakenLoading);
            if installed {
                // Entries that arrived meanwhile cover it; their writes may still be in flight.
                self.promise(receiving.from, answer);
            } else {
                self.send(receiving.from, answer);
            }
            return false;
        }

        if self.log.holds(at) {
            mark::reach(CodePath::SnapshotKeepsLog);
            self.log.start_at(at);
            self.durability.release(at);
            self.hard_state.commit = at.index;
            self.verified = self.verified.max(at.index);
        } else {
            mark::reach(CodePath::SnapshotDropsLog);
            // What was verified after the snapshot is dropped with the log.
            self.restart_log(at);
            self.verified = at.index;
        }

        self.snapshot = Some(at);
        self.trace(TraceEvent::SnapshotInstalled { index: at.index });
        self.promise(receiving.from, Message::SnapshotReply { index: at.index, next: 0, installed: true });
        true
    }

    /// Notes that this node's own snapshot is on the disk.
    pub fn snapshot_saved(&mut self, at: LogPosition) {
        mark::reach_if(
            self.snapshot.is_some_and(|newest| newest.index > at.index),
            CodePath::SnapshotOvertaken,
        );
        if self.snapshot.is_none_or(|newest| newest.index < at.index) {
            self.snapshot = Some(at);
        }
    }

    /// The chunk of a leader's snapshot that is being stored, or loaded if it is the last. Other chunks are ignored meanwhile.
    #[must_use]
    #[inline]
    pub fn storing(&self) -> Option<(LogPosition, u64)> {
        let busy = self.receiving.as_ref().filter(|receiving| receiving.busy);
        busy.map(|receiving| (receiving.at, receiving.next))
    }

    /// The newest snapshot on this node's disk.
    #[must_use]
    #[inline]
    pub const fn snapshot(&self) -> Option<LogPosition> {
        self.snapshot
    }
}
