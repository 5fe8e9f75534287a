//! A node whose driver keeps values in files: what it hands out as [`ColdWork`], and how it takes values out of memory.

use super::{
    Node, Refused,
    callers::Caller,
    cold::{ColdResult, ColdWork, Outcome, Task, Unproposed, lacks_value},
    fetch::Fetches,
    refuse::{refusal, refused},
    slow_reads::OpenReads,
    waiting::{Requester, Waiting, WaitsFor},
    wire::Request,
};
use crate::{
    codec,
    command::LogCommand,
    contract::{Entry, LogBytes, LogPosition, Output, StopReason},
    level::VALUE_FILES_LEVEL,
    limits::{COLD_ANSWERS, COLLECT_PAUSE_MS, HELD_STATE_PARTS, UNSTORED_BYTES},
    mark::{self, CodePath},
    query::Response,
    state::{Reach, StoredValues, ValueError},
    types::{ClusterTime, Now, Time},
};
use core::time::Duration;
use quorate_proto::v1::{self as pb, client_reply::Body};
use std::collections::VecDeque;

/// How soon a master without peers covers an entry with a checkpoint, if a start would have to read values for it.
const COVER_PAUSE: Duration = Duration::from_secs(10);

/// What a node knows of its values beyond the state.
#[derive(Clone, Debug, Default)]
pub(super) struct ValueAccounting {
    /// The log between two checkpoints, in bytes. `None`: the driver keeps no values in files.
    pub(super) checkpoint_bytes: Option<u64>,
    /// Work that the driver has not taken yet.
    queued: VecDeque<ColdWork>,
    /// How many answers the driver has yet to bring, whether their clients still wait or not.
    answers: usize,
    pub(super) fetches: Fetches,
    pub(super) open: OpenReads,
    /// When a checkpoint is due that only frees space.
    pub(super) collect_at: Option<Time>,
    /// A master without peers has applied an entry with values from files since it began its last checkpoint.
    pub(super) replay_reads_files: bool,
}

fn disk_is_busy() -> Refused {
    Refused::busy(format!("{COLD_ANSWERS} requests wait for this master's disk already; try again later"))
}

impl Node {
    /// The next work that needs values from files, until there is none. Drain it after each step, like the outputs.
    pub fn poll_cold_work(&mut self) -> Option<ColdWork> {
        self.values.queued.pop_front()
    }

    /// Like [`process_batched`](Self::process_batched), with the result of [`ColdWork`].
    pub fn feed_cold(&mut self, now: Now, result: ColdResult) {
        self.feed_with(now, |node| node.cold_done(result));
    }

    /// Like [`process_batched`](Self::process_batched): the checkpoint at this position has stored these
    /// values, so they leave memory. The driver says so before it reports `SnapshotSaved`.
    pub fn feed_stored(&mut self, now: Now, at: LogPosition, stored: StoredValues) {
        self.feed_with(now, |node| {
            // Otherwise a leader's snapshot has replaced the state since.
            if node.snapshots.saving() == Some(at) && at.index >= node.snapshots.saved() {
                node.outputs.push_back(Output::DropState(Box::new(node.state.clone())));
                node.state.values_mut().adopt(stored);
                node.plan_collection();
            }
        });
    }

    /// Like [`process_batched`](Self::process_batched): the files have work for a checkpoint. The next step
    /// begins one, unless one is under way.
    pub fn feed_checkpoint_wanted(&mut self, now: Now) {
        self.feed_with(now, |node| node.values.collect_at = Some(node.now.time));
    }

    /// Whether snapshots are checkpoints now.
    pub(super) const fn saves_checkpoints(&self) -> bool {
        self.values.checkpoint_bytes.is_some() && self.state.feature_level() >= VALUE_FILES_LEVEL
    }

    /// Keeps the state from waiting for a disk, until [`end_step`](Self::end_step).
    pub(super) fn keep_off_disk(&mut self) {
        let shares_entries = self.saves_checkpoints();
        let values = self.state.values_mut();
        values.shares_entries = shares_entries;
        if self.values.checkpoint_bytes.is_some() {
            values.reach = Reach::Memory;
        }
    }

    /// Lets whoever looks at the state between two steps read all its values.
    pub(super) const fn end_step(&mut self) {
        self.state.values_mut().reach = Reach::Disk;
    }

    /// The bounds of the log. Checkpoints are cheap, and come so often that the values since the last one fit into memory.
    pub(super) fn log_bytes(&self) -> LogBytes {
        let LogBytes { snapshot, trailing, held } = self.config.log_bytes;
        match self.values.checkpoint_bytes.filter(|_| self.saves_checkpoints()) {
            None => self.config.log_bytes,
            Some(bytes) => LogBytes {
                snapshot: snapshot.min(bytes),
                trailing: trailing.min(bytes / 2),
                // A follower needs the log of all the time in which it receives the state.
                held: if held == 0 { 0 } else { held.saturating_add(self.state.bytes() / HELD_STATE_PARTS) },
            },
        }
    }

