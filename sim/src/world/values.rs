//! Masters that keep their values in files: their checkpoints, and the work that their nodes hand out.

use super::World;
use crate::{
    common::{
        endpoint::Endpoint,
        event::{DiskEvent, Event},
        random::{Purpose, again, draw, within},
        time::MICROSECOND,
    },
    machines::{disk::StoredSnapshot, value_files::ValueNews},
    metrics::marks::SimMark,
    oracle::Invariant,
    plan::Operation,
};
use bytes::Bytes;
use quorate_core::{
    Node,
    contract::Snapshot,
    state::{Reach, State},
    types::Time,
};
use quorate_models::{Observation, Scope};

/// A calm master has at most so many committed entries that wait to be applied.
const CALM_BACKLOG: u64 = 8;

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
            self.ledger.report(
                Invariant::ValuesStored,
                format!("node {} cannot start from a checkpoint: {error}", at + 1),
            );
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
        // Decoding every checkpoint would take an eighth of all time. A master also decodes the one that it starts from.
        let is_sampled = again(self.value_luck(at), 1).is_multiple_of(4);
        let error = is_sampled.then(|| State::decode(chunks.iter().cloned()).err()).flatten();
        self.ledger.check(Invariant::ValuesStored, error.is_none(), || {
            format!("the files of node {} are not its state: {error:?}", at + 1)
        });

        let master = &mut self.masters[at];
        master.disk.store(StoredSnapshot { at: snapshot.at, chunks });
        master.values.news.push(ValueNews::Stored(snapshot.at, stored));
    }

    pub(super) fn hang_reads(&mut self, until: u64) -> bool {
        let Some(leader) = self.leader().filter(|_| self.has_value_files) else { return false };

        let values = &mut self.masters[usize::from(leader)].values;
        values.hangs_until = until;
        values.held_since = None;
        true
    }

    /// When a read ends that begins now, if a fault delays it.
    fn late_end(&self, at: usize) -> Option<u64> {
        let values = &self.masters[at].values;
        if values.hangs_until > self.time {
            return Some(values.hangs_until);
        }

        let (_, most) = values.slow.filter(|(until, _)| *until > self.time)?;
        Some(self.time + within(again(self.value_luck(at), values.reads()), 1, most.max(1)))
    }

    /// A read that a fault still delays. Its master rightly raises an alarm, so the run is not over.
    pub(super) fn delayed_read(&self) -> Option<String> {
        let master = self.masters.iter().find(|master| master.values.delayed_until >= self.time)?;
        Some(format!("a read of node {} is delayed", master.id))
    }

    /// If nothing else is wrong, another master must lead two election timeouts after this one's log began to wait.
    fn check_hang_passed(&mut self, at: usize) {
        let values = &self.masters[at].values;
        let Some(since) = values.held_since.filter(|_| values.hangs_until > self.time) else { return };

        let troubled =
            self.masters.iter().filter(|it| it.values.hangs_until > since || it.values.slow.is_some());
        let is_only_fault = self.plan.faults.is_empty() && self.masters.len() >= 3 && troubled.count() == 1;
        // A transfer may hand the lead back to it, and a split vote may take up very short timeouts.
        let is_only_fault = is_only_fault && self.plan.masters.timing_ms[1] >= 250 && {
            let mut operations = self.plan.clients.iter().flat_map(|client| &client.operations);
            !operations.any(|it| matches!(it.operation, Operation::TransferLeader { .. }))
        };
        if is_only_fault && u128::from(self.time - since) > 2 * self.timing.election_max.as_nanos() {
            let leader = self.leader();
            self.masters[at].values.held_since = None;
            self.ledger.check(
                Invariant::ReadHangPassed,
                leader.is_some_and(|it| usize::from(it) != at),
                || {
                    format!(
                        "a read of node {} hangs since {since} ns, and the leader has the place {leader:?}",
                        at + 1
                    )
                },
            );
        }
    }

    /// A master is not calm while its clients commit entries faster than its disk delivers their values.
    fn note_backlog(&mut self, at: usize) {
        let status = self.masters[at].node.as_ref().map(Node::status);
        let backlog = status.map_or(0, |status| status.commit_index.saturating_sub(status.applied_index));
        if backlog > CALM_BACKLOG {
            let until = Time(self.time + backlog * self.plan.disk.sync_max_us * MICROSECOND);
            self.observe(Observation::Fault { scope: Scope::Master(at as u8), from: Time(self.time), until });
        }
    }

    /// Does the work that a node has handed out. Its result arrives at once from the cache, and later from the disk.
    pub(super) fn read_values(&mut self, at: usize) {
        self.check_hang_passed(at);

        while let Some(mut work) = self.masters[at].node.as_mut().and_then(Node::poll_cold_work) {
            self.marks.hit(if work.holds_up_log() {
                SimMark::EntryNeedsValue
            } else {
                SimMark::AnswerNeedsValue
            });

            let master = &mut self.masters[at];
            master.values.open_reads += 1;
            if let Some(node) = master.node.as_ref().filter(|_| work.holds_up_log()) {
                master.values.fetched_for = node.state().index().next();
            }
            let entry = work.holds_up_log().then_some(master.values.fetched_for);
            self.line(Endpoint::Master(at as u8), "read", || match entry {
                Some(index) => format!("values for entry {index}, at which the log waits"),
                None => "values for a request".to_owned(),
            });

            if entry.is_some() {
                self.note_backlog(at);
            }

            let (result, times) = match work.attempt(Reach::Cache) {
                Ok(result) => (Ok(result), 0),
                Err(_) => (work.attempt(Reach::Disk), 10),
            };
            match result {
                Ok(result) if let Some(end) = self.late_end(at).filter(|_| times > 0) => {
                    let master = &mut self.masters[at];
                    master.values.delayed_until = master.values.delayed_until.max(end);
                    if entry.is_some() && end == master.values.hangs_until {
                        master.values.held_since.get_or_insert(self.time);
                    }
                    self.queue.push(
                        end,
                        Event::Disk {
                            master: at as u8,
                            run: master.run,
                            done: DiskEvent::ValuesRead(result),
                        },
                    );
                }
                Ok(result) => self.disk_later(at, times, DiskEvent::ValuesRead(result)),
                Err(result) => {
                    self.ledger.report(
                        Invariant::ValuesStored,
                        format!("node {} lacks a value: {result:?}", at + 1),
                    );
                }
            }
        }
    }
}
