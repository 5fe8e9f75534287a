//! Decides when a snapshot is saved, and how far the log is compacted afterwards.

use super::{Node, fetch::Fetches, refuse::refusal};
use crate::{
    contract::{LogPosition, Output, Snapshot},
    fingerprint::Fingerprint,
    limits,
    mark::{self, CodePath},
    point::FaultPoint,
    state::{Reach, State},
    trace::ClusterEvent,
    types::{Index, Now},
};
use quorate_proto::v1 as pb;

/// The snapshots that a node has saved or must save, and how far they allow the log to be compacted.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshots {
    /// The snapshot that is being saved.
    saving: Option<LogPosition>,
    /// Set after damage on the disk: the log is to begin after this entry, as soon as a snapshot covers it.
    repairing: Option<Index>,
    /// Entries applied after this one count towards the next snapshot.
    saved: Index,
    /// The size of the entries that were applied since the last snapshot was begun, in bytes.
    unsaved_bytes: u64,
    /// The approximate size of the last snapshot, in bytes.
    saved_bytes: u64,
    /// The log is compacted up to this entry as soon as the entry is durable, even if followers still lack
    /// part of the log. A snapshot covers the entry.
    compact_through: Index,
    /// A snapshot was saved: the entries before it that all followers hold can be removed.
    trims: bool,
    /// The log may be compacted up to here; entries that followers lack are kept for a while.
    compactable_through: Index,
}

impl Snapshots {
    pub(super) const fn saving(&self) -> Option<LogPosition> {
        self.saving
    }

    pub(super) const fn saved(&self) -> Index {
        self.saved
    }

    /// Counts the bytes of an applied entry towards the next snapshot.
    pub(super) const fn count_applied(&mut self, bytes: u64) {
        self.unsaved_bytes += bytes;
    }

    /// Asks for a snapshot that replaces the corrupt log up to this entry.
    pub(super) const fn repair_through(&mut self, index: Index) {
        self.repairing = Some(index);
    }

    pub(super) fn fingerprint(&self, print: &mut Fingerprint) {
        print.add((self.saving, self.repairing, self.saved));
        print.add((self.unsaved_bytes, self.saved_bytes, self.compact_through, self.compactable_through));
    }

    #[cfg(test)]
    pub(super) const fn repairing(&self) -> Option<Index> {
        self.repairing
    }

    #[cfg(test)]
    pub(super) const fn pretend_saving(&mut self, at: LogPosition) {
        self.saving = Some(at);
    }
}

impl Node {
    /// A snapshot of the state as of the last applied entry. Takes constant time.
    ///
    /// # Errors
    /// While the node serves nothing, or is installing a leader's snapshot.
    pub fn snapshot(&self) -> Result<Snapshot, pb::Refusal> {
        if let Some(alarm) = self.health.alarm() {
            return Err(refusal(pb::RefusalCode::Unavailable, alarm.to_owned()));
        }
        let index = self.state.index();
        let term = self.raft.term_at(index).ok_or_else(|| {
            refusal(pb::RefusalCode::Unavailable, "this node is taking over a state: try again")
        })?;

        Ok(Snapshot { at: LogPosition { term, index }, state: self.state.clone() })
    }

    /// Saves a snapshot if enough entries or bytes were applied since the last one, or if damage on the disk needs one.
    pub(super) fn save_if_due(&mut self) {
        // The state of a node that has stopped may lack the effects of its last entry.
        if self.health.is_stopped() {
            return;
        }

        let index = self.state.index();
        let entries = self.config.snapshot_entries;
        let many = entries > 0 && index.0.saturating_sub(self.snapshots.saved.0) >= entries;
        let large = self.has_much_to_save() && index > self.snapshots.saved;
        if many || large {
            mark::reach_if(self.snapshots.saving.is_some(), CodePath::SaveWaits);
            mark::reach_if(!many, CodePath::SaveForBytes);
            self.save_unless_sending();
            return;
        }

        // Entries that were cut from the end of the log need no snapshot.
        self.snapshots.repairing =
            self.snapshots.repairing.map(|through| through.min(self.raft.last_index()));
        if self.snapshots.repairing.is_some_and(|through| index >= through) {
            self.save();
        } else if index > self.snapshots.saved && self.raft.points.should_fire(FaultPoint::SnapshotAtOnce) {
            self.save_unless_sending();
        }
    }

