//! Tells new events from old ones. A restarted node applies its log again, and then what happened while it was away: operators
//! should not read these events as if they happened now.

use crate::types::Index;

/// Up to which entry a node's events are old.
#[derive(Clone, Copy, Debug)]
pub struct News {
    /// The last entry that is known to have existed before this node started.
    known: Index,
    /// Whether a leader has said what was committed when this node came back.
    told: bool,
    /// How many events of the state were old so far.
    old: u64,
}

impl News {
    /// For a node whose log ends at `last`.
    pub(super) const fn new(last: Index) -> Self {
        Self { known: last, told: false, old: 0 }
    }

    /// A leader has sent its commit index. The first time, everything up to it has happened without this node.
    pub(super) fn committed(&mut self, index: Index) {
        if !self.told {
            self.told = true;
            self.known = self.known.max(index);
        }
    }

    /// Counts the events of the state that an entry has caused, if the entry is old.
    pub(super) const fn applied(&mut self, index: Index, events: usize) {
        if index.0 <= self.known.0 {
            self.old += events as u64;
        }
    }

    /// Whether the events of this entry are new.
    #[must_use]
    pub const fn is_new(&self, index: Index) -> bool {
        self.known.0 < index.0
    }

    /// How many of the state's events (the [repeated ones](crate::trace::ClusterEvent::is_repeated_at_start))
    /// were old. All of them came before the first new one.
    #[must_use]
    pub const fn old(&self) -> u64 {
        self.old
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_committed_while_a_node_was_down_do_not_count_as_new() {
        let mut news = News::new(Index(7));
        news.applied(Index(7), 3);
        assert_eq!((news.old(), news.is_new(Index(7)), news.is_new(Index(8))), (3, false, true));
        // It missed two more entries. What is committed after them happens now.
        news.committed(Index(9));
        news.committed(Index(12));
        news.applied(Index(9), 2);
        news.applied(Index(10), 1);
        assert_eq!((news.old(), news.is_new(Index(9)), news.is_new(Index(10))), (5, false, true));
    }
}
