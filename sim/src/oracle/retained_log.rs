//! Checks what a leader does for slow followers: it keeps the entries that they lack, does not replace a snapshot that it is
//! sending too soon, and limits the rate at which it sends it.

use super::{Invariant, Ledger};
use crate::{machines::master::Master, plan::LogPlan};
use core::time::Duration;
use quorate_core::{
    Input, limits,
    raft::{Raft, Role, progress::Mode},
    types::{Index, Term, Time},
};

/// The state of a leader after a step.
#[derive(Clone, Copy, Debug)]
struct Behind {
    /// The index that all answering followers have.
    had: Option<Index>,
    /// Whether one of them is being sent a snapshot that is not the newest.
    sends_older: bool,
    /// The size of its log, and its last index.
    bytes: u64,
    last: Index,
    /// How many disk space alarms there are. With an alarm, nothing is kept for followers.
    alarms: usize,
}

impl Behind {
    /// Whether its log was certainly within the limit when it decided, even with everything that the step added.
    /// With a limit of 0 a leader waits for nobody, even if its log is empty.
    fn was_within(&self, raft: &Raft, bound: u64) -> bool {
        let came = (self.last.0 + 1..=raft.last_index().0).filter_map(|index| raft.entry(Index(index)));
        let came: u64 = came.map(|entry| entry.data.len() as u64 + limits::ENTRY_HEADER_BYTES).sum();
        bound > 0 && self.bytes + came <= bound
    }
}

/// What is known about one run of a node.
#[derive(Clone, Copy, Debug, Default)]
struct Told {
    run: u64,
    term: Term,
    behind: Option<Behind>,
    /// It was told about damage up to this index. Repairing that has priority over followers.
    damaged: Option<Index>,
    /// A snapshot up to this index repairs the damage. The log is then compacted that far, as entries become durable.
    mended: Index,
    /// A snapshot reached this far at a moment when no follower that answered lacked any of that. A cut that was decided then
    /// goes on, in pieces and as entries become durable, whoever answers later.
    unwanted: Index,
    /// Whether the present input reports an unreadable chunk.
    unreadable: bool,
    /// When it read the first chunk in its term, and how many bytes there were since.
    sent: Option<(Time, u64)>,
}

/// The state of these rules.
#[derive(Default)]
pub struct RetainedLog {
    told: Vec<Told>,
}

/// The followers that certainly answer. Half the time limit is used, because an old answer may not count any more.
fn answering(raft: &Raft, now: Time, patience: Duration) -> impl Iterator<Item = (Index, &Mode)> {
    let members = raft.membership().members();
    let lately = patience / 2;
    members.filter_map(move |member| {
        let progress = raft.progress(member)?;
        let answers = now.since(progress.active_at) <= lately;
        answers.then_some((progress.matched, &progress.mode))
    })
}

fn behind(master: &Master, now: Time, patience: Duration) -> Option<Behind> {
    let node = master.node.as_ref()?;
    let raft = node.raft();
    if raft.role() != Role::Leader {
        return None;
    }

    let mut had: Option<Index> = None;
    let mut sends_older = false;
    for (matched, mode) in answering(raft, now, patience) {
        let has = match mode {
            Mode::Snapshot { at, .. } => at.index,
            Mode::Probe { .. } | Mode::Replicate => matched,
        };
        had = Some(had.map_or(has, |had| had.min(has)));
        sends_older |= matches!(mode, Mode::Snapshot { at, .. } if Some(*at) != raft.snapshot());
    }

    Some(Behind {
        had,
        sends_older,
        bytes: raft.log_bytes(),
        last: raft.last_index(),
        alarms: node.state().alarms().count(),
    })
}

impl RetainedLog {
    fn told(&mut self, master: &Master) -> &mut Told {
        let place = usize::from(master.place);
        if self.told.len() <= place {
            self.told.resize(place + 1, Told::default());
        }
        let told = &mut self.told[place];
        if told.run != master.run {
            *told = Told { run: master.run, ..Told::default() };
        }
        told
    }

