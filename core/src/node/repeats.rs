//! A driver may deliver a message twice. A forwarded change over etcd's API has no request id, so the node that gets it must notice that.

use crate::{
    limits::PENDING_REQUESTS,
    types::{NodeId, Term},
};
use std::collections::{BTreeSet, VecDeque};

/// What is known of a forwarded change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    First,
    Repeated,
    /// It was sent to an earlier run of this node, which may have proposed it.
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
}

impl Repeats {
    pub(super) const fn new(began_in: Term) -> Self {
        Self { began_in, seen: BTreeSet::new(), order: VecDeque::new() }
    }

    /// Notes a change that a peer has sent to the leader of this term.
    pub(super) fn note(&mut self, from: NodeId, term: Term, id: u64) -> Arrival {
        if !self.seen.insert((from, id)) {
            return Arrival::Repeated;
        }

        self.order.push_back((from, id));
        if self.order.len() > PENDING_REQUESTS
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }

        if term <= self.began_in { Arrival::Unknown } else { Arrival::First }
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
}
