//! A driver may deliver a message twice. A forwarded change over etcd's API has no request id, so the node that gets it must notice that.

use crate::{
    limits::PENDING_REQUESTS,
    types::{NodeId, Term},
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What is known of a forwarded change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    First,
    Repeated,
    /// It may have been proposed: it was sent to an earlier run of this node, or is older than what this one remembers.
    Unknown,
}

/// The newest forwarded changes, each by its sender and the sender's number for it.
#[derive(Clone, Debug)]
pub(super) struct Repeats {
    /// The term with which this run began. Only an earlier run can have led up to that.
    began_in: Term,
    seen: BTreeSet<(NodeId, u64)>,
    /// The same, the oldest first.
    order: VecDeque<(NodeId, u64)>,
    /// For each run of a sender, the highest number that has left `seen`.
    forgotten: BTreeMap<(NodeId, u64), u64>,
}

/// The run of a node that has chosen a number. It draws the upper half when it starts, and counts in the lower one.
const fn run_of(id: u64) -> u64 {
    id >> u32::BITS
}

impl Repeats {
    pub(super) const fn new(began_in: Term) -> Self {
        Self { began_in, seen: BTreeSet::new(), order: VecDeque::new(), forgotten: BTreeMap::new() }
    }

    /// Notes a change that a peer has sent to the leader of this term.
    pub(super) fn note(&mut self, from: NodeId, term: Term, id: u64) -> Arrival {
        if !self.seen.insert((from, id)) {
            return Arrival::Repeated;
        }

        let is_forgotten = self.forgotten.get(&(from, run_of(id))).is_some_and(|highest| id <= *highest);
        self.order.push_back((from, id));
        if self.order.len() > PENDING_REQUESTS {
            self.forget_oldest();
        }

        if term <= self.began_in || is_forgotten { Arrival::Unknown } else { Arrival::First }
    }

    fn forget_oldest(&mut self) {
        let (from, id) = self.order.pop_front().expect("more are remembered than there is room for");
        self.seen.remove(&(from, id));

        let highest = self.forgotten.entry((from, run_of(id))).or_default();
        *highest = id.max(*highest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_changes_of_this_run_are_known() {
        let mut repeats = Repeats::new(Term(3));
        assert_eq!(repeats.note(NodeId(1), Term(3), 0), Arrival::Unknown);
        assert_eq!(repeats.note(NodeId(2), Term(4), 0), Arrival::First);

        for id in 1..PENDING_REQUESTS as u64 {
            assert_eq!(repeats.note(NodeId(1), Term(4), id), Arrival::First);
        }
        assert_eq!(repeats.note(NodeId(2), Term(4), 0), Arrival::Repeated);
        assert_eq!(repeats.seen.len(), PENDING_REQUESTS);
    }

    #[test]
    fn a_change_that_was_forgotten_is_not_taken_for_a_new_one() {
        let earlier_run = 7 << u32::BITS;
        let later_run = 2 << u32::BITS;
        let mut repeats = Repeats::new(Term(3));
        for count in 1..=PENDING_REQUESTS as u64 + 1 {
            assert_eq!(repeats.note(NodeId(1), Term(4), earlier_run + count), Arrival::First);
        }

        assert_eq!(repeats.note(NodeId(1), Term(4), earlier_run + 1), Arrival::Unknown);
        assert_eq!(repeats.note(NodeId(1), Term(4), later_run + 1), Arrival::First);
        assert_eq!(repeats.note(NodeId(2), Term(4), earlier_run + 1), Arrival::First);
    }
}