    /// Whether a snapshot would free enough of the log, of memory or of the value files to be worth its cost.
    fn has_much_to_save(&self) -> bool {
        let log = self.log_bytes();
        if self.snapshots.saving.is_some() || !self.saves_checkpoints() {
            return self.snapshots.unsaved_bytes >= log.between(self.snapshots.saved_bytes);
        }

        // After an upgrade, all values wait for the first checkpoint, however little has changed.
        let is_first = self.state.value_files().is_none() && self.state.bytes() >= log.snapshot;
        is_first
            || self.snapshots.unsaved_bytes + self.state.values().freed_bytes()
                >= log.between(self.snapshots.saved_bytes)
    }

    /// Saves a snapshot, unless it would delete one that a follower is being sent: that follower would have to start again,
    /// over and over while clients write. Meanwhile the log grows, up to its bound.
    pub(super) fn save_unless_sending(&mut self) {
        let in_the_way = self.raft.sends_older_snapshot();
        if in_the_way && self.may_hold() && self.snapshots.repairing.is_none() {
            mark::reach(CodePath::SaveInTheWay);
        } else {
            self.save();
        }
    }

    /// Saves a snapshot, unless one is being saved already.
    pub(super) fn save(&mut self) {
        let index = self.state.index();
        if self.snapshots.saving.is_some() || self.health.is_stopped() {
            return;
        }
        let Some(term) = self.raft.term_at(index) else { return };

        let at = LogPosition { term, index };
        self.snapshots.saving = Some(at);
        self.snapshots.unsaved_bytes = 0;
        self.snapshots.saved_bytes = self.snapshot_bytes();
        self.values.collect_at = None;
        self.values.replay_reads_files = false;

        let state =
            if self.saves_checkpoints() { self.state.seal() } else { self.state.reaching(Reach::Disk) };
        self.outputs.push_back(Output::SaveSnapshot(Box::new(Snapshot { at, state })));
    }

    /// A snapshot is on the disk: decides how much of the log before it may go.
    pub(super) fn snapshot_saved(&mut self, at: LogPosition) {
        if self.snapshots.saving != Some(at) {
            return;
        }

        self.snapshots.saving = None;
        self.snapshots.saved = self.snapshots.saved.max(at.index);
        self.raft.snapshot_saved(at);

        // Some entries are kept, so that a follower that is slightly behind needs no snapshot.
        let few = Index(at.index.0.saturating_sub(self.config.trailing_entries));
        let small = self.raft.trailing(at.index, self.log_bytes().trailing);
        let index = few.max(small);
        let mended = self.snapshots.repairing.take_if(|through| *through <= at.index).is_some();
        if mended {
            self.snapshots.compact_through = self.snapshots.compact_through.max(at.index);
        } else {
            self.snapshots.compactable_through = self.snapshots.compactable_through.max(index);
            self.snapshots.trims = true;
        }

        self.leave_higher_level();
    }

    /// Compacts the log as far as it is durable. Entries that were kept for followers are removed all at once, when no
    /// responsive follower lacks any of them or the log is over its bound: otherwise each answer of a follower would cause a
    /// write.
    pub(super) fn compact_log(&mut self) {
        let first = self.raft.first_index();
        // Followers that have answered since the snapshot was saved count as well.
        if core::mem::take(&mut self.snapshots.trims)
            && let Some(held) = self.held_by_followers()
        {
            self.snapshots.compact_through =
                self.snapshots.compact_through.max(held.min(self.snapshots.compactable_through));
        }

        let mut through = self.snapshots.compact_through;
        if first <= self.snapshots.compactable_through {
            let lacked =
                self.held_by_followers().is_some_and(|held| held < self.snapshots.compactable_through);
            let held = self.may_hold();
            mark::reach_if(lacked && !held, CodePath::LogOverBound);
            if lacked && held {
                mark::reach(CodePath::LogHeld);
            } else {
                through = through.max(self.snapshots.compactable_through);
            }
        }

        if first <= through {
            self.compact_in_pieces(through);
        }
    }

    /// The last entry that all followers hold for which the log is kept. One that is away counts while the log is less to send
    /// than the state, which it would need room for beside its own.
    fn held_by_followers(&self) -> Option<Index> {
        let is_short = self.raft.log_bytes() <= self.config.log_bytes.held.min(self.state.bytes());
        let waits = is_short && self.saves_checkpoints() && self.state.alarms().next().is_none();

        let absent = self.raft.held_by_absent().filter(|_| waits);
        self.raft.held_by_all().into_iter().chain(absent).min()
    }

