//! The placer of submitted jobs: the least loaded executor with enough free slots takes the next task.
//!
//! Its choices are frozen, because every log since feature level 1 must replay to them. New rules go into `placement`.

use super::{
    facts::Start,
    slots::{Need, SlotLedger},
};
use crate::{
    limits::PLACEMENT_TIES,
    mark::{self, CodePath},
    state::records::{Delta, set},
    types::{ClusterTime, ExecutorId, JobId, TaskKey},
};
use imbl::OrdMap;
use pb::TaskState;
use quorate_proto::v1 as pb;

/// A waiting task's place: its slots, when it may run, its job's index, its number. There is one queue for each number of
/// slots, so that a task that is too large for any executor does not block smaller ones.
type Waiting = (u32, ClusterTime, u64, u32);

/// The pending tasks of submitted jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Placer {
    waiting: OrdMap<Waiting, JobId>,
}

impl Placer {
    /// Adds a task to its queue, or removes it. Does nothing unless it is a pending task of a submitted job.
    pub(crate) fn list(&mut self, key: &TaskKey, need: Need, task: &pb::Task, delta: Delta) {
        if task.state() == TaskState::Pending && need.is_submitted {
            set(
                &mut self.waiting,
                &position(key, need, task),
                (delta == Delta::Add).then(|| key.job.clone()),
            );
        }
    }

    /// Whether the queues hold a task as its record says.
    pub(crate) fn agrees(&self, key: &TaskKey, need: Need, task: &pb::Task) -> bool {
        let waits = self.waiting.get(&position(key, need, task)) == Some(&key.job);
        waits == (task.state() == TaskState::Pending && need.is_submitted)
    }

    /// The task that is to be placed next at this time, and the slots that it takes.
    pub(crate) fn next(&self, ledger: &SlotLedger, time: ClusterTime) -> Option<(TaskKey, u32)> {
        let due = self.queues(ledger.most_free_slots()).filter(|((_, due, ..), _)| *due <= time);
        let ((slots, _, _, number), job) =
            due.min_by_key(|((_, due, created, number), _)| (*due, *created, *number))?;
        Some((TaskKey { job: job.clone(), number: *number }, *slots))
    }

    /// When the next task for which there are free slots may run, if that is after this time.
    pub(crate) fn next_due(&self, ledger: &SlotLedger, time: ClusterTime) -> Option<ClusterTime> {
        let queues = self.queues(ledger.most_free_slots());
        queues
            .filter_map(|((slots, ..), _)| self.first_due(*slots, time.next()))
            .filter_map(|((_, due, ..), _)| Start::of(*due).time())
            .min()
    }

    /// How many tasks wait, of all jobs.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether a task waits that needs more slots than any executor has free.
    pub(crate) fn has_larger_than_room(&self, ledger: &SlotLedger) -> bool {
        self.waiting.get_max().is_some_and(|((slots, ..), _)| *slots > ledger.most_free_slots())
    }

    /// The first task of each queue whose tasks take at most `slots_limit` slots.
    fn queues(&self, slots_limit: u32) -> impl Iterator<Item = (&Waiting, &JobId)> {
        let mut from = 0;
        core::iter::from_fn(move || {
            let first = self.first_from((from, ClusterTime(0), 0, 0))?;
            let slots = first.0.0;
            from = slots.saturating_add(1);
            (slots <= slots_limit).then_some(first)
        })
    }

    /// The first task of a queue that is due at `from` or later.
    fn first_due(&self, slots: u32, from: ClusterTime) -> Option<(&Waiting, &JobId)> {
        self.first_from((slots, from, 0, 0)).filter(|((found, ..), _)| *found == slots)
    }

    /// The first task at this place or behind it. The ends are tried first: a leader asks at every step, and a range allocates.
    fn first_from(&self, from: Waiting) -> Option<(&Waiting, &JobId)> {
        let (first, job) = self.waiting.get_min()?;
        if *first >= from {
            return Some((first, job));
        }

        self.waiting.get_max().filter(|(last, _)| *last >= from)?;
        self.waiting.range(from..).next()
    }
}

impl SlotLedger {
    /// The executor for a task of so many slots: the least loaded one, then the one with the fewest tasks of the same job, then
    /// the lowest id. `avoid` is chosen only if no other has enough free slots.
    pub(crate) fn choose(&self, slots: u32, job: &JobId, avoid: Option<ExecutorId>) -> Option<ExecutorId> {
        let mut best: Option<(u64, usize, ExecutorId)> = None;
        let mut free = slots;
        while let Some(&(found, ..)) = self.open.range((free, 0, ExecutorId(0))..).next() {
            for candidate in self.least_loaded(found, job, avoid) {
                best = Some(best.map_or(candidate, |best| best.min(candidate)));
            }
            free = found.saturating_add(1);
        }

        let last_resort = || avoid.filter(|id| self.free(*id) >= slots);
        mark::reach_if(best.is_none() && avoid.is_some(), CodePath::PlacedBack);
        best.map(|(_, _, id)| id).or_else(last_resort)
    }

    /// The least loaded executors with exactly `free` free slots, each as its load, the number of the job's tasks that it holds,
    /// and its id.
    fn least_loaded(
        &self,
        free: u32,
        job: &JobId,
        avoid: Option<ExecutorId>,
    ) -> impl Iterator<Item = (u64, usize, ExecutorId)> {
        let from = (free, 0, ExecutorId(0));
        let all = self.open.range(from..).take_while(move |(found, ..)| *found == free);
        let mut allowed = all.filter(move |(.., id)| Some(*id) != avoid).peekable();
        let least = allowed.peek().map(|(_, load, _)| *load);
        let equal = allowed.take_while(move |(_, load, _)| Some(*load) == least).take(PLACEMENT_TIES);

        // Stop after the first executor without a task of the job: no later one can beat it.
        let mut over = false;
        equal
            .map(|(_, load, id)| (*load, self.held_of(*id, job), *id))
            .take_while(move |(_, mates, _)| !core::mem::replace(&mut over, *mates == 0))
    }
}

const fn position(key: &TaskKey, need: Need, task: &pb::Task) -> Waiting {
    (need.slots, ClusterTime(task.not_before_ms), need.created, key.number)
}
