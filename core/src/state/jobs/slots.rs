//! The slots of executors, and the tasks that hold them. Both placers count by this one ledger.

use super::states::{is_closed, is_held};
use crate::{
    offer,
    state::records::Delta,
    types::{ExecutorId, JobId, TaskKey},
};
use imbl::{OrdMap, OrdSet};
use quorate_proto::v1 as pb;

/// The slots that a task takes, and its job's place in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Need {
    /// The slots that the task takes.
    pub(crate) slots: u32,
    /// The index that created the job.
    pub(crate) created: u64,
    /// The job is a submitted one. Tasks of applied jobs wait in the [`scheduler`](super::tables::scheduler).
    pub(crate) is_submitted: bool,
}

/// The slots of one executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Slots {
    /// All slots; 0 = the executor is not registered.
    slots: u32,
    /// The executor takes no new tasks of submitted jobs.
    closed: bool,
    used: u32,
}

impl Slots {
    fn free(self) -> u32 {
        if self.closed { 0 } else { self.slots.saturating_sub(self.used) }
    }

    /// The free slots and the load, if any slot is free. The load is in units of 2^-32; two different loads of up to 1,000 slots
    /// differ by at least 2^-20.
    fn open(self) -> Option<(u32, u64)> {
        (self.free() > 0).then(|| (self.free(), (u64::from(self.used) << 32) / u64::from(self.slots)))
    }
}

/// A submitted job has no project, so it goes to no dedicated executor.
fn takes_no_submitted(executor: &pb::Executor) -> bool {
    is_closed(executor) || offer::is_dedicated(&executor.labels)
}

/// Which executor holds which tasks, and where slots are free.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlotLedger {
    held: OrdMap<ExecutorId, OrdSet<TaskKey>>,
    executors: OrdMap<ExecutorId, Slots>,
    /// Executors with free slots: free slots, load, id.
    pub(crate) open: OrdSet<(u32, u64, ExecutorId)>,
    /// The slots of all executors together.
    pub(crate) slots: u64,
    /// How many of all slots are taken by tasks and reservations.
    pub(crate) slots_used: u64,
}

impl SlotLedger {
    /// Follows an executor's record that was put or deleted.
    pub(crate) fn executor_changed(&mut self, id: ExecutorId, new: Option<&pb::Executor>) {
        self.change_slots(id, |room| {
            room.slots = new.map_or(0, |executor| executor.slots);
            room.closed = new.is_some_and(takes_no_submitted);
        });
    }

    /// The tasks that an executor holds, in order.
    pub(crate) fn held(&self, executor: ExecutorId) -> impl Iterator<Item = &TaskKey> {
        self.held.get(&executor).into_iter().flat_map(OrdSet::iter)
    }

    /// Takes the slots of a reservation, or gives them back.
    pub(crate) fn reserve(&mut self, executor: ExecutorId, slots: u32, delta: Delta) {
        self.change_slots(executor, |room| {
            room.used = match delta {
                Delta::Add => room.used.saturating_add(slots),
                Delta::Remove => room.used.saturating_sub(slots),
            };
        });
    }

    /// The slots that an executor's tasks and reservations take.
    pub(crate) fn used(&self, executor: ExecutorId) -> u32 {
        self.executors.get(&executor).map_or(0, |room| room.used)
    }

    /// Whether any executor has so many free slots.
    pub(crate) fn has_free_slots(&self, slots: u32) -> bool {
        self.most_free_slots() >= slots
    }

    /// Whether the ledger holds a task as its record says.
    pub(crate) fn agrees(&self, key: &TaskKey, task: &pb::Task) -> bool {
        let held = self.held.get(&ExecutorId(task.executor)).is_some_and(|held| held.contains(key));
        held == is_held(task.state())
    }

    /// The slots that new tasks may take on an executor.
    pub(crate) fn free(&self, executor: ExecutorId) -> u32 {
        self.executors.get(&executor).map_or(0, |room| room.free())
    }

    /// Whether an executor's tasks fit its slots, and the index has its free slots right.
    pub(crate) fn slots_agree(&self, executor: &pb::Executor, used: u32) -> bool {
        let id = ExecutorId(executor.id);
        let room = Slots { slots: executor.slots, closed: takes_no_submitted(executor), used };
        let open = room.open().is_none_or(|(free, load)| self.open.contains(&(free, load, id)));
        used <= executor.slots && self.executors.get(&id) == Some(&room) && open
    }

    /// Executors that hold something.
    pub(crate) fn holders(&self) -> impl Iterator<Item = ExecutorId> {
        self.held.keys().copied()
    }

    /// How many tasks of a job an executor holds.
    pub(crate) fn held_of(&self, executor: ExecutorId, job: &JobId) -> usize {
        let key = |number| TaskKey { job: job.clone(), number };
        self.held.get(&executor).map_or(0, |held| held.range(key(0)..=key(u32::MAX)).count())
    }

    pub(crate) fn most_free_slots(&self) -> u32 {
        self.open.get_max().map_or(0, |(free, ..)| *free)
    }

    /// Charges a task to its executor, if it is held.
    pub(crate) fn learn(&mut self, key: &TaskKey, need: Need, task: &pb::Task) {
        if is_held(task.state()) {
            let executor = ExecutorId(task.executor);
            self.held.entry(executor).or_default().insert(key.clone());
            self.change_slots(executor, |room| room.used = room.used.saturating_add(need.slots));
        }
    }

    /// Undoes [`learn`](Self::learn).
    pub(crate) fn forget(&mut self, key: &TaskKey, need: Need, task: &pb::Task) {
        if is_held(task.state()) {
            let executor = ExecutorId(task.executor);
            if let Some(held) = self.held.get_mut(&executor) {
                let was_held = held.remove(key).is_some();
                debug_assert!(was_held, "executor {executor} holds task {key}");
                if held.is_empty() {
                    self.held.remove(&executor);
                }
            }
            self.change_slots(executor, |room| room.used = room.used.saturating_sub(need.slots));
        }
    }

    /// Changes an executor's slots, and keeps the totals and the index of free slots in step.
    fn change_slots(&mut self, id: ExecutorId, change: impl FnOnce(&mut Slots)) {
        let mut room = self.executors.get(&id).copied().unwrap_or_default();
        if let Some((free, load)) = room.open() {
            self.open.remove(&(free, load, id));
        }

        let old = room;
        debug_assert!(
            self.slots >= u64::from(old.slots) && self.slots_used >= u64::from(old.used),
            "the totals include every executor's slots"
        );
        change(&mut room);
        self.slots = self.slots + u64::from(room.slots) - u64::from(old.slots);
        self.slots_used = self.slots_used + u64::from(room.used) - u64::from(old.used);

        if let Some((free, load)) = room.open() {
            self.open.insert((free, load, id));
        }
        if room.slots == 0 && room.used == 0 {
            self.executors.remove(&id);
        } else {
            self.executors.insert(id, room);
        }
    }
}
