//! Checks the length of each node's log: entries that a snapshot includes are compacted, and a leader accepts no more
//! than its limit of uncommitted bytes.

use super::{Invariant, Ledger};
use crate::{machines::master::Master, plan::MastersPlan};
use quorate_core::{
    Input, Node, limits,
    raft::{Raft, Role, progress::Mode},
    types::{Index, NodeId, Time},
};

/// A log may be longer than planned while a snapshot is in progress: by the entries of this many snapshots,
const LOG_SNAPSHOTS: u64 = 3;
/// and this many further entries,
const LOG_SLACK: u64 = 100;
/// or by this many bytes and its largest entry.
const LOG_SLACK_BYTES: u64 = 64 * 1024;

/// What one run of a node was told.
#[derive(Clone, Copy, Debug, Default)]
struct Told {
    run: u64,
    /// The last entry of its newest durable snapshot.
    saved: Index,
    /// The log may be compacted up to this entry after that snapshot.
    released: Index,
    /// The size of its log after the previous step.
    bytes: u64,
    /// Where its log began then.
    first: Index,
    /// What it had carried out before this input.
    applied: Index,
    /// The newest state that it has begun to write aside, and whether that is under way.
    saves: Index,
    saving: bool,
}

/// The state of these rules.
#[derive(Default)]
pub struct Logs {
    told: Vec<Told>,
}

impl Logs {
    /// A node handles an input.
    pub fn takes(&mut self, master: &Master, input: &Input, plan: &MastersPlan) {
        let (place, run) = (usize::from(master.place), master.run);
        if self.told.len() <= place {
            self.told.resize(place + 1, Told::default());
        }
        let told = &mut self.told[place];
        if told.run != run {
            *told = Told { run, ..Told::default() };
        }
        told.applied = master.node.as_ref().map_or(Index(0), |node| node.state().index());
        told.saving &= !matches!(input, Input::SnapshotSaved { at } if at.index == told.saves);
        if let (Input::SnapshotSaved { at }, Some(node)) = (input, &master.node)
            && at.index > told.saved
        {
            told.saved = at.index;
            let by_bytes = behind_newest(node.raft(), at.index, plan.log.trailing_bytes);
            let by_entries = Index(at.index.0.saturating_sub(plan.trailing_entries));
            told.released = told.released.max(by_bytes.max(by_entries));
        }
    }

    /// A node begins a snapshot. After damage to its disk, that may be of the same index as its last one.
    pub fn saves(&mut self, place: usize) {
        if let Some(told) = self.told.get_mut(place) {
            told.saving = true;
        }
    }

    /// Checks a node after each step. `uncommitted`: the limit of uncommitted bytes for a leader.
    pub fn stepped(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        now: Time,
        plan: &MastersPlan,
        uncommitted: usize,
    ) {
        let Some(node) = &master.node else { return };
        let (raft, (_, held)) = (node.raft(), node.log_bounds());
        let Some(told) = self.told.get_mut(usize::from(master.place)) else { return };
        // The inputs of a step may exceed the limit. The next step then compacts the log.
        let bytes = core::mem::replace(&mut told.bytes, raft.log_bytes()).min(raft.log_bytes());
        snapshot_due(ledger, master, told, plan);

        // A new leader derives its counters from its log. A wrong start value is gone by the end of the run.
        if raft.role() == Role::Leader && !master.led {
            let counted = raft.check_books();
            ledger.check(Invariant::BooksKept, counted.is_ok(), || {
                format!("node {} becomes the leader: {counted:?}", master.id)
            });
        }

        let released = told.released;
        let first_before = core::mem::replace(&mut told.first, raft.first_index());
        let piece = limits::several_pieces(limits::RELEASED_ENTRIES as usize) as u64;
        // A log is compacted at the end of a batch.
        if told.run == master.run && released.0 > 0 && master.batch.is_none() {
            // Entries that are not durable on its own disk are kept until they are.
            let holds = raft.first_index() > released.min(raft.durable_index())
                || raft.first_index().0 >= first_before.0 + piece
                // The cut after a downgrade can leave an absent follower behind. Only the next step sees that.
                || (raft.first_index() > first_before
                    && raft.first_index().0 == node.state().level_record().lowered_at + 1)
                || (bytes <= held && lacked(raft, now, plan).is_some_and(|has| has < released))
                || (bytes <= plan.log.held_bytes.min(node.state().bytes())
                    && spares_a_snapshot(node, released));
            ledger.check(Invariant::LogReleased, holds, || {
                format!(
                    "node {} has a snapshot of {}, and keeps its log from {} on; {} is durable",
                    master.id,
                    told.saved,
                    raft.first_index(),
                    raft.durable_index()
                )
            });
        }
        let last = raft.last_index();
        let handing = raft.role() == Role::Leader && raft.transferring().is_some();
        // The entry that confirms a change in progress is empty.
        let taken = last > master.ended_at && raft.entry(last).is_some_and(|entry| !entry.data.is_empty());
        ledger.check(Invariant::HandsOverStill, !handing || !taken || !master.handed_over, || {
            format!(
                "leader {} takes entry {last} while it hands over to {:?}",
                master.id,
                raft.transferring()
            )
        });
        if raft.role() != Role::Leader || last <= master.ended_at {
            return;
        }
        let bytes = |index: Index| raft.entry(index).map_or(0, |entry| entry.data.len());
        let all: usize = (raft.commit().0 + 1..=last.0).map(|index| bytes(Index(index))).sum();
        // The first entry of a term is empty, and a single entry of any size is always accepted.
        let holds = all <= uncommitted || bytes(last) == 0 || all == bytes(last);
        ledger.check(Invariant::UncommittedBounded, holds, || {
            format!(
                "leader {} takes entry {last} of {} bytes; {all} bytes are uncommitted with it, {uncommitted} is the most",
                master.id,
                bytes(last)
            )
        });
    }
}

