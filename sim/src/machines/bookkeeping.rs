//! Per-master bookkeeping for the world and the oracles: the current input batch, reported corruption, and
//! the conditions under which a request arrived.

use quorate_core::{contract::LogPosition, types::Index};
use std::collections::BTreeSet;

/// A batch of inputs: the node is fed with each as it arrives, and a final step ends the batch, as in the real driver.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    /// The number of the batch in this run, from 1 on.
    pub number: u64,
    /// How many inputs it has.
    pub inputs: usize,
}

/// The damage that one run of a master was told about.
#[derive(Clone, Debug)]
pub struct ToldDamage {
    pub(crate) run: u64,
    pub(crate) time: u64,
    /// The end of its log at that time.
    pub(crate) last: Index,
    pub(crate) entries: BTreeSet<Index>,
    pub(crate) snapshot: Option<LogPosition>,
}

/// What was so when a request arrived.
#[derive(Clone, Copy, Debug, Default)]
pub struct Asked {
    /// Answers to heartbeats that the node had taken.
    pub(crate) answers: u64,
    /// A majority of the voters could elect nobody else.
    pub(crate) alone: bool,
    /// The node followed another.
    pub(crate) followed: bool,
}
