//! Follows rows through one statement of a source that logs its cascades.
//!
//! A multi-table `DELETE` of MySQL logs a row as it was when the statement read it. A cascade may have deleted that row since, or
//! set some of its columns to NULL.

use siphasher::sip128::SipHasher13;
use std::collections::{BTreeMap, BTreeSet};

/// A row is known by the SQL that deletes it. Equal rows need not be told apart, because a cascade treats them alike.
#[derive(Default)]
pub(super) struct Trail {
    statement: u64,
    deleted: BTreeSet<u128>,
    changed: BTreeMap<u128, Vec<u8>>,
}

fn hash(row: &[u8]) -> u128 {
    SipHasher13::new().hash(row).as_u128()
}

impl Trail {
    /// Forgets all rows if another statement begins.
    pub(super) fn enter(&mut self, statement: u64) {
        if statement != self.statement {
            *self = Self { statement, ..Self::default() };
        }
    }

    pub(super) fn change(&mut self, old: &[u8], new: Vec<u8>) {
        // This also keeps the changes from forming a cycle.
        self.revive(&new);
        if old != new {
            self.changed.insert(hash(old), new);
        }
    }

    /// Notes that a row with these values exists again, as after a trigger has inserted one.
    pub(super) fn revive(&mut self, row: &[u8]) {
        self.changed.remove(&hash(row));
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Turns a row into what cascades have made of it. Returns whether the statement has deleted that before.
    pub(super) fn delete(&mut self, row: &mut Vec<u8>) -> bool {
        while let Some(new) = self.changed.get(&hash(row)) {
            row.clone_from(new);
        }
        !self.deleted.insert(hash(row))
    }
}
