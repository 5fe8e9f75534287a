//! The queue of future events, sorted by time. Events at the same time keep the order in which they were added.

use std::{
    cmp::{Ordering, Reverse},
    collections::BinaryHeap,
};

/// The cause of events that were not recorded.
pub const UNCAUSED: u32 = u32::MAX;

/// Sorts the events. Separate from them and small, because a heap moves its items.
#[derive(PartialEq, Eq)]
struct Key {
    time: u64,
    tie: u64,
    slot: u32,
    cause: u32,
}

impl Ord for Key {
    /// Compares one wide number, which takes no branch. No two keys have the same `tie`.
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |key: &Self| u128::from(key.time) << 64 | u128::from(key.tie);
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Events to come.
pub struct Queue<E> {
    heap: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<E>>,
    free: Vec<u32>,
    tie: u64,
    cause: u32,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self { heap: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), tie: 0, cause: UNCAUSED }
    }
}

impl<E> Queue<E> {
    /// Adds an event at this time, in nanoseconds.
    pub fn push(&mut self, time: u64, event: E) {
        self.tie += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 events wait")
        });
        self.slots[slot as usize] = Some(event);
        self.heap.push(Reverse(Key { time, tie: self.tie, slot, cause: self.cause }));
    }

    /// Removes the next event.
    pub fn pop(&mut self) -> Option<(u64, E)> {
        self.take().map(|(key, event)| (key.time, event))
    }

    /// Sets the cause of events that are added from now on. Only recorders use it; it does not affect the order.
    pub fn set_cause(&mut self, cause: u32) {
        self.cause = cause;
    }

    /// Removes the next event with its cause. Events that are added from now on have the same cause.
    pub fn pop_caused(&mut self) -> Option<(u64, u32, E)> {
        let (key, event) = self.take()?;
        self.cause = key.cause;
        Some((key.time, key.cause, event))
    }

    fn take(&mut self) -> Option<(Key, E)> {
        let Reverse(key) = self.heap.pop()?;
        let event = self.slots[key.slot as usize].take()?;
        self.free.push(key.slot);
        Some((key, event))
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.heap.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_and_then_as_they_were_put_in() {
        let mut queue = Queue::default();
        for (time, event) in [(5, 'c'), (1, 'a'), (5, 'd'), (3, 'b'), (5, 'e')] {
            queue.push(time, event);
        }
        let order: String = core::iter::from_fn(|| queue.pop()).map(|(_, event)| event).collect();
        assert_eq!(order, "abcde");
    }

    #[test]
    fn a_cause_is_handed_on_until_another_is_set() {
        let mut queue = Queue::default();
        queue.push(1, 'a');
        queue.set_cause(7);
        queue.push(2, 'b');
        assert_eq!(queue.pop_caused(), Some((1, UNCAUSED, 'a')));
        queue.push(3, 'c');
        assert_eq!(queue.pop_caused(), Some((2, 7, 'b')));
        queue.push(4, 'd');
        let causes: Vec<u32> = core::iter::from_fn(|| queue.pop_caused()).map(|item| item.1).collect();
        assert_eq!(causes, [UNCAUSED, 7]);
    }
}