    /// Compacts in pieces, because dropping very many entries at once takes long.
    fn compact_in_pieces(&mut self, index: Index) {
        let entries = limits::several_pieces(limits::RELEASED_ENTRIES as usize);
        let piece = Index(self.raft.first_index().0 + entries as u64);
        if let Some(index) = self.raft.compact(index.min(piece)) {
            self.trace(ClusterEvent::Compacted { index });
        }
    }

    /// Whether the log may keep entries for slow followers: not over its bound, and not while the cluster lacks disk space.
    fn may_hold(&self) -> bool {
        self.held_bound().is_some_and(|most| self.raft.log_bytes() <= most)
            && self.state.out_of_space().is_none()
    }

    /// How large the log may grow for slow followers; `None`: this node does not wait for them. Snapshots after few entries can
    /// outrun a follower for ever, however little is written. It then gets the log that snapshots by size would have left it.
    pub(super) fn held_bound(&self) -> Option<u64> {
        let log = self.log_bytes();
        let by_size = self.raft.outruns_follower().then(|| log.between(self.snapshots.saved_bytes));
        log.held_behind(self.snapshots.saved_bytes).max(by_size)
    }

    /// After the level was lowered, entries of the higher level are removed from the log as soon as a
    /// snapshot covers them.
    pub(super) fn leave_higher_level(&mut self) {
        let lowered_at = Index(self.state.level_record().lowered_at);
        let cut = self.raft.first_index() > lowered_at || self.snapshots.compact_through >= lowered_at;
        if cut || self.health.is_stopped() {
            return;
        }

        if self.snapshots.saved < lowered_at {
            self.save();
        } else {
            mark::reach(CodePath::LevelLogCut);
            self.snapshots.compact_through = lowered_at;
        }
    }

    /// Like [`process_batched`](Self::process_batched): the disk had no room for the checkpoint at this
    /// position. The node asks for one of its present state instead, of which more may be deleted.
    pub fn feed_unsaved(&mut self, now: Now, at: LogPosition) {
        self.feed_with(now, |node| {
            if node.snapshots.saving.take_if(|saving| *saving == at).is_some() {
                // These bytes still wait in memory.
                let unsaved_bytes = node.snapshots.unsaved_bytes;
                node.save();
                node.snapshots.unsaved_bytes = unsaved_bytes;
            }
        });
    }

    /// The first checkpoint is never behind: it writes all values.
    pub(super) const fn is_checkpoint_behind(&self) -> bool {
        let is_behind =
            self.snapshots.unsaved_bytes > limits::UNSTORED_BYTES && self.snapshots.saving.is_some();
        is_behind && self.saves_checkpoints() && self.state.value_files().is_some()
    }

    /// How many bytes are applied between the newest snapshot and the next, and how large the log may grow
    /// for slow followers.
    #[must_use]
    pub fn log_bounds(&self) -> (u64, u64) {
        (self.log_bytes().between(self.snapshots.saved_bytes), self.held_bound().unwrap_or(0))
    }

    /// Notes that the state is exactly that of the snapshot at this index.
    pub(super) fn start_from_snapshot(&mut self, index: Index) {
        self.snapshots.saved = index;
        self.snapshots.unsaved_bytes = 0;
        self.snapshots.saved_bytes = self.snapshot_bytes();
    }

    /// Installs a leader's snapshot that was decoded; `None`: it is damaged.
    pub(super) fn snapshot_loaded(&mut self, at: LogPosition, mut state: Option<Box<State>>) {
        let whole = state.as_ref().is_some_and(|state| state.index() == at.index);
        if let Some(state) = &state
            && self.stops_at(state.feature_level())
        {
            return;
        }
        if let Some(state) = &mut state {
            state.host(self.state.hosted().cloned());
            if let Some(why) = state.application_mismatch() {
                return self.stop_for_application(at.index, why);
            }
        }

        let installed = self.raft.snapshot_loaded(at, whole);
        let Some(mut state) = state else { return };
        if installed {
            core::mem::swap(&mut self.state, &mut *state);
        }
        self.outputs.push_back(Output::DropState(state));

        if installed {
            mark::reach_if(self.snapshots.saving.is_some(), CodePath::InstalledWhileSaving);
            self.start_from_snapshot(at.index);
            self.values.fetches = Fetches::default();
            self.keep_off_disk();
            self.plan_collection();

            self.raft.applied(at.index);
            self.follow_members(at.index);
            self.raft.forget_checkpoints();
        }
    }
}