    /// A node handles an input.
    pub fn takes(&mut self, master: &Master, input: &Input) {
        let told = self.told(master);
        told.unreadable = false;
        let last = master.node.as_ref().map_or(Index(0), |node| node.raft().last_index());
        // Damaged entries that were dropped need no repair.
        told.damaged = told.damaged.map(|damaged| damaged.min(last));
        match input {
            Input::DiskDamaged => told.damaged = Some(last),
            Input::SnapshotSaved { at } if told.damaged.is_some_and(|damaged| damaged <= at.index) => {
                (told.damaged, told.mended) = (None, told.mended.max(at.index));
            }
            Input::SnapshotChunkRead { chunk: None, .. } => told.unreadable = true,
            Input::SnapshotChunkRead { chunk: Some((data, _)), .. } => {
                if let Some((_, bytes)) = &mut told.sent {
                    *bytes += data.len() as u64;
                }
            }
            _ => {}
        }
    }

    /// Checks the rate at which a node reads chunks for a follower.
    pub fn reads(&mut self, ledger: &mut Ledger, master: &Master, now: Time, log: &LogPlan) {
        let Some(term) = master.node.as_ref().map(|node| node.raft().term()) else { return };
        let told = self.told(master);
        if told.term != term {
            (told.term, told.sent) = (term, None);
        }
        let (since, bytes) = *told.sent.get_or_insert((now, 0));
        let elapsed = now.since(since);
        let most = u128::from(log.snapshot_rate) * elapsed.as_nanos() / 1_000_000_000;
        ledger.check(
            Invariant::SnapshotThrottled,
            log.snapshot_rate == 0 || u128::from(bytes) <= most + 1,
            || {
                format!(
                    "leader {} has sent {bytes} bytes of snapshots in {elapsed:?}; {most} is the most",
                    master.id
                )
            },
        );
    }

    /// Checks a node that saves a snapshot.
    pub fn saves(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        (now, patience): (Time, Duration),
        log: &LogPlan,
    ) {
        let told = *self.told(master);
        let (Some(before), Some(after)) = (told.behind, behind(master, now, patience)) else { return };
        let Some(node) = &master.node else { return };
        // For other reasons, a snapshot does not wait for followers.
        let level = node.state().level_record().lowered_at >= node.raft().first_index().0;
        let other = told.damaged.is_some() || told.unreadable || level || before.alarms + after.alarms > 0;
        let room = before.was_within(node.raft(), log.held_bytes);
        let in_the_way = before.sends_older && after.sends_older && room && !other;
        ledger.check(Invariant::SnapshotNotOvertaken, !in_the_way, || {
            format!("leader {} takes a snapshot while it sends one that is not the newest", master.id)
        });
    }

    /// Checks a node that compacts its log up to this index.
    pub fn cuts(
        &mut self,
        ledger: &mut Ledger,
        master: &Master,
        (now, patience): (Time, Duration),
        index: Index,
        log: &LogPlan,
    ) {
        let told = *self.told(master);
        let Some(node) = &master.node else { return };
        if told.damaged.is_some() || index <= told.mended.max(told.unwanted) {
            return;
        }
        let (Some(before), Some(after)) = (told.behind, behind(master, now, patience)) else { return };
        let (Some(had), Some(has)) = (before.had, after.had) else { return };
        let level = node.state().level_record().lowered_at >= index.0;
        let room = before.was_within(node.raft(), log.held_bytes);
        let alarmed = before.alarms + after.alarms > 0;
        let lacked = index > had.max(has) && room && !level && !alarmed;
        ledger.check(Invariant::LogHeld, !lacked, || {
            format!(
                "leader {} cuts its log up to {index}; a follower that answers has it up to {has}, and its {} bytes are \
                 within the bound",
                master.id, before.bytes
            )
        });
    }

    /// Updates the state after each step of a node.
    pub fn stepped(&mut self, master: &Master, now: Time, patience: Duration) {
        let behind = behind(master, now, patience);
        let saved =
            master.node.as_ref().and_then(|node| node.raft().snapshot()).map_or(Index(0), |at| at.index);
        let unwanted = behind.and_then(|behind| behind.had).map_or(saved, |had| had.min(saved));

        let told = self.told(master);
        told.behind = behind;
        told.unwanted = told.unwanted.max(unwanted);
    }
}
