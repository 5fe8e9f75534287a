//! Gets the values that entries need from files. When one entry has to wait, the values of the next ones are read beside its own.

use super::{Node, cold::Task};
use crate::{
    codec,
    command::LogCommand,
    limits::piece,
    mark::{self, CodePath},
    state::{Needed, ValueError},
    types::Index,
};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many parts the driver reads side by side.
const PARTS_AT_ONCE: usize = 16;
/// The most values of one part. They are few, so that a part that takes long shows a bad disk.
const PART_VALUES: usize = 8;
/// How far a node looks ahead: in entries, in values, and in bytes of both.
const AHEAD_ENTRIES: u64 = 256;
const AHEAD_VALUES: usize = 64;
const AHEAD_BYTES: usize = 4 * 1024 * 1024;

/// The values that are being read for the log, and those that were read ahead.
#[derive(Clone, Debug, Default)]
pub(super) struct Fetches {
    /// The tokens of the parts that the driver has.
    pub(super) under_way: BTreeSet<u64>,
    /// The parts that it gets when those are done.
    queued: VecDeque<Task>,
    /// Values that the entries up to `looked_through` will probably need, by their serials.
    ahead: BTreeMap<u64, Bytes>,
    looked_through: Index,
}

impl Fetches {
    pub(super) fn hold_up_log(&self) -> bool {
        !self.under_way.is_empty()
    }

    fn queue(&mut self, needed: &[Needed], task: fn(Vec<Needed>) -> Task) {
        let size = needed.len().div_ceil(PARTS_AT_ONCE).clamp(1, PART_VALUES);
        self.queued.extend(needed.chunks(size).map(|part| task(part.to_vec())));
    }
}

impl Node {
    /// Whether the command of the next entry must wait for values. If so, they are asked for.
    pub(super) fn fetches_for(&mut self, command: &LogCommand) -> bool {
        if self.values.checkpoint_bytes.is_none() {
            return false;
        }

        let has_looked = self.state.index() < self.values.fetches.looked_through;
        if !has_looked && !self.values.fetches.ahead.is_empty() {
            self.values.fetches.ahead.clear();
        }

        let missing = self.lend_or_miss(command);
        if missing.is_empty() {
            return false;
        }

        self.values.fetches.queue(&missing, Task::Fetch);
        if !has_looked {
            let ahead = self.look_ahead();
            self.values.fetches.queue(&ahead, Task::Prefetch);
        }
        self.hand_out_parts();
        true
    }

    /// Lends the state what was read ahead for a command, and returns what it still lacks.
    fn lend_or_miss(&mut self, command: &LogCommand) -> Vec<Needed> {
        loop {
            let cold = self.state.cold_versions(command);
            let ahead = &self.values.fetches.ahead;
            let serials = cold.iter().map(|needed| needed.version.serial());
            let found =
                Vec::from_iter(serials.filter_map(|serial| Some((serial, ahead.get(&serial)?.clone()))));

            if found.is_empty() {
                return cold;
            }
            mark::reach(CodePath::PrefetchUsed);
            self.state.values_mut().lend(found);
        }
    }

    /// What the entries behind the next one would need from the present state. Those before them may change that.
    fn look_ahead(&mut self) -> Vec<Needed> {
        let next = self.state.index().next();
        let mut wanted = BTreeMap::new();
        let mut bytes = 0;

        self.values.fetches.looked_through = next;
        for entry in (1..=AHEAD_ENTRIES).map_while(|step| self.raft.entry(Index(next.0 + step))) {
            let proposal = codec::decode_proposal(&entry.data, self.config.level).ok();
            let cold =
                proposal.map(|proposal| self.state.cold_versions(&proposal.command)).unwrap_or_default();

            bytes += entry.data.len() + cold.iter().map(|needed| needed.version.value_bytes()).sum::<usize>();
            if wanted.len() + cold.len() > AHEAD_VALUES || bytes > AHEAD_BYTES {
                break;
            }
            wanted.extend(cold.into_iter().map(|needed| (needed.version.serial(), needed)));
            self.values.fetches.looked_through = entry.index;
        }
        wanted.into_values().collect()
    }

    fn hand_out_parts(&mut self) {
        while self.values.fetches.under_way.len() < piece(PARTS_AT_ONCE)
            && let Some(task) = self.values.fetches.queued.pop_front()
        {
            let token = self.hand_out(task);
            self.values.fetches.under_way.insert(token);
        }
    }

    /// Takes a part of the values that the next entry needs.
    pub(super) fn fetched(&mut self, token: u64, values: Result<Vec<(u64, Bytes)>, ValueError>) {
        if !self.part_done(token) {
            return;
        }

        match values {
            Ok(values) => self.state.values_mut().lend(values),
            Err(error) => self.stop_unread(&error.to_string()),
        }
    }

    pub(super) fn prefetched(&mut self, token: u64, values: Vec<(u64, Bytes)>) {
        if self.part_done(token) {
            self.values.fetches.ahead.extend(values);
        }
    }

    /// Returns false if a leader's snapshot has replaced the state that the part is of.
    fn part_done(&mut self, token: u64) -> bool {
        let is_awaited = self.values.fetches.under_way.remove(&token);
        mark::reach_if(!is_awaited, CodePath::FetchObsolete);
        self.hand_out_parts();
        is_awaited
    }
}
