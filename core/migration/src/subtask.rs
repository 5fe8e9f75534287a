//! What one run of a subtask is given.

use crate::{
    rules::Rules,
    task::{Instance, Order},
};

/// Which parts of a migration a task has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only the load.
    Full,
    /// Only the sync.
    Incremental,
    /// The load, then the sync.
    All,
}

/// The part of a task for one source, as a worker is to run it.
#[derive(Clone, Debug)]
pub struct Subtask {
    /// The fencing token: it grows whenever the source is bound anew.
    pub epoch: u64,
    /// Whether a worker has reported on the subtask, so that its checkpoint must exist.
    pub has_begun: bool,
    /// What is to be done.
    pub mode: Mode,
    /// The task's settings for this source.
    pub instance: Instance,
    /// Its rules, compiled.
    pub rules: Rules,
    /// Whether the load may begin although tables of the target have rows.
    pub allows_rows_in_target: bool,
    /// An operator's last order.
    pub order: Option<Order>,
}