/// A node that has carried out as many entries as lie between two snapshots begins the next one in the same step. A leader may wait
/// for a follower that it sends an older one.
fn snapshot_due(ledger: &mut Ledger, master: &Master, told: &mut Told, plan: &MastersPlan) {
    let Some(node) = &master.node else { return };
    let (raft, index) = (node.raft(), node.state().index());
    let begun = master.saves > told.saves;
    let waits = told.saving;
    told.saving |= begun;
    told.saves = master.saves;
    let sends = |member| raft.progress(member).is_some_and(|it| matches!(it.mode, Mode::Snapshot { .. }));
    if plan.snapshot_entries == 0
        || waits
        || begun
        || index <= told.applied
        || raft.membership().members().any(sends)
    {
        return;
    }
    let newest = raft.snapshot().map_or(Index(0), |at| at.index).max(told.saves);
    ledger.check(Invariant::SnapshotDue, index.0.saturating_sub(newest.0) < plan.snapshot_entries, || {
        format!(
            "node {} has carried out {index}, and begins no snapshot; its last one is of {newest}, and {} entries are between two",
            master.id, plan.snapshot_entries
        )
    });
}

/// The entry before the newest ones whose total size, up to `last`, is at most this many bytes.
fn behind_newest(raft: &Raft, last: Index, bytes: u64) -> Index {
    let (mut index, mut rest) = (last, bytes);
    while let Some(entry) = raft.entry(index) {
        let size = entry.data.len() as u64 + limits::ENTRY_HEADER_BYTES;
        if size > rest {
            break;
        }
        (index, rest) = (Index(index.0 - 1), rest - size);
    }
    index
}

/// Checks the length of a log at the end of a run, when no follower lacks entries.
pub fn is_bounded(ledger: &mut Ledger, node: &Node, id: NodeId, plan: &MastersPlan) {
    is_bounded_behind(ledger, node, id, plan, Index(0));
}

/// The same for the entries behind `saving`, the commit index at which the unfinished snapshot began. A node that catches up
/// may apply any number of entries at once, and they leave the log only when the disk has saved snapshots of them.
pub(crate) fn is_bounded_behind(
    ledger: &mut Ledger,
    node: &Node,
    id: NodeId,
    plan: &MastersPlan,
    saving: Index,
) {
    let raft = node.raft();
    let log = &plan.log;
    let (between, held) = node.log_bounds();

    let first = raft.first_index().max(saving.next()).0;
    // Entries that are not applied yet are not in any snapshot.
    let last = node.state().index().0;
    let kept = last.saturating_sub(first);
    let most = plan.trailing_entries + LOG_SNAPSHOTS * plan.snapshot_entries + LOG_SLACK;
    let held = raft.log_bytes() <= held;
    ledger.check(Invariant::LogBounded, held || kept <= most, || {
        format!("node {id} keeps {kept} entries of its log; its snapshots leave at most {most}")
    });
    let sizes =
        (first..=last).filter_map(|index| raft.entry(Index(index))).map(|entry| entry.data.len() as u64);
    let (bytes, largest) = sizes.fold((0, 0), |(all, largest), size| (all + size, size.max(largest)));
    let most = log.trailing_bytes + LOG_SNAPSHOTS * between + LOG_SLACK_BYTES + largest;
    ledger.check(Invariant::LogBounded, held || bytes <= most, || {
        format!("node {id} keeps {bytes} bytes of its log; its snapshots leave at most {most}")
    });
}

/// Whether a leader has a follower, even a silent one, that can go on from the log only if these entries stay.
fn spares_a_snapshot(node: &Node, released: Index) -> bool {
    let raft = node.raft();
    let mut followers = raft.membership().members().filter_map(|member| raft.progress(member));
    let has_level = node.state().feature_level() >= quorate_core::level::VALUE_FILES_LEVEL;
    has_level && followers.any(|progress| progress.matched < released && progress.next >= raft.first_index())
}

/// The index that all followers have that may still answer. `None`: there are none.
fn lacked(raft: &Raft, now: Time, plan: &MastersPlan) -> Option<Index> {
    let progress = raft.membership().members().filter_map(|member| raft.progress(member));
    let answering = progress.filter(|progress| now.since(progress.active_at) <= plan.timing().election_max);
    let has = answering.map(|progress| match progress.mode {
        Mode::Snapshot { at, .. } => at.index,
        Mode::Probe { .. } | Mode::Replicate => progress.matched,
    });
    has.min()
}
