//! One form for all inputs of a worker, so that each has one rule.

use super::{MigrationWorkerInput, UnitEnd, UnitId, WorkerInput, units::Reached};
use quorate_proto::{v1::client_reply::Body as Reply, v2};

/// What happens to a worker.
pub(super) enum Event {
    Deadline,
    Answer { number: u64, reply: Option<Box<Reply>>, orders: Vec<v2::Order> },
    Progress { unit: UnitId, reached: Reached, loaded: bool },
    Ended { unit: UnitId, end: UnitEnd, can_be_skipped: bool },
    Leave,
}

impl From<WorkerInput> for Event {
    fn from(input: WorkerInput) -> Self {
        match input {
            WorkerInput::Deadline => Self::Deadline,
            WorkerInput::Answer(number, reply) => Self::Answer { number, reply, orders: Vec::new() },
            WorkerInput::Progress { unit, position, loaded } => {
                let mut measured = Box::<v2::Progress>::default();
                measured.position.clone_from(&position);
                Self::Progress { unit, reached: Reached { measured, text: position }, loaded }
            }
            WorkerInput::Ended(unit, end) => Self::Ended { unit, end, can_be_skipped: false },
            WorkerInput::Leave => Self::Leave,
        }
    }
}

impl From<MigrationWorkerInput> for Event {
    fn from(input: MigrationWorkerInput) -> Self {
        match input {
            MigrationWorkerInput::Released(input) => input.into(),
            MigrationWorkerInput::Answer(number, None) => WorkerInput::Answer(number, None).into(),
            MigrationWorkerInput::Answer(number, Some(answer)) => {
                let (reply, tail) = answer.into_parts();
                Self::Answer { number, reply: reply.body.map(Box::new), orders: tail.orders }
            }
            MigrationWorkerInput::Progress { unit, measured, text, loaded } => {
                Self::Progress { unit, reached: Reached { measured, text }, loaded }
            }
            MigrationWorkerInput::FailedAtTransaction(unit, error) => {
                Self::Ended { unit, end: UnitEnd::Failed(error), can_be_skipped: true }
            }
        }
    }
}
