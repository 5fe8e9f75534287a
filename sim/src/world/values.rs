//! Masters that keep their values in files: their checkpoints, and the work that their nodes hand out.

use super::World;
use crate::{
    disk::StoredSnapshot,
    draw::{Purpose, again, draw},
    endpoint::Endpoint,
    event::DiskEvent,
    marks::SimMark,
    oracle::Rule,
    value_files::ValueNews,
};
use bytes::Bytes;
use quorate_core::{
    Node,
    contract::Snapshot,
    state::{Reach, State},
};

impl World {
    /// Differs for each write of a master.
    fn value_luck(&self, at: usize) -> u64 {
        let master = &self.masters[at];
        again(
            draw(self.plan.seed, Purpose::DiskLatency, &[at as u64, master.run, master.disk.writes]),
            self.time,
        )
    }

    /// A state that was read from a snapshot, as its master's storage hands it to the node.
    pub(super) fn as_loaded(&mut self, at: usize, state: State) -> State {
        if !self.has_value_files {
            return state;
        }

        self.masters[at].values.move_into_files(state.clone(), self.value_luck(at)).unwrap_or_else(|error| {
            self.ledger
                .fail(Rule::ValuesStored, format!("node {} cannot start from a checkpoint: {error}", at + 1));
            state
        })
    }

    /// Writes a snapshot, which may be a checkpoint, to a master's disk.
    pub(super) fn store_snapshot(&mut self, at: usize, snapshot: &Snapshot) {
        let chunk_bytes = self.plan.masters.flow(at).snapshot_chunk_bytes;
        let Some(checkpoint) = snapshot.state.checkpoint() else {
            let chunks = snapshot.state.encode_in(chunk_bytes).collect();
            return self.masters[at].disk.store(StoredSnapshot { at: snapshot.at, chunks });
        };

        self.marks.hit(SimMark::CheckpointSaved);
        let (bytes, stored) = self.masters[at].values.save(checkpoint, self.value_luck(at));
        let chunks = Vec::from_iter(bytes.chunks(chunk_bytes).map(Bytes::copy_from_slice));
        let error = State::decode(chunks.iter().cloned()).err();
        self.ledger.hold(Rule::ValuesStored, error.is_none(), || {
            format!("the files of node {} are not its state: {error:?}", at + 1)
        });

        let master = &mut self.masters[at];
        master.disk.store(StoredSnapshot { at: snapshot.at, chunks });
        master.values.news.push(ValueNews::Stored(snapshot.at, stored));
    }

    /// Does the work that a node has handed out. Its result arrives at once from the cache, and later from the disk.
    pub(super) fn read_values(&mut self, at: usize) {
        while let Some(mut work) = self.masters[at].node.as_mut().and_then(Node::poll_cold_work) {
            self.marks.hit(if work.holds_up_log() {
                SimMark::EntryNeedsValue
            } else {
                SimMark::AnswerNeedsValue
            });

            let master = &mut self.masters[at];
            if let Some(node) = master.node.as_ref().filter(|_| work.holds_up_log()) {
                master.values.fetched_for = node.state().index().next();
            }
            let entry = work.holds_up_log().then_some(master.values.fetched_for);
            self.line(Endpoint::Master(at as u8), "read", || match entry {
                Some(index) => format!("values for entry {index}, at which the log waits"),
                None => "values for a request".to_owned(),
            });

            let (result, times) = match work.attempt(Reach::Cache) {
                Ok(result) => (Ok(result), 0),
                Err(_) => (work.attempt(Reach::Disk), 10),
            };
            match result {
                Ok(result) => self.disk_later(at, times, DiskEvent::ValuesRead(result)),
                Err(result) => {
                    self.ledger
                        .fail(Rule::ValuesStored, format!("node {} lacks a value: {result:?}", at + 1));
                }
            }
        }
    }
}
