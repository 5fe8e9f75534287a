//! Records are what the state machine stores about its own things: one protobuf message under one key of the system store.
//! Tables are indexes over the records, and can be rebuilt from them.
//!
//! A record with facts that its released message has no field for is a [`Stored`].
//!
//! A new kind of record is a line at the end of `kinds!` (`state/mod.rs`), and an implementation of
//! [`Record`] in its feature's folder.

mod key;
mod stored;
mod tables;

pub(crate) use key::{Keyed, Name, key_of, kinds};
pub(crate) use stored::{Coded, Facts, Stored};
pub(crate) use tables::{index, set};

use super::RecordId;
use crate::types::Index;
use std::collections::BTreeSet;

/// Replaces a text of a record that a caller may not see.
pub(crate) const REDACTED: &str = "(redacted)";

/// Hides a text. An empty one stays empty, because rules may depend on that.
pub(crate) fn redact(text: &mut String) {
    if !text.is_empty() {
        REDACTED.clone_into(text);
    }
}

/// A message that is stored under a key, with the table that indexes all messages of its kind.
pub(crate) trait Record: Keyed + Coded + Default + PartialEq {
    /// The tables of the feature that owns the record. No other feature can write it.
    type Tables;

    /// False if rules read the record from the system store, so that the tables need no copy.
    const IS_IN_TABLES: bool = true;

    /// Updates the tables after the record was put, or deleted (`None`).
    fn changed(tables: &mut Self::Tables, id: &Self::Id, new: Option<Self>);

    /// The record as the tables hold it.
    fn stored(tables: &Self::Tables, id: &Self::Id) -> Option<Self>;

    /// Checks a record from a snapshot against its id, and against the records whose keys sort before its own.
    fn validate(&self, _: &Self::Tables, _: &Self::Id) -> Result<(), String> {
        Ok(())
    }

    /// Completes a record that is about to be put, and clears the fields that only a higher feature level has.
    fn written_in(self, _: &Self::Tables, _: &Self::Id, _: &Stamp<'_>) -> Self {
        self
    }
}

/// The entry in which a record is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp<'a> {
    pub(crate) index: Index,
    /// Unix milliseconds, only shown to people.
    pub(crate) wall_ms: u64,
    /// The feature level.
    pub(crate) level: u32,
    /// The records that the entry has put or deleted so far.
    pub(crate) touched: &'a BTreeSet<RecordId>,
}

/// Adds a record from a snapshot to its tables.
pub(crate) fn load<R: Record>(tables: &mut R::Tables, id: &R::Id, value: &[u8]) -> Result<(), String> {
    let record = R::decoded(value)?;
    record.validate(tables, id)?;

    R::changed(tables, id, Some(record));
    Ok(())
}

/// Whether the tables hold the record that is stored as `value`. A missing record equals an empty one.
pub(crate) fn agrees<R: Record>(tables: &R::Tables, id: &R::Id, value: &[u8]) -> Result<bool, String> {
    let record = R::decoded(value)?;
    Ok(!R::IS_IN_TABLES || record == R::stored(tables, id).unwrap_or_default())
}

/// For [`Record::validate`]: the id inside a record must be the one in its key.
pub(crate) fn require_own_id(is_same: bool) -> Result<(), String> {
    if is_same { Ok(()) } else { Err("another id is inside".to_owned()) }
}

/// Whether something is added to an index or a sum, or removed from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delta {
    Add,
    Remove,
}

impl Delta {
    /// Adds if the condition holds, and removes otherwise.
    pub(crate) const fn add_if(condition: bool) -> Self {
        if condition { Self::Add } else { Self::Remove }
    }

    /// The sum after the change. It wraps, so that a removal undoes an addition whatever amounts a user has chosen.
    pub(crate) const fn applied_to(self, sum: u64, amount: u64) -> u64 {
        match self {
            Self::Add => sum.wrapping_add(amount),
            Self::Remove => sum.wrapping_sub(amount),
        }
    }
}

/// The two steps in which an index follows a record: the old version is removed, and then the new one is added.
pub(crate) fn replacement<T>(old: Option<T>, new: Option<T>) -> impl Iterator<Item = (T, Delta)> {
    old.map(|old| (old, Delta::Remove)).into_iter().chain(new.map(|new| (new, Delta::Add)))
}
