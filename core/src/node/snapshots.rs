//! Decides when a snapshot is saved, and how far the log is compacted afterwards.

use super::{Node, fetch::Fetches, refuse::refusal};
use crate::{
    contract::{LogPosition, Output, Snapshot},
    limits,
    mark::{self, CoverageMark},
    point::Failpoint,
    state::{Reach, State},
    trace::TraceEvent,
    types::Index,
};
use quorate_proto::v1 as pb;

impl Node {
    /// A snapshot of the state as of the last applied entry. Takes constant time.
    ///
    /// # Errors
    /// While the node serves nothing, or is installing a leader's snapshot.
    pub fn snapshot(&self) -> Result<Snapshot, pb::Refusal> {
        if let Some(alarm) = &self.alarm {
            return Err(refusal(pb::RefusalCode::Unavailable, alarm.clone()));
        }
        let index = self.state.index();
        let term = self.raft.term_at(index).ok_or_else(|| {
            refusal(pb::RefusalCode::Unavailable, "this node is taking over a state: try again")
        })?;

        Ok(Snapshot { at: LogPosition { term, index }, state: self.state.clone() })
    }

    /// Saves a snapshot if enough entries or bytes were applied since the last one, or if damage on the disk needs one.
    pub(super) fn save_if_due(&mut self) {
        let index = self.state.index();
        let entries = self.config.snapshot_entries;
        let many = entries > 0 && index.0.saturating_sub(self.saved.0) >= entries;
        let large = self.has_much_to_save() && index > self.saved;
        if many || large {
            mark::hit_if(self.saving.is_some(), CoverageMark::SaveWaits);
            mark::hit_if(!many, CoverageMark::SaveForBytes);
            self.save_unless_sending();
            return;
        }

        // Entries that were cut from the end of the log need no snapshot.
        self.mending = self.mending.map(|through| through.min(self.raft.last_index()));
        if self.mending.is_some_and(|through| index >= through) {
            self.save();
        } else if index > self.saved && self.raft.points.fires(Failpoint::SnapshotAtOnce) {
            self.save_unless_sending();
        }
    }

    /// Whether a snapshot would free enough of the log, of memory or of the value files to be worth its cost.
    fn has_much_to_save(&self) -> bool {
        let log = self.log_bytes();
        if self.saving.is_some() || !self.saves_checkpoints() {
            return self.unsaved_bytes >= log.between(self.saved_bytes);
        }

        // After an upgrade, all values wait for the first checkpoint, however little has changed.
        let is_first = self.state.value_files().is_none() && self.state.bytes() >= log.snapshot;
        is_first || self.unsaved_bytes + self.state.values().freed_bytes() >= log.between(self.saved_bytes)
    }

    /// Saves a snapshot, unless it would delete one that a follower is being sent: that follower would have to start again,
    /// over and over while clients write. Meanwhile the log grows, up to its bound.
    pub(super) fn save_unless_sending(&mut self) {
        let in_the_way = self.raft.sends_older_snapshot();
        if in_the_way && self.may_hold() && self.mending.is_none() {
            mark::hit(CoverageMark::SaveInTheWay);
        } else {
            self.save();
        }
    }

    /// Saves a snapshot, unless one is being saved already.
    pub(super) fn save(&mut self) {
        let index = self.state.index();
        if self.saving.is_some() || self.stopped {
            return;
        }
        let Some(term) = self.raft.term_at(index) else { return };

        let at = LogPosition { term, index };
        self.saving = Some(at);
        self.unsaved_bytes = 0;
        self.saved_bytes = self.snapshot_bytes();
        self.values.collect_at = None;
        self.values.replay_reads_files = false;

        let state =
            if self.saves_checkpoints() { self.state.seal() } else { self.state.reaching(Reach::Disk) };
        self.outputs.push_back(Output::SaveSnapshot(Box::new(Snapshot { at, state })));
    }

    /// A snapshot is on the disk: decides how much of the log before it may go.
    pub(super) fn snapshot_saved(&mut self, at: LogPosition) {
        if self.saving != Some(at) {
            return;
        }

        self.saving = None;
        self.saved = self.saved.max(at.index);
        self.raft.snapshot_saved(at);

        // Some entries are kept, so that a follower that is slightly behind needs no snapshot.
        let few = Index(at.index.0.saturating_sub(self.config.trailing_entries));
        let small = self.raft.trailing(at.index, self.log_bytes().trailing);
        let index = few.max(small);
        let mended = self.mending.take_if(|through| *through <= at.index).is_some();
        if mended {
            self.compact_through = self.compact_through.max(at.index);
        } else {
            self.compactable_through = self.compactable_through.max(index);
            self.trims = true;
        }

        self.leave_higher_level();
    }

    /// Compacts the log as far as it is durable. Entries that were kept for followers are removed all at once, when no
    /// responsive follower lacks any of them or the log is over its bound: otherwise each answer of a follower would cause a
    /// write.
    pub(super) fn compact_log(&mut self) {
        let first = self.raft.first_index();
        // Followers that have answered since the snapshot was saved count as well.
        if core::mem::take(&mut self.trims)
            && let Some(held) = self.held_by_followers()
        {
            self.compact_through = self.compact_through.max(held.min(self.compactable_through));
        }

        let mut through = self.compact_through;
        if first <= self.compactable_through {
            let lacked = self.held_by_followers().is_some_and(|held| held < self.compactable_through);
            let held = self.may_hold();
            mark::hit_if(lacked && !held, CoverageMark::LogOverBound);
            if lacked && held {
                mark::hit(CoverageMark::LogHeld);
            } else {
                through = through.max(self.compactable_through);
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
            self.trace(TraceEvent::Compacted { index });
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
        let by_size = self.raft.outruns_follower().then(|| log.between(self.saved_bytes));
        log.held_behind(self.saved_bytes).max(by_size)
    }

    /// Installs a leader's snapshot that was decoded; `None`: it is damaged.
    pub(super) fn snapshot_loaded(&mut self, at: LogPosition, state: Option<Box<State>>) {
        let whole = state.as_ref().is_some_and(|state| state.index() == at.index);
        if let Some(state) = &state
            && self.stops_at(state.feature_level())
        {
            return;
        }

        let installed = self.raft.snapshot_loaded(at, whole);
        let Some(mut state) = state else { return };
        if installed {
            core::mem::swap(&mut self.state, &mut *state);
        }
        self.outputs.push_back(Output::DropState(state));

        if installed {
            mark::hit_if(self.saving.is_some(), CoverageMark::InstalledWhileSaving);
            self.saved = at.index;
            self.unsaved_bytes = 0;
            self.saved_bytes = self.snapshot_bytes();
            self.values.fetches = Fetches::default();
            self.keep_off_disk();
            self.plan_collection();

            self.raft.applied(at.index);
            self.follow_members(at.index);
            self.raft.forget_checkpoints();
        }
    }
}
