//! The inputs and outputs of a migration worker.
//!
//! New ones go here, because [`WorkerInput`] and [`WorkerOutput`] cannot grow.

use super::{UnitId, Work, WorkerInput, WorkerOutput};
use quorate_proto::v2;

/// What a driver hands to [`Worker::process`](super::Worker::process).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum MigrationWorkerInput {
    /// An input that every driver knows.
    Released(WorkerInput),
    /// Like [`WorkerInput::Answer`], with the answer's tail. It may answer a request of either package.
    Answer(u64, Option<Box<v2::Reply>>),
    /// Like [`WorkerInput::Progress`], with what the unit has measured.
    Progress {
        /// The unit.
        unit: UnitId,
        /// Its `position`, `gtids`, `lag_seconds` and `load`; the worker fills in the other fields. Before a unit fails, its last
        /// `position` must be the one that its next run compares with the `at` of an order.
        measured: Box<v2::Progress>,
        /// The same as a text, for people and for programs that know only `quorate.v1`.
        text: String,
        /// The unit's load is done, and no longer needs this worker's disk.
        loaded: bool,
    },
    /// A unit has ended as with [`UnitEnd::Failed`](super::UnitEnd::Failed). This error is about the transaction at its last
    /// position, which an order can leave out.
    FailedAtTransaction(UnitId, String),
}

impl From<WorkerInput> for MigrationWorkerInput {
    fn from(input: WorkerInput) -> Self {
        Self::Released(input)
    }
}

/// What a driver takes from [`Worker::next_output`](super::Worker::next_output).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum MigrationWorkerOutput {
    /// An output that every driver knows. A unit is started so, unless it has an order.
    Released(WorkerOutput),
    /// Like [`WorkerOutput::Ask`]. An answer that has a tail must come back with it, in
    /// [`MigrationWorkerInput::Answer`].
    Ask(u64, Box<v2::Request>),
    /// Like [`WorkerOutput::Start`], for a subtask with an order.
    #[non_exhaustive]
    Start {
        /// The unit.
        unit: UnitId,
        /// What it is to do.
        work: Box<Work>,
        /// The subtask's last order. Every later run gets it too, so the target must note its id when it is carried out.
        order: Box<v2::Order>,
    },
}

impl From<WorkerOutput> for MigrationWorkerOutput {
    fn from(output: WorkerOutput) -> Self {
        Self::Released(output)
    }
}