    /// What saving a snapshot writes besides new values, in bytes.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        if self.saves_checkpoints() { self.state.checkpoint_bytes() } else { self.state.bytes() }
    }

    /// Refuses a change that takes room while the disk is far behind with a checkpoint, because its values would stay in memory.
    pub(super) fn check_unstored(&self, command: &LogCommand) -> Result<(), Refused> {
        if self.is_checkpoint_behind() && command.grows() {
            let message =
                format!("more than {UNSTORED_BYTES} bytes wait for this master's disk; try again later");
            return Err(Refused::busy(message));
        }
        Ok(())
    }

    /// Plans another checkpoint if the files say that it would free space.
    pub(super) fn plan_collection(&mut self) {
        let is_wanted = self.state.value_files().is_some_and(|files| files.wants_checkpoint());
        self.values.collect_at = is_wanted.then(|| self.now.time + Duration::from_millis(COLLECT_PAUSE_MS));
        if self.values.replay_reads_files {
            self.plan_cover();
        }
    }

    /// An entry has used values from files. Without peers, damage to one of them would stop each start until the next checkpoint.
    pub(super) fn plan_cover(&mut self) {
        if self.is_alone() {
            self.values.replay_reads_files = true;
            self.values.collect_at.get_or_insert(self.now.time + COVER_PAUSE);
        }
    }

    fn is_alone(&self) -> bool {
        self.raft.membership().members().nth(1).is_none()
    }

    /// Saves the planned checkpoint, or plans it again if a follower's snapshot is in the way.
    pub(super) fn collection_due(&mut self) {
        if self.values.collect_at.take_if(|at| *at <= self.now.time).is_some() && self.saves_checkpoints() {
            self.save_unless_sending();
            if self.snapshots.saving().is_none() {
                self.plan_collection();
            }
        }
    }

    /// Sends the answer to a request that only reads. If it lacks a value, has it made again beside the loop.
    pub(super) fn answer_query(
        &mut self,
        requester: Requester,
        response: Response,
        (caller, request, time): (Caller, Request, ClusterTime),
    ) {
        if self.values.checkpoint_bytes.is_none() || !lacks_value(&request, &response) {
            return self.answer_from_state(requester, response);
        }

        if !self.defer(requester, Task::Query { caller, request, time }) {
            let busy = disk_is_busy();
            self.answer_with(requester, refused(busy.refusal), busy.reason);
        }
    }

    /// Sends the answer to the entry that was just applied. If it may lack a value, has it made again beside the loop.
    pub(super) fn answer_change(&mut self, requester: Requester, reply: pb::ClientReply, entry: &Entry) {
        if let Some(Body::Keys(cut @ pb::KeysReply { cut: true, .. })) = &reply.body
            && self.values.checkpoint_bytes.and(self.state.value_files()).is_some()
            && let Ok(proposal) = codec::decode_proposal(&entry.data, self.config.level)
            // The answer to a change with a request id has all its values, and may be that of an earlier entry.
            && let LogCommand::Keys { request, once: false } = proposal.command
            && self.defer(requester, Task::Change { request, cut: cut.clone() })
        {
            return;
        }
        self.answer(requester, reply);
    }

    /// Proposes a client's change. A master without peers first reads the values that the change needs from files: nobody could
    /// give a damaged one back, and the entry would stop the master at every start.
    pub(super) fn probe_and_change(
        &mut self,
        requester: Requester,
        change: Unproposed,
    ) -> Result<(), Refused> {
        let is_retry = || change.request.is_some_and(|request| self.state.has_answered(&request.id));
        let probes = self.is_alone() && self.values.checkpoint_bytes.is_some() && !is_retry();

        let cold = if probes { self.state.cold_versions(&change.command) } else { Vec::new() };
        if cold.is_empty() {
            return self.change_for(requester, change.caller, change.request, change.command);
        }
        mark::reach(CodePath::ValuesProbed);
        self.defer(requester, Task::Probe(cold, Box::new(change))).then_some(()).ok_or_else(disk_is_busy)
    }

    fn probed(&mut self, requester: Requester, result: Result<Box<Unproposed>, ValueError>) {
        let proposed = match result {
            Ok(change) => self.change_for(requester, change.caller, change.request, change.command),
            Err(error) => Err(refusal(pb::RefusalCode::Precondition, error.to_string()).into()),
        };
        if let Err(why) = proposed {
            self.refuse_unproposed(requester, why);
        }
    }

    /// Hands an answer to the driver. Returns false if too many wait for the disk.
    pub(super) fn defer(&mut self, requester: Requester, task: Task) -> bool {
        if self.values.checkpoint_bytes.is_none() || self.values.answers >= COLD_ANSWERS {
            return false;
        }

        let token = self.hand_out(task);
        self.values.answers += 1;
        self.waiting.cold.insert(token, requester);
        self.wait(WaitsFor::Cold(token), requester);
        true
    }

    pub(super) fn hand_out(&mut self, task: Task) -> u64 {
        let token = self.waiting.token();
        if task.is_small() {
            self.values.open.begun(token, self.now.time);
        }
        self.values.queued.push_back(ColdWork { token, state: self.state.clone(), task });
        token
    }

    fn cold_done(&mut self, ColdResult { token, outcome }: ColdResult) {
        self.values.open.done(token, self.now.time);

        match outcome {
            Outcome::Reply(response) => {
                self.values.answers -= 1;
                let Some(requester) = self.waiting.take(WaitsFor::Cold(token)) else {
                    mark::reach(CodePath::ColdReadAbandoned);
                    return;
                };

                // While the disk was read, the node may have learned that its state is not to be trusted.
                if self.is_serving() {
                    self.respond(requester, *response);
                } else {
                    self.answer(requester, refused(self.unavailable("the request may have been applied")));
                }
            }
            Outcome::Probed(result) => {
                self.values.answers -= 1;
                if let Some(requester) = self.waiting.take(WaitsFor::Cold(token)) {
                    self.probed(requester, result);
                }
            }
            Outcome::Fetched(values) => self.fetched(token, values),
            Outcome::Prefetched(values) => self.prefetched(token, values),
        }
    }

    /// Stops the node, because the outcome of an entry depends on a value that it cannot read.
    pub(super) fn stop_unread(&mut self, why: &str) {
        // The state may lack the entry now, so nothing is answered from it.
        self.waiting = Waiting::default();
        self.stop(StopReason::WriteFailed { message: format!("an entry cannot be applied: {why}") });
    }
}
