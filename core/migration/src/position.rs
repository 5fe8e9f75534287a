//! A place between two transactions of a source.

use crate::gtid::GtidSet;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A place in a server's binary log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Position {
    /// The file of the log.
    pub log: String,
    /// The bytes of that file before this place.
    pub offset: u64,
    /// Tells this file from another of the same name.
    pub fingerprint: Option<String>,
    /// All transactions before this place, if the source is followed by their ids. They then count instead of the file.
    pub gtids: Option<GtidSet>,
}

impl Position {
    /// Whether every transaction before `other` is also before this place.
    #[must_use]
    pub fn has_reached(&self, other: &Self) -> bool {
        match (&self.gtids, &other.gtids) {
            (Some(own), Some(others)) => own.includes(others),
            // Logs are numbered, and the numbers outgrow their six digits.
            _ => (self.log.len(), &self.log, self.offset) >= (other.log.len(), &other.log, other.offset),
        }
    }
}

/// Writes file and offset: the name by which an operator's order refers to the place.
impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A task that begins at transaction ids knows no file before its first transaction.
        let log = if self.log.is_empty() { "start" } else { &self.log };
        write!(formatter, "{log}:{}", self.offset)
    }
}
