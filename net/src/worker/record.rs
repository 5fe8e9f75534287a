//! What all kinds of sources have in common: records, each with the position after it.

use serde::{Deserialize, Serialize};
use std::{cmp::Ordering, fmt};

/// A place in a source. Comparisons leave out the fingerprint.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// One of a server's binary logs; empty for a file.
    pub log: String,
    /// The bytes of the log or the file before this place.
    pub offset: u64,
    /// Tells this log or file from another one at the same address. Checkpoints of version 0.2.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
}

impl Position {
    /// Whether both positions name the same binary log, but their fingerprints show that the logs differ.
    #[must_use]
    pub fn contradicts(&self, other: &Self) -> bool {
        let differ =
            self.fingerprint.as_ref().zip(other.fingerprint.as_ref()).is_some_and(|(one, two)| one != two);
        differ && self.log == other.log && !self.log.is_empty()
    }
}

impl PartialEq for Position {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Position {}

impl Ord for Position {
    fn cmp(&self, other: &Self) -> Ordering {
        // Logs are numbered, and the numbers outgrow their six digits.
        (self.log.len(), &self.log, self.offset).cmp(&(other.log.len(), &other.log, other.offset))
    }
}

impl PartialOrd for Position {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}{}", self.log, if self.log.is_empty() { "" } else { ":" }, self.offset)
    }
}

/// Some lines of a file, or one transaction.
#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    /// The position after it.
    pub end: Position,
    /// What is appended to the target.
    pub bytes: Vec<u8>,
}

impl Record {
    /// Returns the part of this record that lies after `position`, if any. Two readers of a file need not cut it at the same
    /// places.
    #[must_use]
    pub fn after(mut self, position: &Position) -> Option<Self> {
        if position.log.is_empty() {
            let wanted =
                usize::try_from(self.end.offset.saturating_sub(position.offset)).unwrap_or(usize::MAX);
            self.bytes.drain(..self.bytes.len().saturating_sub(wanted));
        }

        (self.end > *position).then_some(self)
    }
}
