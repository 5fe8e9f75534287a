//! Decides which changes of one transaction of the target may change places, so that alike ones can be merged.

use std::collections::BTreeMap;

/// What may tie the change of a row to other rows.
#[derive(Clone, Copy, Debug)]
pub struct Ties {
    /// Whether the table has exactly one unique key, and that identifies its rows.
    pub has_sole_key: bool,
    /// Whether the change gives its row another key.
    pub changes_key: bool,
    /// Whether foreign keys may carry the change to other rows.
    pub cascades: bool,
}

impl Ties {
    /// Whether the change has the same effect before and after changes of other rows.
    #[must_use]
    pub const fn is_free(self) -> bool {
        self.has_sole_key && !self.changes_key && !self.cascades
    }
}

/// Changes in *rounds*. The rounds are applied in their order, and the changes of one round in any.
#[derive(Debug)]
pub struct Rounds<Row, Change> {
    rounds: Vec<Vec<Change>>,
    /// How many rounds no later change may enter.
    closed: usize,
    /// For the rows in the other rounds, the first round that their next change may enter.
    next: BTreeMap<Row, usize>,
}

impl<Row, Change> Default for Rounds<Row, Change> {
    fn default() -> Self {
        Self { rounds: Vec::new(), closed: 0, next: BTreeMap::new() }
    }
}

impl<Row: Ord, Change> Rounds<Row, Change> {
    /// Adds the next change. One that is [free](Ties::is_free) comes with its row; any other keeps its place among all.
    pub fn add(&mut self, row: Option<Row>, change: Change) {
        let Some(row) = row else {
            self.rounds.push(vec![change]);
            self.closed = self.rounds.len();
            self.next.clear();
            return;
        };

        let round = self.next.entry(row).or_insert(self.closed);
        if *round == self.rounds.len() {
            self.rounds.push(Vec::new());
        }
        self.rounds[*round].push(change);
        *round += 1;
    }

    /// The rounds, in their order.
    #[must_use]
    pub fn finish(self) -> Vec<Vec<Change>> {
        self.rounds
    }
}
