//! All inputs and outputs of a worker, with those that were added since [`WorkerInput`] and [`WorkerOutput`] were closed. Only a
//! worker from [`Worker::full`](super::Worker::full) has the added outputs.

use super::{UnitId, Work, WorkerInput, WorkerOutput};
use quorate_proto::v2;

/// What a driver hands to [`Worker::step_full`](super::Worker::step_full).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum FullWorkerInput {
    /// An input that every driver knows.
    Released(WorkerInput),
    /// Like [`WorkerInput::Answer`], with the answer's tail. It may answer a request of either package.
    Answer(u64, Option<Box<v2::FullReply>>),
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

impl From<WorkerInput> for FullWorkerInput {
    fn from(input: WorkerInput) -> Self {
        Self::Released(input)
    }
}

/// What a driver takes from [`Worker::poll_full`](super::Worker::poll_full).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum FullWorkerOutput {
    /// An output that every driver knows. A unit is started so, unless it has an order.
    Released(WorkerOutput),
    /// Like [`WorkerOutput::Ask`]. An answer that has a tail must come back with it, in [`FullWorkerInput::Answer`].
    Ask(u64, Box<v2::AddedRequest>),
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

impl From<WorkerOutput> for FullWorkerOutput {
    fn from(output: WorkerOutput) -> Self {
        Self::Released(output)
    }
}
